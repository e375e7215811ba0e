# shellcheck shell=bash
# The names of the two container images that a member needs: etcd and the Pod sandbox.

CACHED_ETCD_IMAGE='' # the result of get_etcd_image

# Gets the name of the etcd image that the Pod manifest will use. Unless the bundle pins the image, it depends on the
# patch release of the host's kubeadm.
# Arguments: result variable.
# Globals: sets CACHED_ETCD_IMAGE.
get_etcd_image() {
  local _result=$1 _config_file _kubeadm_images
  if [[ -z ${CACHED_ETCD_IMAGE} ]]; then
    CACHED_ETCD_IMAGE=${CONF[ETCD_IMAGE]}
    if [[ ${CONF[ETCD_IMAGE_EXACT]} == no ]] && has_command kubeadm; then
      get_payload_path "${CONF[KUBEADM_CONFIG]}" _config_file
      _kubeadm_images=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" kubeadm config images list \
        --config "${_config_file}" 2> /dev/null) || true
      if [[ ${_kubeadm_images} =~ ([^[:space:]]+/etcd:[^[:space:]]+) ]]; then
        CACHED_ETCD_IMAGE=${BASH_REMATCH[1]}
      fi
    fi
  fi
  printf -v "${_result}" '%s' "${CACHED_ETCD_IMAGE}"
}

# Prints the images that the installed etcd Pod needs for its next start, one per line.
list_pod_images() {
  printf '%s\n' "$(sandbox_image)"
  if [[ -f ${POD_MANIFEST} ]]; then
    manifest_image "${POD_MANIFEST}"
  fi
}
