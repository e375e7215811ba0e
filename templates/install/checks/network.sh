# shellcheck shell=bash
# The network: this host's ports, and its ways to the other members.

check_ports() {
  local item pid kubelet healthz busy='' metrics
  local -a words wanted
  get_kubelet_setting port 10250 kubelet
  get_kubelet_setting healthzPort 10248 healthz
  metrics=$(address_of_url "${CONF[METRICS_URL]}")
  wanted=("${CONF[ADDRESS]} ${CONF[CLIENT_PORT]}" "${CONF[ADDRESS]} ${CONF[PEER_PORT]}" "${metrics} ${CONF[METRICS_PORT]}"
    "127.0.0.1 ${kubelet}" "127.0.0.1 ${healthz}")
  [[ ${CONF[METRICS_ON]} != address ]] || wanted+=("${CONF[ADDRESS]} ${CONF[METRICS_PORT]}")
  [[ ${CONF[LISTEN_ON]} != loopback-too ]] || wanted+=("${metrics} ${CONF[CLIENT_PORT]}")
  read_sockets
  # then at whatever address somebody listens
  [[ ${CONF[LISTEN_ON]} != everywhere ]] || for item in "${SOCKETS[@]}"; do
    [[ ${item} != *" ${CONF[CLIENT_PORT]} "* ]] || wanted+=("${item% *}")
  done
  find_etcd_processes
  for item in "${wanted[@]}"; do
    find_listeners "${item% *}" "${item#* }"
    for pid in "${LISTENERS[@]}"; do
      words=('an unknown process')
      # one that has ended since listens no more
      [[ ${pid} == - ]] || { mapfile -d '' -t words 2> /dev/null < "/proc/${pid}/cmdline" && ((${#words[@]} > 0)); } || continue
      # a kubelet is the one that we configure; an etcd must be this bundle's own
      [[ ${words[0]##*/} == kubelet ]] || { [[ " ${ETCD_PIDS[*]} " == *" ${pid} "* ]] && { is_same_member_installed || is_own_wal; }; } \
        || busy+=" ${item#* } by ${words[0]##*/} (process ${pid});"
    done
  done
  [[ -z ${busy} ]] || fail_check "these ports are in use:${busy%;}" "Stop what uses them, or specify other ports."
}

# etcd refuses a peer that comes from an address which its certificate lacks (etcd client/pkg/transport/listener_tls.go).
check_source() {
  local member route certificate others=''
  get_payload_path "${CONF[PKI_DIR]}/etcd/peer.crt" certificate
  for member in "${OTHER_MEMBERS[@]}"; do
    route=$(ip -oneline route get "${member#*=}" 2> /dev/null) || continue
    [[ ${route} =~ \ src\ ([0-9a-f.:]+) && ${BASH_REMATCH[1]} != @("${CONF[ADDRESS]}"|"${member#*=}") ]] || continue
    [[ $(openssl x509 -noout -checkip "${BASH_REMATCH[1]}" -in "${certificate}" 2> /dev/null) != *'NOT match'* ]] \
      || others+=" ${member%%=*} (from ${BASH_REMATCH[1]});"
  done
  [[ -z ${others} ]] || warn_check "the certificate lacks the address from which this host reaches others, so that they refuse it:${others%;}" \
    "Make ${CONF[ADDRESS]} the source of these routes, or add the other address to this host's extraSANs and build again."
}

check_peers() {
  local member silent='' answer
  for member in "${OTHER_MEMBERS[@]}"; do
    answer=0
    is_peer_port_open "${member#*=}" || answer=$?
    # where nothing listens, the host is there, its etcd not yet
    ((answer < 2)) || silent+=" ${member%%=*} (${member#*=})"
  done
  [[ -z ${silent} ]] || warn_check "no answer from:${silent}" "If those hosts are up, open TCP port ${CONF[PEER_PORT]} in all firewalls."
}
