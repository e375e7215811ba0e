# shellcheck shell=bash
# Whether kubelet still runs the API server of an earlier manifest.
#
# A kubelet that has not reached an API server since its own start removes no Pod (kubernetes pkg/kubelet/kubelet.go,
# deletePod), and it never starts a second static Pod of the same name. So if the API server with which it has started
# does not work, no edit of the manifest has any effect until kubelet restarts.

# Prints when kubelet has started, as print_process_start_time does, or nothing if it is not running.
print_kubelet_start_time() {
  print_process_start_time "$(print_kubelet_service_pid)"
}

# Prints when a file was last written, in seconds since 1970, or nothing if it is missing.
print_modification_time() {
  local file=$1
  stat -L -c %Y -- "${file}" 2> /dev/null || true
}

# Returns 0 if the running kubelet has started since the API server's pending edit, and may have only the failed Pod.
has_kubelet_started_during_edit() {
  local started_at edited_at
  parse_number started_at "$(print_kubelet_start_time)" || return 1
  parse_number edited_at "$(print_modification_time "$(print_pending_edit_path kube-apiserver)")" || return 1
  ((started_at >= edited_at))
}

# Returns 0 if kubelet has a Pod of the API server from before the last change of its manifest, and has not restarted
# since that change.
has_outdated_api_server_pod() {
  local changed_at started_at mark created_at
  if is_api_server_parked; then
    # Moving a file changes its ctime, but not its mtime.
    parse_number changed_at "$(stat -c %Z -- "${PARKED_API_SERVER_MANIFEST}")" || return 1
  else
    parse_number changed_at "$(print_modification_time "${API_SERVER_MANIFEST}")" || return 1
  fi
  parse_number started_at "$(print_kubelet_start_time)" || return 1
  # The start time can be one second late.
  ((started_at <= changed_at + 1)) || return 1
  for mark in $(list_admission_marks kube-apiserver); do
    # A UID with hyphens is not that of a static Pod, so it belongs to another cluster's API server.
    if [[ ${mark} != *-* ]] && parse_number created_at "$(print_modification_time "${mark}")" \
      && ((created_at < changed_at)); then
      return 0
    fi
  done
  return 1
}

# Returns 0 if kubelet has not applied an earlier edit of the manifest, and etcd has a quorum. An outdated Pod alone
# does not show that, because the manifest may have been rewritten with the same content.
has_ignored_manifest_edit() {
  has_kubelet_returned_before "${API_SERVER_MANIFEST}" && has_outdated_api_server_pod || return 1
  [[ $(list_process_flags "$(get_api_server_pid)") != "$(list_api_server_flags "${API_SERVER_MANIFEST}")" ]] || return 1
  load_live_members
}

# Returns 0 if kubelet completed its last start before a file was written.
has_kubelet_returned_before() {
  local file=$1
  [[ ${KUBELET_PLUGIN_SOCKET} -ot ${file} ]]
}

# Prints the command that makes kubelet run the API server of the current manifest.
print_pod_reload_command() {
  printf '%s' "${SUDO}systemctl restart kubelet && ${SUDO}pkill -KILL -x kube-apiserver"
}
