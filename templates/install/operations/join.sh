# shellcheck shell=bash
# Joining a running cluster. The new member starts as a learner and is promoted once it has caught up.

readonly JOIN_SECONDS=40      # How long to keep retrying the request that adds the member.
readonly UNREACHED_SECONDS=15 # How long the other members may take to connect to a learner.

# Succeeds if etcd's reason for refusing to add a member is temporary.
# A member that has just started counts as unhealthy for 5 seconds. A member that is added within the same second as its
# removal gets the same ID again, which etcd has banned.
# Arguments: etcd's error message.
is_temporary_join_error() {
  local message=$1
  [[ ${message} == @(*'unhealthy cluster'*|*'member not found'*|*'already exists'*) ]]
}

# Adds this host to etcd's member list as a learner, unless it is already listed, and records the join in the journal.
# Exits with EXIT_FAILED if the cluster is not stable or etcd does not add the member within JOIN_SECONDS.
join_cluster() {
  local member_id voter_address started_at
  get_uptime_seconds started_at
  while true; do
    can_join_cluster voter_address || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
    find_member_id "${LOCAL_PEER_URL}" member_id || member_id=''
    # A voting member from an earlier run is not journaled, so that a rollback of this run does not remove it.
    if [[ -n ${member_id} && ${MEMBER_ROLE_BY_ID[${member_id}]} == voter ]] && has_wal; then
      break
    fi
    if ! has_journal_entry "${JOURNAL_DIR}" joins || has_left_cluster "${JOURNAL_DIR}"; then
      journal_append joins "${LOCAL_PEER_URL}"
    fi
    if [[ -n ${member_id} ]]; then
      break
    fi
    request_learner "${voter_address}" "${started_at}" "${JOIN_SECONDS}" || fail_to_add_member
  done
  log_info "  ${CONF[HOST]} is in the member list as a ${MEMBER_ROLE_BY_ID[${member_id}]}"
}

# Makes one attempt to add this host as a learner. Only the member list shows whether it has succeeded.
# Arguments: the address of a voting member; the uptime in seconds at the first attempt; the seconds to keep trying.
# Globals: sets MEMBER_CHANGE_ERROR.
# Returns: 1 if another attempt would not help, or if the time is up.
request_learner() {
  local voter_address=$1 started_at time_limit now status=0
  local request="{\"peerURLs\":[\"${LOCAL_PEER_URL}\"],\"isLearner\":true}"
  parse_number started_at "$2" || true
  parse_number time_limit "$3" || true
  # etcd would accept the request, but reject the member. A member that has not started keeps a downgrade from ending.
  if is_downgrade_enabled "${voter_address}"; then
    MEMBER_CHANGE_ERROR='a downgrade is enabled, which cannot end while a listed member is missing'
    status=2
  else
    request_member_change "${voter_address}" add "${request}" || status=$?
  fi
  get_uptime_seconds now
  if ((status == 0)); then
    # A success counts even at the last moment, but the caller must not repeat it forever.
    MEMBER_CHANGE_ERROR='etcd accepts the request, but does not list the member'
    ((now - started_at < time_limit + JOIN_SECONDS))
  elif ((now - started_at >= time_limit)); then
    return 1
  elif ((status == 1)) && ! is_temporary_join_error "${MEMBER_CHANGE_ERROR}"; then
    return 1
  else
    sleep 1
  fi
}

# Exits with EXIT_FAILED after request_learner has given up.
fail_to_add_member() {
  fail "could not add ${CONF[HOST]} to the cluster: ${MEMBER_CHANGE_ERROR}" "$(print_diagnose_hint)"
}

# Waits for the local learner to catch up and promotes it to a voting member. Exits with EXIT_FAILED on timeout.
# Globals: sets HEALTH_REASON.
promote_to_voter() {
  local FIRST_UNREACHED_SECOND=''
  log_info "Waiting for this member to catch up with the cluster (at most ${SECONDS_TO_WAIT} s) ..."
  HEALTH_REASON='etcd has not started yet'
  if ! retry "${SECONDS_TO_WAIT}" 1 try_promote_learner; then
    if [[ ${HEALTH_REASON} == "${UNREACHED_REASON}" ]]; then
      PROBLEM_CODE=unreached fail "${UNREACHED_REASON}" "$(print_firewall_hint)"
    fi
    quote_fatal_etcd_error
    fail_unhealthy "If the member only needs more time to catch up, run the same command with --wait 3600."
  fi
  log_info "  ${CONF[HOST]} is a voting member"
}

# Makes one attempt to promote the local member to a voting member.
# Globals: sets HEALTH_REASON and FIRST_UNREACHED_SECOND.
# Returns: 0 if it is a voting member now, 1 if the caller should retry, 2 if etcd cannot start or cannot be reached.
try_promote_learner() {
  local member_id healthy_address request_status=0 unreached_since
  # A member that nobody can reach must not count toward the quorum, even if it has caught up.
  if is_learner_unreached; then
    HEALTH_REASON=${UNREACHED_REASON}
    FIRST_UNREACHED_SECOND=${FIRST_UNREACHED_SECOND:-${RETRY_ELAPSED_SECONDS}}
    parse_number unreached_since "${FIRST_UNREACHED_SECOND}"
    return $((RETRY_ELAPSED_SECONDS - unreached_since < UNREACHED_SECONDS ? 1 : 2))
  fi
  if is_expected_etcd_running && { probe_local_member || [[ ${ETCD_REPORTED_FAULT} == "${NOSPACE_FAULT}" ]]; } \
    && read_member_list_from_any healthy_address "${MEMBERS[@]}" \
    && find_member_id "${LOCAL_PEER_URL}" member_id; then
    if [[ ${MEMBER_ROLE_BY_ID[${member_id}]} == learner ]]; then
      # etcd promotes any learner that has the Raft log, even if the log lacks the data from before a restore.
      fetch_member_statuses "${MEMBERS[@]}"
      compare_revisions
      if [[ ${PROGRESS_BY_MEMBER[${CONF[HOST]}]-} == @(lacking|lagging) ]]; then
        HEALTH_REASON="the new member lacks data that ${FURTHEST_MEMBER} has."
        HEALTH_REASON+=' If that lasts, restore a snapshot of another member'
        return 1
      fi
      request_member_change "${healthy_address}" promote "{\"ID\":\"${member_id}\"}" || request_status=$?
    fi
    if ((request_status == 0)); then
      return 0
    elif ((request_status == 1)); then
      HEALTH_REASON="the member is still a learner: ${MEMBER_CHANGE_ERROR}"
    fi
  elif has_fatal_etcd_error || { ! is_expected_etcd_running && has_pod_service_stayed_stopped; }; then
    return 2
  fi
  return 1
}
