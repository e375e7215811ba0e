# shellcheck shell=bash
# Requests that reclaim space in etcd's database, and the lock that lets only one member do so at a time.
#
# facts/maintenance.sh describes the claims to the lock. A member holds the lock once the role list contains its own
# claim and no other. If claims collide, the member with the greater ID withdraws.

readonly MAINTENANCE_TIMEOUT_SECONDS=900 # The limit for one compaction or defragmentation.

MAINTENANCE_CLAIMANT='' # The local member's ID, once this run may have made a claim.
MAINTENANCE_DATE=''     # The time in the date role that this run may have added.
IS_DEFRAGMENTING=no     # Whether a defragmentation was requested and etcd has not responded yet.
MAINTENANCE_HOLDER=''   # The ID of another member that had a claim during the last attempt.

# Makes one attempt to acquire the maintenance lock. The member list must be loaded.
# Arguments: the local member's ID.
# Globals: sets MAINTENANCE_CLAIMANT, MAINTENANCE_DATE and MAINTENANCE_HOLDER.
# Returns: 0 if this member holds the lock, otherwise 1.
try_maintenance_lock() {
  local own_id=$1 id has_claim=no must_withdraw=no
  if [[ -z ${MAINTENANCE_CLAIMANT} ]]; then
    MAINTENANCE_CLAIMANT=${own_id}
    at_exit release_maintenance_lock
  fi
  MAINTENANCE_HOLDER=''
  fetch_maintenance_claims || return 1
  for id in "${MAINTENANCE_CLAIMANTS[@]}"; do
    if [[ ${id} == "${own_id}" ]]; then
      has_claim=yes
    elif ! release_abandoned_claim "${id}"; then
      MAINTENANCE_HOLDER=${id}
      if is_greater_decimal "${own_id}" "${id}"; then
        must_withdraw=yes
      fi
    fi
  done
  if [[ -z ${MAINTENANCE_HOLDER} && ${has_claim} == yes ]]; then
    return 0
  elif [[ -z ${MAINTENANCE_HOLDER} ]]; then
    # The date comes first, so that the other members never see this claim without one.
    if [[ -z ${MAINTENANCE_DATE} ]]; then
      get_epoch_seconds MAINTENANCE_DATE
    fi
    add_maintenance_role "${own_id}-${MAINTENANCE_DATE}"
    add_maintenance_role "${own_id}"
  elif [[ ${has_claim} == yes && ${must_withdraw} == yes ]]; then
    release_maintenance_lock
  fi
  return 1
}

# Deletes what killed runs have left of the maintenance lock. The member list must be loaded. Errors are ignored.
# This run holds the lock of this host, so no other run of the local member is in progress.
# Arguments: the local member's ID.
release_abandoned_claims() {
  local own_id=$1 id
  fetch_maintenance_claims || return 0
  for id in "${MAINTENANCE_CLAIMANTS[@]}"; do
    if [[ ${id} != "${own_id}" ]]; then
      release_abandoned_claim "${id}" || true
    elif delete_maintenance_claim "${id}"; then
      log_effect "released the maintenance lock that an interrupted run on this host left behind"
    fi
  done
  for id in "${!MAINTENANCE_DATES[@]}"; do
    if [[ ${id} == "${own_id}" ]] || ! has_recent_maintenance_date "${id}"; then
      delete_maintenance_dates "${id}"
    fi
  done
}

# Deletes the fetched claim of another member if it has expired, or if that member has left the cluster.
# A claim of bundlegen 0.4 has no date, so it gets the current time and expires like any other.
# Arguments: the member's ID.
# Returns: 1 if the claim still counts.
release_abandoned_claim() {
  local id=$1 now
  if [[ -n ${MEMBER_ROLE_BY_ID[${id}]-} ]]; then
    if [[ -z ${MAINTENANCE_DATES[${id}]-} ]]; then
      get_epoch_seconds now
      add_maintenance_role "${id}-${now}"
      return 1
    elif has_recent_maintenance_date "${id}"; then
      return 1
    fi
  fi
  delete_maintenance_claim "${id}" || return 1
  log_effect "released the abandoned maintenance lock of ${MEMBER_NAME_BY_ID[${id}]:-a former member}"
}

# Releases the maintenance lock, or withdraws this member's claim to it. A failure only prints a warning.
# Globals: clears MAINTENANCE_DATE.
release_maintenance_lock() {
  if [[ " ${MAINTENANCE_DATES[${MAINTENANCE_CLAIMANT}]-}" != *" ${MAINTENANCE_DATE} "* ]]; then
    MAINTENANCE_DATES["${MAINTENANCE_CLAIMANT}"]+=${MAINTENANCE_DATE}
  fi
  for _ in 1 2 3; do
    # etcd finishes a defragmentation even if this run was interrupted, so the other members must keep waiting.
    [[ ${IS_DEFRAGMENTING} == no ]] || break
    if delete_maintenance_claim "${MAINTENANCE_CLAIMANT}"; then
      MAINTENANCE_DATE=''
      return 0
    fi
  done
  warn "the maintenance lock was not released, so the other members will wait for it for up to an hour" \
    "When this member is healthy again, run: $(print_tool_command maintain --scheduled)"
}

# Deletes a member's claim, and then its dates.
# Arguments: the member's ID.
# Returns: 1 if the claim may still exist.
delete_maintenance_claim() {
  local id=$1
  delete_maintenance_role "${id}" || return 1
  delete_maintenance_dates "${id}"
}

# Deletes the date roles that MAINTENANCE_DATES lists for a member. Errors are ignored.
# Arguments: the member's ID.
# Globals: MAINTENANCE_DATES
delete_maintenance_dates() {
  local id=$1 time
  for time in ${MAINTENANCE_DATES[${id}]-}; do
    delete_maintenance_role "${id}-${time}" || true
  done
  MAINTENANCE_DATES["${id}"]=''
}

# Adds a claim or a date. Errors are ignored, because the next role list shows the result.
# Arguments: the role's name without MAINTENANCE_CLAIM_PREFIX.
add_maintenance_role() {
  local suffix=$1
  etcd_write_json "${CONF[ADDRESS]}" /v3/auth/role/add "{\"name\":\"${MAINTENANCE_CLAIM_PREFIX}${suffix}\"}" || true
}

# Deletes a claim or a date.
# Arguments: the role's name without MAINTENANCE_CLAIM_PREFIX.
# Returns: 1 if the role may still exist.
delete_maintenance_role() {
  local suffix=$1
  etcd_write_json "${CONF[ADDRESS]}" /v3/auth/role/delete "{\"role\":\"${MAINTENANCE_CLAIM_PREFIX}${suffix}\"}" || true
  [[ ${HTTP_STATUS} == 200 || ${HTTP_BODY} == *'not found'* ]]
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

# Runs etcdutl from the member's image, with access to the data directory.
# Arguments: those of etcdutl.
run_etcdutl() {
  local image
  capture_first_line image manifest_image "${POD_MANIFEST}"
  remove_helper_container
  run_in_image "${image}" none "${CONF[DATA_DIR]}:rw" etcdutl "$@" 9>&-
}
