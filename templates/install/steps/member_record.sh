# shellcheck shell=bash
# The member record: the file `member` in the state directory. It identifies the member that has run on this host and
# its highest known revision. bundlegen-guard lets kubelet start only if that member's WAL is present.

# Writes the member's IDs to the member record and, if the member is serving, its revision and Raft index. The recorded
# numbers never decrease. Does nothing with --root or without a WAL, and only warns if the file cannot be written.
# Globals: sets MEMBER_RECORD (to the previous record), WAL_MEMBER_ID and WAL_CLUSTER_ID.
update_member_record() {
  local file=${HOST_STATE_DIR}/member revision=0 raft_index=0 recorded_revision recorded_index
  if ! is_live_system || ! read_local_wal_identity; then
    return 0
  fi
  if [[ ${HEALTH_LEVEL} == @(member|cluster) ]] && fetch_local_status; then
    revision=${STATUS_REVISION}
    raft_index=${STATUS_INDEX}
    forget_restart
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
  if ! write_member_record "${revision}" "${raft_index}"; then
    warn "could not write ${file}, which bundlegen-guard needs to prevent etcd from starting without its data"
  fi
}

# Atomically replaces the member record with one for the last WAL that was read.
# Arguments: the revision; the Raft index.
# Returns: 1 if the file cannot be written.
write_member_record() {
  local revision=$1 raft_index=$2 now content
  get_epoch_seconds now
  printf -v content "%s='%s'\n" \
    CLUSTER_ID "${WAL_CLUSTER_ID}" MEMBER_ID "${WAL_MEMBER_ID}" REVISION "${revision}" RAFT_INDEX "${raft_index}" \
    NAME "${CONF[HOST]}" DATA_DIR "${CONF[DATA_DIR]}" WAL_DIR "${CONF[WAL_DIR]}" TIME "${now}"
  write_state_file "${HOST_STATE_DIR}/member" "${content}"
}
