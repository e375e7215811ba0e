# shellcheck shell=bash
# Checks for removing members: which entries of the member list to remove, and whether removing them is safe.

readonly NO_MEMBER_LIST_ERROR='cannot read the member list from any healthy member'

# Finds a member that this change removes in the loaded member list.
# The member is matched by name, because its address may have changed. A member that has never started has no name in
# the list and is matched by its peer URL.
# Arguments: the member's name; the variable that receives its ID, or an empty string if it is not listed.
# Globals: on failure, sets MEMBER_CHANGE_ERROR.
# Returns: 1 if two entries match.
find_former_member_id() {
  local name=$1 id_var=$2 former_url candidate_id matched_id=''
  former_url=$(peer_url "${PREVIOUS_ADDRESS[${name}]-}")
  for candidate_id in "${MEMBER_IDS[@]}"; do
    if [[ ${MEMBER_NAME_BY_ID[${candidate_id}]-} != "${name}" ]] \
      && [[ ${PEER_URL_BY_ID[${candidate_id}]} != "${former_url}" ]]; then
      continue
    fi
    if [[ -n ${matched_id} ]]; then
      printf -v MEMBER_CHANGE_ERROR 'etcd lists two members that may be %s: %x (%s) and %x (%s)' "${name}" \
        "${matched_id}" "${PEER_URL_BY_ID[${matched_id}]}" "${candidate_id}" "${PEER_URL_BY_ID[${candidate_id}]}"
      return 1
    fi
    matched_id=${candidate_id}
  done
  # A member with a different name may have taken over the address.
  if [[ -n ${matched_id} && ${MEMBER_NAME_BY_ID[${matched_id}]-${name}} != "${name}" ]]; then
    matched_id=''
  fi
  printf -v "${id_var}" '%s' "${matched_id}"
}

# Succeeds if a member at an address responds to a health request, whether or not it is healthy.
# Arguments: the address.
is_member_responding() {
  local address=$1
  etcd_request "${address}" GET /health
}

# Sorts the members that this change removes into reachable and unreachable ones. Skips members that are not listed.
# Arguments:
#   The members' names, as one whitespace-separated string.
#   The variable that receives the reachable members, each as " NAME (ADDRESS)".
#   Optionally, the variable that receives the IDs of the unreachable members, separated by spaces.
# Returns: 1, with MEMBER_CHANGE_ERROR set, if a name matches two entries of the member list.
classify_leaving_members() {
  local names=$1 reachable_var=$2 unreachable_var=${3:-_} name member_id address descriptions='' ids=''
  for name in ${names}; do
    find_former_member_id "${name}" member_id || return 1
    [[ -n ${member_id} ]] || continue
    address=$(address_of_url "${PEER_URL_BY_ID[${member_id}]}")
    # A hung member does not answer requests, but it still presents its certificate.
    if is_member_responding "${address}" || [[ -n $(fetch_server_certificate "${address}" "${CONF[PEER_PORT]}") ]]; then
      descriptions+=" ${name} (${address})"
    else
      ids+=" ${member_id}"
    fi
  done
  printf -v "${reachable_var}" '%s' "${descriptions}"
  printf -v "${unreachable_var}" '%s' "${ids}"
}

# Prints the names of the hosts that this change removes, except this host, one per line.
list_other_leaving_hosts() {
  local name
  for name in ${CONF[REMOVES]}; do
    if [[ ${name} != "${CONF[HOST]}" ]]; then
      printf '%s\n' "${name}"
    fi
  done
}

# Succeeds if this host has an installation or a running etcd that is not this bundle's member.
has_foreign_member() {
  [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf || -n $(list_etcd_pids) ]] || return 1
  ! is_same_member_installed && ! has_interrupted_transaction
}

# Checks that this host's member can leave: the remaining members are healthy, and it is this member's turn.
# Unreachable members that also leave do not block it. This run removes them first, as they count toward the quorum.
check_leaving() {
  local member name member_id reachable_members leaving_names=" ${CONF[REMOVES]} "
  local -a remaining_members=()
  for member in "${PREVIOUS_MEMBERS[@]}"; do
    if [[ ${leaving_names} != *" ${MEMBER_NAME[${member}]} "* ]]; then
      remaining_members+=("${member}")
    fi
  done
  if has_foreign_member; then
    fail_check "the etcd on this host was not installed as member ${CONF[HOST]} of this cluster" \
      "Run this bundle on ${CONF[HOST]}, after the bundle from change ${CONF[AFTER_CHANGE]:-create}."
  elif ! can_change_membership "${PREVIOUS_MEMBERS[*]}" "${remaining_members[@]}"; then
    fail_check "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  elif ! classify_leaving_members "$(list_other_leaving_hosts)" reachable_members; then
    fail_check "${MEMBER_CHANGE_ERROR}" "$(print_manual_removal_hint)"
  elif ! find_own_member_id member_id && find_member_id "${LOCAL_PEER_URL}" member_id; then
    fail_check "the data on this host does not belong to the current member ${CONF[HOST]}, which runs on another host" \
      "Run this bundle on that host. To clean up this host, run: ${INSTALLED_COMMAND} uninstall"
  else
    # Members leave in the order of REMOVES. A reachable member that comes earlier must run its own bundle first.
    for name in ${leaving_names%%" ${CONF[HOST]} "*}; do
      if [[ ${reachable_members} == *" ${name} ("* ]]; then
        fail_check "${name} must leave the cluster before ${CONF[HOST]}, but it is still a member" \
          "Run this on ${name} first: $(print_bundle_command_of "${name}")"
      fi
    done
  fi
  pass_check_by_default leaving "all remaining members are healthy"
}

# Loads the member list from the first of the given members that is healthy and returns it.
# Arguments: the variable that receives that member's address (`_` to discard it); then the members.
# Globals: sets MEMBER_STATE and loads the member list.
# Returns: 1 if no member returns the list.
read_member_list_from_any() {
  local address_var=$1 member
  shift
  probe_members "$@"
  for member in "$@"; do
    if [[ ${MEMBER_STATE[${member}]} == healthy ]] && fetch_member_list "${MEMBER_ADDRESS[${member}]}"; then
      printf -v "${address_var}" '%s' "${MEMBER_ADDRESS[${member}]}"
      return 0
    fi
  done
  return 1
}

# Checks that the members that this host removes on their behalf (`build --by`) are no longer reachable.
check_gone() {
  local reachable_members
  if ! has_members_to_remove; then
    record_not_applicable gone "this run does not remove any members"
    return 0
  fi
  if ! read_member_list_from_any _ "${MEMBERS[@]}"; then
    if is_unhealthy_due_to_alarm "${CONF[HOST]}"; then
      fail_check "etcd has an active alarm: $(describe_alarms)" "$(print_disarm_hint "${CONF[HOST]}")"
    else
      fail_check "${NO_MEMBER_LIST_ERROR}" "$(print_diagnose_hint)"
    fi
  elif ! classify_leaving_members "$(list_other_leaving_hosts)" reachable_members; then
    fail_check "${MEMBER_CHANGE_ERROR}" "$(print_manual_removal_hint)"
  elif [[ -n ${reachable_members} ]]; then
    fail_check "these members still respond, so they cannot be removed from another host:${reachable_members}" \
      "If a host is hung, power it off. Otherwise, run: $(print_withdraw_command) && bundlegen build cluster.yaml"
  fi
  pass_check_by_default gone "none of the members to be removed are responding: ${CONF[REMOVES]}"
}

# Prints how to remove a member that the installer cannot identify with certainty.
print_manual_removal_hint() {
  printf 'Find the ID of the correct member: %s\n' "$(print_tool_command etcdctl member list)"
  printf 'Remove it, and then run this bundle again: %s' "$(print_tool_command etcdctl member remove ID)"
}

# Succeeds if this bundle removes members and has not done so in an earlier run.
# A bundle removes them only once, because a later change may have added them again.
has_members_to_remove() {
  local journal_dir
  [[ -n ${CONF[REMOVES]} ]] || return 1
  while read -r journal_dir; do
    if is_journal_of_this_bundle "${journal_dir}" && has_journal_entry "${journal_dir}" out; then
      return 1
    fi
  done < <(list_generations)
}
