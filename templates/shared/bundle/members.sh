# shellcheck shell=bash
# The members that this run knows. Only this file takes the NAME=ADDRESS lists of bundle.conf apart.
#
# Functions pass a member as its key in the tables below. The key of each of MEMBERS is its name. The same name can have
# another address before this change or in etcd's member list. That is a separate member with the key NAME@ADDRESS, so
# look up MEMBER_NAME to print a member that is not from MEMBERS.

declare -A MEMBER_NAME=() MEMBER_ADDRESS=() MEMBER_PEER_URL=()

MEMBERS=()          # the members after this change, in the bundle's order
OTHER_MEMBERS=()    # the same list without this host
PREVIOUS_MEMBERS=() # the members before this change; empty for a new cluster
LOCAL_PEER_URL=''   # the peer URL of this host's member, in the form that etcd lists

declare -A PREVIOUS_ADDRESS=() # by name, the address of each of PREVIOUS_MEMBERS
declare -A INITIAL_PEER_URL=() # by name, the members in the --initial-cluster flag of this host's first start

# Parses a list of NAME=VALUE entries that are separated by spaces or commas.
# Arguments: the list; the array that receives the names in order; the associative array that receives the values.
parse_host_list() {
  local -n _names=$2 _values=$3
  local _entry
  local -a _entries
  IFS=', ' read -r -a _entries <<< "$1"
  _names=() _values=()
  for _entry in "${_entries[@]}"; do
    _names+=("${_entry%%=*}")
    _values["${_entry%%=*}"]=${_entry#*=}
  done
}

# Fills the tables and lists of members.
# Arguments: the value of MEMBERS in this or the installed bundle.conf.
# Globals: sets all variables of this file.
load_members() {
  local member_list=$1 name member
  local -a names
  local -A addresses=()
  get_peer_url "${CONF[ADDRESS]}" LOCAL_PEER_URL
  OTHER_MEMBERS=() PREVIOUS_MEMBERS=()
  parse_host_list "${member_list}" MEMBERS addresses
  for name in "${MEMBERS[@]}"; do
    set_member "${name}" "${name}" "${addresses[${name}]}"
    if [[ ${name} != "${CONF[HOST]}" ]]; then
      OTHER_MEMBERS+=("${name}")
    fi
  done
  # A control plane's bundle has neither of these lists.
  parse_host_list "${CONF[INITIAL_CLUSTER]-}" names INITIAL_PEER_URL
  parse_host_list "${CONF[MEMBERS_BEFORE]-}" names PREVIOUS_ADDRESS
  for name in "${names[@]}"; do
    register_member "${name}" "${PREVIOUS_ADDRESS[${name}]}" member
    PREVIOUS_MEMBERS+=("${member}")
  done
}

# Gets the key of the member with a name and an address, after adding it to the tables if it is new.
# Arguments: name, address, result variable.
register_member() {
  local _name=$1 _address=$2 _result=$3 _key=$1
  if [[ ${MEMBER_ADDRESS[${_name}]-${_address}} != "${_address}" ]]; then
    _key=${_name}@${_address}
  fi
  set_member "${_key}" "${_name}" "${_address}"
  printf -v "${_result}" '%s' "${_key}"
}

# Stores one member in the tables.
# Arguments: key, name, address.
set_member() {
  local member=$1 name=$2 address=$3 url
  get_peer_url "${address}" url
  MEMBER_NAME[${member}]=${name}
  MEMBER_ADDRESS[${member}]=${address}
  MEMBER_PEER_URL[${member}]=${url}
}

# Prints a member as "NAME (ADDRESS)", for use in messages.
# Arguments: member.
format_member() {
  local member=$1
  printf '%s (%s)' "${MEMBER_NAME[${member}]}" "${MEMBER_ADDRESS[${member}]}"
}

# Gets the peer URL for an address.
# Arguments: address, result variable.
get_peer_url() {
  local _address=$1 _result=$2 _host_port
  format_host_port "${_address}" "${CONF[PEER_PORT]}" _host_port
  printf -v "${_result}" 'https://%s' "${_host_port}"
}

# Prints the peer URL for an address.
# Arguments: address.
peer_url() {
  local address=$1 url
  get_peer_url "${address}" url
  printf '%s' "${url}"
}
