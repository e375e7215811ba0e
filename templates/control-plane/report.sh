# shellcheck shell=bash
# The parts of a report that only a control plane has.

# Prints the fields of the facts that describe a move, a snapshot and the API server, each followed by a comma.
print_role_facts() {
  local phase url
  local -a etcd_addresses=()
  if phase=$(print_move_phase); then
    json_printf '"move": {"phase": %s},\n' "${phase}"
  else
    printf '"move": null,\n'
  fi
  printf '"otherSnapshot": %s,\n' "$(print_other_snapshot_facts || printf null)"
  printf '"archives": [\n%s\n],\n' "$(list_archive_facts | join_json_items)"
  has_api_server_manifest || is_api_server_parked || return 0
  for url in $(list_configured_etcd_urls); do
    if [[ ${url} =~ ^https://\[?([0-9.]+|[0-9a-f.]*:[0-9a-f.:]+)\]?:[0-9]+$ ]]; then
      etcd_addresses+=("${BASH_REMATCH[1]}")
    fi
  done
  printf '"apiServer": {"isParked": %s, "hasOutdatedCa": %s, "etcdAddresses": %s},\n' \
    "$(print_json_boolean is_api_server_parked)" "$(print_json_boolean is_api_server_restart_needed)" \
    "$(json_list "${etcd_addresses[@]}")"
}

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
  elif [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] || has_member_url "$(read_api_server_flag etcd-servers)"; then
    return 1
  elif has_api_server_manifest; then
    printf pending
  elif is_api_server_parked; then
    printf stopped
  else
    return 1
  fi
}

# Succeeds, because the health check already reports an API server that cannot start for want of an image.
has_role_images() {
  return 0
}

# Prints nothing. The API server's log names objects and users, so it stays on the host.
print_role_sections() {
  return 0
}
