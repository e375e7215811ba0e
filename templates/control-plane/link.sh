# shellcheck shell=bash
# The `link` verb, which makes Kubernetes use the etcd members and the CA of the installed bundle.
#
# Each step compares what is live, and makes at most one atomic change, so an interrupted run can simply be repeated.
# A rollback is the same operation for the previous bundle.

# This file in the directory of a journal makes its rollback include the link. An entry would do, but the installers
# of earlier releases call a journal with an unknown entry damaged.
readonly LINK_MARKER=linked

IS_LINK_ROLLED_BACK=no # Whether this run has returned the manifest to the previous bundle's members.

# Implements `link`. Any copy of the installer can run it, also on a host whose own copy predates the verb.
do_link() {
  local FILES_IN_PLACE=yes
  take_lock
  require_complete_install
  if ! is_control_plane; then
    log_info "This host has no API server; nothing was changed."
    return 0
  fi
  load_members "$(installed_conf_value MEMBERS)"
  create_private_dir
  run_checks static-pods
  print_check_problems
  require_usable_members
  link_files
  if is_api_server_parked; then
    log_info "The API server is stopped. After you have started it, run this command again."
    return 0
  fi
  link_running_api_server
  link_stored_config
  log_info "The API server and kubeadm use the current members of ${CONF[CLUSTER]}."
}

# Exits unless a bundle of this host is installed, and no run of a bundle is unfinished.
require_complete_install() {
  if ! is_same_host_installed || has_interrupted_transaction || find_pending_rollback || is_switch_unfinished; then
    refuse "no bundle of ${CONF[HOST]} is completely installed on this host" \
      "Run the newest one first: ${RUN} ${CONF[HOST]}.run"
  fi
}

# Exits if a working API server would restart, although no member accepts the installed certificates.
require_usable_members() {
  if is_link_in_effect || ! is_api_server_ready; then
    return 0
  fi
  query_member_versions
  if ((${#MEMBER_ERRORS[@]} == ${#MEMBERS[@]})); then
    refuse "the API server works, but this host cannot connect to any member in the installed bundle" \
      "Run the members' bundles and this host's newest bundle first. For details, run: ${CONF[HEALTH_COMMAND]}"
  fi
}

# Returns 0 if the manifest and any running API server have the link, and the API server has loaded the installed CA.
is_link_in_effect() {
  has_link_flags "$(print_api_server_manifest_path)" && ! has_unlinked_process && ! has_outdated_ca
}

# Returns 0 if an API server is running with other flags than those of the link.
has_unlinked_process() {
  local flags
  flags=$(list_process_flags "$(get_api_server_pid)")
  [[ -n ${flags} ]] && ! has_link_flags "$(print_api_server_manifest_path)" "${flags}"
}

# Records that the `link` verb is about to change something for the newest change. Exits on failure.
journal_link() {
  local dir
  capture_first_line dir list_generations
  if [[ ${VERB} == link && -n ${dir} ]] && ! write_state_file "${dir}/${LINK_MARKER}" ''; then
    die "${EXIT_UNHEALTHY}" "cannot write to ${dir}" "Free up disk space, then run this command again."
  fi
}

# Sets the link in the API server's manifest, which may be parked, and in kubeadm's configuration file.
# Exits with EXIT_PREFLIGHT if the manifest cannot be edited safely.
link_files() {
  local manifest config=${CONF[KUBEADM_CONFIG]}
  manifest=$(print_api_server_manifest_path)
  if ! has_link_flags "${manifest}"; then
    if ! write_private_file linked.yaml print_linked_manifest "${manifest}"; then
      die "${EXIT_PREFLIGHT}" "cannot edit the etcd flags in ${manifest} safely, so it was not changed" \
        "$(print_manifest_edit_hint "${manifest}")"
    fi
    journal_link
    replace_site_file "${manifest}" "${PRIVATE_TMP_DIR}/linked.yaml"
  fi
  if [[ ! -f ${config} ]] || is_config_linked < "${config}"; then
    return 0
  elif write_private_file linked.yaml print_linked_config < "${config}"; then
    journal_link
    replace_site_file "${config}" "${PRIVATE_TMP_DIR}/linked.yaml"
  else
    warn "cannot edit ${config} safely, so it was not changed" \
      "Before you use it with kubeadm, set this section:"$'\n'"$(print_etcd_section)"
  fi
}

# Waits until an API server with the link and the installed CA is ready. Exits with EXIT_UNHEALTHY if none is in time.
link_running_api_server() {
  local stopped_pid=''
  # kubelet itself restarts an API server whose manifest has changed.
  if has_outdated_ca && ! has_unlinked_process; then
    journal_link
    stopped_pid=$(get_api_server_pid)
    signal_host_processes TERM kube-apiserver
  fi
  HEALTH_REASON='waiting for the API server to become ready with the current members and CA'
  if ! retry "${API_SERVER_START_SECONDS}" 1 is_linked_api_server_ready "${stopped_pid}"; then
    die "${EXIT_UNHEALTHY}" "the API server is not ready with the current members and CA" \
      "For the cause, run: ${CONF[HEALTH_COMMAND]}" "Then, to continue, run: $(print_verb_command link)"
  fi
}

# Returns 0 if an API server with the link is ready.
# Arguments:
#   The ID of a process that must have ended, or an empty string.
is_linked_api_server_ready() {
  local stopped_pid=$1
  [[ ! -d /proc/${stopped_pid:-none} ]] && ! has_unlinked_process && is_api_server_ready
}

# Sets the link in the kubeadm-config ConfigMap. Exits with EXIT_UNHEALTHY on failure.
# Arguments:
#   Optionally, the hint that says how to try again.
link_stored_config() {
  local retry_hint=${1:-"Then, to continue, run: $(print_verb_command link)"}
  if ! has_cluster_access || ! retry "${STORED_CONFIG_SECONDS}" 2 try_linking_stored_config; then
    die "${EXIT_UNHEALTHY}" "cannot update the kubeadm-config ConfigMap: ${HEALTH_REASON}" \
      "Do not run kubeadm upgrade or kubeadm join yet, because they may use other etcd endpoints." \
      "$(print_cluster_access_hint)" "${retry_hint}"
  fi
}

# Makes one attempt to set the link in the ConfigMap. Exits with EXIT_UNHEALTHY if it cannot be edited safely.
# Returns:
#   1 if a request fails.
try_linking_stored_config() {
  local config
  load_stored_config || return 1
  if [[ -z ${STORED_CONFIG} ]] || is_config_linked <<< "${STORED_CONFIG}"; then
    return 0
  elif ! config=$(print_linked_config <<< "${STORED_CONFIG}"); then
    die "${EXIT_UNHEALTHY}" "cannot edit the kubeadm-config ConfigMap safely, so it was not changed" \
      "Open it: kubectl --kubeconfig ${ADMIN_KUBECONFIG} --namespace kube-system edit configmap kubeadm-config" \
      "Write its ClusterConfiguration in block style with this section, and then run this command again:" \
      "$(print_etcd_section)"
  fi
  journal_link
  replace_stored_config "${config}"
}

# Returns the link in the files to the bundle that a rollback has just restored, if `link` had changed it since.
# Arguments:
#   The directories of the journals that are being rolled back.
# Globals:
#   Sets IS_LINK_ROLLED_BACK.
# Returns:
#   1 on failure.
roll_back_link_files() {
  local dir members
  members=$(installed_conf_value MEMBERS) || return 0
  for dir in "$@"; do
    if [[ -e ${dir}/${LINK_MARKER} ]] && is_control_plane; then
      IS_LINK_ROLLED_BACK=yes
      if [[ -f ${ORIGINAL_FILES[${CA_FILE}]-} ]]; then
        # The backup has its old time, which would hide from has_outdated_ca that the file has changed.
        touch -c -- "${CA_FILE}"
      fi
      load_members "${members}"
      create_private_dir
      (link_files) || report_rollback_error "the API server's manifest still has the link of the newer change"
      return
    fi
  done
}

# Completes the rollback of the link for an API server that is not stopped.
# Globals:
#   Sets ROLLBACK_HEALTH_ERROR.
finish_link_rollback() {
  local FILES_IN_PLACE=yes
  if [[ ${IS_LINK_ROLLED_BACK} == no ]] || is_api_server_parked; then
    return 0
  fi
  trap 'on_signal 2' INT
  query_member_versions
  if ((${#MEMBER_ERRORS[@]} == ${#MEMBERS[@]})); then
    warn "this host cannot connect to any of the previous members yet" \
      "After you have rolled them back, run this on this host: $(print_verb_command link)"
  elif ! (link_running_api_server && link_stored_config); then
    ROLLBACK_HEALTH_ERROR='the API server or kubeadm does not use the previous members yet'
  fi
}
