# shellcheck shell=bash
# The member list as etcd reports it. It can differ from the members that the bundle names.

MEMBER_IDS=()                   # decimal IDs, in the order of the list
declare -A MEMBER_NAME_BY_ID=() # has no entry for a member that has never started
declare -A PEER_URL_BY_ID=()    # `nowhere` for a member without a valid peer URL
declare -A MEMBER_ROLE_BY_ID=() # `voter` or `learner`
declare -A MEMBER_ID_BY_PEER_URL=()
VOTER_COUNT=0
PUBLISHED_MEMBER_IDS=' '  # the members that have published client URLs, which a member does once it has seen a leader
MEMBER_LIST_CLUSTER_ID='' # the ID of the cluster that returned the list

# Fetches and parses the member list. By default the read is linearizable, so it needs a quorum. With `local` (client
# port) or `peers` (peer port), the member returns its own copy of the list.
# Arguments: address, optionally `local` or `peers`.
# Globals: sets the same variables as parse_member_list.
# Returns: 1 without a valid list.
fetch_member_list() {
  local address=$1 mode=${2-}
  case ${mode} in
    peers) fetch_peer_member_list "${address}" ;;
    local) etcd_request "${address}" POST /v3/cluster/member/list '{}' ;;
    *) etcd_request "${address}" POST /v3/cluster/member/list '{"linearizable":true}' ;;
  esac || true
  parse_member_list "${HTTP_BODY}"
}

# Parses a member list from either the client port or the peer port.
# Arguments: JSON text.
# Globals: sets MEMBER_IDS, the *_BY_ID maps, MEMBER_ID_BY_PEER_URL, VOTER_COUNT, PUBLISHED_MEMBER_IDS and
#   MEMBER_LIST_CLUSTER_ID.
# Returns: 1 if the list is invalid or empty.
parse_member_list() {
  local json=$1 index id entry prefix=members.
  MEMBER_IDS=() MEMBER_NAME_BY_ID=() PEER_URL_BY_ID=() MEMBER_ROLE_BY_ID=() MEMBER_ID_BY_PEER_URL=()
  VOTER_COUNT=0 PUBLISHED_MEMBER_IDS=' ' MEMBER_LIST_CLUSTER_ID=''
  parse_json "${json}" || return 1
  # The peer port returns a bare array.
  if [[ -n ${JSON_FIELDS[0]-} ]]; then
    prefix=''
  fi
  if is_uint64 "${JSON_FIELDS[header.cluster_id]-}"; then
    MEMBER_LIST_CLUSTER_ID=${JSON_FIELDS[header.cluster_id]}
  fi
  for ((index = 0; ; index++)); do
    entry=${prefix}${index}
    [[ -n ${JSON_FIELDS[${entry}]-} ]] || break
    id=${JSON_FIELDS[${entry}.id]-}
    is_uint64 "${id}" || return 1
    MEMBER_IDS+=("${id}")
    if [[ ${JSON_FIELDS[${entry}.islearner]-} == true ]]; then
      MEMBER_ROLE_BY_ID[${id}]=learner
    else
      MEMBER_ROLE_BY_ID[${id}]=voter
      VOTER_COUNT=$((VOTER_COUNT + 1))
    fi
    if [[ ${JSON_FIELDS[${entry}.name]-} =~ ^[A-Za-z0-9._-]{1,253}$ ]]; then
      MEMBER_NAME_BY_ID[${id}]=${JSON_FIELDS[${entry}.name]}
    fi
    PEER_URL_BY_ID[${id}]=nowhere
    if [[ ${JSON_FIELDS[${entry}.peerurls.0]-} =~ ^${URL_PATTERN}$ ]]; then
      PEER_URL_BY_ID[${id}]=${JSON_FIELDS[${entry}.peerurls.0]}
    fi
    MEMBER_ID_BY_PEER_URL[${PEER_URL_BY_ID[${id}]}]=${id}
    if [[ -n ${JSON_FIELDS[${entry}.clienturls.0]-} ]]; then
      PUBLISHED_MEMBER_IDS+="${id} "
    fi
  done
  ((${#MEMBER_IDS[@]} > 0))
}

# Looks up a member's ID by its peer URL in the last fetched member list.
# Arguments: peer URL, result variable.
# Returns: 1 if no member has that URL.
find_member_id() {
  local _id=${MEMBER_ID_BY_PEER_URL[$1]-} _result=$2
  [[ -n ${_id} ]] && printf -v "${_result}" '%s' "${_id}"
}

# Prints a member's name and peer URL, for use in messages.
# Arguments: member ID.
describe_member() {
  local id=$1
  printf '%s (%s)' "${MEMBER_NAME_BY_ID[${id}]-an unnamed member that has never started}" "${PEER_URL_BY_ID[${id}]}"
}

EXTRA_MEMBERS=()        # the IDs of members that etcd lists but the bundle does not expect
MISSING_MEMBERS=()      # the names of expected members whose peer URL etcd does not list
LEARNERS=''             # descriptions of the learners on other hosts, each preceded by a space
MEMBER_LIST_MISMATCH='' # a message about the first unexpected member, or else about the learners

# Compares the last fetched member list with the expected members. This host's member is always allowed in the list.
# Arguments: the expected members.
# Globals: sets EXTRA_MEMBERS, MISSING_MEMBERS, LEARNERS and MEMBER_LIST_MISMATCH.
# Returns: 1 if the list has an unexpected member or a learner on another host. Missing members do not cause a failure.
compare_member_list() {
  local member id url expected_aliases local_aliases=" ${LOCAL_PEER_URL} "
  # Until its peer URL is updated, a replaced member is identified by its name, or by its previous peer URL if it has
  # never started.
  if [[ ${CONF[OPERATION]} == replace ]]; then
    local_aliases+="${CONF[HOST]} $(get_previous_peer_url) "
  fi
  expected_aliases=${local_aliases}
  EXTRA_MEMBERS=() MISSING_MEMBERS=() LEARNERS='' MEMBER_LIST_MISMATCH=''
  for member in "$@"; do
    url=${MEMBER_PEER_URL[${member}]}
    expected_aliases+="${url} ${MEMBER_NAME[${member}]} "
    if ! find_member_id "${url}" id; then
      MISSING_MEMBERS+=("${MEMBER_NAME[${member}]}")
    fi
  done
  for id in "${MEMBER_IDS[@]}"; do
    url=${PEER_URL_BY_ID[${id}]}
    # For a member without a name, the colon is a placeholder that matches nothing.
    if [[ ${expected_aliases} != *" ${url} "* && ${expected_aliases} != *" ${MEMBER_NAME_BY_ID[${id}]-:} "* ]]; then
      EXTRA_MEMBERS+=("${id}")
    fi
    if [[ ${MEMBER_ROLE_BY_ID[${id}]} == learner && ${local_aliases} != *" ${url} "* ]]; then
      LEARNERS+=" $(describe_member "${id}")"
    fi
  done
  if ((${#EXTRA_MEMBERS[@]} > 0)); then
    MEMBER_LIST_MISMATCH="etcd lists a member that is not in this bundle: $(describe_member "${EXTRA_MEMBERS[0]}")"
  elif [[ -n ${LEARNERS} ]]; then
    MEMBER_LIST_MISMATCH="a member is still joining and cannot vote yet:${LEARNERS}"
  fi
  [[ -z ${MEMBER_LIST_MISMATCH} ]]
}

VOTERS=() # the voting members

# Determines the current voting members from etcd, because membership may have changed since the bundle was built.
# The given members come first, in the order in which their bundles are run. If no member returns a list, all the
# given members count as voters.
# Arguments: the members that the bundle names.
# Globals: sets VOTERS and the same variables as parse_member_list. Registers the voters that were not given.
find_voters() {
  local member id address voter_addresses=' '
  VOTERS=()
  if ! fetch_member_list "${CONF[ADDRESS]}" peers; then
    for member in "$@"; do
      if fetch_member_list "${MEMBER_ADDRESS[${member}]}" peers; then
        break
      fi
    done
  fi
  for member in "$@"; do
    if find_member_id "${MEMBER_PEER_URL[${member}]}" id && [[ ${MEMBER_ROLE_BY_ID[${id}]} == voter ]]; then
      VOTERS+=("${member}")
      voter_addresses+="${MEMBER_ADDRESS[${member}]} "
    fi
  done
  for id in "${MEMBER_IDS[@]}"; do
    address=$(address_of_url "${PEER_URL_BY_ID[${id}]}")
    if [[ ${MEMBER_ROLE_BY_ID[${id}]} == voter && ${voter_addresses} != *" ${address} "* ]]; then
      register_member "${MEMBER_NAME_BY_ID[${id}]-${address}}" "${address}" member
      VOTERS+=("${member}")
      voter_addresses+="${address} "
    fi
  done
  if ((${#VOTERS[@]} == 0)); then
    VOTERS=("$@")
  fi
}

# Prints the number of healthy voting members. Call probe_members and fetch_member_list first.
# Arguments: optional name of a member to leave out.
count_serving_voters() {
  local excluded=${1-} id name count=0
  for id in "${MEMBER_IDS[@]}"; do
    name=${MEMBER_NAME_BY_ID[${id}]-none}
    if [[ ${MEMBER_ROLE_BY_ID[${id}]} == voter && ${name} != "${excluded}" &&
      ${MEMBER_STATE[${name}]-} == healthy ]]; then
      count=$((count + 1))
    fi
  done
  printf '%d' "${count}"
}

# Succeeds if the data on this host belongs to the member that etcd lists at the host's previous address.
# The member list must be loaded.
has_member_moved() {
  local member_id
  [[ $(get_previous_peer_url) != "${LOCAL_PEER_URL}" ]] || return 1
  read_local_wal_identity || return 1
  find_lost_member member_id || return 1
  [[ ${WAL_MEMBER_ID} == "${member_id}" ]] || return 1
  ! has_journal_entry "${HOST_STATE_DIR}/transaction" gone
}

# Prints the peer URL that this host's member had before this change.
# Prefers the entry with this host's name in the loaded member list to the address in bundle.conf, because an earlier
# `replace` may have been built but never run.
get_previous_peer_url() {
  local member_id url
  for member_id in "${MEMBER_IDS[@]}"; do
    url=${PEER_URL_BY_ID[${member_id}]}
    if [[ ${MEMBER_NAME_BY_ID[${member_id}]-} == "${CONF[HOST]}" && ${url} != @("${LOCAL_PEER_URL}"|nowhere) ]]; then
      printf '%s' "${url}"
      return 0
    fi
  done
  peer_url "${PREVIOUS_ADDRESS[${CONF[HOST]}]-}"
}

# Finds the member that this change replaces in the loaded member list.
# Arguments: the variable that receives the member's ID.
# Returns: 1 if the member is no longer listed. An entry that an interrupted run of this bundle added does not count.
find_lost_member() {
  local id_var=$1 listed_id removed_id transaction_dir=${HOST_STATE_DIR}/transaction
  if ! find_member_id "$(get_previous_peer_url)" listed_id && ! find_member_id "${LOCAL_PEER_URL}" listed_id; then
    return 1
  fi
  if has_journal_entry "${transaction_dir}" joins; then
    return 1
  fi
  if removed_id=$(read_journal_entry "${transaction_dir}" gone) && [[ ${removed_id} != "${listed_id}" ]]; then
    return 1
  fi
  printf -v "${id_var}" '%s' "${listed_id}"
}
