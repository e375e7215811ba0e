# shellcheck shell=bash
# The passage through the gate for --before-reboot. The reboot itself restarts kubelet and stops etcd, so this
# only asks the questions of the kind `reboot`. Unlike can_stop_member, it reports every obstacle.

# Asks the gate, and leaves this host with the cluster lock if every check has passed. Call it after all other checks.
# Verdict "peers": Checks whether new connections reach the other members. It appears only with --before-reboot.
report_stop_for_reboot() {
  # assess_quorum probes etcd's list of voters, which must not replace the results for the members of the bundle.
  local HEALTH_REASON ETCD_REPORTED_FAULT='' FAILED_PROBE HEALTHY_MEMBER_COUNT CURRENT_CHECK=quorum
  local STOP_KIND=reboot FAILURE_VERDICT=failed QUORUM_STATE=''
  local -A MEMBER_STATE=()
  local -a VOTERS=()
  report_trial_pod
  if is_local_member_in_service; then
    report_start_obstacles
  fi
  record_not_applicable peers "this member is not serving"
  if is_run_in_progress || is_defragmenting; then
    fail_check "a bundle or maintenance is running on this host" "Wait for it to finish."
  elif has_passed_health_checks; then
    ask_for_turn
  fi
  if [[ -z ${QUORUM_STATE} ]]; then
    assess_quorum
    report_quorum_without_member
  fi
  if [[ ${QUORUM_STATE} == none ]]; then
    fail_check "the cluster has no quorum:${UNHEALTHY_VOTERS}"
  fi
  pass_check_by_default quorum "${QUORUM_MESSAGE}"
  has_passed_health_checks || release_cluster_lock
}

# Verdict "restart": Checks whether kubelet starts a trial Pod, whose etcd answers over TLS. That Pod is a copy of the
# member's, with scratch data and loopback addresses. It appears only with --before-reboot.
report_trial_pod() {
  local CURRENT_CHECK=restart FAILURE_VERDICT=failed
  if ! is_local_member_in_service; then
    record_not_applicable restart "this member is not serving"
    return 0
  fi
  CURRENT_CHECK=disk report_stalled_dir
  if ((FAILED_CHECK_COUNT > 0)) || is_run_in_progress; then
    record_not_applicable restart "another check forbids a reboot"
  elif [[ " ${IGNORED_CHECKS[*]-} " == *' restart '* ]]; then
    record_not_checked restart "--ignore skips the trial Pod" "Run the command without --ignore restart."
  elif try_next_pod; then
    pass_check_by_default restart "kubelet has started a trial Pod, and its etcd has answered"
  elif [[ ${TRIAL_FAULT} == trial ]]; then
    record_not_checked restart "${TRIAL_ERROR}" "${TRIAL_HINT}"
  else
    fail_check "${TRIAL_ERROR}" "${TRIAL_HINT}"
  fi
}
