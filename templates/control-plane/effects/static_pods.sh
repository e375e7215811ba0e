# shellcheck shell=bash
# The changes that stop and start the static Pods.

# Sends a signal to the processes that list_host_processes finds.
# Arguments:
#   The signal's name; the processes' name; optionally, the ID of the only one of them to signal.
signal_host_processes() {
  require_effect stop-kubernetes
  local signal=$1 name=$2 only_pid=${3-} pid
  for pid in $(list_host_processes "${name}"); do
    if [[ -z ${only_pid} || ${pid} == "${only_pid}" ]] && kill -s "${signal}" "${pid}" 2> /dev/null; then
      log_effect "sent SIG${signal} to ${name} (process ${pid})"
    fi
  done
}

# Renames the API server's manifest, so that the change survives a power failure. Exits on failure.
# Arguments:
#   The current path and the new path.
move_api_server_manifest() {
  require_effect stop-kubernetes
  local source=$1 destination=$2
  require_site_file "${source}"
  require_site_file "${destination}"
  if ! mv -fT -- "${source}" "${destination}" || ! flush_paths "${source%/*}" "${destination%/*}"; then
    die "${EXIT_UNHEALTHY}" "cannot move ${source} to ${destination}" \
      "Make the file system writable, then run this command again."
  fi
  log_effect "moved ${source} to ${destination}"
}

# Removes the manifest of a stacked etcd, which the journal of the switch has saved.
# Returns:
#   1 on failure.
remove_stacked_etcd_manifest() {
  require_effect stop-old-etcd
  local manifest=${CONF[STATIC_POD_MANIFEST]}
  require_site_file "${manifest}"
  rm -f -- "${manifest}" && flush_paths "${manifest%/*}" || return 1
  log_effect "removed ${manifest}, which stops the previous etcd; its data stays in place"
}

# Sets the modification time of the etcd CA file to the present.
touch_ca_file() {
  require_effect manifests
  require_site_file "${CA_FILE}"
  touch -c -- "${CA_FILE}"
}
