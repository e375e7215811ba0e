# shellcheck shell=bash
# replace: a new member takes the place of a lost one, which must never start without its log. With its data, and another address, it stays the same.

# Prints the peer URL that etcd lists for this member. Its name decides, because an earlier `replace` may never have run.
get_previous_peer_url() {
  local id
  for id in "${MEMBER_IDS[@]}"; do
    [[ ${MEMBER_NAME_BY_ID[${id}]-} == "${CONF[HOST]}" && ${PEER_URL_BY_ID[${id}]} != @("${LOCAL_PEER_URL}"|nowhere) ]] || continue
    printf '%s' "${PEER_URL_BY_ID[${id}]}"
    return 0
  done
  peer_url "$(member_address "${CONF[HOST]}" "${CONF[MEMBERS_BEFORE]}")"
}

# VARIABLE: Sets it to the id that etcd lists for this host, unless that is a new member already.
find_lost_member() {
  local gone
  find_member_id "$(get_previous_peer_url)" "$1" || find_member_id "${LOCAL_PEER_URL}" "$1" || return 1
  # an interrupted run of this bundle may have come that far
  ! has_journal_entry "${HOST_STATE_DIR}/transaction" joins && { ! gone=$(read_journal_entry "${HOST_STATE_DIR}/transaction" gone) || [[ ${gone} == "${!1}" ]]; }
}

# Decides what `replace` is where data is here. It is called again when sealed keys are open.
select_replace_task() {
  local KEY_SOURCE=bundle
  [[ ${TASK} == replace ]] && is_live_system && has_wal || return 0
  if was_replaced; then
    # what is missing is put back
    TASK=configure
  elif has_bundle_keys && read_member_list_from_any "${OTHER_MEMBERS[@]}" && has_moved; then
    TASK=move
  fi
}

# Has this bundle finished here, and is its member's data still here?
was_replaced() {
  local newest
  newest=$(list_generations)
  [[ $(read_journal_entry "${newest%%$'\n'*}" begin || true) == *" ${CONF[CHANGE]}" ]] && ! has_journal_entry "${HOST_STATE_DIR}/transaction" joins \
    && [[ -z $(describe_data_loss || true) ]]
}

# Does etcd list the member whose data is here at its old address?
has_moved() {
  local id
  [[ $(get_previous_peer_url) != "${LOCAL_PEER_URL}" ]] && read_local_wal_identity && find_lost_member id \
    && [[ ${WAL_MEMBER_ID} == "${id}" ]] && ! has_journal_entry "${HOST_STATE_DIR}/transaction" gone
}

# Is the member lost, and do all others serve?
check_replaceable() {
  local id='' address KEY_SOURCE=bundle
  if ! can_add_member; then
    fail_check "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
    return 0
  fi
  address=$(address_of_url "$(get_previous_peer_url)")
  probe_members "it=${address}"
  if [[ ${TASK} == move ]]; then
    # a disk can be copied, and two members with one identity lose what the cluster has acknowledged
    [[ ${MEMBER_STATE[it]} == silent ]] || { [[ -n $(list_etcd_pids) ]] && has_address "${address}"; } \
      || fail_check "${CONF[HOST]} answers at its former address (${address}), so what is here is a copy of its data" \
        "If this machine is to take its place, stop it there (systemctl stop kubelet; pkill -x etcd), and move ${CONF[DATA_DIR]}/member away here."
    pass_check_by_default replaceable "the data of ${CONF[HOST]} is here: it keeps its identity, under another address"
  elif ! find_lost_member id; then
    record_verdict replaceable ok "the lost member is out of the list already"
  elif [[ ${MEMBER_STATE[it]} != silent ]]; then
    fail_check "${CONF[HOST]} (${address}) answers, so it is not lost" \
      "If its data is wrong, stop it first, on its host: systemctl stop kubelet; pkill -x etcd"
  fi
  pass_check_by_default replaceable "${CONF[HOST]} does not answer, and all others serve"
}

# After an interrupted run, the data may be the new member's.
retire_replaced_member_data() {
  ! has_journal_entry "${JOURNAL_DIR}" gone && ! has_journal_entry "${JOURNAL_DIR}" joins || return 0
  move_data_aside
  ! is_live_system || record_running_etcd
}

# Makes room for the data of another member. Nothing may start etcd meanwhile.
move_data_aside() {
  local path
  [[ ! -e ${ROOT}${POD_MANIFEST} ]] || remove_files "${POD_MANIFEST}"
  stop_etcd || fail "etcd does not end" "Stop it by hand, then run this again."
  for path in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    move_directory_aside "${path}" noted
  done
  [[ ! -e ${HOST_STATE_DIR}/member ]] || back_up_files "${CONF[STATE_DIR]}/member"
  remove_member_record
}

# All others are asked again, right before.
remove_lost_member() {
  local id
  can_add_member || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  find_lost_member id || return 0
  [[ ${JOURNALED_ITEMS[${id}]-} == gone ]] || journal_append gone "${id}"
  remove_member "${HEALTHY_VOTER_ADDRESS}" "${id}" \
    || fail "etcd does not take the lost member out of its list: ${MEMBER_CHANGE_ERROR}" "${CLUSTER_HEALTH_HINT}"
  log_info "  the lost member of ${CONF[HOST]} is out of the member list"
}

update_member_peer_url() {
  local id code=0
  can_add_member || fail "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
  ! find_member_id "${LOCAL_PEER_URL}" id || return 0
  find_member_id "$(get_previous_peer_url)" id || fail "etcd lists ${CONF[HOST]} under no address that this bundle knows"
  has_journal_entry "${JOURNAL_DIR}" moved || journal_append moved "${id} $(get_previous_peer_url)"
  request_member_change "${HEALTHY_VOTER_ADDRESS}" update "{\"ID\":\"${id}\",\"peerURLs\":[\"${LOCAL_PEER_URL}\"]}" || code=$?
  ((code == 0)) || { fetch_member_list "${HEALTHY_VOTER_ADDRESS}" && find_member_id "${LOCAL_PEER_URL}" id; } \
    || fail "etcd does not take the new address of ${CONF[HOST]}: ${MEMBER_CHANGE_ERROR}" "${CLUSTER_HEALTH_HINT}"
  log_info "  etcd knows ${CONF[HOST]} at ${LOCAL_PEER_URL}"
}
