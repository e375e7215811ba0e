# shellcheck shell=bash
# etcd's alarms. An alarm names the member that caused it, but it stops writes on all members until it is cleared.
# etcd keeps it even after that member has been removed, and includes it in snapshots.

ACTIVE_ALARMS=() # Each alarm as MEMBER_ID:TYPE. The ID is 0 if etcd could not attribute the alarm to a member.

# Fetches the list of active alarms from a member.
# Arguments: address.
# Globals: sets ACTIVE_ALARMS.
# Returns: 1 without a valid response.
fetch_alarms() {
  local address=$1 index member_id alarm_type
  local -a alarms=()
  ACTIVE_ALARMS=()
  etcd_post_json "${address}" /v3/maintenance/alarm '{"action":"GET"}' || return 1
  for ((index = 0; ; index++)); do
    [[ -n ${JSON_FIELDS[alarms.${index}]-} ]] || break
    # The gateway omits fields whose value is zero.
    member_id=${JSON_FIELDS[alarms.${index}.memberid]-0}
    alarm_type=${JSON_FIELDS[alarms.${index}.alarm]-}
    is_uint64 "${member_id}" || return 1
    [[ ${alarm_type} =~ ^[A-Z]{1,20}$ ]] || return 1
    alarms+=("${member_id}:${alarm_type}")
  done
  ACTIVE_ALARMS=("${alarms[@]}")
}

# Works like has_no_alarm, but disregards NOSPACE, which does not keep members from joining or leaving.
# Globals: sets ALARM, and may set ACTIVE_ALARMS.
has_no_blocking_alarm() {
  local address=$1 alarm
  if has_no_alarm "${address}"; then
    return 0
  fi
  [[ ${ALARM} == NOSPACE ]] && fetch_alarms "${address}" || return 1
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    ALARM=${alarm#*:}
    [[ ${ALARM} == NOSPACE ]] || return 1
  done
  ALARM=''
}

# Succeeds if an alarm was caused by a member that is not in the loaded member list.
# Arguments: the alarm as MEMBER_ID:TYPE.
is_alarm_of_former_member() {
  local member_id=${1%%:*}
  [[ ${member_id} != 0 && " ${MEMBER_IDS[*]} " != *" ${member_id} "* ]]
}

# Prints the fetched alarms, such as "CORRUPT on db2, NOSPACE". Member names come from the loaded member list.
describe_alarms() {
  local alarm name description=''
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    name=${MEMBER_NAME_BY_ID[${alarm%%:*}]-}
    description+=", ${alarm#*:}${name:+ on ${name}}"
  done
  printf '%s' "${description#, }"
}

# Prints a command that runs etcdctl on a member's host.
# Arguments: the member's address; the arguments for etcdctl.
print_etcdctl_command() {
  local address=$1
  shift
  if [[ ${address} == "${CONF[ADDRESS]}" ]]; then
    print_tool_command etcdctl "$@"
  else
    printf '%s' "${SUDO}/usr/local/sbin/bundlegen-etcdctl $*"
  fi
}

# Prints how to clear all alarms.
# Arguments: a running member.
print_disarm_hint() {
  local member=$1
  printf 'After fixing the cause, clear the alarm by running this on %s: %s' \
    "${MEMBER_NAME[${member}]}" "$(print_etcdctl_command "${MEMBER_ADDRESS[${member}]}" alarm disarm)"
}
