# shellcheck shell=bash
# Checks of the container runtime, which members and control planes share.

HAS_RUNTIME_TIMED_OUT=no # whether check_runtime found the container runtime hung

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

# Checks that the container runtime responds. Before an install, it names another runtime that does.
# Globals: sets HAS_RUNTIME_TIMED_OUT.
check_runtime() {
  local socket=${CONF[RUNTIME_ENDPOINT]#unix://} status=0 hint error logged_code other_endpoint
  hint="Install and start containerd or CRI-O, or correct kubelet.containerRuntimeEndpoint and rebuild the bundle."
  if [[ ${VERB} == health ]]; then
    hint=$(print_stopped_runtime_hint)
  fi
  if has_managed_binaries; then
    if [[ ${VERB} != health ]]; then
      record_not_applicable runtime "the bundle provides containerd and starts it"
      return 0
    fi
    if report_noexec_mount "${BINARY_DIR}/ctr"; then
      return 0
    fi
    find_database_damage
    if [[ ${IS_STORE_DAMAGED} == yes ]]; then
      hint="See the containers check."
    fi
  fi
  probe_runtime "${CONF[RUNTIME_ENDPOINT]}" || status=$?
  # An overloaded host can miss the time limit once although its runtime works.
  if [[ -S ${socket} ]] && ((status == TIMEOUT_STATUS)); then
    status=0
    probe_runtime "${CONF[RUNTIME_ENDPOINT]}" || status=$?
  fi
  if [[ -S ${socket} ]] && ((status == TIMEOUT_STATUS)); then
    HAS_RUNTIME_TIMED_OUT=yes
    fail_check "the container runtime on ${socket} timed out twice, after 10 seconds each" \
      "The host may be overloaded. Try again, or check the runtime's log: ${SUDO}journalctl -u containerd -u crio -n 50"
  elif [[ -S ${socket} && ! -w ${socket} ]] && ((EUID != 0)); then
    record_needs_root runtime "ask the container runtime"
  elif [[ -S ${socket} ]] && ((status == NOT_ASKED_STATUS)); then
    report_unasked_runtime
  elif [[ ! -S ${socket} ]] || ((status != 0)); then
    error=$(find_runtime_start_error) || error=''
    logged_code=${error:+runtime-error}
    if [[ -n ${error} && ${IS_STORE_DAMAGED} == no ]]; then
      hint='Remove the cause of that error. '
      hint+="To see the unit and its drop-ins: ${SUDO}systemctl cat $(print_runtime_unit)"
      hint+=$'\n'"Then run: ${SUDO}systemctl daemon-reload; ${SUDO}systemctl restart $(print_runtime_unit)"
    fi
    if [[ ${VERB} != health && ! -S ${socket} ]] && other_endpoint=$(find_other_runtime_endpoint); then
      hint="Another runtime is on this host. To use it, add this to cluster.yaml and build again:"$'\n'
      hint+="kubelet: {containerRuntimeEndpoint: \"${other_endpoint}\"}"$'\n'
      hint+="Otherwise, install and start $(print_runtime_unit)."
    fi
    error=${error:+; it has logged: ${error}}
    if [[ ! -S ${socket} ]]; then
      error=", where there is no socket${error}"
    fi
    PROBLEM_CODE=${logged_code} fail_check "the container runtime does not respond on ${socket}${error}" "${hint}"
  fi
  pass_check_by_default runtime "the container runtime responds on ${socket}"
}

# Records the verdict for a runtime that has a socket, but that no tool on this host can ask.
report_unasked_runtime() {
  if is_runtime_process_stopped; then
    fail_check "the process of $(print_runtime_unit) is stopped, so it cannot respond" \
      "Restart it: ${SUDO}systemctl restart $(print_runtime_unit)"
  else
    record_not_checked runtime "its socket exists, but no installed tool can ask the container runtime" \
      "Install crictl."
  fi
}

# Records that a check could not run because the runtime has not reported its configuration.
# Arguments: check name.
record_unknown_runtime_settings() {
  local name=$1 is_invalid
  get_runtime_setting dump_failed is_invalid
  if [[ ${is_invalid} == true ]]; then
    record_blocked_by "${name}" cri
  elif has_check_problem runtime; then
    record_blocked_by "${name}" runtime
  elif ((EUID != 0)); then
    record_needs_root "${name}" "read the container runtime's configuration"
  else
    record_not_checked "${name}" "the container runtime does not report its configuration" \
      "Put the binary of containerd or CRI-O into /usr/bin or /usr/local/bin."
  fi
}

# Records that a check could not run because the runtime's images cannot be listed.
# Arguments: check name.
record_unknown_runtime_images() {
  local name=$1 tool
  tool=$(get_image_tool)
  if has_check_problem runtime; then
    record_blocked_by "${name}" runtime
  elif ((EUID != 0)); then
    record_needs_root "${name}" "list the container runtime's images"
  elif is_runtime crio && ! has_runtime_settings; then
    record_unknown_runtime_settings "${name}"
  else
    record_not_checked "${name}" "${tool} is missing, or cannot list the images" "Install or repair ${tool}."
  fi
}

# Prints how to make the host's own runtime use a sandbox image that the bundle or the host has, as one line.
# Prints nothing if there is no such image.
# Arguments: the sandbox image that is missing.
print_other_sandbox_image_hint() {
  local missing_image=$1 image command
  if has_managed_binaries || ! image=$(find_similar_image "${missing_image}"); then
    return 0
  fi
  printf 'To use %s instead, which is available here, ' "${image}"
  if is_runtime crio; then
    printf -v command 'printf %s %q > %s && systemctl restart crio' "'[crio.image]\\npause_image = \"%s\"\\n'" \
      "${image}" /etc/crio/crio.conf.d/99-pause-image.conf
    printf 'run: %s\n' "$(print_as_root "${command}")"
  else
    printf 'set it as sandbox_image (from version 3 of the file, as sandbox) in %s. ' "${RUNTIME_CONFIG_FILE}"
    printf 'Then run: %s\n' "${SUDO}systemctl restart containerd"
  fi
}

# Gets the containerd version as MAJOR * 1000 + MINOR: 1006 for containerd 1.6.
# Arguments: the variable that receives the number.
# Returns: 1 if containerd does not report a version.
get_containerd_version() {
  local version_var=$1 binary=${RUNTIME_COMMAND[0]-containerd} version_line major minor
  if [[ ${binary} == containerd || ${binary} -ef $(type -P containerd) ]]; then
    containerd_version version_line
  else
    read_tool_version version_line "${binary}" --version
  fi
  [[ ${version_line} =~ \ v?([0-9]{1,3})\.([0-9]{1,3})\.[0-9] ]] || return 1
  parse_padded_number major "${BASH_REMATCH[1]}"
  parse_padded_number minor "${BASH_REMATCH[2]}"
  printf -v "${version_var}" '%d' "$((major * 1000 + minor))"
}

# Checks that the container runtime can load its configuration. containerd must have its CRI plugin enabled, and be
# recent enough for the installed kubelet. Each runtime must have the programs that it names, and CRI-O must keep its
# image store.
# kubelet 1.26 requires CRI v1, and therefore containerd 1.6 (kubernetes.io, CHANGELOG-1.26).
check_cri() {
  local disabled_plugins is_invalid kubelet_minor containerd_version program
  if is_runtime crio; then
    report_crio_configuration
    return 0
  fi
  get_runtime_setting disabled_plugins disabled_plugins
  if [[ ${disabled_plugins} =~ \"cri\"|io\.containerd\.(grpc\.v1\.cri|cri\.v1) ]]; then
    fail_check "containerd's configuration disables CRI, which kubelet needs" \
      "Remove the CRI plugin from disabled_plugins in ${RUNTIME_CONFIG_FILE}.
Then run: ${SUDO}systemctl restart containerd"
  elif is_runtime containerd && get_kubelet_minor_version kubelet_minor && ((kubelet_minor >= 26)); then
    if get_containerd_version containerd_version && ((containerd_version < 1006)); then
      fail_check "kubelet 1.${kubelet_minor} requires containerd 1.6 or later, but an older version is installed" \
        "Upgrade containerd."
    fi
  fi
  if ((EUID == 0)) && program=$(find_missing_oci_runtime); then
    fail_check "containerd cannot start a Pod without ${program}, which ${RUNTIME_CONFIG_FILE} names" \
      "Install that binary, or change default_runtime_name. Then run: ${SUDO}systemctl restart containerd"
  fi
  get_runtime_setting dump_failed is_invalid
  if [[ ${is_invalid} == true ]]; then
    warn_about_next_start "containerd cannot load ${RUNTIME_CONFIG_FILE}, so it would not start again" \
      "Correct that file, or copy it from another member. To see the error, run: ${RUNTIME_COMMAND[*]} config dump"
  elif ! has_runtime_settings; then
    record_unknown_runtime_settings cri
  fi
  pass_check_by_default cri "containerd's CRI plugin is not disabled"
}

# Checks that kubelet and the container runtime will use the same cgroup driver. From Kubernetes 1.38, the runtime must
# report its driver, which takes containerd 2.0 or CRI-O 1.28.
check_cgroup_driver() {
  local driver kubelet_driver systemd_cgroup runtime_name hint
  if needs_cgroup_driver_from_runtime && is_runtime_too_old_to_report_driver; then
    fail_check "the container runtime is too old to report its cgroup driver, which Kubernetes 1.38 and later need" \
      "Upgrade to containerd 2.0 or CRI-O 1.28 or later, or use an earlier version of Kubernetes."
    return 0
  fi
  get_kubelet_cgroup_driver kubelet_driver
  hint="The runtime must use the same driver as kubelet (${kubelet_driver})."
  if ! has_runtime_settings && [[ ${VERB} == health ]]; then
    record_unknown_runtime_settings cgroup-driver
    return 0
  elif ! has_runtime_settings; then
    warn_not_checked cgroup-driver "cannot determine the container runtime's cgroup driver" "${hint}"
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
    hint+=" (true for systemd, false for cgroupfs), then run: ${SUDO}systemctl restart containerd"
  else
    get_runtime_setting cgroup_manager driver
    driver=${driver:-systemd}
    hint+=" Set cgroup_manager in the configuration in /etc/crio, then run: ${SUDO}systemctl restart crio"
  fi
  if [[ ${driver} != "${kubelet_driver}" ]] && ! can_kubelet_detect_cgroup_driver; then
    fail_check "the runtime uses the ${driver} cgroup driver, but kubelet would use ${kubelet_driver}" "${hint}"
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
    if is_runtime_too_old_to_report_driver; then
      return 1
    fi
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
