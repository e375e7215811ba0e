# shellcheck shell=bash
# The members that the bundle names, and how each of them is.

MEMBERS=()        # NAME=ADDRESS of each, in the bundle's order
OTHER_MEMBERS=()  # the same without this host's
LOCAL_PEER_URL='' # of this host's member, as etcd lists it

# "NAME=ADDRESS ..."
set_members() {
  local member
  CONF[MEMBERS]=$1
  LOCAL_PEER_URL=$(peer_url "${CONF[ADDRESS]}")
  read -r -a MEMBERS <<< "$1"
  OTHER_MEMBERS=()
  for member in "${MEMBERS[@]}"; do
    [[ ${member%%=*} == "${CONF[HOST]}" ]] || OTHER_MEMBERS+=("${member}")
  done
}

# NAME "NAME=ADDRESS ..."
member_address() {
  local member
  for member in $2; do
    [[ ${member%%=*} != "$1" ]] || printf '%s' "${member#*=}"
  done
}

# COMMAND NAME=ADDRESS...: for how many but this host does it succeed with the address? All run at once.
count_other_members_where() {
  local member marks
  marks=$(for member in "${@:2}"; do
    [[ ${member%%=*} == "${CONF[HOST]}" ]] || ! "$1" "${member#*=}" > /dev/null || printf x &
  done)
  printf '%d' "${#marks}"
}

# ADDRESS
is_peer_port_open() {
  is_port_open "$1" "${CONF[PEER_PORT]}"
}

declare -A MEMBER_STATE=() # by name: healthy, unhealthy, or silent
HEALTHY_MEMBER_COUNT=0     # how many are

# NAME=ADDRESS...: each itself, because one that hangs looks well from outside.
probe_members() {
  local name
  MEMBER_STATE=() HEALTHY_MEMBER_COUNT=0
  etcd_request_all "${CONF[CLIENT_PORT]}" GET /health '' "$@"
  for name in "${!HTTP_STATUS_BY_MEMBER[@]}"; do
    MEMBER_STATE[${name}]=unhealthy
    if [[ -z ${HTTP_STATUS_BY_MEMBER[${name}]} ]]; then
      MEMBER_STATE[${name}]=silent
    elif is_healthy_reply "${HTTP_STATUS_BY_MEMBER[${name}]}" "${HTTP_BODY_BY_MEMBER[${name}]}"; then
      MEMBER_STATE[${name}]=healthy HEALTHY_MEMBER_COUNT=$((HEALTHY_MEMBER_COUNT + 1))
    fi
  done
}

# STATUS BODY
is_healthy_reply() {
  [[ $1 == 200 && $2 =~ \"health\":\ ?\"?true ]]
}

# NAME=ADDRESS...: waits some seconds for an election to end.
probe_members_after_election() {
  local attempt
  for attempt in 1 2 3 4 5; do
    probe_members "$@"
    [[ " ${MEMBER_STATE[*]} " == *' unhealthy '* && ${attempt} != 5 ]] || return 0
    sleep 1
  done
}

# NAME=ADDRESS...: prints which are not healthy, and how they are.
describe_unhealthy_members() {
  local member state text=''
  for member in "$@"; do
    state=${MEMBER_STATE[${member%%=*}]-silent}
    [[ ${state} == healthy ]] || text+=" ${member%%=*} (${member#*=}) is ${state};"
  done
  printf '%s' "${text%;}"
}

# ADDRESS: does it take part in a quorum?
has_known_leader() {
  fetch_etcd_status "$1" && [[ ${JSON_FIELDS[leader]-0} =~ ^[1-9] ]]
}

# ADDRESS
peer_url() {
  local place
  format_host_port "$1" "${CONF[PEER_PORT]}" place
  printf 'https://%s' "${place}"
}

# URL
address_of_url() {
  local address=${1#*://}
  address=${address%:*} address=${address#[}
  printf '%s' "${address%]}"
}
