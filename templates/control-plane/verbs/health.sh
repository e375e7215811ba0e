# shellcheck shell=bash
# The `health` verb, which reports whether the API server can reach etcd and when its client certificate expires.

# Runs the health checks, prints the results, and exits with 0 or EXIT_UNHEALTHY.
# With --wait, repeats the checks until they pass and no step is pending, or until the time is up.
# Globals:
#   Sets FILES_IN_PLACE.
do_health() {
  local started_at now exit_code wait_seconds
  parse_number wait_seconds "${WAIT}" || true
  if [[ -n ${REPORT_FILE} ]]; then
    require_usable_report_file
  fi
  get_uptime_seconds started_at
  FILES_IN_PLACE=yes
  while true; do
    clear_verdicts
    find_unreachable_ports "${CONF[CLIENT_PORT]}"
    run_host_health_checks
    point_to_unfinished_work
    exit_code=$((FAILED_CHECK_COUNT > 0 ? EXIT_UNHEALTHY : 0))
    get_uptime_seconds now
    if [[ ${exit_code} == 0 && ${HAS_PENDING_STEP} == no ]] || ((now - started_at >= wait_seconds)); then
      break
    fi
    sleep 2
  done
  if [[ ${METRIC_VALUES[api_server_ready]} == 1 ]]; then
    run_checks kubeadm-config
  elif has_api_server_manifest; then
    record_blocked_by kubeadm-config api-server
  fi
  if [[ -n ${METRICS_FILE} ]]; then
    write_health_metrics
  fi
  if [[ -n ${REPORT_FILE} ]]; then
    save_support_report "${CONF[HOST]}" "$(JSON_OUTPUT=no print_verdicts)"
  fi
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_preflight_json "${exit_code}"
  else
    print_verdicts
    if ((exit_code == 0)) && ! has_api_server_manifest; then
      log_info "No check has failed, but this host has no manifest for an API server."
    elif ((exit_code == 0)); then
      log_info "The API server's connection to ${CONF[CLUSTER]} is healthy."
    else
      log_info "This control plane is not healthy."
    fi
  fi
  exit "${exit_code}"
}
