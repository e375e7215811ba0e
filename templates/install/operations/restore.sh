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
  [[ ${CONF[OPERATION]} == restore ]] || die_usage "stop is only available in bundles built by \`bundlegen restore\`"
  take_lock
  finish_interrupted_run
  if has_restored_data; then
    refuse "this member has already been restored from the snapshot" \
      "To return to the previous data, roll back every host. On this host, run: ${rollback_command}"
  fi
  if [[ -z $(list_etcd_pids) && ! -e ${POD_MANIFEST} ]]; then
    log_info "etcd is not running on this host, and there is no Pod manifest that would start it."
  else
    # Do not stop a member that could not be restored afterward.
    clear_verdicts
    run_checks host-keys history unfinished binaries restorer images data-dir edits
    print_check_problems
    ((FAILED_CHECK_COUNT == 0)) || refuse "etcd was not stopped, because the restore would fail on this host"
    log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    begin_transaction roll_back_failed_install
    save_discarded_edits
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
  log_info "etcd has been stopped on this host. Its data has not been moved."
  log_info "When all members are stopped, run each bundle again without \`stop\`. To cancel, run: ${rollback_command}"
}

# Stops the local etcd, and exits with EXIT_FAILED if it keeps running.
stop_etcd_or_fail() {
  stop_etcd || fail "etcd did not stop" "Stop it manually, then run this bundle again."
}

# Checks that ctr or podman is installed if this run needs to execute a binary from the etcd image.
# A restore needs that, and so does the first start of a member.
check_restorer() {
  local tool
  tool=$(get_image_tool)
  if has_command "${tool}"; then
    pass_check_by_default restorer "${tool} is installed"
  elif [[ ${CONF[OPERATION]} != restore ]] && has_wal; then
    pass_check_by_default restorer "${tool} is not needed, because this member is already initialized"
  else
    fail_check "${tool} is not installed, but it is needed to run the tools in the etcd image" "Install ${tool}."
  fi
}

# Checks that the snapshot with the bundle's checksum is on this host. Must run after check_data_dir.
# Without --snapshot, searches the bundle's directory, the working directory and the host's snapshot directories.
# Globals: sets SNAPSHOT_FILE.
check_snapshot() {
  local candidate mismatches=''
  local -a candidates=()
  if has_restored_data || ((${#SET_ASIDE_DIRS[@]} > 0)); then
    pass_check_by_default snapshot "this member has already been restored from the snapshot"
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
      pass_check_by_default snapshot "${SANITIZED_LINE} is the snapshot that this bundle restores"
      return 0
    fi
    mismatches+=" ${SANITIZED_LINE}"
  done
  mismatches=${mismatches:+; these files do not match:${mismatches}}
  fail_check "cannot find the snapshot (SHA-256 ${CONF[SNAPSHOT_SHA256]})${mismatches}" \
    "Put it next to the bundle with a name that ends in .db, or run: ${RUN} ${CONF[HOST]}.run -- --snapshot FILE"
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
    warn "etcd before 3.5.10 cannot bump the revision: restart all clients that watch etcd, as described in CHANGE.md"
  done
  # The last line of the output contains the error.
  last_line=${output##*$'\n'}
  sanitize_line "${last_line:0:300}"
  fail "etcd's restore tool could not restore the snapshot: ${SANITIZED_LINE}" "The existing data was not modified."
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
    fail "the restore needs $((required_kib / 1024)) MiB of free space in ${CONF[DATA_DIR]}" \
      "Free up space on that file system. The existing data was not modified."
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
    log_info "  ${CONF[HOST]} is reusing its previously restored data, including everything written since that restore"
    return 0
  fi

  require_restore_space "${SNAPSHOT_FILE}"
  if ! has_journal_entry "${JOURNAL_DIR}" work; then
    journal_append work "${work_dir}"
  fi
  create_restore_work_dir "${work_dir}" "${SNAPSHOT_FILE}"
  if [[ $(sha256 "${work_dir}/snapshot.db") != "${CONF[SNAPSHOT_SHA256]}" ]]; then
    fail "the snapshot's checksum has changed since the preflight check" "Copy the snapshot to this host again."
  fi
  log_info "Restoring the data of ${CONF[HOST]} from the snapshot ..."
  restore_snapshot "${work_dir}"
  if ! has_restored_data "${work_dir}/data" ''; then
    fail "the restored data is incomplete or has an unexpected cluster ID" "The existing data was not modified."
  fi
  move_data_aside
  create_data_dir
  place_restored_data "${work_dir}"
  log_info "  ${CONF[HOST]} was restored from the snapshot"
}
