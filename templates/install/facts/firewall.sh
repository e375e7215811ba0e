# shellcheck shell=bash
# Whether the other members reach this host, and which firewall runs on it.

readonly UNREACHED_REASON='no other member has connected to this one, as when a firewall blocks incoming connections'

# Tests whether the cluster has other members, and none of them has a connection to this host's peer port. Every member
# keeps connections open to the peer port of every other.
has_no_incoming_peer() {
  local connections
  ((${#OTHER_MEMBERS[@]} > 0)) || return 1
  connections=$(ss -H -t -n state established "sport = :${CONF[PEER_PORT]}" 2> /dev/null) || return 1
  [[ -z ${connections} ]]
}

# Tests whether a member that is joining a healthy cluster runs, but has not been reached. It learns who its peers are
# only from the leader, so it usually has neither.
is_learner_unreached() {
  has_no_incoming_peer \
    && grep -q -E '^etcd_(server_has_leader 0|network_active_peers[{].*[}] [1-9])' < <(print_local_metrics)
}

# Tests whether the local member is in touch with others only through the connections that it has opened itself. It then
# takes part in Raft, but it can neither receive a snapshot nor serve an API server.
is_unreached_by_peers() {
  has_no_incoming_peer && grep -q '^etcd_network_active_peers{.*} [1-9]' < <(print_local_metrics)
}

# Does the same as is_unreached_by_peers for three seconds, in which a member that has just started can connect. Raft
# messages must arrive in that time, because etcd keeps listing a peer as active that has gone silent.
stays_unreached_by_peers() {
  local received
  is_unreached_by_peers || return 1
  received=$(print_received_byte_counters)
  for _ in 1 2 3; do
    sleep 1
    is_unreached_by_peers || return 1
  done
  [[ $(print_received_byte_counters) != "${received}" ]]
}

# Prints the local member's counters of the bytes that it has received from each peer.
print_received_byte_counters() {
  print_local_metrics | grep '^etcd_network_peer_received_bytes_total' || true
}

# Prints `firewalld` or `ufw` if one of them is active, and otherwise nothing.
print_active_firewall() {
  if has_command firewall-cmd && [[ $(systemctl is-active firewalld.service 2> /dev/null) == active ]]; then
    printf firewalld
  elif grep -q -s -x 'ENABLED=yes' /etc/ufw/ufw.conf; then
    printf ufw
  fi
}

# Prints the rules of a firewall.
# Arguments: `firewalld` or `ufw`.
# Returns: 1 if they cannot be read.
print_firewall_rules() {
  case $1 in
    firewalld) run_with_time_limit 10 firewall-cmd --list-all-zones 2> /dev/null ;;
    ufw) run_with_time_limit 10 ufw status verbose 2> /dev/null ;;
    *) return 1 ;;
  esac
}

# Prints how to open etcd's ports, with the command for the active firewall.
print_firewall_hint() {
  local client=${CONF[CLIENT_PORT]} peer=${CONF[PEER_PORT]} firewall
  firewall=$(print_active_firewall)
  printf 'Open TCP ports %s and %s between all members, in both directions, and port %s for the control planes.' \
    "${client}" "${peer}" "${client}"
  if [[ ${firewall} == firewalld ]]; then
    printf '\nTo admit every source in the default zone of firewalld, run: '
    printf 'firewall-cmd --permanent --add-port=%s/tcp --add-port=%s/tcp && firewall-cmd --reload' "${client}" "${peer}"
  elif [[ ${firewall} == ufw ]]; then
    printf '\nTo admit every source in ufw, run: ufw allow %s,%s/tcp' "${client}" "${peer}"
    if [[ $(print_firewall_rules ufw) == *@(deny|reject)' (outgoing)'* ]]; then
      printf '\nufw also blocks outgoing connections, so run: ufw allow out %s,%s/tcp' "${client}" "${peer}"
    fi
  fi
}
