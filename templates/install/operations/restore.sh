# shellcheck shell=bash
# The restore operation, which re-creates the cluster from a snapshot after `stop` has run on every host.
# The previous data is moved aside, not deleted. As a cluster's first change, it needs no `stop` (see is_moving_in).

# Prints by how much to raise the revision of a snapshot. The result is the same on all members.
# Arguments: the snapshot file.
# Returns: 1 if its revision cannot be read.
print_revision_bump() {
  local snapshot=$1 revision target
  parse_number revision "$(print_database_revision "${snapshot}")" || return 1
  parse_number target "${CONF[RESTORE_REVISION]}" || return 1
  printf '%d' "$((target - revision > MIN_REVISION_BUMP ? target - revision : MIN_REVISION_BUMP))"
}

# Restores WORK_DIR/snapshot.db into WORK_DIR/data, using etcdutl from the etcd image or, up to etcd 3.5, etcdctl.
# Exits with EXIT_FAILED if the restore fails.
# Arguments: the work directory.
restore_snapshot() {
  local work_dir=$1 image tool output last_line bump has_unknown_flag=no
  bump=$(print_revision_bump "${work_dir}/snapshot.db") \
    || fail "cannot read the revision of the snapshot" "The existing data was not modified."
  local -a bump_flags=(--bump-revision "${bump}" --mark-compacted)
  get_etcd_image image
  while true; do
    for tool in etcdutl etcdctl; do
      if output=$(run_in_image "${image}" none "${work_dir}:rw" "${tool}" snapshot restore "${work_dir}/snapshot.db" \
        --data-dir "${work_dir}/data" --name "${CONF[HOST]}" --initial-cluster "${CONF[INITIAL_CLUSTER]}" \
        --initial-cluster-token "$(print_new_cluster_token)" --initial-advertise-peer-urls "${LOCAL_PEER_URL}" \
        "${bump_flags[@]}" 2>&1); then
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
  fail "etcd's restore tool could not restore the snapshot: ${SANITIZED_LINE}" "The existing data was not modified."
}

# Exits with EXIT_FAILED unless the data directory has enough free space to restore a snapshot.
# Arguments: the snapshot file.
require_restore_space() {
  local snapshot=$1 snapshot_bytes free_kib required_kib
  parse_number snapshot_bytes "$(stat -L -c %s -- "${snapshot}")" || fail "cannot read the snapshot"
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

  require_restore_space "${SNAPSHOT_FILE}"
  if ! has_journal_entry "${JOURNAL_DIR}" work; then
    journal_append work "${work_dir}"
  fi
  create_restore_work_dir "${work_dir}" "${SNAPSHOT_FILE}"
  # The restore tool compares the rest of the copy with this checksum (etcd etcdutl/snapshot/v3_snapshot.go).
  if [[ $(print_embedded_checksum "${work_dir}/snapshot.db") != "${EMBEDDED_CHECKSUM}" ]]; then
    fail "the snapshot's checksum has changed since the preflight check" "Copy the snapshot to this host again."
  fi
  log_info "Restoring the data of ${CONF[HOST]} from the snapshot ..."
  restore_snapshot "${work_dir}"
  if ! has_restored_data "${work_dir}/data" ''; then
    fail "the restored data is incomplete or has an unexpected cluster ID" "The existing data was not modified."
  fi
  if is_moving_in; then
    write_token_marker "${work_dir}" "$(print_new_cluster_token)"
  fi
  move_data_aside
  create_data_dir
  place_restored_data "${work_dir}"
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

# Exits with EXIT_FAILED if the members that serve so far have started from different data. Each member compares itself
# with those that came before it, so that the last one sees all of them before Kubernetes is connected.
require_same_revisions() {
  local mismatch
  local -a compared
  if [[ ${HEALTH_LEVEL} != @(member|cluster) ]] || ((${#MEMBERS[@]} == 1)); then
    return 0
  fi
  compare_revisions mismatch compared
  if [[ -n ${mismatch} ]]; then
    fail "THE MEMBERS HOLD DIFFERENT DATA: ${mismatch}" "Keep the API servers away from them. $(print_diagnose_hint)"
  elif ((${#compared[@]} > 1)); then
    log_info "  the revisions of these members agree: ${compared[*]}"
  else
    warn "the members' revisions could not be compared, because fewer than two report theirs" \
      "Before you start the API servers, run: ${CONF[HEALTH_COMMAND]} --cluster"
  fi
}
