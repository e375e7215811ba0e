# shellcheck shell=bash
# Generation of the static Pod manifest in the private directory.

# Writes the bootstrap manifest to PRIVATE_TMP_DIR/manifests, where kubelet does not see it.
# Outputs: kubeadm's messages, if kubeadm is used.
generate_pod_manifest() {
  local source
  if [[ ${CONF[MANIFEST_MODE]} == rendered ]]; then
    get_payload_path "${POD_MANIFEST}" source
    write_private_file "manifests/${POD_MANIFEST##*/}" cat -- "${source}"
  else
    get_payload_path "${CONF[KUBEADM_CONFIG]}" source
    run_kubeadm "${POD_MANIFEST%/*}" "${source}" 2>&1
  fi
}

# Runs `kubeadm init phase etcd local` so that it writes the static Pod manifest to PRIVATE_TMP_DIR/manifests.
# kubeadm writes to the directory that kubelet watches, so the private directory is mounted over it for kubeadm only.
# Arguments: kubelet's manifest directory; the kubeadm configuration file.
run_kubeadm() {
  local manifest_dir=$1 config_file=$2 output_dir=${PRIVATE_TMP_DIR:?}/manifests
  rm -rf -- "${output_dir}"
  mkdir -- "${output_dir}"
  # shellcheck disable=SC2016 # The inner shell expands these arguments.
  run_with_time_limit "${COMMAND_TIME_LIMIT}" unshare --mount --propagation private -- \
    bash -c 'mount --bind -- "$1" "$2" && exec kubeadm init phase etcd local --config "$3"' \
    kubeadm "${output_dir}" "${manifest_dir}" "${config_file}"
}
