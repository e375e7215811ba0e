# shellcheck shell=bash
# The local member's data directory, and the IDs that etcd assigns at bootstrap.

LOCAL_WAL_DIR='' # the WAL directory of this host's member

# Prints the path of the local member's first WAL file.
# Returns: 1 if there is no WAL.
local_wal_file() {
  first_wal_file '' "${ROOT}${LOCAL_WAL_DIR}"
}

# Tests whether the local member has a WAL.
has_wal() {
  local_wal_file > /dev/null
}

# Reads the member ID and the cluster ID from the local WAL.
# Globals: sets WAL_MEMBER_ID and WAL_CLUSTER_ID.
# Returns: 1 if there is no WAL or its header cannot be parsed.
read_local_wal_identity() {
  local wal_file
  wal_file=$(local_wal_file) && read_wal_identity "${wal_file}"
}

# Prints why etcd must not start: a member has run on this host, and its WAL is missing or belongs to another member.
# Returns: 0 if it printed a reason, 1 if etcd may start.
describe_data_loss() {
  read_member_record "${HOST_STATE_DIR}/member" || return 1
  if ! has_wal; then
    printf 'a member has run on this host, but its WAL is missing from %s' "${LOCAL_WAL_DIR}"
  elif read_local_wal_identity && is_wal_of_other_member; then
    printf '%s contains the data of member %x, but the member that ran on this host is %x' "${CONF[DATA_DIR]}" \
      "${WAL_MEMBER_ID}" "${MEMBER_RECORD[MEMBER_ID]}"
  else
    return 1
  fi
}

# Tests whether a bundle has stopped the local member, because its data differs from that of other members.
has_diverged_data() {
  [[ -e ${ROOT}${CONF[DATA_DIR]}/member/${DIVERGENCE_MARKER} ]]
}

# Prints the size of etcd's database file in KiB, or 0 if the file does not exist.
database_kib() {
  local file=${CONF[DATA_DIR]}/member/snap/db size=0
  if [[ -f ${file} ]]; then
    parse_number size "$(stat -c %s -- "${file}" 2> /dev/null || true)" || true
  fi
  printf '%d' "$((size / 1024))"
}

# Prints, in hexadecimal, the ID that etcd gives to a member of the initial cluster (etcd api/membership/member.go,
# computeMemberID).
# Arguments: the member's peer URL.
compute_member_id() {
  local url=$1 digest
  digest=$({ printf '%s' "${url}" && print_cluster_token; } | sha1sum)
  printf '%s' "${digest:0:16}"
}

# Gets the decimal ID of this host's member, if it is a member of the initial cluster.
# Arguments: result variable.
# Returns: 1 for a member that joins later, because its ID cannot be predicted.
get_initial_member_id() {
  local _result=$1 _hex_id
  [[ ${CONF[INITIAL_STATE]} == new ]] || return 1
  _hex_id=$(compute_member_id "${LOCAL_PEER_URL}") || return 1
  [[ ${_hex_id} =~ ^[0-9a-f]{16}$ ]] || return 1
  printf -v "${_result}" '%u' "0x${_hex_id}"
}

# Prints, in hexadecimal, the ID that etcd gives to the cluster: a hash of the initial members' sorted IDs (etcd
# api/membership, genID).
# Returns: 1 if the hash could not be computed.
initial_cluster_id() {
  local initial_peer_url sorted_ids digest
  sorted_ids=$(
    for initial_peer_url in "${INITIAL_PEER_URL[@]}"; do
      compute_member_id "${initial_peer_url}" && printf '\n'
    done | LC_ALL=C sort
  )
  digest=$(printf '%b' "$(sed -E 's/../\\x&/g' <<< "${sorted_ids//$'\n'/}")" | sha1sum)
  [[ ${digest} =~ ^[0-9a-f]{40} ]] || return 1
  printf '%x' "0x${digest:0:16}"
}

# Succeeds if a data directory contains data of the cluster that this bundle restores.
# Arguments: optionally, the data directory and the WAL directory. They default to those of this host's member.
has_restored_data() {
  local data_dir=${1-${CONF[DATA_DIR]}} wal_dir=${2-${CONF[WAL_DIR]}} wal_file restored_cluster_id
  [[ -s ${data_dir}/member/snap/db ]] || return 1
  wal_file=$(first_wal_file "${data_dir}" "${wal_dir}") || return 1
  read_wal_identity "${wal_file}" || return 1
  restored_cluster_id=$(initial_cluster_id) || return 1
  [[ $(printf '%x' "${WAL_CLUSTER_ID}") == "${restored_cluster_id}" ]]
}

# Succeeds if this host's member record shows that the member has already started in the restored cluster.
has_restored_member_started() {
  read_member_record "${HOST_STATE_DIR}/member" || return 1
  [[ $(printf '%x' "${MEMBER_RECORD[CLUSTER_ID]:-0}") == "$(initial_cluster_id)" ]]
}

# Succeeds if `stop` has stopped etcd on this host and the restore has not been completed yet.
is_stopped_for_restore() {
  has_journal_entry "${HOST_STATE_DIR}/transaction" stopped
}

# Succeeds if this change is the last one that completed on this host and the member's data is still intact.
is_change_complete() {
  local generations newest_generation
  generations=$(list_generations)
  newest_generation=${generations%%$'\n'*}
  [[ $(read_journal_entry "${newest_generation}" begin || true) == *" ${CONF[CHANGE]}" ]] || return 1
  if is_preparation_journal "${newest_generation}" || has_journal_entry "${HOST_STATE_DIR}/transaction" joins; then
    return 1
  fi
  [[ -z $(describe_data_loss || true) ]]
}
