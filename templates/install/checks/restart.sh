# shellcheck shell=bash
# Checks of the disk space, data and manifests that etcd needs for its next start. bundlegen-health reports their
# results, and the gate refuses to stop etcd if one fails.

readonly WAL_SEGMENT_KIB=65536   # etcd exits if it cannot allocate its next WAL file.
readonly DISK_RESERVE_KIB=262144 # The free space to keep on a data disk, beyond a second copy of the database.
readonly SYSTEM_RESERVE_KIB=16384
readonly RUN_RESERVE_KIB=64
readonly INODE_RESERVE=100

# Verdict "disk": Checks whether etcd, kubelet and the container runtime have enough free space and inodes. It fails if
# less than 64 MiB is free for etcd's data or WAL, or if /run is full. It warns if the free space is less than the size
# of the database plus 256 MiB, or if the disk is over 80% full and too small for the database to reach its quota. Only
# the first problem is reported, because the directories usually share a file system.
# Globals: METRIC_VALUES
report_disk_space() {
  local path role existing_dir index size_kib free_kib inodes free_inodes used_kib quota problem hint data_free_mib=0
  local -a columns df_lines existing_dirs=()
  local -a paths=("${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}" /var/lib/kubelet "$(image_store_dir)" "${POD_LOGS}" /run)
  # What each of those paths is for, which decides how much space it needs.
  local -a roles=(data wal system system system run)
  for path in "${paths[@]}"; do
    find_nearest_existing_dir "${path}" existing_dir
    existing_dirs+=("${existing_dir}")
  done
  mapfile -t df_lines < <(df --block-size=1K --output=size,avail,itotal,iavail -- "${existing_dirs[@]}" 2> /dev/null)
  # The first line is a header.
  if ((${#df_lines[@]} != ${#paths[@]} + 1)); then
    warn_not_checked disk "cannot determine the free disk space" \
      "Check the file systems: ${SUDO}df -h ${existing_dirs[*]}"
    return 0
  fi
  parse_number used_kib "$(database_kib)" || true
  parse_number quota "$(read_quota)" || true

  for index in "${!paths[@]}"; do
    path=${paths[index]} role=${roles[index]}
    read -r -a columns <<< "${df_lines[index + 1]}"
    parse_number size_kib "${columns[0]-}" || continue
    parse_number free_kib "${columns[1]-}" || continue
    # File systems that allocate inodes on demand report none.
    parse_number inodes "${columns[2]-}" || true
    parse_number free_inodes "${columns[3]-}" || true
    if [[ ${role} == data ]]; then
      data_free_mib=$((free_kib / 1024))
      METRIC_VALUES[data_disk_free_bytes]=$((free_kib * 1024))
    fi
    problem="only $((free_kib / 1024)) MiB is free for ${path}"
    hint="Free up space or enlarge the file system. Never delete files in ${CONF[DATA_DIR]}/member or ${LOCAL_WAL_DIR}."
    hint+=$'\n'"To find large files: ${SUDO}du -axh \"\$(stat -c %m ${existing_dirs[index]})\" | sort -h | tail -n 20"
    if [[ ${role} == @(data|wal) ]] && ((free_kib < WAL_SEGMENT_KIB)); then
      PROBLEM_CODE=disk-full fail_check \
        "the disk is full: ${problem}, and etcd exits if it cannot allocate 64 MiB" "${hint}"
    elif [[ ${role} == run ]] && ((free_kib < RUN_RESERVE_KIB)); then
      PROBLEM_CODE=disk-full fail_check \
        "${problem}, which systemd and the container runtime need to start anything" "${hint}"
    elif ((inodes > 0 && free_inodes < INODE_RESERVE)); then
      hint="Delete unneeded files on that file system, but not in ${CONF[DATA_DIR]}/member or ${LOCAL_WAL_DIR}."
      hint+=$'\n'"To find them: ${SUDO}du --inodes -x \$(stat -c %m ${path}) | sort -n | tail"
      warn_about_next_start "only ${free_inodes} inodes are free for ${path}" "${hint}"
    elif ((free_kib < SYSTEM_RESERVE_KIB)); then
      warn_about_next_start "${problem}, so kubelet may be unable to restart etcd" "${hint}"
    elif [[ ${role} == data ]] && ((free_kib < DISK_RESERVE_KIB + used_kib)); then
      warn_check "${problem}, which is too little for etcd to defragment or receive its database" "${hint}"
    elif [[ ${role} == data ]] && ((free_kib < size_kib / 5 && free_kib < quota / 1024 - used_kib)); then
      warn_check "${problem}, so the disk would be full before the database reaches its quota" "${hint}"
    else
      continue
    fi
    return 0
  done
  pass_check_by_default disk "${data_free_mib} MiB is free for ${CONF[DATA_DIR]}"
}

# Verdict "data": Checks whether the WAL exists and belongs to the recorded member, and whether the running etcd uses
# the database and the WAL that are on disk.
# Globals: METRIC_VALUES
health_data() {
  local reason replaced_file hint=''
  METRIC_VALUES[data_replaced]=0
  if replaced_file=$(find_lastingly_replaced_file); then
    METRIC_VALUES[data_replaced]=1
    hint=$(print_rescue_hint)$'\n'
  fi
  if reason=$(describe_data_loss); then
    record_verdict data failed "etcd must not start here: ${reason}" "${hint}$(print_data_loss_hint)"
  elif has_diverged_data; then
    PROBLEM_CODE=diverged record_verdict data failed \
      "etcd must not start here: its data differs from that of other members" "$(print_rejoin_hint)"
  elif has_wal && [[ ${METRIC_VALUES[data_replaced]} == 1 ]]; then
    PROBLEM_CODE=replaced-data PROBLEM_PATHS=${replaced_file} report_unusable_data_on_disk \
      "${replaced_file} was deleted or replaced while etcd is running"
  elif [[ ${NEXT_START_VERDICT} == failed ]] && has_wal && is_wal_damaged "${LOCAL_WAL_DIR}"; then
    # Reading the WAL takes seconds, so only the gate and --before-reboot do it.
    report_unusable_data_on_disk "the WAL in ${LOCAL_WAL_DIR} is damaged"
  elif has_wal; then
    record_verdict data ok "etcd's WAL is present"
  else
    record_verdict data failed "etcd has no WAL in ${LOCAL_WAL_DIR}" \
      "Check that the data disk is mounted: findmnt ${CONF[DATA_DIR]}"
  fi
}

# Tests whether the end of a WAL is damaged.
# Arguments: its directory.
is_wal_damaged() {
  local dir=$1 is_damaged
  read -r _ _ _ is_damaged <<< "$(print_wal_summary "${dir}")"
  [[ ${is_damaged} == true ]]
}

# Finds a replaced data file, as find_replaced_data_file does, but ignores a replacement that etcd itself is making.
# etcd replaces its database in a defragmentation, and when it receives a snapshot. It never keeps the old file open.
find_lastingly_replaced_file() {
  find_replaced_data_file > /dev/null && sleep 1 && has_open_database && find_replaced_data_file
}

# Reports that the files on disk are not what the running etcd needs for its next start.
# Arguments: the reason.
report_unusable_data_on_disk() {
  local reason=$1 hint
  hint=$(print_rescue_hint)$'\n'
  if ((${#MEMBERS[@]} < 3)); then
    hint+=$(print_diagnose_hint Then)
  else
    hint+=$(print_rejoin_hint 'Then, on one host at a time and while all other members are serving')
  fi
  record_verdict data failed "etcd would not start with all of its data again: ${reason}" "${hint}"
}

# Prints the first step for a member whose complete data exists only as long as its etcd is running.
print_rescue_hint() {
  printf 'Do not restart etcd or this host. First, save a snapshot: %s' "$(print_verb_command snapshot)"
}

# Verdict "leftovers": Checks whether another file in the manifest directory also defines the etcd Pod. kubelet reads
# every file there whose name does not start with a dot, so it may run a backup copy instead.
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
      "Move them out of the manifest directory, on one host at a time: ${SUDO}mv --backup=numbered${duplicates} /root/"
  fi
  pass_check_by_default leftovers "no other manifest defines the etcd Pod"
}

# Prints the remedy for a data disk that is read-only or reports I/O errors.
print_failed_disk_hint() {
  printf 'Check the mount options (findmnt -T %s) and the attributes of all files (lsattr -aR %s).\n' \
    "${CONF[DATA_DIR]}" "${CONF[DATA_DIR]}"
  printf 'An I/O error can make a file system read-only. To look for one: %s\n' "${SUDO}journalctl -k -p err -n 50"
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

# Verdict "data-dir": Checks whether the data directory is mounted, writable, private and on a local disk, and has no
# symbolic link that leads out of it.
report_data_dir() {
  local directory link
  for directory in "${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}"; do
    if has_missing_mount "${directory}"; then
      warn_about_next_start "${MISSING_MOUNT} is listed in /etc/fstab but is not mounted" \
        "If that disk holds this member's data, mount it: ${SUDO}mount ${MISSING_MOUNT}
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
