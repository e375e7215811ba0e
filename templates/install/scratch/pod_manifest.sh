# shellcheck shell=bash
# Generation of the static Pod manifest in the private directory, where kubelet does not see it.

readonly KUBERNETES_DIR=/etc/kubernetes

# Prints the path at which generate_pod_manifest writes the manifest. Call create_private_dir first.
generated_manifest_path() {
  printf '%s%s' "${PRIVATE_TMP_DIR:?}" "${POD_MANIFEST}"
}

# Writes the bootstrap manifest to the private directory.
# Outputs: kubeadm's messages, if kubeadm is used.
generate_pod_manifest() {
  local path
  rm -rf -- "${PRIVATE_TMP_DIR:?}${KUBERNETES_DIR}"
  if [[ ${CONF[MANIFEST_MODE]} == rendered ]]; then
    copy_to_private_dir "${POD_MANIFEST}"
    return "$?"
  fi
  for path in $(list_kubeadm_inputs); do
    copy_to_private_dir "${path}" || return 1
  done
  if is_kubeadm_too_new; then
    write_private_file "${CONF[KUBEADM_CONFIG]#/}" print_config_for_newer_kubeadm || return 1
  fi
  run_kubeadm 2>&1
}

# Prints the bundle's kubeadm configuration with the Kubernetes version of the installed kubeadm.
# The version also selects kubeadm's default etcd, so the image tag is pinned to the bundle's.
print_config_for_newer_kubeadm() {
  local config version minor
  get_payload_path "${CONF[KUBEADM_CONFIG]}" config
  kubeadm_version version
  read_minor_version "${version}" minor
  awk -v version="v1.${minor}.0" -v tag="${CONF[ETCD_IMAGE]##*:}" '
    /^kubernetesVersion: / { print "kubernetesVersion: " version; next }
    /^    imageTag: / { next }
    { print }
    /^  local:$/ { print "    imageTag: \"" tag "\"" }' "${config}"
}

# Copies a file of the bundle to its destination path below the private directory.
copy_to_private_dir() {
  local path=$1 source
  get_payload_path "${path}" source
  write_private_file "${path#/}" cat -- "${source}"
}

# Runs `kubeadm init phase etcd local` with the private copy of /etc/kubernetes mounted over the real one. kubeadm thus
# reads only this bundle's inputs, even before they are installed, and cannot write to kubelet's manifest directory.
run_kubeadm() {
  # shellcheck disable=SC2016 # The inner shell expands these arguments.
  run_with_time_limit "${COMMAND_TIME_LIMIT}" unshare --mount --propagation private -- \
    bash -c 'mount --bind -- "$1" "$2" && exec kubeadm init phase etcd local --config "$3"' \
    kubeadm "${PRIVATE_TMP_DIR}${KUBERNETES_DIR}" "${KUBERNETES_DIR}" "${CONF[KUBEADM_CONFIG]}"
}
