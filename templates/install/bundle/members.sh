# shellcheck shell=bash
# The names and addresses of the members in the bundle.

MEMBERS=()        # NAME=ADDRESS for each member, in the bundle's order
OTHER_MEMBERS=()  # the same list without this host
LOCAL_PEER_URL='' # the peer URL of this host's member, in the form that etcd lists

# Sets the members that this run works with.
# Arguments: one string of space-separated NAME=ADDRESS pairs.
# Globals: sets CONF[MEMBERS], MEMBERS, OTHER_MEMBERS and LOCAL_PEER_URL.
set_members() {
  local member_list=$1 member
  CONF[MEMBERS]=${member_list}
  LOCAL_PEER_URL=$(peer_url "${CONF[ADDRESS]}")
  read -r -a MEMBERS <<< "${member_list}"
  OTHER_MEMBERS=()
  for member in "${MEMBERS[@]}"; do
    if [[ ${member%%=*} != "${CONF[HOST]}" ]]; then
      OTHER_MEMBERS+=("${member}")
    fi
  done
}

# Prints the peer URL for an address.
# Arguments: address.
peer_url() {
  local address=$1 host_port
  format_host_port "${address}" "${CONF[PEER_PORT]}" host_port
  printf 'https://%s' "${host_port}"
}

# Prints the address of the named member, or nothing if it is not in the list.
# Arguments: member name, one string of space-separated NAME=ADDRESS pairs.
member_address() {
  local name=$1 member_list=$2 member
  for member in ${member_list}; do
    if [[ ${member%%=*} == "${name}" ]]; then
      printf '%s' "${member#*=}"
    fi
  done
}
