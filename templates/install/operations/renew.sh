# shellcheck shell=bash
# The renew operation, which installs new certificates from the same CA.
# etcd reads its certificates for every new connection, so nothing has to restart.

# How long a running etcd may keep presenting the previous certificates. Normally it switches immediately.
readonly CERT_RELOAD_SECONDS=30

# Checks that the bundle does not change the CA of an initialized member.
# Only a CA rotation, or a task that re-creates the member, may do that. Those tasks do not run this check.
check_ca() {
  local hint
  if [[ ! -f ${ROOT}${CA_FILE} ]]; then
    if [[ ${TASK} == renew ]]; then
      fail_check "${CA_FILE} is missing" \
        "To reinstall it, run the bundle from change ${CONF[AFTER_CHANGE]:-create} again."
    fi
    pass_check_by_default ca "no CA is installed yet"
  elif has_bundle_ca_installed; then
    pass_check_by_default ca "the installed CA is the same as the bundle's CA"
  elif has_wal; then
    hint="Make sure that this bundle was built from the cluster's PKI store."
    hint+=$'\n'"If this host skipped a CA rotation, run the rotate-ca bundle first."
    hint+=" If that bundle is lost, run: bundlegen replace cluster.yaml ${CONF[HOST]}"
    fail_check "the installed CA differs from the bundle's CA, so the other members would not trust this member" \
      "${hint}"
  else
    pass_check_by_default ca "a different CA is installed, but no initialized member depends on it"
  fi
}

# Checks that the etcd and kubelet configuration files, which a renewal does not install, already match the bundle.
# A difference is a failure if this host skipped a change, and a warning otherwise. Must run after check_history.
# Globals: overwrites DESIRED_FILES and MISSING_FILES. On failure, clears INCLUDED_SKIPPED_CHANGE.
check_configuration() {
  local path index outdated_files=''
  local hint
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    if [[ ${path} == /* && ${path} != "${CONF[PKI_DIR]}"/* ]] && ! is_installed_by_task "${path}"; then
      add_desired_file "${path}"
    fi
  done
  has_missing_files || true
  # MISSING_FILES has four elements for each file, of which the first is the path.
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    outdated_files+=" ${MISSING_FILES[index]}"
  done
  if [[ -n ${outdated_files} && -n ${INCLUDED_SKIPPED_CHANGE} ]]; then
    hint="Run the bundle from that change first. If you cannot, renew only the keys and certificates:"
    hint+=" ${RUN} ${CONF[HOST]}.run -- --ignore configuration"
    fail_check \
      "this host skipped change ${INCLUDED_SKIPPED_CHANGE}, and renew will not update these files:${outdated_files}" \
      "${hint}"
    INCLUDED_SKIPPED_CHANGE=''
  elif [[ -n ${outdated_files} ]]; then
    warn_check "these files differ from the bundle and will not be updated:${outdated_files}"
  fi
  pass_check_by_default configuration "the installed etcd and kubelet configuration matches the bundle"
}

# Waits until etcd presents and accepts the new certificates. Exits with EXIT_FAILED if it does not.
wait_for_new_certificates() {
  log_info "Waiting for etcd to use the new certificates (at most ${SECONDS_TO_WAIT} s) ..."
  if ! retry "${SECONDS_TO_WAIT}" 1 is_using_new_certificates; then
    fail "etcd is not using the new certificates: ${HEALTH_REASON}" \
      "See etcd's log in ${POD_LOGS}/kube-system_etcd-*/etcd/"
  fi
  log_info "  etcd presents the new certificates on ports ${CONF[CLIENT_PORT]} and ${CONF[PEER_PORT]}, and accepts them"
}

# Succeeds if the local etcd presents and accepts the installed certificates. Intended to be called by `retry`.
# Globals: sets HEALTH_REASON.
# Returns: 1 if the caller should retry, 2 if etcd responds but has not switched within CERT_RELOAD_SECONDS.
is_using_new_certificates() {
  local probe_status=0
  HEALTH_REASON=$(probe_served_certificates) || probe_status=$?
  if ((probe_status == 0)); then
    return 0
  elif ((probe_status == 1 && RETRY_ELAPSED_SECONDS >= CERT_RELOAD_SECONDS)); then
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
