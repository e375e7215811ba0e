# shellcheck shell=bash
# The `health` verb, which reports whether the API server can reach etcd and when its client certificate expires.

HAS_PENDING_STEP=no # Whether the API server must still be reconfigured or restarted to use the installed files.

# Pairs of metric name and help text.
readonly -a METRIC_DESCRIPTIONS=(
  certificate_not_after_seconds 'Earliest expiry time of the certificates on this host, in seconds since the epoch.'
  members_healthy 'Number of etcd members that respond to this host.'
  api_server_ready 'Whether the API server on this host is ready and can reach etcd.'
  checks_failed 'Number of health checks that failed.'
)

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
    report_installed_files
    report_certificate_expiry
    if has_managed_binaries; then
      report_containers
    fi
    find_unreachable_ports "${CONF[CLIENT_PORT]}"
    report_etcd_connectivity
    report_api_server_readiness
    report_runtime_failure
    report_api_server_error
    run_checks static-pods kubernetes-certs
    exit_code=$((FAILED_CHECK_COUNT > 0 ? EXIT_UNHEALTHY : 0))
    get_uptime_seconds now
    if [[ ${exit_code} == 0 && ${HAS_PENDING_STEP} == no ]] || ((now - started_at >= wait_seconds)); then
      break
    fi
    sleep 2
  done
  if [[ ${METRIC_VALUES[api_server_ready]} == 1 ]]; then
    run_checks kubeadm-config
  fi
  if [[ -n ${METRICS_FILE} ]]; then
    write_health_metrics
  fi
  if [[ -n ${REPORT_FILE} ]]; then
    save_support_report "${CONF[HOST]}" "$(JSON_OUTPUT=no print_verdicts)"
  fi
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_health_json "${exit_code}"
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

# Records the `etcd` verdict: ok if all members accept this host's client certificate, failed if none does.
# Globals:
#   Sets METRIC_VALUES[members_healthy].
report_etcd_connectivity() {
  local name failures=''
  query_member_versions
  METRIC_VALUES[members_healthy]=$((${#MEMBERS[@]} - ${#MEMBER_ERRORS[@]}))
  for name in "${!MEMBER_ERRORS[@]}"; do
    failures+=" ${name}: ${MEMBER_ERRORS[${name}]};"
  done
  if ((METRIC_VALUES[members_healthy] == 0)); then
    PROBLEM_CODE=$(classify_connection_failure "${failures}") record_verdict etcd failed \
      "cannot connect to any member of ${CONF[CLUSTER]}:${failures%;}" \
      "If no other check shows a cause on this host, run this on one of the members: ${CONF[HEALTH_COMMAND]}
If they are healthy, check that no route or firewall blocks TCP port ${CONF[CLIENT_PORT]} from this host to them."
  elif [[ -n ${failures} ]]; then
    PROBLEM_CODE=$(classify_connection_failure "${failures}") record_verdict etcd warning \
      "no response from${failures%;}" \
      "Run this on each of these members: ${CONF[HEALTH_COMMAND]}"
  fi
  pass_check_by_default etcd "every member accepts this host's client certificate"
}

# Records the `api-server` verdict: whether the API server is ready, reaches etcd, and uses the installed files.
# Globals:
#   Sets METRIC_VALUES[api_server_ready] and HAS_PENDING_STEP.
report_api_server_readiness() {
  METRIC_VALUES[api_server_ready]=0
  HAS_PENDING_STEP=no
  if is_switch_unfinished; then
    record_verdict api-server failed "the switch of the API server to ${CONF[CLUSTER]} is unfinished" \
      "$(print_finish_switch_hint)"
    return 0
  elif ! has_api_server_manifest; then
    record_verdict api-server warning "this host has no manifest for an API server" \
      "To see the next step, run the bundle again: ${RUN} ${CONF[HOST]}.run"
    return 0
  fi
  api_server_request '/readyz?verbose' || true
  if [[ ${HTTP_BODY} == *'[-]etcd'* ]]; then
    record_verdict api-server failed "the API server's own check of etcd fails" "$(print_api_server_hint)"
    return 0
  elif [[ ${HTTP_STATUS} == 403 ]]; then
    record_verdict api-server failed "the API server forbids the request for its readiness" \
      "That also happens until it has read its RBAC rules from etcd. $(print_api_server_hint)"
    return 0
  elif is_access_denied; then
    record_verdict api-server failed "the API server accepts neither anonymous requests nor this host's certificates" \
      "Unless it has just started, renew its client certificate: kubeadm certs renew apiserver-kubelet-client"
    return 0
  elif [[ ${HTTP_STATUS} != 200 ]]; then
    record_verdict api-server failed "the API server is not ready${HTTP_STATUS:+: HTTP status }${HTTP_STATUS}" \
      "$(print_api_server_hint)"
    return 0
  fi
  METRIC_VALUES[api_server_ready]=1
  report_unused_link
  pass_check_by_default api-server "the API server is ready and can reach etcd"
}

# Adds a warning to the `api-server` verdict if the manifest or the process disagrees with the installed link.
# Globals:
#   Sets HAS_PENDING_STEP.
report_unused_link() {
  local hint="Run this on one control plane at a time: ${INSTALLED_COMMAND} link"
  if ! has_link_flags "${API_SERVER_MANIFEST}" || has_unlinked_process; then
    HAS_PENDING_STEP=yes
    record_verdict api-server warning "the API server is ready, but is not using the installed configuration yet" \
      "Its etcd endpoints or certificate files differ. ${hint}"
  elif has_outdated_ca; then
    if is_api_server_restart_needed; then
      HAS_PENDING_STEP=yes
    else
      hint="The second round of the CA rotation restarts it. To do that now: ${INSTALLED_COMMAND} link"
    fi
    record_verdict api-server warning "the API server is ready, but has not loaded the new etcd CA" "${hint}"
  fi
}

# Warns if the ConfigMap that `kubeadm upgrade` and `kubeadm join` read has other etcd settings than the bundle.
check_kubeadm_config() {
  if ! has_cluster_access || ! load_stored_config; then
    warn_check "cannot read the kubeadm-config ConfigMap: ${HEALTH_REASON}" "$(print_cluster_access_hint)"
  elif [[ -z ${STORED_CONFIG} ]]; then
    pass_check_by_default kubeadm-config "the cluster has no kubeadm-config ConfigMap"
  elif ! is_config_linked <<< "${STORED_CONFIG}"; then
    warn_check "the kubeadm-config ConfigMap has other etcd settings than the installed bundle" \
      "Before any kubeadm upgrade or join, run this host's newest bundle, and then: ${INSTALLED_COMMAND} link"
  elif [[ $(list_config_settings <<< "${STORED_CONFIG}") =~ extraArgs\[(etcd-(servers|[a-z]+file))\] ]]; then
    warn_check "apiServer.extraArgs in the kubeadm-config ConfigMap overrides the etcd section: ${BASH_REMATCH[1]}" \
      "Remove it: kubectl --kubeconfig ${ADMIN_KUBECONFIG} --namespace kube-system edit configmap kubeadm-config"
  fi
  pass_check_by_default kubeadm-config "the kubeadm-config ConfigMap names the installed members"
}

# Prints what to check if the API server fails. The `etcd` verdict tests only the bundle's settings, so this names the
# settings with which the API server connects differently.
print_api_server_hint() {
  local flag name advice=''
  if ! is_link_in_effect; then
    printf 'It does not use the installed etcd members or certificates. Run: %s link\n' "${INSTALLED_COMMAND}"
  fi
  while IFS= read -r flag; do
    name=${flag%%=*}
    if [[ ${name} =~ ^--etcd-[a-z-]+$ && " ${LINK_FLAGS[*]} " != *" ${name#--} "* ]]; then
      advice+=" Check that ${name} is intended."
    fi
  done < <(list_api_server_flags "${API_SERVER_MANIFEST}")
  if grep -q -s -i -E 'name: .?https_proxy' -- "${API_SERVER_MANIFEST}"; then
    advice+=" It sets HTTPS_PROXY, so check that NO_PROXY has the members' addresses."
  fi
  if [[ -n ${advice} ]]; then
    printf 'Review the etcd settings in %s.%s\n' "${API_SERVER_MANIFEST}" "${advice}"
  fi
  printf '%s' "${API_SERVER_LOG_HINT}"
}

# Computes the metrics that summarize all checks. Called by write_health_metrics.
# Globals:
#   Sets METRIC_VALUES[checks_failed].
collect_summary_metrics() {
  METRIC_VALUES[checks_failed]=${FAILED_CHECK_COUNT}
}

# Prints the health report as a JSON document.
# Arguments:
#   The exit code to report.
print_health_json() {
  local exit_code=$1
  json_printf '{"format": 1, "cluster": %s, "host": %s, ' "${CONF[CLUSTER]}" "${CONF[HOST]}"
  printf '"exitCode": %d, "checks": ' "${exit_code}"
  verdicts_json
  printf '}\n'
}

# Records the "runtime" verdict, which appears if the API server fails and the container runtime may be the cause.
report_runtime_failure() {
  local error socket=${CONF[RUNTIME_ENDPOINT]#unix://}
  has_check_problem api-server || return 0
  if error=$(find_runtime_start_error); then
    record_verdict runtime warning "the container runtime has logged: ${error}" \
      "Remove the cause of that error, and run: systemctl restart $(print_runtime_unit)"
  elif [[ ! -S ${socket} ]]; then
    record_verdict runtime warning "there is no container runtime socket at ${socket}" \
      "Start the runtime: systemctl restart $(print_runtime_unit)"
  fi
}

# Records the "diagnosis" verdict, which appears if no API server runs and a log shows why.
report_api_server_error() {
  local error
  if ! has_check_problem api-server || has_check_problem runtime || ! has_api_server_ended; then
    return 0
  fi
  if ! systemctl is-active --quiet kubelet 2> /dev/null && error=$(find_kubelet_exit_cause); then
    record_verdict diagnosis warning "kubelet has failed: ${error:0:400}" \
      "Remove the cause of that error. For its context, run: journalctl -u kubelet -n 100"
  elif error=$(find_api_server_exit_cause); then
    record_verdict diagnosis warning "the API server has exited with: ${error}" \
      "Remove the cause of that error. The API server's settings are in ${API_SERVER_MANIFEST}."
  elif error=$(find_pod_start_error kube-apiserver 400); then
    record_verdict diagnosis warning "kubelet has failed to start the API server's Pod: ${error}" \
      "Remove the cause of that error. For its context, run: journalctl -u kubelet -n 100"
  fi
}

# Prints the error with which the API server has recently exited.
# Returns: 1 if there is no such error, or if an etcd outage may have caused it.
find_api_server_exit_cause() {
  local newest previous line
  find_container_logs kube-apiserver newest previous || return 1
  was_modified_within "${newest}" "${MAX_BACK_OFF_SECONDS}" || return 1
  line=$(tail -n 5 -- "${newest}" | grep -a -E -e ' F Error: |"command failed"' | tail -n 1) || return 1
  [[ ${line} != *@('deadline exceeded'|'timed out'|etcdserver:)* ]] || return 1
  line=${line#* std* [FP] }
  line=${line#*'"command failed" err='}
  print_log_line_message "${line//[\\\"]/}"
}
