# shellcheck shell=bash
# The preflight checks of a control plane.
#
# They report within seconds what would make kubeadm fail later, and they refuse installs that would damage the host.

# Each check is implemented by the function check_NAME, with underscores in place of hyphens.
readonly CHECKS=(root tools architecture systemd clock hostname member history api-server static-pods
  kubernetes-certs trust binaries kubeadm kubelet runtime image-store system swap forwarding endpoint images image-file
  host-keys etcd destinations edits settings old-etcd etcd-settings snapshot)
# These checks run only on a host whose API server this bundle switches from another etcd cluster.
readonly SWITCH_CHECKS='settings old-etcd etcd-settings snapshot'
# The switch does not repeat these slow checks during the downtime if `stop` has just run them.
readonly CHECKS_BEFORE_STOP='kubernetes-certs kubeadm kubelet settings etcd-settings'
# These checks only predict whether kubeadm can set up a control plane, so they are warnings on an existing one.
readonly SETUP_CHECKS='kubeadm kubelet forwarding'
# These checks protect the host from damage, so --ignore does not accept them.
readonly MANDATORY_CHECKS=' root member api-server static-pods binaries host-keys '
# The `enroll` verb runs the same checks, except those that need the certificates or the payload, a host on which
# nothing is installed, or the bundle's binaries.
readonly FIRST_INSTALL_CHECKS=${CHECKS[*]}
readonly CHECKS_NEEDING_BUNDLE="image-file host-keys etcd ${SWITCH_CHECKS}"
readonly CHECKS_NEEDING_NEW_HOST='history api-server edits'
readonly CHECKS_NEEDING_BINARIES='kubeadm kubelet images'

# Exits with a usage error unless --ignore accepts a check.
# Arguments:
#   The check name.
require_ignorable_check() {
  local check=$1
  if [[ " ${CHECKS[*]} " != *" ${check} "* ]]; then
    die_usage "--ignore: unknown check \"${check}\"; the checks are: ${CHECKS[*]}"
  fi
  if [[ ${MANDATORY_CHECKS} == *" ${check} "* ]]; then
    die_usage "the ${check} check cannot be ignored because it protects this host from damage"
  fi
}

# Runs all preflight checks and records their verdicts.
run_preflight() {
  local name FAILURE_VERDICT
  gather_payload
  clear_verdicts
  for name in "${CHECKS[@]}"; do
    FAILURE_VERDICT=failed
    if [[ " ${SETUP_CHECKS} " == *" ${name} "* ]] && is_control_plane; then
      FAILURE_VERDICT=warning
    fi
    if [[ ${VERB} == install && " ${CHECKS_BEFORE_STOP} " == *" ${name} "* ]] && was_checked_by_stop "${name}"; then
      record_verdict "${name}" ok "skipped: stop has run this check"
    elif [[ " ${SWITCH_CHECKS} " != *" ${name} "* ]] || is_switch_needed; then
      run_checks "${name}"
    fi
  done
}

# Returns 0 if the last run on this host was a `stop` of this bundle that ran a given check.
# Arguments:
#   The check name.
was_checked_by_stop() {
  local check=$1 receipt text
  receipt=$(newest_receipt)
  [[ -f ${receipt} ]] || return 1
  read_text "${receipt}" text
  [[ ${text} == *"\"payloadDigest\": \"${PAYLOAD_DIGEST}\""*'"outcome": "stopped"'*"{\"name\": \"${check}\""* ]]
}

# Runs all preflight checks, prints the results, and exits with EXIT_PREFLIGHT if any failed, or else with 0.
do_preflight() {
  run_preflight
  report_preflight
}

# Runs all preflight checks, prints the warnings and failures, and exits with EXIT_PREFLIGHT if any check failed.
require_preflight_pass() {
  run_preflight
  print_check_problems
  if ((FAILED_CHECK_COUNT > 0)); then
    refuse "the preflight checks failed" \
      "Fix the errors above and run the bundle again. To treat a failed check as a warning, pass --ignore NAME." \
      "$(print_amend_hint)"
  fi
}

# Warns if the hostname differs from the node name in the bundle. The node gets the bundle's name either way.
check_hostname() {
  local hostname
  hostname=$(host_name)
  if [[ ${hostname,,} == "${CONF[HOST]}" || ${hostname,,} == "${CONF[HOST]}".* ]]; then
    record_verdict hostname ok "the hostname is ${hostname}"
  else
    record_verdict hostname warning "the hostname is ${hostname:-not set}, but the node will be named ${CONF[HOST]}" \
      "The host has the expected address, so no action is required."
  fi
}

# Does nothing. check_edits calls it, but a control plane has no etcd Pod manifest.
compare_pod_manifest() {
  return 0
}

# Checks that this host is not an etcd member. kubeadm refuses such a host, and its kubelet runs only static Pods.
check_member() {
  local path member_files=''
  for path in "${CONF[STATIC_POD_MANIFEST]}" "${CONF[KUBELET_DROPIN]}"; do
    # A stacked etcd is a matter for the api-server check.
    if [[ ${path} == "${CONF[STATIC_POD_MANIFEST]}" ]] && uses_other_etcd; then
      continue
    fi
    if [[ -e ${path} ]]; then
      member_files+=" ${path}"
    fi
  done
  if [[ -n ${member_files} ]]; then
    record_verdict member failed "this host has files that belong to an etcd member:${member_files}" \
      "A control plane needs a separate machine. To reuse this machine, first uninstall the member with its own bundle."
  else
    record_verdict member ok "this host is not an etcd member"
  fi
}

# Checks that the installed change, if any, belongs to the same cluster and is in this bundle's history.
check_history() {
  local bundle_dir state_dir installed_change installed_number
  for bundle_dir in "${HOST_STATE_DIR%/*}"/*/bundle; do
    if [[ -d ${bundle_dir} && ! ${bundle_dir} -ef ${HOST_STATE_DIR}/bundle ]]; then
      state_dir=${bundle_dir%/bundle}
      record_verdict history failed "this host belongs to the cluster ${state_dir##*/}" \
        "Uninstall that cluster's files first: bash ${bundle_dir}/install.sh uninstall"
      return 0
    fi
  done
  if ! installed_change=$(installed_conf_value CHANGE) \
    || ! parse_number installed_number "$(installed_conf_value CHANGE_NUMBER)"; then
    record_verdict history ok "no change is installed yet"
  elif has_forked_change; then
    report_forked_change
  elif ((installed_number > CONF[CHANGE_NUMBER])); then
    record_verdict history failed \
      "this bundle belongs to change ${CONF[CHANGE]}, but the newer change ${installed_change} is installed" \
      "Run the newest change's bundle. To roll back instead, run: bash ${CONF[STATE_DIR]}/bundle/install.sh rollback"
  elif ! is_moving_in && is_switch_unfinished; then
    record_verdict history failed "the switch of this host's API server to ${CONF[CLUSTER]} is unfinished" \
      "$(print_finish_switch_hint)"
  else
    warn_about_withdrawn_change
    pass_check_by_default history "change ${installed_change} is installed"
  fi
}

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

# Checks that kubeadm is installed, supports the bundle's Kubernetes version, and accepts its configuration.
check_kubeadm() {
  local installed_version installed_minor target_minor config_file validation=''
  local install_hint="Install kubeadm ${CONF[KUBERNETES_VERSION]}."
  local config_hint="Correct controlPlane.clusterConfiguration in the specification and build again."
  read_minor_version "${CONF[KUBERNETES_VERSION]}" target_minor
  if has_unusable_binaries; then
    record_verdict kubeadm ok "skipped: see the result of the binaries check"
    return 0
  elif ! has_command kubeadm; then
    fail_check "kubeadm is not installed" "${install_hint}"
    return 0
  fi
  kubeadm_version installed_version
  if report_version_timeout kubeadm kubeadm; then
    return 0
  fi
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config_file
  if has_newer_api_server; then
    record_verdict kubeadm warning "this control plane is newer than the bundle's ${CONF[KUBERNETES_VERSION]}" \
      "Do not apply ${CONF[KUBEADM_CONFIG]} with kubeadm. Update kubernetesVersion in the next change."
  # kubeadm supports its own minor version and the previous one.
  elif ! read_minor_version "${installed_version}" installed_minor \
    || ((installed_minor != target_minor && installed_minor != target_minor + 1)); then
    fail_check \
      "kubeadm ${installed_version:-(unknown version)} does not support Kubernetes ${CONF[KUBERNETES_VERSION]}" \
      "${install_hint}"
  elif ((installed_minor >= 28)) \
    && ! validation=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config validate \
      --config "${config_file}" 2>&1); then
    fail_check \
      "kubeadm ${installed_version} rejects ${CONF[KUBEADM_CONFIG]}: ${validation}" "${config_hint}"
  elif [[ ${validation} == *'unknown field'* ]]; then
    record_verdict kubeadm warning \
      "kubeadm ${installed_version} ignores part of ${CONF[KUBEADM_CONFIG]}: ${validation}" "${config_hint}"
  else
    record_verdict kubeadm ok "kubeadm ${installed_version}"
  fi
}

# Checks that kubelet is installed and that its minor version is not newer than the API server's.
check_kubelet() {
  local version_output installed_minor target_minor hint="Install kubelet ${CONF[KUBERNETES_VERSION]}."
  read_minor_version "${CONF[KUBERNETES_VERSION]}" target_minor
  kubelet_version version_output
  if has_unusable_binaries; then
    record_verdict kubelet ok "skipped: see the result of the binaries check"
  elif report_noexec_mount "${CONF[KUBELET_BINARY]}" || report_version_timeout kubelet "${CONF[KUBELET_BINARY]}"; then
    return 0
  elif ! read_minor_version "${version_output}" installed_minor; then
    fail_check "${CONF[KUBELET_BINARY]} is missing or does not run" "${hint}"
  elif ((installed_minor > target_minor)) && ! has_newer_api_server; then
    fail_check \
      "kubelet ${version_output#Kubernetes } is newer than Kubernetes ${CONF[KUBERNETES_VERSION]}" "${hint}"
  else
    record_verdict kubelet ok "${version_output}"
  fi
}

# Checks that the container runtime's socket exists.
check_runtime() {
  if has_managed_binaries; then
    record_verdict runtime ok "the bundle provides containerd"
  elif [[ -S ${CONF[RUNTIME_ENDPOINT]#unix://} ]]; then
    record_verdict runtime ok "the container runtime socket is at ${CONF[RUNTIME_ENDPOINT]}"
  else
    record_verdict runtime failed "there is no container runtime socket at ${CONF[RUNTIME_ENDPOINT]}" \
      "Start the runtime, or correct kubelet.containerRuntimeEndpoint in the specification and build again."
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
    record_verdict system ok "skipped because this host is already a control plane"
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
  else
    record_verdict system ok "kubeadm accepts this host's kernel and cgroup version"
  fi
}

# Checks that swap is disabled, unless this control plane's kubelet is configured to accept it.
check_swap() {
  local -a lines
  # The first line is a header.
  mapfile -t lines < /proc/swaps
  if ((${#lines[@]} > 1)) && [[ $(read_kubelet_setting failSwapOn fail-swap-on) == false ]]; then
    record_verdict swap ok "swap is enabled, and kubelet accepts that"
  elif ((${#lines[@]} > 1)); then
    record_verdict swap failed "swap is enabled, so kubelet would refuse to start" \
      "Remove the swap entries from /etc/fstab, then run: swapoff -a"
  else
    record_verdict swap ok "swap is disabled"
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
      "Enable it permanently: echo ${setting}=1 >> /etc/sysctl.d/99-kubernetes.conf && sysctl -w ${setting}=1"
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
    : # kubeadm has already used the endpoint.
  elif [[ ${host} =~ ^(127(\.[0-9]+){3}|::1)$ ]]; then
    if [[ ${endpoint##*:} != "${DEFAULT_API_SERVER_PORT}" ]] && ! is_port_open "${host}" "${endpoint##*:}"; then
      warn_check "nothing listens on ${endpoint}, where every node needs a load balancer for the API servers" \
        "Start it before you run kubeadm, unless it is a static Pod."
    fi
  elif [[ ${host} != *:* && ${host} == *[a-z]* ]] \
    && ! timeout "${REQUEST_TIMEOUT_SECONDS}" getent hosts "${host}" > /dev/null; then
    fail_check "${host} does not resolve, but all nodes need it to reach the API servers" \
      "Add it to DNS, or run this on every node: echo '${first_address} ${host}' >> /etc/hosts"
  fi
  pass_check_by_default endpoint "nodes reach the API servers at ${host}"
}

# Warns about the images that kubeadm would have to pull because neither the runtime nor the bundle has them.
check_images() {
  local config_file image missing_images='' status
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config_file
  if has_check_problem kubeadm || has_check_problem runtime; then
    record_verdict images ok "skipped because the kubeadm or runtime check reported a problem"
    return 0
  elif is_control_plane; then
    record_verdict images ok "skipped because this host is already a control plane"
    return 0
  fi
  while read -r image; do
    status=0
    has_runtime_image "${image}" || status=$?
    # Status 1 means that the image is absent. A higher status means that the runtime could not be queried.
    if ((status == 1)) && ! has_bundled_image "${image}"; then
      missing_images+=" ${image}"
    fi
  done < <(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config images list --config "${config_file}" \
    2> /dev/null || true)
  if [[ -n ${missing_images} ]]; then
    local hint="kubeadm will pull them. If no registry is reachable, add them to \`images\` in the specification"
    hint+=" and build again, or import them: $(import_command)"
    record_verdict images warning "the container runtime does not have these images:${missing_images}" "${hint}"
  else
    record_verdict images ok "the images are present or included in this bundle"
  fi
}

# Checks that every etcd member responds, accepts the bundle's client certificate, and is new enough for kubeadm.
# `kubeadm init` fails if even one member does not respond.
check_etcd() {
  local name reason key_file unreachable='' rejecting='' outdated='' response_count=0 severity=failed
  local version_pattern='^([0-9]{1,3}(\.[0-9]{1,3}){2})'
  local unreachable_hint="kubeadm must be able to reach every member."
  unreachable_hint+=" Run their bundles first or, if they are up, check the firewall."
  get_pki_file client.key key_file
  if [[ ! -f ${key_file} ]]; then
    record_verdict etcd ok "$(describe_unavailable_keys)"
    return 0
  fi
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

# Returns 0 if the first version is older than the second.
# Arguments:
#   Two versions of the form MAJOR.MINOR.PATCH.
is_older_version() {
  local version=$1 other_version=$2 index number other_number
  local -a numbers other_numbers
  IFS=. read -r -a numbers <<< "${version%%[-+]*}"
  IFS=. read -r -a other_numbers <<< "${other_version%%[-+]*}"
  for index in 0 1 2; do
    parse_padded_number number "${numbers[index]-}" || true
    parse_padded_number other_number "${other_numbers[index]-}" || true
    if ((number != other_number)); then
      break
    fi
  done
  ((number < other_number))
}
