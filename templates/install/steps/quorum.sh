# shellcheck shell=bash
# The steps that keep the cluster available while the local member restarts, pauses or leaves.

# Takes the restart lock before this run installs files that any restart of etcd or the runtime would load.
# Exits with EXIT_FAILED if a restart would endanger the quorum.
require_quorum_for_restart() {
  # New certificates take effect at once, so they can form a quorum just before the restart that completes the repair.
  # Refusing that restart would roll them back and prolong the outage.
  if is_etcd_restart_needed && ! can_stop_member small restart && [[ ${IS_ENDING_OUTAGE} == no ]]; then
    fail "${STOP_ERROR}" "${STOP_HINT}"
  fi
}

# Hands over leadership if the local member has it, and then assesses the quorum again. A member's health shows only
# that it reaches the leader, so members that cannot reach each other look healthy while the local member leads.
# Globals: after a handover, sets the same variables as assess_quorum.
# Returns: 1 if the other members have no quorum of their own under the new leader.
hand_over_and_check_quorum() {
  hand_over_leadership || return 0
  assess_quorum
  if [[ ${QUORUM_STATE} != kept ]]; then
    # The cluster was serving a moment ago, so this is no outage that would justify a restart.
    QUORUM_STATE=lost
    QUORUM_MESSAGE="the other members have no quorum of their own since one of them became leader:${UNHEALTHY_VOTERS}"
    QUORUM_HINT="Check that they can reach each other on TCP port ${CONF[PEER_PORT]}. $(print_diagnose_hint)"
    return 1
  fi
}

# Transfers leadership if the local member is the leader, so that writes need not wait for an election when it stops.
# The successor is the voter with the longest Raft log, because the cluster accepts no writes while it catches up.
# A failure takes at most REQUEST_TIMEOUT_SECONDS for each of the three requests.
# Returns: 1 unless the leadership was transferred.
hand_over_leadership() {
  local member leader_id id index successor_id='' highest_index=0
  fetch_etcd_status "${CONF[ADDRESS]}" || return 1
  leader_id=${JSON_FIELDS[leader]-}
  [[ -n ${leader_id} && ${leader_id} == "${JSON_FIELDS[header.member_id]-}" ]] || return 1
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/status '{}' "${OTHER_MEMBERS[@]}"
  for member in "${OTHER_MEMBERS[@]}"; do
    parse_json "${HTTP_BODY_BY_MEMBER[${member}]}" || continue
    [[ ${JSON_FIELDS[leader]-} == "${leader_id}" && ${JSON_FIELDS[islearner]-} != true ]] || continue
    id=${JSON_FIELDS[header.member_id]-} index=${JSON_FIELDS[raftindex]-}
    if is_uint64 "${id}" && is_uint64 "${index}" && is_greater_decimal "${index}" "${highest_index}"; then
      successor_id=${id} highest_index=${index}
    fi
  done
  [[ -n ${successor_id} ]] && transfer_leadership "${successor_id}"
}
