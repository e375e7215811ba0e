# shellcheck shell=bash
# The rotate-ca operation. In round 1, each host gets certificates from the new CA. In round 2, each host trusts only
# the new CA and restarts etcd. An emergency rotation does both in one round. A CA certificate that was renewed for
# the same key needs only round 2, because the members' certificates are already valid under it.

PLANES_READY=no # Whether --control-planes-ready was given.
DOWNTIME=no     # Whether --accept-downtime was given.

# Succeeds if a member presents certificates from a given CA on both its client port and its peer port.
# Arguments: the CA file; the member's address; optionally, the variable that receives a description of the problem.
# Returns: 1 if a certificate is from a different CA, 2 if a port presents no certificate.
has_certificates_from_ca() {
  local ca_file=$1 address=$2 problem_var=${3:-_} port trust_status=0
  for port in "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"; do
    has_trusted_certificate "${address}" "${port}" -CAfile "${ca_file}" || trust_status=$?
    if ((trust_status == 2)); then
      printf -v "${problem_var}" 'presents no certificate on port %s' "${port}"
      return 2
    elif ((trust_status != 0)); then
      printf -v "${problem_var}" 'presents a certificate from a different CA on port %s' "${port}"
      return 1
    fi
  done
}

# Checks that all members present certificates from the new CA, so that this host can stop trusting the previous CA.
check_chains() {
  local member new_ca chain_status problem unready_members='' hint local_status=0
  if [[ ${CONF[CA_ROUND]} == renewal ]]; then
    probe_local_member || local_status=$?
  fi
  # The members' certificates may have expired while the CA's new one was on order. It has the same key.
  if ((local_status == 1 || local_status == 3)); then
    record_not_applicable chains "this member is not serving, and the CA keeps its key"
    return 0
  fi
  get_payload_path "${CA_FILE}" new_ca
  for member in "${MEMBERS[@]}"; do
    chain_status=0
    has_certificates_from_ca "${new_ca}" "${MEMBER_ADDRESS[${member}]}" problem || chain_status=$?
    # This run installs the local member's certificates and restarts it anyway, so that member may be down.
    if [[ ${member} == "${CONF[HOST]}" ]] && [[ ${chain_status} == 2 || ${IS_REVIVING} == yes ]]; then
      continue
    fi
    # If the local member is not serving, the others may be down too. Their bundles bring them back in the same way.
    if [[ ${IS_REVIVING} == yes && ${chain_status} == 2 ]]; then
      continue
    fi
    if ((chain_status != 0)); then
      unready_members+=" $(format_member "${member}") ${problem};"
    fi
  done
  if [[ -n ${unready_members} ]]; then
    hint="Install change ${CONF[REQUIRED_CHANGE]} on those hosts first."
    hint+=" If it is installed, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
    if [[ ${CONF[CA_ROUND]} == renewal ]]; then
      hint+=$'\n'"If their certificates have expired, run this on every member, with downtime:"
      hint+=" $(print_bundle_command --accept-downtime)"
    fi
    fail_check "not all members use certificates from the new CA yet:${unready_members%;}" "${hint}"
  fi
  pass_check_by_default chains "all other responding members present certificates from the new CA on both ports"
}

# Checks that receipts, or the option --control-planes-ready, confirm that the control planes have new certificates.
check_control_planes() {
  local hint
  if [[ ${CONF[CA_ROUND]} == renewal ]]; then
    record_not_applicable control-planes "the CA keeps its key, so the control planes' certificates remain valid"
    return 0
  fi
  if [[ ${CONF[CONTROL_PLANES_READY]} == yes ]]; then
    pass_check_by_default control-planes "at build time, receipts showed that the control planes have new certificates"
    return 0
  fi
  if [[ ${PLANES_READY} != yes ]]; then
    hint="Complete the first round of the rotation on every control plane, as described in the CHANGE.md of that"
    hint+=" round. Then confirm by running: $(print_bundle_command --control-planes-ready)"
    fail_check \
      "this member will stop trusting the old CA; first confirm that the control planes have new certificates" \
      "${hint}"
  fi
  pass_check_by_default control-planes "you confirmed that the control planes have certificates from the new CA"
}

# Checks that the operator has accepted, with --accept-downtime, the downtime of a one-round CA rotation.
check_downtime() {
  local hint
  if [[ ${DOWNTIME} != yes ]]; then
    hint="If the CA key is compromised and you cannot wait for a two-round rotation, run:"
    hint+=" $(print_bundle_command --accept-downtime)"
    fail_check "THE CLUSTER WILL BE UNAVAILABLE DURING THIS CHANGE, and you have not accepted the downtime" "${hint}"
  fi
  pass_check_by_default downtime "--accept-downtime allows the cluster to be unavailable during this change"
}

# Prints why a rollback is unsafe if this member and the others would no longer trust each other afterward.
# Arguments: the journal directories of the changes to roll back.
# Returns: 0 if it printed a reason, 1 if there is none.
explain_rollback_trust_failure() {
  local previous_ca
  is_live_system || return 1
  load_rollback_state "$@"
  previous_ca=${ORIGINAL_FILES[${CA_FILE}]:-${CA_FILE}}
  if ! is_same_ca "${previous_ca}" "${CA_FILE}"; then
    # After a one-round CA rotation, all hosts are rolled back together, so a temporary mismatch is expected.
    if [[ ${previous_ca} == absent || ${CONF[CA_ROUND]} == now ]]; then
      return 1
    fi
    if explain_untrusted_members "${previous_ca}"; then
      return 0
    fi
  fi
  explain_rejected_previous_certificate
}

# Prints an error message that names the other members whose certificates the previous CA did not issue.
# Arguments: the file of the previous CA.
# Returns: 0 if it printed the message, 1 if there are no such members.
explain_untrusted_members() {
  local previous_ca=$1 member chain_status untrusted=''
  for member in "${OTHER_MEMBERS[@]}"; do
    chain_status=0
    has_certificates_from_ca "${previous_ca}" "${MEMBER_ADDRESS[${member}]}" || chain_status=$?
    if ((chain_status == 1)); then
      untrusted+=" ${member}"
    fi
  done
  [[ -n ${untrusted} ]] || return 1
  printf 'a rollback would restore the previous CA, which did not issue the certificates of:%s' "${untrusted}"
}

# Prints an error message that names the other members that accept the current client certificate but reject the one
# that a rollback would restore. Must run after load_rollback_state.
# Returns: 0 if it printed the message, 1 if there are no such members.
explain_rejected_previous_certificate() {
  local member rejecting='' key_pair=${CONF[PKI_DIR]}/etcd/healthcheck-client
  local certificate=${ORIGINAL_FILES[${key_pair}.crt]-} key=${ORIGINAL_FILES[${key_pair}.key]:-${key_pair}.key}
  [[ -f ${certificate} && -f ${key} ]] || return 1
  # All members reject an expired certificate regardless of the order of rollbacks, so expiry alone is not a reason.
  if ! openssl x509 -noout -checkend 0 -in "${certificate}" > /dev/null 2>&1 \
    && is_signed_by_ca "${CA_FILE}" "${certificate}"; then
    return 1
  fi
  for member in "${OTHER_MEMBERS[@]}"; do
    if etcd_request "${MEMBER_ADDRESS[${member}]}" GET /health \
      && ! KEY_SOURCE=earlier etcd_request "${MEMBER_ADDRESS[${member}]}" GET /health; then
      rejecting+=" ${member}"
    fi
  done
  [[ -n ${rejecting} ]] || return 1
  printf 'a rollback would restore the previous certificates, which these members no longer accept:%s' "${rejecting}"
}
