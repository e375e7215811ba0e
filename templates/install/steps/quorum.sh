# shellcheck shell=bash
# The steps that keep the cluster available while the local member restarts, pauses or leaves.

# If this run restarts etcd, takes the restart lock and exits with EXIT_FAILED if the restart would endanger the quorum.
require_safe_restart() {
  if is_etcd_restart_needed && ! lock_and_check_quorum; then
    die "${EXIT_FAILED}" "${QUORUM_MESSAGE}" "${QUORUM_HINT}"
  fi
}

# Takes the cluster-wide restart lock and assesses the quorum. Call it immediately before etcd restarts.
# Globals: sets the same variables as assess_quorum.
# Returns: 1 if the restart would break the quorum, or if the members cannot be probed.
lock_and_check_quorum() {
  take_restart_lock
  assess_quorum
  if [[ ${QUORUM_STATE} == unknown ]]; then
    # An interrupted rollback may have left a certificate and a key that do not match, so try the backed-up key pair.
    KEY_SOURCE=earlier assess_quorum
  fi
  [[ ${QUORUM_STATE} != @(lost|unknown) ]]
}

# Tries to transfer leadership if the local member is the leader, so that writes need not wait for an election.
# Arguments: the local member's ID; the address of the member that should become the leader.
hand_over_leadership() {
  local member_id=$1 successor_address=$2 successor_id
  fetch_etcd_status "${CONF[ADDRESS]}" || return 0
  [[ ${JSON_FIELDS[leader]-} == "${member_id}" ]] || return 0
  find_member_id "$(peer_url "${successor_address}")" successor_id || return 0
  transfer_leadership "${CONF[ADDRESS]}" "${member_id}" "${successor_id}" || true
}
