# shellcheck shell=bash
# etcd's data on this host.

LOCAL_WAL_DIR='' # where this member's log is

# Prints the first file in it; fails without one.
local_wal_file() {
  first_wal_file '' "${ROOT}${LOCAL_WAL_DIR}"
}

has_wal() {
  local_wal_file > /dev/null
}

# Sets WAL_MEMBER_ID and WAL_CLUSTER_ID; fails without a log.
read_local_wal_identity() {
  local file
  file=$(local_wal_file) && read_wal_identity "${file}"
}

# Prints why etcd must not start here; fails if it may.
describe_data_loss() {
  read_member_record "${HOST_STATE_DIR}/member" || return 1
  if ! has_wal; then
    printf "a member has lived here, and its log is not in %s" "${LOCAL_WAL_DIR}"
  elif read_local_wal_identity && [[ -n ${MEMBER_RECORD[MEMBER_ID]-} && ${WAL_MEMBER_ID}/${WAL_CLUSTER_ID} != "${MEMBER_RECORD[MEMBER_ID]}/${MEMBER_RECORD[CLUSTER_ID]-}" ]]; then
    printf '%s holds the data of another member (%x) than the one that has lived here (%x)' "${CONF[DATA_DIR]}" \
      "${WAL_MEMBER_ID}" "${MEMBER_RECORD[MEMBER_ID]}"
  else
    return 1
  fi
}

database_kib() {
  local size
  parse_number size "$(stat -c %s -- "${CONF[DATA_DIR]}/member/snap/db" 2> /dev/null || true)" || true
  printf '%d' "$((size / 1024))"
}

# URL: the id of a founder with this peer URL, in hexadecimal (etcd api/membership/member.go, computeMemberID)
identity_of() {
  local sum
  sum=$(printf '%s%s' "$1" "${CONF[INITIAL_CLUSTER_TOKEN]}" | sha1sum)
  printf '%s' "${sum:0:16}"
}

# VARIABLE: the id of this host's member, which etcd chooses unless it is a founder.
get_initial_member_id() {
  local sum
  [[ ${CONF[INITIAL_STATE]} == new ]] && sum=$(identity_of "${LOCAL_PEER_URL}") && [[ ${sum} =~ ^[0-9a-f]{16}$ ]] || return 1
  printf -v "$1" '%u' "0x${sum}"
}

# In hexadecimal: the hash of the founders' sorted ids (the same folder, genID).
initial_cluster_id() {
  local member sum
  sum=$(for member in ${CONF[INITIAL_CLUSTER]//,/ }; do identity_of "${member#*=}" && printf '\n'; done | LC_ALL=C sort)
  sum=$(printf '%b' "$(sed -E 's/../\\x&/g' <<< "${sum//$'\n'/}")" | sha1sum)
  [[ ${sum} =~ ^[0-9a-f]{40} ]] || return 1
  printf '%x' "0x${sum:0:16}"
}
