# shellcheck shell=bash
# The "maintain" verb, which is installed as bundlegen-maintain. It reclaims space in the local member's database.

readonly MAINTENANCE_WAIT_SECONDS=900   # The default for --wait: how long to wait for the cluster lock.
readonly DISARM_BELOW_PERCENT=90        # NOSPACE is cleared once every database is below this share of the quota.
readonly DEFRAGMENTATION_RESERVE_MIB=64 # Space for one more WAL file.

# A defragmentation by hand may take any time, because a full database has no other way out.
readonly MANUAL_DEFRAGMENTATION_SECONDS=86400
readonly RESUME_SECONDS=300       # How long the member may take to catch up afterward.
readonly ETCD_SHUTDOWN_SECONDS=35 # kubelet kills an etcd that has not exited after 30 seconds.

# The timer expects a share of the disk's measured speed, because a defragmentation also reads the database, and other
# writers compete with it. It never expects more than a fixed speed, because a short test may only fill a cache.
readonly WRITE_TRIAL_MIB=64 WRITE_TRIAL_SECONDS=5 WRITE_TRIAL_WAIT_SECONDS=30
readonly DISK_SPEED_MARGIN=4 MAX_EXPECTED_MIB_PER_SECOND=10

# A member's database, as set by measure_database.
MEASURED_FILE_BYTES=0
MEASURED_USED_BYTES=0
MEASURED_QUOTA_BYTES=0
MEASURED_REVISION=0
MEASURED_VERSION=''

# Implements the "maintain" verb: compacts if needed, defragments the local member, and clears NOSPACE if there is room.
do_maintain() {
  local LOCK_WAIT_SECONDS
  parse_number LOCK_WAIT_SECONDS "${WAIT}" "${MAINTENANCE_WAIT_SECONDS}" || true
  require_maintainable_member
  if [[ ${SCHEDULED} == yes ]]; then
    maintain_on_schedule
    return 0
  fi
  begin_maintenance
  suspend_kubelet
  compact_if_needed
  defragment_local_member "${MANUAL_DEFRAGMENTATION_SECONDS}"
  resume_kubelet
  finish_maintenance
}

# Does the work of the timer, which leaves kubelet alone. It acts only if there is enough to gain, and enough time.
maintain_on_schedule() {
  local EFFECT_ROW=scheduled-maintain
  if ! needs_compaction && ! is_defragmentation_worthwhile; then
    log_info "Nothing to do: $(describe_database)."
    return 0
  elif has_unfinished_defragmentation; then
    refuse "the previous defragmentation did not finish, so the timer does not begin another one" \
      "$(print_manual_run_hint)"
  elif ! needs_compaction; then
    require_time_for_defragmentation
  fi
  begin_maintenance
  compact_if_needed
  if has_nospace_alarm || is_defragmentation_worthwhile; then
    require_time_for_defragmentation
    defragment_local_member "${MAINTENANCE_TIMEOUT_SECONDS}"
  fi
  finish_maintenance
}

# Takes the lock, and saves a snapshot if one is needed. Exits unless the cluster can spare this member.
begin_maintenance() {
  require_turn_for_maintenance first
  # Another member may have compacted the history or cleared the alarm during the wait.
  require_maintainable_member
  if is_defragmentation_risky && [[ ${TAKE_SNAPSHOT} == yes ]]; then
    take_defragmentation_snapshot
  fi
  log_info "Maintaining ${CONF[HOST]}: $(describe_database) ..."
}

# Saves a snapshot in the state directory, in place of those from earlier defragmentations. Exits on failure.
# After one that did not finish, they all stay, because the new snapshot may be that of a corrupt database.
take_defragmentation_snapshot() {
  local dir=${HOST_STATE_DIR}/snapshots file
  file=${dir}/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp)-before-defragmentation.db
  log_info "In rare cases, etcd ${MEASURED_VERSION%%-*} corrupts its data in a defragmentation, so it is saved first."
  create_snapshot_dir "${dir}" || refuse "cannot create ${dir}" "$(print_snapshot_alternatives)"
  take_snapshot "${file}"
  if ! has_unfinished_defragmentation; then
    remove_earlier_defragmentation_snapshots "${file}"
  fi
}

# Compacts the history if the database is full or nearly full.
# Globals: updates the MEASURED_* variables.
compact_if_needed() {
  needs_compaction || return 0
  compact_history "${MEASURED_REVISION}" || die_maintenance_failed "compact the history"
  measure_database "${CONF[ADDRESS]}" || die_maintenance_failed "report its status"
}

# Clears NOSPACE if there is room, and reports the result.
finish_maintenance() {
  if has_nospace_alarm; then
    clear_nospace_if_room
  fi
  log_info "Maintenance of ${CONF[HOST]} is complete."
}

# Exits unless a defragmentation of the measured database would end before kubelet's probe ends etcd.
require_time_for_defragmentation() {
  local limit kib_per_second used_kib=$((MEASURED_USED_BYTES / 1024)) problem
  if ! parse_number limit "$(print_liveness_limit)" || ((limit > MAINTENANCE_TIMEOUT_SECONDS)); then
    limit=${MAINTENANCE_TIMEOUT_SECONDS}
  fi
  problem="defragmenting $((used_kib / 1024)) MiB may exceed the ${limit} s that are safe with etcd's liveness probe"
  if ((used_kib / 1024 > limit * MAX_EXPECTED_MIB_PER_SECOND)); then
    refuse_defragmentation "${problem}" "$(print_manual_run_hint)"
  fi
  # The test file is no larger than the copy of the database.
  require_defragmentation_space
  if ! parse_number kib_per_second "$(measure_write_speed "$((used_kib / 1024 + 1))")"; then
    refuse_defragmentation "a test write in ${CONF[DATA_DIR]} has failed or has not ended" "$(print_failed_disk_hint)"
  elif ((used_kib * DISK_SPEED_MARGIN > limit * kib_per_second)); then
    refuse_defragmentation "${CONF[DATA_DIR]} has written only ${kib_per_second} KiB/s in a test, so ${problem}" \
      "$(print_manual_run_hint)"
  fi
}

# Prints how many KiB the data directory's disk writes in a second, or nothing if the test fails.
# Arguments: the most to write, in MiB.
measure_write_speed() {
  local mib bytes start end
  local -a fields
  parse_number mib "$1"
  read -r -a fields <<< "$(run_detached "${WRITE_TRIAL_WAIT_SECONDS}" time_synchronous_writes "${CONF[DATA_DIR]}" \
    1048576 "$((mib < WRITE_TRIAL_MIB ? mib : WRITE_TRIAL_MIB))" "${WRITE_TRIAL_SECONDS}" 2> /dev/null || true)"
  # Without its point, the uptime is in hundredths of a second.
  if ((${#fields[@]} == 3)) && parse_number bytes "${fields[0]}" && parse_padded_number start "${fields[1]/./}" \
    && parse_padded_number end "${fields[2]/./}"; then
    printf '%d' "$((bytes * 100 / 1024 / (end - start + 1)))"
  fi
}

# Prints the remedy for a defragmentation that the timer cannot do.
print_manual_run_hint() {
  printf 'Run it by hand, which suspends kubelet meanwhile: %s' "$(print_tool_command maintain)"
}

# Exits with EXIT_PREFLIGHT. Unlike `refuse`, it is also true after a snapshot, a compaction or a handover.
# Arguments: message, any number of hints.
refuse_defragmentation() {
  local message=$1
  die "${EXIT_PREFLIGHT}" "${message}; the database was not defragmented" "${@:2}"
}

# Reads the size of a member's database.
# Arguments: address.
# Globals: sets the MEASURED_* variables.
# Returns: 1 without a valid response.
measure_database() {
  local address=$1
  fetch_etcd_status "${address}" || return 1
  parse_number MEASURED_FILE_BYTES "${JSON_FIELDS[dbsize]-}" || return 1
  parse_number MEASURED_USED_BYTES "${JSON_FIELDS[dbsizeinuse]-}" "${MEASURED_FILE_BYTES}" || true
  parse_number MEASURED_REVISION "${JSON_FIELDS[header.revision]-}" || true
  MEASURED_VERSION=${JSON_FIELDS[version]-}
  parse_number MEASURED_QUOTA_BYTES "$(read_quota "${address}")"
}

# Prints the sizes of the measured database.
describe_database() {
  printf 'the database takes up %d MiB, of which %d MiB is in use, and its quota is %s' \
    "$((MEASURED_FILE_BYTES / 1048576))" "$((MEASURED_USED_BYTES / 1048576))" \
    "$(describe_quota "${MEASURED_QUOTA_BYTES}")"
}

# Tests whether the measured member runs an etcd that can corrupt its database if it receives a snapshot from the
# leader during a defragmentation. This was fixed in 3.5.23 and 3.6.5 (etcd, CHANGELOG-3.5.md and CHANGELOG-3.6.md).
is_defragmentation_risky() {
  [[ ${MEASURED_VERSION%%-*} == @(3.[0-4].+([0-9])|3.5.@([0-9]|1[0-9]|2[0-2])|3.6.[0-4]) ]]
}

# Tests whether the fetched alarms include NOSPACE.
has_nospace_alarm() {
  [[ " ${ACTIVE_ALARMS[*]} " == *':NOSPACE '* ]]
}

# Tests whether the history must be compacted. Normally that is left to the API server, because clients that still
# watch an older revision have to list their keys again.
needs_compaction() {
  has_nospace_alarm || is_nearly_full "${MEASURED_USED_BYTES}" "${MEASURED_QUOTA_BYTES}"
}

# Tests whether defragmenting the measured database gains enough to justify pausing the member.
is_defragmentation_worthwhile() {
  if is_nearly_full "${MEASURED_FILE_BYTES}" "${MEASURED_QUOTA_BYTES}"; then
    ((MEASURED_FILE_BYTES - MEASURED_USED_BYTES >= MEASURED_QUOTA_BYTES / 10))
  else
    is_fragmented "${MEASURED_FILE_BYTES}" "${MEASURED_USED_BYTES}"
  fi
}

# Exits unless the local member is a voter that has a leader, and no alarm other than NOSPACE is active.
# Globals: loads the member list, and sets ACTIVE_ALARMS and the MEASURED_* variables.
require_maintainable_member() {
  local alarm hint="To find the cause, run: ${SUDO}${CONF[HEALTH_COMMAND]} --cluster"
  if ! has_known_leader "${CONF[ADDRESS]}"; then
    # With authentication, etcd's HTTP gateway rejects every client certificate that has a common name.
    if [[ ${HTTP_BODY} == *@(CommonName|'user name'|'permission denied')* ]]; then
      refuse "etcd has authentication enabled, which this command does not support" "$(print_manual_maintenance)"
    fi
    refuse "this member does not respond or has no leader" "${hint}"
  fi
  if ! fetch_member_list "${CONF[ADDRESS]}" || ! find_member_id "${LOCAL_PEER_URL}" _; then
    refuse "this host is not a voting member of a cluster that has a quorum" "${hint}"
  fi
  fetch_alarms "${CONF[ADDRESS]}" || refuse "cannot read etcd's alarms" "${hint}"
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    [[ ${alarm} == *:NOSPACE ]] || refuse "etcd has raised the alarm ${alarm#*:}" "${hint}"
  done
  measure_database "${CONF[ADDRESS]}" || refuse "cannot read the size of the database" "${hint}"
}

# Prints the etcdctl commands that do the work of this verb, one step per line.
print_manual_maintenance() {
  local etcdctl
  etcdctl=$(print_tool_command etcdctl)
  printf 'If the database is full or nearly full, first discard its history. Run this on one member: '
  # shellcheck disable=SC2016 # The operator's shell expands this.
  printf '%s compact --physical --command-timeout=15m "$(%s endpoint status -w fields | sed -n %s)"\n' \
    "${etcdctl}" "${etcdctl}" "'s/^\"Revision\" : //p'"
  printf 'Run this on one member at a time, while all others are running and it is not sending a snapshot. '
  printf 'It suspends kubelet, whose probe would otherwise end etcd: '
  printf '%s=STOP kubelet; %s defrag --command-timeout=24h; %s=CONT kubelet\n' \
    "${SUDO}systemctl kill --signal" "${etcdctl}" "${SUDO}systemctl kill --signal"
  printf 'After the last member, if the database was full, run: %s alarm disarm' "${etcdctl}"
}

# Exits unless the gate lets this member pause.
# Arguments: `first`, or `last` immediately before the pause.
require_turn_for_maintenance() {
  local DOWNTIME=${DOWNTIME}
  # A cluster of this size cannot avoid the pause, and with NOSPACE it already rejects all writes.
  if has_nospace_alarm && ((VOTER_COUNT < 3)); then
    DOWNTIME=yes
  fi
  if [[ $1 == last ]]; then
    can_stop_member maintenance
  else
    can_spare_member maintenance
  fi || refuse_stop 'the database was not defragmented'
}

# Exits with EXIT_UNHEALTHY after a request has failed, quoting etcd's reason.
# Arguments: what etcd failed to do, as a verb phrase.
die_maintenance_failed() {
  local action=$1 reason='no response'
  if [[ -n ${HTTP_STATUS} ]]; then
    parse_json "${HTTP_BODY}" || true
    reason=${JSON_FIELDS[message]:-HTTP status ${HTTP_STATUS}}
  fi
  die "${EXIT_UNHEALTHY}" "etcd did not ${action}: ${reason:0:300}" \
    "Check the health of etcd: ${SUDO}${CONF[HEALTH_COMMAND]} --cluster"
}

# Exits with EXIT_UNHEALTHY after etcd has not confirmed a defragmentation.
# Arguments: the output of list_etcd_pids from before the request.
die_defragmentation_failed() {
  local earlier_pids=$1 seconds=0 hint="To find the cause, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
  local HEALTH_REASON='waiting to see whether etcd exits'
  # This is all that the gateway of an etcd reports while it shuts down.
  if [[ ${HTTP_BODY} == *'malformed header'* ]]; then
    seconds=${ETCD_SHUTDOWN_SECONDS}
  fi
  if ! retry "${seconds}" 1 has_etcd_process_changed "${earlier_pids}"; then
    die_maintenance_failed "defragment the database"
  elif [[ ${SCHEDULED} == yes ]]; then
    hint="kubelet's liveness probe may have ended it. $(print_manual_run_hint)"
  fi
  die "${EXIT_UNHEALTHY}" "etcd exited during the defragmentation" "${hint}"
}

# Tests whether etcd has exited or restarted.
# Arguments: an earlier output of list_etcd_pids.
has_etcd_process_changed() {
  local earlier_pids=$1
  [[ $(list_etcd_pids) != "${earlier_pids}" ]]
}

# Hands over leadership, lets the local member defragment itself, and waits until it has caught up with the cluster.
# The member keeps running, so it still votes and acknowledges the leader's entries while its own clients wait.
# Arguments: the time limit for the defragmentation, in seconds.
defragment_local_member() {
  local seconds=$1 size_before=${MEASURED_FILE_BYTES} earlier_pids HEALTH_REASON='waiting for etcd to serve again'
  require_defragmentation_space
  require_no_snapshot_stream
  require_turn_for_maintenance last
  require_no_snapshot_stream
  earlier_pids=$(list_etcd_pids)
  defragment_database "${seconds}" || die_defragmentation_failed "${earlier_pids}"
  retry "${RESUME_SECONDS}" 0.5 has_current_data "${CONF[ADDRESS]}" \
    || die_maintenance_failed "resume serving after defragmentation"
  measure_database "${CONF[ADDRESS]}" || die_maintenance_failed "report its status"
  log_info "  defragmented the database from $((size_before / 1048576)) MiB to $((MEASURED_FILE_BYTES / 1048576)) MiB"
}

# Exits with EXIT_LOCKED while the member is sending a snapshot. A defragmentation would pause it until the reader has
# finished, however slow that is (bbolt, DB.Close).
require_no_snapshot_stream() {
  if is_sending_snapshot; then
    die "${EXIT_LOCKED}" "a snapshot of this member is being taken, so the database was not defragmented" \
      "Wait for it to finish, then run: $(print_tool_command maintain)" \
      "If it never does, thaw or repair the file system that it is written to."
  fi
}

# Exits unless the data directory has room for the copy of the database that a defragmentation writes.
require_defragmentation_space() {
  local free_kib needed_mib=$((MEASURED_USED_BYTES / 1048576 + DEFRAGMENTATION_RESERVE_MIB))
  local -a df_lines
  mapfile -t df_lines < <(df --block-size=1K --output=avail -- "${CONF[DATA_DIR]}")
  parse_number free_kib "${df_lines[1]//[[:space:]]/}" || true
  if ((free_kib / 1024 < needed_mib)); then
    die "${EXIT_PREFLIGHT}" \
      "defragmenting needs ${needed_mib} MiB in ${CONF[DATA_DIR]}, but only $((free_kib / 1024)) MiB is free" \
      "Free some space on that file system, then run: $(print_tool_command maintain)"
  fi
}

# Tests whether the measured database is small enough for etcd to accept writes again.
has_room_below_quota() {
  ((MEASURED_FILE_BYTES < DISARM_BELOW_PERCENT * (MEASURED_QUOTA_BYTES / 100)))
}

# Clears the NOSPACE alarms if every member has room, or else names the members that remain.
# Exits with EXIT_UNHEALTHY if the local database is still too large, or if only members that do not respond remain.
clear_nospace_if_room() {
  local member alarm full_members='' silent_members=''
  if ! has_room_below_quota; then
    die "${EXIT_UNHEALTHY}" "the NOSPACE alarm is still active because $(describe_database)" \
      "Increase quota-backend-bytes under etcd.extraArgs in cluster.yaml, build, and run the bundles." \
      "Alternatively, delete keys that you no longer need. Then run: $(print_tool_command maintain)"
  fi
  for member in "${VOTERS[@]}"; do
    if ! measure_database "${MEMBER_ADDRESS[${member}]}"; then
      silent_members+=" ${MEMBER_NAME[${member}]}"
    elif ! has_room_below_quota; then
      full_members+=" ${MEMBER_NAME[${member}]}"
    fi
  done
  if [[ -n ${full_members} ]]; then
    log_info "The NOSPACE alarm will stay active until space is also reclaimed on:${full_members}${silent_members}"
    log_info "Run this on each of them: $(print_tool_command maintain)"
    return 0
  fi
  if [[ -n ${silent_members} ]]; then
    # A member that returns with a full database raises the alarm again, which stops all writes without warning.
    die "${EXIT_UNHEALTHY}" \
      "the NOSPACE alarm is still active, because these members do not respond and may be full:${silent_members}" \
      "Start them, and run this on each: $(print_tool_command maintain)" \
      "To allow writes now, run: $(print_tool_command etcdctl alarm disarm)" \
      "Writes may then stop again when such a member returns, until you run the first command on it."
  fi
  # More members may have raised the alarm since it was read.
  fetch_alarms "${CONF[ADDRESS]}" || die_maintenance_failed "report its alarms"
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    if [[ ${alarm} == *:NOSPACE ]]; then
      disarm_alarm "${CONF[ADDRESS]}" "${alarm%%:*}" NOSPACE || die_maintenance_failed "clear the NOSPACE alarm"
    fi
  done
}
