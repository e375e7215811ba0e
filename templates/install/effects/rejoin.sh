# shellcheck shell=bash
# The changes to files that only a rejoin makes. None of them is journaled.

# Saves REJOIN_STATE. Exits with EXIT_FAILED if it cannot be written.
write_rejoin_state() {
  require_effect rejoin
  local line
  printf -v line '%s %s %s %s\n' "${REJOIN_STATE[expected_data]}" "${REJOIN_STATE[cluster_id]}" \
    "${REJOIN_STATE[new_member_id]}" "${REJOIN_STATE[token]}"
  if ! write_state_file "${HOST_STATE_DIR}/${REJOIN_FILE}" "${line}"; then
    fail "cannot write ${HOST_STATE_DIR}/${REJOIN_FILE}" \
      "Free up disk space or make the file system writable, then run this command again."
  fi
}

# Deletes the record of the rejoin.
remove_rejoin_state() {
  require_effect rejoin
  rm -f -- "${HOST_STATE_DIR}/${REJOIN_FILE}"
  flush_paths "${HOST_STATE_DIR}"
}

# Hides the Pod manifest from kubelet.
withhold_manifest() {
  require_effect rejoin
  mv -fT -- "${POD_MANIFEST}" "$(print_withheld_manifest_path)"
  flush_paths "${POD_MANIFEST%/*}"
}

# Reverses withhold_manifest, unless a bundle has installed another manifest since.
release_manifest() {
  require_effect rejoin
  local withheld_manifest
  withheld_manifest=$(print_withheld_manifest_path)
  if [[ -e ${POD_MANIFEST} ]]; then
    rm -f -- "${withheld_manifest}"
  else
    mv -T -- "${withheld_manifest}" "${POD_MANIFEST}"
  fi
  flush_paths "${POD_MANIFEST%/*}"
}

# Creates the data directory if it has been lost.
recreate_data_dir() {
  require_effect new-data
  local path=${CONF[DATA_DIR]}
  if [[ ! -d ${path} ]]; then
    (umask 022 && mkdir -p -- "${path%/*}/")
    mkdir -m 0700 -- "${path}"
    restore_selinux_labels "${path}"
  fi
}

# Records a cluster token in the member's data.
# Arguments: the token.
restore_token_marker() {
  require_effect new-data
  local token=$1 file=${CONF[DATA_DIR]}/member/${TOKEN_MARKER}
  printf '%s\n' "${token}" > "${file}"
  flush_paths "${file}" "${file%/*}"
}
