# shellcheck shell=bash
# The steps that make kubelet give up the API server of an earlier manifest. facts/outdated_pod.sh says why it may not.

readonly POD_REMOVAL_SECONDS=15    # kubelet looks for the directories of ended Pods every two seconds.
readonly KUBELET_HEALTH_SECONDS=15 # How long a kubelet that is still starting has to pass its health check.

# Ends the API server of an earlier manifest, and restarts kubelet unless it then removes that Pod. Call it only if the
# API server was not ready before its manifest changed.
remove_outdated_api_server_pod() {
  local pid HEALTH_REASON='waiting for kubelet to remove the previous Pod of the API server'
  pid=$(get_api_server_pid)
  has_outdated_api_server_pod || return 0
  end_closed_api_server "${pid:-none}"
  if ! retry "${POD_REMOVAL_SECONDS}" 0.5 has_only_current_api_server_pod; then
    reload_api_server_pod
  fi
}

# Returns 0 unless has_outdated_api_server_pod does.
has_only_current_api_server_pod() {
  ! has_outdated_api_server_pod
}

# Restarts kubelet, so that it reads the manifest again, and kills the API server that it would leave running. If
# kubelet might not come back, this only warns.
reload_api_server_pod() {
  local HEALTH_REASON='waiting for kubelet to become healthy'
  if retry "${KUBELET_HEALTH_SECONDS}" 0.2 is_kubelet_healthy && can_restart_kubelet \
    && control_unit kubelet.service restart; then
    signal_host_processes KILL kube-apiserver
  else
    warn "kubelet may keep the API server of an earlier manifest, and cannot be restarted safely" \
      "It is unhealthy, or this host or kubelet's files have changed since its start. Check that it would start." \
      "Then, if the API server does not return, run: $(print_pod_reload_command)"
  fi
}
