# shellcheck shell=bash
# Checks of kubeadm, kubelet and the images that they need.

# Checks that kubeadm is installed, supports the bundle's Kubernetes version, and accepts its configuration.
check_kubeadm() {
  local installed_version installed_minor target_minor config_file validation=''
  local install_hint="Install kubeadm ${CONF[KUBERNETES_VERSION]}."
  local config_hint="Correct controlPlane.clusterConfiguration in the specification and build again."
  read_minor_version "${CONF[KUBERNETES_VERSION]}" target_minor
  if ! has_command kubeadm; then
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
  elif ((installed_minor < 28)); then
    record_verdict kubeadm ok "kubeadm ${installed_version} is installed, but cannot validate a configuration"
  else
    record_verdict kubeadm ok "kubeadm ${installed_version}"
  fi
}

# Checks that kubelet is installed and that its minor version is not newer than the API server's.
check_kubelet() {
  local version_output installed_minor target_minor hint="Install kubelet ${CONF[KUBERNETES_VERSION]}."
  read_minor_version "${CONF[KUBERNETES_VERSION]}" target_minor
  kubelet_version version_output
  if report_noexec_mount "${CONF[KUBELET_BINARY]}" || report_version_timeout kubelet "${CONF[KUBELET_BINARY]}"; then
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

# Warns about the images that kubeadm would have to pull to set up or upgrade this control plane, because neither the
# runtime nor the bundle has them.
check_images() {
  local config_file
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config_file
  if is_control_plane && ! is_upgrade_due; then
    record_not_applicable images "this host is already a control plane, and keeps its version"
  elif has_check_problem kubeadm; then
    record_blocked_by images kubeadm
  else
    report_missing_images "${config_file}"
  fi
}

# Records whether the images that the installed kubeadm names for a configuration, and the runtime's own sandbox image,
# are available.
# Arguments:
#   The configuration file.
report_missing_images() {
  local config_file=$1 images image missing_images='' status hint='' sandbox=''
  if ! images=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config images list --config "${config_file}" \
    2> /dev/null); then
    record_not_checked images "kubeadm cannot list the images" "To see why, run: ${SUDO}kubeadm config images list"
    return 0
  fi
  if has_runtime_settings; then
    sandbox=$(sandbox_image)
  fi
  if [[ $'\n'${images}$'\n' != *$'\n'"${sandbox}"$'\n'* ]]; then
    images+=" ${sandbox}"
  fi
  for image in ${images}; do
    if has_bundled_image "${image}"; then
      continue
    fi
    status=0
    confirm_runtime_image "${image}" || status=$?
    # Status 1 means that the image is absent. A higher status means that the runtime could not be queried.
    if ((status == 1)); then
      missing_images+=" ${image}"
    elif ((status != 0)); then
      record_unlisted_by_runtime images
      return 0
    fi
  done
  if [[ -n ${missing_images} ]]; then
    if [[ "${missing_images} " == *" ${sandbox} "* ]]; then
      hint=$(print_other_sandbox_image_hint "${sandbox}")
    fi
    hint+="${hint:+$'\n'}kubeadm will pull them. If no registry is reachable, add them to \`images\`"
    hint+=" in the specification and build again, or import them: $(import_command)"
    warn_check "the container runtime does not have these images:${missing_images}" "${hint}"
  elif ! has_runtime_settings; then
    record_unknown_runtime_settings images
  fi
  pass_check_by_default images "the images are present or included in this bundle"
}
