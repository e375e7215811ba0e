# shellcheck shell=bash
# The facts in a report that only a control plane has.

# Prints the newest intact etcd snapshot on this host as a JSON object. Many sites keep backups on a control plane.
# Returns:
#   1, without any output, if there is none.
print_other_snapshot_facts() {
  local modified_at file taken_at
  # A snapshot consists of whole pages and a checksum.
  while read -r modified_at _ file; do
    if parse_number taken_at "${modified_at%.*}" && is_snapshot_intact "${file}"; then
      printf '{"path": %s, "takenAt": %d}' "$(print_path_json "${file}")" "${taken_at}"
      return 0
    fi
  done < <(find_local_files -size +15k | awk '$2 % 4096 == 32' | sort -rn)
  return 1
}

# Prints how far this control plane has moved from another etcd cluster: `pending` while its API server uses that
# cluster, `stopped` from `stop` until the switch is committed, and then `switched`. It depends only on the host,
# because report.run belongs to no change.
# Returns:
#   1 if there is no other cluster to move from, and this host has never been switched.
print_move_phase() {
  if is_switched; then
    printf switched
  elif has_journal_entry "${HOST_STATE_DIR}/transaction" switched; then
    printf stopped
  elif [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf || $(classify_configured_etcd) == same ]]; then
    return 1
  elif has_api_server_manifest; then
    printf pending
  elif is_api_server_parked; then
    printf stopped
  else
    return 1
  fi
}
