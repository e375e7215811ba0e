# shellcheck shell=bash
# The health report, from files on this host to every member of the cluster.

do_health() {
  local code=0
  retry "${WAIT:-0}" 2 is_reported_well || code=${EXIT_UNHEALTHY}
  [[ -z ${METRICS_FILE} ]] || write_health_metrics
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_health_json "${code}"
  else
    print_verdicts
    log_info "$(print_health_summary)"
  fi
  exit "${code}"
}

is_reported_well() {
  clear_verdicts
  METRIC_VALUES=() NEXT_STEP_HINT=''
  report_installed_files
  report_certificate_expiry
  report_backup_age
  health_kubelet
  check_kept_images
  run_checks boot
  health_process
  health_data
  probe_cluster_health
  detect_outage || [[ ${HEALTH_LEVEL} == cluster ]] || NEXT_STEP_HINT=$(print_next_step "${VOTERS[@]}")
  report_member_health
  # with an alarm etcd says that it is unhealthy, and tells all the same
  if [[ ${HEALTH_LEVEL} == @(member|cluster) || ${HEALTH_REASON} == *': ALARM '* ]]; then
    report_member_list
    report_alarms
    report_leader
    report_revision_regression
    [[ ${REQUIRE_ALL_MEMBERS} == no ]] || report_cluster_consistency
  fi
  update_member_record
  ((FAILED_CHECK_COUNT == 0)) && [[ ${REQUIRE_ALL_MEMBERS} == no || ${HEALTH_LEVEL} == cluster ]]
}

health_kubelet() {
  local state
  state=$(kubelet_state active)
  if [[ ${state} != active ]]; then
    record_verdict kubelet failed "kubelet is ${state}" "See why: journalctl -u kubelet -n 50"
  elif ! is_kubelet_using_bundle_config; then
    record_verdict kubelet failed "kubelet runs with another configuration than ${CONF[KUBELET_CONFIG]}" \
      "Another drop-in overrides ours: systemctl cat kubelet"
  elif ! is_kubelet_enabled_at_boot; then
    record_verdict kubelet warning "kubelet would not start at boot: it is $(kubelet_state enabled)" "${ENABLE_KUBELET_HINT}"
  fi
  pass_check_by_default kubelet "kubelet runs with ${CONF[KUBELET_CONFIG]}"
}

health_process() {
  find_etcd_processes
  if ((${#ETCD_PIDS[@]} > 0)); then
    record_verdict container ok "etcd runs (process ${ETCD_PIDS[*]})"
  elif is_stopped_for_restore; then
    record_verdict container failed "etcd was stopped here to be restored" \
      "When all members are stopped: ${RUN} ${CONF[HOST]}.run. To go back: ${RUN} ${CONF[HOST]}.run -- rollback"
  else
    record_verdict container failed "no etcd runs with --name=${CONF[HOST]} --data-dir=${CONF[DATA_DIR]}" \
      "See journalctl -u kubelet, and the logs in ${POD_LOGS}."
  fi
}

report_member_health() {
  local place result=warning
  format_host_port "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" place
  [[ ${REQUIRE_ALL_MEMBERS} == no || ${HEALTH_LEVEL} == outage ]] || result=failed
  case ${HEALTH_LEVEL} in
    member | cluster) record_verdict member ok "this member serves at https://${place}" ;;
    waiting) record_verdict member warning "${HEALTH_REASON}" "${NEXT_STEP_HINT}" ;;
    outage)
      record_verdict member failed "${HEALTH_REASON}" "${NEXT_STEP_HINT}"
      NEXT_STEP_HINT=''
      ;;
    *) record_verdict member failed "${HEALTH_REASON}" "See the log in ${POD_LOGS}/kube-system_etcd-*/etcd/." ;;
  esac
  ((HEALTHY_MEMBER_COUNT == ${#MEMBERS[@]})) || record_verdict members "${result}" \
    "${HEALTHY_MEMBER_COUNT} of ${#MEMBERS[@]} members are healthy:$(describe_unhealthy_members "${MEMBERS[@]}")" "${NEXT_STEP_HINT}"
  pass_check_by_default members "all members are healthy"
}

# A change that has run on other hosts only is no fault of this one.
report_member_list() {
  local own severity=warning
  if ! fetch_member_list "${CONF[ADDRESS]}" local; then
    record_verdict member-list warning "etcd's member list could not be read over HTTP" "etcdctl member list shows it."
  elif ! find_member_id "${LOCAL_PEER_URL}" own; then
    record_verdict member-list failed "etcd does not list this member" \
      "If it was removed on purpose: ${INSTALLED_COMMAND} uninstall"
  elif [[ ${MEMBER_ROLE_BY_ID[${own}]} == learner ]]; then
    record_verdict member-list failed "this member has no vote yet" "Run ${CONF[HOST]}'s bundle again."
  elif ! compare_member_list "${MEMBERS[@]}" && ((${#EXTRA_MEMBERS[@]} > 0)); then
    # who has never started counts for the quorum all the same
    [[ ${MEMBER_LIST_MISMATCH} != *'never started'* ]] || severity=failed
    record_verdict member-list "${severity}" "${MEMBER_LIST_MISMATCH}" \
      "Run this host's newest bundle. If no specification has that member: bundlegen build SPEC --by HOST"
  elif ((${#MISSING_MEMBERS[@]} > 0)); then
    record_verdict member-list warning "etcd does not list: ${MISSING_MEMBERS[*]}" \
      "Run the bundle of a new host there, or else this host's newest one."
  fi
  pass_check_by_default member-list "etcd lists the expected members"
}

report_alarms() {
  local hint='See https://etcd.io/docs'
  has_no_alarm "${CONF[ADDRESS]}" || true
  if [[ ${ALARM} == unknown ]]; then
    record_verdict alarms warning "this member does not tell its alarms"
    return 0
  fi
  METRIC_VALUES[alarms]=$((${#ALARM} > 0))
  [[ ${ALARM} != NOSPACE ]] || hint='The database is full. Compact and defragment it, or set a larger quota-backend-bytes'
  [[ ${ALARM} != CORRUPT ]] || hint="Members hold different data. Which? ${CONF[HEALTH_COMMAND]} --cluster"
  [[ -z ${ALARM} ]] || record_verdict alarms failed "etcd has raised the alarm ${ALARM}" "${hint}. When that is solved: etcdctl alarm disarm"
  pass_check_by_default alarms "no alarm"
}

report_leader() {
  local version size
  if ! has_known_leader "${CONF[ADDRESS]}" || ! is_uint64 "${JSON_FIELDS[leader]}"; then
    record_verdict leader warning "this member could not tell its leader"
    return 0
  fi
  METRIC_VALUES[has_leader]=1
  version=${JSON_FIELDS[version]-unknown}
  record_verdict leader ok "the cluster has a leader (member $(printf '%x' "${JSON_FIELDS[leader]}")); etcd ${version:0:40}"
  parse_number size "${JSON_FIELDS[dbsize]-}" || return 0
  METRIC_VALUES[database_bytes]=${size}
  record_verdict database ok "the database holds $((size / 1024)) KiB"
}

print_health_json() {
  local member comma=''
  json_printf '{"format": 1, "cluster": %s, "host": %s, "level": %s, ' "${CONF[CLUSTER]}" "${CONF[HOST]}" "${HEALTH_LEVEL/outage/down}"
  printf '"exitCode": %d, "members": {' "$1"
  for member in "${MEMBERS[@]%%=*}"; do
    json_printf "${comma}%s: %s" "${member}" "${MEMBER_STATE[${member}]}"
    comma=', '
  done
  printf '}, "checks": ' && verdicts_json && printf '}\n'
}

# What probe has found, and what to do next.
print_health_summary() {
  case ${HEALTH_LEVEL} in
    diverged) printf 'DIVERGED: the members of %s do not hold the same data, or less than before; see above.' "${CONF[CLUSTER]}" ;;
    cluster) printf 'The cluster %s is healthy: all members answer.' "${CONF[CLUSTER]}" ;;
    member)
      printf 'This member is healthy; %d of %d members answer so far. %s' "${HEALTHY_MEMBER_COUNT}" "${#MEMBERS[@]}" \
        "${NEXT_STEP_HINT:-$(print_next_step "${VOTERS[@]}")}"
      ;;
    waiting)
      printf '%d of %d members %s when %d do. %s' "${AVAILABLE_VOTER_COUNT}" "${#VOTERS[@]}" "$(describe_available_voters)" "$((${#VOTERS[@]} / 2 + 1))" \
        "${NEXT_STEP_HINT:-$(print_next_step "${VOTERS[@]}")}"
      ;;
    *) printf 'This member is not healthy: %s' "${HEALTH_REASON}" ;;
  esac
}
