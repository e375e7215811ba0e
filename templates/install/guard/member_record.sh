# shellcheck shell=bash
# STATE/member says which member has run here, and how far it has come. bundlegen-guard lets kubelet start only with that member's log.

STATUS_REVISION='' STATUS_INDEX=''

# Sets what this member has reached; fails if it does not tell.
fetch_local_status() {
  fetch_etcd_status "${CONF[ADDRESS]}" || return 1
  STATUS_REVISION=${JSON_FIELDS[header.revision]-} STATUS_INDEX=${JSON_FIELDS[raftindex]-}
  is_uint64 "${STATUS_REVISION}" && is_uint64 "${STATUS_INDEX}"
}

# Writes down what this member is and, if it serves, how far it has come. The numbers only ever rise.
update_member_record() {
  local file=${HOST_STATE_DIR}/member revision=0 index=0 moment text
  is_live_system && read_local_wal_identity || return 0
  [[ ${HEALTH_LEVEL} != @(member|cluster) ]] || ! fetch_local_status || revision=${STATUS_REVISION} index=${STATUS_INDEX}
  read_member_record "${file}" || true
  # another member is never written in its place: that is what the guard is for
  [[ ${MEMBER_RECORD[MEMBER_ID]-${WAL_MEMBER_ID}} == "${WAL_MEMBER_ID}" ]] || return 0
  is_greater_decimal "${revision}" "${MEMBER_RECORD[REVISION]-0}" || revision=${MEMBER_RECORD[REVISION]-0}
  is_greater_decimal "${index}" "${MEMBER_RECORD[RAFT_INDEX]-0}" || index=${MEMBER_RECORD[RAFT_INDEX]-0}
  [[ ${MEMBER_RECORD[MEMBER_ID]-}/${MEMBER_RECORD[REVISION]-0}/${MEMBER_RECORD[RAFT_INDEX]-0} != "${WAL_MEMBER_ID}/${revision}/${index}" ]] || return 0
  # version 0.1 wrote nothing down; undoing this run takes it away again
  [[ -e ${file} || ${TRANSACTION_STATE} != open ]] || back_up_files "${CONF[STATE_DIR]}/member"
  get_epoch_seconds moment
  printf -v text "%s='%s'\n" CLUSTER_ID "${WAL_CLUSTER_ID}" MEMBER_ID "${WAL_MEMBER_ID}" REVISION "${revision}" RAFT_INDEX "${index}" \
    NAME "${CONF[HOST]}" DATA_DIR "${CONF[DATA_DIR]}" WAL_DIR "${CONF[WAL_DIR]}" TIME "${moment}"
  write_state_file "${file}" "${text}" || warn "${file} could not be written, which keeps etcd from starting without its data"
}

health_data() {
  local why
  if why=$(describe_data_loss); then
    record_verdict data failed "etcd must not start here: ${why}" "$(data_loss_remedy)"
  elif has_wal; then
    record_verdict data ok "etcd's log is in its place"
  else
    record_verdict data failed "etcd has no log in ${LOCAL_WAL_DIR}" \
      "See whether its disk is mounted: findmnt ${CONF[DATA_DIR]}"
  fi
}

data_loss_remedy() {
  printf 'Mount the disk with its data; kubelet then starts by itself. If the data is lost: '
  if is_live_system && (($(count_other_members_where is_peer_port_open "${MEMBERS[@]}") <= ${#MEMBERS[@]} / 2)); then
    print_no_quorum_hint
  else
    printf 'bundlegen replace SPEC %s' "${CONF[HOST]}"
  fi
}
