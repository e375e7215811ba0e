# shellcheck shell=bash
# The steps that re-create the installed member from its peers.
#
# A rejoin is never rolled back, and a second run simply starts over unless the new member's WAL is complete. In
# between, the Pod manifest is withheld, so that nothing starts etcd. The old member has left the cluster by then.

readonly ADMISSION_SECONDS=10 # etcd counts a peer as connected only after 5 seconds, so an earlier refusal may pass.

# Tests whether an earlier run has created the WAL of the member that etcd lists for this host.
# Call read_rejoin_state first.
has_rejoined_wal() {
  local member_id
  read_local_wal_identity && [[ ${WAL_MEMBER_ID} == "${REJOIN_STATE[new_member_id]}" ]] || return 1
  fetch_installed_member_list || refuse "${REJOIN_ERROR}" "${REJOIN_HINT}"
  find_member_id "${LOCAL_PEER_URL}" member_id && [[ ${member_id} == "${WAL_MEMBER_ID}" ]]
}

# Records that a rejoin has begun. Call survey_peers first.
# Globals: sets REJOIN_STATE.
begin_rejoin() {
  REJOIN_STATE[expected_data]=${EXPECTED_DATA:--}
  REJOIN_STATE[cluster_id]=${MEMBER_LIST_CLUSTER_ID}
  REJOIN_STATE[new_member_id]=-
  if print_recorded_token > /dev/null \
    && [[ ${DATA_POSITION[cluster_id]-} == "$(printf '%x' "${MEMBER_LIST_CLUSTER_ID}")" ]]; then
    REJOIN_STATE[token]=$(print_recorded_token)
  fi
  write_rejoin_state
}

# Stops the local member and removes it from the member list. Its data stays in place, so a failure loses nothing.
# Arguments: `yes` if the member is serving.
remove_own_member() {
  local is_serving=$1 member_id=${OWN_MEMBER_ID} hint
  remove_helper_container
  stop_member_processes
  # The removal may only be sent to a quorum that has outlived this member.
  if ! retry 15 1 survey_peers; then
    hint=${REJOIN_HINT}
  elif [[ ${OWN_MEMBER_ID} != "${member_id}" ]]; then
    REJOIN_ERROR="the member list has changed" hint='Run this command again.'
  elif [[ -z ${member_id} ]] || remove_member_in_turn "${PEER_ADDRESS}" "${member_id}"; then
    clear_alarms_of_former_members "${PEER_ADDRESS}"
    return 0
  else
    REJOIN_ERROR=${MEMBER_CHANGE_ERROR} hint=$(print_diagnose_hint)
  fi
  if [[ ${is_serving} == yes ]]; then
    restart_kubelet
  fi
  remove_rejoin_state
  fail "could not remove ${CONF[HOST]} from the member list: ${REJOIN_ERROR}; its data was not moved" "${hint}"
}

# Prints the existing directories with the member's data, one per line. The WAL comes first, so that an interruption
# cannot leave it without its database.
list_member_data_dirs() {
  local dir
  for dir in ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"} "${CONF[DATA_DIR]}/member"; do
    if [[ -e ${dir} || -L ${dir} ]]; then
      printf '%s\n' "${dir}"
    fi
  done
}

# Prints the suffix under which this run keeps the old data.
choose_retired_suffix() {
  local stamp
  stamp=.bundlegen-$(timestamp)
  while [[ -e ${CONF[DATA_DIR]}/member${stamp}${RETIRED_SUFFIX} || -e ${LOCAL_WAL_DIR}${stamp}${RETIRED_SUFFIX} ]]; do
    stamp+=.1
  done
  printf '%s' "${stamp}${RETIRED_SUFFIX}"
}

# Withholds the Pod manifest until there is a new member, and moves the old data aside.
# Arguments: the suffix for its directories.
retire_member_data() {
  local suffix=$1 dir
  if [[ -e ${POD_MANIFEST} ]]; then
    withhold_manifest
  fi
  # Something may have started kubelet again since this run stopped it.
  stop_etcd yes || fail "etcd did not stop" "Stop it manually, then run this command again."
  for dir in $(list_member_data_dirs); do
    if ! move_data "${dir}" "${dir}${suffix}"; then
      fail "cannot move ${dir} aside" "Check its attributes (lsattr -d) and its disk, then run this command again."
    fi
  done
}

# Adds this host to the member list as a learner, unless it is listed. Exits if etcd does not admit it.
# Globals: loads the member list, and sets OWN_MEMBER_ID.
add_own_learner() {
  local started_at
  get_uptime_seconds started_at
  while true; do
    retry 15 1 survey_peers || fail "${REJOIN_ERROR}" "${REJOIN_HINT}"
    [[ -z ${OWN_MEMBER_ID} ]] || break
    if [[ -n ${ABSENT_PEERS} ]]; then
      request_learner "${PEER_ADDRESS}" "${started_at}" "${ADMISSION_SECONDS}" || postpone_rejoin
    else
      request_learner "${PEER_ADDRESS}" "${started_at}" "${JOIN_SECONDS}" || fail_to_add_member
    fi
  done
  # An ID that has been used before must never start without its data.
  if [[ ${MEMBER_ROLE_BY_ID[${OWN_MEMBER_ID}]} != learner || -n ${MEMBER_NAME_BY_ID[${OWN_MEMBER_ID}]-} ]]; then
    fail "another member has appeared at ${LOCAL_PEER_URL}" "$(print_diagnose_hint)"
  fi
}

# Exits with EXIT_UNHEALTHY, because etcd has not admitted this host while other members are absent. Before 3.5.30 and
# 3.6.11, it never does (etcd-io/etcd#21667), so of several broken members, all but the last have to leave first.
postpone_rejoin() {
  # `diagnose` must advise this command again, which it does not after a failure.
  IS_RUN_RECORDED=no
  die "${EXIT_UNHEALTHY}" \
    "${CONF[HOST]} has left the member list, and etcd has not admitted it again: ${MEMBER_CHANGE_ERROR}" \
    "No data was deleted. These members are not serving: ${ABSENT_PEERS}" \
    "Start them, or run \`rejoin\` on them if they are broken. Then run this command again here."
}

# Prints the value of --initial-cluster with which this host joins the loaded member list.
print_current_initial_cluster() {
  local id initial_cluster=${CONF[HOST]}=${LOCAL_PEER_URL}
  for id in "${MEMBER_IDS[@]}"; do
    if [[ ${id} != "${OWN_MEMBER_ID}" ]]; then
      initial_cluster+=",${MEMBER_NAME_BY_ID[${id}]-${id}}=${PEER_URL_BY_ID[${id}]}"
    fi
  done
  printf '%s' "${initial_cluster}"
}

# Creates the learner's WAL, and records it as this host's member.
# Globals: sets CONF[INITIAL_STATE] and REJOIN_STATE.
create_rejoined_wal() {
  local index
  CONF[INITIAL_STATE]=existing
  recreate_data_dir
  create_wal "$(find_member_manifest)" \
    "--initial-cluster=$(print_current_initial_cluster)" --initial-cluster-state=existing
  if ! read_local_wal_identity || [[ ${WAL_MEMBER_ID} != "${OWN_MEMBER_ID}" ]]; then
    fail "etcd has not created the WAL of the new member" "Run this command again."
  fi
  # Later bundles cannot compute the new ID, and recognize the data by this marker if no other member responds.
  write_origin_marker "${CONF[INITIAL_CLUSTER_TOKEN]} ${CONF[CHANGE]}"
  if [[ ${REJOIN_STATE[token]} != - ]]; then
    restore_token_marker "${REJOIN_STATE[token]}"
  fi
  find_access_changes
  for ((index = 0; index < ${#ACCESS_CHANGES[@]}; index += 3)); do
    set_access "${ACCESS_CHANGES[@]:index:3}"
  done
  REJOIN_STATE[new_member_id]=${OWN_MEMBER_ID}
  write_rejoin_state
}

# Starts the new member, and promotes it once it has caught up.
start_rejoined_member() {
  read_local_wal_identity
  if ! write_member_record 0 0; then
    fail "cannot write ${HOST_STATE_DIR}/member" "Free up disk space, then run this command again."
  fi
  record_running_etcd
  release_manifest
  enable_kubelet
  restart_kubelet
  at_exit forget_crashing_member
  promote_to_voter
  wait_for_etcd_health member || fail_unhealthy
  update_member_record
  remove_rejoin_state
}

# Makes the next run start over if the new member cannot run, instead of waiting for it again.
forget_crashing_member() {
  if read_rejoin_state && has_fatal_etcd_error; then
    REJOIN_STATE[new_member_id]=-
    write_rejoin_state
  fi
}
