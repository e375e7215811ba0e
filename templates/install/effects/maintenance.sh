# shellcheck shell=bash
# Requests that reclaim space in etcd's database.

readonly MAINTENANCE_TIMEOUT_SECONDS=900 # The limit for a compaction, and for a scheduled defragmentation.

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
