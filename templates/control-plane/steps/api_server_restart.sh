# shellcheck shell=bash
# The steps that keep a restart of the API server short.
#
# kubelet waits 10 to 15 seconds before it starts the Pod of a changed manifest (kubernetes pkg/kubelet/pod_workers.go,
# backOffPeriod), and 10 to 300 seconds before it starts a container that has recently exited. A restart of kubelet ends
# both waits. It also makes the host's Pods unready for a moment, so it is done only if no other API server can serve.

readonly DRAIN_SECONDS=2    # How long the requests in flight have to finish.
readonly ADOPTION_SECONDS=5 # The longest pause of kubelet's loop at its start (pkg/kubelet/kubelet.go, syncLoop).

HAS_RESTARTED_KUBELET=no     # Whether this run has seen kubelet come back from a trial restart.
STOPPING_API_SERVER_PID=none # The API server that was told to stop, until this run has ended it.
HAS_SIGNALED_API_SERVER=no   # Whether this run has sent SIGTERM to the API server.

# Restarts kubelet on the only control plane while the API server still serves. That resets the back-off of its
# container, and shows that kubelet starts. Exits with EXIT_UNHEALTHY if it does not.
# Globals:
#   Sets HAS_RESTARTED_KUBELET.
prepare_api_server_restart() {
  local mark
  if ((${#CONTROL_PLANES[@]} > 1)) || [[ ${VERB} != @(link|apply-config) ]]; then
    return 0
  elif ! can_restart_kubelet; then
    log_info "A restart of kubelet might fail or change it, so the API server takes longer to return without one."
    return 0
  fi
  log_info "Restarting kubelet first, so that it starts the API server without delay."
  mark=$(print_kubelet_start_mark)
  if control_unit kubelet.service restart && wait_for_kubelet_return "${mark}" && let_kubelet_adopt_pods; then
    HAS_RESTARTED_KUBELET=yes
    return 0
  fi
  die "${EXIT_UNHEALTHY}" "kubelet did not keep running after a restart, so the API server was left running as it is" \
    "It has failed, or something else has restarted it. To see which, run: ${SUDO}journalctl -u kubelet -n 50" \
    "When kubelet keeps running, run this command again."
}

# Gives a restarted kubelet the time to take over the running Pods, which it does only after it has completed its start.
# If a manifest changes before that, kubelet does not stop the previous Pod. The API server serves during this wait.
# Returns:
#   1 if kubelet has ended or restarted meanwhile.
let_kubelet_adopt_pods() {
  local pid
  pid=$(print_kubelet_service_pid)
  sleep "${ADOPTION_SECONDS}"
  [[ ${pid} == [1-9]* && $(print_kubelet_service_pid) == "${pid}" ]]
}

# Makes kubelet start the Pod of a changed manifest at once, if prepare_api_server_restart has shown that to be safe,
# and nothing has changed since.
# A restarted kubelet does not wait for the previous Pod, so that Pod must have closed its port.
# Globals:
#   Clears HAS_RESTARTED_KUBELET, because revert_edit decides by itself whether kubelet restarts again.
skip_pod_back_off() {
  if [[ ${HAS_RESTARTED_KUBELET} == yes ]] && can_restart_kubelet; then
    HAS_RESTARTED_KUBELET=no
    control_unit kubelet.service restart || warn "cannot restart kubelet" "Run: ${SUDO}systemctl restart kubelet"
  fi
}

# Waits until an API server that was told to stop accepts no more connections.
# Arguments:
#   The ID of its process, or `none`.
# Globals:
#   Sets STOPPING_API_SERVER_PID.
# Returns:
#   1 if that does not happen in time.
wait_for_api_server_to_close() {
  local pid=$1
  STOPPING_API_SERVER_PID=${pid}
  at_exit end_abandoned_api_server
  cache_api_server_flags
  wait_for_kubelet_action "${API_SERVER_STOP_SECONDS}" 0.1 has_api_server_closed "${pid}"
}

# Returns 0 if the API server with a given process ID has ended or closed its port.
has_api_server_closed() {
  local pid=$1
  has_process_ended kube-apiserver "${pid}" || is_api_server_port_closed
}

# Lets the requests in flight finish, and kills an API server that has closed its port. It would otherwise wait up to a
# minute for its watches.
# Arguments:
#   The ID of its process, or `none`. Its successor may already be running.
end_closed_api_server() {
  local pid=$1
  if ! has_process_ended kube-apiserver "${pid}"; then
    sleep "${DRAIN_SECONDS}"
    signal_host_processes KILL kube-apiserver "${pid}"
  fi
  STOPPING_API_SERVER_PID=none
}

# Ends an API server that no longer serves, if this run was interrupted before it could. kubelet would not start
# another one in the same Pod for up to a minute.
end_abandoned_api_server() {
  local pid=${STOPPING_API_SERVER_PID} seconds=0
  # With --shutdown-delay-duration, it serves for a while after the signal. kubelet may not have sent one yet.
  if [[ ${HAS_SIGNALED_API_SERVER} == yes ]]; then
    seconds=${API_SERVER_STOP_SECONDS}
  fi
  if [[ ${pid} != none ]] && retry "${seconds}" 0.1 has_stopped_listening "${pid}"; then
    end_closed_api_server "${pid}"
  fi
}

# Returns 0 if it is certain that a process does not listen on the API server's port. Its successor may.
# Arguments:
#   The ID of the process.
has_stopped_listening() {
  local pid=$1
  read_sockets
  ((${#SOCKETS[@]} > 0)) && [[ "${SOCKETS[*]} " != *" $(print_api_server_port) ${pid} "* ]]
}
