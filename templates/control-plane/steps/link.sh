# shellcheck shell=bash
# The steps of `link`.
#
# Each step compares what is live, and makes at most one atomic change, so an interrupted run can simply be repeated.
# A rollback is the same operation for the previous bundle.

# This file in the directory of a journal makes its rollback include the link. An entry would do, but the installers
# of earlier releases call a journal with an unknown entry damaged.
readonly LINK_MARKER=linked
# These files next to it have the flags and the stored configuration that `link` has first replaced.
readonly UNLINKED_FLAGS=unlinked-flags
readonly UNLINKED_CONFIG=unlinked-config

# Records that the `link` verb is about to change something for the newest change. Exits on failure.
# Arguments:
#   Optionally, UNLINKED_FLAGS or UNLINKED_CONFIG, and the text that is about to be replaced.
journal_link() {
  local name=${1-} text=${2-} dir
  capture_first_line dir list_generations
  [[ ${VERB} == link && -n ${dir} ]] || return 0
  write_record "${dir}/${LINK_MARKER}" ''
  if [[ -n ${name} && ! -e ${dir}/${name} ]]; then
    write_record "${dir}/${name}" "${text}"$'\n'
  fi
}

# Exits with EXIT_PREFLIGHT if the installed bundle would add an endpoint that is not a member, or drop one that is.
# Arguments:
#   The URLs that the link would replace, one per line.
require_current_members() {
  local urls=$1 difference
  if are_member_urls <<< "${urls}"; then
    return 0
  elif load_live_members; then
    difference=$(describe_outdated_members "${urls}") || return 0
    die "${EXIT_PREFLIGHT}" "${difference}, so it must not set the endpoints" "$(print_outdated_bundle_hint)"
  elif is_api_server_ready; then
    die "${EXIT_PREFLIGHT}" "the API server works, but no member in the installed bundle returns etcd's member list" \
      "For details, run: ${SUDO}${CONF[HEALTH_COMMAND]}" "$(print_outdated_bundle_hint)"
  fi
}

# Replaces the manifest of an API server that is ready, and puts the previous one back unless the new one works.
# Arguments:
#   The file with the new manifest.
replace_api_server_manifest() {
  local source=$1
  if passes_probes kube-apiserver; then
    replace_manifest kube-apiserver "${source}"
  else
    warn "the API server already fails its probes, so they cannot judge its new link" "${COMPONENT_FAULT}"
    replace_idle_manifest "${source}"
  fi
}

# Replaces the manifest of an API server that is stopped, is failing or is being rolled back. Its previous link is no
# better, so nothing is put back.
# Arguments:
#   The file with the new manifest.
replace_idle_manifest() {
  local source=$1 is_failing=no
  if ! is_api_server_parked && ! is_api_server_ready; then
    is_failing=yes
  fi
  replace_site_file "$(print_api_server_manifest_path)" "${source}"
  if [[ ${is_failing} == yes ]]; then
    remove_outdated_api_server_pod
  fi
}

# Sets the link in the API server's manifest, which may be parked, and in kubeadm's configuration file.
# Exits with EXIT_PREFLIGHT if the manifest cannot be edited safely.
# Arguments:
#   The function that replaces the manifest.
link_files() {
  local replace=$1 manifest config=${CONF[KUBEADM_CONFIG]}
  manifest=$(print_api_server_manifest_path)
  if ! has_link_flags "${manifest}"; then
    note_site_file "${manifest}"
    if ! write_private_file linked.yaml print_linked_manifest "${manifest}"; then
      die "${EXIT_PREFLIGHT}" "cannot edit the etcd flags in ${manifest} safely, so it was not changed" \
        "$(print_manifest_edit_hint "${manifest}")"
    fi
    journal_link "${UNLINKED_FLAGS}" "$(list_api_server_flags "${manifest}" | sed -nE 's/^--etcd-/&/p')"
    "${replace}" "${PRIVATE_TMP_DIR}/linked.yaml"
  fi
  note_site_file "${config}"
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
# Globals:
#   Sets HAS_SIGNALED_API_SERVER.
link_running_api_server() {
  local stopped_pid=''
  # kubelet itself restarts an API server whose manifest has changed.
  if has_outdated_ca && ! has_unlinked_process; then
    require_running_kubelet kube-apiserver
    prepare_api_server_restart
    journal_link
    stopped_pid=$(get_api_server_pid)
    HAS_SIGNALED_API_SERVER=yes
    signal_host_processes TERM kube-apiserver
    HEALTH_REASON='waiting for the API server to stop'
    if wait_for_api_server_to_close "${stopped_pid:-none}"; then
      end_closed_api_server "${stopped_pid:-none}"
    fi
  fi
  HEALTH_REASON='waiting for the API server to become ready with the current members and CA'
  if ! wait_for_kubelet_action "${API_SERVER_START_SECONDS}" 1 is_linked_api_server_ready "${stopped_pid}"; then
    die "${EXIT_UNHEALTHY}" "the API server is not ready with the current members and CA" \
      "For the cause, run: ${SUDO}${CONF[HEALTH_COMMAND]}" "Then, to continue, run: $(print_verb_command link)"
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
      "Open it: ${SUDO}kubectl --kubeconfig ${ADMIN_KUBECONFIG} --namespace kube-system edit configmap kubeadm-config" \
      "Write its ClusterConfiguration in block style with this section, and then run this command again:" \
      "$(print_etcd_section)"
  elif [[ ${VERB} == link ]]; then
    require_current_members "$(list_config_endpoints <<< "${STORED_CONFIG}")"
  fi
  journal_link "${UNLINKED_CONFIG}" "${STORED_CONFIG}"
  replace_stored_config "${config}"
}
