# shellcheck shell=bash
# Requests that reclaim space in etcd's database, and the lock that lets only one member do so at a time.
#
# A full database rejects leases and puts, so etcd's own lock is unavailable exactly when maintenance is needed most. It
# still accepts changes to roles, even with authentication disabled (etcd server/etcdserver/apply.go, applierV3Capped).
# A member therefore claims the maintenance lock by adding an empty role that is named after its ID. It holds the lock
# once the role list, which is read through Raft, contains its own claim and no other. If claims collide, the member
# with the greater ID withdraws.

readonly MAINTENANCE_CLAIM_PREFIX=bundlegen-maintain-
readonly MAINTENANCE_TIMEOUT_SECONDS=900 # The limit for one compaction or defragmentation.

MAINTENANCE_CLAIM=''  # The role that this run may have added.
IS_DEFRAGMENTING=no   # Whether a defragmentation was requested and etcd has not responded yet.
MAINTENANCE_HOLDER='' # The ID of another member that had a claim during the last attempt.

# Makes one attempt to acquire the maintenance lock. The member list must be loaded.
# Arguments: the local member's ID.
# Globals: sets MAINTENANCE_CLAIM and MAINTENANCE_HOLDER.
# Returns: 0 if this member holds the lock, otherwise 1.
try_maintenance_lock() {
  local own_id=$1 index role id has_claim=no must_withdraw=no
  if [[ -z ${MAINTENANCE_CLAIM} ]]; then
    MAINTENANCE_CLAIM=${MAINTENANCE_CLAIM_PREFIX}${own_id}
    at_exit release_maintenance_lock
  fi
  MAINTENANCE_HOLDER=''
  etcd_write_json "${CONF[ADDRESS]}" /v3/auth/role/list '{}' || return 1
  for ((index = 0; ; index++)); do
    role=${JSON_FIELDS[roles.${index}]-}
    [[ -n ${role} ]] || break
    [[ ${role} =~ ^${MAINTENANCE_CLAIM_PREFIX}([0-9]+)$ ]] || continue
    id=${BASH_REMATCH[1]}
    # The claim of a former member is ignored. It can come from a removed host or from a restored snapshot.
    if [[ ${id} == "${own_id}" ]]; then
      has_claim=yes
    elif [[ -n ${MEMBER_ROLE_BY_ID[${id}]-} ]]; then
      MAINTENANCE_HOLDER=${id}
      if is_greater_decimal "${own_id}" "${id}"; then
        must_withdraw=yes
      fi
    fi
  done
  if [[ -z ${MAINTENANCE_HOLDER} && ${has_claim} == yes ]]; then
    return 0
  elif [[ -z ${MAINTENANCE_HOLDER} ]]; then
    etcd_write_json "${CONF[ADDRESS]}" /v3/auth/role/add "{\"name\":\"${MAINTENANCE_CLAIM}\"}" || true
  elif [[ ${has_claim} == yes && ${must_withdraw} == yes ]]; then
    release_maintenance_lock
  fi
  return 1
}

# Releases the maintenance lock, or withdraws this member's claim to it. A failure only prints a warning.
release_maintenance_lock() {
  for _ in 1 2 3; do
    # etcd finishes a defragmentation even if this run was interrupted, so the other members must keep waiting.
    [[ ${IS_DEFRAGMENTING} == no ]] || break
    etcd_write_json "${CONF[ADDRESS]}" /v3/auth/role/delete "{\"role\":\"${MAINTENANCE_CLAIM}\"}" || true
    if [[ ${HTTP_STATUS} == 200 || ${HTTP_BODY} == *'not found'* ]]; then
      return 0
    fi
  done
  warn "the maintenance lock was not released, so the other members will wait for it" \
    "When this member is healthy again, run: $(print_tool_command etcdctl role delete "${MAINTENANCE_CLAIM}")"
}

# Discards the history of all keys before a revision, on all members, and waits until the local member has finished.
# Arguments: revision.
# Returns: 1 unless the history is now compacted.
compact_history() {
  local revision=$1
  local REQUEST_TIMEOUT_SECONDS=${MAINTENANCE_TIMEOUT_SECONDS}
  if etcd_write_json "${CONF[ADDRESS]}" /v3/kv/compaction "{\"revision\":\"${revision}\",\"physical\":true}"; then
    log_effect "compacted the history up to revision ${revision}"
  else
    [[ ${HTTP_BODY} == *'has been compacted'* ]]
  fi
}

# Rewrites the local member's database without its unused pages. The member serves no requests until it has finished.
# Globals: IS_DEFRAGMENTING
# Returns: 1 if etcd did not confirm the request.
defragment_database() {
  local status=0
  local REQUEST_TIMEOUT_SECONDS=${MAINTENANCE_TIMEOUT_SECONDS}
  IS_DEFRAGMENTING=yes
  etcd_write_json "${CONF[ADDRESS]}" /v3/maintenance/defragment '{}' || status=1
  if [[ -n ${HTTP_STATUS} ]]; then
    IS_DEFRAGMENTING=no
  fi
  return "${status}"
}
