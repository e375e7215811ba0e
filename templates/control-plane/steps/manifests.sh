# shellcheck shell=bash
# The replacement of a static Pod's manifest, which is complete only when the new Pod works.
#
# Any other exit puts the previous manifest back. If the run is killed, the next run does that from the record.

readonly KUBELET_RESTART_SECONDS=30 # systemd restarts a failed kubelet after 10 seconds.
readonly INTERRUPTED_POD_SECONDS=60 # The Pod of an earlier run has had time to start already.
readonly SETTLE_SECONDS=5           # Some settings make a component exit just after it has begun to serve.
readonly PENDING_EDIT_SECONDS=86400 # After that, the failure of a Pod is no evidence against the edit.

COMPONENT_IN_PROGRESS='' # The component whose manifest this run has replaced, until its Pod works.
WAS_ADMIN_LOCKED_OUT=no  # Whether the administrator could not use the API server even before its manifest was replaced.

# Exits if this host has the last API server that serves, although other control planes are listed, unless
# --accept-downtime was given. Call it before anything that restarts the API server.
require_spare_api_server() {
  if ((${#CONTROL_PLANES[@]} < 2)) || ! is_api_server_ready || has_serving_peer; then
    return 0
  elif [[ ${ACCEPTS_DOWNTIME} == yes ]]; then
    warn "no other control plane serves, so the Kubernetes API is unavailable while this API server restarts"
    return 0
  fi
  refuse "this API server has to restart, but no other one serves, as seen from this host (${CONTROL_PLANES[*]})" \
    "Start or repair another control plane, and check that this host reaches its port $(print_api_server_port)." \
    "To make the Kubernetes API unavailable instead, run the same command with --accept-downtime."
}

# Exits with EXIT_PREFLIGHT unless kubelet is running. Call it before anything that stops a running component.
# Arguments:
#   The component.
require_running_kubelet() {
  local component=$1
  HEALTH_REASON='waiting for kubelet to start'
  if ! retry "${KUBELET_RESTART_SECONDS}" 1 is_kubelet_staying_up; then
    die "${EXIT_PREFLIGHT}" "kubelet is not running, so nothing would restart ${component}" \
      "If it has failed, find the cause: ${SUDO}journalctl -u kubelet -n 50" \
      "Start it, and then run this command again: ${SUDO}systemctl start kubelet"
  fi
}

# Returns 0 if kubelet is running now and a moment later. One that keeps failing also runs for a moment.
# Returns:
#   2 if systemd will not start it.
is_kubelet_staying_up() {
  if is_unit_stopped kubelet.service && ! is_kubelet_running; then
    return 2
  fi
  is_kubelet_running && sleep 1.5 && is_kubelet_running
}

# Replaces the manifest of a component, and waits until its new Pod works. Exits with EXIT_FAILED if it does not.
# Arguments:
#   The component; the file with the new manifest.
# Globals:
#   Sets COMPONENT_IN_PROGRESS and WAS_ADMIN_LOCKED_OUT.
replace_manifest() {
  local component=$1 source=$2 manifest=${STATIC_POD_DIR}/$1.yaml pid checksum copies cause
  pid=$(print_component_pid "${component}")
  if [[ -n ${pid} ]]; then
    require_running_kubelet "${component}"
  fi
  if [[ ${component} == kube-apiserver ]] && is_admin_locked_out; then
    WAS_ADMIN_LOCKED_OUT=yes
  fi
  save_previous_version "${manifest}"
  if [[ ${component} == kube-apiserver && -n ${pid} ]]; then
    prepare_api_server_restart
  fi
  checksum=$(sha256sum < "${source}") copies=$(print_previous_versions_dir)
  write_record "$(print_pending_edit_path "${component}")" "${pid:-none} ${checksum%% *} ${copies##*/}"
  COMPONENT_IN_PROGRESS=${component}
  at_exit revert_edit_in_progress
  overwrite_site_file "${manifest}" "${source}"
  log_effect "updated ${manifest}; its previous version is in ${copies}"
  if [[ -z ${pid} ]] && ! is_kubelet_running; then
    COMPONENT_IN_PROGRESS=''
    warn_unconfirmed "kubelet is not running, so it is not known whether ${component} works with its new manifest" \
      "Start kubelet, and run this command again. It puts the previous manifest back if the Pod does not work."
  elif wait_for_new_pod "${component}" "${pid:-none}" "${API_SERVER_START_SECONDS}"; then
    COMPONENT_IN_PROGRESS=''
    discard_pending_edit "${component}"
  else
    cause=$(describe_component_failure "${component}")
    revert_edit_and_wait "${component}"
    COMPONENT_IN_PROGRESS=''
    fail "${component} did not work with its new manifest" "${cause}" \
      "Remove the cause. If it is a setting in the specification, correct that, and build the next change."
  fi
}

# Waits until kubelet has replaced a component's process with one that works.
# Arguments:
#   The component; the ID of the previous process, or `none`; the time limit in seconds.
# Returns:
#   Nonzero if that does not happen in time, or if the new Pod keeps failing.
wait_for_new_pod() {
  local component=$1 previous_pid=$2 seconds=$3
  HEALTH_REASON="waiting for kubelet to stop ${component}" COMPONENT_FAULT=''
  if [[ ${component} == kube-apiserver ]]; then
    wait_for_api_server_to_close "${previous_pid}" || return 1
    # The new API server starts while the previous one finishes its requests.
    skip_pod_back_off
    end_closed_api_server "${previous_pid}"
  fi
  wait_for_kubelet_action "${API_SERVER_STOP_SECONDS}" 1 has_process_ended "${component}" "${previous_pid}" || return 1
  wait_for_component "${component}" "${seconds}"
}

# Waits until a component works.
# Arguments:
#   The component; the time limit in seconds.
# Returns:
#   Nonzero if that does not happen in time, or if it keeps failing.
wait_for_component() {
  local component=$1 seconds=$2 FAULTY_SECONDS=0 LAST_ATTEMPT_SECONDS=0
  HEALTH_REASON="waiting for ${component} to become healthy"
  wait_for_kubelet_action "${seconds}" 1 judge_component "${component}"
}

# Returns 0 unless a component runs as a given process.
# Arguments:
#   The component; the ID of the process.
has_process_ended() {
  local component=$1 pid=$2
  [[ $'\n'$(list_host_processes "${component}")$'\n' != *$'\n'"${pid}"$'\n'* ]]
}

# Makes one attempt for wait_for_component.
# Globals:
#   Changes FAULTY_SECONDS, which is how long the component has been up without working, and LAST_ATTEMPT_SECONDS.
# Returns:
#   0 if the component works, 1 if it may still do so, and 2 if waiting is of no use.
judge_component() {
  local component=$1 pid record interval=$((RETRY_ELAPSED_SECONDS - LAST_ATTEMPT_SECONDS))
  LAST_ATTEMPT_SECONDS=$((RETRY_ELAPSED_SECONDS))
  pid=$(print_component_pid "${component}") record=$(print_pending_edit_path "${component}")
  if is_component_working "${component}" && ! has_locked_out_admin "${component}"; then
    # The API server is ready only after it has started completely.
    if [[ ${component} == kube-apiserver || ! -f ${record} ]]; then
      return 0
    fi
    sleep "${SETTLE_SECONDS}"
    has_process_ended "${component}" "${pid}" || return 0
  elif [[ ${COMPONENT_FAULT_KIND} == probe && ${HTTP_STATUS} == 401 ]]; then
    # Unlike 403, this status does not depend on the RBAC rules, which are loaded after the start.
    return 2
  elif [[ -f ${record} ]] && has_crashed_twice_since "${component}" "${record}"; then
    return 2
  elif is_component_up "${component}"; then
    FAULTY_SECONDS=$((FAULTY_SECONDS + interval))
    ((FAULTY_SECONDS < COMPONENT_GRACE_SECONDS)) || return 2
  fi
  return 1
}

# Returns 0 if a component is the API server, and the administrator can no longer use it.
has_locked_out_admin() {
  local component=$1
  [[ ${component} == kube-apiserver && ${WAS_ADMIN_LOCKED_OUT} == no ]] && is_admin_locked_out
}

# Puts a component's previous manifest back, unless someone else has edited the new one. Exits if it cannot be written.
# The record of the edit stays if kubelet may still have the failed API server, so that health reports it.
# Returns:
#   0 if kubelet now starts the Pod of the previous manifest, and 1 otherwise.
revert_edit() {
  local component=$1 status=1
  if ! load_pending_edit "${component}"; then
    warn "the previous manifest of ${component} is unknown, because its record or its copy is damaged" \
      "If ${component} does not work, look for the manifest in ${HOST_STATE_DIR}/previous."
  elif is_pending_edit_in_place; then
    overwrite_site_file "${EDITED_MANIFEST}" "${PREVIOUS_MANIFEST}"
    log_effect "put the previous ${EDITED_MANIFEST} back"
    status=0
  elif [[ ! -f ${EDITED_MANIFEST} || $(< "${EDITED_MANIFEST}") != "$(< "${PREVIOUS_MANIFEST}")" ]]; then
    warn "${EDITED_MANIFEST} was changed outside bundlegen in the meantime, and was left as it is" \
      "The version before bundlegen's edit is ${PREVIOUS_MANIFEST}."
  elif [[ ${component} == kube-apiserver ]] && has_kubelet_started_during_edit && ! is_api_server_usable; then
    # An earlier run has put the manifest back, but has not restarted kubelet.
    status=0
  fi
  if [[ ${EDITED_MANIFEST} == "${PARKED_API_SERVER_MANIFEST}" ]]; then
    status=1
  elif ((status == 0)) && [[ ${component} == kube-apiserver ]] && ! remove_reverted_api_server; then
    return 1
  elif ((status == 0)) && ! is_kubelet_running; then
    warn "kubelet is not running, so nothing starts ${component} with its previous manifest" \
      "Start it: ${SUDO}systemctl start kubelet"
    status=1
  fi
  discard_pending_edit "${component}"
  return "${status}"
}

# Does the same as revert_edit, and then reports whether the component works again.
# Globals:
#   Clears COMPONENT_IN_PROGRESS before it waits.
revert_edit_and_wait() {
  local component=$1 pid
  pid=$(print_component_pid "${component}")
  revert_edit "${component}" || return 0
  COMPONENT_IN_PROGRESS=''
  # kubelet keeps a process that it has never stopped.
  if [[ ${pid} == "${PREVIOUS_PID}" ]]; then
    pid=''
  fi
  if wait_for_new_pod "${component}" "${pid:-none}" "${API_SERVER_START_SECONDS}"; then
    log_info "${component} works with its previous manifest."
  else
    warn "${component} does not work with its previous manifest either" "$(describe_component_failure "${component}")"
  fi
}

# Puts the previous manifest back if this run ends before the new Pod works.
revert_edit_in_progress() {
  local component=${COMPONENT_IN_PROGRESS}
  COMPONENT_IN_PROGRESS=''
  # The subshell lets the other exit handlers run if the manifest cannot be written. The record then stays.
  if [[ -n ${component} ]] && (revert_edit "${component}"); then
    log_info "kubelet is restarting ${component}. To wait for it, run: $(print_api_server_wait_command)"
  fi
}

# Completes the edits of earlier runs: keeps each manifest whose Pod works, and puts the previous one back otherwise.
settle_pending_edits() {
  local component
  for component in $(list_pending_edits); do
    if ! was_modified_within "$(print_pending_edit_path "${component}")" "${PENDING_EDIT_SECONDS}"; then
      expire_pending_edit "${component}"
      continue
    fi
    is_kubelet_running || continue
    log_info "An earlier run did not see ${component} work with its new manifest. Checking that first."
    if load_pending_edit "${component}" && is_pending_edit_in_place \
      && [[ ${EDITED_MANIFEST} != "${PARKED_API_SERVER_MANIFEST}" ]] \
      && wait_for_new_pod "${component}" "${PREVIOUS_PID}" "${INTERRUPTED_POD_SECONDS}"; then
      discard_pending_edit "${component}"
    else
      revert_edit_and_wait "${component}"
    fi
  done
}

# Deletes the record of an old edit, and leaves it to the operator to revert the edit if the component does not work.
expire_pending_edit() {
  local component=$1
  if load_pending_edit "${component}" && is_pending_edit_in_place && ! is_component_working "${component}"; then
    warn "${component} does not work, and has the manifest of a run that was interrupted more than a day ago" \
      "If that edit is the cause, put the previous manifest back: ${SUDO}cp ${PREVIOUS_MANIFEST} ${EDITED_MANIFEST}"
  fi
  discard_pending_edit "${component}"
}
