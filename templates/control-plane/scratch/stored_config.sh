# shellcheck shell=bash
# The ClusterConfiguration that the cluster stores in the kubeadm-config ConfigMap, for `kubeadm upgrade` and `join`.

readonly STORED_CONFIG_SECONDS=60 # An API server that has just started may refuse requests for a while.
readonly UPLOAD_CONFIG_HINT="Store the cluster's configuration first: \
kubeadm init phase upload-config kubeadm --config FILE"

STORED_CONFIG=''         # The ClusterConfiguration. It is empty if the cluster has none.
STORED_CONFIG_VERSION='' # The resourceVersion of the ConfigMap.
WORKING_KUBECONFIG=''    # The kubeconfig with which it was read.

# Returns 0 if this host has what it takes to read the ConfigMap.
# Globals:
#   Sets HEALTH_REASON.
has_cluster_access() {
  HEALTH_REASON="that needs kubectl and ${ADMIN_KUBECONFIG}"
  has_command kubectl && write_local_kubeconfig
}

# Writes a copy of admin.conf that points to the API server on this host, as admin.conf in the private directory.
# The original points to the shared endpoint, which may lead to a stopped API server.
# Returns:
#   1 if admin.conf cannot be read.
write_local_kubeconfig() {
  local endpoint
  format_host_port "$(print_api_server_address)" "$(print_api_server_port)" endpoint
  create_private_dir
  write_private_file admin.conf sed -E "s|^( *server: ).*|\\1https://${endpoint}|" -- "${ADMIN_KUBECONFIG}" 2> /dev/null
}

# Prints how to get access to the ConfigMap.
print_cluster_access_hint() {
  if ! has_command kubectl; then
    printf 'Install kubectl.'
  elif [[ ! -f ${ADMIN_KUBECONFIG} ]]; then
    printf 'Create the file: %s' "${SUDO}kubeadm init phase kubeconfig admin --config ${CONF[KUBEADM_CONFIG]}"
  elif [[ ${HEALTH_REASON} == *Forbidden* ]]; then
    printf 'Check that the authorization settings in %s include RBAC. ' "${API_SERVER_MANIFEST}"
    printf 'Any manifests that bundlegen has replaced are in %s/previous.' "${HOST_STATE_DIR}"
  else
    printf 'If %s has expired, run: %s' "${ADMIN_KUBECONFIG}" "${SUDO}kubeadm certs renew admin.conf"
  fi
}

# Does the same as run_kubectl for the ConfigMap.
# Arguments:
#   The verb; its options.
run_kubectl_on_config() {
  local verb=$1
  run_kubectl "${WORKING_KUBECONFIG}" kube-system "${verb}" configmap kubeadm-config "${@:2}"
}

# Reads the ConfigMap through the API server on this host or, because its certificate may lack this host's address,
# through the shared endpoint. Call has_cluster_access first.
# Globals:
#   Sets STORED_CONFIG, STORED_CONFIG_VERSION, WORKING_KUBECONFIG and, on failure, HEALTH_REASON.
# Returns:
#   1 on failure.
load_stored_config() {
  local output template='jsonpath={.metadata.resourceVersion} {.data.ClusterConfiguration}'
  for WORKING_KUBECONFIG in "${PRIVATE_TMP_DIR}/admin.conf" "${ADMIN_KUBECONFIG}"; do
    if run_kubectl_on_config get --ignore-not-found --output "${template}"; then
      output=$(< "${PRIVATE_TMP_DIR}/kubectl.out")
      STORED_CONFIG_VERSION=${output%% *} STORED_CONFIG=${output#* }
      return 0
    fi
    # Another control plane would hide that this one refuses the administrator.
    [[ ${HEALTH_REASON} != *@(Forbidden|Unauthorized|'must be logged in')* ]] || break
  done
  return 1
}

# Prints the Kubernetes version in the ConfigMap. Call load_stored_config first.
print_stored_version() {
  flatten_yaml <<< "${STORED_CONFIG}" | sed -nE 's/^kubernetesVersion\t(v[0-9][-+A-Za-z0-9.]*)$/\1/p'
}

# Returns 0 if a component on this host or the ConfigMap is older than a version, and no component is newer.
is_behind_version() {
  local target=${1#v} component version status=1
  for component in $(list_components); do
    version=$(print_component_version "${component}")
    if is_older_version "${target}" "${version#v}"; then
      return 1
    elif is_older_version "${version#v}" "${target}"; then
      status=0
    fi
  done
  version=$(print_stored_version)
  ((status == 0)) || is_older_version "${version#v}" "${target}"
}
