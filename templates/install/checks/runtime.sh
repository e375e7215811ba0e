# shellcheck shell=bash
# Checks of kubelet, kubeadm, the container runtime and its images.

HAS_RUNTIME_TIMED_OUT=no # whether check_runtime found the container runtime hung

# Checks that kubelet is installed and can be started at boot, and warns if its minor version is not the bundle's.
check_kubelet() {
  local version installed_minor bundle_minor load_state enabled_state hint
  get_kubelet_property LoadState load_state
  get_kubelet_state enabled enabled_state
  kubelet_version version
  if report_noexec_mount "${CONF[KUBELET_BINARY]}" || report_version_timeout kubelet "${CONF[KUBELET_BINARY]}"; then
    return 0
  fi
  read_minor_version "${CONF[KUBERNETES_VERSION]}" bundle_minor
  if ! read_minor_version "${version}" installed_minor; then
    hint="Install kubelet ${CONF[KUBERNETES_VERSION]}, or set kubelet.binary to its path and rebuild the bundle."
    if is_bare_host_without_binaries; then
      hint+=$'\n'"Alternatively, the bundles can carry kubelet, kubeadm and containerd, if no host has run this change."
      hint+=$'\n'"On the workstation, follow \"Bare hosts\" in the README: run \`bundlegen downloads\` and its script,"
      hint+=$'\n'"then: bundlegen build --amend ${CONF[CHANGE]}"
    fi
    fail_check "${CONF[KUBELET_BINARY]} is missing or does not run" "${hint}"
  elif has_managed_binaries && [[ ${load_state} != @(loaded|masked) ]]; then
    pass_check_by_default kubelet "the bundle provides kubelet ${version#Kubernetes }"
  elif [[ ${load_state} != @(loaded|masked) ]]; then
    fail_check "kubelet.service does not exist, or systemd cannot load it" "Install the kubelet package."
  elif [[ ${enabled_state} != @(enabled|enabled-runtime|disabled) ]] && ! is_kubelet_enabled_at_boot; then
    fail_check "kubelet.service is ${enabled_state}, so it would not start at boot" "${ENABLE_KUBELET_HINT}"
  elif ((installed_minor != bundle_minor)); then
    warn_check "kubelet is ${version#Kubernetes }, but the bundle was built for ${CONF[KUBERNETES_VERSION]}" \
      "Install kubelet 1.${bundle_minor}."
  fi
  pass_check_by_default kubelet "kubelet ${version#Kubernetes } is installed"
}

# Tests whether this is a first change without binaries, on a host that has neither kubelet nor a container runtime.
is_bare_host_without_binaries() {
  if [[ ${CONF[OPERATION]} != create ]] || has_managed_binaries || has_wal; then
    return 1
  fi
  [[ ! -e ${CONF[KUBELET_BINARY]} && ! -S ${CONF[RUNTIME_ENDPOINT]#unix://} ]]
}

# Checks that the installed kubelet accepts the bundle's flags and configuration. If its minor version is not the
# bundle's, as after a package upgrade, kubelet itself validates them. From 1.38, they must not include cgroupDriver.
check_kubelet_flags() {
  local drop_in flags minor driver error is_supported=yes
  local hint="Install kubelet ${CONF[KUBERNETES_VERSION]}, or build a change for the installed kubernetesVersion."
  if ! get_kubelet_minor_version minor; then
    pass_check_by_default kubelet-flags "skipped: the kubelet version is unknown"
    return 0
  fi
  get_payload_path "${CONF[KUBELET_DROPIN]}" drop_in
  if [[ ! -f ${drop_in} ]]; then
    pass_check_by_default kubelet-flags "skipped: ${CONF[KUBELET_DROPIN]} is missing"
    return 0
  fi
  read_text "${drop_in}" flags
  # Since 1.27, kubelet reads the runtime endpoint from its configuration file. Older versions need a flag.
  if ((minor >= 27)) && [[ ${flags} == *' --container-runtime='* ]]; then
    is_supported=no
  elif ((minor < 27)) && [[ ${flags} != *' --container-runtime-endpoint='* ]]; then
    is_supported=no
  fi
  get_kubelet_setting cgroupDriver '' driver
  if [[ ${is_supported} == no ]]; then
    fail_check "kubelet 1.${minor} does not work with the flags generated for ${CONF[KUBERNETES_VERSION]}" "${hint}"
  elif [[ -n ${driver} ]] && ((minor >= 38)) && needs_cgroup_driver_from_runtime; then
    fail_check "kubelet 1.${minor} is announced to reject cgroupDriver, which is in ${CONF[KUBELET_CONFIG]}" "${hint}"
  elif [[ ${CONF[KUBERNETES_VERSION]} != "v1.${minor}".* ]] && error=$(find_rejected_setting "${flags}"); then
    fail_check "kubelet 1.${minor} would not start with the settings for ${CONF[KUBERNETES_VERSION]}: ${error}" \
      "${hint}"
  fi
  pass_check_by_default kubelet-flags "found no flag or setting that kubelet 1.${minor} rejects"
}

# Prints the error with which the installed kubelet rejects the bundle's flags or configuration.
# Arguments: the text of the bundle's systemd drop-in.
# Returns: 1 if there is none.
find_rejected_setting() {
  local drop_in_text=$1 config
  local -a command_words
  get_payload_path "${CONF[KUBELET_CONFIG]}" config
  [[ -r ${config} ]] || return 1
  read -r -a command_words <<< "${drop_in_text##*ExecStart=}"
  find_kubelet_settings_error "${CONF[KUBELET_BINARY]}" "${command_words[@]:1}" "--config=${config}"
}

# Tests whether kubelet has no cgroup driver of its own, because it or the bundle is of version 1.38 or later
# (kubernetes#136731). A temporary feature gate restores the earlier behavior.
needs_cgroup_driver_from_runtime() {
  local kubelet_minor=0 bundle_minor has_fallback
  get_kubelet_minor_version kubelet_minor || true
  read_minor_version "${CONF[KUBERNETES_VERSION]}" bundle_minor
  ((kubelet_minor >= 38 || bundle_minor >= 38)) || return 1
  get_kubelet_setting LegacyCgroupDriverFallback false has_fallback
  [[ ${has_fallback} != true ]]
}

# Checks that the files referenced by the kubelet configuration exist on the host or are in the bundle.
# Without resolvConf, kubelet starts no Pods. Without any of the other files, kubelet itself does not start.
check_kubelet_files() {
  local field_and_default field path missing=''
  for field_and_default in resolvConf=/etc/resolv.conf clientCAFile= tlsCertFile= tlsPrivateKeyFile=; do
    field=${field_and_default%=*}
    get_kubelet_setting "${field}" "${field_and_default#*=}" path
    if [[ -z ${path} || -n ${ENTRY_INDEX[${path}]+x} ]]; then
      continue
    fi
    # The profile refers to etcd's own key, which MANIFEST does not list if it is sealed or generated on the host.
    if has_cis_profile && [[ ${path} == "${CONF[PKI_DIR]}"/etcd/@(ca.crt|server.crt|server.key) ]]; then
      continue
    fi
    if [[ -L ${path} && ! -e ${path} ]]; then
      missing+=" ${path} (${field}, a dangling link to $(readlink -m -- "${path}"));"
    elif [[ ! -f ${path} || ! -r ${path} ]]; then
      missing+=" ${path} (${field});"
    fi
  done
  if [[ -n ${missing} ]]; then
    fail_check "the kubelet configuration refers to missing files:${missing%;}" \
      "Create them (the resolvConf file may be empty), or set other paths in kubelet.extraConfig and rebuild."
  fi
  pass_check_by_default kubelet-files "all files that the kubelet configuration refers to are available"
}

# Checks that kubeadm has a suitable version and accepts the bundle's configuration, if kubeadm generates the manifest.
# Its minor version must be that of kubernetesVersion or the next. For an existing cluster of Kubernetes 1.31 or later,
# a newer kubeadm causes only a warning, if it accepts the configuration and supports the etcd version.
check_kubeadm() {
  local version installed_minor=0 bundle_minor config output
  if [[ ${CONF[MANIFEST_MODE]} != kubeadm ]]; then
    pass_check_by_default kubeadm "kubeadm is not needed, because the bundle contains the Pod manifest"
    return 0
  fi
  kubeadm_version version
  if report_version_timeout kubeadm kubeadm; then
    return 0
  fi
  read_minor_version "${CONF[KUBERNETES_VERSION]}" bundle_minor
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  # kubeadm supports its own minor version of Kubernetes and the previous one. Before 1.31, the bundle's configuration
  # has an older API version, and its etcd may lack the probes that a newer kubeadm uses.
  if is_kubeadm_too_new && ((bundle_minor >= 31)) && { [[ ${CONF[OPERATION]} != create ]] || has_wal; }; then
    verify_newer_kubeadm "${version}"
  elif ! read_minor_version "${version}" installed_minor \
    || ((installed_minor != bundle_minor && installed_minor != bundle_minor + 1)); then
    fail_check \
      "kubeadm is ${version:-not installed}, but version 1.${bundle_minor} or 1.$((bundle_minor + 1)) is required" \
      "Install one of those versions, or rebuild the bundle with \`manifest: rendered\`, which does not need kubeadm."
  elif ((installed_minor >= 36)) && [[ ${CONF[ETCD_IMAGE_EXACT]} != no && ${CONF[ETCD_IMAGE]##*:} == ?(v)3.5.* ]]; then
    fail_check "kubeadm ${version} always passes --feature-gates, which etcd 3.5 does not support" \
      "Install kubeadm 1.${bundle_minor}, or rebuild the bundle with \`manifest: rendered\`."
  elif ((installed_minor >= 28)) \
    && ! output=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config validate --config "${config}" 2>&1); then
    fail_check "kubeadm ${version} does not accept ${CONF[KUBEADM_CONFIG]}: ${output//$'\n'/ }" \
      "Rebuild the bundle for the installed version."
  fi
  pass_check_by_default kubeadm "kubeadm ${version} is available"
}

# Records whether a kubeadm that is too new for the bundle can generate the manifest of an existing cluster anyway.
# Arguments: the version of kubeadm.
verify_newer_kubeadm() {
  local version=$1 minor output
  local hint="Install kubeadm ${CONF[KUBERNETES_VERSION]}, or rebuild the bundle with \`manifest: rendered\`."
  read_minor_version "${version}" minor
  if ((minor >= 36)) && [[ ${CONF[ETCD_IMAGE]##*:} == ?(v)3.5.* ]]; then
    fail_check "kubeadm ${version} always passes --feature-gates, which etcd 3.5 does not support" "${hint}"
  elif ! output=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config validate \
    --config <(print_config_for_newer_kubeadm) 2>&1); then
    fail_check "kubeadm ${version} does not accept ${CONF[KUBEADM_CONFIG]}: ${output//$'\n'/ }" "${hint}"
  else
    warn_check "kubeadm is ${version}, but the bundle was built for ${CONF[KUBERNETES_VERSION]}; this is untested" \
      "The member still runs ${CONF[ETCD_IMAGE]}. Update kubernetesVersion in the next change."
  fi
}

# Checks that the container runtime's socket exists and, if crictl or ctr is installed, that the runtime responds.
# Globals: sets HAS_RUNTIME_TIMED_OUT.
check_runtime() {
  local socket=${CONF[RUNTIME_ENDPOINT]#unix://} status=0 hint error logged_code
  hint="Install and start containerd or CRI-O, or correct kubelet.containerRuntimeEndpoint and rebuild the bundle."
  if has_managed_binaries; then
    if [[ ${VERB} != health ]]; then
      pass_check_by_default runtime "the bundle provides containerd and starts it"
      return 0
    fi
    if report_noexec_mount "${BINARY_DIR}/ctr"; then
      return 0
    fi
    hint="Start it: systemctl restart containerd"
    find_database_damage
    if [[ ${IS_STORE_DAMAGED} == yes ]]; then
      hint="See the containers check."
    fi
  fi
  probe_runtime || status=$?
  # An overloaded host can miss the time limit once although its runtime works.
  if [[ -S ${socket} ]] && ((status == TIMEOUT_STATUS)); then
    status=0
    probe_runtime || status=$?
  fi
  if [[ -S ${socket} ]] && ((status == TIMEOUT_STATUS)); then
    HAS_RUNTIME_TIMED_OUT=yes
    fail_check "the container runtime on ${socket} timed out twice, after 10 seconds each" \
      "The host may be overloaded. Try again, or check the runtime's log: journalctl -u containerd -u crio -n 50"
  elif [[ ! -S ${socket} ]] || ((status != 0)); then
    error=$(find_runtime_start_error) || error=''
    logged_code=${error:+runtime-error}
    if [[ -n ${error} && ${IS_STORE_DAMAGED} == no ]]; then
      hint="Remove the cause of that error. To see the unit and its drop-ins: systemctl cat $(print_runtime_unit)"
      hint+=$'\n'"Then run: systemctl daemon-reload; systemctl restart $(print_runtime_unit)"
    fi
    error=${error:+; it has logged: ${error}}
    if [[ ! -S ${socket} ]]; then
      error=", where there is no socket${error}"
    fi
    PROBLEM_CODE=${logged_code} fail_check "the container runtime does not respond on ${socket}${error}" "${hint}"
  fi
  pass_check_by_default runtime "found the container runtime at ${socket}"
}

# Asks the container runtime for its version. Succeeds without asking if neither crictl nor ctr is installed.
# Returns: the tool's status, or 124 if it takes more than 10 seconds.
probe_runtime() {
  if has_command crictl; then
    timeout 10 crictl --runtime-endpoint "${CONF[RUNTIME_ENDPOINT]}" version > /dev/null 2>&1
  elif is_runtime containerd && has_command ctr; then
    timeout 10 ctr --address "${CONF[RUNTIME_ENDPOINT]#unix://}" version > /dev/null 2>&1
  fi
}

# Gets the containerd version as MAJOR * 1000 + MINOR: 1006 for containerd 1.6.
# Arguments: the variable that receives the number.
# Returns: 1 if containerd does not report a version.
get_containerd_version() {
  local version_var=$1 binary=${RUNTIME_COMMAND[0]-containerd} version_line major minor
  if [[ ${binary} == containerd ]]; then
    containerd_version version_line
  else
    read_tool_version version_line "${binary}" --version
  fi
  [[ ${version_line} =~ \ v?([0-9]{1,3})\.([0-9]{1,3})\.[0-9] ]] || return 1
  parse_padded_number major "${BASH_REMATCH[1]}"
  parse_padded_number minor "${BASH_REMATCH[2]}"
  printf -v "${version_var}" '%d' "$((major * 1000 + minor))"
}

# Checks that containerd has its CRI plugin enabled and is recent enough for the installed kubelet.
# kubelet 1.26 requires CRI v1, and therefore containerd 1.6 (kubernetes.io, CHANGELOG-1.26).
check_cri() {
  local disabled_plugins is_invalid kubelet_minor containerd_version
  if ! is_runtime containerd; then
    pass_check_by_default cri "skipped: the container runtime is not containerd"
    return 0
  fi
  get_runtime_setting disabled_plugins disabled_plugins
  if [[ ${disabled_plugins} =~ \"cri\"|io\.containerd\.(grpc\.v1\.cri|cri\.v1) ]]; then
    fail_check "containerd's configuration disables CRI, which kubelet needs" \
      "Remove the CRI plugin from disabled_plugins in ${RUNTIME_CONFIG_FILE}, then run: systemctl restart containerd"
  elif get_kubelet_minor_version kubelet_minor && ((kubelet_minor >= 26)); then
    if get_containerd_version containerd_version && ((containerd_version < 1006)); then
      fail_check "kubelet 1.${kubelet_minor} requires containerd 1.6 or later, but an older version is installed" \
        "Upgrade containerd."
    fi
  fi
  get_runtime_setting dump_failed is_invalid
  if [[ ${is_invalid} == true ]]; then
    warn_about_next_start "containerd cannot load ${RUNTIME_CONFIG_FILE}, so it would not start again" \
      "Correct that file, or copy it from another member. To see the error, run: ${RUNTIME_COMMAND[*]} config dump"
  fi
  pass_check_by_default cri "containerd's CRI plugin is not disabled"
}

# Checks that kubelet and the container runtime will use the same cgroup driver. From Kubernetes 1.38, the runtime must
# report its driver, which takes containerd 2.0 or CRI-O 1.28.
check_cgroup_driver() {
  local driver line_count is_invalid systemd_cgroup runtime_name hint
  if needs_cgroup_driver_from_runtime && is_runtime_too_old_to_report_driver; then
    fail_check "the container runtime is too old to report its cgroup driver, which Kubernetes 1.38 and later need" \
      "Upgrade to containerd 2.0 or CRI-O 1.28 or later, or use an earlier version of Kubernetes."
    return 0
  fi
  hint="The runtime must use the same driver as kubelet (${CONF[CGROUP_DRIVER]})."
  get_runtime_setting lines line_count
  get_runtime_setting dump_failed is_invalid
  if [[ ${line_count:-0} == 0 || ${is_invalid} == true ]]; then
    warn_before_install "cannot determine the container runtime's cgroup driver" "${hint}"
    pass_check_by_default cgroup-driver "skipped: the container runtime's cgroup driver is unknown"
    return 0
  fi
  if is_runtime containerd; then
    get_runtime_setting SystemdCgroup systemd_cgroup
    get_runtime_setting default_runtime_name runtime_name
    driver=cgroupfs
    if [[ ${systemd_cgroup} == true ]]; then
      driver=systemd
    fi
    hint+=" In ${RUNTIME_CONFIG_FILE}, set SystemdCgroup for the runtime ${runtime_name:-runc}"
    hint+=" (true for systemd, false for cgroupfs), then run: systemctl restart containerd"
  else
    get_runtime_setting cgroup_manager driver
    driver=${driver:-systemd}
    hint+=" Set cgroup_manager in the configuration in /etc/crio, then run: systemctl restart crio"
  fi
  if [[ ${driver} != "${CONF[CGROUP_DRIVER]}" ]] && ! can_kubelet_detect_cgroup_driver; then
    fail_check "the runtime uses the ${driver} cgroup driver, but kubelet would use ${CONF[CGROUP_DRIVER]}" "${hint}"
  fi
  pass_check_by_default cgroup-driver "kubelet and the container runtime both use the ${driver} cgroup driver"
}

# Succeeds if kubelet takes its cgroup driver from the runtime instead of from its own configuration.
# That requires kubelet 1.31 or later, and CRI-O 1.28 or containerd 2.0 or later.
can_kubelet_detect_cgroup_driver() {
  local kubelet_minor containerd_version
  get_kubelet_minor_version kubelet_minor || return 1
  ((kubelet_minor >= 31)) || return 1
  if is_runtime crio; then
    ! is_runtime_too_old_to_report_driver || return 1
  else
    get_containerd_version containerd_version && ((containerd_version >= 2000))
  fi
}

# Tests whether the container runtime is known to be older than containerd 2.0 or CRI-O 1.28.
is_runtime_too_old_to_report_driver() {
  local version_line version
  if is_runtime crio; then
    read_tool_version version_line crio --version
    [[ ${version_line} =~ \ v?1\.([0-9]+)\. ]] && parse_number version "${BASH_REMATCH[1]}" && ((version < 28))
  else
    is_runtime containerd && get_containerd_version version && ((version < 2000))
  fi
}

# Checks that kubelet will start with this host's cgroup version. Since 1.35, kubelet refuses cgroup v1 by default.
check_cgroup_version() {
  local kubelet_minor fails_on_v1
  if ! get_kubelet_minor_version kubelet_minor; then
    read_minor_version "${CONF[KUBERNETES_VERSION]}" kubelet_minor
  fi
  # bundle.conf has the default of the bundle's version, which an upgraded kubelet does not share.
  get_kubelet_setting failCgroupV1 true fails_on_v1
  if [[ ${CONF[KUBELET_FAIL_CGROUP_V1]} != true && ${fails_on_v1} == false ]] || ((kubelet_minor < 35)); then
    pass_check_by_default cgroup-version "kubelet 1.${kubelet_minor} supports both cgroup v1 and v2"
  elif [[ $(stat --file-system --format %T /sys/fs/cgroup) == cgroup2fs ]]; then
    pass_check_by_default cgroup-version "this host uses cgroup v2"
  else
    fail_check "this host uses cgroup v1, so kubelet 1.${kubelet_minor} would refuse to start" \
      "Boot with cgroup v2, or set \`failCgroupV1: false\` in kubelet.extraConfig and rebuild the bundle."
  fi
}

# Records, for the current check, whether an image is in the container runtime or in the bundle.
# Arguments: the image; a clause for messages that says what needs it, such as "the etcd Pod needs".
check_image() {
  local image=$1 purpose=$2 lookup_status=0
  if [[ ${HAS_RUNTIME_TIMED_OUT} == yes ]]; then
    lookup_status=2
  else
    has_runtime_image "${image}" || lookup_status=$?
  fi
  if ((lookup_status == 0)); then
    pass_check_by_default "${CURRENT_CHECK}" "the container runtime has ${image}"
  elif has_bundled_image "${image}"; then
    pass_check_by_default "${CURRENT_CHECK}" "${image} is included in this bundle"
  elif ((lookup_status == 1)) && has_managed_binaries && [[ ! -e ${CONTAINERD_UNIT} ]]; then
    fail_check "this bundle does not include ${image}, which ${purpose}" \
      "Add it to \`images\` in the specification and rebuild. To download it: bundlegen downloads cluster.yaml"
  elif ((lookup_status == 1)); then
    fail_check "the container runtime does not have ${image}, which ${purpose}" \
      "Add it to \`images\` and rebuild, import it with \`$(import_command)\`, or pull it: $(pull_command "${image}")"
  elif ! has_check_problem runtime; then
    warn_check "cannot determine whether the container runtime has ${image}, which ${purpose}" \
      "This check needs crictl or $(get_image_tool), and a working runtime. Check manually that the image is present."
  else
    pass_check_by_default "${CURRENT_CHECK}" "skipped: the container runtime does not respond"
  fi
}

# Checks that the etcd image is in the container runtime or in the bundle.
check_images() {
  local image
  get_etcd_image image
  check_image "${image}" "the etcd Pod needs"
}

# Checks that the runtime's sandbox (pause) image is in the container runtime or in the bundle.
check_sandbox_image() {
  local image
  image=$(sandbox_image)
  if [[ -n ${image} ]]; then
    check_image "${image}" "every Pod needs as its sandbox"
  else
    pass_check_by_default sandbox-image "skipped: the container runtime's sandbox image is unknown"
  fi
}
