# shellcheck shell=bash
# Diagnosis of the other members, which tells a member that is cut off by the network from one that is down.

# Records the "network" verdict, which reports whether an unhealthy member is down, or is running but cut off, for
# example by a firewall or a wrong MTU. If a host does not respond at all, either is possible.
# Call probe_cluster_health first.
report_reachability() {
  local member line fd connected_ids findings='' hint=''
  local -a fds=()
  if [[ ${HEALTH_LEVEL} == outage ]] && ((HEALTHY_MEMBER_COUNT > ${#VOTERS[@]} / 2)); then
    record_verdict network failed "this member is cut off: it has no leader, but the other members are serving" \
      "$(print_packet_size_hint)"
    return 0
  fi
  if [[ ${ETCD_REPORTED_FAULT} == "${READ_TIMEOUT_FAULT}" ]] && ((${#OTHER_MEMBERS[@]} > 0)); then
    record_verdict network failed "this member is running, but is cut off from the leader's data and cannot catch up" \
      "$(print_packet_size_hint)"$'\n'"If the network is intact, look for a stalled disk: journalctl -k -n 50"
    return 0
  fi
  if [[ ${HEALTH_LEVEL} != @(member|outage) ]]; then
    return 0
  fi
  # The peer port serves the member list even without a leader, and with authentication enabled.
  fetch_member_list "${CONF[ADDRESS]}" peers || true
  connected_ids=" $(list_connected_peer_ids) "
  # A host that is switched off delays its probe until the timeout, so probe in parallel.
  for member in "${OTHER_MEMBERS[@]}"; do
    if [[ ${MEMBER_STATE[${member}]} != healthy ]]; then
      exec {fd}< <(describe_member_reachability "${member}" "${connected_ids}")
      fds+=("${fd}")
    fi
  done
  for fd in "${fds[@]}"; do
    if IFS= read -r -u "${fd}" line; then
      findings+="${line}; "
    fi
    exec {fd}<&-
  done
  if [[ ${findings} == *'cut off'* ]]; then
    hint="A member that is cut off needs no repair. Open TCP ports ${CONF[CLIENT_PORT]} and ${CONF[PEER_PORT]} "
    hint+="between all members, in both directions."$'\n'"$(print_packet_size_hint)"
  fi
  if [[ -n ${findings} ]]; then
    record_verdict network warning "${findings%; }" "${hint}"
  fi
}

# Prints how to find a wrong MTU, which lets connections and heartbeats through but stops the replication of data.
print_packet_size_hint() {
  printf 'If no firewall is in the way, the network may be losing large packets. Check that all hosts, and the '
  printf 'switches and tunnels between them, allow the MTU that this command shows: ip link show'
}

# Prints the hexadecimal IDs of the members that send Raft messages to a healthy member, separated by spaces.
# It compares two samples of a counter, because etcd_network_active_peers keeps listing a peer that has gone silent.
list_connected_peer_ids() {
  local member
  for member in "${MEMBERS[@]}"; do
    [[ ${MEMBER_STATE[${member}]} == healthy ]] || continue
    {
      (send_tls_request "${MEMBER_ADDRESS[${member}]}" "${CONF[CLIENT_PORT]}" GET /metrics) || true
      sleep 1
      send_tls_request "${MEMBER_ADDRESS[${member}]}" "${CONF[CLIENT_PORT]}" GET /metrics
    } | awk '/^etcd_network_peer_received_bytes_total[{]From="[0-9a-f]+"[}] / {
      split($1, parts, "\"")
      if ($1 in first && first[$1] != $2) printf "%s ", parts[2]
      first[$1] = $2
    }' &
  done
}

# Prints one line that says whether a member is down or cut off, or nothing if that is not its problem.
# Arguments: one of OTHER_MEMBERS; the output of list_connected_peer_ids, with a space at both ends.
describe_member_reachability() {
  local name=$1 address=${MEMBER_ADDRESS[$1]} connected_ids=$2 member_id hex_id=unknown port_status=0
  if [[ ${MEMBER_STATE[${name}]} == unhealthy ]]; then
    if [[ ${HEALTH_LEVEL} == member ]] && etcd_request "${address}" GET /health \
      && [[ ${HTTP_BODY} == *'NO LEADER'* ]]; then
      printf '%s is running, but is cut off from the leader\n' "${name}"
    fi
    return 0
  fi
  # Unlike /health, /version does not wait for the leader.
  if etcd_request "${address}" GET /version; then
    printf '%s is running, but its reads time out, so it is cut off from the leader or its disk has stalled\n' "${name}"
    return 0
  fi
  if find_member_id "${MEMBER_PEER_URL[${name}]}" member_id && is_uint64 "${member_id}"; then
    printf -v hex_id '%x' "${member_id}"
  fi
  if [[ ${connected_ids} == *" ${hex_id} "* ]]; then
    printf '%s is running and connected to the cluster, but requests from this host do not reach it\n' "${name}"
    return 0
  fi
  is_peer_port_open "${address}" || port_status=$?
  case ${port_status} in
    0) printf '%s accepts connections but no requests, so etcd hangs or is cut off by lost packets\n' "${name}" ;;
    1) printf '%s refuses connections, so its host is up but etcd is down or behind a firewall\n' "${name}" ;;
    *) printf '%s does not answer at all, so its host is either down or cut off\n' "${name}" ;;
  esac
}
