# shellcheck shell=bash
# Preflight checks of the etcd data directory: which member the data belongs to, and whether any of it is missing.

readonly REMOTE_FILESYSTEM_PATTERN='(nfs|cifs|smb3|9p|ceph|glusterfs|fuse[.])'
readonly LOCAL_DISK_HINT='Mount a local disk there, or choose another etcd.dataDir.'

# Checks that a new member's data directory and WAL are not in memory, as on tmpfs or zram, where a reboot would lose
# them. A member that has already run there only gets a warning from the data-dir check, so that it can be repaired.
check_volatile_data() {
  local problem
  if ! problem=$(describe_volatile_data); then
    pass_check_by_default volatile-data "${CONF[DATA_DIR]} is not in memory"
  elif has_wal || has_interrupted_transaction \
    || { [[ -f ${HOST_STATE_DIR}/member ]] && is_same_setting_installed DATA_DIR; }; then
    record_not_applicable volatile-data "this host's member has already run in ${CONF[DATA_DIR]}"
  else
    fail_check "${problem}" \
      "${LOCAL_DISK_HINT}"$'\n'"To accept that loss, run: $(print_bundle_command --ignore volatile-data)"
  fi
}

# Prints that the data directory or a separate WAL directory is in memory.
# Returns: 1 if neither is.
describe_volatile_data() {
  local dir storage
  for dir in "${CONF[DATA_DIR]}" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    if storage=$(find_memory_storage "${dir}"); then
      printf '%s is in memory (%s), so a reboot would lose the data of this member' "${dir}" "${storage}"
      return 0
    fi
  done
  return 1
}

# Prints the type of the file system, or the device, that keeps the given directory in memory.
# Returns: 1 if there is no sign of that.
find_memory_storage() {
  local dir=$1 type source options
  read -r type source options <<< "$(get_mount_info "${dir}" FSTYPE,SOURCE,OPTIONS)"
  # A live system writes to the upper directory of an overlay. In a container, that path is out of sight.
  if [[ ${type} == overlay && ,${options} =~ ,upperdir=([^,]+) && -d ${BASH_REMATCH[1]} ]]; then
    read -r type source <<< "$(get_mount_info "${BASH_REMATCH[1]}" FSTYPE,SOURCE)"
  fi
  if [[ ${type} == @(tmpfs|ramfs|rootfs|devtmpfs) ]]; then
    printf '%s' "${type}"
  elif [[ ${source} == /dev/?(z)ram[0-9]* ]]; then
    printf '%s' "${source}"
  else
    return 1
  fi
}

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
  local data_dir=${CONF[DATA_DIR]} mode problem
  if is_live_system && ! has_check_problem volatile-data && problem=$(describe_volatile_data); then
    warn_about_next_start "${problem}" "${LOCAL_DISK_HINT}"
  elif [[ -e ${ROOT}${data_dir} ]] && mode=$(stat -L -c %a -- "${ROOT}${data_dir}" 2> /dev/null) \
    && [[ ${mode} != *00 ]]; then
    warn_check "${data_dir} is accessible to other users (mode 0${mode})" \
      "Restrict access: ${SUDO}chmod 0700 ${data_dir}"
  elif is_live_system && [[ $(list_data_filesystem_types) =~ ${REMOTE_FILESYSTEM_PATTERN} ]]; then
    warn_check "${data_dir} is on a file system (${BASH_REMATCH[1]}) that is unsafe for etcd data" \
      "${LOCAL_DISK_HINT}"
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

# Checks that the member has a WAL, for tasks that change an existing member. New certificates also need its vote.
check_member_data() {
  if ! has_wal; then
    fail_check "this bundle changes an existing member, but there is no WAL in ${LOCAL_WAL_DIR}" \
      "$(print_data_loss_hint)"
  fi
  report_unproven_vote
  pass_check_by_default member-data "found the member's WAL in ${LOCAL_WAL_DIR}"
}
