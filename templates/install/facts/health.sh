# shellcheck shell=bash
# Health probes of the local member and the cluster.
#
# The result is one of these levels:
#   down      The local member does not respond, or reports a fault.
#   waiting   It is waiting for enough members to elect a leader, which is normal on the first hosts of a new cluster.
#   outage    It has no leader, although the cluster has served requests before.
#   member    It is serving, but not all other members are.
#   cluster   All members are serving.
#   diverged  The members' data is inconsistent.

HEALTH_LEVEL=down
HEALTH_REASON=''        # A one-line description of the local member's state, for messages.
FAILED_PROBE=''         # The port that did not answer the last probe, if any: metrics or client.
ETCD_REPORTED_FAULT=''  # The fault that etcd reported in the last probe, such as an alarm. Empty if there was none.
AVAILABLE_VOTER_COUNT=0 # At level "waiting": how many of VOTERS are available to form a quorum.
DATABASE_WAS_FULL=no    # Whether the NOSPACE alarm was already active before this run changed anything.

readonly NOSPACE_FAULT='ALARM NOSPACE'
readonly READ_TIMEOUT_FAULT='READ TIMEOUT' # etcd runs and knows a leader, but cannot complete a read.

# Queries the local member's health on its metrics port.
# Globals: HEALTH_REASON, ETCD_REPORTED_FAULT, FAILED_PROBE
# Returns: 0 if it is serving, 1 if it has no leader, 2 if it reports an alarm or other fault, 3 if it does not respond.
probe_local_member() {
  local MAX_RESPONSE_BYTES=1048576 fault url
  ETCD_REPORTED_FAULT='' FAILED_PROBE=''
  if ! request_metrics_port /health; then
    fault=${READ_TIMEOUT_FAULT}
  elif is_healthy_reply "${HTTP_STATUS}" "${HTTP_BODY}"; then
    HEALTH_REASON='etcd is serving'
    return 0
  elif [[ ${HTTP_BODY} == *@(RANGE|QGET)' ERROR'*@('timed out'|'deadline exceeded')* ]]; then
    fault=${READ_TIMEOUT_FAULT}
  else
    fault="HTTP status ${HTTP_STATUS}"
    if parse_json "${HTTP_BODY}"; then
      fault=${JSON_FIELDS[reason]:-${fault}}
    fi
  fi
  # /health waits for the leader, but /metrics does not. It also shows a missing leader, which 3.4 gives no reason for.
  if [[ ${fault} != *'NO LEADER'* ]]; then
    request_metrics_port /metrics || true
  fi
  if [[ ${fault} == "${READ_TIMEOUT_FAULT}" && -z ${HTTP_STATUS} ]]; then
    get_metrics_url url
    HEALTH_REASON="etcd is not responding on ${url}"
    FAILED_PROBE=metrics
    return 3
  elif [[ ${fault} == *'NO LEADER'* || ${HTTP_BODY} == *$'\n''etcd_server_has_leader 0'* ]]; then
    HEALTH_REASON='etcd is running and waiting for other members to elect a leader'
    return 1
  fi
  ETCD_REPORTED_FAULT=${fault}
  HEALTH_REASON="etcd reports: ${fault}"
  if [[ ${fault} == "${READ_TIMEOUT_FAULT}" ]]; then
    HEALTH_REASON='etcd is running, but its reads time out'
  fi
  return 2
}

# Probes the local member before a change, and records whether its database is already full.
# Globals: DATABASE_WAS_FULL, and those of probe_local_member
# Returns: the status of probe_local_member (0 if the member is serving).
probe_installed_member() {
  local status=0
  probe_local_member || status=$?
  if [[ ${ETCD_REPORTED_FAULT} == "${NOSPACE_FAULT}" ]]; then
    DATABASE_WAS_FULL=yes
  fi
  return "${status}"
}

# Probes all members and sets the health level to down, waiting, member or cluster.
# Arguments: optionally "served", to skip the other members unless the local one is serving. A host that is switched
#   off delays the probe until the request times out.
# Globals: HEALTH_LEVEL, HEALTH_REASON, HEALTHY_MEMBER_COUNT, MEMBER_STATE, VOTERS, AVAILABLE_VOTER_COUNT
probe_cluster_health() {
  local mode=${1-} local_status=0 endpoint
  HEALTH_LEVEL=down
  HEALTHY_MEMBER_COUNT=0
  MEMBER_STATE=()
  VOTERS=("${MEMBERS[@]}")
  probe_local_member || local_status=$?
  if [[ ${mode} != served ]] || ((local_status == 0)); then
    probe_members "${MEMBERS[@]}"
  fi
  if ((local_status == 1)); then
    HEALTH_LEVEL=waiting
    find_voters "${MEMBERS[@]}"
    AVAILABLE_VOTER_COUNT=$(($(count_other_members_where can_form_quorum_with "${VOTERS[@]}") + 1))
  elif ((local_status != 0)); then
    HEALTH_LEVEL=down
  elif [[ ${MEMBER_STATE[${CONF[HOST]}]} != healthy ]]; then
    format_host_port "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" endpoint
    FAILED_PROBE=client
    HEALTH_REASON="etcd is running, but a TLS request to ${endpoint} failed: "
    HEALTH_REASON+=$(describe_connection_failure "${CONF[ADDRESS]}")
  elif ((HEALTHY_MEMBER_COUNT < ${#MEMBERS[@]})); then
    HEALTH_LEVEL=member
  else
    HEALTH_LEVEL=cluster
  fi
}

# Prints the HTTP response with the local member's metrics, or nothing if there is none.
print_local_metrics() {
  local url
  get_metrics_url url
  send_plain_request "$(address_of_url "${url}")" "${url##*:}" /metrics
}
