# shellcheck shell=bash
# The turn, which is taken where etcd is ended or a voter is removed, so that no caller can forget the cluster lock.
# A run that has passed the gate (steps/gate.sh) already has it.

EXCUSED_ETCD_PIDS='' # The etcd processes that this run has found it may end without the lock.

# Tests whether this run is one of the few that end a voting etcd without the lock.
is_exempt_from_lock() {
  if [[ ${VERB} == shutdown ]] || has_diverged_data; then
    return 0 # A shutdown cannot be refused, and a member with wrong data must stop serving at once.
  elif [[ ${VERB} == @(uninstall|rejoin) || ${ACTS_LOCALLY} == yes ]]; then
    return 1
  fi
  # All members stop together for a restore or a CA rotation with --now, and for the rollback of either.
  [[ ${TASK} == restore && ${VERB} != rollback ]] || ! needs_rollback_quorum_check
}

# Tests whether a rollback of the loaded journals must preserve the quorum.
# It cannot after an immediate CA rotation, since members with different CAs reject each other, or after a restore,
# since the rollback shuts the restored cluster down.
needs_rollback_quorum_check() {
  [[ ${CONF[CA_ROUND]} != now && " ${JOURNALED_CHANGES[*]} " != *'-restore '* ]]
}

# Tests whether the local etcd may be one of several voters.
# Globals: those of assess_quorum.
may_vote_with_others() {
  local member status=0
  probe_local_member || status=$?
  ((status != 1)) || return 1
  assess_quorum
  [[ ${MAY_BE_VOTING} == yes ]] && ((${#VOTERS[@]} > 1)) || return 1
  for member in "${VOTERS[@]}"; do
    if is_this_host "${member}"; then
      return 0
    fi
  done
  # It is a learner or has been removed, unless no member has returned a list.
  ((${#MEMBER_IDS[@]} == 0))
}

# Lets this run end the etcd that is running now without the lock.
# Globals: sets EXCUSED_ETCD_PIDS.
excuse_running_etcd() {
  EXCUSED_ETCD_PIDS=$(list_etcd_pids)
}

# Takes the lock, unless this run holds it or may end the local etcd without it.
# Globals: those of passes and assess_quorum.
take_turn() {
  local pids
  is_live_system || return 0
  pids=$(list_etcd_pids)
  if [[ -n ${LOCK_KEEPER_PID} || -z ${pids} || ${pids} == "${EXCUSED_ETCD_PIDS}" ]]; then
    return 0
  fi
  # The member can lose its vote during the wait, when the whole cluster is being uninstalled.
  if ! is_exempt_from_lock && may_vote_with_others && ! take_turn_for_removal && may_vote_with_others; then
    return 1
  fi
  excuse_running_etcd
}

# Takes the lock, whatever the state of the local etcd.
# Globals: those of passes.
take_turn_for_removal() {
  local STOP_KIND=removal
  passes wait_for_cluster_lock
}

# Exits unless take_turn succeeds. Use it only before the first change.
require_turn() {
  take_turn || refuse_stop
}

# Works like remove_member, but takes the lock first if the loaded member list has the member as a voter.
remove_member_in_turn() {
  local address=$1 member_id=$2
  if [[ ${MEMBER_ROLE_BY_ID[${member_id}]-} != learner ]] && ! take_turn_for_removal; then
    MEMBER_CHANGE_ERROR=${STOP_ERROR}
    return 1
  fi
  remove_member "${address}" "${member_id}"
}

# Deletes the claims that earlier runs on this host have left, and those that a restored snapshot has brought back. No
# name is used twice, so a claim that is in the snapshot cannot be that of a live run. Call it once etcd has started.
delete_leftover_claims() {
  local claim
  if [[ -n ${CLAIM_PURPOSE} ]] || [[ ${HEALTH_LEVEL} != @(member|cluster) && ${DATABASE_WAS_FULL} == no ]]; then
    return 0
  fi
  fetch_lock_claims "${CONF[ADDRESS]}" || return 0
  delete_own_claims
  for claim in "${OTHER_CLAIMS[@]}"; do
    if [[ -f ${SNAPSHOT_FILE} ]] && find_database_value "${SNAPSHOT_FILE}" authRoles "${claim}" > /dev/null; then
      delete_claims "${claim}"
    fi
  done
}
