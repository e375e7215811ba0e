# shellcheck shell=bash
# The handover of the leadership, before the local member restarts, pauses or leaves.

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
