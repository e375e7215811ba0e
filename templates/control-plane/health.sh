# shellcheck shell=bash
# The health report: nobody else says when the pair expires, and whether the API server reaches etcd.

SETTLED=yes # is the API server here as its files are?

do_health() {
  local start moment code
  get_uptime_seconds start
  FILES_IN_PLACE=yes
  while true; do
    clear_verdicts
    report_installed_files
    report_certificate_expiry
    health_etcd
    health_api_server
    code=$((FAILED_CHECK_COUNT > 0 ? EXIT_UNHEALTHY : 0))
    get_uptime_seconds moment
    if [[ ${code}${SETTLED} == 0yes ]] || ((moment - start >= WAIT)); then break; fi
    sleep 2
  done
  [[ -z ${METRICS_FILE} ]] || write_health_metrics
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_health_json "${code}"
  else
    print_verdicts
    if ((code == 0)); then log_info "The API server's way to ${CONF[CLUSTER]} is healthy."; else log_info "This control plane is not healthy."; fi
  fi
  exit "${code}"
}

health_etcd() {
  local name silent=''
  query_member_versions
  METRIC_VALUES[members_healthy]=$((${#MEMBERS[@]} - ${#MEMBER_ERRORS[@]}))
  for name in "${!MEMBER_ERRORS[@]}"; do
    silent+=" ${name}: ${MEMBER_ERRORS[${name}]};"
  done
  if ((METRIC_VALUES[members_healthy] == 0)); then
    record_verdict etcd failed "no member of ${CONF[CLUSTER]} takes this host's pair:${silent%;}" "Ask a member's host for its health: ${CONF[HEALTH_COMMAND]}"
  elif [[ -n ${silent} ]]; then
    record_verdict etcd warning "no answer from${silent%;}" "Ask the hosts of these members for their health: ${CONF[HEALTH_COMMAND]}"
  fi
  pass_check_by_default etcd "every member takes this host's pair"
}

health_api_server() {
  local command log="Its log says why: /var/log/pods/kube-system_kube-apiserver-*/"
  METRIC_VALUES[api_server_ready]=0 SETTLED=yes
  if ! has_api_server_manifest; then
    record_verdict api-server warning "no API server is here yet" "This host's bundle says what comes next: run it again."
    return 0
  fi
  api_server_request '/readyz?verbose' || true
  if [[ ${HTTP_BODY} == *'[-]etcd'* ]]; then
    record_verdict api-server failed "the API server does not reach etcd" "${log}"
    return 0
  elif [[ ${HTTP_STATUS} != 200 ]]; then
    record_verdict api-server failed "the API server is not ready${HTTP_STATUS:+: it answers with status }${HTTP_STATUS}" "${log}"
    return 0
  fi
  METRIC_VALUES[api_server_ready]=1
  command=$(print_reconfigure_command)
  if [[ -n ${command} ]]; then
    SETTLED=no
    record_verdict api-server warning "the API server is ready, and does not know yet what this host's bundle has brought" "Next, here${command}"
  elif is_api_server_restart_needed; then
    SETTLED=no
    record_verdict api-server warning "the API server is ready, and does not know the CA that came since it was started" \
      "Restart it, one control plane after the other: $(print_api_server_restart_command)"
  fi
  pass_check_by_default api-server "the API server is ready, and reaches etcd"
}

readonly -a METRIC_DESCRIPTIONS=(
  certificate_not_after_seconds 'When the first certificate of this host expires.'
  members_healthy 'How many members of the cluster answer this host.'
  api_server_ready 'Whether the API server here is ready, and reaches etcd.'
  checks_failed 'How many checks of the report have failed.'
)

collect_summary_metrics() {
  METRIC_VALUES[checks_failed]=${FAILED_CHECK_COUNT}
}

print_health_json() {
  json_printf '{"format": 1, "cluster": %s, "host": %s, ' "${CONF[CLUSTER]}" "${CONF[HOST]}"
  printf '"exitCode": %d, "checks": ' "$1" && verdicts_json && printf '}\n'
}
