# shellcheck shell=bash
# Checks that the API server can use this etcd cluster.

# Checks that an existing API server uses this etcd cluster, or that this bundle can switch it. The new certificates
# would cut it off from any other cluster.
check_api_server() {
  local hint
  if [[ -d ${STATIC_POD_DIR} && ! -x ${STATIC_POD_DIR} ]]; then
    record_needs_root api-server "read the manifests"
    return 0
  elif ! uses_other_etcd; then
    if has_api_server_manifest; then
      record_verdict api-server ok "the API server on this host is configured for this etcd cluster"
    elif [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] && ! has_api_server_ended \
      && ! has_member_url "$(get_api_server_etcd_endpoints)"; then
      hint="If it is a static Pod, see the static-pods check."
      hint+=" Otherwise, remove this host from controlPlane.hosts, and connect it manually."
      record_verdict api-server failed \
        "an API server on this host does not run from ${API_SERVER_MANIFEST}, and lists no member's address" "${hint}"
    else
      record_verdict api-server ok "this host has no API server yet"
    fi
    return 0
  fi
  if is_moving_in && ! is_enrolling; then
    report_unswitchable_api_server
  else
    report_other_etcd
  fi
}

# Records the `api-server` verdict for an API server that is not known to use this cluster, and will not be switched.
report_other_etcd() {
  local severity=failed urls hint
  urls=$(read_api_server_flag etcd-servers)
  if is_enrolling; then
    severity=warning
  fi
  if [[ $(classify_configured_etcd) == other ]]; then
    hint="Only the bundle of a cluster's first change, built with \`bundlegen restore\`, switches it."
    record_verdict api-server "${severity}" "the API server on this host uses a different etcd cluster: ${urls}" \
      "Check that this is the right host. ${hint}"
  else
    hint="Unless you are moving it from another etcd cluster, check that this host reaches those URLs and the members."
    hint+=$'\n'"If they are the same cluster, you can also set this in ${API_SERVER_MANIFEST}: "
    record_verdict api-server "${severity}" \
      "cannot tell whether the API server's etcd at ${urls} is ${CONF[CLUSTER]}, because one reports no cluster ID" \
      "${hint}--etcd-servers=$(list_member_client_urls | tr '\n' , | sed -E 's/,$//')"
  fi
}

# Checks that every etcd member responds, accepts the bundle's client certificate, and is new enough for kubeadm.
# `kubeadm init` fails if even one member does not respond.
check_etcd() {
  local name reason unreachable='' rejecting='' outdated='' response_count=0 severity=failed
  local version_pattern='^([0-9]{1,3}(\.[0-9]{1,3}){2})'
  local unreachable_hint="kubeadm must be able to reach every member."
  unreachable_hint+=" Run their bundles first or, if they are up, check the firewall."
  query_member_versions
  for name in "${MEMBERS[@]}"; do
    reason=${MEMBER_ERRORS[${name}]-}
    if [[ -z ${reason} ]]; then
      response_count=$((response_count + 1))
      if parse_json "${HTTP_BODY_BY_MEMBER[${name}]}" && [[ ${JSON_FIELDS[etcdserver]-} =~ ${version_pattern} ]] \
        && is_older_version "${BASH_REMATCH[1]}" "${CONF[LEAST_ETCD]}"; then
        outdated+=" ${name} (${BASH_REMATCH[1]})"
      fi
    elif [[ ${reason} == @(verify*|alert*|*key*) ]]; then
      rejecting+=" ${name}: ${reason};"
    else
      unreachable+=" ${name}: ${reason};"
    fi
  done
  if is_switch_needed; then
    # The members start only after the API servers have stopped.
    if [[ ${VERB} != install ]]; then
      severity=warning
      unreachable_hint="This is expected until the members have run their bundles. The switch needs all of them."
    fi
  elif is_control_plane && ((response_count > 0)); then
    # An existing API server needs only one reachable member, and it may urgently need the new certificate.
    severity=warning
  fi
  if [[ -n ${rejecting} ]]; then
    record_verdict etcd failed \
      "etcd rejects this host's new client certificate, or belongs to a different cluster:${rejecting%;}" \
      "Check that the members have run their newest bundles, built from the same PKI store as this bundle."
  elif [[ -n ${unreachable} ]]; then
    record_verdict etcd "${severity}" "no response from${unreachable%;}" "${unreachable_hint}"
  elif [[ -n ${outdated} ]]; then
    record_verdict etcd failed \
      "kubeadm ${CONF[KUBERNETES_VERSION]} requires etcd ${CONF[LEAST_ETCD]}, but these members are older:${outdated}" \
      "Upgrade etcd first: set etcd.imageTag, build again, and run the members' bundles."
  fi
  pass_check_by_default etcd "every member accepts this host's new client certificate"
}

# Checks that no proxy stands between the API server and a member, or else that the member answers through it.
check_proxy() {
  local config=''
  if [[ ${VERB} != @(health|link) ]]; then
    get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  fi
  if ((EUID != 0)); then
    record_needs_root proxy "read the API server's environment"
    return 0
  fi
  find_cut_off_members "${config}"
  if ((${#CUT_OFF_MEMBERS[@]} == 0)); then
    pass_check_by_default proxy "found no proxy variable that keeps the API server from a member"
  elif is_switch_needed || is_api_server_about_to_be_cut_off; then
    fail_check "$(describe_cut_off_members)" "$(print_proxy_hint)"
  else
    warn_check "$(describe_cut_off_members)" "$(print_proxy_hint)"
  fi
}

# Returns 0 if the API server has yet to get the bundle's members, and the proxy cuts off all of them.
is_api_server_about_to_be_cut_off() {
  ((${#CUT_OFF_MEMBERS[@]} == ${#MEMBERS[@]})) || return 1
  [[ ${VERB} != health ]] && ! list_configured_etcd_urls | are_member_urls
}

# Warns before `kubeadm init` if etcd already has the data of a Kubernetes cluster, under any key prefix.
check_kubernetes_data() {
  local problem
  if is_control_plane || [[ -n $(list_answering_control_planes) ]]; then
    record_not_applicable kubernetes-data "Kubernetes already has a control plane"
  elif has_check_problem etcd || ! find_kubernetes_prefix; then
    record_not_checked kubernetes-data "the members do not all serve reads" "Start them, and check again."
  elif problem=$(describe_existing_cluster); then
    warn_check "${problem}" "$(print_existing_cluster_hint)"
  else
    pass_check_by_default kubernetes-data "etcd has no Kubernetes data that kubeadm init would disown"
  fi
}

# Prints why `kubeadm init` would not continue the cluster in etcd. Call find_kubernetes_prefix first.
# Returns:
#   1 if etcd has no cluster, or this host can continue it.
describe_existing_cluster() {
  if [[ -z ${KUBERNETES_PREFIX} ]]; then
    return 1
  elif [[ ${KUBERNETES_PREFIX} != "$(print_wanted_prefix)" ]]; then
    printf 'etcd contains the data of a Kubernetes cluster below %s, but the API server would use %s' \
      "${KUBERNETES_PREFIX}" "$(print_wanted_prefix)"
  elif ! has_kubernetes_keys; then
    printf 'etcd contains the data of a Kubernetes cluster, but no other control plane is responding'
  else
    return 1
  fi
}

# Prints how to continue the cluster that find_kubernetes_prefix has found, and how to start without it.
print_existing_cluster_hint() {
  if [[ ${KUBERNETES_PREFIX} != "$(print_wanted_prefix)" ]]; then
    printf 'To continue that cluster, set etcd-prefix to %s in apiServer.extraArgs, and build again.\n' \
      "${KUBERNETES_PREFIX}"
    printf 'To start an empty cluster beside it, run this on the first control plane: %s' "$(print_init_command)"
    return 0
  fi
  printf 'Start another control plane and join this host to it. If all of them are lost, first restore '
  printf '/etc/kubernetes/pki from one of them, because new keys would invalidate all existing credentials.\n'
  printf '%s\n' "${ENCRYPTION_HINT}"
  printf 'To DELETE that cluster and start empty, run this on one member, and then this bundle again:\n'
  printf 'bundlegen-snapshot && bundlegen-etcdctl del --prefix %q' "${KUBERNETES_PREFIX}"
}

# Warns if the ConfigMap that `kubeadm upgrade` and `kubeadm join` read has other etcd settings than the bundle.
check_kubeadm_config() {
  if ! has_cluster_access || ! load_stored_config; then
    warn_not_checked kubeadm-config "cannot read the kubeadm-config ConfigMap: ${HEALTH_REASON}" \
      "$(print_cluster_access_hint)"
  elif [[ -z ${STORED_CONFIG} ]]; then
    record_not_applicable kubeadm-config "the cluster has no kubeadm-config ConfigMap"
  elif ! is_config_linked <<< "${STORED_CONFIG}"; then
    warn_check "the kubeadm-config ConfigMap has other etcd settings than the installed bundle" \
      "$(print_link_hint 'Before any kubeadm upgrade or join, run')"
  fi
  pass_check_by_default kubeadm-config "the kubeadm-config ConfigMap names the installed members"
}

# Prints the advice to run `link`, unless etcd's member list shows that the installed bundle is outdated.
# Arguments:
#   The words that introduce the command.
print_link_hint() {
  local introduction=$1 difference
  if load_live_members && difference=$(describe_outdated_members); then
    printf '%s.\n%s' "However, ${difference}" "$(print_outdated_bundle_hint)"
  else
    printf '%s: %s link' "${introduction}" "${INSTALLED_COMMAND}"
  fi
}
