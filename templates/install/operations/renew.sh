# shellcheck shell=bash
# The renew operation, which installs new certificates from the same CA.
# etcd reads its certificates for every new connection, so nothing has to restart.

# How long a running etcd may keep presenting the previous certificates. Normally it switches immediately.
readonly CERT_RELOAD_SECONDS=30

# Waits until etcd presents and accepts the new certificates. Exits with EXIT_FAILED if it does not.
wait_for_new_certificates() {
  local hint="See etcd's log in ${POD_LOGS}/kube-system_etcd-*/etcd/"
  log_info "Waiting for etcd to use the new certificates (at most ${SECONDS_TO_WAIT} s) ..."
  if ! retry "${SECONDS_TO_WAIT}" 1 is_using_new_certificates; then
    if is_stopped_service_the_reason; then
      hint=$(print_stopped_services_hint)
    fi
    quote_fatal_etcd_error
    fail "etcd is not using the new certificates: ${HEALTH_REASON}" "${hint}"
  fi
  log_info "  etcd presents the new certificates on ports ${CONF[CLIENT_PORT]} and ${CONF[PEER_PORT]}, and accepts them"
}

# Succeeds if the local etcd presents and accepts the installed certificates. Intended to be called by `retry`.
# Globals: sets HEALTH_REASON.
# Returns: 1 if the caller should retry, 2 if etcd responds but has not switched within CERT_RELOAD_SECONDS, or if
#   it is down and nothing can start it.
is_using_new_certificates() {
  local probe_status=0
  HEALTH_REASON=$(probe_served_certificates) || probe_status=$?
  if ((probe_status == 0)); then
    return 0
  elif ((probe_status == 1 && RETRY_ELAPSED_SECONDS >= CERT_RELOAD_SECONDS)); then
    return 2
  elif ((probe_status == 2)) && [[ -z $(list_etcd_pids) ]] && has_pod_service_stayed_stopped; then
    return 2
  fi
  return 1
}

# Tests whether the local etcd presents the installed certificates and accepts them from a client.
# Outputs: on failure, a description of the problem.
# Returns: 1 if etcd presents a different certificate or rejects the installed one, 2 if a port does not respond.
probe_served_certificates() {
  local name port served_certificate health_status=0
  for name in peer server; do
    port=${CONF[PEER_PORT]}
    if [[ ${name} == server ]]; then
      port=${CONF[CLIENT_PORT]}
    fi
    served_certificate=$(fetch_server_certificate "${CONF[ADDRESS]}" "${port}")
    if [[ ${served_certificate} == "$(openssl x509 -in "${CONF[PKI_DIR]}/etcd/${name}.crt" 2> /dev/null)" ]]; then
      continue
    fi
    if [[ -n ${served_certificate} ]]; then
      printf 'port %s presents a different certificate' "${port}"
      return 1
    fi
    # The client port may not respond while the member waits for a leader, which probe_local_member reports as status 1.
    probe_local_member || health_status=$?
    if [[ ${name} != server || ${health_status} != 1 ]]; then
      printf 'port %s does not respond' "${port}"
      return 2
    fi
  done
  if ! fetch_peer_member_list "${CONF[ADDRESS]}"; then
    printf 'port %s does not accept the new client certificate' "${CONF[PEER_PORT]}"
    return 1
  fi
}
