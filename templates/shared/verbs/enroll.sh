# shellcheck shell=bash
# The `enroll` verb, which generates this host's private keys and writes their public halves to HOST.enroll.json.

readonly CHECKS_NEEDING_ADDRESS='boot source' # They wait for the bundle if a machine enrolls by name.

# Implements `enroll`. Failed checks do not stop it, because they can be fixed after the file has left the site.
do_enroll() {
  local file has_keys=yes has_earlier_keys=no
  file=$(print_result_dir)/${CONF[HOST]}.enroll.json
  if ! uses_host_keys; then
    die_usage "enroll requires a bundle of a cluster with \`pki.keys: host\` in its specification"
  fi
  take_lock
  if [[ ${VERB} == enroll ]]; then
    log_info "Enrolling ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  else
    log_info "Generating spare keys for ${CONF[HOST]}, in case the recovery needs them. No key is replaced."
  fi
  if run_detached "${PATH_READ_TIME_LIMIT}" test -e "${file}" \
    || [[ -d ${HOST_STATE_DIR}/keys && ! -e ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    has_earlier_keys=yes
  fi
  # The openssl check needs one of the keys, and the tools check explains why there may be none.
  prepare_key_offer enroll || has_keys=no
  # On an installed host, a report has the health check instead.
  if [[ ${VERB} == enroll || ! -e ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    report_enrollment_checks
  fi
  if [[ ${has_keys} == no ]]; then
    fail "${KEY_ERROR}" "Make sure that openssl is installed and the disk has free space, then run this command again."
  fi
  if [[ ${VERB} == enroll ]]; then
    establish_signer
  fi
  if ! run_detached "${PATH_WRITE_TIME_LIMIT}" write_carried_file "${file}" "$(print_enrollment_json)"$'\n'; then
    fail "cannot write ${file}" "Make sure that its directory responds, is writable and has free space, then try again."
  fi
  if ((FAILED_CHECK_COUNT > 0)); then
    warn "this host is not ready for its bundle yet" \
      "Fix the failed checks above. You need to enroll it again only if one of them says so."
  fi
  log_info "Wrote ${file}, which contains no secret. The private keys stay in ${HOST_STATE_DIR}/keys."
  log_info "Key fingerprint: ${KEY_FINGERPRINT}"
  if [[ ${VERB} == enroll ]]; then
    log_info "Write it down. When you import the file, \`bundlegen enroll\` must print the same fingerprint."
  else
    log_info "Write it down. You need it only if a step of the recovery names this host's fingerprint."
  fi
  if [[ ${has_earlier_keys} == yes ]]; then
    log_info "If you wrote down a fingerprint of this host before, use this one instead."
  fi
  if is_enrolling_by_name; then
    log_info "Before this machine runs its bundle, move the address ${CONF[ADDRESS]} to it from any other machine."
  fi
}

# Installs the allowed signers and bundlegen-apply on a new host, if the cluster requires signatures. Once a bundle or
# a golden image has been installed, only a change may alter whom the host trusts. Nor may a script that
# bundlegen-apply has started, because it could be an old one that names a key which has since been revoked.
# Exits on failure.
establish_signer() {
  local path
  if ! demands_signature || [[ -e ${HOST_STATE_DIR}/bundle/bundle.conf || -n ${BUNDLEGEN_IS_APPLIED-} ]] \
    || grep -qsF -- " ${APPLY_COMMAND_PATH}" {"${HOST_STATE_DIR%/*}"/*,"${GOLDEN_IMAGE_DIR}"}/bundle/MANIFEST; then
    return 0
  fi
  for path in "${ALLOWED_SIGNERS}" "${APPLY_COMMAND_PATH}"; do
    install_verifier_file "${path}" \
      || fail "cannot write ${path}" "Make sure that ${path%/*} is writable and has free space, then try again."
  done
  log_info "Installed ${APPLY_COMMAND_PATH}, which runs only bundles signed with a key in ${ALLOWED_SIGNERS}."
}

# Runs the checks of a first install and prints their verdicts. Those that only the bundle can decide are counted.
report_enrollment_checks() {
  local name skipped_checks=${CHECKS_NEEDING_BUNDLE}
  local -a waiting_checks=()
  clear_verdicts
  if has_managed_binaries; then
    skipped_checks+=" ${CHECKS_NEEDING_BINARIES}"
  fi
  if is_enrolling_by_name; then
    skipped_checks+=" ${CHECKS_NEEDING_ADDRESS}"
  fi
  if [[ -e ${PAYLOAD_DIR}/unknown-items ]]; then
    skipped_checks+=' images sandbox-image'
  fi
  # Which files and data a bundle accepts on such a host depends on a change that has not been built yet.
  if [[ -e ${HOST_STATE_DIR}/bundle/bundle.conf || -e ${HOST_STATE_DIR}/member ]]; then
    skipped_checks+=" ${CHECKS_NEEDING_NEW_HOST}"
  elif [[ ${CONF[KIND]} == host && -e ${POD_MANIFEST} ]]; then
    skipped_checks+=" ${CHECKS_NEEDING_NEW_HOST}"
    record_verdict leftovers warning "${POD_MANIFEST} was not installed for this cluster" \
      "Only the bundle of \`bundlegen adopt\` accepts this host. For any other, first remove that etcd member."
  fi
  for name in ${FIRST_INSTALL_CHECKS}; do
    if [[ " ${skipped_checks} " != *" ${name} "* ]]; then
      run_checks "${name}"
    else
      waiting_checks+=("${name}")
    fi
  done
  withdraw_unfounded_passes
  print_verdicts
  if [[ -t 1 ]]; then
    log_info "The bundle will run ${#waiting_checks[@]} more checks before it changes anything."
  else
    log_info "The bundle will run ${#waiting_checks[@]} more checks before it changes anything: ${waiting_checks[*]}"
  fi
}

# Prints the enrollment file. Call prepare_key_offer first.
print_enrollment_json() {
  json_printf '{\n  "format": 1,\n  "kind": "enrollment",\n  "bundlegenVersion": %s,\n' "${CONF[BUNDLEGEN_VERSION]}"
  json_printf '  "cluster": %s,\n  "host": %s,\n  "address": %s,\n  "machineId": %s,\n' \
    "${CONF[CLUSTER]}" "${CONF[HOST]}" "${CONF[ADDRESS]}" "$(machine_id)"
  json_printf '  "createdAt": %s,\n  "algorithm": %s,\n' "$(iso_time "${RUN_STARTED_AT}")" "${CONF[HOST_KEYS]}"
  json_printf '  "verifier": %s,\n' "$(print_verifier_checksum)"
  printf '  "keys": %s\n}\n' "${KEY_OFFER_JSON}"
}
