# shellcheck shell=bash
# What the shared code needs to know about a control plane.
#
# A control plane runs no etcd, so most of these variables never change, and several functions do nothing.

readonly KUBELET_SETTINGS_PLACE="kubelet's configuration" # For hints that start with "set X in".

TASK=''
LOCAL_WAL_DIR=''
EXPECTED_RESTART=no
NO_ETCD=no
MOVED_ASIDE=()

# Looks up a file that the shared etcd client needs for TLS.
# Arguments:
#   ca.crt for the etcd CA, or any other name ending in .crt or .key for the API server's client certificate or key.
#   The name of the variable that receives the path.
get_pki_file() {
  local pki_name=$1 result_variable=$2
  if [[ ${pki_name} == ca.crt ]]; then
    get_payload_path "${CONF[PKI_DIR]}/etcd/ca.crt" "${result_variable}"
  else
    get_payload_path "${ETCD_CLIENT_CERT_PREFIX}.${pki_name##*.}" "${result_variable}"
  fi
}

# Returns 0 if the key for the new etcd is available. A sealed key is not, until it has been unlocked.
has_bundle_keys() {
  local key_file
  get_pki_file client.key key_file
  [[ -r ${key_file} ]]
}

# Returns 1 for every property, because a control plane has no task.
has_task_property() {
  return 1
}

# Returns 0 for every path, because an install on a control plane always includes all of the bundle's files.
is_installed_by_task() {
  return 0
}

# Does nothing, because a control plane has no member to wait for after a rollback.
prepare_rollback_wait() {
  return 0
}

# Prints the sandbox image of the bundled containerd, which every Pod on this host needs.
list_pod_images() {
  print_bundled_sandbox_image "${CONTAINERD_CONFIG}"
}

# Gets an empty name, because a control plane has an etcd image only if the manifest of a stacked etcd names one.
# Arguments: result variable.
get_etcd_image() {
  local _result=$1
  printf -v "${_result}" ''
}

# Fails, because only the clone of a member can be recognized.
describe_clone() {
  return 1
}

# Prints nothing. It is called only if describe_clone succeeds.
print_clone_hint() {
  return 0
}

# Gets a setting of the kubelet on this host. Before kubeadm has configured it, that is the value that it will get.
# Arguments: the field of the KubeletConfiguration; its default value; result variable.
get_kubelet_setting() {
  local _field=$1 _default=$2 _result=$3 _value
  _value=$(read_kubelet_setting "${_field}" "${KUBELET_FLAGS[${_field}]-${_field}}")
  # Source: kubernetes cmd/kubeadm/app/componentconfigs/kubelet_unix.go, mutateResolverConfig.
  if [[ -z ${_value} && ${_field} == resolvConf ]] && ! is_control_plane \
    && [[ $(systemctl is-active systemd-resolved.service 2> /dev/null) == active && -e ${RESOLVED_CONF} ]]; then
    _value=${RESOLVED_CONF}
  fi
  printf -v "${_result}" '%s' "${_value:-${_default}}"
}

# Returns 0 if kubelet starts on a host with swap.
is_swap_tolerated() {
  local fails_on_swap
  get_kubelet_setting failSwapOn true fails_on_swap
  [[ ${fails_on_swap} == false ]]
}

# Gets the cgroup driver of kubelet, which kubeadm sets to systemd by default.
# Arguments: result variable.
get_kubelet_cgroup_driver() {
  local _driver_result=$1
  get_kubelet_setting cgroupDriver systemd "${_driver_result}"
}

# Returns 0 if this bundle belongs to a first change that restores the snapshot of another etcd cluster.
is_moving_in() {
  [[ ${CONF[MOVES_IN]} == yes ]]
}

# Does nothing, because this installer has no option --root.
require_paths_inside_root() {
  return 0
}

# Fails, because a control plane has no peer certificate.
is_voteless_variant() {
  return 1
}
