# shellcheck shell=bash
# The "health" verb, which checks everything from the files on this host to the other members of the cluster.

# Implements the "health" verb: repeats the checks until they pass or --wait expires, prints the report, and exits.
do_health() {
  local exit_code=0
  # With `--ignore members`, the gate alone decides whether the others can spare this one during a reboot.
  if [[ ${NEXT_START_VERDICT} == failed && " ${IGNORED_CHECKS[*]-} " != *' members '* ]]; then
    REQUIRE_ALL_MEMBERS=yes
  elif [[ ${COMPARE_HASHES} == full ]]; then
    REQUIRE_ALL_MEMBERS=yes
  fi
  if [[ -n ${REPORT_FILE} ]]; then
    require_usable_report_file
  fi
  retry "${WAIT:-0}" 2 run_health_checks || exit_code=${EXIT_UNHEALTHY}
  if has_check_problem lock; then
    exit_code=${EXIT_LOCKED}
  fi
  if [[ -n ${METRICS_FILE} ]]; then
    write_health_metrics
  fi
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_health_json "${exit_code}"
  else
    print_verdicts
  fi
  if [[ -n ${REPORT_FILE} ]]; then
    save_support_report "${CONF[HOST]}" "$(JSON_OUTPUT=no print_verdicts && print_health_result)"
  fi
  if [[ ${JSON_OUTPUT} != yes ]]; then
    log_info "$(print_health_result)"
  fi
  exit "${exit_code}"
}

# Runs all health checks once, replacing any earlier verdicts, and updates the member record.
# Globals: METRIC_VALUES, NEXT_STEP_HINT, UNREACHABLE_PORTS, and those of probe_cluster_health
# Returns: 0 if no check failed and, with --cluster, all members are healthy.
run_health_checks() {
  clear_verdicts
  METRIC_VALUES=()
  NEXT_STEP_HINT=''
  find_unreachable_ports "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"
  run_host_health_checks
  probe_cluster_health
  if ! detect_outage && [[ ${HEALTH_LEVEL} != cluster ]]; then
    NEXT_STEP_HINT=$(print_next_step "${VOTERS[@]}")
  fi
  report_member_health
  report_vote
  report_diagnosis
  report_reachability
  # With an active alarm, etcd reports itself unhealthy but still responds to these requests.
  if [[ ${HEALTH_LEVEL} == @(member|cluster) || ${ETCD_REPORTED_FAULT} == *'ALARM '* ]]; then
    report_member_list
    report_alarms
    report_leader
    report_capacity
    report_maintenance_lock
    report_revision_regression
    if [[ ${REQUIRE_ALL_MEMBERS} == yes ]]; then
      report_cluster_consistency
    fi
  fi
  if [[ ${NEXT_START_VERDICT} == failed ]]; then
    report_units
    EFFECT_ROW=before-reboot report_stop_for_reboot
  fi
  withdraw_unfounded_passes
  point_to_unfinished_work
  update_member_record
  has_passed_health_checks
}
