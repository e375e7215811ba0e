# shellcheck shell=bash
# Requests that reclaim space in etcd's database, and the lock that lets only one member do so at a time.
#
# facts/maintenance.sh describes the claims to the lock. A member holds the lock once the role list contains its own
# claim and no other. If claims collide, the member with the greater ID withdraws.

readonly MAINTENANCE_TIMEOUT_SECONDS=900 # The limit for a compaction, and for a scheduled defragmentation.
readonly MAINTENANCE_RELEASE_SECONDS=45  # systemd gives a canceled unit 90 seconds to exit.
readonly CANCELED_TIMER_WAIT_SECONDS=30  # The part of that in which the timer waits for its defragmentation.

MAINTENANCE_CLAIMANT='' # The local member's ID, while this run may have a claim.
MAINTENANCE_DATE=''     # The time in the date role that this run may have added.
MAINTENANCE_HOLDER=''   # The ID of another member that had a claim during the last attempt.
MAINTENANCE_ADDRESS=''  # The member that deletes the claims, if it is not the local one.

# Makes one attempt to acquire the maintenance lock. The member list must be loaded.
# Arguments: the local member's ID.
# Globals: sets MAINTENANCE_CLAIMANT, MAINTENANCE_DATE and MAINTENANCE_HOLDER.
# Returns: 0 if this member holds the lock, otherwise 1.
try_maintenance_lock() {
  require_effect defragment
  local own_id=$1 id has_claim=no must_withdraw=no
  if [[ -z ${MAINTENANCE_CLAIMANT} ]]; then
    MAINTENANCE_CLAIMANT=${own_id}
    at_exit release_maintenance_locks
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
    withdraw_maintenance_claim || true
  fi
  return 1
}

# Deletes what killed runs have left of the maintenance lock. The member list must be loaded. Errors are ignored.
# This run holds the lock of this host, so no other run of the local member is in progress.
# Arguments: the local member's ID.
release_abandoned_claims() {
  require_effect defragment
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
# A claim without a date gets the current time and expires like any other.
# Arguments: the member's ID.
# Returns: 1 if the claim still counts.
release_abandoned_claim() {
  require_effect defragment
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

# Releases the maintenance lock and the restart lock through whichever member answers. A failure only prints a warning.
# The maintenance lock stays while etcd defragments, because it tells the other hosts why this member does not serve.
# Globals: sets MAINTENANCE_ADDRESS, and clears MAINTENANCE_CLAIMANT.
release_maintenance_locks() {
  require_effect defragment
  local REQUEST_TIMEOUT_SECONDS=3 started_at now
  [[ -n ${MAINTENANCE_CLAIMANT} ]] || return 0
  get_uptime_seconds started_at
  now=$((started_at))
  # systemd ends every process of a unit, so the timer cannot leave the release to a child.
  while [[ ${SCHEDULED} == yes ]] && ((now - started_at < CANCELED_TIMER_WAIT_SECONDS)) \
    && is_defragmenting; do
    sleep 1
    get_uptime_seconds now
  done
  if is_defragmenting; then
    MAINTENANCE_CLAIMANT=''
    log_info "etcd is still defragmenting, so this member keeps the maintenance lock."
    return 0
  fi
  # An election can outlast an attempt.
  for _ in 1 2 3 4 5 6; do
    if MAINTENANCE_ADDRESS=$(find_serving_address) && withdraw_maintenance_claim; then
      release_restart_lock_at "${MAINTENANCE_ADDRESS}"
      MAINTENANCE_CLAIMANT=''
      return 0
    fi
    get_uptime_seconds now
    ((now - started_at < MAINTENANCE_RELEASE_SECONDS)) || break
    sleep 1
  done
  MAINTENANCE_CLAIMANT=''
  warn "no member has released the maintenance lock, so the others will wait for it for up to an hour" \
    "When the cluster has a quorum again, run: $(print_tool_command maintain --scheduled)"
}

# Deletes this member's claim to the maintenance lock.
# Globals: clears MAINTENANCE_DATE.
# Returns: 1 if the claim may still exist.
withdraw_maintenance_claim() {
  require_effect defragment
  if [[ " ${MAINTENANCE_DATES[${MAINTENANCE_CLAIMANT}]-}" != *" ${MAINTENANCE_DATE} "* ]]; then
    MAINTENANCE_DATES["${MAINTENANCE_CLAIMANT}"]+=${MAINTENANCE_DATE}
  fi
  delete_maintenance_claim "${MAINTENANCE_CLAIMANT}" || return 1
  MAINTENANCE_DATE=''
}

# Deletes a member's claim, and then its dates.
# Arguments: the member's ID.
# Returns: 1 if the claim may still exist.
delete_maintenance_claim() {
  require_effect defragment
  local id=$1
  delete_maintenance_role "${id}" || return 1
  delete_maintenance_dates "${id}"
}

# Deletes the date roles that MAINTENANCE_DATES lists for a member. Errors are ignored.
# Arguments: the member's ID.
# Globals: MAINTENANCE_DATES
delete_maintenance_dates() {
  require_effect defragment
  local id=$1 time
  for time in ${MAINTENANCE_DATES[${id}]-}; do
    delete_maintenance_role "${id}-${time}" || true
  done
  MAINTENANCE_DATES["${id}"]=''
}

# Adds a claim or a date. Errors are ignored, because the next role list shows the result.
# Arguments: the role's name without MAINTENANCE_CLAIM_PREFIX.
add_maintenance_role() {
  require_effect defragment
  local suffix=$1
  etcd_write_json "${CONF[ADDRESS]}" /v3/auth/role/add "{\"name\":\"${MAINTENANCE_CLAIM_PREFIX}${suffix}\"}" || true
}

# Deletes a claim or a date.
# Arguments: the role's name without MAINTENANCE_CLAIM_PREFIX.
# Returns: 1 if the role may still exist.
delete_maintenance_role() {
  require_effect defragment
  local suffix=$1 address=${MAINTENANCE_ADDRESS:-${CONF[ADDRESS]}}
  etcd_write_json "${address}" /v3/auth/role/delete "{\"role\":\"${MAINTENANCE_CLAIM_PREFIX}${suffix}\"}" || true
  [[ ${HTTP_STATUS} == 200 || ${HTTP_BODY} == *'not found'* ]]
}

# Discards the history of all keys before a revision, on all members, and waits until the local member has finished.
# Arguments: revision.
# Returns: 1 unless the history is now compacted.
compact_history() {
  require_effect defragment
  local revision=$1
  local REQUEST_TIMEOUT_SECONDS=${MAINTENANCE_TIMEOUT_SECONDS}
  if etcd_write_json "${CONF[ADDRESS]}" /v3/kv/compaction "{\"revision\":\"${revision}\",\"physical\":true}"; then
    log_effect "compacted the history up to revision ${revision}"
  else
    [[ ${HTTP_BODY} == *'has been compacted'* ]]
  fi
}

# Rewrites the local member's database without its unused pages. The member serves no requests until it has finished,
# even if this run ends earlier.
# Arguments: how many seconds to wait for that.
# Returns: 1 if etcd did not confirm the request.
defragment_database() {
  require_effect defragment
  local REQUEST_TIMEOUT_SECONDS=$1
  print_database_file_identity 2> /dev/null > "$(print_defragmentation_note_path)" || true
  etcd_write_json "${CONF[ADDRESS]}" /v3/maintenance/defragment '{}' || return 1
  # Before 3.5.37, 3.6.18 and 3.7.5, a power cut could bring back the previous file (etcd-io/etcd#23097).
  flush_paths "${CONF[DATA_DIR]}/member/snap" || warn "cannot flush ${CONF[DATA_DIR]}/member/snap to disk"
  forget_unconfirmed_defragmentation
}

# Deletes the note about a defragmentation that etcd has not confirmed.
forget_unconfirmed_defragmentation() {
  require_effect defragment
  rm -f -- "$(print_defragmentation_note_path)"
}
