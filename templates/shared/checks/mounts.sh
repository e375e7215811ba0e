# shellcheck shell=bash
# The file systems that must be mounted before anything is installed or started.

# Prints the unmounted mount points at or above any place that the installer, the container runtime or etcd uses.
list_missing_host_mounts() {
  local path
  local -a paths=("${CA_FILE}" "${CONF[STATE_DIR]}/bundle" "${CONF[STATIC_POD_MANIFEST]}" "$(image_store_dir)")
  paths+=("${CONF[KUBELET_BINARY]}" /var/lib/kubelet /var/log/pods)
  for path in "${ENTRY_PATH[@]}" "${CONF[DATA_DIR]-}" "${LOCAL_WAL_DIR-}"; do
    if [[ ${path} == /* ]]; then
      paths+=("${path}")
    fi
  done
  list_missing_mounts "${paths[@]}"
}

# Fails the running check for each file system that is not mounted. Files that were written below its mount point,
# private keys among them, would stay on the wrong disk and be hidden after the next boot.
# Arguments: optionally, a mount point that another check has already reported.
report_missing_mounts() {
  local reported=${1-} mount_point
  is_live_system || return 0
  while read -r mount_point; do
    if [[ ${mount_point} != "${reported}" ]]; then
      fail_check "${mount_point} is listed in /etc/fstab but is not mounted" \
        "Remove it from /etc/fstab if it is no longer used, or mount it: ${SUDO}mount ${mount_point}"
    fi
  done < <(list_missing_host_mounts)
}

# Fails the running check if one of some programs lies on a file system that is mounted with noexec.
# Arguments: the paths of the programs.
# Returns: 1 if none does.
report_noexec_mount() {
  local path mount mount_point
  for path in "$@"; do
    # The kernel denies access to such a file, whatever its mode.
    [[ -f ${path} && ! -x ${path} ]] || continue
    mount=$(findmnt --noheadings --raw --output TARGET,OPTIONS --target "${path}" 2> /dev/null) || continue
    # If several file systems are mounted at the same place, the last one is visible.
    mount=${mount##*$'\n'}
    mount_point=${mount% *}
    if [[ ,${mount#* }, == *,noexec,* ]]; then
      PROBLEM_CODE=noexec PROBLEM_PATHS=${mount_point} fail_check \
        "${path} cannot run, because ${mount_point} is mounted with noexec" \
        "Remove that option from /etc/fstab, and run: ${SUDO}mount -o remount,exec ${mount_point}"
      return 0
    fi
  done
  return 1
}
