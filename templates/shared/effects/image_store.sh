# shellcheck shell=bash
# Removal of all containers and images from the containerd that a bundle provides.

# These two are in containerd's root directory.
readonly STORE_RESET_MARK=.bundlegen-reset DAMAGED_STORE_DIR=damaged

# Records that the image store is being replaced, and whether kubelet has to be started afterward.
# Arguments: the output of `systemctl is-active` for kubelet.
mark_store_reset() {
  require_effect runtime
  local kubelet_activity=$1 mark=${CONF[CONTAINERD_ROOT]}/${STORE_RESET_MARK}
  printf '%s' "${kubelet_activity}" > "${mark}" && flush_paths "${mark}" "${mark%/*}"
}

# Deletes the record that mark_store_reset wrote.
clear_store_reset_mark() {
  require_effect runtime
  rm -f -- "${CONF[CONTAINERD_ROOT]}/${STORE_RESET_MARK}"
}

# Stops containerd and kills its containers, without its help, and moves the image store aside. Stop kubelet first.
# Returns: 1 if a container survives or the store cannot be moved.
reset_image_store() {
  require_effect runtime
  local root=${CONF[CONTAINERD_ROOT]} container mount_point path
  local -a runc=("${BINARY_DIR}/runc" --root /run/containerd/runc/k8s.io)
  control_unit containerd.service stop || return 1
  for container in $("${runc[@]}" list --quiet 2> /dev/null || true); do
    run_with_time_limit "${COMMAND_TIME_LIMIT}" "${runc[@]}" delete --force "${container}" || return 1
  done
  # The shims outlive containerd in its cgroup.
  control_unit containerd.service kill --signal=KILL || true
  # The failed starts of a damaged containerd would count against systemd's limit for the next one.
  control_unit containerd.service reset-failed || true
  while read -r _ mount_point _; do
    if [[ ${mount_point} == @(/run/containerd|"${root}")/* ]]; then
      umount --lazy -- "${mount_point}" 2> /dev/null || true
    fi
  done <<< "$(< /proc/self/mounts)"
  clear_runtime_state_dir /run/containerd || return 1
  mkdir -p -- "${root}/${DAMAGED_STORE_DIR}" || return 1
  for path in "${root}"/io.containerd.*; do
    if [[ -e ${path} ]]; then
      rm -rf --one-file-system -- "${root:?}/${DAMAGED_STORE_DIR}/${path##*/}" || return 1
      mv -T -- "${path}" "${root}/${DAMAGED_STORE_DIR}/${path##*/}" || return 1
    fi
  done
  flush_paths "${root}" && clear_import_mark
}
