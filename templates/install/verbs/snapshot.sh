# shellcheck shell=bash
# The "snapshot" verb, which is installed as bundlegen-snapshot.

# Implements the "snapshot" verb: takes a manual snapshot, or a scheduled one with --scheduled.
do_snapshot() {
  if [[ ${SCHEDULED} == yes ]]; then
    require_target_host
    [[ -d ${HOST_STATE_DIR} ]] || refuse "no member of ${CONF[CLUSTER]} is installed on this host"
    take_lock
    take_scheduled_snapshot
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

# Takes a snapshot from the data on disk. If that fails while etcd is running, saves what etcd has applied instead.
take_snapshot_without_etcd() {
  local file installed_host
  if [[ -z ${DATA_DIR_OPTION} ]] && installed_host=$(installed_conf_value HOST) \
    && [[ ${installed_host} != "${CONF[HOST]}" ]]; then
    die "${EXIT_WRONG_HOST}" "this is not ${CONF[HOST]}: ${installed_host} is installed here" \
      "To save its data with this bundle, add: --data-dir ${CONF[DATA_DIR]}"
  fi
  if ! find_snapshot_source; then
    if is_running_member_requested; then
      take_snapshot "${SNAPSHOT_OUTPUT}"
      return 0
    fi
    [[ -n ${DATA_DIR_OPTION} ]] || require_target_host
    refuse "found no etcd database with a WAL in ${DATA_DIR_OPTION:-${CONF[DATA_DIR]}}" \
      "Mount the data disk. If the data is elsewhere, name the directory that contains member/ with --data-dir."
  fi
  choose_snapshot_file "${SNAPSHOT_OUTPUT}" file
  require_snapshot_space "${file%/*}/" _ "$(print_snapshot_source_kib)"
  if save_snapshot_from_data "${file}"; then
    warn "this member is not serving, so the snapshot may lack the most recent writes" \
      "If another member is healthy, take the snapshot on that host instead."
    report_snapshot "${file}"
  elif is_running_member_requested; then
    remove_partial_snapshot
    warn "cannot include the writes that are only in the WAL: ${DATA_SNAPSHOT_ERROR}" "${DATA_SNAPSHOT_HINT}"
    take_snapshot "${file}"
  else
    die "${EXIT_UNHEALTHY}" "${DATA_SNAPSHOT_ERROR}; ${file} was not written" "${DATA_SNAPSHOT_HINT}"
  fi
}

# Tests whether etcd is running at this member's address, and the user has not selected other data with --data-dir.
is_running_member_requested() {
  [[ -z ${DATA_DIR_OPTION} && -n $(list_etcd_pids) ]] && has_address "${CONF[ADDRESS]}"
}

# Takes a snapshot into the backup directory. Only after it succeeds, deletes the oldest ones beyond backup.keep.
take_scheduled_snapshot() {
  local file new_file
  local -a snapshots=()
  if [[ -z ${CONF[BACKUP_DIR]} ]]; then
    die_usage "--scheduled requires a backup section in the specification"
  fi
  if has_missing_mount "${CONF[BACKUP_DIR]}"; then
    refuse "${MISSING_MOUNT} is not mounted" "$(print_missing_mount_hint)"
  fi
  create_snapshot_dir "${CONF[BACKUP_DIR]}" || refuse "cannot create the backup directory ${CONF[BACKUP_DIR]}"
  new_file=${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp)-scheduled.db
  take_snapshot "${new_file}"
  if is_backup_dir_shareable; then
    mark_snapshot_owner "${new_file}" || warn "cannot record the owner of ${new_file}"
  fi
  while IFS= read -r file; do
    if ! is_unmarked_foreign_snapshot "${file}"; then
      snapshots+=("${file}")
    fi
  done < <(list_scheduled_snapshots)
  while ((${#snapshots[@]} > CONF[BACKUP_KEEP])); do
    remove_old_snapshot "${snapshots[0]}"
    snapshots=("${snapshots[@]:1}")
  done
  if [[ -n ${CONF[AFTER_SNAPSHOT]} ]]; then
    copy_snapshot_away "${new_file}"
  fi
}

# Runs the program of backup.afterSnapshot on the snapshot that was just saved. Exits with EXIT_FAILED if that fails.
# Arguments: the snapshot.
copy_snapshot_away() {
  local file=$1
  # A slow transfer must not keep bundles and maintenance waiting.
  release_lock
  log_info "Running ${CONF[AFTER_SNAPSHOT]} ..."
  if ! run_after_snapshot_program "${file}" "${SAVED_SNAPSHOT_CHECKSUM}"; then
    fail "${CONF[AFTER_SNAPSHOT]} ${AFTER_SNAPSHOT_ERROR}; the snapshot was kept" \
      "$(print_after_snapshot_hint)" "$(print_snapshot_retry_hint)"
  fi
}
