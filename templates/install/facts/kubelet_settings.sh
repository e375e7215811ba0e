# shellcheck shell=bash
# The settings that a member's bundle gives kubelet.

readonly KUBELET_SETTINGS_PLACE='kubelet.extraConfig and rebuild the bundle' # for hints that start with "set X in"

# Reads a scalar field from the kubelet configuration in the bundle.
# Arguments: the name of the field; its default value; the variable that receives the value.
get_kubelet_setting() {
  local setting_name=$1 setting_value=$2 value_var=$3 config_file config_text=''
  local pattern=$'\n'" *${setting_name}: [\"']?([^\"'"$'\n'"]*)"
  get_payload_path "${CONF[KUBELET_CONFIG]}" config_file
  if [[ -f ${config_file} ]]; then
    read_text "${config_file}" config_text
  fi
  if [[ $'\n'${config_text} =~ ${pattern} ]]; then
    setting_value=${BASH_REMATCH[1]}
  fi
  printf -v "${value_var}" '%s' "${setting_value}"
}

# Tests whether kubelet starts on a host with swap.
is_swap_tolerated() {
  [[ ${CONF[KUBELET_FAIL_SWAP_ON]} != true ]]
}

# Gets the cgroup driver that kubelet is configured with.
# Arguments: result variable.
get_kubelet_cgroup_driver() {
  local _result=$1
  printf -v "${_result}" '%s' "${CONF[CGROUP_DRIVER]}"
}
