# shellcheck shell=bash
# Whether this machine is the member, or a copy of it such as a cloned virtual machine.
#
# A copy has the member's keys, data and machine ID. Only the address tells them apart.

MOVED_FROM_ADDRESS='' # The address to which a rollback returns the member. A caller sets it in a local variable.

# Tests whether this machine has the member's address, according to this bundle or the installed one.
has_member_address() {
  local address installed_address=''
  get_installed_conf_value ADDRESS installed_address || true
  for address in "${CONF[ADDRESS]}" "${installed_address}" "${MOVED_FROM_ADDRESS}"; do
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

# Prints that this machine is a clone, if it has a member's installation while that member responds on another machine.
# Returns: 1 otherwise.
describe_clone() {
  local name address
  has_displaced_installation || return 1
  name=$(installed_conf_value HOST) && address=$(installed_conf_value ADDRESS) || return 1
  is_peer_port_open "${address}" || return 1
  printf 'this machine is installed as %s, as after cloning, but another machine responds at %s' "${name}" "${address}"
}

# Tests whether a member is installed here whose address this machine lacks. It is a clone, or has lost the address.
has_displaced_installation() {
  local address
  is_live_system && address=$(installed_conf_value ADDRESS) || return 1
  [[ $(installed_conf_value KIND) != control-plane ]] && ! has_address "${address}"
}

# Prints how to clear a clone.
# Arguments: optionally, the words that start the sentence.
print_clone_hint() {
  printf '%s, clear it, which moves its data aside and does not affect the cluster: %s' \
    "${1:-To use this machine for another host}" "$(print_verb_command uninstall --local)"
}
