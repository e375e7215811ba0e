# shellcheck shell=bash
# The health versions of preflight checks whose result depends on the change being installed. See checks/table.sh.

# Records the "boot" verdict: whether the images, the runtime, the data disk and the address would survive a reboot.
report_boot() {
  check_kept_images
  # The data-dir check reports the data disk.
  has_missing_mount "${CONF[DATA_DIR]}" || has_missing_mount "${LOCAL_WAL_DIR}" || true
  FAILURE_VERDICT=${NEXT_START_VERDICT} report_missing_mounts "${MISSING_MOUNT}"
  report_configured_mounts
  check_boot
}

# Records the "destinations" verdict if the "files" check has found a problem: whether a bundle could repair that.
report_destinations() {
  if has_check_problem files; then
    check_destinations
  fi
}

# Records the "clock" verdict. The "expiry" check covers a clock that is ahead.
report_clock() {
  local now
  get_epoch_seconds now
  if ((now < CONF[NOT_BEFORE])); then
    check_clock
  fi
  pass_check_by_default clock "the system time is $(iso_time "${now}")"
}

# Records the "ports" verdict. No other process can take the ports while etcd and kubelet are running.
report_ports() {
  if has_check_problem container || has_check_problem kubelet; then
    check_ports
  fi
  pass_check_by_default ports "etcd and kubelet are running, so there is no port conflict"
}

# Records the "leftovers" verdict: whether another file in the manifest directory also defines the etcd Pod.
# kubelet reads every file there whose name does not start with a dot, so it may run a backup copy instead.
report_duplicate_manifests() {
  local path content duplicates='' pattern=$'\n'"  name: [\"']?etcd[\"']?"$'\n'
  for path in "${POD_MANIFEST%/*}"/*; do
    [[ -f ${path} && ${path} != "${POD_MANIFEST}" ]] || continue
    read_text "${path}" content
    if [[ ${content} =~ ${pattern} ]]; then
      printf -v duplicates '%s %q' "${duplicates}" "${path}"
    fi
  done
  if [[ -n ${duplicates} ]]; then
    fail_check "kubelet may start etcd from these files instead of ${POD_MANIFEST}:${duplicates}" \
      "Move them out of the manifest directory, on one host at a time: mv --backup=numbered${duplicates} /root/"
  fi
  pass_check_by_default leftovers "no other manifest defines the etcd Pod"
}

# Prints the remedy for a data disk that is read-only or reports I/O errors.
print_failed_disk_hint() {
  printf 'Check the mount options (findmnt -T %s) and the attributes of all files (lsattr -aR %s).\n' \
    "${CONF[DATA_DIR]}" "${CONF[DATA_DIR]}"
  printf 'An I/O error can make a file system read-only. To look for one: journalctl -k -p err -n 50\n'
  printf 'After such an error, stop kubelet, and repair the file system. If the disk has failed, copy'
  printf ' %s to a new disk with cp -a, as far as it can be read, and mount that disk in its place.' "${CONF[DATA_DIR]}"
}

# Prints a part of the member's data that is a symbolic link to a place outside the data directory.
# Returns: 1 if there is none.
find_link_out_of_data_dir() {
  local path
  for path in "${CONF[DATA_DIR]}"/member{,/wal,/snap,/snap/db}; do
    if [[ -L ${path} && ${path} != "${CONF[WAL_DIR]}" ]] \
      && [[ $(readlink -m -- "${path}") != "$(readlink -m -- "${CONF[DATA_DIR]}")"/* ]]; then
      printf '%s' "${path}"
      return 0
    fi
  done
  return 1
}

# Records the "data-dir" verdict: whether the data directory is mounted, writable, private and on a local disk, and
# has no symbolic link that leads out of it.
report_data_dir() {
  local directory link
  for directory in "${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}"; do
    if has_missing_mount "${directory}"; then
      warn_about_next_start "${MISSING_MOUNT} is listed in /etc/fstab but is not mounted" \
        "If that disk holds this member's data, mount it: mount ${MISSING_MOUNT}
Otherwise, remove it from /etc/fstab, because it would hide ${directory} after a reboot."
      return 0
    elif [[ -d ${directory} && ! -w ${directory} ]]; then
      PROBLEM_CODE=unusable-data-dir fail_check "${directory} is read-only, so etcd cannot write its data" \
        "$(print_failed_disk_hint)"
      return 0
    fi
  done
  if link=$(find_link_out_of_data_dir); then
    PROBLEM_CODE=unusable-data-dir fail_check \
      "${link} is a symbolic link that etcd cannot follow, because its container has only ${CONF[DATA_DIR]}" \
      "Stop kubelet, and replace the link with the files that it points to: $(readlink -m -- "${link}")"
    return 0
  fi
  if directory=$(find_mount_in_data ''); then
    warn_check "${directory} is a mount point, so a restore or a rejoin cannot move the data aside" \
      "$(print_unmount_hint "${directory}")"
  else
    warn_about_unsafe_data_dir || true
  fi
  pass_check_by_default data-dir "no problems found with ${CONF[DATA_DIR]}"
}

# Records the "data-mount" verdict: whether the Pod manifest keeps etcd's data in the specified directory.
report_data_mount() {
  local data_dir
  if ! has_check_problem files; then
    pass_check_by_default data-mount "the Pod manifest is unmodified"
  elif data_dir=$(find_relocated_data_dir); then
    warn_about_next_start \
      "${POD_MANIFEST} keeps etcd's data in ${data_dir}, but the specification says ${CONF[DATA_DIR]}" \
      "$(print_relocated_data_hint "${data_dir}")"
  fi
  pass_check_by_default data-mount "no Pod manifest points etcd to a data directory other than ${CONF[DATA_DIR]}"
}
