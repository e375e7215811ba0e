# shellcheck shell=bash
# Preflight checks of the network: local ports, and the routes to the other members.

# Checks that no unrelated socket has a port that etcd or kubelet needs. On a host without a running member, it
# also warns if firewalld or ufw is active and has no rule for etcd's ports.
check_ports() {
  local kubelet_port healthz_port loopback socket endpoint conflicts=''
  local -a endpoints free_endpoints=() # Each entry is "ADDRESS PORT".
  get_kubelet_setting port 10250 kubelet_port
  get_kubelet_setting healthzPort 10248 healthz_port
  loopback=$(address_of_url "${CONF[METRICS_URL]}")
  endpoints=(
    "${CONF[ADDRESS]} ${CONF[CLIENT_PORT]}"
    "${CONF[ADDRESS]} ${CONF[PEER_PORT]}"
    "${loopback} ${CONF[METRICS_PORT]}"
    "127.0.0.1 ${kubelet_port}"
    "127.0.0.1 ${healthz_port}"
  )
  if [[ ${CONF[METRICS_ON]} != loopback ]]; then
    endpoints+=("${CONF[ADDRESS]} ${CONF[METRICS_PORT]}")
  fi
  read_sockets
  if [[ ${CONF[LISTEN_ON]} == loopback-too ]]; then
    endpoints+=("${loopback} ${CONF[CLIENT_PORT]}")
  elif [[ ${CONF[LISTEN_ON]} == everywhere ]]; then
    # etcd will bind the wildcard address, which conflicts with a listener on the client port of any address.
    for socket in "${SOCKETS[@]}"; do
      if [[ ${socket} == *" ${CONF[CLIENT_PORT]} "* ]]; then
        endpoints+=("${socket% *}")
      fi
    done
  fi

  find_etcd_processes
  for endpoint in "${endpoints[@]}"; do
    find_listeners "${endpoint% *}" "${endpoint#* }"
    conflicts+=$(describe_port_users "${endpoint#* }")
    if ((${#LISTENERS[@]} == 0)); then
      free_endpoints+=("${endpoint}")
    fi
  done
  if [[ ${conflicts} == *'(process 1)'* ]]; then
    fail_check "these ports are in use:${conflicts%;}" \
      "Process 1 listens for a socket unit. To find it: ${SUDO}systemctl list-sockets
Then run: ${SUDO}systemctl disable --now UNIT
Also stop any other process in that list."
  elif [[ -n ${conflicts} ]]; then
    fail_check "these ports are in use:${conflicts%;}" \
      "Stop those processes, or set other ports in the specification and rebuild the bundle."
  fi
  if ((${#free_endpoints[@]} > 0)); then
    report_connections_on_ports "${free_endpoints[@]}"
  fi
  if ((${#ETCD_PIDS[@]} == 0)) && [[ ${VERB} != health ]]; then
    warn_about_missing_firewall_rules
  fi
  pass_check_by_default ports "no other process is using the ports that etcd and kubelet need"
}

# Prints each process in LISTENERS that is neither kubelet nor this member, as " PORT by NAME (process ID);".
# Arguments: the port.
describe_port_users() {
  local port=$1 pid process_name seen=' '
  for pid in "${LISTENERS[@]}"; do
    # A process that has exited in the meantime no longer holds the port.
    get_process_name "${pid}" process_name || continue
    # A host has only one kubelet, and this bundle reconfigures it.
    if [[ ${process_name} != kubelet && ${seen} != *" ${pid} "* ]] && ! is_own_etcd_process "${pid}"; then
      printf ' %s by %s (process %s);' "${port}" "${process_name}" "${pid}"
      seen+="${pid} "
    fi
  done
}

# Fails the running check if a socket that does not listen has one of the given ports, as an outgoing connection may.
# A connection that is closing does not count, because the kernel frees its port within about a minute.
# Arguments: "ADDRESS PORT" for each port on which nothing listens.
report_connections_on_ports() {
  local endpoint conflicts='' ports='' filter='' command
  local -a SOCKETS
  for endpoint in "$@"; do
    filter+="${filter:+ or }sport = :${endpoint#* }"
  done
  read_sockets state all exclude listening exclude bucket exclude fin-wait-1 exclude fin-wait-2 exclude closing \
    exclude last-ack "( ${filter} )"
  for endpoint in "$@"; do
    find_listeners "${endpoint% *}" "${endpoint#* }"
    if ((${#LISTENERS[@]} > 0)); then
      conflicts+=$(describe_port_users "${endpoint#* }")
      ports+=,${endpoint#* }
    fi
  done
  [[ -n ${conflicts} ]] || return 0
  command="p=net.ipv4.ip_local_reserved_ports; echo \$p=\$(sysctl -n \$p | sed 's/.\$/&,/')${ports#,}"
  command+=' > /etc/sysctl.d/99-reserved-ports.conf; sysctl --system'
  fail_check "these ports are in use by connections:${conflicts%;}" \
    "Keep new connections off them: $(print_as_root "${command}")"$'\n''Then restart those processes.'
}

# Warns if the active firewall has no rule that names one of etcd's ports. Before etcd runs, no connection can show
# whether they are open. A rule for a source or a range may admit the members too, so this is never a failure.
warn_about_missing_firewall_rules() {
  local firewall zone
  firewall=$(print_active_firewall)
  if [[ ${firewall} != firewalld ]]; then
    warn_about_unnamed_ports "${firewall}" ''
    return 0
  fi
  for zone in $(list_member_zones); do
    warn_about_unnamed_ports firewalld "${zone}"
  done
}

# Does the work of warn_about_missing_firewall_rules for one set of rules.
# Arguments: the firewall; its zone, or an empty string.
warn_about_unnamed_ports() {
  local firewall=$1 zone=$2 rules port unnamed=''
  rules=$(print_firewall_rules "${firewall}" "${zone}") || return 0
  if [[ ${rules} == *@('allow (incoming)'|'target: ACCEPT')* ]]; then
    return 0
  fi
  # These are firewalld's names for the default ports.
  rules=${rules//etcd-client/2379} rules=${rules//etcd-server/2380}
  for port in "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"; do
    if ! grep -q -w -F -e "${port}" <<< "${rules}"; then
      unnamed+="${unnamed:+ or }${port}"
    fi
  done
  if [[ -n ${unnamed} ]]; then
    warn_check "${firewall} is active, and none of its rules names port ${unnamed}${zone:+ in the zone ${zone}}" \
      "$(print_firewall_hint)"
  fi
}

# Gets the base name of the command that a process runs.
# Arguments: the process ID, or `-` if it is unknown; the variable that receives the name.
# Returns: 1 if the process has exited.
get_process_name() {
  local pid=$1 name_var=$2
  local -a argv=('an unknown process')
  if [[ ${pid} != - ]]; then
    mapfile -d '' -t argv 2> /dev/null < "/proc/${pid}/cmdline" || return 1
    ((${#argv[@]} > 0)) || return 1
  fi
  printf -v "${name_var}" '%s' "${argv[0]##*/}"
}

# Succeeds if a process is the etcd of this bundle's member. Must run after find_etcd_processes.
# Arguments: the process ID.
is_own_etcd_process() {
  local pid=$1
  [[ " ${ETCD_PIDS[*]} " == *" ${pid} "* ]] || return 1
  is_same_member_installed || is_own_wal
}

# Warns if connections to another member would use a source address that is not in this host's peer certificate. etcd
# rejects such connections.
# Source: etcd client/pkg/transport/listener_tls.go
check_source() {
  local member route source_address certificate result mismatches=''
  get_payload_path "${CONF[PKI_DIR]}/etcd/peer.crt" certificate
  for member in "${OTHER_MEMBERS[@]}"; do
    route=$(exec ip -oneline route get "${MEMBER_ADDRESS[${member}]}" 2> /dev/null) || continue
    [[ ${route} =~ \ src\ ([0-9a-f.:]+) ]] || continue
    source_address=${BASH_REMATCH[1]}
    if [[ ${source_address} == "${CONF[ADDRESS]}" || ${source_address} == "${MEMBER_ADDRESS[${member}]}" ]]; then
      continue
    fi
    result=$(openssl x509 -noout -checkip "${source_address}" -in "${certificate}" 2> /dev/null) || true
    if [[ ${result} == *'NOT match'* ]]; then
      mismatches+=" ${member} (from ${source_address});"
    fi
  done
  if [[ -n ${mismatches} ]]; then
    warn_about_next_start \
      "these members would reject this host, because its source address is not in its certificate:${mismatches%;}" \
      "Set the source of those routes to ${CONF[ADDRESS]}, or add their current source to extraSANs and rebuild."
  fi
  pass_check_by_default source "the peer certificate covers the source addresses in this host's routes to the members"
}

# Warns if a connection to another member's peer port or client port gets no response at all.
check_peers() {
  local member port port_status unreachable=''
  for member in "${OTHER_MEMBERS[@]}"; do
    for port in "${CONF[PEER_PORT]}" "${CONF[CLIENT_PORT]}"; do
      port_status=0
      is_port_open "${MEMBER_ADDRESS[${member}]}" "${port}" || port_status=$?
      # Status 1 is a refused connection: the host is reachable, but its etcd is not running yet.
      if ((port_status >= 2)); then
        unreachable+=" $(format_member "${member}") on port ${port};"
        break
      fi
    done
  done
  if [[ -n ${unreachable} ]]; then
    warn_check "these hosts do not respond:${unreachable%;}" \
      "If they are up, check the firewalls on both sides. $(print_firewall_hint)"
  elif ((${#OTHER_MEMBERS[@]} == 0)); then
    record_not_applicable peers "the cluster has no other members"
  else
    pass_check_by_default peers "the addresses of all other members accept or refuse connections"
  fi
}

# Fails the running check unless a new connection reaches the peer port of every other member that is healthy. The
# running etcd proves nothing, because a firewall can keep established connections and drop new ones.
report_new_peer_connections() {
  local member unreachable='' HEALTHY_MEMBER_COUNT
  local -A MEMBER_STATE=()
  probe_members "${OTHER_MEMBERS[@]}"
  for member in "${OTHER_MEMBERS[@]}"; do
    [[ ${MEMBER_STATE[${member}]} == healthy ]] || continue
    if ! is_peer_port_open "${MEMBER_ADDRESS[${member}]}" && ! is_peer_port_open "${MEMBER_ADDRESS[${member}]}"; then
      unreachable+=" $(format_member "${member}")"
    fi
  done
  if [[ -n ${unreachable} ]]; then
    fail_check "a new connection to port ${CONF[PEER_PORT]} does not reach these healthy members:${unreachable}" \
      "Check the firewalls on both sides. $(print_firewall_hint)"
  fi
  pass_check_by_default peers "new connections reach the peer ports of the other healthy members"
}
