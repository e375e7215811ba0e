# shellcheck shell=bash
# etcd's own list of its members.

MEMBER_IDS=()                                                          # in the order of the list
declare -A MEMBER_NAME_BY_ID=() PEER_URL_BY_ID=() MEMBER_ROLE_BY_ID=() # by ID; no name: it has never started; voter or learner
declare -A ID_AT=()                                                    # by peer URL
VOTER_COUNT=0
PUBLISHED_MEMBER_IDS=' '  # the IDs of those that have had a leader
MEMBER_LIST_CLUSTER_ID='' # the id of the cluster that the list is of

# ADDRESS [local|peers]: as the quorum has it; with `local` or `peers`, as this member has it.
fetch_member_list() {
  case ${2-} in
    peers) fetch_peer_member_list "$1" ;;
    local) etcd_request "$1" POST /v3/cluster/member/list '{}' ;;
    *) etcd_request "$1" POST /v3/cluster/member/list '{"linearizable":true}' ;;
  esac || true
  parse_member_list "${HTTP_BODY}"
}

# JSON: peers get the list without anything around it.
parse_member_list() {
  local index id place before=members.
  MEMBER_IDS=() MEMBER_NAME_BY_ID=() PEER_URL_BY_ID=() MEMBER_ROLE_BY_ID=() ID_AT=() VOTER_COUNT=0 PUBLISHED_MEMBER_IDS=' ' MEMBER_LIST_CLUSTER_ID=''
  parse_json "$1" || return 1
  [[ -z ${JSON_FIELDS[0]-} ]] || before=''
  ! is_uint64 "${JSON_FIELDS[header.cluster_id]-}" || MEMBER_LIST_CLUSTER_ID=${JSON_FIELDS[header.cluster_id]}
  for ((index = 0; ; index++)); do
    place=${before}${index}
    [[ -n ${JSON_FIELDS[${place}]-} ]] || break
    id=${JSON_FIELDS[${place}.id]-}
    is_uint64 "${id}" || return 1
    MEMBER_IDS+=("${id}")
    MEMBER_ROLE_BY_ID[${id}]=voter PEER_URL_BY_ID[${id}]=nowhere
    [[ ${JSON_FIELDS[${place}.islearner]-} != true ]] || MEMBER_ROLE_BY_ID[${id}]=learner
    [[ ${MEMBER_ROLE_BY_ID[${id}]} != voter ]] || VOTER_COUNT=$((VOTER_COUNT + 1))
    [[ ! ${JSON_FIELDS[${place}.name]-} =~ ^[A-Za-z0-9._-]{1,253}$ ]] || MEMBER_NAME_BY_ID[${id}]=${JSON_FIELDS[${place}.name]}
    [[ ! ${JSON_FIELDS[${place}.peerurls.0]-} =~ ^${URL_PATTERN}$ ]] || PEER_URL_BY_ID[${id}]=${JSON_FIELDS[${place}.peerurls.0]}
    ID_AT[${PEER_URL_BY_ID[${id}]}]=${id}
    [[ -z ${JSON_FIELDS[${place}.clienturls.0]-} ]] || PUBLISHED_MEMBER_IDS+="${id} "
  done
  ((${#MEMBER_IDS[@]} > 0))
}

# URL VARIABLE: fails if no member has this peer URL.
find_member_id() {
  [[ -n ${ID_AT[$1]-} ]] && printf -v "$2" '%s' "${ID_AT[$1]}"
}

# ID
describe_member() {
  printf '%s (%s)' "${MEMBER_NAME_BY_ID[$1]-one that has never started}" "${PEER_URL_BY_ID[$1]}"
}

EXTRA_MEMBERS=() MISSING_MEMBERS=() # IDs in the list; names
LEARNERS=''                         # the other members that have no vote yet
MEMBER_LIST_MISMATCH=''             # a member that should not be in the list, or has no vote yet

# NAME=ADDRESS...: with this host and these members. Fails if there is a DIFFERENCE.
compare_member_list() {
  local member id url own known
  own=" ${LOCAL_PEER_URL} "
  # until it has its new address, a replaced member is known by its name, or by its old address if it has never started
  [[ ${CONF[OPERATION]} != replace ]] || own+="${CONF[HOST]} $(get_previous_peer_url) "
  known=${own} EXTRA_MEMBERS=() MISSING_MEMBERS=() LEARNERS=''
  for member in "$@"; do
    url=$(peer_url "${member#*=}")
    known+="${url} ${member%%=*} "
    find_member_id "${url}" id || MISSING_MEMBERS+=("${member%%=*}")
  done
  for id in "${MEMBER_IDS[@]}"; do
    [[ ${known} == *" ${PEER_URL_BY_ID[${id}]} "* || ${known} == *" ${MEMBER_NAME_BY_ID[${id}]-:} "* ]] || EXTRA_MEMBERS+=("${id}")
    [[ ${MEMBER_ROLE_BY_ID[${id}]} != learner || ${own} == *" ${PEER_URL_BY_ID[${id}]} "* ]] || LEARNERS+=" $(describe_member "${id}")"
  done
  MEMBER_LIST_MISMATCH=${LEARNERS:+"being added, and not a voting member yet:${LEARNERS}"}
  ((${#EXTRA_MEMBERS[@]} == 0)) || MEMBER_LIST_MISMATCH="etcd lists a member that this bundle does not know: $(describe_member "${EXTRA_MEMBERS[0]}")"
  [[ -z ${MEMBER_LIST_MISMATCH} ]]
}

VOTERS=() # NAME=ADDRESS of each member with a vote

# NAME=ADDRESS...: by etcd's list, because members may have changed since this bundle was built; in the order in which bundles are run.
find_voters() {
  local member id address
  VOTERS=()
  for member in "${CONF[HOST]}=${CONF[ADDRESS]}" "$@"; do
    ! fetch_member_list "${member#*=}" peers || break
  done
  for member in "$@"; do
    ! find_member_id "$(peer_url "${member#*=}")" id || [[ ${MEMBER_ROLE_BY_ID[${id}]} != voter ]] || VOTERS+=("${member}")
  done
  for id in "${MEMBER_IDS[@]}"; do
    address=$(address_of_url "${PEER_URL_BY_ID[${id}]}")
    [[ ${MEMBER_ROLE_BY_ID[${id}]} != voter || " ${VOTERS[*]} " == *"=${address} "* ]] || VOTERS+=("${MEMBER_NAME_BY_ID[${id}]-${address}}=${address}")
  done
  ((${#VOTERS[@]} > 0)) || VOTERS=("$@")
}

# [NAME]: without this one. Needs probe_members and fetch_member_list.
count_serving_voters() {
  local id name count=0
  for id in "${MEMBER_IDS[@]}"; do
    name=${MEMBER_NAME_BY_ID[${id}]-none}
    [[ ${MEMBER_ROLE_BY_ID[${id}]} != voter || ${name} == "${1-}" || ${MEMBER_STATE[${name}]-} != healthy ]] || count=$((count + 1))
  done
  printf '%d' "${count}"
}
