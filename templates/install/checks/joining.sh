# shellcheck shell=bash
# Checks that a member can safely join or leave the cluster.
# Each member is probed directly. A membership change is dangerous while a member hangs, and etcd's own
# strict-reconfig-check does not detect a hung member.

MEMBERSHIP_ERROR='' # The reason why the membership cannot be changed now.
MEMBERSHIP_HINT=''  # The remedy for MEMBERSHIP_ERROR.

# Succeeds if the given members are healthy and etcd's member list contains the expected members and no others.
# Arguments: the expected members, as one string; then each member that must be healthy.
# Globals: loads the member list. On failure, sets MEMBERSHIP_ERROR and MEMBERSHIP_HINT.
can_change_membership() {
  local expected=$1 first_member=${2-} unhealthy
  local -a expected_members
  shift
  read -r -a expected_members <<< "${expected}"

  probe_members_after_election "$@"
  unhealthy=$(describe_unhealthy_members "$@")
  if [[ -n ${unhealthy} ]] && is_unhealthy_due_to_alarm "$@"; then
    if ! can_replacement_clear_alarms; then
      MEMBERSHIP_ERROR="etcd has an active alarm: $(describe_alarms)"
      MEMBERSHIP_HINT=$(print_disarm_hint "${first_member}")
      return 1
    fi
  elif [[ -n ${unhealthy} ]]; then
    MEMBERSHIP_ERROR="all other members must be healthy, but some are not:${unhealthy}"
    MEMBERSHIP_HINT=$(print_diagnose_hint)
    if [[ " ${MEMBER_STATE[*]} " == *' healthy '* ]]; then
      MEMBERSHIP_HINT=$(print_next_step "$@")
    fi
    return 1
  fi

  if [[ -z ${first_member} ]]; then
    MEMBERSHIP_ERROR='there is no other member'
    MEMBERSHIP_HINT=$(print_diagnose_hint)
    return 1
  fi
  if ! fetch_member_list "${MEMBER_ADDRESS[${first_member}]}" || [[ -z ${MEMBER_LIST_CLUSTER_ID} ]]; then
    MEMBERSHIP_ERROR="cannot read the member list from ${MEMBER_NAME[${first_member}]}"
    MEMBERSHIP_HINT=$(print_diagnose_hint)
    return 1
  fi

  if ! compare_member_list "${expected_members[@]}"; then
    MEMBERSHIP_ERROR=${MEMBER_LIST_MISMATCH}
  elif [[ ${TASK} != leave ]] && ((${#MISSING_MEMBERS[@]} > 0)); then
    MEMBERSHIP_ERROR="etcd does not list the peer URLs that this bundle expects for: ${MISSING_MEMBERS[*]}"
  else
    return 0
  fi
  MEMBERSHIP_HINT="If a member is being added, wait until it has joined.
If the membership has changed since this bundle was built, rebuild the bundle.
$(print_diagnose_hint Otherwise)"
  return 1
}

# Succeeds if the cluster is stable: the given members are healthy, etcd lists exactly them, and no alarm but NOSPACE
# is active.
# A replacement tolerates the alarms that it clears (see can_replacement_clear_alarms).
# Members that join later in this change are left out. The local member may be listed without being given.
# Arguments: the variable that receives the address of a healthy voting member; then the members.
# Globals: loads the member list. On failure, sets MEMBERSHIP_ERROR and MEMBERSHIP_HINT.
is_cluster_stable() {
  local address_var=$1 member first_member address
  local -a existing_members=()
  shift
  for member in "$@"; do
    if [[ ${INITIAL_PEER_URL[${member}]-} == "${MEMBER_PEER_URL[${member}]}" ]]; then
      existing_members+=("${member}")
    fi
  done
  can_change_membership "${existing_members[*]}" "${existing_members[@]}" || return 1
  first_member=${existing_members[0]}
  address=${MEMBER_ADDRESS[${first_member}]}
  if ! has_no_blocking_alarm "${address}"; then
    if [[ ${ALARM} == unknown ]] || ! fetch_alarms "${address}" || ! can_replacement_clear_alarms; then
      MEMBERSHIP_ERROR="the cluster must have no alarms, but the alarm status on ${first_member} is ${ALARM}"
      MEMBERSHIP_HINT=$(print_diagnose_hint)
      return 1
    fi
  fi
  printf -v "${address_var}" '%s' "${address}"
}

# Succeeds if the other members form a stable cluster (see is_cluster_stable), so that this host can be added.
# Arguments: optionally, the variable that receives the address of a healthy voting member.
# Globals: loads the member list. On failure, sets MEMBERSHIP_ERROR and MEMBERSHIP_HINT.
can_add_member() {
  local address_var=${1:-_}
  is_cluster_stable "${address_var}" "${OTHER_MEMBERS[@]}"
}

# Succeeds unless the other listed members report that etcd would reject a new member on this host. It does so during a
# downgrade, and if the member is older than the cluster version (etcd server/etcdserver/cluster_util.go,
# allowedVersionRange). The member list must be loaded.
# Arguments: the etcd image of the new member.
# Globals: on failure, sets MEMBERSHIP_ERROR and MEMBERSHIP_HINT.
would_etcd_admit() {
  local image=$1 id member version other_version cluster_version='' newer_count=0
  local -a others=()
  for id in "${MEMBER_IDS[@]}"; do
    if [[ ${PEER_URL_BY_ID[${id}]} != "${LOCAL_PEER_URL}" && ${MEMBER_NAME_BY_ID[${id}]-} != "${CONF[HOST]}" ]]; then
      register_member "${MEMBER_NAME_BY_ID[${id}]-${id}}" "$(address_of_url "${PEER_URL_BY_ID[${id}]}")" member
      others+=("${member}")
    fi
  done
  # etcd 3.5 has no such field. If no other member is newer, the downgrade ends by itself (see request_learner).
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/status '{}' "${others[@]}"
  for member in "${others[@]}"; do
    if parse_json "${HTTP_BODY_BY_MEMBER[${member}]}" && [[ ${JSON_FIELDS[leader]-} == [1-9]* ]] \
      && [[ ${JSON_FIELDS[downgradeinfo.enabled]-} == true ]]; then
      MEMBERSHIP_ERROR='a downgrade is enabled, so etcd would not admit a new member'
      MEMBERSHIP_HINT=$(print_cancel_downgrade_hint "${MEMBER_NAME[${member}]}")
      return 1
    fi
  done

  ((${#others[@]} > 0)) && version=$(get_image_version "${image%@*}") || return 0
  for member in "${others[@]}"; do
    query_etcd_version "${MEMBER_ADDRESS[${member}]}" other_version || continue
    if is_newer_etcd_minor "${other_version}" "${version}"; then
      newer_count=$((newer_count + 1))
      cluster_version=${ETCD_CLUSTER_VERSION}
    fi
  done
  # If all other members are newer, etcd raises the cluster version as soon as this host's member has left.
  if ((newer_count == ${#others[@]})) || is_newer_etcd_minor "${cluster_version}" "${version}"; then
    MEMBERSHIP_ERROR="the other members have a newer minor version, so they would not admit etcd ${version}"
    MEMBERSHIP_HINT="This host needs a bundle with their version. $(print_diagnose_hint)"
    return 1
  fi
}

# Succeeds if this bundle's member can be added (see can_add_member), and etcd would admit it. A member that moves or
# has already joined needs no admission.
# Arguments: optionally, the variable that receives the address of a healthy voting member.
# Globals: loads the member list. On failure, sets MEMBERSHIP_ERROR and MEMBERSHIP_HINT.
can_join_cluster() {
  local image
  can_add_member "$@" || return 1
  if [[ ${TASK} == move ]]; then
    return 0
  elif has_wal && find_member_id "${LOCAL_PEER_URL}" _ && { [[ ${TASK} != replace ]] || ! find_lost_member _; }; then
    return 0
  fi
  get_etcd_image image
  would_etcd_admit "${image}"
}

# Checks that this host can join the cluster, and that it has not already joined and then lost its data.
check_joining() {
  local member_id KEY_SOURCE=bundle
  if ! can_join_cluster; then
    fail_check "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  elif find_member_id "${LOCAL_PEER_URL}" member_id && [[ -n ${MEMBER_NAME_BY_ID[${member_id}]-} ]]; then
    # etcd lists a member's name only after that member has started.
    if ! has_interrupted_transaction && ! has_wal; then
      fail_lost_member etcd
    fi
  fi
  pass_check_by_default joining "all other members are healthy, and the member list is as expected"
}

# Fails the current check because this host's member has already started but its data is missing.
# Arguments: the source of that information, for the message: a member name or "etcd".
fail_lost_member() {
  local reporter=$1
  fail_check "${reporter} reports that ${CONF[HOST]} has already started, but its data is not on this host" \
    "$(print_data_loss_hint)"
}

# Succeeds if this run starts the member for the first time, either from scratch or from a snapshot.
is_first_start() {
  if [[ ${CONF[OPERATION]} == restore ]]; then
    if has_restored_data; then
      return 1
    fi
  elif has_wal || read_member_record "${HOST_STATE_DIR}/member"; then
    return 1
  fi
}

# Checks that no other member knows this host's member from an earlier start, if this run bootstraps it.
# A member must never start from scratch under an ID that it has used before, and etcd prevents that only while enough
# other members are up.
check_newcomer() {
  local member KEY_SOURCE=bundle
  if ! is_first_start; then
    report_unproven_vote
    has_check_problem newcomer || record_not_applicable newcomer "this member is already initialized"
    return 0
  fi
  # The peer port responds even if the cluster has no leader. The client port does not.
  etcd_request_all "${CONF[PEER_PORT]}" GET /members '' "${OTHER_MEMBERS[@]}"
  for member in "${OTHER_MEMBERS[@]}"; do
    report_bootstrap_conflict "${member}"
    if has_check_problem newcomer; then
      return 0
    fi
  done
  pass_check_by_default newcomer "found no running member that conflicts with ${CONF[HOST]}"
}

# Fails the current check if another member's response shows that this host's member must not be bootstrapped.
# Must run after etcd_request_all has requested /members from the peer ports.
# Arguments: one of OTHER_MEMBERS.
report_bootstrap_conflict() {
  local name=$1 address=${MEMBER_ADDRESS[$1]} member_id hint
  if [[ -z ${HTTP_STATUS_BY_MEMBER[${name}]} ]]; then
    if [[ ${CONF[OPERATION]} != restore ]] && is_peer_port_open "${address}"; then
      fail_check "${name} is running but rejects this bundle's certificate" "$(print_diagnose_hint)"
    fi
    return 0
  fi
  # A member of the old cluster knows nothing about the restored cluster.
  if [[ ${CONF[OPERATION]} == restore && ${CLUSTER_ID_BY_MEMBER[${name}]} != "$(initial_cluster_id)" ]]; then
    return 0
  fi
  parse_member_list "${HTTP_BODY_BY_MEMBER[${name}]}" || return 0

  if ! find_member_id "${LOCAL_PEER_URL}" member_id; then
    if [[ ${CONF[INITIAL_STATE]} == existing ]]; then
      hint="If ${CONF[HOST]} was removed, move ${SET_ASIDE_DIRS[*]-} elsewhere and run this bundle to add it again."
    else
      hint="This bundle creates a new cluster. It cannot add ${CONF[HOST]} to an existing one."
      hint+=$'\n'$(print_diagnose_hint)
    fi
    fail_check "${name} belongs to a running cluster that does not list ${CONF[HOST]} as a member" "${hint}"
  elif [[ ${PUBLISHED_MEMBER_IDS} == *" ${member_id} "* ]]; then
    if ((${#SET_ASIDE_DIRS[@]} == 0)) || [[ ${member_id} != "${SET_ASIDE_MEMBER_ID}" ]]; then
      fail_lost_member "${name}"
    fi
  elif ((${#SET_ASIDE_DIRS[@]} > 0)); then
    fail_check "${name} was started from scratch, but this member has earlier data in ${SET_ASIDE_DIRS[*]}" \
      "To start from scratch here too, move that data elsewhere. To keep it, first restore the earlier data on ${name}."
  fi
}

# Succeeds if this run replaces a member, and every fetched alarm but NOSPACE is from that member or a former one.
# The member list must be loaded.
can_replacement_clear_alarms() {
  local alarm lost_id=none
  [[ ${TASK} == replace ]] || return 1
  find_lost_member lost_id || true
  for alarm in "${ACTIVE_ALARMS[@]}"; do
    if [[ ${alarm%%:*} != "${lost_id}" && ${alarm} != *:NOSPACE ]] && ! is_alarm_of_former_member "${alarm}"; then
      return 1
    fi
  done
}

# Succeeds if all given members have a leader, and the cluster has an alarm. Must run after probe_members.
# An alarm makes every member report itself as unhealthy, although the membership can still be changed.
# Arguments: the members.
# Globals: on success, has set ACTIVE_ALARMS and loaded the member list.
is_unhealthy_due_to_alarm() {
  local member address=${MEMBER_ADDRESS[$1]}
  for member in "$@"; do
    is_member_voting "${member}" || return 1
  done
  fetch_alarms "${address}" && ((${#ACTIVE_ALARMS[@]} > 0)) && fetch_member_list "${address}"
}
