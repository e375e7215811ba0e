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
    return
  fi
  for path in $(list_kubeadm_inputs); do
    copy_to_private_dir "${path}" || return 1
  done
  run_kubeadm 2>&1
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
