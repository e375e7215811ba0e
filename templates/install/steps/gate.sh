# shellcheck shell=bash
# The passage through the gate (checks/gate.sh), immediately before a planned stop of etcd.

readonly KUBELET_TRIAL_SECONDS=3 # A kubelet that cannot run exits within this time.

# Tests whether this member may stop now. It takes the restart lock, asks the gate, hands over the leadership, and
# restarts kubelet while etcd still serves, because only kubelet can start etcd again.
# Arguments: those of judge_stop. `--ignore restart` waives every question but that of the quorum.
# Globals: those of find_stop_obstacle, assess_quorum and try_kubelet. STOP_CHECK is `trial` if kubelet has failed.
can_stop_member() {
  local downtime=$1
  local -a waived=("${@:2}")
  if [[ " ${IGNORED_CHECKS[*]-} " == *' restart '* ]]; then
    waived+=(restart)
  fi
  if [[ ${downtime} != outage ]]; then
    take_restart_lock
  fi
  if find_stop_obstacle "${downtime}" "${waived[@]}"; then
    return 1
  fi
  if [[ ${downtime} != outage && ${QUORUM_STATE} == kept ]] && ! hand_over_and_check_quorum \
    && ! is_downtime_accepted "${downtime}"; then
    STOP_CHECK=quorum STOP_ERROR=${QUORUM_MESSAGE} STOP_HINT=${QUORUM_HINT}
    return 1
  fi
  if [[ " ${waived[*]} " == *' '@(kubelet|restart)' '* ]] || ! can_try_kubelet; then
    return 0
  fi
  try_kubelet
}

# Exits unless can_stop_member succeeds. Use it only before the first change.
# Arguments: those of can_stop_member.
require_safe_stop() {
  can_stop_member "$@" || refuse_stop
}

# Exits with the reason why can_stop_member has failed. After a trial of kubelet, the host is no longer unchanged.
refuse_stop() {
  local override='To stop etcd anyway, run the same command with --ignore restart.'
  case ${STOP_CHECK} in
    quorum) refuse "${STOP_ERROR}" "${STOP_HINT}" ;;
    trial) fail "${STOP_ERROR}" "${STOP_HINT}" "${override}" ;;
    *) refuse "${STOP_ERROR}" "${STOP_HINT}" "${override}" ;;
  esac
}

# The gate as a step of an install. Exits with EXIT_FAILED if this run restarts etcd, and etcd must not stop.
require_safe_restart() {
  local downtime=small
  # Reading the WAL takes seconds, and the preflight has just done it.
  local -a waived=(host images data)
  is_etcd_restart_needed || return 0
  if [[ ${TASK} == @(trust_now|move) ]]; then
    # The other members already reject this member's certificates or its address.
    downtime=outage
  elif [[ ${IS_ENDING_OUTAGE} == yes ]]; then
    downtime=any
  fi
  load_rollback_state "${JOURNAL_DIR}"
  detect_expected_restart
  # With another runtime, kubelet would start a second etcd next to the running one.
  if [[ ${RUNTIME_CHANGES} == yes ]]; then
    waived+=(kubelet)
  fi
  can_stop_member "${downtime}" "${waived[@]}" || fail "${STOP_ERROR}" "${STOP_HINT}"
}

# Tests whether a trial of kubelet is harmless and can prove anything. Without a manifest, kubelet would end the running
# etcd, and the guard blocks kubelet on purpose while the data is unusable.
can_try_kubelet() {
  [[ -e ${POD_MANIFEST} ]] && is_local_member_healthy && ! describe_data_loss > /dev/null && ! has_diverged_data
}

# Restarts kubelet with its present files, and tests whether it keeps running. etcd is not affected.
# Globals: those of request_kubelet_restart. On failure, sets STOP_CHECK, STOP_ERROR and STOP_HINT.
try_kubelet() {
  if has_unloaded_unit_files kubelet.service; then
    reload_systemd || true
  fi
  if request_kubelet_restart && sleep "${KUBELET_TRIAL_SECONDS}" && is_kubelet_active; then
    return 0
  fi
  STOP_CHECK=trial STOP_ERROR='kubelet does not keep running, so etcd was not stopped'
  STOP_HINT="Last lines of the kubelet log:"$'\n'"$(kubelet_log 5)"$'\n'
  STOP_HINT+="Nothing can restart etcd until kubelet runs. Repair it, and then run: ${SUDO}systemctl restart kubelet"
  return 1
}

# Tries kubelet with the files that `rollback` has restored, if the gate could not try it before they were.
# Globals: sets KUBELET_STATE_BEFORE.
# Returns: 1, after printing an error, if kubelet does not keep running.
try_restored_kubelet() {
  if [[ ${VERB} != rollback || ${EXPECTED_RESTART} == no || ${RUNTIME_CHANGES} == yes ]] || ! can_try_kubelet; then
    return 0
  fi
  if [[ ${HAS_RESTARTED_KUBELET} == no && " ${IGNORED_CHECKS[*]-} " != *' restart '* ]]; then
    # systemd does not notice a restored file that is older than the one that it replaces.
    reload_systemd || true
    if ! try_kubelet; then
      report_rollback_error "${STOP_ERROR}" "${STOP_HINT}"
      return 1
    fi
  fi
  # Keep kubelet running, even if it was stopped before the change, because it must restart etcd.
  KUBELET_STATE_BEFORE="${KUBELET_STATE_BEFORE% *} active"
}
