# shellcheck shell=bash
# The ClusterConfiguration that the cluster stores in the kubeadm-config ConfigMap, for `kubeadm upgrade` and `join`.

readonly STORED_CONFIG_SECONDS=60 # An API server that has just started may refuse requests for a while.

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

# Prints how to get access to the ConfigMap.
print_cluster_access_hint() {
  if ! has_command kubectl; then
    printf 'Install kubectl.'
  elif [[ ! -f ${ADMIN_KUBECONFIG} ]]; then
    printf 'Create the file: kubeadm init phase kubeconfig admin --config %s' "${CONF[KUBEADM_CONFIG]}"
  else
    printf 'If %s has expired, run: kubeadm certs renew admin.conf' "${ADMIN_KUBECONFIG}"
  fi
}

# Runs kubectl on the ConfigMap, and writes its output to kubectl.out in the private directory.
# Arguments:
#   The verb; its options.
# Globals:
#   Sets HEALTH_REASON on failure.
# Returns:
#   1 on failure.
run_kubectl_on_config() {
  local verb=$1 errors
  if ! errors=$(write_private_file kubectl.out run_with_time_limit "${COMMAND_TIME_LIMIT}" kubectl "${verb}" \
    configmap kubeadm-config "${@:2}" --namespace kube-system --request-timeout 10s \
    --kubeconfig "${WORKING_KUBECONFIG}" --cache-dir "${PRIVATE_TMP_DIR}/cache" 2>&1); then
    HEALTH_REASON=${errors##*$'\n'}
    return 1
  fi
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
  done
  return 1
}

# Prints a merge patch that stores a configuration. The API server rejects it if the ConfigMap has changed since
# load_stored_config. json_printf would not do, because it replaces all characters outside ASCII.
# Arguments:
#   The configuration.
print_config_patch() {
  local text=$1
  text=${text//\\/\\\\}
  text=${text//\"/\\\"}
  text=${text//$'\n'/\\n}
  text=${text//$'\r'/\\r}
  text=${text//$'\t'/\\t}
  json_printf '{"metadata": {"resourceVersion": %s}, ' "${STORED_CONFIG_VERSION}"
  printf '"data": {"ClusterConfiguration": "%s\\n"}}\n' "${text}"
}

# Replaces the configuration that load_stored_config has read, after saving a copy of it.
# Arguments:
#   The new configuration.
# Globals:
#   Sets HEALTH_REASON on failure.
# Returns:
#   1 on failure, or if someone else has changed the ConfigMap in the meantime.
replace_stored_config() {
  local config=$1
  write_private_file ClusterConfiguration.yaml printf '%s\n' "${STORED_CONFIG}" || return 1
  save_previous_version "${PRIVATE_TMP_DIR}/ClusterConfiguration.yaml"
  write_private_file patch.json print_config_patch "${config}" || return 1
  run_kubectl_on_config patch --type merge --patch-file "${PRIVATE_TMP_DIR}/patch.json" || return 1
  log_effect "updated the kubeadm-config ConfigMap; its previous version is in $(print_previous_versions_dir)"
}
