# shellcheck shell=bash
# Checks that the API server can use this etcd cluster.

# Checks that an existing API server uses this etcd cluster, or that this bundle can switch it. The new certificates
# would cut it off from any other cluster.
check_api_server() {
  local problem hint="Only the bundle of a cluster's first change, built with \`bundlegen restore\`, switches it."
  if ! uses_other_etcd; then
    if has_api_server_manifest; then
      record_verdict api-server ok "the API server on this host uses this etcd cluster"
    elif [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] && ! has_api_server_ended \
      && ! has_member_url "$(get_api_server_etcd_endpoints)"; then
      hint="If it is a static Pod, see the static-pods check."
      hint+=" Otherwise, remove this host from controlPlane.hosts, and connect it manually."
      record_verdict api-server failed \
        "an API server on this host uses another etcd cluster, and does not run from ${API_SERVER_MANIFEST}" "${hint}"
    else
      record_verdict api-server ok "this host has no API server yet"
    fi
    return 0
  fi
  problem="the API server on this host uses a different etcd cluster: $(read_api_server_flag etcd-servers)"
  if is_enrolling; then
    record_verdict api-server warning "${problem}" "${hint}"
  elif is_moving_in; then
    report_unswitchable_api_server
  else
    record_verdict api-server failed "${problem}" "Check that this is the right host. ${hint}"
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
