# shellcheck shell=bash
# What would keep a running etcd from starting again, beyond what a first install checks. bundlegen-health reports it,
# and a run that would stop a healthy member refuses.

readonly WAL_SEGMENT_KIB=65536   # etcd exits if it cannot allocate its next WAL file.
readonly DISK_RESERVE_KIB=262144 # The free space to keep on a data disk, beyond a second copy of the database.
readonly SYSTEM_RESERVE_KIB=16384
readonly RUN_RESERVE_KIB=64
readonly INODE_RESERVE=100

IS_KUBELET_UNPROVEN=no # Whether etcd is healthy, but kubelet is inactive or its unit files have changed.

# Checks that a healthy member would start again if this run stops it: the disks have space, a trial container runs,
# etcd's files are intact, and new connections reach the peers. It never holds back the repair of a member that is not
# healthy.
# Globals: sets IS_KUBELET_UNPROVEN.
check_restart() {
  local obstacle
  if [[ ${VERB} != @(stop|rollback|uninstall) ]] && ! is_etcd_restart_needed; then
    record_not_applicable restart "this run does not restart etcd"
  elif ! probe_local_member; then
    record_not_applicable restart "this member is not healthy now"
  elif obstacle=$(print_restart_obstacle); then
    fail_check "etcd might not start again: ${obstacle%%$'\n'*}" "${obstacle#*$'\n'}"
  elif ! is_kubelet_active || has_unloaded_unit_files kubelet.service \
    || has_untried_unit_files kubelet.service; then
    IS_KUBELET_UNPROVEN=yes
  fi
  pass_check_by_default restart "found nothing that would keep etcd from starting again"
}

# Prints the first problem that --before-reboot would refuse for: the message in one line, and then the hint. It
# replaces the recorded verdicts, so call it in a subshell.
# Returns: 1 if there is none.
print_restart_obstacle() {
  local index NEXT_START_VERDICT=failed FAILURE_VERDICT=failed
  clear_verdicts
  CURRENT_CHECK=disk report_disk_space
  # The bundle puts back its own binaries of the runtime before it stops etcd.
  if ! has_managed_binaries || has_installed_runtime_binaries; then
    report_containers
  fi
  # A restore, and its rollback, replace the data and stop all members.
  if [[ ${CONF[OPERATION]} != restore ]]; then
    health_data
    CURRENT_CHECK=peers report_new_peer_connections
  fi
  if [[ ${VERB} == @(install|preflight) ]]; then
    CURRENT_CHECK=source check_source
  fi
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_VERDICT[index]} == failed ]]; then
      printf '%s\n%s' "${CHECK_TEXT[index]//$'\n'/ }" "${CHECK_HINT[index]}"
      return 0
    fi
  done
  return 1
}

# Records the "disk" verdict: whether etcd, kubelet and the container runtime have enough free space and inodes. It
# fails if less than 64 MiB is free for etcd's data or WAL, or if /run is full. It warns if the free space is less than
# the size of the database plus 256 MiB, or if the disk is over 80% full and too small for the database to reach its
# quota.
# Only the first problem is reported, because the directories usually share a file system.
# Globals: METRIC_VALUES
report_disk_space() {
  local path existing_dir index size_kib free_kib inodes free_inodes used_kib quota problem hint data_free_mib=0
  local -a columns df_lines existing_dirs=()
  local -a paths=("${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}" /var/lib/kubelet "$(image_store_dir)" "${POD_LOGS}" /run)
  for path in "${paths[@]}"; do
    find_nearest_existing_dir "${path}" existing_dir
    existing_dirs+=("${existing_dir}")
  done
  mapfile -t df_lines < <(df --block-size=1K --output=size,avail,itotal,iavail -- "${existing_dirs[@]}" 2> /dev/null)
  # The first line is a header.
  if ((${#df_lines[@]} != ${#paths[@]} + 1)); then
    warn_not_checked disk "cannot determine the free disk space" "Check the file systems: df -h ${existing_dirs[*]}"
    return 0
  fi
  parse_number used_kib "$(database_kib)" || true
  parse_number quota "$(read_quota)" || true

  for index in "${!paths[@]}"; do
    read -r -a columns <<< "${df_lines[index + 1]}"
    parse_number size_kib "${columns[0]-}" || continue
    parse_number free_kib "${columns[1]-}" || continue
    # File systems that allocate inodes on demand report none.
    parse_number inodes "${columns[2]-}" || true
    parse_number free_inodes "${columns[3]-}" || true
    if ((index == 0)); then
      data_free_mib=$((free_kib / 1024))
      METRIC_VALUES[data_disk_free_bytes]=$((free_kib * 1024))
    fi
    problem="only $((free_kib / 1024)) MiB is free for ${paths[index]}"
    hint="Free up space or enlarge the file system. Never delete files in ${CONF[DATA_DIR]}/member or ${LOCAL_WAL_DIR}."
    hint+=$'\n'"To find large files: du -axh \"\$(stat -c %m ${existing_dirs[index]})\" | sort -h | tail -n 20"
    if ((index < 2 && free_kib < WAL_SEGMENT_KIB)); then
      PROBLEM_CODE=disk-full fail_check \
        "the disk is full: ${problem}, and etcd exits if it cannot allocate 64 MiB" "${hint}"
    elif [[ ${paths[index]} == /run ]] && ((free_kib < RUN_RESERVE_KIB)); then
      PROBLEM_CODE=disk-full fail_check \
        "${problem}, which systemd and the container runtime need to start anything" "${hint}"
    elif ((inodes > 0 && free_inodes < INODE_RESERVE)); then
      hint="Delete unneeded files on that file system, but not in ${CONF[DATA_DIR]}/member or ${LOCAL_WAL_DIR}."
      hint+=$'\n'"To find them: du --inodes -x \$(stat -c %m ${paths[index]}) | sort -n | tail"
      warn_about_next_start "only ${free_inodes} inodes are free for ${paths[index]}" "${hint}"
    elif ((free_kib < SYSTEM_RESERVE_KIB)); then
      warn_about_next_start "${problem}, so kubelet may be unable to restart etcd" "${hint}"
    elif ((index == 0 && free_kib < DISK_RESERVE_KIB + used_kib)); then
      warn_check "${problem}, which is too little for etcd to defragment or receive its database" "${hint}"
    elif ((index == 0 && free_kib < size_kib / 5 && free_kib < quota / 1024 - used_kib)); then
      warn_check "${problem}, so the disk would be full before the database reaches its quota" "${hint}"
    else
      continue
    fi
    return 0
  done
  pass_check_by_default disk "${data_free_mib} MiB is free for ${CONF[DATA_DIR]}"
}

# Records the "data" verdict: whether the WAL exists and belongs to the recorded member, and whether the running etcd
# uses the database and the WAL that are on disk.
# Globals: METRIC_VALUES
health_data() {
  local reason path hint=''
  METRIC_VALUES[data_replaced]=0
  if path=$(find_lastingly_replaced_file); then
    METRIC_VALUES[data_replaced]=1
    hint=$(print_rescue_hint)$'\n'
  fi
  if reason=$(describe_data_loss); then
    record_verdict data failed "etcd must not start here: ${reason}" "${hint}$(print_data_loss_hint)"
  elif has_diverged_data; then
    PROBLEM_CODE=diverged record_verdict data failed \
      "etcd must not start here: its data differs from that of other members" "$(print_rejoin_hint)"
  elif has_wal && [[ -n ${hint} ]]; then
    PROBLEM_CODE=replaced-data PROBLEM_PATHS=${path} report_unusable_data_on_disk \
      "${path} was deleted or replaced while etcd is running"
  elif [[ ${NEXT_START_VERDICT} == failed ]] && has_wal && [[ $(print_wal_summary "${LOCAL_WAL_DIR}") == *true ]]; then
    # Reading the WAL takes seconds, so only --before-reboot does it.
    report_unusable_data_on_disk "the WAL in ${LOCAL_WAL_DIR} is damaged"
  elif has_wal; then
    record_verdict data ok "etcd's WAL is present"
  else
    record_verdict data failed "etcd has no WAL in ${LOCAL_WAL_DIR}" \
      "Check that the data disk is mounted: findmnt ${CONF[DATA_DIR]}"
  fi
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
