# shellcheck shell=bash
# Checks of what kubelet needs on any host.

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
    # The CIS profile refers to etcd's own key, which MANIFEST does not list if it is sealed or generated on the host.
    if [[ ${path} == "${CONF[PKI_DIR]}"/etcd/@(ca.crt|server.crt|server.key) ]]; then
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
      "Create them (the resolvConf file may be empty), or set other paths in ${KUBELET_SETTINGS_PLACE}."
  fi
  pass_check_by_default kubelet-files "all files that the kubelet configuration refers to are available"
}

# Checks that swap is disabled, unless kubelet is configured to tolerate it.
check_swap() {
  local source hint="Remove swap from /etc/fstab and run: ${SUDO}swapoff -a"
  hint+=$'\n'"To keep swap, set \`failSwapOn: false\` in ${KUBELET_SETTINGS_PLACE}."
  if is_swap_tolerated; then
    pass_check_by_default swap "kubelet is configured to tolerate swap"
  elif [[ $(< /proc/swaps) == *$'\n'* ]]; then
    # /proc/swaps has a header line, followed by one line for each active swap area.
    fail_check "swap is enabled, so kubelet would refuse to start" "${hint}"
  elif source=$(find_swap_at_boot); then
    warn_about_next_start "${source} enables swap at the next boot, which would prevent kubelet from starting" \
      "Remove that entry, then run: ${SUDO}systemctl daemon-reload"
  else
    pass_check_by_default swap "swap is disabled"
  fi
}

# Prints the file that activates swap at boot.
# Returns: 1 if there is none, or if a swap unit is masked, which is a common way to override /etc/fstab.
find_swap_at_boot() {
  local unit device type options
  for unit in /etc/systemd/system/{swap.target,*.swap}; do
    if [[ ${unit} -ef /dev/null ]]; then
      return 1
    fi
  done
  for unit in /etc/systemd/system/*.{wants,requires}/*.swap; do
    if [[ -f ${unit} ]]; then
      printf '%s' "${unit}"
      return 0
    fi
  done
  [[ -r /etc/fstab ]] || return 1
  while read -r device _ type options _ || [[ -n ${device} ]]; do
    if [[ ${device} != '#'* && ${type} == swap && ,${options}, != *,noauto,* ]]; then
      printf /etc/fstab
      return 0
    fi
  done < /etc/fstab
  return 1
}
