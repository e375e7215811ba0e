# shellcheck shell=bash
# Which etcd cluster the API server uses. A name, a proxy or a load balancer may lead to this one, so the cluster ID
# decides.

# Prints the cluster ID that a URL reports to the API server's credentials.
# Returns:
#   1 if it reports none.
print_cluster_id_at() {
  local OLD_ETCD_URL=$1
  query_old_etcd /v3/maintenance/status '{}' && parse_json "${HTTP_BODY}" \
    && is_uint64 "${JSON_FIELDS[header.cluster_id]-}" || return 1
  printf '%s' "${JSON_FIELDS[header.cluster_id]}"
}

# Prints the cluster ID of the first member that reports one.
# Returns:
#   1 if none does.
print_member_cluster_id() {
  local name url
  if has_bundle_keys; then
    fetch_member_statuses "${MEMBERS[@]}"
    for name in "${MEMBERS[@]}"; do
      if parse_member_status "${name}"; then
        printf '%s' "${JSON_FIELDS[header.cluster_id]}"
        return 0
      fi
    done
  fi
  # The bundle's key may be sealed, but an API server that uses the members has one that they accept.
  for url in $(list_member_client_urls); do
    if print_cluster_id_at "${url}"; then
      return 0
    fi
  done
  return 1
}

# Prints `same` if the API server's endpoints belong to this cluster, `other` if one of them does not, or `unknown`.
classify_configured_etcd() {
  local url member_id='' id result=unknown
  # A member's own URL leads to that member, also while it is down.
  if has_member_url "$(read_api_server_flag etcd-servers)"; then
    result=same
  fi
  for url in $(list_configured_etcd_urls); do
    if has_member_url "${url}" || ! id=$(print_cluster_id_at "${url}"); then
      continue
    fi
    member_id=${member_id:-$(print_member_cluster_id)} || break
    if [[ ${id} != "${member_id}" ]]; then
      printf other
      return 0
    fi
    result=same
  done
  printf '%s' "${result}"
}

# Returns 0 if this host has an API server that is not known to use this etcd cluster.
uses_other_etcd() {
  # If a bundle of this cluster is installed, the API server may still list only former members.
  if [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    return 1
  elif ! is_moving_in; then
    has_api_server_manifest && [[ $(classify_configured_etcd) != same ]]
  elif has_api_server_manifest || is_api_server_parked; then
    # The members of a move-in start only after the API servers have stopped, so there is no ID to compare.
    if has_member_url "$(read_api_server_flag etcd-servers)"; then
      return 1
    fi
  else
    return 1
  fi
}
