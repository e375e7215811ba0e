# shellcheck shell=bash
# Removing members from the cluster, either in the remove operation or when the change that added one is rolled back.

MEMBER_HAS_LEFT=no       # Whether the local member has left the cluster, in which case a rollback must not start etcd.
MAY_SEND_CLIENTS_AWAY=no # Whether the gate has allowed to end etcd before its removal.
HAS_SENT_CLIENTS_AWAY=no # Whether etcd was ended in preparation for its removal.

# Removes this host's member from the cluster, unless the remaining members would have no quorum.
# Succeeds if the member has already been removed.
# Arguments: the variable that receives an error message; optionally, a journal directory to record the removal in.
# Returns: 1 if the member could not be removed or the journal could not be written.
leave_cluster() {
  local error_var=$1 journal_dir=${2-} healthy_address='' member_id healthy_voters quorum problem=''
  # The voters are counted under the lock.
  if ! take_turn; then
    problem="cannot remove ${CONF[HOST]} from the cluster: ${STOP_ERROR}"
  elif ! read_member_list_from_any healthy_address "${OTHER_MEMBERS[@]}"; then
    problem="cannot remove ${CONF[HOST]} from the cluster, because no other member is healthy"
  elif find_own_member_id member_id; then
    healthy_voters=$(count_serving_voters "${CONF[HOST]}")
    quorum=$(((VOTER_COUNT - 1) / 2 + 1))
    # A bundle that removes the member was built for that purpose, and has already checked the address.
    if [[ ${VERB} != install ]] && is_listed_elsewhere "${member_id}"; then
      problem="etcd lists ${CONF[HOST]} at ${PEER_URL_BY_ID[${member_id}]}, so this machine may be a copy of it"
    elif [[ ${MEMBER_ROLE_BY_ID[${member_id}]} == voter ]] && ((healthy_voters < quorum)); then
      problem="without ${CONF[HOST]} the cluster would lose its quorum (other healthy members: ${healthy_voters})"
    elif hand_over_leadership && ! has_other_serving_voters "${quorum}"; then
      problem="without ${CONF[HOST]} the cluster would lose its quorum, because too few members reach the new leader"
      problem+="; check TCP port ${CONF[PEER_PORT]} between them"
    else
      send_clients_away
      if ! remove_member_in_turn "${healthy_address}" "${member_id}"; then
        problem="could not remove ${CONF[HOST]} from the cluster: ${MEMBER_CHANGE_ERROR}"
      fi
    fi
  elif [[ ${TASK} == leave && " ${MEMBER_NAME_BY_ID[*]} " == *" ${CONF[HOST]} "* ]] && ! has_wal; then
    problem="etcd lists ${CONF[HOST]} at another address; if that member is lost, withdraw this change"
    problem+=" ($(print_withdraw_command)), then $(print_remove_by_hint)"
  fi
  if [[ -n ${problem} ]]; then
    printf -v "${error_var}" '%s' "${problem}"
    return 1
  fi

  excuse_running_etcd
  remove_origin_marker
  log_info "  ${CONF[HOST]} is no longer a member"
  if [[ -n ${journal_dir} ]] && ! write_journal "${journal_dir}" left; then
    printf -v "${error_var}" 'cannot write to %s/journal' "${journal_dir}"
    return 1
  fi
}

# Passes the gate before the `leave` task. An obstacle does not prevent the removal, whose reason it may be.
# The member then keeps running until it has been removed, and leave_cluster protects the quorum.
# Globals: MAY_SEND_CLIENTS_AWAY
pass_gate_for_removal() {
  is_live_system && is_local_member_serving || return 0
  if can_stop_member removal; then
    MAY_SEND_CLIENTS_AWAY=yes
  elif [[ ${STOP_CHECK} == lock ]]; then
    refuse_stop
  elif [[ ${STOP_CHECK} != quorum ]]; then
    warn "etcd might not return if the removal fails, so it runs until it is removed, and some requests may fail"
  fi
}

# Ends etcd just before the `leave` task removes its member, if the other members can commit that without it. A removed
# etcd runs on for a second, in which it holds its clients' requests and then fails them. kubelet keeps running, so the
# member returns if the removal does not happen.
# Globals: HAS_SENT_CLIENTS_AWAY
send_clients_away() {
  if [[ ${MAY_SEND_CLIENTS_AWAY} == yes ]] && (($(count_serving_voters "${CONF[HOST]}") > VOTER_COUNT / 2)); then
    find_etcd_processes
    if ((${#ETCD_PIDS[@]} > 0)); then
      HAS_SENT_CLIENTS_AWAY=yes
      end_etcd_processes "${ETCD_PIDS[@]}" || true
    fi
  fi
}

# Probes the other members again, and tests whether at least the given number of voters among them are serving.
has_other_serving_voters() {
  local required_count
  parse_number required_count "$1" || return 1
  probe_members_after_election "${OTHER_MEMBERS[@]}"
  (($(count_serving_voters "${CONF[HOST]}") >= required_count))
}

# Runs the `leave` task: removes this host's member from the cluster, then rolls back everything that was installed.
# Globals: sets KEY_SOURCE if the host has already been uninstalled.
remove_this_member() {
  local leave_error
  local -a journal_dirs
  mapfile -t journal_dirs < <(list_undoable_journals)
  if ((${#journal_dirs[@]} > 0)) || [[ -n $(list_etcd_pids) ]]; then
    begin_phase preflight
    require_preflight_pass
    keep_open_database
    begin_phase place
    log_info "Removing ${CONF[HOST]} from ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    take_pre_change_snapshot
  else
    find_last_uninstalled_change
    if ! is_live_system || [[ ${LAST_UNINSTALLED_CHANGE} == "${CONF[CHANGE]}" ]]; then
      log_info "Already removed; nothing changed. No bundle is installed on this host."
      return 0
    fi
    # An uninstalled member is still in the member list, but its keys are gone, so the bundle's keys are needed.
    unseal_keys
    KEY_SOURCE=bundle
  fi
  remove_other_leaving_members
  pass_gate_for_removal
  # The removal is recorded in the oldest journal, because the rollback discards that journal last.
  if ! leave_cluster leave_error "${journal_dirs[@]: -1}"; then
    if [[ ${HAS_SENT_CLIENTS_AWAY} == yes ]]; then
      reset_etcd_exit_count
      wait_for_etcd_health member || warn "etcd was stopped for the removal, and is not serving again: ${HEALTH_REASON}"
    fi
    fail "${leave_error}" "No file was changed on this host."
  fi
  # The keys that this needs are gone when the run ends.
  release_cluster_lock
  if ((${#journal_dirs[@]} > 0)); then
    give_up_ca_key
    run_rollback removed "" "${journal_dirs[@]}"
  else
    # The receipt prevents older bundles from reinstalling the member.
    write_receipt 0 removed
    remove_empty_state
    log_info "Done: the changes were undone on this host."
  fi
}

# Removes the other members that leave in this change and are unreachable. Exits with EXIT_FAILED if that fails.
# A reachable member is skipped in the `leave` task, because it runs its own bundle. In any other task it is an error.
remove_other_leaving_members() {
  local name healthy_address reachable_members unreachable_ids member_id
  for name in $(list_other_leaving_hosts); do
    if ! read_member_list_from_any healthy_address "${MEMBERS[@]}"; then
      fail "${NO_MEMBER_LIST_ERROR}" "$(print_diagnose_hint)"
    fi
    if ! classify_leaving_members "${name}" reachable_members unreachable_ids; then
      fail "${MEMBER_CHANGE_ERROR}" "$(print_manual_removal_hint)"
    fi
    if [[ -n ${reachable_members} && ${TASK} != leave ]]; then
      fail "${name} is responding again, so it was not removed" "Power off ${name}, then run this bundle again."
    fi
    for member_id in ${unreachable_ids}; do
      if ! remove_member_in_turn "${healthy_address}" "${member_id}"; then
        fail "could not remove ${name} from the cluster: ${MEMBER_CHANGE_ERROR}" "$(print_diagnose_hint)"
      fi
      log_info "  ${name} is no longer a member"
    done
  done
}

# Removes the lost members that this host removes on their behalf (`build --by`), and records that in the journal.
remove_unreachable_members() {
  has_members_to_remove || return 0
  remove_other_leaving_members
  journal_append out
}

# Prints the journal directory of the change that added the local member, if the rollback must remove the member.
# Arguments: the journal directories of the changes to undo, newest first.
# Returns: 1 if the member should stay in the cluster or has already left.
find_join_journal() {
  local journal_dir begin_entry
  for journal_dir in "$@"; do
    # `uninstall` keeps the membership after a completed restore or replace. An interrupted one does not count.
    begin_entry=''
    if [[ ${VERB} == uninstall && ${journal_dir} != */transaction ]]; then
      begin_entry=$(read_journal_entry "${journal_dir}" begin || true)
    fi
    if [[ ${begin_entry} == *-restore ]]; then
      return 1
    fi
    has_journal_entry "${journal_dir}" joins || continue
    # If two replacement members both left the cluster, neither of them could join again.
    if [[ ${begin_entry} == *-replace ]] || has_left_cluster "${journal_dir}"; then
      return 1
    fi
    printf '%s' "${journal_dir}"
    return 0
  done
  return 1
}

# Removes the local member from the cluster if one of the changes that are about to be undone added it.
# If `uninstall` leaves the member in the cluster, marks its data so that it can be reinstalled later.
# Arguments: the journal directories of the changes to undo, newest first.
# Globals: sets MEMBER_HAS_LEFT.
# Returns: 1 if a rollback error has been reported.
leave_cluster_before_rollback() {
  local newest_journal_dir=${1-} join_journal_dir leave_error hint STOP_CHECK=''
  local -a journal_files=("${@/%//journal}")
  MEMBER_HAS_LEFT=no
  is_live_system || return 0
  if grep -q -s -E '^(joins|gone|left)( |$)' -- "${journal_files[@]}"; then
    MEMBER_HAS_LEFT=yes
  fi
  if join_journal_dir=$(find_join_journal "$@") && ! leave_cluster leave_error "${join_journal_dir}"; then
    if [[ ${VERB} == uninstall && ${STOP_CHECK} != lock ]]; then
      hint="If the cluster is still in use and ${CONF[HOST]} runs nowhere else, remove it from the specification."
      hint+=" Then $(print_remove_by_hint)"
      warn "${leave_error}; uninstalling anyway" "${hint}"
    else
      report_rollback_error "${leave_error}" "Fix the problem, then run this command again."
    fi
  fi
  if [[ ${VERB} == uninstall && (${MEMBER_HAS_LEFT} == yes || ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent) ]] \
    && ! grep -q -s -x left -- "${journal_files[@]}"; then
    # An initial member's data can be recognized without the marker, so a full disk does not block its uninstall.
    if ! record_data_origin "${newest_journal_dir}" && ! get_initial_member_id _; then
      report_rollback_error "cannot write to ${CONF[DATA_DIR]}/member" \
        "Free up disk space or make the directory writable, then run this command again."
    fi
  fi
  ((ROLLBACK_ERROR_COUNT == 0))
}

# Moves the data and WAL of a member that has left the cluster aside.
# The rollback does not do this for an adopted member, because no journal records the creation of its data.
# Arguments: the directory of the oldest journal that is being undone.
move_removed_member_data_aside() {
  local oldest_journal_dir=$1
  if [[ ${TASK} != leave ]]; then
    if ! has_left_cluster "${oldest_journal_dir}" || has_journal_entry "${oldest_journal_dir}" joins; then
      return 0
    fi
  fi
  move_aside_and_forget_member "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}
}
