# shellcheck shell=bash
# Whether the host's kubeadm accepts the bundle's configuration.

IS_KUBEADM_CONFIG_VALID='' # yes once validate_kubeadm_config has succeeded

# Validates the bundle's configuration with kubeadm. A successful result is cached.
# Arguments: the variable that receives kubeadm's output.
# Globals: sets IS_KUBEADM_CONFIG_VALID.
# Returns: 1 if kubeadm rejects it.
validate_kubeadm_config() {
  local _result=$1 _config _output=''
  get_payload_path "${CONF[KUBEADM_CONFIG]}" _config
  if [[ ${IS_KUBEADM_CONFIG_VALID} == yes ]] \
    || _output=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config validate --config "${_config}" 2>&1); then
    IS_KUBEADM_CONFIG_VALID=yes
  fi
  printf -v "${_result}" '%s' "${_output}"
  [[ ${IS_KUBEADM_CONFIG_VALID} == yes ]]
}
