# shellcheck shell=bash
# Snapshots that a timer takes.

readonly SNAPSHOT_TIMER=bundlegen-snapshot.timer
readonly MOUNT_IT='/etc/fstab has it: mount it, or remove its line from there.'

check_backup() {
  is_live_system && [[ -n ${CONF[BACKUP_SCHEDULE]} ]] || return 0
  systemd-analyze calendar "${CONF[BACKUP_SCHEDULE]}" > /dev/null 2>&1 \
    || fail_check "systemd does not understand backup.schedule" "Try it: systemd-analyze calendar '${CONF[BACKUP_SCHEDULE]}'"
  pass_check_by_default backup "snapshots that stay in ${CONF[BACKUP_DIR]}: ${CONF[BACKUP_KEEP]}"
}

# Those of this host, the oldest first. A name that is later than now is of a wrong clock, and counts as old.
scheduled_snapshots() {
  local file moment own="${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-"
  local -a past=() ahead=()
  moment=$(timestamp)
  for file in "${own}"*-scheduled.db; do
    [[ -f ${file} && ! -L ${file} && ${file#"${own}"} =~ ^([0-9]{8}T[0-9]{6}Z)-scheduled\.db$ ]] || continue
    if [[ ${BASH_REMATCH[1]} > ${moment} ]]; then ahead+=("${file}"); else past+=("${file}"); fi
  done
  ((${#past[@]} + ${#ahead[@]} == 0)) || printf '%s\n' "${ahead[@]}" "${past[@]}"
}

# Nothing goes before the new one is whole.
take_scheduled_snapshot() {
  local -a all
  [[ -n ${CONF[BACKUP_DIR]} ]] || die_usage "--scheduled: the specification has no backup"
  ! has_missing_mount "${CONF[BACKUP_DIR]}" || refuse "${MISSING_MOUNT} is not mounted" "${MOUNT_IT}"
  create_snapshot_dir "${CONF[BACKUP_DIR]}" || refuse "${CONF[BACKUP_DIR]} could not be made"
  take_snapshot "${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp)-scheduled.db"
  mapfile -t all < <(scheduled_snapshots)
  while ((${#all[@]} > CONF[BACKUP_KEEP])); do
    remove_old_snapshot "${all[0]}"
    all=("${all[@]:1}")
  done
}

get_backup_interval() {
  local line first='' second='' pattern="^ *\\(in UTC\\): (.+)\$"
  while IFS= read -r line; do
    [[ ${line} =~ ${pattern} ]] || continue
    first=${second} second=${BASH_REMATCH[1]}
  done < <(LC_ALL=C TZ=Asia/Tokyo systemd-analyze calendar --iterations=2 "${CONF[BACKUP_SCHEDULE]}" 2> /dev/null || true)
  [[ -n ${first} ]] || return 1
  first=$(date -d "${first}" +%s 2> /dev/null) && second=$(date -d "${second}" +%s 2> /dev/null) || return 1
  parse_number first "${first}" && parse_number second "${second}" && ((second > first)) || return 1
  printf -v "$1" '%d' "$((second - first))"
}

report_backup_age() {
  local newest interval moment age
  [[ -n ${CONF[BACKUP_SCHEDULE]} ]] || return 0
  newest=$(scheduled_snapshots | tail -n 1)
  get_epoch_seconds moment
  parse_number age "$(stat -c %Y -- "${newest}" 2> /dev/null || true)" "${moment}" || true
  age=$((moment - age))
  get_backup_interval interval || interval=86400
  if has_missing_mount "${CONF[BACKUP_DIR]}"; then
    record_verdict backup warning "${MISSING_MOUNT} is not mounted, so no snapshots are taken" "${MOUNT_IT}"
  elif [[ -z ${newest} ]]; then
    record_verdict backup warning "there is no snapshot in ${CONF[BACKUP_DIR]} yet" "Take one: bundlegen-snapshot --scheduled"
  elif ((age < 0)); then
    record_verdict backup warning "the clock was ahead when ${newest} was taken" "Take one now: bundlegen-snapshot --scheduled"
  elif ((age > 2 * interval)); then
    record_verdict backup warning "the newest snapshot is $((age / 3600)) h old" "See why: systemctl status bundlegen-snapshot"
  fi
  pass_check_by_default backup "the newest snapshot is $((age / 60)) min old: ${newest}"
}
