# shellcheck shell=bash
# The replacement of a static Pod's manifest, which is complete only when the new Pod works.
#
# Any other exit puts the previous manifest back. If the run is killed, the next run does that from the record.

readonly KUBELET_RESTART_SECONDS=30 # systemd restarts a failed kubelet after 10 seconds.
readonly INTERRUPTED_POD_SECONDS=60 # The Pod of an earlier run has had time to start already.
readonly SETTLE_SECONDS=5           # Some settings make a component exit just after it has begun to serve.

COMPONENT_IN_PROGRESS='' # The component whose manifest this run has replaced, until its Pod works.

# Replaces the manifest of a component, and waits until its new Pod works. Exits with EXIT_FAILED if it does not.
# Arguments:
#   The component; the file with the new manifest.
# Globals:
#   Sets COMPONENT_IN_PROGRESS.
replace_manifest() {
  local component=$1 source=$2 manifest=${STATIC_POD_DIR}/$1.yaml pid checksum copies cause
  pid=$(print_component_pid "${component}")
  HEALTH_REASON='waiting for kubelet to start'
  if [[ -n ${pid} ]] && ! retry "${KUBELET_RESTART_SECONDS}" 1 is_kubelet_running; then
    die "${EXIT_PREFLIGHT}" "kubelet is not running, so nothing would restart ${component} with a new manifest" \
      "Start it, and then run this command again: systemctl start kubelet"
  fi
  save_previous_version "${manifest}"
  checksum=$(sha256sum < "${source}") copies=$(print_previous_versions_dir)
  if ! write_state_file "$(print_pending_edit_path "${component}")" "${pid:-none} ${checksum%% *} ${copies##*/}"; then
    die "${EXIT_UNHEALTHY}" "cannot write to ${HOST_STATE_DIR}" "Free up disk space, then run this command again."
  fi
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
#   Nonzero if that does not happen in time, or if the new Pod keeps crashing.
wait_for_new_pod() {
  local component=$1 previous_pid=$2 seconds=$3
  HEALTH_REASON="waiting for kubelet to stop ${component}"
  retry "${API_SERVER_STOP_SECONDS}" 1 has_process_ended "${component}" "${previous_pid}" || return 1
  HEALTH_REASON="waiting for ${component} to become healthy"
  retry "${seconds}" 1 judge_new_pod "${component}"
}

# Returns 0 unless a component runs as a given process.
# Arguments:
#   The component; the ID of the process.
has_process_ended() {
  local component=$1 pid=$2
  [[ $'\n'$(list_host_processes "${component}")$'\n' != *$'\n'"${pid}"$'\n'* ]]
}

# Returns 0 if a component works, 1 if it may still do so, and 2 if it has kept crashing since its record was written.
judge_new_pod() {
  local component=$1 pid record
  pid=$(print_component_pid "${component}") record=$(print_pending_edit_path "${component}")
  if is_component_healthy "${component}"; then
    # The API server is ready only after it has started completely.
    [[ ${component} != kube-apiserver ]] || return 0
    sleep "${SETTLE_SECONDS}"
    has_process_ended "${component}" "${pid}" || return 0
  elif [[ -f ${record} ]] && has_crashed_twice_since "${component}" "${record}"; then
    return 2
  fi
  return 1
}

# Puts a component's previous manifest back, unless someone else has edited the new one. Exits if it cannot be written.
# Returns:
#   1 if nothing was put back.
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
  fi
  discard_pending_edit "${component}"
  return "${status}"
}

# Does the same as revert_edit, and then reports whether the component works again.
revert_edit_and_wait() {
  local component=$1 pid
  pid=$(print_component_pid "${component}")
  if ! revert_edit "${component}" || [[ ${EDITED_MANIFEST} == "${PARKED_API_SERVER_MANIFEST}" ]]; then
    return 0
  fi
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
    is_kubelet_running || return 0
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
