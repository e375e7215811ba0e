# shellcheck shell=bash
# The claims to the maintenance lock, which lets only one member at a time run bundlegen-maintain.
#
# A full database rejects leases and puts, so etcd's own lock is unavailable exactly when maintenance is needed most. It
# still accepts changes to roles, even with authentication disabled (etcd server/etcdserver/apply.go, applierV3Capped).
# A claim is therefore an empty role, PREFIX followed by the member's ID. A role cannot expire, so a second one,
# PREFIX followed by ID-TIME, dates the claim. Members of every release must agree on both forms.

readonly MAINTENANCE_CLAIM_PREFIX=bundlegen-maintain-
readonly MAINTENANCE_CLAIM_SECONDS=3600 # Longer than a scheduled run can hold the lock.

MAINTENANCE_CLAIMANTS=()        # the IDs of the members that have a claim
declare -A MAINTENANCE_DATES=() # by member ID, the times in its date roles, separated by spaces

# Reads the claims through Raft. The request does not complete while the local member defragments.
# Globals: sets MAINTENANCE_CLAIMANTS and MAINTENANCE_DATES.
# Returns: 1 without a valid response.
fetch_maintenance_claims() {
  local index role pattern="^${MAINTENANCE_CLAIM_PREFIX}([1-9][0-9]{0,19})(-([1-9][0-9]{0,11}))?\$"
  MAINTENANCE_CLAIMANTS=() MAINTENANCE_DATES=()
  etcd_post_json "${CONF[ADDRESS]}" /v3/auth/role/list '{}' || return 1
  for ((index = 0; ; index++)); do
    role=${JSON_FIELDS[roles.${index}]-}
    [[ -n ${role} ]] || return 0
    [[ ${role} =~ ${pattern} ]] || continue
    if [[ -n ${BASH_REMATCH[3]} ]]; then
      MAINTENANCE_DATES[${BASH_REMATCH[1]}]+="${BASH_REMATCH[3]} "
    else
      MAINTENANCE_CLAIMANTS+=("${BASH_REMATCH[1]}")
    fi
  done
}

# Tests whether a member's claim has a date that is recent enough for its run to be still in progress.
# Arguments: the member's ID.
has_recent_maintenance_date() {
  local id=$1 text now claimed_at
  get_epoch_seconds now
  for text in ${MAINTENANCE_DATES[${id}]-}; do
    parse_number claimed_at "${text}" || continue
    # A date far in the future comes from a wrong clock, and must not make the claim last.
    if ((now - claimed_at < MAINTENANCE_CLAIM_SECONDS && claimed_at - now < MAINTENANCE_CLAIM_SECONDS)); then
      return 0
    fi
  done
  return 1
}

# Tests whether the local etcd is writing the copy of its database (etcd server/storage/backend/backend.go, defrag).
is_defragmenting() {
  local pid
  for pid in $(list_etcd_pids); do
    if [[ $(list_open_files "${pid}") == */member/snap/db.tmp* ]]; then
      return 0
    fi
  done
  return 1
}

# Prints the path of the note that exists from the request for a defragmentation until etcd has confirmed it.
# It contains the output of print_database_file_identity.
print_defragmentation_note_path() {
  printf '%s.defragmentation' "$(print_failed_runs_path)"
}

# Prints the inode and the creation time of the database file, which a finished defragmentation has replaced.
print_database_file_identity() {
  stat -L -c '%i %W' -- "${CONF[DATA_DIR]}/member/snap/db" 2> /dev/null || true
}

# Tests whether etcd still has the database file that it was last asked to defragment, and has not confirmed that.
has_unfinished_defragmentation() {
  local note
  note=$(print_defragmentation_note_path)
  [[ -e ${note} && $(read_first_line "${note}") == "$(print_database_file_identity)" ]]
}
