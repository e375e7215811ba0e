# shellcheck shell=bash
# kubelet, kubeadm, the container runtime and its images.

check_kubelet() {
  local text is wanted unit
  unit=$(kubelet_unit_property LoadState) || unit=unknown
  kubelet_version text
  read_minor_version "${CONF[KUBERNETES_VERSION]}" wanted
  if ! read_minor_version "${text}" is; then
    fail_check "there is no working ${CONF[KUBELET_BINARY]}" \
      "Install kubelet ${CONF[KUBERNETES_VERSION]}, or set kubelet.binary to where it is and build again."
  elif [[ ${unit} != @(loaded|masked) ]]; then
    fail_check "systemd has no kubelet.service, or cannot read it" "Install the kubelet package."
  elif [[ $(kubelet_state enabled) != @(enabled-runtime|disabled) ]] && ! is_kubelet_enabled_at_boot; then
    fail_check "kubelet.service is $(kubelet_state enabled): it would not start when this host boots" "${ENABLE_KUBELET_HINT}"
  elif ((is != wanted)); then
    warn_check "kubelet is ${text#Kubernetes }, the bundle was made for ${CONF[KUBERNETES_VERSION]}" "Install the same minor version."
  fi
  pass_check_by_default kubelet "${text}"
}

# Since 1.27 the runtime is named in kubelet's configuration file.
check_kubelet_flags() {
  local file flags version
  get_kubelet_minor_version version || return 0
  get_payload_path "${CONF[KUBELET_DROPIN]}" file
  read_text "${file}" flags
  if { ((version >= 27)) && [[ ${flags} == *' --container-runtime='* ]]; } || { ((version < 27)) && [[ ${flags} != *' --container-runtime-endpoint='* ]]; }; then
    fail_check "kubelet 1.${version} does not take the flags for ${CONF[KUBERNETES_VERSION]}" "Install that one, or build the bundle for the installed version."
  fi
}

# Without resolvConf kubelet starts no Pod; without the others it does not start.
check_kubelet_files() {
  local field path missing=''
  for field in resolvConf=/etc/resolv.conf clientCAFile= tlsCertFile= tlsPrivateKeyFile=; do
    get_kubelet_setting "${field%=*}" "${field#*=}" path
    [[ -z ${path} || -n ${ENTRY_INDEX[${path}]+x} || -f ${path} && -r ${path} ]] || missing+=" ${path} (${field%=*});"
  done
  [[ -z ${missing} ]] || fail_check "kubelet's configuration names files that are missing:${missing%;}" \
    "Make them (an empty resolvConf will do), or name others with kubelet.extraConfig and build again."
}

check_kubeadm() {
  local version is=0 wanted config output
  [[ ${CONF[MANIFEST_MODE]} == kubeadm ]] || return 0
  kubeadm_version version
  read_minor_version "${CONF[KUBERNETES_VERSION]}" wanted
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  # it takes its own minor version and the one before
  if ! read_minor_version "${version}" is || ((is != wanted && is != wanted + 1)); then
    fail_check "kubeadm is ${version:-not installed}, and cannot be used for ${CONF[KUBERNETES_VERSION]}" \
      "Install kubeadm 1.${wanted} or 1.$((wanted + 1)), or build with \`manifest: rendered\`, which needs none."
  elif ((is >= 28)) && ! output=$(kubeadm config validate --config "${config}" 2>&1); then
    fail_check "kubeadm ${version} does not accept ${CONF[KUBEADM_CONFIG]}: ${output//$'\n'/ }" "Build the bundle for the installed version."
  fi
  pass_check_by_default kubeadm "kubeadm ${version}"
}

check_runtime() {
  local socket=${CONF[RUNTIME_ENDPOINT]#unix://} code=0
  if has_command crictl; then
    timeout 10 crictl --runtime-endpoint "${CONF[RUNTIME_ENDPOINT]}" version > /dev/null 2>&1 || code=1
  elif is_runtime containerd && has_command ctr; then
    timeout 10 ctr --address "${socket}" version > /dev/null 2>&1 || code=1
  fi
  [[ -S ${socket} && ${code} == 0 ]] || fail_check "the container runtime does not answer on ${socket}" \
    "Install and start containerd or CRI-O, or set kubelet.containerRuntimeEndpoint and build again."
}

# VARIABLE: sets it to 1006 for 1.6; fails if it does not say.
get_containerd_version() {
  local text
  capture_first_line text "${RUNTIME_COMMAND[0]-containerd}" --version
  [[ ${text} =~ \ v?([0-9]{1,3})\.([0-9]{1,3})\.[0-9] ]] && printf -v "$1" '%d' "$((10#${BASH_REMATCH[1]} * 1000 + 10#${BASH_REMATCH[2]}))"
}

# kubelet 1.26 needs CRI v1, and so containerd 1.6 (kubernetes.io, CHANGELOG-1.26).
check_cri() {
  local disabled kubelet version
  is_runtime containerd || return 0
  get_runtime_setting disabled_plugins disabled
  if [[ ${disabled} =~ \"cri\"|io\.containerd\.(grpc\.v1\.cri|cri\.v1) ]]; then
    fail_check "containerd's configuration disables CRI, which kubelet needs" "Remove it from disabled_plugins in ${RUNTIME_CONFIG_FILE} and restart containerd."
  elif get_kubelet_minor_version kubelet && ((kubelet >= 26)) && get_containerd_version version && ((version < 1006)); then
    fail_check "containerd is older than 1.6, which kubelet 1.${kubelet} needs" "Install a newer one."
  fi
}

check_cgroup_driver() {
  local driver=unknown lines set name hint="It must be ${CONF[CGROUP_DRIVER]}, as kubelet's is."
  get_runtime_setting lines lines
  if [[ ${lines:-0} == 0 ]]; then
    warn_check "the runtime does not tell its cgroup driver" "${hint}"
    return 0
  elif is_runtime containerd; then
    get_runtime_setting SystemdCgroup set
    get_runtime_setting default_runtime_name name
    [[ ${set} == true ]] && driver=systemd || driver=cgroupfs
    hint+=" In ${RUNTIME_CONFIG_FILE}, that is SystemdCgroup (true or false) of the runtime ${name:-runc}; then restart containerd."
  else
    get_runtime_setting cgroup_manager driver
    driver=${driver:-systemd} hint+=" In /etc/crio, that is cgroup_manager; then restart crio."
  fi
  [[ ${driver} == "${CONF[CGROUP_DRIVER]}" ]] || runtime_tells_driver \
    || fail_check "the runtime uses the cgroup driver ${driver}, kubelet would use ${CONF[CGROUP_DRIVER]}" "${hint}"
}

# kubelet asks the runtime since 1.31, and containerd answers since 2.0.
runtime_tells_driver() {
  local kubelet version
  get_kubelet_minor_version kubelet && ((kubelet >= 31)) && { is_runtime crio || { get_containerd_version version && ((version >= 2000)); }; }
}

check_cgroup_version() {
  local version
  get_kubelet_minor_version version || read_minor_version "${CONF[KUBERNETES_VERSION]}" version
  [[ ${CONF[KUBELET_FAIL_CGROUP_V1]} != true || $(stat --file-system --format %T /sys/fs/cgroup) == cgroup2fs ]] || ((version < 35)) \
    || fail_check "this host uses cgroup v1, and kubelet 1.${version} refuses to start there" \
      "Boot with cgroup v2, or set kubelet.extraConfig failCgroupV1: false and build again."
}

get_image_tool() {
  if is_runtime crio; then printf podman; else printf ctr; fi
}

# IMAGE WHO-NEEDS-IT
check_image() {
  local found=0
  has_runtime_image "$1" || found=$?
  if ((found == 0)); then
    pass_check_by_default "${CURRENT_CHECK}" "$1 is in the runtime"
  elif has_bundled_image "$1"; then
    pass_check_by_default "${CURRENT_CHECK}" "$1 comes with this bundle"
  elif ((found == 1)); then
    fail_check "the runtime does not have $1, which $2" \
      "Import it ($(import_command)), pull it, or carry it in the bundle (\`images\`)."
  elif ! has_check_problem runtime; then
    warn_check "neither crictl nor $(get_image_tool) tells whether $1 is here, which $2" "Install one of them, or make sure that it has."
  fi
}

check_images() {
  local image
  get_etcd_image image
  check_image "${image}" "the etcd Pod needs"
}

check_sandbox_image() {
  local image
  image=$(sandbox_image)
  [[ -z ${image} ]] || check_image "${image}" "the runtime needs for every Pod"
}
