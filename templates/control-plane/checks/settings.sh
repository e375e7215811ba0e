# shellcheck shell=bash
# The checks that `link` and `apply-config` can edit the manifests and the ConfigMap, and lose nothing of the site's.

# Checks that `link` could make the API server and kubeadm use the bundle's members, if the change has that step.
check_link() {
  local manifest
  manifest=$(print_api_server_manifest_path)
  if ! is_control_plane || [[ ${CONF[OPERATION]} == renew || ${CONF[CA_ROUND]} == 1 ]]; then
    record_not_applicable link "this change links no API server on this host"
  elif ((EUID != 0)); then
    record_needs_root link "read the manifests"
  elif ! has_link_flags "${manifest}" && ! print_linked_manifest "${manifest}" > /dev/null; then
    fail_check "link cannot edit the etcd flags in ${manifest} safely" "$(print_manifest_edit_hint "${manifest}")"
  else
    report_stored_config_problems
    pass_check_by_default link "found no obstacle to editing the manifest and the kubeadm-config ConfigMap"
  fi
}

# Records a verdict for the running check unless the etcd section of the ConfigMap can be edited.
# Globals:
#   Those of load_stored_config.
report_stored_config_problems() {
  if ! has_api_server_manifest || ! is_api_server_ready; then
    record_not_checked "${CURRENT_CHECK}" "the kubeadm-config ConfigMap cannot be read without a ready API server" \
      "Run the preflight again when the API server is ready."
  elif ! has_cluster_access || ! load_stored_config; then
    fail_check "cannot read the kubeadm-config ConfigMap: ${HEALTH_REASON}" "$(print_cluster_access_hint)"
  elif [[ -n ${STORED_CONFIG} ]] && ! is_config_linked <<< "${STORED_CONFIG}" \
    && ! print_linked_config <<< "${STORED_CONFIG}" > /dev/null; then
    fail_check "cannot edit the kubeadm-config ConfigMap safely" \
      "Write its ClusterConfiguration in block style and without anchors, as kubeadm does."
  fi
}

# Checks that `apply-config` would lose no live setting, if the change has that step. Before a move, it checks that the
# etcd section of the kubeadm-config ConfigMap can be edited.
check_settings() {
  local wanted
  get_payload_path "${CONF[KUBEADM_CONFIG]}" wanted
  if ! has_api_server_manifest; then
    record_not_applicable settings "no API server runs on this host"
  elif ((EUID != 0)); then
    record_needs_root settings "read the manifests"
  elif is_switch_needed; then
    report_stored_config_problems
    pass_check_by_default settings "the switch changes only the etcd flags and the etcd section of the ConfigMap"
  elif [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] && { is_upgrade_due || has_unapplied_settings "${wanted}"; }; then
    report_stored_config_problems
    has_verdict settings || report_lost_settings "${wanted}"
  else
    record_not_applicable settings "this change applies no Kubernetes settings"
  fi
}

# Records whether `apply-config` would refuse a configuration. Call load_stored_config first.
# Arguments:
#   The configuration file.
report_lost_settings() {
  local wanted=$1 names problem remedy
  if [[ -z $(print_stored_version) ]]; then
    fail_check "found no Kubernetes version in the kubeadm-config ConfigMap" "${UPLOAD_CONFIG_HINT}"
  elif ! collect_settings "${wanted}" problem remedy; then
    # The steps of an upgrade install the newer kubeadm only after this check.
    if has_check_problem kubeadm; then
      warn_not_checked settings "${problem}" "Run the preflight again when the kubeadm check passes."
    else
      fail_check "${problem}" "${remedy}"
    fi
  elif names=$(list_lost_setting_names) && [[ -n ${names} ]]; then
    fail_check "apply-config will refuse to drop or change these settings, which are not from the specification" \
      "${names}"$'\n'"$(print_loss_hint "${wanted}")"$'\n'"To drop them, add --accept-loss to that step."
  fi
  pass_check_by_default settings "found no setting of this control plane that apply-config would lose"
}

# Prints the names of the settings that would be lost, indented. Call collect_settings first.
list_lost_setting_names() {
  list_lost_settings | list_setting_names | sed -E 's/^/  /'
}

# Prints how to keep the settings that would be lost. Call collect_settings first.
# Arguments:
#   The bundle's configuration file.
print_loss_hint() {
  local wanted=$1 lines arguments_form=list
  if has_unknown_defaults; then
    printf 'Some of them may only be defaults of an earlier kubeadm, which no bundle has seen on this host. To find\n'
    printf 'out, install the kubeadm of the running version, run the bundle again, and then return to this kubeadm.\n'
  fi
  if grep -q '^apiVersion: .*/v1beta3$' -- "${wanted}"; then
    arguments_form=map
  fi
  lines=$(print_specification_lines <(list_lost_settings) <(cat -- "${PRIVATE_TMP_DIR}"/live/*.settings) \
    "${arguments_form}")
  if [[ -n ${lines} ]]; then
    printf 'To keep them, merge these lines into cluster.yaml, and build the next change:\n%s\n' "${lines}"
  fi
  if [[ ${lines} == *COPY_THE_VALUE* ]]; then
    printf 'COPY_THE_VALUE stands for a value that may be a secret. Take it from the manifest or the ConfigMap.\n'
  fi
  if [[ $(list_lost_setting_names) == *'.yaml: '* ]]; then
    printf 'cluster.yaml has no field for those that start with a file name. Make those edits again afterward.\n'
  fi
}
