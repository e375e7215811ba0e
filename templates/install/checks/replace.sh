# shellcheck shell=bash
# The preflight check of a member that is replaced or moves to another address.

# Checks that all other members are healthy, and that the member to replace or move is not running anywhere else.
check_replaceable() {
  local previous_address is_responding=no hint KEY_SOURCE=bundle
  if ! can_join_cluster; then
    fail_check "${MEMBERSHIP_ERROR}" "${MEMBERSHIP_HINT}"
    return 0
  fi
  if [[ ${TASK} == replace && -z ${ALARM} ]] && has_member_moved; then
    fail_check "${CONF[HOST]} can keep its data, but the other members had no leader when this run began" \
      "Run the bundle again."
    return 0
  fi
  previous_address=$(address_of_url "$(get_previous_peer_url)")
  if is_member_responding "${previous_address}"; then
    is_responding=yes
  fi
  if [[ ${TASK} == move ]]; then
    # The disk may be a copy. Two members with the same ID can lose writes that the cluster has acknowledged.
    if [[ ${is_responding} == yes ]] && ! is_local_etcd_at "${previous_address}"; then
      hint=$(print_clone_hint 'This machine is a clone. Before you use it')
      hint+=$'\n'"To replace the original with it, then run this on ${previous_address}:"
      hint+=" ${INSTALLED_COMMAND} stop --local"
      fail_check \
        "${CONF[HOST]} still responds at its previous address (${previous_address}), so the data here is a copy" \
        "${hint}"
    fi
    pass_check_by_default replaceable "${CONF[HOST]} still has its data, so it keeps its member ID at the new address"
  elif ! find_lost_member _; then
    record_verdict replaceable ok "the lost member has already been removed from the cluster"
  elif [[ ${is_responding} == yes ]]; then
    fail_check "${CONF[HOST]} (${previous_address}) still responds, so it is not considered lost" \
      "To replace it anyway, first stop it by running this on its host: ${INSTALLED_COMMAND} stop --local"
  fi
  pass_check_by_default replaceable "${CONF[HOST]} is not responding, and all other members are healthy"
}

# Succeeds if etcd is running on this host and the host has the given address.
# Arguments: the address.
is_local_etcd_at() {
  local address=$1
  [[ -n $(list_etcd_pids) ]] && has_address "${address}"
}
