# shellcheck shell=bash
# The check of a member's kubeadm.

# Checks that kubeadm has a suitable version and accepts the bundle's configuration, if kubeadm generates the manifest.
# Its minor version must be that of kubernetesVersion or the next. For an existing cluster of Kubernetes 1.31 or later,
# a newer kubeadm causes only a warning, if it accepts the configuration and supports the etcd version.
check_kubeadm() {
  local version installed_minor=0 bundle_minor output
  if [[ ${CONF[MANIFEST_MODE]} != kubeadm ]]; then
    record_not_applicable kubeadm "the bundle contains the Pod manifest"
    return 0
  fi
  kubeadm_version version
  if report_version_timeout kubeadm kubeadm; then
    return 0
  fi
  read_minor_version "${CONF[KUBERNETES_VERSION]}" bundle_minor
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
  elif ((installed_minor >= 28)) && ! output=$(validate_kubeadm_config); then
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
