# shellcheck shell=bash
# Stopping and starting the static Pods of this control plane.

# Parks the API server's manifest and waits until the process has ended. Exits with EXIT_UNHEALTHY if it does not.
stop_api_server() {
  local is_failing=no
  is_api_server_ready || is_failing=yes
  if has_api_server_manifest; then
    if [[ -f ${PARKED_API_SERVER_MANIFEST} ]]; then
      save_edited_copy "${PARKED_API_SERVER_MANIFEST}" "${PARKED_API_SERVER_MANIFEST}" || exit "${EXIT_FAILED}"
    fi
    move_api_server_manifest "${API_SERVER_MANIFEST}" "${PARKED_API_SERVER_MANIFEST}"
  fi
  if [[ ${is_failing} == yes ]]; then
    remove_outdated_api_server_pod
  fi
  HEALTH_REASON='waiting for kubelet to stop the API server'
  if wait_for_kubelet_action "${API_SERVER_STOP_SECONDS}" 0.1 is_api_server_port_closed; then
    # Open watches would keep the API server alive, and able to write, until kubelet kills it after 30 seconds.
    signal_host_processes KILL kube-apiserver
    if retry "${API_SERVER_STOP_SECONDS}" 0.1 has_api_server_ended; then
      return 0
    fi
  fi
  die "${EXIT_UNHEALTHY}" "the API server is still running, although its manifest has been moved" \
    "Check that kubelet is running: ${SUDO}systemctl status kubelet" "Then run this command again."
}

# Puts a parked manifest back, so that kubelet starts the API server.
start_api_server() {
  if is_api_server_parked; then
    # kubelet may still have the Pod if `stop` was interrupted, or if the manifest was parked by hand.
    remove_outdated_api_server_pod
    move_api_server_manifest "${PARKED_API_SERVER_MANIFEST}" "${API_SERVER_MANIFEST}"
  fi
}

# Waits until the API server on this host is ready.
# Returns:
#   1 if it is not ready in time.
wait_for_api_server() {
  HEALTH_REASON='waiting for the API server to become ready'
  # The downtime does not depend on the next attempt, but each one takes CPU time from the starting API server.
  wait_for_kubelet_action "${API_SERVER_START_SECONDS}" 2 is_api_server_ready
}

# Restarts the clients of the API server on this host, which drops their caches. The restart of kubelet also ends the
# back-off of containers that have failed while the API server was stopped.
restart_api_clients() {
  signal_host_processes TERM kube-controller-manager
  signal_host_processes TERM kube-scheduler
  control_unit kubelet.service restart || warn "cannot restart kubelet" "Run: ${SUDO}systemctl restart kubelet"
}
