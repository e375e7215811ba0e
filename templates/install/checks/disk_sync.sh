# shellcheck shell=bash
# The speed of a new member's data disk.

readonly MAX_SYNC_MILLISECONDS=10        # etcd's FAQ asks this of 99% of the WAL syncs.
readonly MAX_AVERAGE_SYNC_MILLISECONDS=5 # The slowest 1% usually take more than twice the average.
readonly SYNC_TRIAL_WAIT_SECONDS=2

DISK_SYNC_VERDICT=() # ok, warning or unknown, and a message, so that a second preflight does not measure again.

# Warns if a new member's data disk needs 5 ms or more, on average, for a synchronous write, because 99% of them should
# take less than 10 ms. It measures for at most about a second, so it misses occasional delays. It does not run in a
# restore, except while a move-in is prepared.
check_disk_sync() {
  local dir=${CONF[WAL_DIR]:-${CONF[DATA_DIR]}} hint
  if [[ ${TASK} != @(replace|restore) ]] && has_wal; then
    record_not_applicable disk-sync "this member is already initialized"
  elif may_be_in_downtime; then
    record_not_checked disk-sync "the cluster may be waiting for this member" \
      "Afterward, bundlegen-health reports the disk's latency."
  elif has_missing_mount "${dir}"; then
    record_not_checked disk-sync "${MISSING_MOUNT} is not mounted" "Mount ${MISSING_MOUNT}."
  else
    if ((${#DISK_SYNC_VERDICT[@]} == 0)); then
      measure_disk_sync "${dir}"
    fi
    hint="etcd needs 99% of its writes to take less than ${MAX_SYNC_MILLISECONDS} ms, or requests time out and the"
    hint+=" leader changes. For production, put ${dir} on a local SSD that nothing else uses."
    case ${DISK_SYNC_VERDICT[0]} in
      ok) pass_check_by_default disk-sync "${DISK_SYNC_VERDICT[1]}" ;;
      warning) warn_check "${DISK_SYNC_VERDICT[1]}" "${hint}" ;;
      *) record_not_checked disk-sync "${DISK_SYNC_VERDICT[1]}" "Run it as root, with dd installed." ;;
    esac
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
    DISK_SYNC_VERDICT=(unknown "cannot write a test file in ${dir}")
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
  if ((tenths >= MAX_AVERAGE_SYNC_MILLISECONDS * 10)); then
    DISK_SYNC_VERDICT=(warning "${message}")
  else
    DISK_SYNC_VERDICT=(ok "${message}")
  fi
}
