# shellcheck shell=bash
# Preflight checks of the etcd data directory: which member the data belongs to, and whether any of it is missing.

# File system types that are volatile or remote.
readonly UNSAFE_FILESYSTEM_PATTERN='(tmpfs|ramfs|nfs|cifs|smb3|9p|ceph|glusterfs|fuse[.])'

# Checks that etcd can safely use the data directory: it is mounted, and holds this member's data or none at all.
# Warns if other users can access the directory, or if its file system is volatile or remote.
# Globals: sets STARTING_DATA and SET_ASIDE_DIRS, which later checks and steps use.
check_data_dir() {
  local data_dir=${CONF[DATA_DIR]} hint mount_point
  select_starting_data
  if [[ ! -d ${ROOT}${data_dir} && (-e ${ROOT}${data_dir} || -L ${ROOT}${data_dir}) ]]; then
    fail_check "${data_dir} is not a directory, or is a broken symbolic link" \
      "If it is a link, mount the file system that it points to. Otherwise, move it elsewhere."
  elif [[ ${STARTING_DATA} == lost ]]; then
    fail_check "$(describe_data_loss)" "$(print_data_loss_hint)"
  elif [[ ${STARTING_DATA} == diverged ]]; then
    PROBLEM_CODE=diverged fail_check "the data in ${data_dir} differs from that of other members" "$(print_rejoin_hint)"
  elif is_live_system && has_missing_mount "${data_dir}"; then
    fail_check "${MISSING_MOUNT} is listed in /etc/fstab but is not mounted" \
      "Remove it from /etc/fstab, or mount it: ${SUDO}mount ${MISSING_MOUNT}"
  elif { has_task_property moves-data || ! has_wal; } && mount_point=$(find_mount_in_data "${CONF[WAL_DIR]}"); then
    fail_check "${mount_point} is a mount point, so it cannot be moved aside" "$(print_unmount_hint "${mount_point}")"
  elif [[ ${STARTING_DATA} == foreign ]] && is_enrolling; then
    # Only the bundle knows the cluster token, which tells this member's data from another's.
    warn_check "${data_dir} holds etcd data, which the bundle refuses unless it is this member's own" \
      "If it is from another cluster and no longer needed, move it elsewhere."
  elif [[ ${STARTING_DATA} == foreign ]]; then
    if is_same_member_installed; then
      hint="Uninstall that member first: ${INSTALLED_COMMAND} uninstall"
    elif is_same_host_installed || [[ -n $(list_etcd_pids) ]]; then
      hint="Leave it in place, because this host's etcd uses it."
      hint+=$'\n'"$(print_diagnose_hint 'Unless another error explains this')"
    else
      hint="If that data is no longer needed, move it elsewhere."
    fi
    fail_check "${data_dir} holds another etcd member's data${FOREIGN_WAL_REASON:+: ${FOREIGN_WAL_REASON}}" \
      "${hint}"
  elif [[ ${STARTING_DATA} == stranded ]]; then
    fail_check "this member must not start without its data, which is in ${SET_ASIDE_DIRS[*]}" \
      "Move the newest copy back to its original location, and move any other copies elsewhere."
  elif [[ ${STARTING_DATA} == spent ]]; then
    fail_check "this member has already served after change ${CONF[CHANGE]}, and that data is gone" \
      "$(print_steps_to_repeat_restore)"
  elif warn_about_unsafe_data_dir; then
    return 0
  elif [[ ${STARTING_DATA} == other-restore ]]; then
    record_blocked_by data-dir snapshot
  elif [[ ${STARTING_DATA} == move-back ]]; then
    pass_check_by_default data-dir "this member's data in ${SET_ASIDE_DIRS[*]} will be moved back to ${data_dir}"
  elif has_wal; then
    pass_check_by_default data-dir "${data_dir} holds this member's data"
  else
    pass_check_by_default data-dir "${data_dir} is available for a new member"
  fi
}

# Warns if other users can access the data directory, or if its file system is volatile or remote.
# Returns: 1 if there is nothing to warn about.
warn_about_unsafe_data_dir() {
  local data_dir=${CONF[DATA_DIR]} mode types='' hint="Mount a local disk there, or choose another etcd.dataDir."
  if is_live_system; then
    types=$(list_data_filesystem_types)
  fi
  if [[ ${types} =~ tmpfs|ramfs ]]; then
    warn_about_next_start "${data_dir} is on a file system (${BASH_REMATCH[0]}) that is unsafe for etcd data" "${hint}"
  elif [[ -e ${ROOT}${data_dir} ]] && mode=$(stat -L -c %a -- "${ROOT}${data_dir}" 2> /dev/null) \
    && [[ ${mode} != *00 ]]; then
    warn_check "${data_dir} is accessible to other users (mode 0${mode})" \
      "Restrict access: ${SUDO}chmod 0700 ${data_dir}"
  elif [[ ${types} =~ ${UNSAFE_FILESYSTEM_PATTERN} ]]; then
    warn_check "${data_dir} is on a file system (${BASH_REMATCH[1]}) that is unsafe for etcd data" "${hint}"
  else
    return 1
  fi
}

# Prints a mount point in the member's data. Moving the data aside would fail, or take that file system along.
# Arguments: a separate WAL directory to include, or an empty string.
# Returns: 1 if there is none.
find_mount_in_data() {
  local wal_dir=$1 dir
  for dir in "${CONF[DATA_DIR]}"/member{/wal,/snap,} ${wal_dir:+"${wal_dir}"}; do
    if is_mounted "${ROOT}${dir}"; then
      printf '%s' "${dir}"
      return 0
    fi
  done
  return 1
}

# Prints how to replace a mount point in the member's data with a copy of its files.
# Arguments: the mount point.
print_unmount_hint() {
  local dir=$1 commands
  commands="cp -a ${dir} ${dir}.new && umount ${dir} && rmdir ${dir} && mv ${dir}.new ${dir}"
  commands=$(print_as_root "${commands}")
  if is_same_host_installed || [[ -n $(list_etcd_pids) ]]; then
    commands="$(print_verb_command stop --local) && ${commands} && ${SUDO}systemctl start kubelet"
  fi
  printf 'Remove it from /etc/fstab, then move its files to the disk that holds %s: %s' \
    "${CONF[DATA_DIR]}" "${commands}"
}

# Exits if the member's data cannot be moved aside because it contains a mount point.
require_movable_data() {
  local mount_point
  if mount_point=$(find_mount_in_data ''); then
    refuse "${mount_point} is a mount point, so it cannot be moved aside" "$(print_unmount_hint "${mount_point}")"
  fi
}

# Prints findmnt columns for the file system that contains a directory, or will contain it once it is created.
# Arguments: the directory; a comma-separated list of findmnt columns.
# Outputs: one line, or nothing if findmnt fails.
get_mount_info() {
  local directory=$1 column_list=$2 existing_dir mounts
  find_nearest_existing_dir "${directory}" existing_dir
  mounts=$(exec findmnt --noheadings --output "${column_list}" --target "${existing_dir}" 2> /dev/null) || return 0
  # If several file systems are mounted at the same place, the last one is visible.
  printf '%s\n' "${mounts##*$'\n'}"
}

# Prints the file system types of the data directory and of a separate WAL directory, one per line.
list_data_filesystem_types() {
  get_mount_info "${CONF[DATA_DIR]}" FSTYPE
  if [[ -n ${CONF[WAL_DIR]} ]]; then
    get_mount_info "${CONF[WAL_DIR]}" FSTYPE
  fi
}

# Checks that the member has a WAL, for tasks that change an existing member.
check_member_data() {
  if ! has_wal; then
    fail_check "this bundle changes an existing member, but there is no WAL in ${LOCAL_WAL_DIR}" \
      "$(print_data_loss_hint)"
  fi
  pass_check_by_default member-data "found the member's WAL in ${LOCAL_WAL_DIR}"
}
