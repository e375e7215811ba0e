# shellcheck shell=bash
# The removal of every copy of a CA key that this host has given up.

# Deletes the CA keys that bundles have installed here, including the backups for a rollback, and makes the journals and
# the manifests forget them. The installer that a rollback brings back may be of any release, so the records must simply
# lack the key. Each step leaves a state that can be rolled back, and a repeated call completes the rest.
# Returns: 1 if a record cannot be written or a copy cannot be deleted.
discard_ca_key_copies() {
  require_effect journal
  local path=${CONF[PKI_DIR]}/etcd/ca.key file text original copy
  local -a copies manifests
  mapfile -t manifests < <(list_installed_manifests)
  mapfile -t copies < <(list_ca_key_copies "${manifests[@]}")
  for copy in "${copies[@]}"; do
    [[ ${copy} == "${HOST_STATE_DIR}"/*/kept/+([0-9]) ]] || continue
    file=${copy%/kept/*}/journal
    text=$(grep -v -e "^file ${copy##*/} " -- "${file}") || return 1
    write_state_file "${file}" "${text}"$'\n' || return 1
  done
  for file in "${manifests[@]}"; do
    read_text "${file}" original
    text=${original/" ${path}"$'\n'/" ${DISCARDED_PREFIX}${path}"$'\n'}
    if [[ ${text} != "${original}" ]]; then
      write_state_file "${file}" "${text}" || return 1
    fi
  done
  ((${#copies[@]} > 0)) || return 0
  rm -f -- "${copies[@]}" && flush_paths "${copies[@]%/*}" || return 1
  log_effect "deleted every copy of the CA key; a rollback does not bring it back"
}
