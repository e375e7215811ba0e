# shellcheck shell=bash
# What the shared reports and metrics need from a control plane.

# Pairs of metric name and help text.
readonly -a METRIC_DESCRIPTIONS=(
  certificate_not_after_seconds 'Earliest expiry time of the certificates on this host, in seconds since the epoch.'
  members_healthy 'Number of etcd members that respond to this host.'
  api_server_ready 'Whether the API server on this host is ready and can reach etcd.'
  checks_failed 'Number of health checks that failed.'
)

# Computes the metrics that summarize all checks. Called by write_health_metrics.
# Globals:
#   Sets METRIC_VALUES[checks_failed].
collect_summary_metrics() {
  METRIC_VALUES[checks_failed]=${FAILED_CHECK_COUNT}
}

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

# Succeeds, because the health check already reports an API server that cannot start for want of an image.
has_role_images() {
  return 0
}

# Prints nothing. The API server's log names objects and users, so it stays on the host.
print_role_sections() {
  return 0
}
