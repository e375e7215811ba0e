# shellcheck shell=bash
# The restore operation, which re-creates the cluster from a snapshot after `stop` has run on every host.
# The previous data is moved aside, not deleted. As a cluster's first change, it needs no `stop` (see is_moving_in).

RESTORE_ERROR='' # Why restore_snapshot has failed.

# Prints by how much to raise the revision of a snapshot. The result is the same on all members.
# Arguments: the snapshot file.
# Returns: 1 if its revision cannot be read.
print_revision_bump() {
  local snapshot=$1 revision target
  parse_number revision "$(print_database_revision "${snapshot}")" || return 1
  parse_number target "${CONF[RESTORE_REVISION]}" || return 1
  printf '%d' "$((target - revision > MIN_REVISION_BUMP ? target - revision : MIN_REVISION_BUMP))"
}

# Restores a snapshot into RESTORE_WORK_DIR/data, using etcdutl from the etcd image or, up to etcd 3.5, etcdctl.
# The tool verifies the embedded checksum (etcd etcdutl/snapshot/v3_snapshot.go).
# Arguments: the snapshot, at a path that can be mounted.
# Globals: sets RESTORE_ERROR.
# Returns: 1 if the restore fails.
run_restore_tool() {
  local snapshot=$1 image tool output last_line bump has_unknown_flag=no
  RESTORE_ERROR='cannot read the revision of the snapshot'
  bump=$(print_revision_bump "${snapshot}") || return 1
  local -a bump_flags=(--bump-revision "${bump}" --mark-compacted)
  get_etcd_image image
  while true; do
    for tool in etcdutl etcdctl; do
      if output=$(run_in_image "${image}" none "${RESTORE_WORK_DIR}:rw ${snapshot}:ro" "${tool}" snapshot restore \
        "${snapshot}" --data-dir "${RESTORE_WORK_DIR}/data" --name "${CONF[HOST]}" \
        --initial-cluster "${CONF[INITIAL_CLUSTER]}" --initial-cluster-token "$(print_new_cluster_token)" \
        --initial-advertise-peer-urls "${LOCAL_PEER_URL}" "${bump_flags[@]}" 2>&1); then
        return 0
      fi
      # Only a missing tool or an unsupported flag is worth another attempt.
      [[ ${output} == *@('not found'|'unknown flag')* ]] || break 2
      if [[ ${output} == *'unknown flag'* ]]; then
        has_unknown_flag=yes
      fi
    done
    # If the image is older than its tag says, the other members may have raised their revision.
    if [[ ${has_unknown_flag} == no ]] || ((${#bump_flags[@]} == 0)) || can_bump_revision "${image}"; then
      break
    fi
    bump_flags=()
    warn "etcd before 3.5.10 cannot bump the revision: restart all clients that watch etcd, as described in CHANGE.md"
  done
  # The last line of the output contains the error.
  last_line=${output##*$'\n'}
  sanitize_line "${last_line:0:300}"
  RESTORE_ERROR="etcd's restore tool could not restore the snapshot: ${SANITIZED_LINE}"
  return 1
}

# Restores a snapshot into RESTORE_WORK_DIR/data, and meanwhile computes the checksum that names it.
# Exits if the file changes in that time.
# Arguments: the snapshot, at a path that can be mounted.
# Globals: sets RESTORE_ERROR.
# Returns: 1 unless the directory has the complete data of the snapshot that this run is to restore.
restore_snapshot() {
  local snapshot=$1 state checksum_fd checksum='' status=0
  log_info "Restoring the data of ${CONF[HOST]} from the snapshot ..."
  state=$(print_snapshot_state "${snapshot}") || true
  exec {checksum_fd}< <(print_snapshot_checksum "${snapshot}" 2> /dev/null 9>&-)
  run_restore_tool "${snapshot}" || status=1
  read -r -u "${checksum_fd}" checksum || true
  exec {checksum_fd}<&-
  if [[ $(print_snapshot_state "${snapshot}") != "${state}" ]]; then
    die "${EXIT_PREFLIGHT}" "snapshot: the file changed while it was being restored" \
      "The existing data was not modified. Wait until the file has been copied, then run this bundle again."
  elif [[ ${checksum} != "${SNAPSHOT_CHECKSUM}" ]]; then
    RESTORE_ERROR="the snapshot's checksum has changed since the preflight check" status=1
  elif ((status == 0)) && ! has_restored_data "${RESTORE_WORK_DIR}/data" ''; then
    RESTORE_ERROR='the restored data is incomplete or has an unexpected cluster ID' status=1
  fi
  return "${status}"
}

# Exits unless the file system of the data directory has enough free space to restore SNAPSHOT_FILE.
# Arguments: how many files of its size the restore writes.
require_restore_space() {
  local file_count dir snapshot_bytes free_kib required_kib
  parse_number file_count "$1" || true
  find_nearest_existing_dir "${CONF[DATA_DIR]}" dir
  parse_number snapshot_bytes "$(stat -L -c %s -- "${SNAPSHOT_FILE}")" \
    || die "${EXIT_PREFLIGHT}" "cannot read the snapshot" "The existing data was not modified."
  parse_number free_kib "$(df --block-size=1K --output=avail -- "${dir}" | tail -n 1 | tr -d ' ')" || true
  # Allow 128 MiB for the new WAL and a reserve.
  required_kib=$((file_count * snapshot_bytes / 1024 + 128 * 1024))
  if ((free_kib <= required_kib)); then
    die "${EXIT_PREFLIGHT}" "the restore needs $((required_kib / 1024)) MiB of free space in ${CONF[DATA_DIR]}" \
      "Free up space on that file system. The existing data was not modified."
  fi
}

# Restores the snapshot where it is into a work directory, before the install changes anything. Exits with
# EXIT_PREFLIGHT if the snapshot is damaged or the wrong one.
# If the restore tool cannot run yet, as on a host that was not prepared, verifies the snapshot by reading it instead.
# Globals: RESTORE_WORK_DIR has the data afterward, unless it is empty. May set SNAPSHOT_FILE to another file.
stage_restored_data() {
  local image link
  [[ ${TASK} == restore && ${STARTING_DATA} == restore ]] && is_live_system || return 0
  unseal_snapshot
  get_etcd_image image
  if has_runtime_image "${image}"; then
    require_restore_space 1
    create_restore_work_dir
    link_snapshot "${SNAPSHOT_FILE}" link
    if restore_snapshot "${link}"; then
      return 0
    fi
    discard_restore_work_dir
  fi
  # unseal_snapshot has verified its own copy.
  if [[ ${SNAPSHOT_FILE} != "${HOST_STATE_DIR}/${TEMPORARY_SNAPSHOT_NAME}" ]]; then
    require_verified_snapshot
    unseal_snapshot
  fi
}

# Exits with EXIT_PREFLIGHT unless this host has an intact file with the checksum of the snapshot.
# Globals: sets SNAPSHOT_FILE.
require_verified_snapshot() {
  local CURRENT_CHECK=snapshot
  verify_snapshot unseals-now required
  if ((FAILED_CHECK_COUNT > 0)); then
    PROBLEM_CODE=snapshot log_error "snapshot: ${CHECK_TEXT[-1]}" "${CHECK_HINT[-1]}"
    refuse "the snapshot cannot be restored"
  fi
}

# Restores a copy of the snapshot into a work directory. Exits with EXIT_FAILED if that fails.
restore_copy_of_snapshot() {
  local copy
  require_restore_space 2
  create_restore_work_dir
  journal_append work "${RESTORE_WORK_DIR}"
  copy_snapshot_to_work_dir "${SNAPSHOT_FILE}" copy
  restore_snapshot "${copy}" || fail "${RESTORE_ERROR}" "The existing data was not modified."
}

# Gives the member the data that select_starting_data has chosen. The existing data is moved aside only after the
# snapshot has been restored and verified in a work directory.
restore_data() {
  if [[ ${STARTING_DATA} == keep ]]; then
    return 0
  fi
  if [[ ! -d ${CONF[DATA_DIR]} ]]; then
    create_data_dir
  fi
  if [[ ${STARTING_DATA} == move-back ]]; then
    move_data_aside
    move_data_back
    log_info "  ${CONF[HOST]} is reusing its previously restored data, including everything written since that restore"
    return 0
  fi

  if [[ -z ${RESTORE_WORK_DIR} ]]; then
    restore_copy_of_snapshot
  fi
  if is_moving_in; then
    write_token_marker "${RESTORE_WORK_DIR}" "$(print_new_cluster_token)"
  fi
  move_data_aside
  create_data_dir
  place_restored_data "${RESTORE_WORK_DIR}"
  RESTORE_WORK_DIR=''
  log_info "  ${CONF[HOST]} was restored from the snapshot"
}

# Exits with EXIT_FAILED if a member of the old cluster is running. Repeats check_stopped just before the restore.
require_old_cluster_stopped() {
  local running_members
  running_members=$(list_running_old_members)
  if [[ -z ${running_members} ]] || may_be_from_withdrawn_build "${running_members}"; then
    return 0
  elif is_moving_in; then
    fail "$(describe_other_snapshot "${running_members}")" "$(print_other_snapshot_hint)"
  else
    fail "these members of the old cluster have started again:${running_members}" \
      "$(print_stop_hints "${running_members}")"
  fi
}
