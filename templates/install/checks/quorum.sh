# shellcheck shell=bash
# Checks that the cluster keeps its quorum while the local member restarts.
# Each voting member is probed directly, because a hung member still looks healthy to its peers.

ETCD_RESTART_NEEDED='' # The cached result of is_etcd_restart_needed: yes, no, or empty before the first call.
IS_ENDING_OUTAGE=no    # Whether the cluster had no quorum at the start, and this run's files may bring it back.

# The effect of stopping the local member, as determined by assess_quorum:
#   kept     The other members form a quorum.
#   none     They do not, but the local member has no vote to take away.
#   small    The cluster has only one or two members, so every restart causes downtime.
#   lost     Other members vote, but too few.
#   unknown  No other member answers this host.
QUORUM_STATE=kept
QUORUM_MESSAGE=''   # A description of QUORUM_STATE.
QUORUM_HINT=''      # The remedy, for the states `lost` and `unknown`.
UNHEALTHY_VOTERS='' # A description of the other voting members that are not healthy.
MAY_BE_VOTING=yes   # It is `no` only if there is evidence that the local member is not part of a quorum.

# Succeeds if this run restarts an existing etcd member. The first call must precede any change to the host.
# Globals: caches the result in ETCD_RESTART_NEEDED.
is_etcd_restart_needed() {
  if [[ -z ${ETCD_RESTART_NEEDED} ]]; then
    ETCD_RESTART_NEEDED=no
    if would_install_restart_etcd; then
      ETCD_RESTART_NEEDED=yes
    fi
  fi
  [[ ${ETCD_RESTART_NEEDED} == yes ]]
}

# Succeeds if this host has a member and the bundle changes something that takes effect only when etcd restarts.
# Globals: overwrites DESIRED_FILES and MISSING_FILES.
would_install_restart_etcd() {
  local path restarting_effects=${ETCD_RESTART_EFFECTS}
  is_live_system || return 1
  # A stopped member with a WAL counts as running, because kubelet may be about to start it.
  if [[ -z $(list_etcd_pids) ]] && ! has_wal; then
    return 1
  fi
  # All members are stopped before a restore.
  if [[ ${CONF[OPERATION]} == restore ]] && ! has_restored_member_started; then
    return 1
  fi
  # An interrupted run may have replaced files that etcd has not read yet.
  if has_interrupted_transaction || ! manifest_is_current; then
    return 0
  fi
  if ! is_same_runtime "${HOST_STATE_DIR}/bundle/bundle.conf" "${PAYLOAD_DIR}/bundle.conf"; then
    return 0
  fi
  if may_kubelet_recreate_pod; then
    restarting_effects+=' kubelet'
  fi
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    if has_restart_effect "${restarting_effects}" "${path}"; then
      add_desired_file "${path}"
    fi
  done
  has_missing_files
}

# Tests whether this bundle changes files of the kubelet that runs this member.
# Globals: overwrites DESIRED_FILES and MISSING_FILES.
would_install_restart_kubelet() {
  local path
  is_live_system && [[ -n $(list_etcd_pids) ]] || return 1
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    if has_restart_effect kubelet "${path}"; then
      add_desired_file "${path}"
    fi
  done
  has_missing_files
}

# Tests whether this run changes the settings of a member that rejects all writes. Call assess_quorum first.
is_configuring_full_database() {
  [[ ${TASK} == configure && ${DATABASE_WAS_FULL} == yes ]]
}

# Checks that the cluster keeps its quorum if this run restarts etcd, or restarts kubelet with changed files.
# Globals: sets IS_ENDING_OUTAGE, and the same variables as assess_quorum.
check_quorum() {
  if ! is_etcd_restart_needed && ! would_install_restart_kubelet; then
    record_not_applicable quorum "this run does not restart etcd"
    return 0
  fi
  assess_quorum
  if [[ ${QUORUM_STATE} == none ]] \
    && [[ ${IS_REVIVING} == yes || ${CONF[CA_ROUND]} == renewal || -z $(list_etcd_pids) ]]; then
    IS_ENDING_OUTAGE=yes
  fi
  if [[ ${QUORUM_STATE} == lost && ${DOWNTIME} == yes ]] && is_configuring_full_database; then
    warn_check "the cluster is unavailable during the restart, which --accept-downtime allows:${UNHEALTHY_VOTERS}"
  elif [[ ${QUORUM_STATE} == lost ]] && is_configuring_full_database; then
    fail_check "${QUORUM_MESSAGE}" \
      "The database is full. To raise its quota with downtime, run the same command with --accept-downtime."
  elif [[ ${QUORUM_STATE} == @(lost|unknown) ]]; then
    fail_check "${QUORUM_MESSAGE}" "${QUORUM_HINT}"
  elif ! is_etcd_restart_needed; then
    pass_check_by_default quorum "this run restarts only kubelet, and no member that the quorum needs is down"
  elif [[ ${QUORUM_STATE} == small ]]; then
    warn_check "${QUORUM_MESSAGE}"
  fi
  pass_check_by_default quorum "${QUORUM_MESSAGE}"
}

# Checks that all other members are healthy and none is a learner, if etcd restarts.
# Requires: check_quorum.
check_other_members() {
  if ! is_etcd_restart_needed; then
    record_not_applicable other-members "this run does not restart etcd"
    return 0
  elif [[ ${IS_REVIVING} == yes || ${IS_RETURNING_MEMBER} == yes ]] && [[ -z $(list_etcd_pids) ]]; then
    record_not_applicable other-members "this member is down, so starting it can only help"
    return 0
  elif [[ ${QUORUM_STATE} == none ]]; then
    record_not_applicable other-members "the cluster has no quorum that a restart could break"
    return 0
  elif is_configuring_full_database; then
    record_not_applicable other-members "the database is full, and a larger quota cannot wait for other members"
    return 0
  elif [[ ${QUORUM_STATE} != @(kept|small) ]]; then
    record_blocked_by other-members quorum
    return 0
  fi
  compare_member_list "${MEMBERS[@]}" || true
  if [[ -n ${UNHEALTHY_VOTERS} ]]; then
    fail_check "not all other members are healthy:${UNHEALTHY_VOTERS}" "$(print_unhealthy_members_hint)"
  fi
  if [[ -n ${LEARNERS} ]]; then
    fail_check "these members are still learners:${LEARNERS}" "Wait until they have been promoted to voting members."
  fi
  pass_check_by_default other-members "none of the other members are unhealthy or awaiting promotion"
}

# Succeeds if a member counts toward the quorum. Must run after probe_members.
# An alarm makes every member report itself as unhealthy, but a member that knows the leader still votes.
# Arguments: the member.
is_member_voting() {
  local member=$1
  case ${MEMBER_STATE[${member}]} in
    healthy) return 0 ;;
    unhealthy) has_known_leader "${MEMBER_ADDRESS[${member}]}" ;;
    *) return 1 ;;
  esac
}

# Tests whether a member is the local one, which etcd lists at its previous address until it has moved.
# Arguments: the member.
is_this_host() {
  local member=$1
  [[ ${MEMBER_ADDRESS[${member}]} == "${CONF[ADDRESS]}" || ${MEMBER_NAME[${member}]} == "${CONF[HOST]}" ]]
}

# Probes all voting members and determines whether the cluster would keep its quorum without the local member.
# Globals: sets the variables at the top of this file from QUORUM_STATE on, VOTERS and MEMBER_STATE.
assess_quorum() {
  local member state other_votes=0 has_leaderless_peer=no local_status=0
  # After a restore, count only the members of the new cluster.
  if [[ ${CONF[OPERATION]} == restore ]] || ((${#PREVIOUS_MEMBERS[@]} == 0)); then
    find_voters "${MEMBERS[@]}"
  else
    find_voters "${PREVIOUS_MEMBERS[@]}"
  fi
  probe_members_after_election "${VOTERS[@]}"
  probe_installed_member || local_status=$?
  UNHEALTHY_VOTERS='' QUORUM_HINT='' MAY_BE_VOTING=yes
  for member in "${VOTERS[@]}"; do
    state=${MEMBER_STATE[${member}]}
    if is_this_host "${member}"; then
      continue
    elif is_member_voting "${member}"; then
      other_votes=$((other_votes + 1))
      # A full database makes all members unhealthy. That must not block this run, which may raise the quota.
      [[ ${state} != healthy && ${DATABASE_WAS_FULL} == no ]] || continue
    elif [[ ${state} == unhealthy ]]; then
      has_leaderless_peer=yes
    fi
    UNHEALTHY_VOTERS+="${UNHEALTHY_VOTERS:+;} $(format_member "${member}") is ${state}"
  done
  may_local_member_vote "${local_status}" "${other_votes}" "${has_leaderless_peer}" || MAY_BE_VOTING=no

  if ((other_votes > ${#VOTERS[@]} / 2)); then
    QUORUM_STATE=kept
    QUORUM_MESSAGE="${other_votes} of ${#VOTERS[@]} members stay available during the restart, so quorum is kept"
    QUORUM_MESSAGE+=" if they can reach each other"
  elif [[ ${MAY_BE_VOTING} == no ]]; then
    QUORUM_STATE=none
    QUORUM_MESSAGE="this member is not part of a quorum that a restart could break:${UNHEALTHY_VOTERS}"
  elif ((${#VOTERS[@]} < 3)); then
    QUORUM_STATE=small
    QUORUM_MESSAGE="a ${#VOTERS[@]}-member cluster is unavailable while etcd stops or pauses on this host"
  elif ((other_votes > 0)); then
    QUORUM_STATE=lost
    QUORUM_MESSAGE="without this member the cluster would lose its quorum:${UNHEALTHY_VOTERS}"
    QUORUM_HINT=$(print_unhealthy_members_hint)
  else
    QUORUM_STATE=unknown
    QUORUM_MESSAGE="no other member shows that the cluster can spare this one:${UNHEALTHY_VOTERS}"
    QUORUM_HINT="Start them, and open TCP port ${CONF[CLIENT_PORT]} between all members."
    if [[ ${MEMBER_STATE[${CONF[HOST]}]-} == silent ]]; then
      QUORUM_HINT="Result of a test connection to the local member: $(describe_connection_failure "${CONF[ADDRESS]}")"
    fi
  fi
}

# Tests whether the local member may be part of a quorum. An etcd that does not answer its own host can still vote.
# Arguments: the status of probe_local_member; the number of other members that vote; `yes` if one has no leader.
may_local_member_vote() {
  local status=$1 other_votes=$2 has_leaderless_peer=$3
  if [[ -z $(list_etcd_pids) || ${status} == 1 ]]; then
    return 1 # It is not running, or reports that it has no leader.
  elif [[ ${status} != 3 && ${ETCD_REPORTED_FAULT} != "${READ_TIMEOUT_FAULT}" ]]; then
    return 0 # It answers, and has a leader.
  elif [[ ${other_votes} == 0 && ${has_leaderless_peer} == yes ]]; then
    return 1 # It does not answer, and the others that do have no leader.
  fi
  ((${#VOTERS[@]} == 1)) || has_peer_connection
}
