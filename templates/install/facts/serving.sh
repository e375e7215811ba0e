# shellcheck shell=bash
# Whether the local member is serving, and what it holds.

readonly LINEARIZABLE_READ='{"key":"AA==","count_only":true}'

# Tests whether the local member has a leader. One that reports an alarm counts, because it still votes.
is_local_member_serving() {
  local status=0
  probe_local_member || status=$?
  if ((status == 3)) && [[ -n $(list_etcd_pids) ]] && has_address "${CONF[ADDRESS]}"; then
    # Only the metrics port may be unavailable.
    has_known_leader "${CONF[ADDRESS]}"
  else
    ((status == 0 || status == 2))
  fi
}

# Tests whether the local etcd has a connection to a peer port, as every member has that votes. The kernel reports that
# whatever a firewall admits now.
has_peer_connection() {
  local pid
  local -a SOCKETS
  has_command ss || return 0
  read_sockets state established state syn-recv "dport = :${CONF[PEER_PORT]}"
  for pid in $(list_etcd_pids); do
    if [[ $(printf '%s\n' "${SOCKETS[@]}" -) == *" ${pid}"$'\n'* ]]; then
      return 0
    fi
  done
  return 1
}

# Prints what the serving local member holds, as a sentence without a period.
describe_serving_member() {
  local cluster_id='' member_id='' revision='' bytes kib
  parse_number kib "$(database_kib)" || true
  if fetch_etcd_status "${CONF[ADDRESS]}"; then
    cluster_id=${JSON_FIELDS[header.cluster_id]-} member_id=${JSON_FIELDS[header.member_id]-}
    revision=${JSON_FIELDS[header.revision]-}
    if parse_number bytes "${JSON_FIELDS[dbsize]-}"; then
      kib=$((bytes / 1024))
    fi
  elif read_local_wal_identity; then
    cluster_id=${WAL_CLUSTER_ID} member_id=${WAL_MEMBER_ID}
  fi
  printf '%s of %s is serving' "${CONF[HOST]}" "${CONF[CLUSTER]}"
  if is_uint64 "${cluster_id}" && is_uint64 "${member_id}"; then
    printf ' as member %x of cluster %x' "${member_id}" "${cluster_id}"
  fi
  if is_uint64 "${revision}"; then
    printf ' at revision %s' "${revision}"
  fi
  if ((kib < 10240)); then
    printf ', with a database of %d KiB' "${kib}"
  else
    printf ', with a database of %d MiB' "$((kib / 1024))"
  fi
}

# Tests whether a member answers a linearizable read. It has then applied every write that was acknowledged before.
# Arguments: its address.
has_current_data() {
  local address=$1
  etcd_post_json "${address}" /v3/kv/range "${LINEARIZABLE_READ}"
}

# Tests whether the local member is streaming a snapshot to any client.
is_sending_snapshot() {
  awk '
    /^grpc_server_started_total[{].*grpc_method="Snapshot"/ { streams += $NF }
    /^grpc_server_handled_total[{].*grpc_method="Snapshot"/ { streams -= $NF }
    END { exit !(streams > 0) }' < <(print_local_metrics)
}
