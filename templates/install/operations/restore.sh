# shellcheck shell=bash
# The restore operation, which re-creates the cluster from a snapshot after `stop` has run on every host.
# The previous data is moved aside, not deleted.

# The restored revision is raised by this much so that watchers notice the restore (etcd.io, Disaster recovery).
readonly REVISION_BUMP=1000000000

SNAPSHOT_OPTION='' # The value of --snapshot.
SNAPSHOT_FILE=''   # The snapshot that check_snapshot found.

# Succeeds if `stop` has stopped etcd on this host and the restore has not been completed yet.
is_stopped_for_restore() {
  has_journal_entry "${HOST_STATE_DIR}/transaction" stopped
}

# Implements the `stop` verb: removes the Pod manifest and stops etcd in preparation for a restore.
# The journal stays open and the restore continues it, so that one rollback undoes both.
# Globals: sets TRANSACTION_STATE.
do_stop() {
  local rollback_command="${RUN} ${CONF[HOST]}.run -- rollback"
  [[ ${CONF[OPERATION]} == restore ]] || die_usage "stop belongs to the bundles of restore"
  take_lock
  finish_interrupted_run
  if has_restored_data; then
    refuse "this member has begun with the snapshot already" "To go back to the data of before, on all hosts: ${rollback_command}"
  fi
  if [[ -z $(list_etcd_pids) && ! -e ${POD_MANIFEST} ]]; then
    log_info "No etcd runs here, and nothing would start one."
  else
    # Do not stop a member that could not be restored afterward.
    clear_verdicts
    run_checks history unfinished restorer data-dir
    print_check_problems
    ((FAILED_CHECK_COUNT == 0)) || refuse "this host could not begin again"
    log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    begin_transaction roll_back_failed_install
    if ! is_stopped_for_restore; then
      journal_append stopped
    fi
    if [[ -e ${POD_MANIFEST} ]]; then
      remove_files "${POD_MANIFEST}"
    fi
    # Disable the automatic rollback on exit. From here on, only the `rollback` verb starts the old member again.
    TRANSACTION_STATE=none
    stop_etcd_or_fail
    write_receipt 0 stopped
  fi
  log_info "etcd is stopped here, and its data is where it was."
  log_info "When all members are stopped, run the bundles without \`stop\`. To go back: ${rollback_command}"
}

# Stops the local etcd, and exits with EXIT_FAILED if it keeps running.
stop_etcd_or_fail() {
  stop_etcd || fail "etcd does not end" "Stop it by hand, then run this again."
}

# Checks that ctr or podman is installed if this run needs to execute a binary from the etcd image.
# A restore needs that, and so does the first start of a member.
check_restorer() {
  local tool
  tool=$(get_image_tool)
  if ! has_command "${tool}" && { [[ ${CONF[OPERATION]} == restore ]] || ! has_wal; }; then
    fail_check "${tool} is not installed, which runs the programs of the etcd image" "Install it."
  fi
}

# Checks that the snapshot with the bundle's checksum is on this host. Must run after check_data_dir.
# Without --snapshot, searches the bundle's directory, the working directory and the host's snapshot directories.
# Globals: sets SNAPSHOT_FILE.
check_snapshot() {
  local candidate mismatches=''
  local -a candidates=()
  if has_restored_data || ((${#SET_ASIDE_DIRS[@]} > 0)); then
    pass_check_by_default snapshot "this member has begun with it already"
    return 0
  fi
  if [[ -n ${SNAPSHOT_OPTION} ]]; then
    candidates=("${SNAPSHOT_OPTION}")
  else
    if [[ -n ${BUNDLE_FILE} ]]; then
      candidates=("${BUNDLE_FILE%/*}"/*.db)
    fi
    candidates+=("${CALLER_PWD%/}"/*.db "${HOST_STATE_DIR}"/snapshots/*.db)
    if [[ -n ${CONF[BACKUP_DIR]} ]]; then
      candidates+=("${CONF[BACKUP_DIR]}"/*.db)
    fi
  fi
  for candidate in "${candidates[@]}"; do
    [[ -f ${candidate} ]] || continue
    sanitize_line "${candidate}"
    if [[ $(sha256 "${candidate}") == "${CONF[SNAPSHOT_SHA256]}" ]]; then
      SNAPSHOT_FILE=${candidate}
      pass_check_by_default snapshot "${SANITIZED_LINE} is the snapshot that this bundle begins with"
      return 0
    fi
    mismatches+=" ${SANITIZED_LINE}"
  done
  fail_check "the snapshot with the SHA-256 ${CONF[SNAPSHOT_SHA256]} is not here${mismatches:+; these are others:${mismatches}}" \
    "Put it beside the bundle, under a name that ends in .db, or name it: --snapshot FILE"
}

# Restores WORK_DIR/snapshot.db into WORK_DIR/data, using etcdutl from the etcd image or, up to etcd 3.5, etcdctl.
# Exits with EXIT_FAILED if the restore fails.
# Arguments: the work directory.
restore_snapshot() {
  local work_dir=$1 image tool output last_line
  # Both tools support these flags since 3.5.10 (etcd CHANGELOG).
  local -a bump_flags=(--bump-revision "${REVISION_BUMP}" --mark-compacted)
  get_etcd_image image
  while true; do
    for tool in etcdutl etcdctl; do
      if output=$(run_in_image "${image}" none "${work_dir}:rw" "${tool}" snapshot restore "${work_dir}/snapshot.db" \
        --data-dir "${work_dir}/data" --name "${CONF[HOST]}" --initial-cluster "${CONF[INITIAL_CLUSTER]}" \
        --initial-cluster-token "${CONF[INITIAL_CLUSTER_TOKEN]}" --initial-advertise-peer-urls "${LOCAL_PEER_URL}" \
        "${bump_flags[@]}" 2>&1); then
        return 0
      fi
      # Only a missing tool or an unsupported flag is worth another attempt.
      [[ ${output} == *@('not found'|'unknown flag')* ]] || break 2
    done
    ((${#bump_flags[@]} > 0)) || break
    bump_flags=()
    warn "this etcd cannot raise revisions (3.5.10 can): restart everything that watches, as CHANGE.md says"
  done
  # The last line of the output contains the error.
  last_line=${output##*$'\n'}
  sanitize_line "${last_line:0:300}"
  fail "etcd's own tool does not restore this snapshot: ${SANITIZED_LINE}" "Nothing of the data was touched."
}

# Exits with EXIT_FAILED unless the data directory has enough free space to restore a snapshot.
# Arguments: the snapshot file.
require_restore_space() {
  local snapshot=$1 snapshot_bytes free_kib required_kib
  parse_number snapshot_bytes "$(stat -L -c %s -- "${snapshot}")" || true
  parse_number free_kib "$(df --block-size=1K --output=avail -- "${CONF[DATA_DIR]}" | tail -n 1 | tr -d ' ')" || true
  # Allow for a copy of the snapshot, the restored database, and 128 MiB for the new WAL and a reserve.
  required_kib=$((2 * snapshot_bytes / 1024 + 128 * 1024))
  if ((free_kib <= required_kib)); then
    fail "${CONF[DATA_DIR]} needs room for $((required_kib / 1024)) MiB" "Make room there. Nothing of the data was touched."
  fi
}

# Replaces the member's data with data restored from SNAPSHOT_FILE, unless that has already been done.
# The snapshot is restored and verified in a work directory before the existing data is moved aside.
restore_data() {
  local work_dir=${CONF[DATA_DIR]}/.bundlegen-restore
  # A killed run may have left the work directory behind.
  remove_restore_work_dir "${work_dir}"
  if has_restored_data; then
    return 0
  fi
  if [[ ! -d ${CONF[DATA_DIR]} ]]; then
    create_data_dir
  fi
  # Data that was restored earlier and then moved aside may contain newer writes, so it takes precedence.
  if ((${#SET_ASIDE_DIRS[@]} > 0)); then
    move_data_aside
    move_data_back
    log_info "  ${CONF[HOST]} begins with the snapshot, and with what was written after it"
    return 0
  fi

  require_restore_space "${SNAPSHOT_FILE}"
  if ! has_journal_entry "${JOURNAL_DIR}" work; then
    journal_append work "${work_dir}"
  fi
  create_restore_work_dir "${work_dir}" "${SNAPSHOT_FILE}"
  if [[ $(sha256 "${work_dir}/snapshot.db") != "${CONF[SNAPSHOT_SHA256]}" ]]; then
    fail "the snapshot is not the one it was a moment ago" "Carry it here again."
  fi
  log_info "Restoring the data of ${CONF[HOST]} from the snapshot ..."
  restore_snapshot "${work_dir}"
  if ! has_restored_data "${work_dir}/data" ''; then
    fail "etcd's own tool has made other data than this bundle is for" "Nothing of the data was touched."
  fi
  move_data_aside
  create_data_dir
  place_restored_data "${work_dir}"
  log_info "  ${CONF[HOST]} begins with the snapshot"
}
