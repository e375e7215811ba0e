# shellcheck shell=bash
# The steps that record and apply the Kubernetes settings of the specification.

# Records the wanted configuration in the open transaction, and the applied one if there is no record of it yet. Call
# it before the bundle's files are installed.
record_kubeadm_config() {
  local wanted applied=${CONF[STATE_DIR]}/${APPLIED_CONFIG} previous
  local -a files
  get_payload_path "${CONF[KUBEADM_CONFIG]}" wanted
  files=("${CONF[STATE_DIR]}/${WANTED_CONFIG}" 0600 root:root "${wanted}")
  previous=$(print_applied_config_path)
  if [[ ${IS_UPDATE} == no ]] || ! is_control_plane; then
    files+=("${applied}" 0600 root:root "${wanted}")
  elif [[ ! -f ${applied} && -f ${previous} ]]; then
    files+=("${applied}" 0600 root:root "${previous}")
  fi
  write_files "${files[@]}"
  create_directory "${CONF[STATE_DIR]}/${WRITTEN_DIR}"
  create_directory "${STATIC_POD_DIR%/*}"
  back_up_files "${WRITTEN_FILES[@]/#/"${CONF[STATE_DIR]}/${WRITTEN_DIR}/"}"
  record_written_files
}

# Keeps what kubeadm makes of the applied configuration, while it has the version that writes the manifests. After an
# upgrade of kubeadm, nothing else could tell its earlier defaults from the site's settings. A failure is not reported,
# because `apply-config` says so if it matters.
record_written_files() {
  local name
  create_private_dir
  if has_written_manifest kube-apiserver; then
    return 0
  elif is_control_plane; then
    generate_written_files || return 0
  else
    generate_files written "$(print_applied_config_path)" "${CONF[KUBERNETES_VERSION]}" 2> /dev/null || return 0
  fi
  for name in "${WRITTEN_FILES[@]}"; do
    keep_written_file "${PRIVATE_TMP_DIR}/written/${name}"
  done
}

# Copies a file that kubeadm has generated to the directory of those that it has written. A failure is ignored.
keep_written_file() {
  local file=$1 copy=${HOST_STATE_DIR}/${WRITTEN_DIR}/${1##*/}
  if [[ ! -f ${copy} || $(< "${copy}") != "$(< "${file}")" ]]; then
    write_state_file "${copy}" "$(< "${file}")"$'\n' || true
  fi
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

# Records the files that this run is about to write, so that no later run takes their settings for the site's own.
# Call collect_settings first. Exits on failure.
# Arguments:
#   Components, or `stored` for the ConfigMap.
record_attempted_files() {
  local name dir=${PRIVATE_TMP_DIR}
  for name in "$@"; do
    [[ -f ${dir}/live/${name}.settings ]] || continue
    # This keeps what adopt_attempted_files has found out from the record that is replaced next.
    if [[ -f ${dir}/attempted/${name}.yaml && -f ${dir}/written/${name}.yaml ]]; then
      keep_written_file "${dir}/written/${name}.yaml"
    fi
    if has_other_settings "${name}"; then
      write_record "${HOST_STATE_DIR}/${ATTEMPTED_DIR}/${name}.yaml" "$(< "${dir}/wanted/${name}.yaml")"$'\n'
    fi
  done
}

# Returns 0 if a rollback must leave a file as it is, because it records settings that stay live until `apply-config`
# runs again. Call load_rollback_state first.
is_record_of_live_settings() {
  local path=$1
  [[ ${path} == "${CONF[STATE_DIR]}"/@("${WRITTEN_DIR}"/*|"${APPLIED_CONFIG}") ]] || return 1
  [[ ${ORIGINAL_FILES["${CONF[STATE_DIR]}/bundle/bundle.conf"]-} != absent ]] || return 1
  has_api_server_manifest || is_api_server_parked
}

# Replaces the manifests whose settings change, one at a time. Exits with EXIT_FAILED if a new one does not work.
replace_manifests() {
  local component names
  for component in $(list_components); do
    if has_other_settings "${component}"; then
      replace_manifest "${component}" "${PRIVATE_TMP_DIR}/wanted/${component}.yaml"
      # If a later component fails, this one keeps settings that are not from the applied configuration.
      keep_written_file "${PRIVATE_TMP_DIR}/wanted/${component}.yaml"
    fi
  done
  names=$(list_reordered_flags)
  if [[ -n ${names} ]]; then
    warn_unconfirmed "this kubeadm does not keep the order of these repeated flags: ${names}" \
      "Install its newest patch release, and run this command again. Or put them in order in the manifest yourself."
  fi
}

# Stores the wanted configuration in the ConfigMap, and records it as the applied one. Exits on failure.
store_settings() {
  local stored=${PRIVATE_TMP_DIR}/wanted/stored.yaml
  if has_other_settings stored || ! is_config_linked <<< "${STORED_CONFIG}"; then
    if ! retry "${STORED_CONFIG_SECONDS}" 2 try_storing_settings "${STORED_CONFIG}" "$(< "${stored}")"; then
      die "${EXIT_UNHEALTHY}" "cannot update the kubeadm-config ConfigMap: ${HEALTH_REASON}" "Run this command again."
    fi
    keep_written_file "${stored}"
  fi
  write_record "${HOST_STATE_DIR}/${APPLIED_CONFIG}" "$(< "${HOST_STATE_DIR}/${WANTED_CONFIG}")"$'\n'
  discard_attempted_files
}

# Makes one attempt to replace the ConfigMap's configuration.
# Arguments:
#   The configuration whose settings were compared; the new one.
# Returns:
#   1 if a request fails, and 2 if someone else has changed the configuration since.
try_storing_settings() {
  local compared=$1 config=$2
  load_stored_config || return 1
  if [[ ${STORED_CONFIG} == "${config}" ]]; then
    return 0
  elif [[ ${STORED_CONFIG} != "${compared}" ]]; then
    HEALTH_REASON='someone else has changed it during this run'
    return 2
  fi
  replace_stored_config "${config}"
}

# Exits with EXIT_UNHEALTHY unless all components work. A restart of the API server also ends the others for a while.
require_working_components() {
  local component
  if ! is_kubelet_running; then
    warn_unconfirmed "kubelet is not running, so the components were not checked" \
      "Start it, and then run this command again: ${SUDO}systemctl start kubelet"
    return 0
  fi
  for component in $(list_components); do
    if ! wait_for_component "${component}" "${API_SERVER_START_SECONDS}"; then
      die "${EXIT_UNHEALTHY}" "${component} does not work" "$(describe_component_failure "${component}")" \
        "Remove the cause, and then run this command again."
    fi
  done
}

# Upgrades this control plane with kubeadm, which takes the settings from the ConfigMap. Exits on failure.
# Arguments:
#   The version.
upgrade_kubernetes() {
  local version=$1 stored_version component live_version
  local -a arguments=(node)
  stored_version=$(print_stored_version)
  if is_older_version "${stored_version#v}" "${version#v}"; then
    arguments=(apply "${version}" --yes)
  fi
  clear_verdicts
  CURRENT_CHECK=images report_missing_images "${HOST_STATE_DIR}/${WANTED_CONFIG}"
  print_check_problems
  for component in $(list_components); do
    if [[ ! -f $(print_previous_versions_dir)/${component}.yaml ]]; then
      save_previous_version "${STATIC_POD_DIR}/${component}.yaml"
    fi
  done
  if ! run_kubeadm_upgrade "${arguments[@]}"; then
    die "${EXIT_UNHEALTHY}" "kubeadm could not upgrade this control plane; see its output above" \
      "The ConfigMap has the specification's settings, so you can also run that command yourself with other options." \
      "kubeadm takes the proxy variables for the manifests from your environment."
  fi
  for component in $(list_components); do
    live_version=$(print_component_version "${component}")
    if is_older_version "${live_version#v}" "${version#v}"; then
      warn_unconfirmed "kubeadm has reported success, but ${component} does not have version ${version}" \
        "Check kubeadm's output above, and then run this command again."
    fi
  done
  record_written_files
}
