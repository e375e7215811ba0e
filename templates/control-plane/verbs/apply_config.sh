# shellcheck shell=bash
# The `apply-config` verb, which applies an edit of the Kubernetes settings in the specification.
#
# It is the only verb that lets kubeadm write a manifest. It keeps the running version unless --upgrade raises it.

# Implements `apply-config`. It can be repeated after an interruption.
do_apply_config() {
  local FILES_IN_PLACE=yes wanted=${HOST_STATE_DIR}/${WANTED_CONFIG} version outcome=applied problem='' remedy=''
  local result='The manifests and the kubeadm-config ConfigMap have the settings of the specification.'
  require_complete_install
  require_configurable_control_plane
  version=$(installed_conf_value KUBERNETES_VERSION)
  if [[ ${UPGRADES_KUBERNETES} == yes ]]; then
    outcome=upgraded
  fi
  if [[ ${UPGRADES_KUBERNETES} == yes ]] && ! is_behind_version "${version}"; then
    log_info "This control plane already runs ${version} or a later version, and keeps it."
    UPGRADES_KUBERNETES=no
    if [[ -f ${HOST_STATE_DIR}/${APPLIED_CONFIG} ]] && ! has_unapplied_settings; then
      require_working_components
      finish_step "${outcome}" "The control plane on this host is healthy."
      print_step_after apply-config
      return 0
    fi
  fi
  load_members "$(installed_conf_value MEMBERS)"
  require_current_members "$(list_configured_etcd_urls)"
  require_current_members "$(list_config_endpoints <<< "${STORED_CONFIG}")"
  collect_settings "${wanted}" problem remedy || refuse "${problem}" "${remedy}"
  require_accepted_loss
  if [[ ${UPGRADES_KUBERNETES} == yes ]] || has_other_settings kube-apiserver; then
    require_spare_api_server
  fi
  # An upgrade writes every manifest anyway. Before it, the newer kubeadm's defaults may not suit the older components.
  if [[ ${UPGRADES_KUBERNETES} == no ]] || has_unapplied_settings; then
    record_attempted_files "${COMPONENTS[@]}"
    replace_manifests
  fi
  record_attempted_files stored
  update_serving_certificate
  store_settings
  if [[ ${UPGRADES_KUBERNETES} == yes ]]; then
    EFFECT_ROW=upgrade upgrade_kubernetes "${version}"
  fi
  require_working_components
  if [[ ${IS_KUBEADM_FILE_EDITED} == yes ]]; then
    warn "${CONF[KUBEADM_CONFIG]} was edited on this host, and was left as it is" \
      "Before you use it with kubeadm, compare it with ${wanted}."
  fi
  finish_step "${outcome}" "${result}"
  print_step_after apply-config
}

# Exits unless the API server is ready, and the ConfigMap and the installed bundle's configuration can be read.
# Globals:
#   Those of load_stored_config.
require_configurable_control_plane() {
  if [[ ! -f ${HOST_STATE_DIR}/${WANTED_CONFIG} ]]; then
    refuse "the installed bundle has no ${WANTED_CONFIG##*/}" "Run a new bundle of this host first."
  elif ! has_api_server_manifest || ! is_api_server_ready; then
    refuse "the API server on this host is not ready" "For the cause, run: ${SUDO}${CONF[HEALTH_COMMAND]}" \
      "Any manifests that bundlegen has replaced are in ${HOST_STATE_DIR}/previous."
  elif ! has_cluster_access || ! load_stored_config; then
    refuse "cannot read the kubeadm-config ConfigMap: ${HEALTH_REASON}" "$(print_cluster_access_hint)"
  elif [[ -z $(print_stored_version) ]]; then
    refuse "found no Kubernetes version in the kubeadm-config ConfigMap" "${UPLOAD_CONFIG_HINT}"
  fi
}

# Names the settings that would be lost, and exits unless there are none or --accept-loss was given.
require_accepted_loss() {
  local names command=apply-config
  names=$(list_lost_setting_names)
  if [[ -z ${names} ]]; then
    return 0
  elif [[ ${ACCEPTS_LOSS} == yes ]]; then
    warn "these settings are dropped because of --accept-loss:" "${names}"
    return 0
  elif [[ ${UPGRADES_KUBERNETES} == yes ]]; then
    command+=' --upgrade'
  fi
  refuse "kubeadm would drop or change these settings, which are not from the specification" "${names}" \
    "$(print_loss_hint "${HOST_STATE_DIR}/${WANTED_CONFIG}")" \
    "To drop them and keep a copy of the old files, run: $(print_verb_command "${command}" --accept-loss)"
}
