# shellcheck shell=bash
# The preflight and health checks of scheduled snapshots.

readonly SNAPSHOT_TIMER=bundlegen-snapshot.timer

# Prints the remedy for a backup directory whose file system, MISSING_MOUNT, is not mounted.
print_missing_mount_hint() {
  printf 'Remove it from /etc/fstab if it is no longer used, or mount it: mount %s' "${MISSING_MOUNT}"
}

# Prints the remedy for a program of backup.afterSnapshot that cannot run or has failed.
print_after_snapshot_hint() {
  local path
  if path=$(find_modifiable_component "${CONF[AFTER_SNAPSHOT]}"); then
    printf 'Move the program to a directory that only root can modify. Or review it, and run: '
    printf 'chown root %q && chmod go-w %q\n' "${path}" "${path}"
  elif [[ ! -f ${CONF[AFTER_SNAPSHOT]} || ! -x ${CONF[AFTER_SNAPSHOT]} ]]; then
    printf 'Install the program with the mode 0755, on a file system without the option noexec.\n'
  else
    printf 'To see the output of scheduled runs: journalctl -u bundlegen-snapshot -n 50\n'
  fi
}

# Prints how to run the program of backup.afterSnapshot again.
print_snapshot_retry_hint() {
  printf 'To try again with a new snapshot, run: /usr/local/sbin/bundlegen-snapshot --scheduled'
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
      "To see the error, run: systemd-analyze calendar '${CONF[BACKUP_SCHEDULE]}'"
  fi
  if [[ -n ${CONF[AFTER_SNAPSHOT]} ]] && problem=$(describe_unusable_program "${CONF[AFTER_SNAPSHOT]}"); then
    # A missing program must not hold up a recovery on new machines.
    if [[ -e ${CONF[AFTER_SNAPSHOT]} ]]; then
      fail_check "${CONF[AFTER_SNAPSHOT]} ${problem}" "$(print_after_snapshot_hint)"
    else
      warn_check "${CONF[AFTER_SNAPSHOT]} ${problem}" "$(print_after_snapshot_hint)"
    fi
  fi
  pass_check_by_default backup "scheduled snapshots are saved in ${CONF[BACKUP_DIR]} (keeping ${CONF[BACKUP_KEEP]})"
}

# Computes the number of seconds between the next two scheduled snapshots.
# Arguments: the name of the variable that receives the result.
# Returns: 1 if systemd-analyze cannot provide two times.
get_backup_interval() {
  local result_variable=$1 line first='' second='' first_seconds second_seconds
  local pattern="^ *\\(in UTC\\): (.+)\$"
  # systemd-analyze prints "(in UTC)" lines only if the local time zone is not UTC, so any other zone is selected.
  while IFS= read -r line; do
    if [[ ${line} =~ ${pattern} ]]; then
      first=${second}
      second=${BASH_REMATCH[1]}
    fi
  done < <(
    LC_ALL=C TZ=Asia/Tokyo systemd-analyze calendar --iterations=2 "${CONF[BACKUP_SCHEDULE]}" 2> /dev/null || true
  )
  [[ -n ${first} ]] || return 1
  parse_number first_seconds "$(date -d "${first}" +%s 2> /dev/null)" || return 1
  parse_number second_seconds "$(date -d "${second}" +%s 2> /dev/null)" || return 1
  ((second_seconds > first_seconds)) || return 1
  printf -v "${result_variable}" '%d' "$((second_seconds - first_seconds))"
}

# Records the "backup" health verdict, which warns if the newest snapshot is missing, is older than two intervals, or
# was not copied away.
# Globals: METRIC_VALUES
report_backup_age() {
  local newest interval now modified_at age problem
  [[ -n ${CONF[BACKUP_SCHEDULE]} ]] || return 0
  newest=$(print_last_good_snapshot) || newest=''
  parse_number modified_at "${newest%% *}" || true
  newest=${newest#* }
  get_epoch_seconds now
  age=$((now - modified_at))
  if ! get_backup_interval interval; then
    interval=86400
    record_not_checked backup "systemd-analyze does not report the interval of the schedule, so a day is assumed" \
      "Install or repair systemd-analyze."
  fi
  METRIC_VALUES[last_snapshot_seconds]=$((age < 0 ? 0 : modified_at))
  METRIC_VALUES[snapshot_interval_seconds]=${interval}
  if has_missing_mount "${CONF[BACKUP_DIR]}"; then
    record_verdict backup warning "${MISSING_MOUNT} is not mounted, so no snapshots are being taken" \
      "$(print_missing_mount_hint)"
  elif [[ -z ${newest} ]]; then
    record_verdict backup warning "there is no scheduled snapshot in ${CONF[BACKUP_DIR]} yet" \
      "Take one now: /usr/local/sbin/bundlegen-snapshot --scheduled"
  elif ((age < 0)); then
    record_verdict backup warning "${newest} is dated in the future; the clock was ahead when it was taken" \
      "Take a new snapshot: /usr/local/sbin/bundlegen-snapshot --scheduled"
  elif ((age > 2 * interval)); then
    record_verdict backup warning "the newest snapshot is $((age / 3600)) h old" \
      "Check the snapshot service: systemctl status bundlegen-snapshot"
  fi
  if [[ -n ${CONF[AFTER_SNAPSHOT]} ]] \
    && problem=$(describe_unusable_program "${CONF[AFTER_SNAPSHOT]}" || read_after_snapshot_failure); then
    record_verdict backup warning "${CONF[AFTER_SNAPSHOT]} ${problem}" \
      "$(print_after_snapshot_hint)"$'\n'"$(print_snapshot_retry_hint)"
  fi
  if [[ ! -f ${newest} ]]; then
    newest="${CONF[AFTER_SNAPSHOT]} has moved or replaced ${newest}"
  fi
  pass_check_by_default backup "the newest snapshot is $((age / 60)) min old: ${newest}"
}
