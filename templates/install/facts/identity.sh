# shellcheck shell=bash
# Whether this machine is the member, or a copy of it such as a cloned virtual machine.
#
# A copy has the member's keys, data and machine ID. Only the address tells them apart.

MOVED_FROM_ADDRESS='' # The address to which a rollback returns the member. A caller sets it in a local variable.

# Tests whether this machine has the member's address, according to this bundle or the installed one.
has_member_address() {
  local address
  for address in "${CONF[ADDRESS]}" "$(installed_conf_value ADDRESS || true)" "${MOVED_FROM_ADDRESS}"; do
    if [[ -n ${address} ]] && has_address "${address}"; then
      return 0
    fi
  done
  return 1
}

# Tests whether the member that is installed here is running on another machine.
is_copy_of_running_member() {
  is_live_system && is_same_host_installed && ! has_member_address && is_peer_port_open "${CONF[ADDRESS]}"
}

# Tests whether the loaded member list has a member at an address that this machine lacks. A copy that is older than a
# move of the member can have the address in its bundle, so only etcd's list is proof.
# Arguments: the member's ID.
is_listed_elsewhere() {
  local member_id=$1
  ! has_address "$(address_of_url "${PEER_URL_BY_ID[${member_id}]}")"
}
