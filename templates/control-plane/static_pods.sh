# shellcheck shell=bash
# Stopping and starting the static Pods of this control plane.

readonly API_SERVER_STOP_SECONDS=120
readonly API_SERVER_START_SECONDS=420 # After repeated crashes, kubelet delays the start by up to 300 seconds.
readonly API_SERVER_LOG_HINT='Check its log: tail -n 50 /var/log/pods/kube-system_kube-apiserver-*/*/*.log'

HEALTH_REASON='' # What a wait is waiting for. `retry` prints it.

# Sends a signal to the processes that list_host_processes finds.
# Arguments:
#   The signal's name; the processes' name.
signal_host_processes() {
  local signal=$1 name=$2 pid
  for pid in $(list_host_processes "${name}"); do
    if kill -s "${signal}" "${pid}" 2> /dev/null; then
      log_effect "sent SIG${signal} to ${name} (process ${pid})"
    fi
  done
}

# Renames the API server's manifest, so that the change survives a power failure. Exits on failure.
# Arguments:
#   The current path and the new path.
move_api_server_manifest() {
  local source=$1 destination=$2
  if ! mv -fT -- "${source}" "${destination}" || ! flush_paths "${source%/*}" "${destination%/*}"; then
    die "${EXIT_UNHEALTHY}" "cannot move ${source} to ${destination}" \
      "Make the file system writable, then run this command again."
  fi
  log_effect "moved ${source} to ${destination}"
}

# Parks the API server's manifest and waits until the process has ended. Exits with EXIT_UNHEALTHY if it does not.
stop_api_server() {
  if has_api_server_manifest; then
    if [[ -f ${PARKED_API_SERVER_MANIFEST} ]]; then
      save_edited_copy "${PARKED_API_SERVER_MANIFEST}" "${PARKED_API_SERVER_MANIFEST}" || exit "${EXIT_FAILED}"
    fi
    move_api_server_manifest "${API_SERVER_MANIFEST}" "${PARKED_API_SERVER_MANIFEST}"
  fi
  HEALTH_REASON='waiting for kubelet to stop the API server'
  if retry "${API_SERVER_STOP_SECONDS}" 0.1 is_api_server_port_closed; then
    # Open watches would keep the API server alive, and able to write, until kubelet kills it after 30 seconds.
    signal_host_processes KILL kube-apiserver
    if retry "${API_SERVER_STOP_SECONDS}" 0.1 has_api_server_ended; then
      return 0
    fi
  fi
  die "${EXIT_UNHEALTHY}" "the API server is still running, although its manifest has been moved" \
    "Check that kubelet is running: systemctl status kubelet" "Then run this command again."
}

# Returns 0 if the API server on this host accepts no connections.
is_api_server_port_closed() {
  ! is_port_open "$(print_api_server_address)" "$(print_api_server_port)"
}

# Returns 0 if no API server process runs on this host.
has_api_server_ended() {
  [[ -z $(list_host_processes kube-apiserver) ]]
}

# Puts a parked manifest back, so that kubelet starts the API server.
start_api_server() {
  if is_api_server_parked; then
    move_api_server_manifest "${PARKED_API_SERVER_MANIFEST}" "${API_SERVER_MANIFEST}"
  fi
}

# Waits until the API server on this host is ready.
# Returns:
#   1 if it is not ready in time.
wait_for_api_server() {
  HEALTH_REASON='waiting for the API server to become ready'
  # The downtime does not depend on the next attempt, but each one takes CPU time from the starting API server.
  retry "${API_SERVER_START_SECONDS}" 2 is_api_server_ready
}

# Waits until kubelet has replaced the API server, and the new one is ready.
# Arguments:
#   The ID of the previous process.
# Returns:
#   1 if that does not happen in time.
wait_for_new_api_server() {
  local previous_pid=$1
  HEALTH_REASON='waiting for kubelet to stop the API server'
  retry "${API_SERVER_STOP_SECONDS}" 1 test ! -d "/proc/${previous_pid:-none}" && wait_for_api_server
}

# Returns 0 if the API server on this host is ready, or serves but accepts none of this host's credentials.
is_api_server_ready() {
  api_server_request /readyz || return 1
  [[ ${HTTP_STATUS} == 200 ]] || is_access_denied
}

# Restarts the clients of the API server on this host, which drops their caches. The restart of kubelet also ends the
# back-off of containers that have failed while the API server was stopped.
restart_api_clients() {
  signal_host_processes TERM kube-controller-manager
  signal_host_processes TERM kube-scheduler
  control_unit kubelet.service restart || warn "cannot restart kubelet" "Run: systemctl restart kubelet"
}
