# shellcheck shell=bash
# The speed of a new member's data disk.

readonly MAX_SYNC_MILLISECONDS=10 # etcd's FAQ asks this of 99% of the WAL syncs.
readonly SYNC_TRIAL_WAIT_SECONDS=2

DISK_SYNC_VERDICT=() # The verdict and its message, so that a second preflight of this run does not measure again.

# Warns if a new member's data disk needs 10 ms or more, on average, for a synchronous write. It measures for at most
# about a second, so it misses occasional delays. It is skipped in a restore, except while a move-in is prepared.
check_disk_sync() {
  local dir=${CONF[WAL_DIR]:-${CONF[DATA_DIR]}} hint=''
  if may_be_in_downtime; then
    pass_check_by_default disk-sync "skipped: the cluster may be waiting for this member"
  elif [[ ${TASK} != replace ]] && has_wal; then
    pass_check_by_default disk-sync "skipped: this member is already initialized"
  elif has_missing_mount "${dir}"; then
    pass_check_by_default disk-sync "skipped: ${MISSING_MOUNT} is not mounted"
  else
    if ((${#DISK_SYNC_VERDICT[@]} == 0)); then
      measure_disk_sync "${dir}"
    fi
    if [[ ${DISK_SYNC_VERDICT[0]} == warning ]]; then
      hint="etcd needs less than ${MAX_SYNC_MILLISECONDS} ms, or requests time out and the leader changes."
      hint+=" For production, put ${dir} on a local SSD that nothing else uses."
    fi
    record_verdict disk-sync "${DISK_SYNC_VERDICT[@]}" "${hint}"
  fi
}

# Tests whether this run can be part of a downtime. A move-in is prepared while the old cluster still serves.
may_be_in_downtime() {
  if is_moving_in && [[ ${VERB} == @(preflight|prepare) ]]; then
    return 1
  fi
  [[ ${TASK} == restore || ${IS_REVIVING} == yes || ${IS_RETURNING_MEMBER} == yes ]]
}

# Measures the file system that holds a directory, or that will hold it.
# Arguments: the directory.
# Globals: sets DISK_SYNC_VERDICT.
measure_disk_sync() {
  local dir bytes start end count tenths message status=0
  local -a fields=()
  find_nearest_existing_dir "$1" dir
  # No signal ends a process that waits for a hung disk, so the installer only stops listening to it.
  read -r -t "${SYNC_TRIAL_WAIT_SECONDS}" -a fields < <(
    exec 2> /dev/null 9>&-
    time_synchronous_writes "${dir}" || true
  ) || status=$?
  if ((status > 128)); then
    DISK_SYNC_VERDICT=(warning "synchronous test writes in ${dir} had not ended after ${SYNC_TRIAL_WAIT_SECONDS} s")
    return 0
  elif ((${#fields[@]} != 3)); then
    DISK_SYNC_VERDICT=(ok "skipped: cannot write a test file in ${dir}")
    return 0
  fi
  # Without its point, the uptime is in hundredths of a second. The average is in tenths of a millisecond.
  parse_number bytes "${fields[0]}" || true
  parse_padded_number start "${fields[1]/./}" || true
  parse_padded_number end "${fields[2]/./}" || true
  count=$((bytes / SYNC_TRIAL_BYTES))
  if ((count == 0)); then
    DISK_SYNC_VERDICT=(warning "no synchronous write in ${dir} was completed within 1000 ms")
    return 0
  fi
  tenths=$(((end - start) * 100 / count))
  printf -v message 'a synchronous write in %s takes %d.%d ms (the average of %d, each of %d bytes)' \
    "${dir}" "$((tenths / 10))" "$((tenths % 10))" "${count}" "${SYNC_TRIAL_BYTES}"
  if ((tenths >= MAX_SYNC_MILLISECONDS * 10)); then
    DISK_SYNC_VERDICT=(warning "${message}")
  else
    DISK_SYNC_VERDICT=(ok "${message}")
  fi
}
