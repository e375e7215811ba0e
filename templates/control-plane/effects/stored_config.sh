# shellcheck shell=bash
# The change of the kubeadm-config ConfigMap.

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
  require_effect kubeadm-config
  local config=$1
  write_private_file ClusterConfiguration.yaml printf '%s\n' "${STORED_CONFIG}" || return 1
  save_previous_version "${PRIVATE_TMP_DIR}/ClusterConfiguration.yaml"
  write_private_file patch.json print_config_patch "${config}" || return 1
  run_kubectl_on_config patch --type merge --patch-file "${PRIVATE_TMP_DIR}/patch.json" || return 1
  log_effect "updated the kubeadm-config ConfigMap; its previous version is in $(print_previous_versions_dir)"
}
