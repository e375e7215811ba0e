# shellcheck shell=bash
# Requests with kubectl, which keeps its cache and its output in the private directory.

# Runs kubectl, and writes its output to kubectl.out in the private directory.
# Arguments:
#   The kubeconfig; the namespace; kubectl's verb and its arguments.
# Globals:
#   Sets HEALTH_REASON on failure.
# Returns:
#   1 on failure.
run_kubectl() {
  local kubeconfig=$1 namespace=$2 errors
  if ! errors=$(write_private_file kubectl.out run_with_time_limit "${COMMAND_TIME_LIMIT}" kubectl "${@:3}" \
    --namespace "${namespace}" --request-timeout 10s --kubeconfig "${kubeconfig}" \
    --cache-dir "${PRIVATE_TMP_DIR}/cache" 2>&1); then
    HEALTH_REASON=${errors##*$'\n'}
    return 1
  fi
}

# Gets the time at which a component's lease was renewed and its duration in seconds, or nothing if there is no lease.
# Arguments:
#   The result variable; the component; its kubeconfig; its flags, one per line.
# Globals:
#   Sets HEALTH_REASON on failure.
# Returns:
#   1 on failure.
read_lease() {
  local _result=$1 _component=$2 _kubeconfig=$3 _flags=$4 _name _namespace _server
  _name=$(select_flag_value leader-elect-resource-name <<< "${_flags}")
  _namespace=$(select_flag_value leader-elect-resource-namespace <<< "${_flags}")
  _server=$(select_flag_value master <<< "${_flags}")
  create_private_dir
  run_kubectl "${_kubeconfig}" "${_namespace:-kube-system}" get lease "${_name:-${_component}}" --ignore-not-found \
    --output 'jsonpath={.spec.renewTime} {.spec.leaseDurationSeconds}' ${_server:+--server "${_server}"} || return 1
  printf -v "${_result}" '%s' "$(< "${PRIVATE_TMP_DIR}/kubectl.out")"
}
