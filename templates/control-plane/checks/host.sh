# shellcheck shell=bash
# Checks that this machine can be a control plane of this cluster.

# Warns if the hostname differs from the node name in the bundle. The node gets the bundle's name either way.
check_hostname() {
  local hostname
  hostname=$(host_name)
  if [[ ${hostname,,} == "${CONF[HOST]}" || ${hostname,,} == "${CONF[HOST]}".* ]]; then
    record_verdict hostname ok "the hostname is ${hostname}"
  else
    record_verdict hostname warning "the hostname is ${hostname:-not set}, but the node will be named ${CONF[HOST]}" \
      "The node name does not depend on the hostname, so no action is required."
  fi
}

# Checks that this host is not an etcd member. kubeadm refuses such a host, and its kubelet runs only static Pods.
check_member() {
  local path member_files=''
  if [[ -d ${STATIC_POD_DIR} && ! -x ${STATIC_POD_DIR} ]]; then
    record_needs_root member "read the manifests"
  elif [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf && ! -e ${CONF[KUBELET_DROPIN]} ]] && is_control_plane; then
    # The API server may urgently need this bundle's certificate.
    report_local_etcd
  else
    for path in "${CONF[STATIC_POD_MANIFEST]}" "${CONF[KUBELET_DROPIN]}"; do
      # A stacked etcd is a matter for the api-server check.
      if [[ -e ${path} ]] && { [[ ${path} == "${CONF[KUBELET_DROPIN]}" ]] || ! uses_other_etcd; }; then
        member_files+=" ${path}"
      fi
    done
  fi
  if [[ -n ${member_files} ]]; then
    record_verdict member failed "this host has files that belong to an etcd member:${member_files}" \
      "A control plane needs a separate machine. To reuse this machine, first uninstall the member with its own bundle."
  fi
  pass_check_by_default member "found no sign that this host is a member of this cluster"
}

# Warns if this control plane runs an etcd of its own, such as the one from before a move. Its data is outdated, and a
# client that still uses it would not notice.
report_local_etcd() {
  local manifest=${CONF[STATIC_POD_MANIFEST]} unused=${STATIC_POD_DIR}.unused hint
  if [[ -e ${manifest} ]]; then
    hint="Move it away, which keeps its data: ${SUDO}mkdir -p ${unused}"
    hint+=" && ${SUDO}mv --backup=numbered ${manifest} ${unused}/"
    hint+=$'\n'"If configuration management has put it there, remove it from that too."
    warn_check "kubelet runs an etcd on this control plane from ${manifest}" "${hint}"
  elif is_switched && [[ -n $(list_host_processes etcd) ]]; then
    warn_check "an etcd is running on this host, although the API server has moved to ${CONF[CLUSTER]}" \
      "If it is the previous etcd, stop it for good, as the last step of the move describes."
  fi
  pass_check_by_default "${CURRENT_CHECK}" "found no etcd of this control plane's own"
}

# Checks that the installed change, if any, belongs to the same cluster and is in this bundle's history.
check_history() {
  local bundle_dir state_dir installed_change installed_number
  for bundle_dir in "${HOST_STATE_DIR%/*}"/*/bundle; do
    if [[ -d ${bundle_dir} && ! ${bundle_dir} -ef ${HOST_STATE_DIR}/bundle ]]; then
      state_dir=${bundle_dir%/bundle}
      record_verdict history failed "this host belongs to the cluster ${state_dir##*/}" \
        "Uninstall that cluster's files first: ${SUDO}bash ${bundle_dir}/install.sh uninstall"
      return 0
    fi
  done
  if [[ -d ${HOST_STATE_DIR} && ! -x ${HOST_STATE_DIR} ]]; then
    record_needs_root history "read the installed bundle"
  elif ! installed_change=$(installed_conf_value CHANGE) \
    || ! parse_number installed_number "$(installed_conf_value CHANGE_NUMBER)"; then
    record_verdict history ok "no change is installed yet"
  elif has_forked_change; then
    report_forked_change
  elif ((installed_number > CONF[CHANGE_NUMBER])); then
    record_verdict history failed \
      "this bundle belongs to change ${CONF[CHANGE]}, but the newer change ${installed_change} is installed" \
      "Run the newest change's bundle. To roll back instead, run: ${INSTALLED_COMMAND} rollback"
  elif ! is_moving_in && is_switch_unfinished; then
    record_verdict history failed "the switch of this host's API server to ${CONF[CLUSTER]} is unfinished" \
      "$(print_finish_switch_hint)"
  else
    warn_about_withdrawn_change
    pass_check_by_default history "change ${installed_change} is installed"
  fi
}

# Checks that the file systems which the install writes to are mounted.
check_destinations() {
  report_missing_mounts ''
  pass_check_by_default destinations "the file systems that the install writes to are mounted"
}

# Checks the cgroup and kernel versions that the SystemVerification check of `kubeadm init` and `kubeadm join` refuses.
# Source: kubernetes/system-validators v1.12.1 (cgroup v1) and v1.9.1 (the kernel; only a warning from v1.10.1).
check_system() {
  local version_output kubelet_minor=0 kubeadm_minor=0 kernel severity=failed
  if is_control_plane; then
    record_not_applicable system "this host is already a control plane"
    return 0
  fi
  if is_enrolling && has_managed_binaries; then
    read_minor_version "${CONF[KUBERNETES_VERSION]}" kubelet_minor
    kubeadm_minor=${kubelet_minor}
  else
    get_kubelet_minor_version kubelet_minor || true
    kubeadm_version version_output
    read_minor_version "${version_output}" kubeadm_minor || true
  fi
  kernel=$(uname -r)
  if ((kubelet_minor >= 35)) && [[ $(stat --file-system --format %T /sys/fs/cgroup) != cgroup2fs ]]; then
    record_verdict system failed \
      "this host uses cgroup v1, which kubeadm does not support with kubelet 1.${kubelet_minor}" \
      "Add systemd.unified_cgroup_hierarchy=1 to the kernel command line, and reboot."
  elif ((kubeadm_minor >= 32)) && [[ ${kernel} =~ ^([23]|4\.([0-9]|1[0-8]))\. ]]; then
    if ((kubeadm_minor > 32)); then
      severity=warning
    fi
    record_verdict system "${severity}" "kubeadm 1.${kubeadm_minor} does not support the kernel ${kernel}" \
      "Use a newer kernel, or pass --ignore-preflight-errors=SystemVerification to kubeadm."
  elif ((kubelet_minor == 0 || kubeadm_minor == 0)); then
    record_not_checked system "the version of kubelet or kubeadm is unknown" "Install kubelet and kubeadm."
  else
    record_verdict system ok "kubeadm is not known to reject this host's kernel or cgroup version"
  fi
}

# Checks that IP forwarding is enabled for the host's address family, which kubeadm requires on every node.
check_forwarding() {
  local setting=net.ipv4.ip_forward value=''
  if [[ ${CONF[ADDRESS]} == *:* ]]; then
    setting=net.ipv6.conf.default.forwarding
  fi
  read -r value < "/proc/sys/${setting//.//}" || true
  if [[ ${value} != 1 ]]; then
    fail_check "IP forwarding (${setting}) is disabled, but kubeadm requires it" \
      "Enable it permanently: $(print_as_root \
        "echo ${setting}=1 >> /etc/sysctl.d/99-kubernetes.conf && sysctl -w ${setting}=1")"
  else
    record_verdict forwarding ok "IP forwarding is enabled"
  fi
}

# Checks that the controlPlaneEndpoint can work, unless this host is already a control plane.
# Otherwise, `kubeadm init` waits for minutes and then leaves a partly initialized control plane.
check_endpoint() {
  local config_file endpoint host first_address=${CONTROL_PLANE_ADDRESS[${CONTROL_PLANES[0]}]}
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config_file
  endpoint=$(read_yaml_field "${config_file}" controlPlaneEndpoint)
  host=$(address_of_url "${endpoint}")
  if is_control_plane; then
    record_not_applicable endpoint "kubeadm has already used the endpoint"
  elif [[ ${host} =~ ^(127(\.[0-9]+){3}|::1)$ ]]; then
    if [[ ${endpoint##*:} != "${DEFAULT_API_SERVER_PORT}" ]] && ! is_port_open "${host}" "${endpoint##*:}"; then
      warn_check "nothing listens on ${endpoint}, where every node needs a load balancer for the API servers" \
        "Start it before you run kubeadm, unless it is a static Pod."
    fi
  elif [[ ${host} != *:* && ${host} == *[a-z]* ]] \
    && ! timeout "${REQUEST_TIMEOUT_SECONDS}" getent hosts "${host}" > /dev/null; then
    fail_check "${host} does not resolve, but all nodes need it to reach the API servers" \
      "Add it to DNS, or run this on every node: $(print_as_root "echo '${first_address} ${host}' >> /etc/hosts")"
  fi
  pass_check_by_default endpoint "found no problem with ${host}, where nodes will reach the API servers"
}
