# shellcheck shell=bash
# The preflight and health checks of scheduled snapshots.

readonly SNAPSHOT_GRACE_SECONDS=900 # The timer adds a random delay, and a snapshot takes time.

# Prints the remedy for a backup directory whose file system, MISSING_MOUNT, is not mounted.
print_missing_mount_hint() {
  printf 'Remove it from /etc/fstab if it is no longer used, or mount it: %s' "${SUDO}mount ${MISSING_MOUNT}"
}

readonly BLOCKED_PROGRAM_PROBLEM='is on a file system that does not respond'

# Prints why root must not or cannot run the program of backup.afterSnapshot, as a verb phrase.
# Returns: 1 if there is no reason.
describe_after_snapshot_obstacle() {
  local status=0
  run_detached "${PATH_READ_TIME_LIMIT}" describe_unusable_program "${CONF[AFTER_SNAPSHOT]}" || status=$?
  if ((status == TIMEOUT_STATUS)); then
    printf '%s' "${BLOCKED_PROGRAM_PROBLEM}"
  else
    return "${status}"
  fi
}

# Prints the remedy for a program of backup.afterSnapshot that cannot run or has failed.
# Arguments: the problem.
print_after_snapshot_hint() {
  local problem=$1
  if [[ ${problem} == "${BLOCKED_PROGRAM_PROBLEM}"* ]] \
    || ! run_detached "${PATH_READ_TIME_LIMIT}" print_program_remedy; then
    print_blocked_path_hint
  fi
}

# Examines the program of backup.afterSnapshot, and prints what to do about its failure.
print_program_remedy() {
  local path
  if path=$(find_modifiable_component "${CONF[AFTER_SNAPSHOT]}"); then
    printf 'Move the program to a directory that only root can modify. Or review it, and run: '
    printf '%schown root %q && %schmod go-w %q\n' "${SUDO}" "${path}" "${SUDO}" "${path}"
  elif [[ ! -f ${CONF[AFTER_SNAPSHOT]} || ! -x ${CONF[AFTER_SNAPSHOT]} ]]; then
    printf 'Install the program with the mode 0755, on a file system without the option noexec.\n'
  else
    printf 'To see the output of scheduled runs: %s\n' "${SUDO}journalctl -u bundlegen-snapshot -n 50"
  fi
}

# Prints how to run the program of backup.afterSnapshot again.
print_snapshot_retry_hint() {
  printf 'To try again with a new snapshot, run: %s' "${SUDO}/usr/local/sbin/bundlegen-snapshot --scheduled"
}

# Checks that systemd accepts the backup schedule, and that root can trust the program of backup.afterSnapshot.
check_backup() {
  local problem
  if [[ -z ${CONF[BACKUP_SCHEDULE]} ]]; then
    record_not_applicable backup "no scheduled snapshots are configured"
    return 0
  fi
  if ! systemd-analyze calendar daily > /dev/null 2>&1; then
    record_not_checked backup "systemd-analyze is missing or does not work" "Install or repair systemd-analyze."
  elif ! systemd-analyze calendar "${CONF[BACKUP_SCHEDULE]}" > /dev/null 2>&1; then
    fail_check "backup.schedule is not a valid systemd calendar expression" \
      "To see the error, run: ${SUDO}systemd-analyze calendar '${CONF[BACKUP_SCHEDULE]}'"
  fi
  if [[ -n ${CONF[AFTER_SNAPSHOT]} ]] && problem=$(describe_after_snapshot_obstacle); then
    # A program that is missing or out of reach must not hold up a recovery.
    if [[ ${problem} != "${BLOCKED_PROGRAM_PROBLEM}" ]] \
      && run_detached "${PATH_READ_TIME_LIMIT}" test -e "${CONF[AFTER_SNAPSHOT]}"; then
      fail_check "${CONF[AFTER_SNAPSHOT]} ${problem}" "$(print_after_snapshot_hint "${problem}")"
    else
      warn_check "${CONF[AFTER_SNAPSHOT]} ${problem}" "$(print_after_snapshot_hint "${problem}")"
    fi
  fi
  pass_check_by_default backup "systemd accepts the schedule of the snapshots in ${CONF[BACKUP_DIR]}"
}

# Verdict "backup": Warns if the backup directory does not respond, if the last scheduled run has failed, if two runs in
# a row have left no snapshot, or if the newest snapshot was not copied away. In the daily health service, it fails
# instead once the snapshots or their copies have lapsed for two runs.
# Globals: METRIC_VALUES
report_backup_age() {
  local problem survey copied_at status=0 verdict=warning
  [[ -n ${CONF[BACKUP_SCHEDULE]} ]] || return 0
  survey=$(run_detached "${PATH_READ_TIME_LIMIT}" survey_backup_dir) || status=$?
  if problem=$(read_scheduled_snapshot_failure); then
    # A directory that does not respond hides the time of the last snapshot.
    if ((status == TIMEOUT_STATUS)); then
      verdict=$(print_lapse_verdict '')
    fi
    record_verdict backup "${verdict}" "the last scheduled snapshot failed ${problem}" \
      "To see its output: ${SUDO}journalctl -u bundlegen-snapshot -n 50"$'\n'"$(print_snapshot_retry_hint)"
  fi
  if [[ -n ${CONF[AFTER_SNAPSHOT]} ]] \
    && problem=$(describe_after_snapshot_obstacle || read_after_snapshot_failure); then
    copied_at=$(stat -c %Y -- "${HOST_STATE_DIR}/${ACCEPTED_SNAPSHOT_RECORD}" 2> /dev/null) || true
    record_verdict backup "$(print_lapse_verdict "${copied_at}")" "${CONF[AFTER_SNAPSHOT]} ${problem}" \
      "$(print_after_snapshot_hint "${problem}")"$'\n'"$(print_snapshot_retry_hint)"
  fi
  if ((status == TIMEOUT_STATUS)); then
    warn_not_checked backup "${CONF[BACKUP_DIR]} does not respond, so no snapshots can be saved there" \
      "$(print_blocked_path_hint)"
  else
    report_newest_snapshot "${survey}"
  fi
}

# Prints the verdict for a problem of the backups. It is a failure only for the timer, whose result no change, reboot or
# repair waits for, and only once the next backup is late.
# Arguments: the time of the last success, or nothing if there was none.
print_lapse_verdict() {
  local succeeded_at=$1 now deadline
  get_epoch_seconds now
  compute_snapshot_deadline "${succeeded_at:-$(print_timer_start_time "${SNAPSHOT_TIMER}")}"
  parse_number deadline "${METRIC_VALUES[snapshot_deadline_seconds]-}" "${now}" || true
  if [[ ${SCHEDULED} == yes ]] && ((now > deadline)); then
    printf failed
  else
    printf warning
  fi
}

# Prints three lines about the backup directory, of which the first two may be empty: a missing mount, the time of the
# last good snapshot, and where that snapshot is.
survey_backup_dir() {
  local newest file
  query_file_system "${CONF[BACKUP_DIR]}" || true
  has_missing_mount "${CONF[BACKUP_DIR]}" || true
  newest=$(print_last_good_snapshot) || newest=''
  file=${newest#* }
  if [[ ! -f ${file} ]]; then
    file="${CONF[AFTER_SNAPSHOT]} has moved or replaced ${file}"
  fi
  printf '%s\n' "${MISSING_MOUNT}" "${newest%% *}" "${file}"
}

# Records the "backup" verdict about the age of the newest snapshot.
# Arguments: the output of survey_backup_dir.
# Globals: METRIC_VALUES
report_newest_snapshot() {
  local now saved_at deadline age MISSING_MOUNT
  local -a lines
  mapfile -t lines <<< "$1"
  parse_number saved_at "${lines[1]-}" || true
  MISSING_MOUNT=${lines[0]}
  get_epoch_seconds now
  age=$((now - saved_at))
  METRIC_VALUES[last_snapshot_seconds]=$((age < 0 ? 0 : saved_at))
  if ((saved_at > 0)); then
    compute_snapshot_deadline "$((age < 0 ? now : saved_at))"
  else
    compute_snapshot_deadline "$(print_timer_start_time "${SNAPSHOT_TIMER}")"
  fi
  parse_number deadline "${METRIC_VALUES[snapshot_deadline_seconds]-}" "${now}" || true
  if [[ -n ${MISSING_MOUNT} ]]; then
    record_verdict backup "$(print_lapse_verdict "${lines[1]-}")" \
      "${MISSING_MOUNT} is not mounted, so no snapshots are being taken" "$(print_missing_mount_hint)"
  elif ((saved_at == 0 && now <= deadline)); then
    pass_check_by_default backup "there is no scheduled snapshot in ${CONF[BACKUP_DIR]} yet, and none is overdue"
  elif ((saved_at == 0)); then
    record_verdict backup "$(print_lapse_verdict '')" \
      "there is no scheduled snapshot in ${CONF[BACKUP_DIR]}, although one is overdue" \
      "Take one now: ${SUDO}/usr/local/sbin/bundlegen-snapshot --scheduled"
  elif ((age < 0)); then
    record_verdict backup warning "${lines[2]} is dated in the future; the clock was ahead when it was taken" \
      "Take a new snapshot: ${SUDO}/usr/local/sbin/bundlegen-snapshot --scheduled"
  elif ((now > deadline)); then
    record_verdict backup "$(print_lapse_verdict "${saved_at}")" "the newest snapshot is $((age / 3600)) h old" \
      "Check the snapshot service: ${SUDO}systemctl status bundlegen-snapshot"$'\n'"$(print_snapshot_retry_hint)"
  fi
  pass_check_by_default backup "the newest snapshot is $((age / 60)) min old: ${lines[2]-}"
}

# Computes when the next snapshot is late: when the schedule has fired twice, so that one run may be missed in a reboot.
# Arguments: the time of the last snapshot, or else the time at which the timer was installed.
# Globals: sets the deadline and the interval in METRIC_VALUES, unless the schedule never fires again.
compute_snapshot_deadline() {
  local since runs first second
  parse_number since "$1" || true
  if ! runs=$(list_snapshot_runs "${since}"); then
    runs=$((since + 86400))$'\n'$((since + 2 * 86400))
    if ! is_daily_schedule; then
      record_not_checked backup "systemd-analyze cannot tell when snapshots were due, so a daily schedule is assumed" \
        "It needs systemd 244 or later."
    fi
  fi
  parse_number first "${runs%$'\n'*}" || return 0
  parse_number second "${runs#*$'\n'}" || true
  METRIC_VALUES[snapshot_interval_seconds]=$((second - first > first - since ? second - first : first - since))
  first=$((first + SNAPSHOT_GRACE_SECONDS))
  METRIC_VALUES[snapshot_deadline_seconds]=$((second > first ? second : first))
}
