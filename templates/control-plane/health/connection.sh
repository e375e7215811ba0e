# shellcheck shell=bash
# The health checks of the API server's connection to etcd.

readonly KUBELET_FAILURE_SECONDS=5 # A kubelet that cannot run exits within this time.

HAS_PENDING_STEP=no # Whether the API server must still be reconfigured or restarted to use the installed files.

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
      "cannot connect to any member of ${CONF[CLUSTER]}:${failures%;}" "$(print_etcd_failure_hint)"
  elif [[ -n ${failures} ]]; then
    PROBLEM_CODE=$(classify_connection_failure "${failures}") record_verdict etcd warning \
      "no response from${failures%;}" "$(print_etcd_failure_hint)"
  fi
  pass_check_by_default etcd "every member accepts this host's client certificate"
}

# Prints the remedy for MEMBER_ERRORS. It names the network only for a failure whose cause this host cannot observe.
print_etcd_failure_hint() {
  local error is_explained=yes
  if has_duplicate_address; then
    print_duplicate_address_hint
    return 0
  fi
  if print_certificate_refusal_hint "${MEMBER_ERRORS[*]}"; then
    printf '\n'
  fi
  for error in "${MEMBER_ERRORS[@]}"; do
    print_certificate_refusal_hint "${error}" > /dev/null || is_explained=no
  done
  if [[ ${is_explained} == yes ]]; then
    print_diagnose_hint 'If the problem remains'
  elif ((${#MEMBER_ERRORS[@]} < ${#MEMBERS[@]})); then
    printf 'Run this on each of these members: %s' "${SUDO}${CONF[HEALTH_COMMAND]}"
  else
    printf 'If no other check shows a cause on this host, run this on one of the members: %s\n' \
      "${SUDO}${CONF[HEALTH_COMMAND]}"
    printf 'If they are healthy, check that no route or firewall blocks TCP port %s from this host to them.' \
      "${CONF[CLIENT_PORT]}"
  fi
}

# Verdict "api-server": Checks whether the API server is ready, reaches etcd, and uses the installed files.
# Globals:
#   Sets METRIC_VALUES[api_server_ready] and HAS_PENDING_STEP.
report_api_server_readiness() {
  METRIC_VALUES[api_server_ready]=0
  HAS_PENDING_STEP=no
  if is_switch_unfinished; then
    record_verdict api-server failed "the switch of the API server to ${CONF[CLUSTER]} is unfinished"
    return 0
  elif ! has_api_server_manifest; then
    record_verdict api-server warning "this host has no manifest for an API server" \
      "To see the next step, run the bundle again: $(print_bundle_command)"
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
      "Unless it has just started, renew its client certificate: ${SUDO}kubeadm certs renew apiserver-kubelet-client"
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
  local introduction='Run this on one control plane at a time'
  if ! has_link_flags "${API_SERVER_MANIFEST}" || has_unlinked_process; then
    HAS_PENDING_STEP=yes
    record_verdict api-server warning "the API server is ready, but is not using the installed configuration yet" \
      "Its etcd endpoints or certificate files differ. $(print_link_hint "${introduction}")"
  elif has_outdated_ca; then
    if is_api_server_restart_needed; then
      HAS_PENDING_STEP=yes
    else
      introduction='The second round of the CA rotation restarts it. To do that now'
    fi
    record_verdict api-server warning "the API server is ready, but has not loaded the new etcd CA" \
      "$(print_link_hint "${introduction}")"
  fi
}

# Prints what to check if the API server fails. The `etcd` verdict tests only the bundle's settings, so this names the
# settings with which the API server connects differently.
print_api_server_hint() {
  local flag name advice=''
  if ! is_link_in_effect; then
    printf 'It does not use the installed etcd members or certificates. %s\n' "$(print_link_hint Run)"
  elif has_ignored_manifest_edit; then
    printf 'Its Pod is older than the last change of its manifest. %s\n' \
      "$(print_link_hint 'If that change should have repaired it, run')"
  fi
  while IFS= read -r flag; do
    name=${flag%%=*}
    if [[ ${name} =~ ^--etcd-[a-z-]+$ && " ${LINK_FLAGS[*]} " != *" ${name#--} "* ]]; then
      advice+=" Check that ${name} is intended."
    fi
  done < <(list_api_server_flags "${API_SERVER_MANIFEST}")
  if [[ -n ${advice} ]]; then
    printf 'Review the etcd settings in %s.%s\n' "${API_SERVER_MANIFEST}" "${advice}"
  fi
  print_component_log_hint kube-apiserver
}

# Verdict "member-list": Checks whether the installed bundle has the members that etcd lists.
report_member_list() {
  local difference
  if ! has_api_server_manifest; then
    record_not_applicable member-list "no API server runs on this host"
  elif [[ ${METRIC_VALUES[api_server_ready]} == 0 ]]; then
    record_blocked_by member-list api-server
  elif ! load_live_members; then
    record_not_checked member-list "no member returns the list" "On a member, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
  elif difference=$(describe_outdated_members); then
    warn_check "${difference}" "$(print_outdated_bundle_hint)"
  fi
  pass_check_by_default member-list "the installed bundle has the members that etcd lists"
}

# Verdict "components": Checks whether each component passes its own probes, whether the controller manager and the
# scheduler can reach the API server and renew or follow their leases, and whether kubelet's server answers.
# Globals:
#   Sets HAS_PENDING_STEP.
report_components() {
  local component endpoint host
  if ! has_api_server_manifest; then
    record_not_applicable components "no API server runs on this host"
    return 0
  elif [[ ${METRIC_VALUES[api_server_ready]} == 0 ]]; then
    record_blocked_by components api-server
    return 0
  fi
  for component in $(list_components); do
    if ! is_component_working "${component}"; then
      HAS_PENDING_STEP=yes
      report_component_fault "${component}"
    fi
  done
  endpoint=$(print_kubeconfig_endpoint "${KUBELET_KUBECONFIG}")
  host=$(address_of_url "${endpoint}")
  if [[ -n ${endpoint} && $(identify_listener "${host}" "${endpoint##*:}") != api-server ]]; then
    warn_check "${KUBELET_KUBECONFIG} names ${endpoint}, where no API server answers this host" \
      "$(print_kubeconfig_hint "${KUBELET_KUBECONFIG}")"
  fi
  if ! has_verdict components && ! has_command kubectl; then
    record_not_checked components "the components pass their probes, but their leases cannot be read" "Install kubectl."
  fi
  pass_check_by_default components "found no fault in the processes, probes and leases of the components"
}

# Records the verdict for a component that does not work beside a ready API server. The others exit when they lose the
# API server for a while, so it is only a warning while a restart can explain it. Call is_component_working first.
report_component_fault() {
  local component=$1 cause
  cause=$(describe_component_failure "${component}")
  if [[ ${COMPONENT_FAULT_KIND} == access || (${component} == kube-apiserver && ${COMPONENT_FAULT_KIND} == probe) ]] \
    || has_had_time_to_start "${component}" || find_component_exit_cause "${component}" > /dev/null; then
    fail_check "${component} does not work" "${cause}"$'\n'"Its settings are in ${STATIC_POD_DIR}/${component}.yaml."
  else
    warn_check "${component} does not work, although kubelet may be about to restart it" "${cause}"
  fi
}

# Verdict "kubelet": Checks whether kubelet is running. The API server outlives it, but nothing would restart it.
report_kubelet() {
  local error
  if ! has_api_server_manifest && ! is_api_server_parked; then
    record_not_applicable kubelet "no API server runs on this host"
  elif ! is_kubelet_steady; then
    error=$(find_kubelet_exit_cause) || error=''
    record_verdict kubelet failed \
      "kubelet is not running, so nothing would restart the API server${error:+: }${error:0:400}" \
      "Check its log: ${SUDO}journalctl -u kubelet -n 50"$'\n'"Then run: ${SUDO}systemctl restart kubelet"
  fi
  pass_check_by_default kubelet "kubelet is running"
}

# Tests whether kubelet is running. One that has only just started gets the time to fail.
is_kubelet_steady() {
  local pid
  pid=$(print_kubelet_service_pid)
  if is_number "${pid}" && was_modified_within "/proc/${pid}" "${KUBELET_FAILURE_SECONDS}"; then
    sleep "${KUBELET_FAILURE_SECONDS}"
  fi
  is_kubelet_running
}

# Checks the containerd that the bundles provide, if they do.
report_managed_containers() {
  if has_managed_binaries; then
    report_containers
  fi
}

# Verdict "runtime": Appears if the container runtime is stopped, or may be why the API server fails.
report_runtime_failure() {
  local error socket=${CONF[RUNTIME_ENDPOINT]#unix://}
  if has_check_problem api-server && error=$(find_runtime_start_error); then
    record_verdict runtime warning "the container runtime has logged: ${error}" \
      "Remove the cause of that error, and run: ${SUDO}systemctl restart $(print_runtime_unit)"
  elif ! may_runtime_respond; then
    record_verdict runtime warning "the container runtime does not respond on ${socket}" "$(print_stopped_runtime_hint)"
  fi
}

# Tests whether the container runtime responds, or has a socket that no tool on this host can ask.
may_runtime_respond() {
  local status=0
  [[ -S ${CONF[RUNTIME_ENDPOINT]#unix://} ]] || return 1
  probe_runtime "${CONF[RUNTIME_ENDPOINT]}" || status=$?
  ((status == 0 || status == NOT_ASKED_STATUS))
}

# Verdict "diagnosis": Appears if no API server runs and a log shows why.
report_api_server_error() {
  local error hint="Remove the cause of that error. For its context, run: ${SUDO}journalctl -u kubelet -n 100"
  if ! has_check_problem api-server || has_check_problem runtime || ! has_api_server_ended; then
    return 0
  fi
  if ! systemctl is-active --quiet kubelet 2> /dev/null && error=$(find_kubelet_exit_cause); then
    record_verdict diagnosis warning "kubelet has failed: ${error:0:400}" \
      "Remove the cause of that error. For its context, run: ${SUDO}journalctl -u kubelet -n 100"
  elif error=$(find_component_exit_cause kube-apiserver); then
    record_verdict diagnosis warning "the API server has exited with: ${error}" \
      "Remove the cause of that error. The API server's settings are in ${API_SERVER_MANIFEST}."
  elif error=$(find_pod_start_error kube-apiserver 400); then
    if [[ ${error} == *@(pull|resolve)* ]]; then
      hint+=$'\n'${PULL_RECORD_HINT}
    fi
    record_verdict diagnosis warning "kubelet has failed to start the API server's Pod: ${error}" "${hint}"
  fi
}
