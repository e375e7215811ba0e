# shellcheck shell=bash
# New certificates under the same CA. etcd reads them for each new connection, so nothing restarts.

readonly CERT_RELOAD_SECONDS=30 # for an etcd that runs to show them; it needs none

# Only rotate-ca, or what begins a member anew, changes whom etcd trusts.
check_ca() {
  if [[ -f ${ROOT}${CA_FILE} ]]; then
    has_bundle_ca_installed || ! has_wal || fail_check "the CA here is another one than this bundle's, so that nobody would trust this member" \
      "If rotate-ca was skipped here, run its bundle first; if that is lost: bundlegen replace SPEC ${CONF[HOST]}. Or was this bundle made from another store?"
  elif [[ ${TASK} == renew ]]; then
    fail_check "${CA_FILE} is missing" "Run the bundle of ${CONF[AFTER_CHANGE]:-create} again: it puts it back."
  fi
}

# Needs check_history. What etcd and kubelet read when they start is not placed.
check_configuration() {
  local path index left=''
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    [[ ${path} != /* || ${path} == "${CONF[PKI_DIR]}"/* ]] || is_installed_by_task "${path}" || add_desired_file "${path}"
  done
  has_missing_files || true
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    left+=" ${MISSING_FILES[index]}"
  done
  if [[ -n ${left} && -n ${INCLUDED_SKIPPED_CHANGE} ]]; then
    fail_check "${INCLUDED_SKIPPED_CHANGE} did not run here, and a renewal does not bring its files:${left}" \
      "Run that bundle first. If that cannot be, --ignore configuration renews keys and certificates alone."
    INCLUDED_SKIPPED_CHANGE=''
  elif [[ -n ${left} ]]; then
    warn_check "these files are not as this bundle has them, and are left as they are:${left}"
  fi
  pass_check_by_default configuration "what etcd and kubelet read when they start is as this bundle has it"
}

wait_for_new_certificates() {
  log_info "Asking etcd for the new certificates (at most ${SECONDS_TO_WAIT} s) ..."
  retry "${SECONDS_TO_WAIT}" 1 shows_new_certificates \
    || fail "etcd does not use the new certificates: ${HEALTH_REASON}" "etcd's log: ${POD_LOGS}/kube-system_etcd-*/etcd/"
  log_info "  etcd shows the new certificates on ports ${CONF[CLIENT_PORT]} and ${CONF[PEER_PORT]}, and accepts them"
}

# Fails with 2 if etcd, which runs, should have shown them by now.
shows_new_certificates() {
  HEALTH_REASON=$(why_not_shown) || return 0
  [[ ${HEALTH_REASON} == nothing* ]] || ((RETRY_ELAPSED_SECONDS < CERT_RELOAD_SECONDS)) || return 2
  return 1
}

# Prints why etcd does not use them yet; fails if it does. Without a leader, its port for clients may be silent.
why_not_shown() {
  local port name found state=0
  for name in peer server; do
    port=${CONF[PEER_PORT]}
    [[ ${name} == peer ]] || port=${CONF[CLIENT_PORT]}
    found=$(fetch_server_certificate "${CONF[ADDRESS]}" "${port}")
    [[ ${found} != "$(openssl x509 -in "${CONF[PKI_DIR]}/etcd/${name}.crt" 2> /dev/null)" ]] || continue
    if [[ -n ${found} ]]; then
      printf 'port %s shows another certificate' "${port}"
      return 0
    fi
    probe_local_member || state=$?
    [[ ${name} == server && ${state} == 1 ]] || {
      printf 'nothing answers on port %s' "${port}"
      return 0
    }
  done
  fetch_peer_member_list "${CONF[ADDRESS]}" && return 1
  printf 'port %s does not accept the new client certificate' "${CONF[PEER_PORT]}"
}
