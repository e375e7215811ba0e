# shellcheck shell=bash
# The steps that record and apply the Kubernetes settings of the specification.

# Records the wanted configuration in the open transaction, and the applied one if there is no record of it yet. Call
# it before the bundle's files are installed.
record_kubeadm_config() {
  local wanted applied=${CONF[STATE_DIR]}/${APPLIED_CONFIG}
  local -a files
  get_payload_path "${CONF[KUBEADM_CONFIG]}" wanted
  files=("${CONF[STATE_DIR]}/${WANTED_CONFIG}" 0600 root:root "${wanted}")
  if [[ ${IS_UPDATE} == no ]] || ! is_control_plane; then
    files+=("${applied}" 0600 root:root "${wanted}")
  elif [[ ! -f ${applied} && -f ${CONF[KUBEADM_CONFIG]} && ${IS_KUBEADM_FILE_EDITED} == no ]]; then
    # Release 0.6 and earlier kept no record, and their steps applied the installed file.
    files+=("${applied}" 0600 root:root "${CONF[KUBEADM_CONFIG]}")
  fi
  write_files "${files[@]}"
}

# Excludes kubeadm's configuration file from the bundle's files if the site has edited it on a control plane. From
# then on, only `link` changes it.
# Globals:
#   Sets IS_KUBEADM_FILE_EDITED, and changes ENTRY_PATH.
exclude_edited_kubeadm_file() {
  local file=${CONF[KUBEADM_CONFIG]} index
  if [[ ! -r ${file} || ! -r ${HOST_STATE_DIR}/bundle/bundle.conf ]] || ! is_control_plane; then
    return 0
  fi
  load_installation_history
  if ! has_known_content "${file}" && parse_number index "${ENTRY_INDEX[${file}]-}"; then
    IS_KUBEADM_FILE_EDITED=yes
    # A relative path is one that stays in the payload.
    ENTRY_PATH[index]=files${file}
  fi
}

# Replaces the manifests whose settings change. If the API server does not start with its new manifest, puts the
# previous one back and exits with EXIT_FAILED.
replace_manifests() {
  local component manifest previous_pid
  previous_pid=$(get_api_server_pid)
  for component in $(list_components); do
    has_other_settings "${component}" || continue
    manifest=${STATIC_POD_DIR}/${component}.yaml
    replace_site_file "${manifest}" "${PRIVATE_TMP_DIR}/wanted/${component}.yaml"
    if [[ ${component} == kube-apiserver ]] && ! wait_for_new_api_server "${previous_pid}"; then
      overwrite_site_file "${manifest}" "$(print_previous_versions_dir)/${component}.yaml"
      fail "the API server did not become ready with the new settings, so its previous manifest was put back" \
        "$(find_api_server_exit_cause || printf '%s' "${API_SERVER_LOG_HINT}")" \
        "Correct the specification, and build the next change."
    fi
  done
}

# Upgrades this control plane with kubeadm, which takes the settings from the ConfigMap. Exits on failure.
# Arguments:
#   The version.
upgrade_kubernetes() {
  local version=$1 stored_version
  local -a arguments=(node)
  stored_version=$(print_stored_version)
  if is_older_version "${stored_version#v}" "${version#v}"; then
    arguments=(apply "${version}" --yes)
  fi
  if ! run_kubeadm_upgrade "${arguments[@]}"; then
    die "${EXIT_UNHEALTHY}" "kubeadm could not upgrade this control plane; see its output above" \
      "The ConfigMap has the specification's settings, so you can also run that command yourself with other options." \
      "kubeadm takes the proxy variables for the manifests from your environment."
  fi
}
