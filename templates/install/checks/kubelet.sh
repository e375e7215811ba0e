# shellcheck shell=bash
# Checks of a member's kubelet.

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
      hint+=$'\n'"On the workstation, run \`bundlegen downloads\` and its script (see \`bundlegen help air-gap\`),"
      hint+=$'\n'"then withdraw this change and build again: $(print_withdraw_command)"
    fi
    fail_check "${CONF[KUBELET_BINARY]} is missing or does not run" "${hint}"
  elif has_managed_binaries && [[ ${load_state} != @(loaded|masked) ]]; then
    pass_check_by_default kubelet "the bundle provides kubelet ${version#Kubernetes }"
  elif [[ ${load_state} != @(loaded|masked) ]]; then
    fail_check "kubelet.service does not exist, or systemd cannot load it" "Install the kubelet package."
  elif [[ ${enabled_state} != @(enabled|enabled-runtime|disabled) ]] && ! is_kubelet_enabled_at_boot; then
    fail_check "kubelet.service is ${enabled_state}, so it would not start at boot" "$(print_enable_kubelet_hint)"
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
# bundle's, as after a package upgrade, kubelet itself validates them.
check_kubelet_flags() {
  local drop_in flags minor error is_supported=yes
  local hint="Install kubelet ${CONF[KUBERNETES_VERSION]}, or build a change for the installed kubernetesVersion."
  if ! get_kubelet_minor_version minor; then
    record_not_checked kubelet-flags "the kubelet version is unknown" "Install or repair kubelet."
    return 0
  fi
  get_payload_path "${CONF[KUBELET_DROPIN]}" drop_in
  if [[ ! -f ${drop_in} ]]; then
    record_not_checked kubelet-flags "${CONF[KUBELET_DROPIN]} is missing" "Run the bundle again."
    return 0
  fi
  read_text "${drop_in}" flags
  # Since 1.27, kubelet reads the runtime endpoint from its configuration file. Older versions need a flag.
  if ((minor >= 27)) && [[ ${flags} == *' --container-runtime='* ]]; then
    is_supported=no
  elif ((minor < 27)) && [[ ${flags} != *' --container-runtime-endpoint='* ]]; then
    is_supported=no
  fi
  if [[ ${is_supported} == no ]]; then
    fail_check "kubelet 1.${minor} does not work with the flags generated for ${CONF[KUBERNETES_VERSION]}" "${hint}"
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
