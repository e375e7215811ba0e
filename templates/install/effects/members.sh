# shellcheck shell=bash
# Requests that change the etcd cluster: membership, leadership and alarms.
#
# HTTP status codes differ between etcd releases, so errors are recognized by etcd's message
# (etcd server/etcdserver/errors.go).

readonly MEMBER_CHANGE_TIMEOUT_SECONDS=10 # etcd itself times out after 7 seconds.

MEMBER_CHANGE_ERROR='' # Why the last membership change failed, usually as reported by etcd.

# Sends one request to change etcd's member list.
# Arguments: the address of the member to contact; add, promote, update or remove; the JSON request body.
# Globals: MEMBER_CHANGE_ERROR
# Returns: 0 if the change was applied, 1 if etcd rejected it, 2 if the outcome is unknown.
request_member_change() {
  require_effect members
  local address=$1 action=$2 body=$3
  local REQUEST_TIMEOUT_SECONDS=${MEMBER_CHANGE_TIMEOUT_SECONDS}
  if etcd_write_json "${address}" "/v3/cluster/member/${action}" "${body}" && [[ -n ${JSON_FIELDS[members]-} ]]; then
    log_routine_effect "changed the etcd member list: $(describe_member_change "${action}" "${body}")"
    return 0
  fi
  if [[ -z ${HTTP_STATUS} ]]; then
    MEMBER_CHANGE_ERROR='no response'
    return 2
  fi
  if ! parse_json "${HTTP_BODY}" || [[ -z ${JSON_FIELDS[message]-} ]]; then
    MEMBER_CHANGE_ERROR="HTTP status ${HTTP_STATUS}"
    return 2
  fi
  MEMBER_CHANGE_ERROR=${JSON_FIELDS[message]//[^A-Za-z0-9 :._-]/?}
  case ${MEMBER_CHANGE_ERROR} in
    *'timed out'* | *'deadline exceeded'* | *'malformed header'*) return 2 ;;
    *) return 1 ;;
  esac
}

# Describes a change of the member list, with the member's ID as etcdctl shows it.
# Arguments: the action; the body of the request.
describe_member_change() {
  local action=$1 body=$2
  printf '%s member' "${action}"
  if [[ ${body} =~ \"ID\":\"([0-9]+)\" ]]; then
    printf ' %x' "${BASH_REMATCH[1]}"
  fi
  if [[ ${body} =~ \"(https://[^\"]+)\" ]]; then
    printf ' at %s' "${BASH_REMATCH[1]//[^[:print:]]/?}"
  fi
}

# Removes a member from the cluster, retrying up to 30 times until the member list no longer contains it.
# Arguments: the address of the member to contact; the decimal ID of the member to remove.
# Globals: MEMBER_CHANGE_ERROR
# Returns: 1 if the member is still listed.
remove_member() {
  require_effect members
  local address=$1 member_id=$2 attempt status
  for ((attempt = 0; attempt < 30; attempt++)); do
    status=0
    request_member_change "${address}" remove "{\"ID\":\"${member_id}\"}" || status=$?
    if fetch_member_list "${address}" && [[ " ${MEMBER_IDS[*]} " != *" ${member_id} "* ]]; then
      return 0
    fi
    # "unhealthy cluster" is the only rejection that may go away on its own.
    if ((status == 1)) && [[ ${MEMBER_CHANGE_ERROR} != *'unhealthy cluster'* ]]; then
      return 1
    fi
    sleep 1
  done
  return 1
}

# Asks the local member to hand over its leadership. etcd responds when the successor leads.
# Arguments: the successor's member ID.
# Returns: 1 if etcd did not confirm the request.
transfer_leadership() {
  require_effect leadership
  local successor_id=$1
  etcd_write_json "${CONF[ADDRESS]}" /v3/maintenance/transfer-leadership "{\"targetID\":\"${successor_id}\"}" \
    || return 1
  log_effect "transferred leadership to another member"
}

# Clears one alarm. etcd raises it again if its cause persists.
# Arguments: the address of the member to contact; the decimal ID of the member that the alarm names; the alarm's type.
# Returns: 1 if etcd did not confirm the request.
disarm_alarm() {
  require_effect alarms
  local address=$1 member_id=$2 alarm_type=$3
  local REQUEST_TIMEOUT_SECONDS=${MEMBER_CHANGE_TIMEOUT_SECONDS}
  local request="{\"action\":\"DEACTIVATE\",\"memberID\":\"${member_id}\",\"alarm\":\"${alarm_type}\"}"
  etcd_write_json "${address}" /v3/maintenance/alarm "${request}" || return 1
  log_effect "cleared the etcd alarm ${alarm_type} of member ${member_id}"
}
