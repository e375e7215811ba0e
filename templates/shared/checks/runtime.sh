# shellcheck shell=bash
# Checks of the container runtime, which members and control planes share.

HAS_RUNTIME_TIMED_OUT=no # whether check_runtime found the container runtime hung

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

# Records that a check could not run because the runtime's tool does not list something.
# Arguments: check name; optionally what it should list, instead of the images.
record_unlisted_by_runtime() {
  local name=$1 subject=${2:-images} tool
  tool=$(get_image_tool)
  if has_check_problem runtime; then
    record_blocked_by "${name}" runtime
  elif ((EUID != 0)); then
    record_needs_root "${name}" "list the container runtime's ${subject}"
  elif is_runtime crio && ! has_runtime_settings; then
    record_unknown_runtime_settings "${name}"
  else
    record_not_checked "${name}" "${tool} is missing, or cannot list the ${subject}" "Install or repair ${tool}."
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
  local version_var=$1 version_line major minor
  read_tool_version version_line "${RUNTIME_COMMAND[0]-containerd}" --version
  [[ ${version_line} =~ \ v?([0-9]{1,3})\.([0-9]{1,3})\.[0-9] ]] || return 1
  parse_padded_number major "${BASH_REMATCH[1]}"
  parse_padded_number minor "${BASH_REMATCH[2]}"
  printf -v "${version_var}" '%d' "$((major * 1000 + minor))"
}

# Checks that the container runtime has started with its current configuration files, and can load them again.
# containerd must be running its CRI plugin, and be recent enough for the installed kubelet. Each runtime must have the
# programs that it names.
check_cri() {
  local file unit
  if has_managed_binaries && [[ ${VERB} != health ]]; then
    record_not_applicable cri "the bundle provides containerd and its configuration"
    return 0
  elif is_runtime crio; then
    report_crio_configuration
  else
    report_containerd_configuration
  fi
  # A restart would turn a known fault of the files into an outage of the runtime.
  if ! has_check_problem cri && ! has_check_problem runtime && file=$(find_untried_runtime_file); then
    unit=$(print_runtime_unit)
    report_doubtful_start "${file} has changed since ${unit} started, so its next start is unproven" \
      "Correct its other problems. Then try it while the containers keep running: ${SUDO}systemctl restart ${unit}"
  fi
  if is_runtime crio; then
    pass_check_by_default cri "crio accepts its configuration files, and the programs that they name are present"
  else
    report_cri_plugin
  fi
}

# Records that the runtime may not start again. That must not hold back the repair of a member that does not serve.
# Arguments: message, hint.
report_doubtful_start() {
  if needs_repair; then
    warn_about_next_start "$@"
  else
    fail_check "$@"
  fi
}

# Fails the running check if containerd is too old for kubelet, or its configuration cannot work.
# kubelet 1.26 requires CRI v1, and therefore containerd 1.6 (kubernetes.io, CHANGELOG-1.26).
report_containerd_configuration() {
  local is_invalid kubelet_minor containerd_version program
  if is_runtime containerd && get_kubelet_minor_version kubelet_minor && ((kubelet_minor >= 26)) \
    && get_containerd_version containerd_version && ((containerd_version < 1006)); then
    fail_check "kubelet 1.${kubelet_minor} requires containerd 1.6 or later, but an older version is installed" \
      "Upgrade containerd."
  fi
  get_runtime_setting dump_failed is_invalid
  if ((EUID == 0)) && program=$(find_missing_oci_runtime); then
    fail_check "containerd cannot start a Pod without ${program}, which ${RUNTIME_CONFIG_FILE} names" \
      "Install that binary, or change default_runtime_name. Then run: ${SUDO}systemctl restart containerd"
  elif [[ ${is_invalid} == true ]]; then
    report_doubtful_start "containerd cannot load ${RUNTIME_CONFIG_FILE}, so it would not start again" \
      "Correct that file, or copy it from another member. To see the error, run: ${RUNTIME_COMMAND[*]} config dump"
  elif ! has_runtime_settings; then
    record_unknown_runtime_settings cri
  fi
}

# Asks the running containerd whether it has loaded its CRI plugin, and records the answer for the running check.
report_cri_plugin() {
  local plugins error
  if [[ ${HAS_RUNTIME_TIMED_OUT} == yes ]] || ! plugins=$(kube_ctr plugins list 2> /dev/null | grep .); then
    has_verdict cri || record_unlisted_by_runtime cri plugins
  elif [[ ${plugins} =~ \.grpc\.v1\ +cri\ +[^\ ]+\ +ok ]]; then
    pass_check_by_default cri "the running containerd has loaded its CRI plugin"
  else
    error=$(find_runtime_start_error) || error=''
    fail_check "containerd is running without its CRI plugin, which kubelet needs${error:+; it has logged: ${error}}" \
      "Correct ${RUNTIME_CONFIG_FILE}, whose disabled_plugins must not name that plugin.
Then run: ${SUDO}systemctl restart containerd"
  fi
}

# Checks that kubelet and the container runtime agree on the cgroup driver. A Pod that the running daemon has started
# shows its driver. Without one, only what its configuration sets is known.
check_cgroup_driver() {
  local kubelet_driver running_driver='' configured_driver hint
  get_kubelet_cgroup_driver kubelet_driver
  hint="The runtime must use the same driver as kubelet (${kubelet_driver})."
  if ! has_runtime_settings && [[ ${VERB} == health ]]; then
    record_unknown_runtime_settings cgroup-driver
    return 0
  elif ! has_runtime_settings; then
    warn_not_checked cgroup-driver "cannot determine the container runtime's cgroup driver" "${hint}"
    return 0
  elif can_kubelet_detect_cgroup_driver; then
    pass_check_by_default cgroup-driver "this version of kubelet takes its cgroup driver from the container runtime"
    return 0
  elif is_runtime crio; then
    hint+=" Set cgroup_manager in ${RUNTIME_CONFIG_FILE}, then run: ${SUDO}systemctl restart crio"
  else
    hint+=" In ${RUNTIME_CONFIG_FILE}, set SystemdCgroup (true for systemd, false for cgroupfs) for the runtime"
    hint+=" ${RUNTIME_SETTINGS[default_runtime_name]:-runc}, then run: ${SUDO}systemctl restart containerd"
    hint+=$'\n'"If it is set already, see how containerd reads the file: ${RUNTIME_COMMAND[*]} config dump"
  fi
  # A bundle that provides containerd restarts it with the bundle's configuration.
  if ! has_managed_binaries || [[ ${VERB} == health ]]; then
    running_driver=$(print_running_cgroup_driver)
  fi
  configured_driver=$(print_configured_cgroup_driver)
  if [[ -n ${running_driver} && ${running_driver} != "${kubelet_driver}" ]]; then
    fail_check "the runtime uses the ${running_driver} cgroup driver, but kubelet would use ${kubelet_driver}" "${hint}"
  elif [[ ${running_driver} == "${kubelet_driver}" ]] && ! find_untried_runtime_file > /dev/null; then
    pass_check_by_default cgroup-driver "the runtime has started a Pod with kubelet's cgroup driver, ${kubelet_driver}"
  elif [[ -z ${configured_driver} ]]; then
    record_not_checked cgroup-driver "${RUNTIME_CONFIG_FILE} sets no cgroup driver" "Check again once a Pod runs."
  elif [[ ${configured_driver} != "${kubelet_driver}" ]]; then
    fail_check \
      "${RUNTIME_CONFIG_FILE} sets the ${configured_driver} cgroup driver, but kubelet would use ${kubelet_driver}" \
      "${hint}"
  fi
  pass_check_by_default cgroup-driver "${RUNTIME_CONFIG_FILE} sets kubelet's cgroup driver, ${kubelet_driver}"
}

# Succeeds if kubelet takes its cgroup driver from the runtime instead of from its own configuration.
# That requires kubelet 1.31 or later, and CRI-O 1.28 or containerd 2.0 or later.
can_kubelet_detect_cgroup_driver() {
  local kubelet_minor containerd_version version_line
  get_kubelet_minor_version kubelet_minor || return 1
  ((kubelet_minor >= 31)) || return 1
  if is_runtime crio; then
    read_tool_version version_line crio --version
    [[ ! ${version_line} =~ \ v?1\.(1[0-9]|2[0-7])\. ]]
  else
    get_containerd_version containerd_version && ((containerd_version >= 2000))
  fi
}
