# shellcheck shell=bash
# rotate-ca: in round 1 hosts get certificates of the new CA; in round 2 they trust that alone, and etcd restarts. Or both at once.

PLANES_READY=no # --control-planes-ready
DOWNTIME=no     # --accept-downtime

CERT_CHAIN_ERROR='' # why a member does not show a certificate of this CA

# FILE ADDRESS: Does the member show certificates of this CA on both ports?
has_certificates_from_ca() {
  local port code=0
  for port in "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"; do
    has_trusted_certificate "$2" "${port}" -CAfile "$1" || code=$?
    CERT_CHAIN_ERROR="shows one of another CA on port ${port}"
    ((code != 2)) || CERT_CHAIN_ERROR="shows none on port ${port}"
    ((code == 0)) || return 1
  done
}

check_chains() {
  local member ca missing=''
  get_payload_path "${CA_FILE}" ca
  for member in "${MEMBERS[@]}"; do
    has_certificates_from_ca "${ca}" "${member#*=}" || [[ ${member%%=*} == "${CONF[HOST]}" && ${CERT_CHAIN_ERROR} == 'shows none'* ]] \
      || missing+=" ${member%%=*} (${member#*=}) ${CERT_CHAIN_ERROR};"
  done
  [[ -z ${missing} ]] || fail_check "not all members show certificates of the new CA yet:${missing%;}" \
    "Run the bundle of ${CONF[REQUIRED_CHANGE]} on these hosts first; where it has run, ask bundlegen-health there."
  pass_check_by_default chains "all members show certificates of the new CA on both ports"
}

check_control_planes() {
  [[ ${PLANES_READY} == yes ]] \
    || fail_check "this member will refuse clients of the old CA, and nobody has confirmed that control planes have their new pair" \
      "Give them what is in control-plane/ of ${CONF[REQUIRED_CHANGE]}, as its CHANGE.md says; then add: -- --control-planes-ready"
  pass_check_by_default control-planes "confirmed: control planes have their pair of the new CA"
}

check_downtime() {
  [[ ${DOWNTIME} == yes ]] \
    || fail_check "THE CLUSTER DOES NOT SERVE WHILE THIS CHANGE IS CARRIED OUT, and nobody has confirmed that" \
      "If its CA's key is known to others, and it cannot wait for two rounds: add -- --accept-downtime"
  pass_check_by_default downtime "confirmed: the cluster does not serve for a while"
}

# FOLDER...: Prints why others would refuse the certificates or the CA that come back if these are undone; fails if they would not.
explain_rollback_trust_failure() {
  local member refusing='' pair=${CONF[PKI_DIR]}/etcd/healthcheck-client
  local old_ca old
  is_live_system || return 1
  load_rollback_state "$@"
  old_ca=${ORIGINAL_FILES[${CA_FILE}]:-${CA_FILE}} old=${ORIGINAL_FILES[${pair}.crt]-}
  if ! is_same_ca "${old_ca}" "${CA_FILE}"; then
    # where the CA was changed at once, all hosts go back at once
    [[ ${old_ca} != absent && ${CONF[CA_ROUND]} != now ]] || return 1
    for member in "${OTHER_MEMBERS[@]}"; do
      has_certificates_from_ca "${old_ca}" "${member#*=}" || [[ ${CERT_CHAIN_ERROR} == 'shows none'* ]] || refusing+=" ${member%%=*}"
    done
    if [[ -n ${refusing} ]]; then
      printf 'the CA from before would come back, and it does not vouch for the certificates of these members:%s' "${refusing}"
      return 0
    fi
  fi
  [[ -f ${old} && -f ${ORIGINAL_FILES[${pair}.key]:-${pair}.key} ]] || return 1
  # all members refuse a pair that has merely expired, whoever goes back first
  if ! openssl x509 -noout -checkend 0 -in "${old}" > /dev/null 2>&1 && openssl verify -no_check_time -CAfile "${CA_FILE}" "${old}" > /dev/null 2>&1; then
    return 1
  fi
  for member in "${OTHER_MEMBERS[@]}"; do
    ! etcd_request "${member#*=}" GET /health || KEY_SOURCE=earlier etcd_request "${member#*=}" GET /health || refusing+=" ${member%%=*}"
  done
  [[ -n ${refusing} ]] && printf 'the certificates from before would come back, and these members do not accept them any more:%s' "${refusing}"
}
