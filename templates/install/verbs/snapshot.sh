# shellcheck shell=bash
# The "snapshot" verb, which is installed as bundlegen-snapshot.

# Implements the "snapshot" verb: takes a manual snapshot, or a scheduled one with --scheduled.
do_snapshot() {
  if [[ ${SCHEDULED} == yes && ${WITHOUT_WAL} == yes ]]; then
    die_usage "--scheduled cannot be combined with --without-wal, because it saves only the running member"
  elif [[ ${SCHEDULED} == yes && -z ${BASE_SNAPSHOT} ]]; then
    take_scheduled_snapshot
  elif [[ -n ${SNAPSHOT_OUTPUT} ]]; then
    run_snapshot_job "${SNAPSHOT_OUTPUT%/*}/" 0 take_manual_snapshot
  else
    take_manual_snapshot
  fi
}

# Runs a function that writes a snapshot into a directory which may be remote, and exits if it fails. It is given up as
# soon as that directory stops responding, because etcd cannot reuse any space while it is sending a snapshot.
# Arguments: the directory; how many seconds the function may need beyond the snapshot itself; the function.
run_snapshot_job() {
  local dir=$1 extra_seconds job=$3 status=0
  local -a LIVENESS_PROBE=(probe_snapshot_dir "${dir}")
  parse_number extra_seconds "$2" || true
  at_exit release_lock_of_child
  # The limit allows for both methods of reading the database, and for the verification.
  run_detached "$((3 * SNAPSHOT_TIMEOUT_SECONDS + extra_seconds))" start_snapshot_job "${job}" || status=$?
  if ((status == TIMEOUT_STATUS)); then
    if [[ ${SCHEDULED} == yes ]]; then
      at_exit note_scheduled_snapshot_outcome
    fi
    fail "${dir} does not respond, so the snapshot was given up" "$(print_blocked_path_hint)" \
      "To save a snapshot on this host instead, run: $(print_snapshot_command '')"
  elif ((status != 0)); then
    exit "${status}"
  fi
}

# Calls a function with the error handling of a run, in the child process of run_snapshot_job.
# Arguments: the function.
start_snapshot_job() {
  local job=$1
  continue_run_in_child
  "${job}"
}

# Takes a snapshot from the best source that this host has, or from the one that the options select.
take_manual_snapshot() {
  if [[ -n ${BASE_SNAPSHOT} ]]; then
    take_snapshot_onto_base
  elif [[ ${WITHOUT_WAL} == yes ]]; then
    take_snapshot_without_wal
  elif [[ -z ${DATA_DIR_OPTION} ]] && is_serving_snapshots; then
    take_snapshot "${SNAPSHOT_OUTPUT}"
  else
    take_snapshot_without_etcd
  fi
}

# Tests whether this host's member has a leader and accepts this host's client certificate.
is_serving_snapshots() {
  local status=0
  has_address "${CONF[ADDRESS]}" || return 1
  has_known_leader "${CONF[ADDRESS]}" && return 0
  # With authentication, the gateway responds with an error, but etcdctl works.
  [[ -n ${HTTP_STATUS} && ${HTTP_STATUS} != 200 ]] || return 1
  probe_local_member || status=$?
  ((status != 1))
}

# Takes a snapshot from the data on disk. If no temporary etcd can be run but the member's own is running, saves what
# that has applied instead.
take_snapshot_without_etcd() {
  local file
  require_own_or_named_data
  if ! find_snapshot_source; then
    if is_running_member_requested; then
      take_snapshot "${SNAPSHOT_OUTPUT}"
      return 0
    fi
    refuse_missing_snapshot_source
  fi
  prepare_data_snapshot snapshot "$(print_snapshot_source_kib)" file
  if save_snapshot_from_data "${file}"; then
    warn "this member is not serving, so the snapshot may lack the most recent writes" \
      "If another member is healthy, take the snapshot on that host instead."
    report_snapshot "${file}"
  elif [[ ${IS_SOURCE_UNREADABLE} == yes ]]; then
    PROBLEM_CODE=unreadable-data die "${EXIT_UNHEALTHY}" "${DATA_SNAPSHOT_ERROR}; ${file} was not written" \
      "${DATA_SNAPSHOT_HINT}" "$(print_without_wal_hint)"
  elif is_running_member_requested; then
    remove_partial_snapshot
    warn "cannot include the writes that are only in the WAL: ${DATA_SNAPSHOT_ERROR}" "${DATA_SNAPSHOT_HINT}"
    take_snapshot "${file}"
  else
    die "${EXIT_UNHEALTHY}" "${DATA_SNAPSHOT_ERROR}; ${file} was not written" "${DATA_SNAPSHOT_HINT}"
  fi
}

# Implements --without-wal: takes a snapshot from the database file alone.
take_snapshot_without_wal() {
  local file database size modified_at revision
  require_own_or_named_data
  if [[ -z ${DATA_DIR_OPTION} ]] && has_missing_mount "${CONF[DATA_DIR]}"; then
    refuse "${MISSING_MOUNT} is not mounted" "$(print_missing_mount_hint)"
  fi
  find_database_source || refuse_missing_snapshot_source
  database=${SOURCE_DIR}/snap/db
  parse_number size "$(stat -L -c %s -- "${database}")" || true
  parse_number modified_at "$(stat -L -c %Y -- "${database}")" || true
  # The trial restore needs a second copy, and two WAL segments.
  prepare_data_snapshot snapshot-without-wal "$((2 * (size / 1024 + WAL_SEGMENT_KIB)))" file
  if ! save_snapshot_from_database "${file}"; then
    die "${EXIT_UNHEALTHY}" "${DATA_SNAPSHOT_ERROR}; ${file} was not written" "${DATA_SNAPSHOT_HINT}"
  fi
  parse_number revision "$(print_database_revision "${file}")" || true
  # A database without any key is at revision 1.
  warn "the snapshot ends at revision $((revision > 0 ? revision : 1)), and lacks any later write" \
    "It holds only ${database}, which was last written at $(iso_time "${modified_at}") by this host's clock.
Acknowledged writes that were only in the WAL or on other members are missing, and their number is unknown.
Keep the original data. Use this snapshot only if no other member or snapshot has a later revision."
  report_snapshot "${file}"
}

# Implements --onto: applies this member's WAL to an earlier snapshot, in place of its own database.
# Globals: sets SOURCE_DIR and SOURCE_WAL_DIR.
take_snapshot_onto_base() {
  local file size
  if [[ ${SCHEDULED} == yes || ${WITHOUT_WAL} == yes || -n ${DATA_DIR_OPTION} ]]; then
    die_usage "--onto cannot be combined with --scheduled, --without-wal or --data-dir"
  fi
  require_own_or_named_data
  watch_run snapshot-onto
  require_base_for_wal
  SOURCE_DIR=${CONF[DATA_DIR]}/member SOURCE_WAL_DIR=${LOCAL_WAL_DIR}
  parse_number size "$(stat -L -c %s -- "${BASE_SNAPSHOT}")" || true
  choose_snapshot_file "${SNAPSHOT_OUTPUT}" file
  require_snapshot_space "${file%/*}/" _ "$((size / 1024 + $(print_snapshot_source_kib)))"
  if ! is_wal_ahead_of_base; then
    log_info "${BASE_SNAPSHOT} is at least as new as the WAL, so the result is a copy of it."
    write_snapshot "${file}" cat -- "${BASE_SNAPSHOT}" \
      || fail "cannot write ${file}" "Choose another disk with --output."
  elif ! save_snapshot_from_data "${file}"; then
    die "${EXIT_UNHEALTHY}" "${DATA_SNAPSHOT_ERROR}; ${file} was not written" "$(print_onto_failure_hint)"
  fi
  report_snapshot "${file}"
}

# Prints the cause and the remedy for the DATA_SNAPSHOT_ERROR of --onto. Only etcd's error shows that the snapshot is
# too old (etcd server/etcdserver/bootstrap.go, recoverSnapshot; server/storage/wal/wal.go, selectWALFiles).
print_onto_failure_hint() {
  local remedy='Use a later snapshot, try the WAL of another member, or restore the snapshot alone.'
  case ${DATA_SNAPSHOT_ERROR} in
    *'failed to recover v3 backend from snapshot'*)
      printf '%s\n' "${BASE_SNAPSHOT} is older than this member's last Raft snapshot, at which etcd 3.7 and later" \
        'start to replay the WAL. By default, they take one every 10,000 entries.' "${remedy}"
      ;;
    *'wal: file not found'*) printf '%s\n' "etcd cannot replay the WAL as far back as that snapshot." "${remedy}" ;;
    *) printf '%s\n' "${DATA_SNAPSHOT_HINT}" ;;
  esac
}

# Exits unless the --onto snapshot is intact and belongs to this member's cluster.
require_base_for_wal() {
  if ! read_local_wal_identity || ! print_wal_position "${LOCAL_WAL_DIR}" > /dev/null; then
    refuse "found no readable WAL in ${LOCAL_WAL_DIR}" "Restore the snapshot alone."
  fi
  if ! is_snapshot_intact "${BASE_SNAPSHOT}"; then
    refuse "${BASE_SNAPSHOT} is not an intact snapshot" "Copy it again, or use another one."
  fi
  # A restore gives every member a new ID, and starts a new sequence of Raft indexes.
  if ! find_database_value "${BASE_SNAPSHOT}" members "$(printf '%x' "${WAL_MEMBER_ID}")" > /dev/null; then
    refuse "${BASE_SNAPSHOT} does not list this member, so it is from another cluster or older than the member" \
      "Use a later snapshot, or try the database file with --without-wal."
  fi
}

# Tests whether the WAL has entries that the --onto snapshot lacks. Call require_base_for_wal first.
is_wal_ahead_of_base() {
  local position wal_term wal_index base_term base_index
  position=$(print_wal_position "${LOCAL_WAL_DIR}") || return 0
  parse_number wal_term "${position% *}" || true
  parse_number wal_index "${position#* }" || true
  parse_number base_term "$(print_database_index "${BASE_SNAPSHOT}" term)" || true
  parse_number base_index "$(print_database_index "${BASE_SNAPSHOT}")" || true
  # A former leader may have further entries from an earlier term, which were never acknowledged.
  ((base_index < wal_index && base_term <= wal_term))
}

# Exits if another host is installed on this machine, unless --data-dir names the data to save.
require_own_or_named_data() {
  local installed_host
  if [[ -z ${DATA_DIR_OPTION} ]] && installed_host=$(installed_conf_value HOST) \
    && [[ ${installed_host} != "${CONF[HOST]}" ]]; then
    die "${EXIT_WRONG_HOST}" "this is not ${CONF[HOST]}: ${installed_host} is installed here" \
      "To save its data with this bundle, add: --data-dir ${CONF[DATA_DIR]}"
  fi
}

# Exits because the data to save was not found.
refuse_missing_snapshot_source() {
  local place=${DATA_DIR_OPTION:-${CONF[DATA_DIR]}}
  local hint='Mount the data disk. If the data is elsewhere, name the directory that contains member/ with --data-dir.'
  [[ -n ${DATA_DIR_OPTION} ]] || require_target_host
  if find_database_source && [[ ${SOURCE_DIR} == "${place}"?(/member) ]]; then
    hint+=$'\n'$(print_without_wal_hint)
  fi
  if [[ ${WITHOUT_WAL} == yes ]]; then
    refuse "found no etcd database in ${place}" "${hint}"
  fi
  refuse "found no etcd database with a WAL in ${place}" "${hint}"
}

# Chooses the file for a snapshot of the source that was found, and exits unless it can be written.
# Arguments: the name of this run for reports; the space that it needs in KiB; result variable.
prepare_data_snapshot() {
  local _run_name=$1 _needed_kib=$2 _result=$3
  if is_reported_source; then
    watch_run "${_run_name}"
  elif [[ -n ${EXPECTED_DATA} ]]; then
    watch_run snapshot-elsewhere
  fi
  choose_snapshot_file "${SNAPSHOT_OUTPUT}" "${_result}"
  require_snapshot_space "${!_result%/*}/" _ "${_needed_kib}"
}

# Prints the remedy for a WAL that is damaged or gone.
print_without_wal_hint() {
  printf 'As a last resort, save the database file without the writes that are only in the WAL: %s' \
    "$(WITHOUT_WAL=yes print_snapshot_command "${SNAPSHOT_OUTPUT}")"
}

# Tests whether etcd is running at this member's address, and the user has not selected other data with --data-dir.
is_running_member_requested() {
  [[ -z ${DATA_DIR_OPTION} && -n $(list_etcd_pids) ]] && has_address "${CONF[ADDRESS]}"
}
