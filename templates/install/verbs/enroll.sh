# shellcheck shell=bash
# The `enroll` verb, which generates this host's private keys and writes their public halves to HOST.enroll.json.

# Implements `enroll`. Failed checks do not stop it, because they can be fixed after the file has left the site.
do_enroll() {
  local file=${CALLER_PWD%/}/${CONF[HOST]}.enroll.json
  if ! uses_host_keys; then
    die_usage "enroll requires a bundle of a cluster with \`pki.keys: host\` in its specification"
  fi
  take_lock
  log_info "Enrolling ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  run_enrollment_checks
  print_verdicts
  if ! prepare_key_offer enroll; then
    fail "${KEY_ERROR}" "Make sure that openssl is installed and the disk has free space, then run this command again."
  fi
  if ! write_enrollment_file "${file}" "$(print_enrollment_json)"$'\n'; then
    fail "cannot write ${file}" "Change to a writable directory with free space, then run this command again."
  fi
  if ((FAILED_CHECK_COUNT > 0)); then
    warn "this host is not ready for its bundle yet" "Fix the failed checks above. You do not need to enroll it again."
  fi
  log_info "Wrote ${file}, which contains no secret. The private keys stay in ${HOST_STATE_DIR}/keys."
  log_info "Key fingerprint: ${KEY_FINGERPRINT}"
  log_info "Take the file to the workstation, and check that this command prints the same fingerprint:"
  log_info "  bundlegen enroll cluster.yaml ${file##*/}"
}

# Runs the preflight checks that depend neither on certificates nor on the other hosts.
run_enrollment_checks() {
  local name
  clear_verdicts
  for name in "${ENROLLMENT_CHECKS[@]}"; do
    # A host that already runs etcd may enroll too. enroll.run cannot tell whether that etcd belongs to this cluster.
    if [[ ${name} != ports || ! -e ${POD_MANIFEST} ]]; then
      run_checks "${name}"
    fi
  done
  # With `binaries` in the specification, the host gets kubelet and the container runtime from its bundle.
  if [[ ${CONF[KUBELET_BINARY]} != /opt/bundlegen/* ]]; then
    run_checks "${ENROLLMENT_SOFTWARE_CHECKS[@]}"
  fi
}

# Prints the enrollment file. Call prepare_key_offer first.
print_enrollment_json() {
  json_printf '{\n  "format": 1,\n  "kind": "enrollment",\n  "bundlegenVersion": %s,\n' "${CONF[BUNDLEGEN_VERSION]}"
  json_printf '  "cluster": %s,\n  "host": %s,\n  "address": %s,\n  "machineId": %s,\n' \
    "${CONF[CLUSTER]}" "${CONF[HOST]}" "${CONF[ADDRESS]}" "$(machine_id)"
  json_printf '  "createdAt": %s,\n  "algorithm": %s,\n' "$(iso_time "${RUN_STARTED_AT}")" "${CONF[HOST_KEYS]}"
  printf '  "keys": %s\n}\n' "${KEY_OFFER_JSON}"
}
