# shellcheck shell=bash
# A member leaves its cluster: with `remove`, or when the change that added it is undone.

CANNOT_LEAVE=''    # why this host's member cannot
MEMBER_HAS_LEFT=no # has it left, so that no etcd is to run here?
readonly CLUSTER_HEALTH_HINT='bundlegen-health --cluster on the host of another member says what is wrong.'

# VARIABLE: Sets it to the id that the list has for this host's member.
find_own_member_id() {
  if read_local_wal_identity; then
    [[ " ${MEMBER_IDS[*]} " == *" ${WAL_MEMBER_ID} "* ]] && printf -v "$1" '%s' "${WAL_MEMBER_ID}"
  else
    find_member_id "${LOCAL_PEER_URL}" "$1"
  fi
}

# [FOLDER]: Takes this member out of the list, and notes that in this journal. Fails with CANNOT_LEAVE.
leave_cluster() {
  local id successor serve
  CANNOT_LEAVE=''
  if ! read_member_list_from_any "${OTHER_MEMBERS[@]}"; then
    CANNOT_LEAVE="no other member serves that could take ${CONF[HOST]} out of the member list"
  elif find_own_member_id id; then
    serve=$(count_serving_voters "${CONF[HOST]}")
    if [[ ${MEMBER_ROLE_BY_ID[${id}]} == voter ]] && ((serve < (VOTER_COUNT - 1) / 2 + 1)); then
      CANNOT_LEAVE="without ${CONF[HOST]} the cluster would lose its quorum; others that serve: ${serve}"
    else
      # so that writes do not wait for an election
      if fetch_etcd_status "${CONF[ADDRESS]}" && [[ ${JSON_FIELDS[leader]-} == "${id}" ]] && find_member_id "$(peer_url "${MEMBER_LIST_SOURCE}")" successor; then
        transfer_leadership "${CONF[ADDRESS]}" "${id}" "${successor}" || true
      fi
      remove_member "${MEMBER_LIST_SOURCE}" "${id}" || CANNOT_LEAVE="etcd does not take ${CONF[HOST]} out of the member list: ${MEMBER_CHANGE_ERROR}"
    fi
  elif [[ ${TASK} == leave && " ${MEMBER_NAME_BY_ID[*]} " == *" ${CONF[HOST]} "* ]] && ! has_wal; then
    CANNOT_LEAVE="etcd lists ${CONF[HOST]} at another address; if it is lost, another host removes it: bundlegen build SPEC --by HOST"
  fi
  [[ -z ${CANNOT_LEAVE} ]] || return 1
  remove_origin_marker
  log_info "  ${CONF[HOST]} is no member any more"
  [[ -z ${1-} ]] || write_journal "$1" left || CANNOT_LEAVE="$1/journal cannot be written"
  [[ -z ${CANNOT_LEAVE} ]]
}

# What `remove` does on the host whose member leaves.
remove_this_member() {
  local -a folders
  mapfile -t folders < <(list_undoable_journals)
  if ((${#folders[@]} > 0)) || [[ -n $(list_etcd_pids) ]]; then
    begin_phase preflight
    require_preflight_pass
    begin_phase place
    log_info "Removing ${CONF[HOST]} from ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    take_pre_change_snapshot
  else
    find_last_uninstalled_change
    if ! is_live_system || [[ ${LAST_UNINSTALLED_CHANGE} == "${CONF[CHANGE]}" ]]; then
      log_info "Already removed; nothing changed: bundlegen has nothing on this host."
      return 0
    fi
    # an uninstalled member is still in the list
    unseal_keys
    KEY_SOURCE=bundle
  fi
  remove_others
  # the oldest journal is discarded last
  leave_cluster "${folders[@]: -1}" || fail "${CANNOT_LEAVE}" "Nothing was changed on this host."
  if ((${#folders[@]} > 0)); then
    run_rollback removed "" "${folders[@]}"
  else
    # the receipt keeps older bundles from bringing the member back
    write_receipt 0 removed
    remove_empty_state
    log_info "Done: this host is as it was before."
  fi
}

# Takes out the others that leave with this change and whose hosts are gone.
remove_others() {
  local name id
  for name in $(list_other_leaving_hosts); do
    read_member_list_from_any "${MEMBERS[@]}" || fail "${NO_MEMBER_LIST_ERROR}" "$(print_no_quorum_hint)"
    find_unreachable_members "${name}" || fail "${MEMBER_CHANGE_ERROR}" "${MANUAL_REMOVAL_HINT}"
    [[ -z ${REACHABLE_LEAVING_MEMBERS} || ${TASK} == leave ]] || fail "${name} answers now, so it is not taken out" "Run this again when it is switched off."
    for id in "${UNREACHABLE_MEMBER_IDS[@]}"; do
      remove_member "${MEMBER_LIST_SOURCE}" "${id}" || fail "etcd does not take ${name} out of its list: ${MEMBER_CHANGE_ERROR}" "${CLUSTER_HEALTH_HINT}"
      log_info "  ${name} is no member any more"
    done
  done
}

# Whom this bundle took out once may have been added again.
has_members_to_remove() {
  local folder
  [[ -n ${CONF[REMOVES]} ]] || return 1
  while read -r folder; do
    ! is_journal_of_this_bundle "${folder}" || ! has_journal_entry "${folder}" out || return 1
  done < <(list_generations)
}

remove_unreachable_members() {
  has_members_to_remove || return 0
  remove_others
  journal_append out
}

# FOLDER: Was the member that this change added taken out again, and not added once more?
has_left_cluster() {
  [[ $(grep -s -E '^(joins |left$)' -- "$1/journal" | tail -n 1) == left ]]
}

# FOLDER...: Prints which of these changes, the newest first, added this host's member. Fails if that stays in etcd's list when they are
# undone, or has left already.
find_join_journal() {
  local folder change
  for folder in "$@"; do
    change=''
    # what was interrupted has restored or replaced nothing
    [[ ${VERB} != uninstall || ${folder} == */transaction ]] || change=$(read_journal_entry "${folder}" begin || true)
    [[ ${change} != *-restore ]] || return 1
    has_journal_entry "${folder}" joins || continue
    # if two that replaced lost members left, neither could come back
    if [[ ${change} == *-replace ]] || has_left_cluster "${folder}"; then return 1; fi
    printf '%s' "${folder}"
    return 0
  done
  return 1
}

# FOLDER...: Before these changes are undone, a member that one of them added leaves.
leave_cluster_before_rollback() {
  local folder id
  MEMBER_HAS_LEFT=no
  is_live_system || return 0
  ! grep -q -s -E '^(joins|gone|left)( |$)' -- "${@/%//journal}" || MEMBER_HAS_LEFT=yes
  if folder=$(find_join_journal "$@") && ! leave_cluster "${folder}"; then
    if [[ ${VERB} == uninstall ]]; then
      warn "${CANNOT_LEAVE}; uninstalled all the same" \
        "If the cluster lives on, take ${CONF[HOST]} out of the specification, and build with --by HOST."
    else
      report_rollback_error "${CANNOT_LEAVE}" "Correct that, then run this again."
    fi
  fi
  # one that stays in the list can come back with its data
  if [[ ${VERB} == uninstall && (${MEMBER_HAS_LEFT} == yes || ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent) ]] \
    && ! grep -q -s -x left -- "${@/%//journal}"; then
    # where etcd has filled its disk, a founder may go all the same
    record_data_origin "$1" || get_initial_member_id id || report_rollback_error "cannot write to ${CONF[DATA_DIR]}/member" "Make room or make it writable, then run this again."
  fi
  ((ROLLBACK_ERROR_COUNT == 0))
}

# OLDEST: Moves an adopted member's data aside, which no journal knows.
move_removed_member_data_aside() {
  [[ ${TASK} == leave ]] || { has_left_cluster "$1" && ! has_journal_entry "$1" joins; } || return 0
  move_aside_and_forget_member "${CONF[DATA_DIR]}/member"
  [[ -z ${CONF[WAL_DIR]} ]] || move_aside_and_forget_member "${CONF[WAL_DIR]}"
}
