# shellcheck shell=bash
# Diagnosis of the other members. A host sees only its own connections, so the verdicts name a cause as a possibility.

OBSERVED_CAUSE='' # The output of describe_observed_cause in the current health report.

# Prints a fault that looks like one of the network, with its remedy, if this host can observe one.
# Call run_host_health_checks and probe_cluster_health first.
# Returns: 1 if it observes none.
describe_observed_cause() {
  if has_duplicate_address; then
    print_duplicate_address_hint
  elif [[ ${FAILED_PROBE} == client ]] && print_certificate_refusal_hint "${HEALTH_REASON}"; then
    return 0
  elif [[ ${HEALTH_LEVEL} == outage ]] && print_certificate_refusal_hint "$(describe_peer_handshakes)"; then
    return 0
  elif has_check_problem runtime && ((${#ETCD_PIDS[@]} > 0)); then
    print_stopped_runtime_hint
  else
    return 1
  fi
}

# Connects to the peer ports of the other members in parallel, and prints one result per line. A member without a
# vote is left out, because its certificate is meant to be rejected.
describe_peer_handshakes() {
  local member REQUEST_TIMEOUT_SECONDS=2
  for member in "${OTHER_MEMBERS[@]}"; do
    printf '%s\n' "$(describe_connection_failure "${MEMBER_ADDRESS[${member}]}" "${CONF[PEER_PORT]}")" &
  done | grep -v 'proxy certificates not allowed' || true
}

# Verdict "network": Reports how each unhealthy member reacts to connections from this host. It fails if no other member
# has connected to this one.
# Requires: report_member_health.
report_reachability() {
  local member line fd connected_ids code findings='' hint is_network_suspected=no pausing_member=''
  local -a fds=()
  if [[ ${HEALTH_LEVEL} != down ]] && stays_unreached_by_peers; then
    PROBLEM_CODE=unreached record_verdict network failed "${UNREACHED_REASON}" "$(print_firewall_hint)"
    return 0
  fi
  if [[ ${HEALTH_LEVEL} == outage ]] && ((HEALTHY_MEMBER_COUNT > ${#VOTERS[@]} / 2)); then
    record_verdict network failed "this member has no leader, but a majority of the members is serving" \
      "${OBSERVED_CAUSE:-$(print_network_hint)}"
    return 0
  fi
  if [[ ${ETCD_REPORTED_FAULT} == "${READ_TIMEOUT_FAULT}" ]] && ((${#OTHER_MEMBERS[@]} > 0)); then
    record_verdict network failed "this member is running, but its reads time out" "$(print_timeout_hint)"
    return 0
  fi
  if [[ ${HEALTH_LEVEL} != @(member|outage) ]]; then
    return 0
  fi
  # The peer port serves the member list even without a leader, and with authentication enabled.
  fetch_member_list "${CONF[ADDRESS]}" peers || true
  if [[ ${HEALTH_LEVEL} == member ]]; then
    pausing_member=$(find_pausing_member) || true
  fi
  connected_ids=" $(list_connected_peer_ids) "
  # A host that is switched off delays its probe until the timeout, so probe in parallel.
  for member in "${OTHER_MEMBERS[@]}"; do
    if [[ ${MEMBER_STATE[${member}]} != healthy && ${member} != "${pausing_member}" ]]; then
      exec {fd}< <(describe_member_reachability "${member}" "${connected_ids}")
      fds+=("${fd}")
    fi
  done
  for fd in "${fds[@]}"; do
    if IFS= read -r -u "${fd}" line; then
      findings+="${line}; "
      if ! print_certificate_refusal_hint "${line}" > /dev/null; then
        is_network_suspected=yes
      fi
    fi
    exec {fd}<&-
  done
  code=$(classify_connection_failure "${findings}")
  hint=$(print_certificate_refusal_hint "${findings}") || true
  if [[ ${is_network_suspected} == yes ]]; then
    hint+=${hint:+$'\n'}
    if [[ ${NEXT_STEP_HINT} != *"${CONF[HEALTH_COMMAND]}"* ]]; then
      hint+="A host can see more of its own faults, so run this there first: ${SUDO}${CONF[HEALTH_COMMAND]}"$'\n'
    fi
    hint+="If etcd is running there, check the firewalls on both sides. $(print_firewall_hint)"
    hint+=$'\n'"$(print_network_hint)"
  fi
  if [[ -n ${findings} ]]; then
    PROBLEM_CODE=${code} record_verdict network warning "${findings%; }" "${hint}"
  fi
}

# Prints how to find the network faults that leave a port open. A wrong MTU, for example, lets connections and
# heartbeats through, but stops the replication of data.
print_network_hint() {
  printf 'Look for a firewall rule that drops or redirects the connections: %s\n' \
    "${SUDO}nft list ruleset; ${SUDO}iptables-save"
  printf 'Check that no two hosts have the same address, and that all hosts, and the switches and tunnels between '
  printf 'them, allow the MTU that this command shows: ip address'
}

# Prints where to look if a running member does not complete its requests in time.
print_timeout_hint() {
  if [[ -n ${OBSERVED_CAUSE} ]]; then
    printf '%s' "${OBSERVED_CAUSE}"
    return 0
  fi
  printf '%s\n' "$(print_network_hint)"
  printf 'If the network is intact, look on every member for a stalled disk or a lack of CPU time: '
  printf '%s' "${SUDO}journalctl -k -n 50; vmstat 1 5"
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

# Prints one line on how a member reacts to connections, or nothing if it responds and reports another problem.
# Arguments: one of OTHER_MEMBERS; the output of list_connected_peer_ids, with a space at both ends.
describe_member_reachability() {
  local name=$1 address=${MEMBER_ADDRESS[$1]} connected_ids=$2 member_id hex_id=unknown port_status=0 failure
  if [[ ${MEMBER_STATE[${name}]} == unhealthy ]]; then
    if [[ ${HEALTH_LEVEL} == member ]] && etcd_request "${address}" GET /health \
      && [[ ${HTTP_BODY} == *'NO LEADER'* ]]; then
      printf '%s is running, but has no leader\n' "${name}"
    fi
    return 0
  fi
  # Unlike /health, /version does not wait for the leader.
  if etcd_request "${address}" GET /version; then
    printf '%s is running, but its reads time out, as with a slow network or a stalled disk\n' "${name}"
    return 0
  fi
  if find_member_id "${MEMBER_PEER_URL[${name}]}" member_id && is_uint64 "${member_id}"; then
    printf -v hex_id '%x' "${member_id}"
  fi
  if [[ ${connected_ids} == *" ${hex_id} "* ]]; then
    failure=$(describe_connection_failure "${address}")
    printf '%s is running and connected to the cluster, but requests from this host to its port %s fail: %s\n' \
      "${name}" "${CONF[CLIENT_PORT]}" "${failure}"
    return 0
  fi
  is_peer_port_open "${address}" || port_status=$?
  case ${port_status} in
    0)
      printf '%s accepts connections on its peer port, but requests from this host to its client port fail: %s\n' \
        "${name}" "$(describe_connection_failure "${address}")"
      ;;
    1) printf '%s refuses connections, as when etcd is down or a firewall rejects them\n' "${name}" ;;
    *) printf '%s cannot be reached from this host, as when it is down or the network is broken\n' "${name}" ;;
  esac
}
