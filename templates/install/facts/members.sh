# shellcheck shell=bash
# The health of the members in the bundle.

# Prints the number of members, other than this host, for which a predicate succeeds. The calls run in parallel.
# Arguments: a function that takes an address, then the members.
count_other_members_where() {
  local predicate=$1 member marks
  marks=$(
    for member in "${@:2}"; do
      if [[ ${MEMBER_NAME[${member}]} != "${CONF[HOST]}" ]] \
        && "${predicate}" "${MEMBER_ADDRESS[${member}]}" > /dev/null; then
        printf 1
      fi &
    done
  )
  printf '%d' "${#marks}"
}

# Tests whether a host accepts TCP connections on the peer port.
# Arguments: address.
# Returns: the same statuses as is_port_open.
is_peer_port_open() {
  local address=$1
  is_port_open "${address}" "${CONF[PEER_PORT]}"
}

declare -A MEMBER_STATE=() # by member: `healthy`, `unhealthy`, or `silent` (no response)
HEALTHY_MEMBER_COUNT=0

# Queries the /health endpoint of every given member in parallel. Each one is queried directly, because a hung member
# can still look healthy to the others. A member whose only fault is a full database still votes, so it counts as
# healthy, except in a health report (etcd server/etcdserver/api/etcdhttp, getExcludedAlarms).
# Arguments: the members.
# Globals: sets MEMBER_STATE and HEALTHY_MEMBER_COUNT.
probe_members() {
  local member path='/health?exclude=NOSPACE'
  if [[ ${VERB} == @(health|report) ]]; then
    path=/health
  fi
  MEMBER_STATE=() HEALTHY_MEMBER_COUNT=0
  etcd_request_all "${CONF[CLIENT_PORT]}" GET "${path}" '' "$@"
  for member in "${!HTTP_STATUS_BY_MEMBER[@]}"; do
    if [[ -z ${HTTP_STATUS_BY_MEMBER[${member}]} ]]; then
      MEMBER_STATE[${member}]=silent
    elif is_healthy_reply "${HTTP_STATUS_BY_MEMBER[${member}]}" "${HTTP_BODY_BY_MEMBER[${member}]}"; then
      MEMBER_STATE[${member}]=healthy
      HEALTHY_MEMBER_COUNT=$((HEALTHY_MEMBER_COUNT + 1))
    else
      MEMBER_STATE[${member}]=unhealthy
    fi
  done
}

# Tests whether a response from /health reports a healthy member.
# Arguments: HTTP status, response body.
is_healthy_reply() {
  local status=$1 body=$2
  [[ ${status} == 200 && ${body} =~ \"health\":\ ?\"?true ]]
}

# Probes the members once a second while any reports itself unhealthy, for as long as a leader election may take.
# Arguments: the members.
# Globals: sets MEMBER_STATE and HEALTHY_MEMBER_COUNT.
probe_members_after_election() {
  local attempt timeout_ms=1000
  for ((attempt = 1; ; attempt++)); do
    probe_members "$@"
    [[ " ${MEMBER_STATE[*]} " == *' unhealthy '* ]] || return 0
    # A member stands for election after up to twice this timeout, and the first attempts can fail.
    parse_number timeout_ms "$(list_pod_flags "${POD_MANIFEST}" | select_flag_value election-timeout)" 1000 || true
    ((attempt < 5 || attempt < 5 * timeout_ms / 1000)) || return 0
    sleep 1
  done
}

# Prints the name, address and state of each member that was not healthy in the last probe.
# Arguments: the members.
# Outputs: a semicolon-separated list that starts with a space, or nothing if all members are healthy.
describe_unhealthy_members() {
  local member state description=''
  for member in "$@"; do
    state=${MEMBER_STATE[${member}]-silent}
    if [[ ${state} == silent ]]; then
      description+=" $(format_member "${member}") does not respond;"
    elif [[ ${state} != healthy ]]; then
      description+=" $(format_member "${member}") is ${state};"
    fi
  done
  printf '%s' "${description%;}"
}

# Tests whether a member reports a leader, which means that it is part of a quorum.
# Arguments: address.
# Globals: sets JSON_FIELDS to the member's status.
has_known_leader() {
  local address=$1
  fetch_etcd_status "${address}" && [[ ${JSON_FIELDS[leader]-0} =~ ^[1-9] ]]
}
