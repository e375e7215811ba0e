# shellcheck shell=bash
# The steps that make kubelet give up the API server of an earlier manifest. facts/outdated_pod.sh says why it may not.

readonly POD_REMOVAL_SECONDS=15    # kubelet looks for the directories of ended Pods every two seconds.
readonly KUBELET_HEALTH_SECONDS=15 # How long a kubelet that is still starting has to pass its health check.

# Makes sure that the API server of a reverted edit does not keep the previous one from starting.
# Returns:
#   1 if it may, because kubelet cannot be restarted.
remove_reverted_api_server() {
  # If the previous API server still serves, kubelet has never started another one.
  if ! has_stopped_listening "${PREVIOUS_PID}"; then
    return 0
  elif has_kubelet_started_during_edit; then
    reload_api_server_pod
  elif ! is_kubelet_running && ! is_api_server_usable; then
    # kubelet would not stop the failed API server after its next start, so the port would stay in use.
    signal_host_processes KILL kube-apiserver
  fi
}

# Returns 0 if the API server works, and the administrator can use it.
is_api_server_usable() {
  is_component_working kube-apiserver && ! is_admin_locked_out
}

# Ends the API server of an earlier manifest, and restarts kubelet unless it then removes that Pod. Call it only if the
# API server is parked, or was not ready before its manifest changed. If the Pod stays, `link` and `stop` exit with
# EXIT_UNHEALTHY.
remove_outdated_api_server_pod() {
  local pid HEALTH_REASON='waiting for kubelet to remove the previous Pod of the API server'
  has_outdated_api_server_pod || return 0
  pid=$(get_api_server_pid)
  end_closed_api_server "${pid:-none}"
  if retry "${POD_REMOVAL_SECONDS}" 0.5 has_only_current_api_server_pod || reload_api_server_pod; then
    return 0
  elif [[ ${VERB} == @(link|stop) ]]; then
    die "${EXIT_UNHEALTHY}" "kubelet has not removed the previous Pod of the API server" \
      "Check that kubelet would start, and run: $(print_pod_reload_command)" "Then run this command again."
  fi
}

# Returns 0 unless has_outdated_api_server_pod does.
has_only_current_api_server_pod() {
  ! has_outdated_api_server_pod
}

# Restarts kubelet, so that it reads the manifest again, and kills the API server that it would leave running.
# Returns:
#   1, after a warning, if kubelet might not come back.
reload_api_server_pod() {
  local hint HEALTH_REASON='waiting for kubelet to become healthy'
  if retry "${KUBELET_HEALTH_SECONDS}" 0.2 is_kubelet_healthy && can_restart_kubelet \
    && control_unit kubelet.service restart; then
    signal_host_processes KILL kube-apiserver
    return 0
  fi
  hint="It is unhealthy, or this host or kubelet's files have changed since its start."
  hint+=$'\n'"Check that it would start. Then run: $(print_pod_reload_command)"
  warn "kubelet may keep the API server of an earlier manifest, and cannot be restarted safely" "${hint}"
  return 1
}
