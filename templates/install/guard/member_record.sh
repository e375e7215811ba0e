# shellcheck shell=bash
# The member record: the file `member` in the state directory. It identifies the member that has run on this host and
# its highest known revision. bundlegen-guard lets kubelet start only if that member's WAL is present.

STATUS_REVISION='' # the local member's revision, from fetch_local_status
STATUS_INDEX=''    # its Raft index

# Fetches the local member's current revision and Raft index.
# Globals: sets STATUS_REVISION and STATUS_INDEX.
# Returns: 1 without a valid response.
fetch_local_status() {
  fetch_etcd_status "${CONF[ADDRESS]}" || return 1
  STATUS_REVISION=${JSON_FIELDS[header.revision]-}
  STATUS_INDEX=${JSON_FIELDS[raftindex]-}
  is_uint64 "${STATUS_REVISION}" && is_uint64 "${STATUS_INDEX}"
}

# Writes the member's IDs to the member record and, if the member is serving, its revision and Raft index. The recorded
# numbers never decrease. Does nothing with --root or without a WAL, and only warns if the file cannot be written.
# Globals: sets MEMBER_RECORD (to the previous record), WAL_MEMBER_ID and WAL_CLUSTER_ID.
update_member_record() {
  local file=${HOST_STATE_DIR}/member revision=0 raft_index=0 recorded_revision recorded_index now content
  if ! is_live_system || ! read_local_wal_identity; then
    return 0
  fi
  if [[ ${HEALTH_LEVEL} == @(member|cluster) ]] && fetch_local_status; then
    revision=${STATUS_REVISION}
    raft_index=${STATUS_INDEX}
  fi
  read_member_record "${file}" || true
  # Never overwrite the record of another member. That mismatch is exactly what the guard must detect.
  [[ ${MEMBER_RECORD[MEMBER_ID]-${WAL_MEMBER_ID}} == "${WAL_MEMBER_ID}" ]] || return 0
  recorded_revision=${MEMBER_RECORD[REVISION]-0}
  recorded_index=${MEMBER_RECORD[RAFT_INDEX]-0}
  if ! is_greater_decimal "${revision}" "${recorded_revision}"; then
    revision=${recorded_revision}
  fi
  if ! is_greater_decimal "${raft_index}" "${recorded_index}"; then
    raft_index=${recorded_index}
  fi
  if [[ ${MEMBER_RECORD[MEMBER_ID]-} == "${WAL_MEMBER_ID}" && ${revision} == "${recorded_revision}" &&
    ${raft_index} == "${recorded_index}" ]]; then
    return 0
  fi
  # Release 0.1 wrote no member record. Journal the new file so that a rollback of this run removes it.
  if [[ ! -e ${file} && ${TRANSACTION_STATE} == open ]]; then
    back_up_files "${CONF[STATE_DIR]}/member"
  fi
  get_epoch_seconds now
  printf -v content "%s='%s'\n" \
    CLUSTER_ID "${WAL_CLUSTER_ID}" MEMBER_ID "${WAL_MEMBER_ID}" REVISION "${revision}" RAFT_INDEX "${raft_index}" \
    NAME "${CONF[HOST]}" DATA_DIR "${CONF[DATA_DIR]}" WAL_DIR "${CONF[WAL_DIR]}" TIME "${now}"
  if ! write_state_file "${file}" "${content}"; then
    warn "could not write ${file}, which bundlegen-guard needs to prevent etcd from starting without its data"
  fi
}

# Implements the health check `data`: the WAL must exist and belong to the recorded member.
health_data() {
  local reason
  if reason=$(describe_data_loss); then
    record_verdict data failed "etcd must not start here: ${reason}" "$(data_loss_remedy)"
  elif has_wal; then
    record_verdict data ok "etcd's WAL is present"
  else
    record_verdict data failed "etcd has no WAL in ${LOCAL_WAL_DIR}" \
      "Check that the data disk is mounted: findmnt ${CONF[DATA_DIR]}"
  fi
}

# Prints the hint for a member whose data is missing. It advises replacing the member only if enough other members are
# reachable to form a quorum.
data_loss_remedy() {
  printf 'Mount the data disk, and kubelet will start automatically. If the data is lost: '
  if is_live_system && (($(count_other_members_where is_peer_port_open "${MEMBERS[@]}") <= ${#MEMBERS[@]} / 2)); then
    print_no_quorum_hint
  else
    printf 'bundlegen replace cluster.yaml %s' "${CONF[HOST]}"
  fi
}
