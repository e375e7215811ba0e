# shellcheck shell=bash
# A new member joins a cluster that runs: as a learner first, without a vote until it holds all data.

readonly JOIN_SECONDS=40

join_cluster() {
  local id start moment code
  get_uptime_seconds start
  while true; do
    can_add_member || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
    find_member_id "${LOCAL_PEER_URL}" id || id=''
    # a member of an earlier run stays, whatever becomes of this one
    [[ -z ${id} || ${MEMBER_ROLE_BY_ID[${id}]} != voter ]] || ! has_wal || break
    { has_journal_entry "${JOURNAL_DIR}" joins && ! has_left_cluster "${JOURNAL_DIR}"; } || journal_append joins "${LOCAL_PEER_URL}"
    [[ -z ${id} ]] || break
    code=0
    request_member_change "${HEALTHY_VOTER_ADDRESS}" add "{\"peerURLs\":[\"${LOCAL_PEER_URL}\"],\"isLearner\":true}" || code=$?
    get_uptime_seconds moment
    # a member that was started counts as unhealthy for 5 s, and an id that was removed is banned within the same second
    [[ ${code} != 1 || ${MEMBER_CHANGE_ERROR} == @(*'unhealthy cluster'*|*'member not found'*|*'already exists'*) ]] || moment=$((start + JOIN_SECONDS))
    ((moment - start < JOIN_SECONDS)) \
      || fail "etcd does not add ${CONF[HOST]}: ${MEMBER_CHANGE_ERROR}" "${CLUSTER_HEALTH_HINT}"
    ((code == 0)) || sleep 1
  done
  log_info "  ${CONF[HOST]} is in the member list, as a ${MEMBER_ROLE_BY_ID[${id}]}"
}

promote_to_voter() {
  log_info "Waiting until this member holds all data (at most ${SECONDS_TO_WAIT} s) ..."
  HEALTH_REASON='etcd has not started yet'
  retry "${SECONDS_TO_WAIT}" 1 has_got_vote || fail_unhealthy "If it only needs more time for its data, run this again with --wait SECONDS."
  log_info "  ${CONF[HOST]} has a vote"
}

# Asks for it. Fails with 2 if etcd cannot start.
has_got_vote() {
  local id code=0
  if ! { is_expected_etcd_running && probe_local_member && read_member_list_from_any "${MEMBERS[@]}" && find_member_id "${LOCAL_PEER_URL}" id; }; then
    ! has_fatal_etcd_error || return 2
    return 1
  elif [[ ${MEMBER_ROLE_BY_ID[${id}]} == learner ]]; then
    request_member_change "${MEMBER_LIST_SOURCE}" promote "{\"ID\":\"${id}\"}" || code=$?
    ((code != 1)) || HEALTH_REASON="it has no vote yet: ${MEMBER_CHANGE_ERROR}"
    ((code == 0)) || return 1
  fi
}
