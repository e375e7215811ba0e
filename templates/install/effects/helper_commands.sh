# shellcheck shell=bash
# Commands that run in a container or a mount namespace.

readonly HELPER_CONTAINER=bundlegen-etcd

# Runs a command in a temporary helper container.
# Arguments: the image; the network, none or host; a space-separated list of directories to bind-mount, each as DIR:rw
#   or DIR:ro; the command and its arguments.
run_in_image() {
  local image=$1 network=$2 mounts=$3 command=$4 mount
  local -a options=()
  shift 4
  if is_runtime crio; then
    for mount in ${mounts}; do
      options+=(--volume "${mount%:*}:${mount}")
    done
    # An SELinux label would deny the container access to the mounted directories.
    run_with_time_limit "${TRANSFER_TIME_LIMIT}" podman run --rm --name "${HELPER_CONTAINER}" --pull never \
      --network "${network}" --security-opt label=disable "${options[@]}" --entrypoint "${command}" "${image}" "$@"
  else
    for mount in ${mounts}; do
      options+=(--mount "type=bind,src=${mount%:*},dst=${mount%:*},options=rbind:${mount##*:}")
    done
    if [[ ${network} != none ]]; then
      options+=(--net-host)
    fi
    get_full_image_name "${image}" image
    kube_ctr --timeout "${TRANSFER_TIME_LIMIT}s" run --rm "${options[@]}" "${image}" \
      "${HELPER_CONTAINER}" "${command}" "$@"
  fi
}

# Stops and deletes the helper container, including one that a killed run left behind and that may still be writing.
remove_helper_container() {
  is_live_system || return 0
  remove_container "${HELPER_CONTAINER}"
}

# Stops and deletes the named container. Errors are ignored.
remove_container() {
  local name=$1
  if is_runtime crio; then
    # `rm` alone would allow ten seconds for a graceful stop, and it has no --time option before podman 4.0.
    timeout 30 podman kill "${name}" > /dev/null 2>&1 || true
    timeout 30 podman rm --force "${name}" > /dev/null 2>&1 || true
  else
    kube_ctr tasks delete --force "${name}" > /dev/null 2>&1 || true
    kube_ctr containers delete "${name}" > /dev/null 2>&1 || true
    # A run that was killed before the container was created leaves only its file system snapshot.
    kube_ctr snapshots remove "${name}" > /dev/null 2>&1 || true
  fi
}

# Runs `kubeadm init phase etcd local` so that it writes the static Pod manifest to PRIVATE_TMP_DIR/manifests.
# kubeadm writes to the directory that kubelet watches, so the private directory is mounted over it for kubeadm only.
# Arguments: kubelet's manifest directory; the kubeadm configuration file.
run_kubeadm() {
  local manifest_dir=$1 config_file=$2 output_dir=${PRIVATE_TMP_DIR:?}/manifests
  remove_if_present -rf "${output_dir}"
  mkdir -- "${output_dir}"
  # shellcheck disable=SC2016 # The inner shell expands these arguments.
  run_with_time_limit "${COMMAND_TIME_LIMIT}" unshare --mount --propagation private -- \
    bash -c 'mount --bind -- "$1" "$2" && exec kubeadm init phase etcd local --config "$3"' \
    kubeadm "${output_dir}" "${manifest_dir}" "${config_file}"
}
