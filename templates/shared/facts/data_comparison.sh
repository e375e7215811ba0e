# shellcheck shell=bash
# The exact comparison of the members' data.
#
# A status has a member's revision, then its commit index, and then its applied index (etcd
# server/etcdserver/api/v3rpc/maintenance.go). Any member of the same history that has applied that commit index has
# therefore reached that revision, and has the same hash there. This needs no tolerance, however busy the cluster is.

readonly CATCH_UP_ATTEMPTS=10 # How often to ask a member that lags behind, half a second apart.
readonly HASH_TIMEOUT_SECONDS=60

COMPARED_MEMBERS=() # The members of this cluster that have reported their position.
FOREIGN_MEMBERS=()  # The members that have reported another cluster ID.
FURTHEST_MEMBER=''  # The first member with the highest revision.
HASHED_REVISION=''  # The revision at which HASH_BY_MEMBER was computed.

# For each compared member: its revision, its hash if that is comparable, and how it relates to the highest revision:
#   reached  It has that revision.
#   lacking  It is further behind than the Raft entries that it has yet to apply can explain.
#   lagging  It has not applied all entries in time, so nothing is known.
declare -A REVISION_BY_MEMBER=() HASH_BY_MEMBER=() PROGRESS_BY_MEMBER=()

# Prints the ID of the cluster to compare: that of this host's member, or else of the first member that has a leader, or
# else of the first that has answered fetch_member_statuses.
print_compared_cluster_id() {
  local name first_id=''
  for name in "${CONF[HOST]}" "${MEMBERS[@]}"; do
    parse_member_status "${name}" || continue
    if [[ ${name} == "${CONF[HOST]}" || ${JSON_FIELDS[leader]-0} != 0 ]]; then
      printf '%s' "${JSON_FIELDS[header.cluster_id]}"
      return 0
    fi
    first_id=${first_id:-${JSON_FIELDS[header.cluster_id]}}
  done
  printf '%s' "${first_id}"
}

# Finds out whether each member of this cluster has the highest revision that any of them has reported. This needs no
# pass over their data. Call fetch_member_statuses first.
# Globals: sets the variables at the top of this file, without any hashes.
compare_revisions() {
  local name cluster_id highest_revision=-1 highest_commit=0 leader_id=0
  COMPARED_MEMBERS=() FOREIGN_MEMBERS=() FURTHEST_MEMBER='' HASHED_REVISION=''
  REVISION_BY_MEMBER=() HASH_BY_MEMBER=() PROGRESS_BY_MEMBER=()
  cluster_id=$(print_compared_cluster_id)
  for name in "${MEMBERS[@]}"; do
    parse_member_position "${name}" || continue
    if [[ ${JSON_FIELDS[header.cluster_id]} != "${cluster_id}" ]]; then
      FOREIGN_MEMBERS+=("${name}")
      continue
    fi
    COMPARED_MEMBERS+=("${name}")
    PROGRESS_BY_MEMBER[${name}]=lagging
    if ((REPORTED_REVISION > highest_revision)); then
      FURTHEST_MEMBER=${name} leader_id=${JSON_FIELDS[leader]-0}
      highest_revision=$((REPORTED_REVISION))
      highest_commit=$((REPORTED_COMMIT > REPORTED_APPLIED ? REPORTED_COMMIT : REPORTED_APPLIED))
    fi
  done
  await_revision "${highest_revision}" "${highest_commit}" "${leader_id}"
}

# Asks the compared members until each has reached a revision, or cannot reach it by a commit index.
# Arguments: the revision; the commit index; the ID of the leader of the member that has reported both.
# Globals: updates REVISION_BY_MEMBER and PROGRESS_BY_MEMBER.
await_revision() {
  local wanted_revision wanted_index leader_id=$3 attempt name applied is_leader_behind
  local -a lagging=("${COMPARED_MEMBERS[@]}")
  local -A applied_by_member=()
  parse_number wanted_revision "$1" && parse_number wanted_index "$2" || return 0
  for ((attempt = 1; attempt <= CATCH_UP_ATTEMPTS && ${#lagging[@]} > 0; attempt++)); do
    if ((attempt > 2)); then
      sleep 0.5
    fi
    if ((attempt > 1)); then
      fetch_member_statuses "${lagging[@]}"
    fi
    set -- "${lagging[@]}"
    lagging=() is_leader_behind=no
    for name in "$@"; do
      parse_member_position "${name}" || continue
      REVISION_BY_MEMBER[${name}]=${REPORTED_REVISION}
      if ((REPORTED_REVISION >= wanted_revision)); then
        PROGRESS_BY_MEMBER[${name}]=reached
      elif parse_number applied "${applied_by_member[${name}]-}" \
        && ((wanted_revision - REPORTED_REVISION > (wanted_index > applied ? wanted_index - applied : 0))); then
        # Each entry raises the revision by at most one. Only the applied index of an earlier response counts, because
        # this one has the revision from before its own.
        PROGRESS_BY_MEMBER[${name}]=lacking
      else
        lagging+=("${name}")
        applied_by_member[${name}]=${REPORTED_APPLIED}
        if [[ ${JSON_FIELDS[header.member_id]-} == "${leader_id}" && ${JSON_FIELDS[leader]-} == "${leader_id}" ]] \
          && ((REPORTED_COMMIT < wanted_index)); then
          is_leader_behind=yes
        fi
      fi
    done
  done
  # A follower has committed entries that its leader still lacks after seconds, so they are from another history.
  if [[ ${is_leader_behind} == yes ]]; then
    for name in "${lagging[@]}"; do
      PROGRESS_BY_MEMBER[${name}]=lacking
    done
  fi
}

# Reads the members' hashes at the highest revision that all of them have. Call compare_revisions first.
# Each member scans its whole database, and applies no write meanwhile (etcd server/storage/mvcc/kvstore.go, hashByRev).
# Globals: sets HASHED_REVISION and HASH_BY_MEMBER.
# Returns: 1, without any hashes, if a compaction has made them incomparable.
read_comparable_hashes() {
  local name revision lowest=-1
  for name in "${COMPARED_MEMBERS[@]}"; do
    parse_number revision "${REVISION_BY_MEMBER[${name}]}" || true
    lowest=$((lowest < 0 || revision < lowest ? revision : lowest))
  done
  if ! read_hashes "${lowest}" "${COMPARED_MEMBERS[@]}" || [[ ${HTTP_BODY_BY_MEMBER[*]} == *compacted* ]]; then
    HASH_BY_MEMBER=()
    return 1
  fi
}

# Requests the hashes of some members at a revision. etcd 3.4, etcd 3.5.1 and learners provide none.
# Arguments: the revision; the members.
# Globals: sets HASHED_REVISION and HASH_BY_MEMBER.
# Returns: 1, without any hashes, if they do not start at the same compaction.
read_hashes() {
  local name compact_revision REQUEST_TIMEOUT_SECONDS=${HASH_TIMEOUT_SECONDS}
  local -A compact_revisions=()
  HASHED_REVISION=$1
  shift
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/maintenance/hashkv "{\"revision\":\"${HASHED_REVISION}\"}" "$@"
  for name in "$@"; do
    parse_json "${HTTP_BODY_BY_MEMBER[${name}]}" || continue
    # etcd omits fields whose value is zero, but never the header. The compacted revision is -1 before any compaction.
    compact_revision=${JSON_FIELDS[compact_revision]-0}
    if [[ -n ${JSON_FIELDS[header]-} ]] && is_uint64 "${JSON_FIELDS[hash]-0}" && is_uint64 "${compact_revision#-}"; then
      printf -v "HASH_BY_MEMBER[${name}]" '%x' "${JSON_FIELDS[hash]-0}"
      compact_revisions[${compact_revision}]=yes
    fi
  done
  if ((${#compact_revisions[@]} > 1)); then
    HASH_BY_MEMBER=()
    return 1
  fi
}

# Compares the members' revisions and hashes. Call fetch_member_statuses first.
# Arguments: optionally, a revision at which the members are known to have the same data, so that no hash is needed.
# Globals: sets the variables at the top of this file.
compare_member_data() {
  local initial_revision=${1-} attempt
  # Members compact at slightly different times, and the hash depends on the compacted revision.
  for attempt in 1 2 3; do
    if ((attempt > 1)); then
      sleep 1
      fetch_member_statuses "${COMPARED_MEMBERS[@]}" "${FOREIGN_MEMBERS[@]}"
    fi
    compare_revisions
    if [[ -z ${FURTHEST_MEMBER} || ${REVISION_BY_MEMBER[${FURTHEST_MEMBER}]} == "${initial_revision}" ]]; then
      return 0
    fi
    if read_comparable_hashes || [[ ${PROGRESS_BY_MEMBER[*]} == *lacking* ]]; then
      return 0
    fi
  done
}

# Prints the compared members whose data is proven to differ from that of the named one, each after a space.
list_differing_members() {
  local name=$1 other own_hash=${HASH_BY_MEMBER[$1]-} other_hash progress
  for other in "${COMPARED_MEMBERS[@]}"; do
    other_hash=${HASH_BY_MEMBER[${other}]-} progress="${PROGRESS_BY_MEMBER[${name}]-} ${PROGRESS_BY_MEMBER[${other}]}"
    if [[ -n ${own_hash} && -n ${other_hash} && ${own_hash} != "${other_hash}" ]] \
      || [[ ${progress} == @('reached lacking'|'lacking reached') ]]; then
      printf ' %s' "${other}"
    fi
  done
}

# Prints how the data of the compared members differs.
# Returns: 1, without any output, if the comparison has found no difference.
describe_data_difference() {
  local name hash
  local -A members_by_hash=()
  for name in "${COMPARED_MEMBERS[@]}"; do
    if [[ ${PROGRESS_BY_MEMBER[${name}]} == lacking ]]; then
      printf 'THE MEMBERS HOLD DIFFERENT DATA: %s has revision %s, but %s had reached %s with the same Raft log' \
        "${name}" "${REVISION_BY_MEMBER[${name}]}" "${FURTHEST_MEMBER}" "${REVISION_BY_MEMBER[${FURTHEST_MEMBER}]}"
      return 0
    elif [[ -n ${HASH_BY_MEMBER[${name}]-} ]]; then
      members_by_hash[${HASH_BY_MEMBER[${name}]}]+=" ${name}"
    fi
  done
  ((${#members_by_hash[@]} > 1)) || return 1
  printf 'THE MEMBERS HOLD DIFFERENT DATA at revision %s:' "${HASHED_REVISION}"
  for hash in "${!members_by_hash[@]}"; do
    printf ' %s (%s)' "${hash}" "${members_by_hash[${hash}]# }"
  done
}

# Prints the members that have answered, but whose data could not be compared, with the reason for each.
# Returns: 1, without any output, if there are none.
describe_uncompared_members() {
  local name reasons=''
  for name in "${FOREIGN_MEMBERS[@]}"; do
    reasons+="; ${name} belongs to another cluster"
  done
  for name in "${COMPARED_MEMBERS[@]}"; do
    if [[ ${PROGRESS_BY_MEMBER[${name}]} == lagging ]]; then
      reasons+="; ${name} lags behind ${FURTHEST_MEMBER}"
    elif [[ -n ${HASHED_REVISION} && -z ${HASH_BY_MEMBER[${name}]-} ]]; then
      reasons+="; ${name} returns no comparable hash"
    fi
  done
  [[ -n ${reasons} ]] && printf '%s' "${reasons#; }"
}
