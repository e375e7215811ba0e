# shellcheck shell=bash
# Whether the other members reach this host, and which firewall runs on it.

readonly UNREACHED_REASON='no other member has connected to this one, as when a firewall blocks incoming connections'
readonly PEER_PROBE_WAIT_SECONDS=20 # Five times the interval at which a member probes each peer.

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

# Tests whether the other members keep their connections to this host's peer port, but no new one gets through. Each
# member probes its peers over a new connection every 4 seconds (etcd server/etcdserver/api/rafthttp/probing_status.go).
# Those are too short to be listed, so this watches for their end.
# Returns: 1 also if this host cannot observe that.
are_new_peer_connections_blocked() {
  local filter="sport = :${CONF[PEER_PORT]}" established fd watcher status local_end remote_end is_blocked=no
  established=$(ss -H -t -n state established "${filter}" 2> /dev/null) || return 1
  [[ -n ${established} ]] && has_command stdbuf || return 1
  exec {fd}< <(exec timeout "${PEER_PROBE_WAIT_SECONDS}" stdbuf -oL ss -E -H -t -n "${filter}" 2> /dev/null 9>&-)
  watcher=$!
  while true; do
    status=0
    read -r -t 5 -u "${fd}" _ _ _ local_end remote_end _ || status=$?
    if ((status > 128)); then
      # Silence means something only if a connection from this host itself is reported.
      is_port_open "${CONF[ADDRESS]}" "${CONF[PEER_PORT]}" || true
    elif ((status != 0)); then
      break
    elif [[ ${remote_end%:*} == "${local_end%:*}" ]]; then
      is_blocked=yes
    elif [[ ${established}$'\n' != *" ${remote_end}"[[:space:]]* ]]; then
      is_blocked=no
      kill "${watcher}" 2> /dev/null || true
      break
    fi
  done
  exec {fd}<&-
  [[ ${is_blocked} == yes ]]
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

# Prints the zones of firewalld that the other members' packets reach, one per line. That is the zone of their source,
# or else of their interface, or else the default zone (firewalld.zones(5)).
# Returns: 1 if firewalld does not report its zones.
list_member_zones() {
  local member address route zone zones
  zones=$(run_with_time_limit 10 firewall-cmd --get-active-zones 2> /dev/null) || return 1
  for member in "${OTHER_MEMBERS[@]:-${CONF[HOST]}}"; do
    address=${MEMBER_ADDRESS[${member}]}
    route=$(ip -oneline route get "${address}" 2> /dev/null) || true
    route=${route#* dev }
    zone=$(select_zone "${address}" "${route%% *}" <<< "${zones}")
    printf '%s\n' "${zone:-$(run_with_time_limit 10 firewall-cmd --get-default-zone 2> /dev/null)}"
  done | grep -x -E '[A-Za-z0-9_/-]+' | sort -u
}

# Reads the output of `firewall-cmd --get-active-zones`, and prints the zone that is bound to a source address, or else
# to an interface. firewalld tries the zones in the order of their names.
# Arguments: the address; the interface.
select_zone() {
  local address=$1 interface=$2 label rest zone='' source source_zone='' interface_zone=''
  while read -r label rest; do
    case ${label} in
      interfaces:)
        if [[ " ${rest} " == *" ${interface} "* ]]; then
          interface_zone=${zone}
        fi
        ;;
      sources:)
        for source in ${rest}; do
          if is_in_network "${address}" "${source}" && [[ -z ${source_zone} || ${zone} < ${source_zone} ]]; then
            source_zone=${zone}
          fi
        done
        ;;
      *) zone=${label} ;;
    esac
  done
  printf '%s' "${source_zone:-${interface_zone}}"
}

# Tests whether an IPv4 or IPv6 address lies in a network.
# Arguments: the address; the network as ADDRESS or ADDRESS/LENGTH.
is_in_network() {
  local address_bits network_bits length network=$2
  address_bits=$(print_address_bits "$1") && network_bits=$(print_address_bits "${network%/*}") || return 1
  parse_number length "${network##*/}" "${#network_bits}" || true
  ((${#address_bits} == ${#network_bits})) && [[ ${address_bits:0:length} == "${network_bits:0:length}" ]]
}

# Prints an IP address as 32 or 128 binary digits.
# Returns: 1 if it is not an address.
print_address_bits() {
  local address=$1 width=8 base='' group value bit
  local -a groups head tail
  if [[ ${address} =~ ^([0-9]{1,3}\.){3}[0-9]{1,3}$ ]]; then
    IFS=. read -r -a groups <<< "${address}"
  elif [[ ${address} =~ ^[0-9a-fA-F]{0,4}(:[0-9a-fA-F]{0,4}){2,7}$ ]]; then
    width=16 base=0x
    IFS=: read -r -a head <<< "${address%%::*}"
    tail=()
    if [[ ${address} == *::* ]]; then
      IFS=: read -r -a tail <<< "${address#*::}"
    fi
    while ((${#head[@]} + ${#tail[@]} < 8)); do
      head+=(0)
    done
    groups=("${head[@]}" "${tail[@]}")
  else
    return 1
  fi
  for group in "${groups[@]}"; do
    parse_number value "$(printf '%d' "${base}${group}" 2> /dev/null)" || return 1
    for ((bit = width - 1; bit >= 0; bit--)); do
      printf '%d' "$((value >> bit & 1))"
    done
  done
}

# Prints the rules of a firewall that apply to the other members.
# Arguments: `firewalld` or `ufw`; for firewalld, the zone.
# Returns: 1 if they cannot be read.
print_firewall_rules() {
  case $1 in
    firewalld) run_with_time_limit 10 firewall-cmd "--zone=${2-}" --list-all 2> /dev/null ;;
    ufw) run_with_time_limit 10 ufw status verbose 2> /dev/null ;;
    *) return 1 ;;
  esac
}

# Prints how to open etcd's ports, with the command for the active firewall.
print_firewall_hint() {
  local client=${CONF[CLIENT_PORT]} peer=${CONF[PEER_PORT]} firewall zone commands=''
  firewall=$(print_active_firewall)
  printf 'Open TCP ports %s and %s between all members, in both directions, and port %s for the control planes.' \
    "${client}" "${peer}" "${client}"
  if [[ ${firewall} == firewalld ]]; then
    for zone in $(list_member_zones); do
      commands+="firewall-cmd --permanent --zone=${zone} --add-port=${client}/tcp --add-port=${peer}/tcp && "
    done
    commands=${commands:-"firewall-cmd --permanent --add-port=${client}/tcp --add-port=${peer}/tcp && "}
    printf '\nTo admit every source in the zone that the members reach, run: %s' \
      "$(print_as_root "${commands}firewall-cmd --reload")"
  elif [[ ${firewall} == ufw ]]; then
    printf '\nTo admit every source in ufw, run: %s' "${SUDO}ufw allow ${client},${peer}/tcp"
    if [[ $(print_firewall_rules ufw) == *@(deny|reject)' (outgoing)'* ]]; then
      printf '\nufw also blocks outgoing connections, so run: %s' "${SUDO}ufw allow out ${client},${peer}/tcp"
    fi
  fi
}
