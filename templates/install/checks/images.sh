# shellcheck shell=bash
# Checks of the images that the etcd Pod needs.

# Records, for the current check, whether an image is in the container runtime or in the bundle.
# Arguments: the image; a clause for messages that says what needs it, such as "the etcd Pod needs".
check_image() {
  local image=$1 purpose=$2 lookup_status=0
  if [[ ${HAS_RUNTIME_TIMED_OUT} == yes ]]; then
    lookup_status=2
  else
    confirm_runtime_image "${image}" || lookup_status=$?
  fi
  if ((lookup_status == 0)); then
    pass_check_by_default "${CURRENT_CHECK}" "the container runtime has ${image}"
  elif has_bundled_image "${image}"; then
    pass_check_by_default "${CURRENT_CHECK}" "${image} is included in this bundle"
  elif ((lookup_status == 1)) && has_managed_binaries && [[ ! -e ${CONTAINERD_UNIT} ]]; then
    fail_check "this bundle does not include ${image}, which ${purpose}" \
      "Add it to \`images\` in the specification and rebuild. To download it: bundlegen downloads cluster.yaml"
  elif ((lookup_status == 1)); then
    fail_check "the container runtime does not have ${image}, which ${purpose}" "$(print_missing_image_hint "${image}")"
  elif ! has_check_problem runtime; then
    warn_not_checked "${CURRENT_CHECK}" \
      "cannot determine whether the container runtime has ${image}, which ${purpose}" \
      "This check needs crictl or $(get_image_tool), and a working runtime. Check manually that the image is present."
  else
    record_blocked_by "${CURRENT_CHECK}" runtime
  fi
}

# Prints the remedies for a missing image. Those that need no other file come first, because of air gaps.
# Arguments: the image.
print_missing_image_hint() {
  local image=$1 other_image
  if [[ ${CURRENT_CHECK} == sandbox-image ]]; then
    print_other_sandbox_image_hint "${image}"
  elif [[ ${CONF[OPERATION]} == create ]] && ! has_wal && other_image=$(find_similar_image "${image}"); then
    printf 'To use %s instead, which is available here, set these under etcd in cluster.yaml, and build again:\n' \
      "${other_image}"
    printf '  imageRepository: %s\n  imageTag: "%s"\n' "${other_image%/*}" "${other_image##*:}"
  fi
  printf 'To get the missing image, add it to %s and rebuild, import it with %s, or pull it: %s' \
    "\`images\`" "\`$(import_command)\`" "$(pull_command "${image}")"
}

# Checks that the etcd image is in the container runtime or in the bundle.
check_images() {
  local image kubeadm_output=''
  get_etcd_image image
  if [[ ${CONF[ETCD_IMAGE_EXACT]} == no ]] && kubeadm_version kubeadm_output && [[ -z ${kubeadm_output} ]]; then
    record_not_checked images "kubeadm chooses the etcd image, but does not run" "Install or repair kubeadm."
    return 0
  fi
  check_image "${image}" "the etcd Pod needs"
}

# Checks that the runtime's sandbox (pause) image is in the container runtime or in the bundle.
check_sandbox_image() {
  local image
  if ! has_runtime_settings; then
    record_unknown_runtime_settings sandbox-image
    return 0
  fi
  image=$(sandbox_image)
  if [[ -n ${image} ]]; then
    check_image "${image}" "every Pod needs as its sandbox"
  else
    record_not_checked sandbox-image "the container runtime's configuration names no sandbox image" \
      "Name one in that configuration."
  fi
}
