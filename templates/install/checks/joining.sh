# shellcheck shell=bash
# May a member come or go now? Each is asked itself: where one hangs, a change does harm, and etcd's strict-reconfig-check does not see that.

readonly URL_PATTERN='https://[][0-9A-Za-z.:-]{1,260}'

HEALTHY_VOTER_ADDRESS='' # the address of a member that serves and votes
MEMBERSHIP_ERROR=''      # why no member may come or go
MEMBERSHIP_HINT=''

is_joining_host() {
  [[ " ${CONF[MEMBERS_BEFORE]} " != *" ${CONF[HOST]}=${CONF[ADDRESS]} "* ]]
}

# "NAME=ADDRESS ..." NAME=ADDRESS...: do all of the latter serve, and does etcd list the former alone?
can_change_membership() {
  local by=' with --by HOST'
  local -a expected
  read -r -a expected <<< "$1"
  shift
  HEALTHY_VOTER_ADDRESS=${1-}
  HEALTHY_VOTER_ADDRESS=${HEALTHY_VOTER_ADDRESS#*=}
  probe_members_after_election "$@"
  MEMBERSHIP_ERROR=$(describe_unhealthy_members "$@")
  if [[ -n ${MEMBERSHIP_ERROR} ]]; then
    MEMBERSHIP_ERROR="all other members must serve, and not all do:${MEMBERSHIP_ERROR}"
    MEMBERSHIP_HINT=$(print_next_step "$@")
    [[ ${CONF[OPERATION]} != replace || " ${MEMBER_STATE[*]} " == *' healthy '* ]] || MEMBERSHIP_HINT=$(print_no_quorum_hint)
    [[ ${TASK} != leave ]] || by=''
    MEMBERSHIP_HINT+=" If a host is lost for good: bundlegen withdraw SPEC, take it out of the specification, and build${by}."
  elif ! fetch_member_list "${HEALTHY_VOTER_ADDRESS}" || [[ -z ${MEMBER_LIST_CLUSTER_ID} ]]; then
    MEMBERSHIP_ERROR="${1%%=*} does not tell its member list"
    MEMBERSHIP_HINT=${CLUSTER_HEALTH_HINT}
  elif ! compare_member_list "${expected[@]}" || { [[ ${TASK} != leave ]] && ((${#MISSING_MEMBERS[@]} > 0)); }; then
    MEMBERSHIP_ERROR=${MEMBER_LIST_MISMATCH:-"etcd does not list these members, which this bundle expects: ${MISSING_MEMBERS[*]}"}
    MEMBERSHIP_HINT="If somebody is being added, let that end. If the members have changed since, build again; if ${CONF[HOST]} had left: bundlegen replace."
    MEMBERSHIP_HINT+=" If a host is gone: bundlegen withdraw SPEC, take this change out of the specification, and build with --by HOST."
  else
    return 0
  fi
  return 1
}

can_add_member() {
  local member
  local -a present=()
  for member in "${OTHER_MEMBERS[@]}"; do
    [[ ",${CONF[INITIAL_CLUSTER]}" != *",${member%%=*}=$(peer_url "${member#*=}")"* ]] || present+=("${member}")
  done
  can_change_membership "${present[*]}" "${present[@]}" || return 1
  has_no_alarm "${HEALTHY_VOTER_ADDRESS}" && return 0
  MEMBERSHIP_ERROR="etcd must have no alarm, and ${present[0]%%=*} says: ${ALARM}"
  MEMBERSHIP_HINT=${CLUSTER_HEALTH_HINT}
  return 1
}

check_joining() {
  local own KEY_SOURCE=bundle
  if ! can_add_member; then
    fail_check "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  elif find_member_id "${LOCAL_PEER_URL}" own && [[ -n ${MEMBER_NAME_BY_ID[${own}]-} ]] && ! has_interrupted_transaction && ! has_wal; then
    fail_lost_member etcd
  fi
}

# WHO
fail_lost_member() {
  fail_check "$1 knows ${CONF[HOST]} as started, and its data is not here" "$(data_loss_remedy)"
}

# Who has started may never start anew under its old identity, and etcd refuses that only while enough others are up. They are asked as peers,
# because clients get no answer without a leader.
check_newcomer() {
  local member name id KEY_SOURCE=bundle hint="This bundle creates a cluster, and cannot add ${CONF[HOST]} to one that exists."
  if [[ ${CONF[OPERATION]} == restore ]]; then
    ! has_restored_data || return 0
  else
    ! has_wal && ! read_member_record "${HOST_STATE_DIR}/member" || return 0
  fi
  [[ ${CONF[INITIAL_STATE]} != existing ]] || hint="If it was removed, move ${SET_ASIDE_DIRS[*]-} elsewhere, and this bundle adds it again."
  etcd_request_all "${CONF[PEER_PORT]}" GET /members '' "${OTHER_MEMBERS[@]}"
  for member in "${OTHER_MEMBERS[@]}"; do
    name=${member%%=*}
    if [[ -z ${HTTP_STATUS_BY_MEMBER[${name}]} ]]; then
      [[ ${CONF[OPERATION]} == restore ]] || ! is_peer_port_open "${member#*=}" || fail_check "${name} runs, but refuses this bundle's certificate" \
        "If the cluster has another CA by now, or the data of ${CONF[HOST]} is lost: bundlegen replace SPEC ${CONF[HOST]}"
    # a member of before a restore says nothing of the cluster after it
    elif [[ ${CONF[OPERATION]} == restore && ${CLUSTER_ID_BY_MEMBER[${name}]} != "$(initial_cluster_id)" ]] || ! parse_member_list "${HTTP_BODY_BY_MEMBER[${name}]}"; then
      continue
    elif ! find_member_id "${LOCAL_PEER_URL}" id; then
      fail_check "${name} belongs to a running cluster, which does not list ${CONF[HOST]}" "${hint}"
    elif [[ ${PUBLISHED_MEMBER_IDS} == *" ${id} "* ]]; then
      [[ ${#SET_ASIDE_DIRS[@]} -gt 0 && ${id} == "${SET_ASIDE_MEMBER_ID}" ]] || fail_lost_member "${name}"
    elif ((${#SET_ASIDE_DIRS[@]} > 0)); then
      fail_check "${name} has started without data, and does not know this member's data in ${SET_ASIDE_DIRS[*]}" \
        "To begin without it, move it away. To keep it, bring back that of ${name} first."
    fi
    ! has_check_problem newcomer || return 0
  done
}
