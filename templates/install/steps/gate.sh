# shellcheck shell=bash
# The gate, which every planned stop or pause of etcd passes, and every restart of kubelet with changed files.
#
#   known obstacles -> lock, quorum -> kubelet -> trial Pod -> handover -> lock again, quorum again -> stop
#
# The caller names its kind of stop, and checks/gate.sh lists what that kind is asked. Not knowing is not permission: a
# running etcd stops only if the others show that they can spare it, if it evidently has no vote, or if the kind accepts
# the downtime. Only a member that is in service is asked whether it would start again, so nothing holds back a repair.

ROLLBACK_STOP_KIND='' # The kind of stop with which a rollback passes the gate again, after it has restored the files.

# Tests whether this member may stop now. Call it last before the stop, because it ends with the quorum.
# Arguments: the kind of stop.
# Globals: those of passes and assess_quorum.
can_stop_member() {
  local STOP_KIND=$1 HAS_HANDED_OVER=no
  if ! is_local_member_in_service; then
    passes ask_for_turn
    return "$?"
  fi
  if [[ " ${IGNORED_CHECKS[*]-} " == *' restart '* ]]; then
    passes ask_for_turn || return 1
  elif ! passes report_start_obstacles || ! passes ask_for_turn; then
    return 1
  elif is_asked trial; then
    try_next_start && passes report_changing_obstacles || return 1
  fi
  # A member's health shows only that it reaches the leader. So members that cannot reach each other look healthy for as
  # long as this one leads.
  if [[ ${STOP_KIND} != kubelet && ${QUORUM_STATE} == kept && $(print_accepted_downtime) != outage ]] \
    && hand_over_leadership; then
    HAS_HANDED_OVER=yes
  fi
  passes ask_for_turn
}

# Asks only the gate's last questions: whether this run has the lock, and the cluster can spare this member now.
# Arguments: the kind of stop.
can_spare_member() {
  local STOP_KIND=$1
  passes ask_for_turn
}

# Takes or confirms the lock, and then records whether the quorum holds. Where no etcd runs, nothing is stopped.
# Globals: those of assess_quorum.
ask_for_turn() {
  [[ -n $(list_etcd_pids) && $(print_accepted_downtime) != outage ]] || return 0
  if ((${#MEMBERS[@]} == 1)) || ! is_local_member_serving; then
    assess_quorum
    # A member without a vote is absent already, and a sole member has nobody to take turns with.
    if [[ ${MAY_BE_VOTING} == no ]] || ((${#VOTERS[@]} == 1)); then
      excuse_running_etcd
      report_quorum_without_member
      return 0
    fi
  fi
  wait_for_cluster_lock || return 0
  assess_quorum
  local KEY_SOURCE=${KEY_SOURCE}
  while [[ ${QUORUM_STATE} == unknown ]] && KEY_SOURCE=$(print_next_key_source); do
    [[ ${KEY_SOURCE} == @(earlier|bundle) ]] || break
    assess_quorum
  done
  report_quorum_without_member
}

# Verdict "lock": Checks whether this host has got the cluster lock, with which the members take turns. In
# bundlegen-health, it appears only with --before-reboot.
# Returns: 1 if the run must not go on.
wait_for_cluster_lock() {
  local status=0 hint="If you are sure that no other member is being stopped, run the same command with --ignore lock."
  if [[ " ${IGNORED_CHECKS[*]-} " == *' lock '* ]]; then
    record_not_checked lock "--ignore skips the cluster lock" "Run the command without --ignore lock."
    return 0
  fi
  take_cluster_lock "${STOP_KIND}" || status=$?
  if ((status == 0)); then
    record_verdict lock ok "this host holds the cluster lock"
    return 0
  elif ((status == 1)); then
    hint="Run the same command again later. It takes over a lock that is not renewed for ${CLAIM_EXPIRY_SECONDS} s."
  elif [[ $(print_accepted_downtime) == any ]]; then
    warn "${LOCK_ERROR}, so another member may stop at the same time"
    excuse_running_etcd
    return 0
  fi
  record_verdict lock failed "${LOCK_ERROR}" "${hint}"
  return 1
}

# Does what the next start of etcd will need while etcd still serves: restarts kubelet, and lets it start a trial Pod.
# Globals: on failure, sets STOP_ERROR, STOP_HINT, and STOP_CHECK to `kubelet-start` or `trial`.
try_next_start() {
  if is_asked kubelet; then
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
  log_info "  letting kubelet start a trial Pod first"
  if try_next_pod; then
    return 0
  elif [[ ${TRIAL_FAULT} == trial ]]; then
    warn "the next start of etcd could not be tried: ${TRIAL_ERROR}" "${TRIAL_HINT}"
  elif is_asked etcd || [[ ${TRIAL_FAULT} == kubelet && ${TRIAL_ERROR,,} != *image* ]]; then
    # A restore replaces the Pod, so only kubelet's other errors count. Its preflight has judged the new Pod's images.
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
# Arguments: the kind of stop.
require_safe_stop() {
  can_stop_member "$1" || refuse_stop
}

# Exits with the reason why the gate has refused. After a failure of kubelet, the host is no longer unchanged.
# Arguments: optionally what the run has left undone, if it may have changed something else.
refuse_stop() {
  local outcome=${1:-nothing was changed} status=${EXIT_PREFLIGHT}
  local -a hints=("${STOP_HINT}")
  case ${STOP_CHECK} in
    lock) status=${EXIT_LOCKED} ;;
    quorum | other-members) ;;
    *) hints+=('To stop etcd anyway, run the same command with --ignore restart.') ;;
  esac
  if [[ ${STOP_CHECK} == kubelet-start ]]; then
    fail "${STOP_ERROR}" "${hints[@]}"
  elif [[ ${HAS_RESTARTED_KUBELET} == yes ]]; then
    outcome='kubelet was restarted, and nothing else was changed'
  fi
  PROBLEM_CODE=${STOP_CHECK} die "${status}" "${STOP_ERROR}; ${outcome}" "${hints[@]}"
}

# The gate as a step of an install. Exits with EXIT_FAILED if this run restarts etcd or kubelet, and must not.
# Globals: those of can_stop_member, detect_expected_restart and stop_outgoing_kubelet.
require_safe_restart() {
  local kind RESTARTS_KUBELET=yes
  local -A NEXT_FILES=()
  kind=$(print_install_stop_kind)
  if [[ ${kind} == kubelet ]]; then
    has_journaled_kubelet_file || return 0
  else
    load_rollback_state "${JOURNAL_DIR}"
    detect_expected_restart
    if [[ ${RUNTIME_CHANGES} == no ]] && is_local_member_in_service; then
      foresee_next_pod
      needs_kubelet_restart || RESTARTS_KUBELET=no
    fi
  fi
  if ! can_stop_member "${kind}"; then
    if [[ ${STOP_CHECK} == trial && ${TRIAL_FAULT} == etcd ]]; then
      note_failure_code etcd-crashed
    fi
    fail "${STOP_ERROR}" "${STOP_HINT}"
  fi
  if [[ ${kind} != kubelet && ${WAS_MEMBER_SERVING} == yes && ${RUNTIME_CHANGES} == no ]] \
    && would_kubelet_restart_stop_etcd; then
    stop_outgoing_kubelet
  fi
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

# Passes the gate with the files of kubelet that a rollback has restored, which it could not try before.
# Globals: sets KUBELET_STATE_BEFORE, and those of can_stop_member.
# Returns: 1, after printing an error, if etcd must not stop.
try_restored_kubelet() {
  local HAS_RESTORED_FILES=yes
  local -A NEXT_FILES=()
  if [[ -n ${ROLLBACK_STOP_KIND} && ${RUNTIME_CHANGES} == no ]] \
    && has_restart_effect 'kubelet runtime' "${!ORIGINAL_FILES[@]}" && is_local_member_in_service; then
    NEXT_FILES[${POD_MANIFEST}]=${ORIGINAL_FILES[${POD_MANIFEST}]-${POD_MANIFEST}}
    # systemd does not notice a restored file that is older than the one that it replaces.
    reload_systemd || true
    if ! can_stop_member "${ROLLBACK_STOP_KIND}"; then
      report_rollback_error "${STOP_ERROR}" "${STOP_HINT}"
      return 1
    fi
  fi
  if [[ ${VERB} == rollback && ${EXPECTED_RESTART} != no && ${WAS_MEMBER_SERVING} == yes ]]; then
    # Keep kubelet running, even if it was stopped before the change, because it must restart etcd.
    KUBELET_STATE_BEFORE="${KUBELET_STATE_BEFORE% *} active"
  fi
}
