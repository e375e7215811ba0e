# shellcheck shell=bash
# The replace operation. A member that has lost its WAL must never start again, so a new member takes its place.
# A member that still has its data and only changes its address keeps its ID (the `move` task).

# Tests whether this host has the data of the member that etcd lists at the host's previous address. A member that has
# caused the alarm CORRUPT is replaced anyway, because that clears it. Fails while the bundle's keys are sealed.
can_move_member() {
  local KEY_SOURCE=bundle
  # A leader that changes its address causes an election, for which can_add_member waits.
  has_bundle_keys && can_add_member && [[ -z ${ALARM} ]] && has_member_moved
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

# Removes the member that is being replaced from the cluster, if it is still listed.
# Checks the other members again first, and exits with EXIT_FAILED if they are unhealthy or the removal fails.
remove_lost_member() {
  local member_id voter_address
  can_join_cluster voter_address || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  find_lost_member member_id || return 0
  # The journal must not record a removal that the lock prevents, because a rollback would not restart that member.
  take_turn_for_removal || fail "${STOP_ERROR}" "${STOP_HINT}"
  if [[ ${JOURNALED_ITEMS[${member_id}]-} != gone ]]; then
    journal_append gone "${member_id}"
  fi
  if ! remove_member_in_turn "${voter_address}" "${member_id}"; then
    fail "could not remove the lost member from the cluster: ${MEMBER_CHANGE_ERROR}" "$(print_diagnose_hint)"
  fi
  release_cluster_lock
  log_info "  the lost member ${CONF[HOST]} was removed from the cluster"
}

# Clears the alarms that the replaced member caused. Exits with EXIT_FAILED if an alarm is still active afterward.
clear_lost_member_alarms() {
  local voter_address
  can_add_member voter_address || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  clear_alarms_of_former_members "${voter_address}"
  if ((${#ACTIVE_ALARMS[@]} > 0)) && ! has_no_blocking_alarm "${voter_address}"; then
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
      fail "could not update the peer URL of ${CONF[HOST]}: ${MEMBER_CHANGE_ERROR}" "$(print_diagnose_hint)"
    fi
  fi
  log_info "  the peer URL of ${CONF[HOST]} is now ${LOCAL_PEER_URL}"
}
