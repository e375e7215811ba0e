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
  pass_check_by_default kubelet-files "the kubelet configuration names no missing resolv.conf or TLS file"
}

# Checks that swap is disabled, unless kubelet is configured to tolerate it.
check_swap() {
  local source hint="Remove swap from /etc/fstab and run: ${SUDO}swapoff -a"
  hint+=$'\n'"To keep swap, set \`failSwapOn: false\` in ${KUBELET_SETTINGS_PLACE}."
  if is_swap_tolerated; then
    pass_check_by_default swap "kubelet is configured to tolerate swap"
  elif is_swap_active; then
    fail_check "swap is enabled, so kubelet would refuse to start" "${hint}"
  elif source=$(find_swap_at_boot); then
    warn_about_next_start "${source} enables swap at the next boot, which would prevent kubelet from starting" \
      "$(print_swap_removal_hint "${source}")"
  elif source=$(find_swapon_at_boot); then
    record_not_checked swap "swap is disabled now, but ${source} may enable it at boot" \
      "Remove swapon from ${source}."
  else
    pass_check_by_default swap "swap is disabled"
  fi
}

# Prints how to keep swap off at boot.
# Arguments: the result of find_swap_at_boot.
print_swap_removal_hint() {
  local source=$1
  case ${source} in
    /etc/fstab) printf 'Remove that entry, then run: %s' "${SUDO}systemctl daemon-reload" ;;
    *.conf) printf 'Turn it off: %s' "${SUDO}systemctl mask dev-zram0.swap" ;;
    # `mask` fails for a unit whose file is in /etc, and `disable` does not remove the links of a package.
    /etc/*) printf 'Turn it off: %ssystemctl disable %q' "${SUDO}" "${source##*/}" ;;
    *) printf 'Turn it off: %ssystemctl mask %q' "${SUDO}" "${source##*/}" ;;
  esac
}
