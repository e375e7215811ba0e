# shellcheck shell=bash
# The replace operation. A member that has lost its WAL must never start again, so a new member takes its place.
# A member that still has its data and only changes its address keeps its ID (the `move` task).

# Prints the peer URL that this host's member had before this change.
# Prefers the entry with this host's name in the loaded member list to the address in bundle.conf, because an earlier
# `replace` may have been built but never run.
get_previous_peer_url() {
  local member_id url
  for member_id in "${MEMBER_IDS[@]}"; do
    url=${PEER_URL_BY_ID[${member_id}]}
    if [[ ${MEMBER_NAME_BY_ID[${member_id}]-} == "${CONF[HOST]}" && ${url} != @("${LOCAL_PEER_URL}"|nowhere) ]]; then
      printf '%s' "${url}"
      return 0
    fi
  done
  peer_url "$(member_address "${CONF[HOST]}" "${CONF[MEMBERS_BEFORE]}")"
}

# Finds the member that this change replaces in the loaded member list.
# Arguments: the variable that receives the member's ID.
# Returns: 1 if the member is no longer listed. An entry that an interrupted run of this bundle added does not count.
find_lost_member() {
  local id_var=$1 listed_id removed_id transaction_dir=${HOST_STATE_DIR}/transaction
  if ! find_member_id "$(get_previous_peer_url)" listed_id && ! find_member_id "${LOCAL_PEER_URL}" listed_id; then
    return 1
  fi
  if has_journal_entry "${transaction_dir}" joins; then
    return 1
  fi
  if removed_id=$(read_journal_entry "${transaction_dir}" gone) && [[ ${removed_id} != "${listed_id}" ]]; then
    return 1
  fi
  printf -v "${id_var}" '%s' "${listed_id}"
}

# Changes the task from `replace` to `configure` or `move` if this host has data that should be kept.
# Detecting a move needs the bundle's keys, so this is called again after sealed keys are unlocked.
# Globals: may set TASK.
select_replace_task() {
  local KEY_SOURCE=bundle
  if [[ ${TASK} != replace ]] || ! is_live_system || ! has_wal; then
    return 0
  fi
  if is_replacement_complete; then
    # Running the bundle again only reinstalls missing files.
    TASK=configure
  elif has_bundle_keys && read_member_list_from_any _ "${OTHER_MEMBERS[@]}" && has_member_moved; then
    TASK=move
  fi
}

# Succeeds if this change is the last one that completed on this host and the new member's data is still intact.
is_replacement_complete() {
  local generations newest_generation
  generations=$(list_generations)
  newest_generation=${generations%%$'\n'*}
  [[ $(read_journal_entry "${newest_generation}" begin || true) == *" ${CONF[CHANGE]}" ]] || return 1
  if has_journal_entry "${HOST_STATE_DIR}/transaction" joins; then
    return 1
  fi
  [[ -z $(describe_data_loss || true) ]]
}

# Succeeds if the data on this host belongs to the member that etcd lists at the host's previous address.
has_member_moved() {
  local member_id
  [[ $(get_previous_peer_url) != "${LOCAL_PEER_URL}" ]] || return 1
  read_local_wal_identity || return 1
  find_lost_member member_id || return 1
  [[ ${WAL_MEMBER_ID} == "${member_id}" ]] || return 1
  ! has_journal_entry "${HOST_STATE_DIR}/transaction" gone
}

# Checks that all other members are healthy, and that the member to replace or move is not running anywhere else.
check_replaceable() {
  local previous_address is_responding=no hint KEY_SOURCE=bundle
  if ! can_add_member; then
    fail_check "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
    return 0
  fi
  previous_address=$(address_of_url "$(get_previous_peer_url)")
  if is_member_responding "${previous_address}"; then
    is_responding=yes
  fi
  if [[ ${TASK} == move ]]; then
    # The disk may be a copy. Two members with the same ID can lose writes that the cluster has acknowledged.
    if [[ ${is_responding} == yes ]] && ! is_local_etcd_at "${previous_address}"; then
      hint="To replace that member with this host, move ${CONF[DATA_DIR]}/member on this host elsewhere,"
      hint+=" and run this on ${previous_address}: systemctl stop kubelet; pkill -x etcd"
      fail_check \
        "${CONF[HOST]} still responds at its previous address (${previous_address}), so the data here is a copy" \
        "${hint}"
    fi
    pass_check_by_default replaceable "${CONF[HOST]} still has its data, so it keeps its member ID at the new address"
  elif ! find_lost_member _; then
    record_verdict replaceable ok "the lost member has already been removed from the cluster"
  elif [[ ${is_responding} == yes ]]; then
    fail_check "${CONF[HOST]} (${previous_address}) still responds, so it is not considered lost" \
      "If its data is corrupt, stop it first by running this on its host: systemctl stop kubelet; pkill -x etcd"
  fi
  pass_check_by_default replaceable "${CONF[HOST]} is not responding, and all other members are healthy"
}

# Succeeds if etcd is running on this host and the host has the given address.
# Arguments: the address.
is_local_etcd_at() {
  local address=$1
  [[ -n $(list_etcd_pids) ]] && has_address "${address}"
}

# Stops the member that is being replaced and moves its remaining data aside.
# Does nothing if an interrupted run has already changed the membership, because the data may be the new member's.
retire_replaced_member_data() {
  if has_journal_entry "${JOURNAL_DIR}" gone || has_journal_entry "${JOURNAL_DIR}" joins; then
    return 0
  fi
  move_data_aside
  if is_live_system; then
    record_running_etcd
  fi
}

# Removes the Pod manifest to stop etcd, moves its data and WAL aside, and removes the member record. This makes room
# for a different member's data.
move_data_aside() {
  local directory
  # Without the manifest, kubelet cannot start etcd while the data is being moved.
  if [[ -e ${ROOT}${POD_MANIFEST} ]]; then
    remove_files "${POD_MANIFEST}"
  fi
  stop_etcd_or_fail
  for directory in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    move_directory_aside "${directory}" noted
  done
  if [[ -e ${HOST_STATE_DIR}/member ]]; then
    back_up_files "${CONF[STATE_DIR]}/member"
  fi
  remove_member_record
}

# Removes the member that is being replaced from the cluster, if it is still listed.
# Checks the other members again first, and exits with EXIT_FAILED if they are unhealthy or the removal fails.
remove_lost_member() {
  local member_id voter_address
  can_add_member voter_address || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  find_lost_member member_id || return 0
  if [[ ${JOURNALED_ITEMS[${member_id}]-} != gone ]]; then
    journal_append gone "${member_id}"
  fi
  if ! remove_member "${voter_address}" "${member_id}"; then
    fail "could not remove the lost member from the cluster: ${MEMBER_CHANGE_ERROR}" "${CLUSTER_HEALTH_HINT}"
  fi
  log_info "  the lost member ${CONF[HOST]} was removed from the cluster"
}

# Clears the alarms that the replaced member caused. Exits with EXIT_FAILED if an alarm is still active afterward.
clear_lost_member_alarms() {
  local voter_address
  can_add_member voter_address || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  clear_alarms_of_former_members "${voter_address}"
  if ((${#ACTIVE_ALARMS[@]} > 0)) && ! has_no_alarm "${voter_address}"; then
    fail "could not clear the lost member's alarm: the alarm status is ${ALARM}" \
      "$(print_disarm_hint "${OTHER_MEMBERS[0]}")"
  fi
}

# Changes this member's peer URL in etcd's member list to the new address. Exits with EXIT_FAILED if that fails.
update_member_peer_url() {
  local member_id voter_address request
  can_add_member voter_address || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  if find_member_id "${LOCAL_PEER_URL}" member_id; then
    return 0
  fi
  if ! find_member_id "$(get_previous_peer_url)" member_id; then
    fail "etcd does not list ${CONF[HOST]} at either its previous or its new address"
  fi
  if ! has_journal_entry "${JOURNAL_DIR}" moved; then
    journal_append moved "${member_id} $(get_previous_peer_url)"
  fi
  request="{\"ID\":\"${member_id}\",\"peerURLs\":[\"${LOCAL_PEER_URL}\"]}"
  if ! request_member_change "${voter_address}" update "${request}"; then
    # The update may have been applied even though the request failed.
    if ! fetch_member_list "${voter_address}" || ! find_member_id "${LOCAL_PEER_URL}" member_id; then
      fail "could not update the peer URL of ${CONF[HOST]}: ${MEMBER_CHANGE_ERROR}" "${CLUSTER_HEALTH_HINT}"
    fi
  fi
  log_info "  the peer URL of ${CONF[HOST]} is now ${LOCAL_PEER_URL}"
}
