# shellcheck shell=bash
# How is etcd, in a word? LEVEL is one of:
#   down     this member's process does not answer
#   waiting  it waits for enough others to elect a leader, as on the first hosts
#   outage   it waits, and the cluster has served before
#   member   this member serves; others do not answer yet
#   cluster  every member answers
#   diverged they do not hold the same data

HEALTH_LEVEL=down
HEALTH_REASON=''        # one line about this member
AVAILABLE_VOTER_COUNT=0 # while it waits: how many of VOTERS can make up a quorum
DATABASE_WAS_FULL=no    # was the database full before this run?

readonly NOSPACE_REASON='etcd reports: ALARM NOSPACE'

# 0: serves; 1: waits for a leader; 2: has an alarm or another fault; 3: does not answer.
probe_local_member() {
  local MAX_RESPONSE_BYTES=1048576
  if ! request_metrics_port /health; then
    HEALTH_REASON="etcd does not answer on $(metrics_url)"
    return 3
  elif is_healthy_reply "${HTTP_STATUS}" "${HTTP_BODY}"; then
    HEALTH_REASON='etcd serves'
    return 0
  fi
  HEALTH_REASON="status ${HTTP_STATUS}"
  ! parse_json "${HTTP_BODY}" || HEALTH_REASON=${JSON_FIELDS[reason]:-${HEALTH_REASON}}
  # etcd 3.4 gives no reason; the metric is there in all versions, among a thousand others
  if [[ ${HEALTH_REASON} == *'NO LEADER'* ]] || { request_metrics_port /metrics && [[ ${HTTP_BODY} == *$'\n''etcd_server_has_leader 0'* ]]; }; then
    HEALTH_REASON='etcd runs and waits for other members to elect a leader'
    return 1
  fi
  HEALTH_REASON="etcd reports: ${HEALTH_REASON}"
  return 2
}

# The same, before anything is changed.
probe_installed_member() {
  local answer=0
  probe_local_member || answer=$?
  [[ ${HEALTH_REASON} != "${NOSPACE_REASON}" ]] || DATABASE_WAS_FULL=yes
  return "${answer}"
}

# [served]: asks others only if this member serves, because a host that is off makes it wait.
probe_cluster_health() {
  local answer=0 place
  HEALTH_LEVEL=down HEALTHY_MEMBER_COUNT=0 MEMBER_STATE=() VOTERS=("${MEMBERS[@]}")
  probe_local_member || answer=$?
  [[ ${1-} == served && ${answer} != 0 ]] || probe_members "${MEMBERS[@]}"
  if ((answer == 1)); then
    HEALTH_LEVEL=waiting
    find_voters "${MEMBERS[@]}"
    AVAILABLE_VOTER_COUNT=$(($(count_other_members_where can_form_quorum_with "${VOTERS[@]}") + 1))
  elif ((answer == 0)) && [[ ${MEMBER_STATE[${CONF[HOST]}]} != healthy ]]; then
    format_host_port "${CONF[ADDRESS]}" "${CONF[CLIENT_PORT]}" place
    HEALTH_REASON="etcd runs, but not over TLS on ${place}: $(describe_connection_failure "${CONF[ADDRESS]}")"
  elif ((answer == 0)); then
    HEALTH_LEVEL=member
    ((HEALTHY_MEMBER_COUNT < ${#MEMBERS[@]})) || HEALTH_LEVEL=cluster
  fi
}
