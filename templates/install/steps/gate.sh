# shellcheck shell=bash
# The passage through the gate (checks/gate.sh), immediately before a planned stop of etcd:
#
#   restart lock, known obstacles, restart of kubelet if the run needs one, trial Pod, peers, handover, quorum

readonly STALE_LOCK_SECONDS=60 # After a trial of this length, too little of the restart lock's lease may be left.

DEFERRED_GATE=() # The arguments with which a rollback passes the gate again, after it has restored kubelet's files.

# Tests whether this member may stop now. Call it last before the stop, because it ends with the quorum.
# Arguments: those of judge_stop. `--ignore restart` waives every question but that of the quorum.
# Globals: those of find_stop_obstacle, assess_quorum and try_next_start.
can_stop_member() {
  local downtime=$1 started_at now
  local -a waived=("${@:2}")
  if [[ " ${IGNORED_CHECKS[*]-} " == *' restart '* ]]; then
    waived+=(restart)
  fi
  if [[ ${downtime} != outage ]]; then
    take_restart_lock
  fi
  if [[ " ${waived[*]} " != *' '@(restart|trial|containers)' '* ]] && is_local_member_in_service; then
    get_uptime_seconds started_at
    if find_stop_obstacle "${downtime}" "${waived[@]}" peers || ! try_next_start " ${waived[*]} "; then
      return 1
    fi
    get_uptime_seconds now
    if [[ ${downtime} != outage ]] && ((now - started_at > STALE_LOCK_SECONDS)); then
      renew_restart_lock
    fi
    # Only the disks, the peers and the quorum are left. The trial has not used the data disk.
    waived+=(host images kubelet containers data)
  fi
  if find_stop_obstacle "${downtime}" "${waived[@]}"; then
    return 1
  fi
  if [[ ${downtime} != outage && ${QUORUM_STATE} == kept ]] && ! hand_over_and_check_quorum \
    && ! is_downtime_accepted "${downtime}"; then
    STOP_CHECK=quorum STOP_ERROR=${QUORUM_MESSAGE} STOP_HINT=${QUORUM_HINT}
    return 1
  fi
}

# Does what the next start of etcd will need while etcd still serves: restarts kubelet, and lets it start a trial Pod.
# Arguments: the questions that do not apply, each surrounded by spaces.
# Globals: on failure, sets STOP_ERROR, STOP_HINT, and STOP_CHECK to `kubelet-start` or `trial`.
try_next_start() {
  local waived_list=$1
  if [[ ${waived_list} != *' kubelet '* ]]; then
    if can_restart_kubelet_beside_etcd; then
      if ! try_kubelet_restart; then
        STOP_CHECK=kubelet-start STOP_ERROR='kubelet does not keep running, so etcd was not stopped'
        STOP_HINT=$(print_kubelet_failure_hint)
        return 1
      elif ! wait_for_admission; then
        STOP_CHECK=kubelet-start STOP_ERROR=${ADMISSION_ERROR} STOP_HINT=$(print_admission_remedy)
        return 1
      fi
    elif ! is_kubelet_active; then
      # This run repairs what keeps kubelet from starting.
      return 0
    fi
  fi
  [[ -f ${NEXT_FILES[${POD_MANIFEST}]-${POD_MANIFEST}} ]] || return 0
  log_info "  letting kubelet start a trial Pod before etcd stops"
  if try_next_pod; then
    return 0
  elif [[ ${TRIAL_FAULT} == trial ]]; then
    warn "the next start of etcd could not be tried: ${TRIAL_ERROR}" "${TRIAL_HINT}"
  elif [[ ${waived_list} != *' etcd '* || (${TRIAL_FAULT} == kubelet && ${TRIAL_ERROR,,} != *image*) ]]; then
    STOP_CHECK=trial STOP_ERROR="etcd was not stopped, because it would not start again: ${TRIAL_ERROR}"
    STOP_HINT=${TRIAL_HINT}
    return 1
  fi
}

# Tests whether a restart of kubelet leaves the running etcd alone, and can succeed. Without a manifest, kubelet would
# end etcd, and the guard blocks kubelet on purpose while the data is unusable.
can_restart_kubelet_beside_etcd() {
  [[ -e ${POD_MANIFEST} ]] && ! describe_data_loss > /dev/null && ! has_diverged_data \
    && ! would_kubelet_restart_stop_etcd
}

# Exits unless can_stop_member succeeds. Use it only before the first change.
# Arguments: those of can_stop_member.
require_safe_stop() {
  can_stop_member "$@" || refuse_stop
}

# Exits with the reason why can_stop_member has failed. After a failure of kubelet, the host is no longer unchanged.
refuse_stop() {
  local -a hints=("${STOP_HINT}")
  if [[ ${STOP_CHECK} != quorum ]]; then
    hints+=('To stop etcd anyway, run the same command with --ignore restart.')
  fi
  if [[ ${STOP_CHECK} == kubelet-start ]]; then
    fail "${STOP_ERROR}" "${hints[@]}"
  elif [[ ${HAS_RESTARTED_KUBELET} == yes ]]; then
    die "${EXIT_PREFLIGHT}" "${STOP_ERROR}; kubelet was restarted, and nothing else was changed" "${hints[@]}"
  fi
  refuse "${STOP_ERROR}" "${hints[@]}"
}

# Stops kubelet just after the gate. If that has taken a while, asks about the quorum again, and exits with EXIT_FAILED
# unless etcd may still stop.
# Arguments: the accepted downtime.
stop_kubelet_while_quorum_holds() {
  local downtime=$1 started_at now
  get_uptime_seconds started_at
  control_unit kubelet.service stop || true
  get_uptime_seconds now
  if ((now - started_at > 1)) && find_stop_obstacle "${downtime}" restart; then
    restart_kubelet
    fail "etcd was not stopped: ${STOP_ERROR}" "${STOP_HINT}"
  fi
}

# The gate as a step of an install. Exits with EXIT_FAILED if this run restarts etcd, and etcd must not stop.
# Globals: those of can_stop_member, detect_expected_restart and stop_outgoing_kubelet.
require_safe_restart() {
  local downtime=small
  # Reading the WAL takes seconds, and the preflight has just done it.
  local -a waived=(host images data)
  local -A NEXT_FILES=()
  if ! is_etcd_restart_needed; then
    require_safe_kubelet_restart
    return 0
  fi
  if [[ ${TASK} == @(trust_now|move) ]]; then
    # The other members already reject this member's certificates or its address.
    downtime=outage
  elif [[ ${IS_ENDING_OUTAGE} == yes ]]; then
    downtime=any
  fi
  load_rollback_state "${JOURNAL_DIR}"
  detect_expected_restart
  if [[ ${RUNTIME_CHANGES} == yes ]]; then
    # With another runtime, kubelet would start a second etcd next to the running one.
    waived+=(trial)
  elif is_local_member_in_service; then
    foresee_next_pod
    if ! needs_kubelet_restart; then
      waived+=(kubelet)
    fi
  fi
  if ! can_stop_member "${downtime}" "${waived[@]}"; then
    if [[ ${STOP_CHECK} == trial && ${TRIAL_FAULT} == etcd ]]; then
      note_failure_code etcd-crashed
    fi
    fail "${STOP_ERROR}" "${STOP_HINT}"
  fi
  if [[ ${WAS_MEMBER_SERVING} == yes && ${RUNTIME_CHANGES} == no ]] && would_kubelet_restart_stop_etcd; then
    stop_outgoing_kubelet
  fi
}

# The gate of an install that is not meant to restart etcd. Exits with EXIT_FAILED if it has changed kubelet's files,
# and kubelet must not restart.
require_safe_kubelet_restart() {
  if has_journaled_kubelet_file && ! can_restart_changed_kubelet; then
    fail "${STOP_ERROR}" "${STOP_HINT}"
  fi
}

# Takes the restart lock, and tests whether kubelet may restart with changed files, which can end a serving member.
# Globals: those of find_kubelet_restart_obstacle.
can_restart_changed_kubelet() {
  is_local_member_in_service || return 0
  take_restart_lock
  ! find_kubelet_restart_obstacle
}

# Generates the Pod manifest that this install is about to write.
# Globals: adds to NEXT_FILES, and sets EXPECTED_RESTART if the Pod changes.
foresee_next_pod() {
  if [[ ${CONF[MANIFEST_MODE]} == kubeadm ]] && manifest_is_current; then
    return 0
  fi
  prepare_pod_manifest
  NEXT_FILES[${POD_MANIFEST}]=${PREPARED_MANIFEST}
  if ! is_same_pod "${POD_MANIFEST}" "${PREPARED_MANIFEST}"; then
    EXPECTED_RESTART=pod
  fi
}

# Passes the gate with the files of kubelet that a rollback has restored, if it could not try them before.
# Globals: sets KUBELET_STATE_BEFORE, and those of can_stop_member.
# Returns: 1, after printing an error, if etcd must not stop.
try_restored_kubelet() {
  local -A NEXT_FILES=()
  if ((${#DEFERRED_GATE[@]} > 0)) && is_local_member_in_service; then
    NEXT_FILES[${POD_MANIFEST}]=${ORIGINAL_FILES[${POD_MANIFEST}]-${POD_MANIFEST}}
    # systemd does not notice a restored file that is older than the one that it replaces.
    reload_systemd || true
    if ! can_stop_member "${DEFERRED_GATE[@]}"; then
      report_rollback_error "${STOP_ERROR}" "${STOP_HINT}"
      return 1
    fi
  fi
  if [[ ${VERB} == rollback && ${EXPECTED_RESTART} != no && ${WAS_MEMBER_SERVING} == yes ]]; then
    # Keep kubelet running, even if it was stopped before the change, because it must restart etcd.
    KUBELET_STATE_BEFORE="${KUBELET_STATE_BEFORE% *} active"
  fi
}
