# shellcheck shell=bash
# Checks of the images that the etcd Pod needs.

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
