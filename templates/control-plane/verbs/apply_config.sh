# shellcheck shell=bash
# The `apply-config` verb, which applies an edit of the Kubernetes settings in the specification.
#
# It is the only verb that lets kubeadm write a manifest. It keeps the running version unless --upgrade raises it.

# Implements `apply-config`. It can be repeated after an interruption.
do_apply_config() {
  local wanted=${HOST_STATE_DIR}/${WANTED_CONFIG} version
  require_complete_install
  require_configurable_control_plane
  version=$(installed_conf_value KUBERNETES_VERSION)
  if [[ ${UPGRADES_KUBERNETES} == yes ]] && ! is_behind_version "${version}"; then
    log_info "This control plane already runs ${version} or a later version, and keeps it."
    UPGRADES_KUBERNETES=no
    if [[ -f ${HOST_STATE_DIR}/${APPLIED_CONFIG} ]] && ! has_unapplied_settings; then
      return 0
    fi
  fi
  collect_settings
  require_accepted_loss
  replace_manifests
  update_serving_certificate
  if has_other_settings stored \
    && ! retry "${STORED_CONFIG_SECONDS}" 2 replace_stored_config "$(< "${PRIVATE_TMP_DIR}/wanted/stored.yaml")"; then
    die "${EXIT_UNHEALTHY}" "cannot update the kubeadm-config ConfigMap: ${HEALTH_REASON}" "Run this command again."
  fi
  if ! write_state_file "${HOST_STATE_DIR}/${APPLIED_CONFIG}" "$(< "${wanted}")"$'\n'; then
    die "${EXIT_UNHEALTHY}" "cannot write to ${HOST_STATE_DIR}" "Free up disk space, then run this command again."
  fi
  if [[ ${UPGRADES_KUBERNETES} == yes ]]; then
    upgrade_kubernetes "${version}"
  fi
  if [[ ${IS_KUBEADM_FILE_EDITED} == yes ]]; then
    warn "${CONF[KUBEADM_CONFIG]} was edited on this host, and was left as it is" \
      "Before you use it with kubeadm, compare it with ${wanted}."
  fi
  log_info "The manifests and the kubeadm-config ConfigMap have the settings of the specification."
}

# Exits unless the API server is ready, and the ConfigMap and the installed bundle's configuration can be read.
# Globals:
#   Those of load_stored_config.
require_configurable_control_plane() {
  if [[ ! -f ${HOST_STATE_DIR}/${WANTED_CONFIG} ]]; then
    refuse "the installed bundle was built by a release without apply-config" \
      "Build its change again with this version of bundlegen, and run that bundle first."
  elif ! has_api_server_manifest || ! is_api_server_ready; then
    refuse "the API server on this host is not ready" "For the cause, run: ${CONF[HEALTH_COMMAND]}" \
      "Any manifests that bundlegen has replaced are in ${HOST_STATE_DIR}/previous."
  elif ! has_cluster_access || ! load_stored_config; then
    refuse "cannot read the kubeadm-config ConfigMap: ${HEALTH_REASON}" "$(print_cluster_access_hint)"
  elif [[ -z $(print_stored_version) ]]; then
    refuse "found no Kubernetes version in the kubeadm-config ConfigMap" \
      "Store the cluster's configuration first: kubeadm init phase upload-config kubeadm --config FILE"
  fi
}

# Names the settings that would be lost, and exits unless there are none or --accept-loss was given.
require_accepted_loss() {
  local lost_file=${PRIVATE_TMP_DIR}/lost names lines arguments_form=list command=apply-config
  local -a hints=()
  write_private_file lost list_lost_settings
  [[ -s ${lost_file} ]] || return 0
  names=$(list_setting_names < "${lost_file}" | sed -E 's/^/  /')
  if [[ ${ACCEPTS_LOSS} == yes ]]; then
    warn "these settings are dropped because of --accept-loss:" "${names}"
    return 0
  fi
  if grep -q '^apiVersion: .*/v1beta3$' -- "${HOST_STATE_DIR}/${WANTED_CONFIG}"; then
    arguments_form=map
  fi
  lines=$(print_specification_lines "${lost_file}" <(cat -- "${PRIVATE_TMP_DIR}"/live/*.settings) "${arguments_form}")
  if [[ -n ${lines} ]]; then
    hints+=("To keep them, merge these lines into cluster.yaml, and build the next change:" "${lines}")
  fi
  if [[ ${lines} == *COPY_THE_VALUE* ]]; then
    hints+=("COPY_THE_VALUE stands for a value that may be a secret. Take it from the manifest or the ConfigMap.")
  fi
  if [[ ${names} == *'.yaml: '* ]]; then
    hints+=("cluster.yaml has no field for those that start with a file name. Make those edits again afterward.")
  fi
  if [[ ${UPGRADES_KUBERNETES} == yes ]]; then
    command+=' --upgrade'
  fi
  refuse "kubeadm would drop or change these settings, which are not from the specification" "${names}" "${hints[@]}" \
    "To drop them and keep a copy of the old files, run: $(print_verb_command "${command}" --accept-loss)"
}
