# shellcheck shell=bash
# The health checks of kubelet and of the running member, and the summary of a health report.

# Verdict "kubelet": Checks whether kubelet is active, uses the bundle's configuration, and starts at boot.
report_kubelet() {
  local state version
  state=$(kubelet_state active)
  kubelet_version version
  if FAILURE_VERDICT=${NEXT_START_VERDICT} report_noexec_mount "${CONF[KUBELET_BINARY]}" \
    /usr/local/sbin/bundlegen-guard; then
    version=unknown
  fi
  if [[ ${state} != active ]]; then
    record_verdict kubelet failed "kubelet is ${state}" "Check its log: ${SUDO}journalctl -u kubelet -n 50"
  elif ! is_kubelet_using_bundle_config; then
    record_verdict kubelet failed "kubelet is not using ${CONF[KUBELET_CONFIG]}" \
      "The drop-in from bundlegen may be missing or overridden. To check: ${SUDO}systemctl cat kubelet"
  elif ! is_kubelet_enabled_at_boot; then
    record_verdict kubelet "${NEXT_START_VERDICT}" \
      "kubelet will not start at boot: the unit is $(kubelet_state enabled)" \
      "$(print_enable_kubelet_hint)"
  elif [[ -z ${version} ]]; then
    record_verdict kubelet "${NEXT_START_VERDICT}" \
      "${CONF[KUBELET_BINARY]} is missing or does not run, so kubelet could not restart" \
      "Install kubelet ${CONF[KUBERNETES_VERSION]}."
  fi
  pass_check_by_default kubelet "kubelet is running with ${CONF[KUBELET_CONFIG]}"
}

# Verdict "container": Checks whether this member's etcd process is running.
report_etcd_process() {
  find_etcd_processes
  if ((${#ETCD_PIDS[@]} > 0)); then
    record_verdict container ok "etcd is running (process ${ETCD_PIDS[*]})"
  else
    record_verdict container failed "no etcd is running with --name=${CONF[HOST]} --data-dir=${CONF[DATA_DIR]}" \
      "Check the Pod logs in ${POD_LOGS} and the kubelet log: ${SUDO}journalctl -u kubelet -n 50"
  fi
}

# Prints the verdict of --cluster for a problem that a reboot or a change on another host can cause. The timer may run
# at any such moment, and that host reports its own faults.
print_other_member_severity() {
  if [[ ${SCHEDULED} == yes ]]; then
    printf warning
  else
    printf failed
  fi
}

# Verdict "member": Checks whether the local member is serving requests.
# Verdict "members": Checks whether the other members are serving requests.
# Requires: probe_cluster_health.
# Globals: NEXT_STEP_HINT (cleared if this member has failed, so that it is printed only once), OBSERVED_CAUSE
report_member_health() {
  local endpoint summary severity=warning code=''
  OBSERVED_CAUSE=$(describe_observed_cause) || OBSERVED_CAUSE=''
  format_host_port "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" endpoint
  if [[ ${REQUIRE_ALL_MEMBERS} == yes && ${HEALTH_LEVEL} != outage ]]; then
    severity=$(print_other_member_severity)
  fi
  case ${HEALTH_LEVEL} in
    member | cluster) record_verdict member ok "this member is serving at https://${endpoint}" ;;
    waiting) record_verdict member warning "${HEALTH_REASON}" "${NEXT_STEP_HINT}" ;;
    *)
      if [[ ${FAILED_PROBE} == metrics ]]; then
        code=not-responding
      elif [[ ${FAILED_PROBE} == client ]]; then
        code=$(classify_connection_failure "${HEALTH_REASON}")
      fi
      if [[ ${HEALTH_LEVEL} == outage ]]; then
        NEXT_STEP_HINT=$(print_outage_hint "${OBSERVED_CAUSE}")
      elif [[ -n ${OBSERVED_CAUSE} ]]; then
        NEXT_STEP_HINT=${OBSERVED_CAUSE}$'\n'${NEXT_STEP_HINT}
      elif [[ ${FAILED_PROBE} == client ]]; then
        # etcd serves on the loopback address, so the fault may be on the way to the member's own address.
        NEXT_STEP_HINT+=$'\n'$(print_network_hint)
      fi
      if [[ ${code} == not-responding || ${ETCD_REPORTED_FAULT} == "${READ_TIMEOUT_FAULT}" ]] \
        && [[ -n $(list_etcd_pids) ]]; then
        NEXT_STEP_HINT=$(print_restart_hint)$'\n'${NEXT_STEP_HINT}
      fi
      PROBLEM_CODE=${code} record_verdict member failed "${HEALTH_REASON}" "${NEXT_STEP_HINT}"
      NEXT_STEP_HINT=''
      ;;
  esac
  if ((HEALTHY_MEMBER_COUNT != ${#MEMBERS[@]})); then
    summary="${HEALTHY_MEMBER_COUNT} of ${#MEMBERS[@]} members are healthy, as seen from this host"
    summary+=":$(describe_unhealthy_members "${MEMBERS[@]}")"
    if has_check_problem tools; then
      summary+='; this may be wrong, because the check tools has found a problem on this host'
    fi
    record_verdict members "${severity}" "${summary}" "${NEXT_STEP_HINT}"
  fi
  pass_check_by_default members "all members are healthy"
}

# Verdict "member-list": Checks whether etcd's member list matches the members in the bundle. Most differences are only
# warnings, because a change may have run on other hosts but not yet on this one.
report_member_list() {
  local local_id hint severity=warning
  if ! fetch_member_list "${CONF[ADDRESS]}" local; then
    warn_not_checked member-list "cannot read the etcd member list over HTTP$(describe_refusal)" \
      "Read it with etcdctl instead: $(print_tool_command etcdctl member list)"
  elif ! find_member_id "${LOCAL_PEER_URL}" local_id && find_own_member_id local_id; then
    hint=$(print_etcdctl_command "${CONF[ADDRESS]}" member update "$(printf '%x' "${local_id}")" \
      "--peer-urls=${LOCAL_PEER_URL}")
    record_verdict member-list failed \
      "etcd lists this member with the peer URL ${PEER_URL_BY_ID[${local_id}]} instead of ${LOCAL_PEER_URL}" \
      "To correct it, run: ${hint}"
  elif ! find_member_id "${LOCAL_PEER_URL}" local_id; then
    record_verdict member-list failed "this member is not in the etcd member list" \
      "If it was removed intentionally, run: ${INSTALLED_COMMAND} uninstall"$'\n'"$(print_diagnose_hint Otherwise)"
  elif [[ ${MEMBER_ROLE_BY_ID[${local_id}]} == learner ]]; then
    record_verdict member-list failed "this member is still a learner and cannot vote" \
      "To promote it, run its bundle again: $(print_bundle_command)"
  elif ! compare_member_list "${MEMBERS[@]}" && ((${#EXTRA_MEMBERS[@]} > 0)); then
    # A member without a name has never started, but it still counts toward the quorum.
    if [[ -z ${MEMBER_NAME_BY_ID[${EXTRA_MEMBERS[0]}]-} ]]; then
      severity=failed
    fi
    hint="If that member was added without bundlegen and does not belong here, run: "
    hint+=$(print_etcdctl_command "${CONF[ADDRESS]}" member remove "$(printf '%x' "${EXTRA_MEMBERS[0]}")")
    hint+=$'\n'$(print_diagnose_hint "Otherwise, run this host's newest bundle. If the problem remains")
    record_verdict member-list "${severity}" "${MEMBER_LIST_MISMATCH}" "${hint}"
  elif ((${#MISSING_MEMBERS[@]} > 0)); then
    record_verdict member-list warning "etcd does not list the peer URL of: ${MISSING_MEMBERS[*]}" \
      "If a member is new, run its bundle. If it was removed, run the newest bundle on this host.
Otherwise, run this on its host: ${SUDO}${CONF[HEALTH_COMMAND]}"
  fi
  pass_check_by_default member-list "etcd lists the expected members"
  if [[ ${REQUIRE_ALL_MEMBERS} == no && -n ${LEARNERS} ]]; then
    report_voters
  fi
}

# Verdict "alarms": Checks whether etcd has an active alarm. It also fails if the request times out or etcd rejects it
# twice, because writes then usually fail too.
# Globals: METRIC_VALUES
report_alarms() {
  local hint
  has_no_alarm "${CONF[ADDRESS]}" || true
  # Unlike a read, this request goes through the Raft log, as a write does.
  if has_alarm_request_timed_out || was_alarm_request_rejected; then
    has_no_alarm "${CONF[ADDRESS]}" || true
  fi
  if [[ ${ALARM} == unknown && ${HTTP_BODY} == *'not supported for learner'* ]]; then
    if [[ $(list_checks_with_verdict failed) != *member-list* ]]; then
      record_verdict member-list failed "this member is still a learner and cannot vote" "$(print_diagnose_hint)"
    fi
    record_blocked_by alarms member-list
    return 0
  elif has_alarm_request_timed_out; then
    record_verdict alarms failed "two requests for the alarms got no answer in time, so writes may time out too" \
      "$(print_timeout_hint)"$'\n'"$(print_diagnose_hint 'If the problem remains')"
    return 0
  elif was_alarm_request_rejected; then
    record_verdict alarms failed "etcd rejects the request for the alarms, so writes may fail too$(describe_refusal)" \
      "If a recent change of etcd.extraArgs is the cause, correct it and run: bundlegen build cluster.yaml"
    return 0
  elif [[ ${ALARM} == unknown ]]; then
    warn_not_checked alarms "cannot read this member's alarms$(describe_refusal)"
    return 0
  fi
  if [[ -z ${ALARM} ]]; then
    METRIC_VALUES[alarms]=0
    pass_check_by_default alarms "no active alarms"
    return 0
  fi
  METRIC_VALUES[alarms]=1
  case ${ALARM} in
    NOSPACE) hint=$(print_full_database_hint) ;;
    CORRUPT) hint="etcd raises it when it finds that the members hold different data. $(print_diagnose_hint)" ;;
    *) hint='See https://etcd.io/docs' ;;
  esac
  if [[ ${ALARM} != NOSPACE ]]; then
    hint+=$'\n'$(print_disarm_hint "${CONF[HOST]}")
  fi
  record_verdict alarms failed "etcd has raised the alarm ${ALARM}" "${hint}"
}

# Tests whether the last call of has_no_alarm got no answer, or etcd's own timeout.
has_alarm_request_timed_out() {
  [[ ${ALARM} == unknown && (-z ${HTTP_STATUS} || ${HTTP_BODY} == *'request timed out'*) ]]
}

# Tests whether etcd answered the last call of has_no_alarm with an error that is not about authentication.
was_alarm_request_rejected() {
  [[ ${ALARM} == unknown && ${HTTP_BODY} == *'etcdserver: '* ]] && ! is_authentication_refusal
}

# Verdict "leader": Checks whether this member has a leader. Its status also provides the size of the database.
# Globals: METRIC_VALUES
report_leader() {
  local leader_id version
  if ! has_known_leader "${CONF[ADDRESS]}" || ! is_uint64 "${JSON_FIELDS[leader]}"; then
    record_verdict leader warning "this member did not report a leader$(describe_refusal)"
    report_authentication_refusal
    return 0
  fi
  METRIC_VALUES[has_leader]=1
  printf -v leader_id '%x' "${JSON_FIELDS[leader]}"
  version=${JSON_FIELDS[version]-unknown}
  record_verdict leader ok "the cluster has a leader (member ${leader_id}); etcd ${version:0:40}"
  METRIC_VALUES[database_bytes]=${JSON_FIELDS[dbsize]-}
  METRIC_VALUES[database_in_use_bytes]=${JSON_FIELDS[dbsizeinuse]-}
  report_downgrade
}

# Verdict "cluster-version": Warns while a downgrade is enabled, because that blocks any upgrade and any new member.
# Requires: probe_cluster_health and has_known_leader.
report_downgrade() {
  local target=${JSON_FIELDS[downgradeinfo.targetversion]-} hint='It ends once you have rolled back every member.'
  [[ ${JSON_FIELDS[downgradeinfo.enabled]-} == true ]] || return 0
  [[ ${target} =~ ^${ETCD_VERSION_PATTERN}$ ]] || target='an earlier version'
  if [[ ${HEALTH_LEVEL} == cluster ]]; then
    hint+=' To keep this version instead, cancel it'
  else
    hint='It cannot end while a member is down, and no member can rejoin. Cancel it before you repair that member'
  fi
  record_verdict cluster-version warning "a downgrade of etcd to ${target} is enabled" \
    "${hint}: $(print_tool_command etcdctl downgrade cancel)"
}

# Prints the health report as a JSON document.
# Arguments: the exit code to include.
print_health_json() {
  local exit_code=$1 name separator=''
  # Format 1 has no level "outage", so it is reported as "down".
  json_printf '{"format": 1, "cluster": %s, "host": %s, "level": %s, ' \
    "${CONF[CLUSTER]}" "${CONF[HOST]}" "${HEALTH_LEVEL/outage/down}"
  printf '"exitCode": %d, "members": {' "${exit_code}"
  for name in "${MEMBERS[@]}"; do
    json_printf "${separator}%s: %s" "${name}" "${MEMBER_STATE[${name}]}"
    separator=', '
  done
  printf '}, "checks": ' && verdicts_json && printf '}\n'
}

# Tests whether no check has failed and, with --cluster outside the timer, all members are healthy. This decides the
# exit status.
has_passed_health_checks() {
  ((FAILED_CHECK_COUNT == 0)) && [[ ${REQUIRE_ALL_MEMBERS} == no || ${SCHEDULED} == yes || ${HEALTH_LEVEL} == cluster ]]
}

# Prints the last line of the health report, which calls nothing healthy unless the exit status is 0.
print_health_result() {
  if [[ ${NEXT_START_VERDICT} == failed ]]; then
    print_reboot_result
  elif [[ -n ${DISRUPTING_WORK} && ${HEALTH_LEVEL} == @(down|outage) ]]; then
    printf 'This member is not healthy: %s. See the check "unfinished".' "${DISRUPTING_WORK}"
  elif [[ ${HEALTH_LEVEL} == down && ${ETCD_REPORTED_FAULT} == *'ALARM '* ]] && has_check_problem alarms; then
    printf '%s. See the check "alarms".' "$(print_health_summary)"
  elif has_passed_health_checks || [[ ${HEALTH_LEVEL} != @(cluster|member|waiting) ]]; then
    print_health_summary
  elif [[ ${REQUIRE_ALL_MEMBERS} == yes && ${HEALTH_LEVEL} != cluster ]]; then
    printf 'The cluster %s is not healthy: %d of %d members are serving, as seen from this host. %s' \
      "${CONF[CLUSTER]}" "${HEALTHY_MEMBER_COUNT}" "${#MEMBERS[@]}" 'See the check "members".'
  else
    printf 'This member is not healthy: these checks failed: %s' "$(list_checks_with_verdict failed)"
  fi
}

# Prints a summary of HEALTH_LEVEL, with the next step if there is one.
# The manual tells operators to look for these lines, so their wording must not change.
print_health_summary() {
  local learners
  case ${HEALTH_LEVEL} in
    diverged)
      printf 'DIVERGED: the members of %s do not hold the same data, or less than before; see above.' "${CONF[CLUSTER]}"
      ;;
    cluster)
      if learners=$(list_learners); then
        printf 'All members answer, but these are still learners and cannot vote:%s. %s' \
          "${learners}" "$(print_learner_hint)"
      else
        printf 'The cluster %s is healthy: all members answer.' "${CONF[CLUSTER]}"
      fi
      ;;
    member)
      printf 'This member is healthy; %d of %d members answer so far. %s' "${HEALTHY_MEMBER_COUNT}" "${#MEMBERS[@]}" \
        "$(print_closing_hint)"
      ;;
    waiting)
      printf '%d of %d members %s when %d do. %s' "${AVAILABLE_VOTER_COUNT}" "${#VOTERS[@]}" \
        "$(describe_available_voters)" "$((${#VOTERS[@]} / 2 + 1))" \
        "$(print_closing_hint)"
      ;;
    *)
      if [[ ${VERB} != health && ${ETCD_REPORTED_FAULT} == "${NOSPACE_FAULT}" ]]; then
        printf 'This member is running, but etcd rejects writes until the NOSPACE alarm is cleared.'
      else
        printf 'This member is not healthy: %s' "${HEALTH_REASON}"
      fi
      ;;
  esac
}

# Prints the next step for the summary. A health report has printed it already.
print_closing_hint() {
  if [[ ${VERB} == health ]]; then
    printf 'See the check "members".'
  else
    printf '%s' "${NEXT_STEP_HINT:-$(print_next_step "${VOTERS[@]}")}"
  fi
}

# Prints the members that etcd lists as learners, each after a space.
# Returns: 1 if there are none, or if this member does not return the list.
list_learners() {
  local id learners=''
  fetch_member_list "${CONF[ADDRESS]}" peers || return 1
  for id in "${MEMBER_IDS[@]}"; do
    if [[ ${MEMBER_ROLE_BY_ID[${id}]} == learner ]]; then
      learners+=" ${MEMBER_NAME_BY_ID[${id}]-${PEER_URL_BY_ID[${id}]}}"
    fi
  done
  [[ -n ${learners} ]] && printf '%s' "${learners}"
}
