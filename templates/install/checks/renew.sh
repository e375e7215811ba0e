# shellcheck shell=bash
# Preflight checks that a bundle changes neither the CA nor, in a renewal, the configuration.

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
  elif [[ ${IS_REVIVING} == yes ]] && is_same_member_installed && has_missed_change "${CONF[REQUIRED_CHANGE]}"; then
    pass_check_by_default ca "this member has missed a CA rotation, and gets the new CA"
  elif has_wal; then
    hint="Make sure that this bundle was built from the cluster's PKI store."
    hint+=$'\n'"If this host skipped a CA rotation, run the rotate-ca bundle first."
    hint+=$'\n'$(print_diagnose_hint 'If that bundle is lost')
    fail_check "the installed CA differs from the bundle's CA, so the other members would not trust this member" \
      "${hint}"
  else
    pass_check_by_default ca "a different CA is installed, but no initialized member depends on it"
  fi
}

# Checks that the etcd and kubelet configuration files, which a renewal does not install, already match the bundle. A
# difference is a failure if this host skipped a change, and a warning otherwise.
# Requires: check_history.
# Globals: on failure, clears INCLUDED_SKIPPED_CHANGE.
check_configuration() {
  local outdated_files hint
  outdated_files=$(list_outdated_configuration)
  if [[ -n ${outdated_files} && -n ${INCLUDED_SKIPPED_CHANGE} ]]; then
    hint="Run the bundle from that change first. If you cannot, renew only the keys and certificates:"
    hint+=" $(print_bundle_command --ignore configuration)"
    fail_check \
      "this host skipped change ${INCLUDED_SKIPPED_CHANGE}, and renew will not update these files:${outdated_files}" \
      "${hint}"
    INCLUDED_SKIPPED_CHANGE=''
  elif [[ -n ${outdated_files} ]]; then
    warn_check "these files differ from the bundle and will not be updated:${outdated_files}"
  fi
  pass_check_by_default configuration "the installed etcd and kubelet configuration matches the bundle"
}

# Prints the files that a renewal does not install and that differ from the bundle, each after a space.
# Globals: overwrites DESIRED_FILES and MISSING_FILES, so call it in a subshell.
list_outdated_configuration() {
  local path index
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    if [[ ${path} == /* && ${path} != "${CONF[PKI_DIR]}"/* ]] && ! is_installed_by_task "${path}"; then
      add_desired_file "${path}"
    fi
  done
  has_missing_files || true
  # MISSING_FILES has four elements for each file, of which the first is the path.
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    printf ' %s' "${MISSING_FILES[index]}"
  done
}
