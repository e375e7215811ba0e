# shellcheck shell=bash
# The rollback of `link`, which sets the link of the previous bundle, or the site's own if no bundle remains.

IS_LINK_ROLLED_BACK=no # Whether this run has returned the manifest to the previous bundle's members.
HAS_SITE_LINK_BACK=no  # Whether it has returned the manifest to the link from before the first bundle.

# Returns 0 if `link` has changed something since one of the given journals was written.
has_link_marker() {
  local dir
  for dir in "$@"; do
    if [[ -e ${dir}/${LINK_MARKER} ]]; then
      return 0
    fi
  done
  return 1
}

# Returns 0 if the API server may have loaded a CA file that the rollback replaces. Call load_rollback_state first.
# Arguments:
#   The directories of the journals that are being rolled back.
has_loaded_newer_ca() {
  [[ -f ${ORIGINAL_FILES[${CA_FILE}]-} ]] || return 1
  # An API server that has crashed for want of etcd has loaded the file without `link`.
  has_link_marker "$@" || { ! has_api_server_ended && ! has_outdated_ca; }
}

# Returns 0 if the loaded journals include that of the first bundle on this host.
is_first_bundle_rolled_back() {
  [[ ${ORIGINAL_FILES["${CONF[STATE_DIR]}/bundle/bundle.conf"]-} == absent ]]
}

# Prints a part of the link that the site had before the first bundle. Call load_rollback_state first.
# Arguments:
#   The name of its file; the directories of the journals that are being rolled back, newest first.
# Returns:
#   1 if `link` has never changed it, or if the rollback does not return to it.
print_site_link() {
  local name=$1 dir file=''
  shift
  for dir in "$@"; do
    if [[ -f ${dir}/${name} ]]; then
      file=${dir}/${name}
    fi
  done
  [[ -n ${file} ]] && is_first_bundle_rolled_back && ! has_switch_journal "$@" && cat -- "${file}"
}

# Returns 0 unless the API server is known to do without a file after a rollback. Call load_rollback_state first.
# Arguments:
#   The file; the directories of the journals to roll back, newest first.
is_needed_after_rollback() {
  local file=$1 flags name path
  shift
  flags=$(print_site_link "${UNLINKED_FLAGS}" "$@") || flags=$(list_api_server_flags "${API_SERVER_MANIFEST}")
  [[ -n ${flags} ]] || return 0
  for name in "${!LINK_FILES[@]}"; do
    path=$(print_host_path "${API_SERVER_MANIFEST}" "$(select_flag_value "${name}" <<< "${flags}")")
    if [[ ${path} == "${file}" || ${path} -ef ${file} ]]; then
      return 0
    fi
  done
  return 1
}

# Returns the link in the files to what a rollback has just restored, if `link` had changed it since.
# Arguments:
#   The directories of the journals that are being rolled back.
# Globals:
#   Sets IS_LINK_ROLLED_BACK.
# Returns:
#   1 on failure.
roll_back_link_files() {
  local members
  if ! has_link_marker "$@"; then
    return 0
  elif ! members=$(installed_conf_value MEMBERS); then
    restore_site_link "$@"
  elif is_control_plane; then
    IS_LINK_ROLLED_BACK=yes
    load_members "${members}"
    create_private_dir
    (link_files replace_idle_manifest) \
      || report_rollback_error "the API server's manifest still has the link of the newer change"
  fi
}

# Returns the ConfigMap and the manifest to the link that the site had before it was adopted.
# Arguments:
#   The directories of the journals that are being rolled back.
# Globals:
#   Sets HAS_SITE_LINK_BACK.
# Returns:
#   1 on failure.
restore_site_link() {
  local config flags manifest
  manifest=$(print_api_server_manifest_path)
  [[ -f ${manifest} ]] || return 0
  create_private_dir
  # The ConfigMap comes first, because the API server restarts with its manifest.
  if config=$(print_site_link "${UNLINKED_CONFIG}" "$@") && ! (restore_site_config "${config}"); then
    warn "the kubeadm-config ConfigMap cannot be reached or was edited since, and keeps its link" \
      "Before any kubeadm upgrade or join, take its etcd section from the oldest copy in ${HOST_STATE_DIR}/previous."
  fi
  flags=$(print_site_link "${UNLINKED_FLAGS}" "$@") || return 0
  HAS_SITE_LINK_BACK=yes
  note_site_file "${manifest}"
  if ! write_private_file unlinked.yaml replace_link_flags "${manifest}" "${flags}" \
    || ! (replace_idle_manifest "${PRIVATE_TMP_DIR}/unlinked.yaml"); then
    report_rollback_error "the API server's manifest still has the link of the bundle" \
      "Write it in block style, so that these flags can be set:" "${flags}"
  fi
}

# Puts a configuration back into the ConfigMap, if only `link` has changed it since.
# Returns:
#   1 otherwise, or on failure.
restore_site_config() {
  local config=$1
  has_cluster_access && load_stored_config || return 1
  if [[ ${STORED_CONFIG} != "${config}" ]]; then
    [[ $(print_linked_config <<< "${STORED_CONFIG}") == "$(print_linked_config <<< "${config}")" ]] || return 1
    replace_stored_config "${config}"
  fi
}

# Completes the rollback of the link for an API server that is not stopped.
# Globals:
#   Sets ROLLBACK_HEALTH_ERROR.
finish_link_rollback() {
  local FILES_IN_PLACE=yes
  if [[ ${IS_LINK_ROLLED_BACK} == no && ${HAS_SITE_LINK_BACK} == no ]] || is_api_server_parked; then
    return 0
  fi
  trap 'on_signal 2' INT
  if [[ ${HAS_SITE_LINK_BACK} == yes ]]; then
    HEALTH_REASON='waiting for the API server to become ready with its previous link'
    if ! wait_for_kubelet_action "${API_SERVER_START_SECONDS}" 1 is_ready_with_link_of_manifest; then
      ROLLBACK_HEALTH_ERROR='the API server is not ready with its previous link'
      log_error "${ROLLBACK_HEALTH_ERROR}" "$(print_component_log_hint kube-apiserver)"
    fi
    return 0
  fi
  query_member_versions
  if ((${#MEMBER_ERRORS[@]} == ${#MEMBERS[@]})); then
    warn "this host cannot connect to any of the previous members yet" \
      "After you have rolled them back, run this on this host: $(print_verb_command link)"
  elif ! (link_running_api_server && link_stored_config); then
    ROLLBACK_HEALTH_ERROR='the API server or kubeadm does not use the previous members yet'
  fi
}

# Returns 0 if the API server runs with the link in its manifest, and is ready.
is_ready_with_link_of_manifest() {
  local name flags
  flags=$(list_process_flags "$(get_api_server_pid)")
  for name in "${LINK_FLAGS[@]}"; do
    [[ $(select_flag_value "${name}" <<< "${flags}") == "$(read_api_server_flag "${name}")" ]] || return 1
  done
  is_api_server_ready
}
