# shellcheck shell=bash
# The preflight check that this host has the private keys for the bundle's certificates.

# With `pki.keys: host`, checks that this host has the private key for each certificate in the bundle. A machine that
# was reinstalled after it enrolled does not.
# Requires: load_host_keys.
check_host_keys() {
  local pair path missing='' hint
  for pair in "${KEY_PAIRS[@]}"; do
    path=${CONF[PKI_DIR]}/${pair#*=}.key
    if [[ -n ${HOST_KEY_FILES[${path}]+x} && -z ${HOST_KEY_FILES[${path}]} ]]; then
      missing+=" ${pair%%=*}"
    fi
  done
  if ((${#HOST_KEY_FILES[@]} == 0)); then
    record_not_applicable host-keys "the bundle contains its private keys"
  elif ((EUID != 0)); then
    record_needs_root host-keys "read this host's private keys"
  elif [[ -n ${missing} ]]; then
    hint="The keys in ${CONF[STATE_DIR]}/keys may be lost, damaged or encrypted, or another machine was enrolled."
    hint+=$'\n'"Generate new keys on this host: $(print_bundle_command enroll)"
    hint+=$'\n'"Then import them on the workstation: bundlegen enroll cluster.yaml ${CONF[HOST]}.enroll.json"
    hint+=$'\n'$(print_new_keys_hint)
    fail_check "this host does not have the private keys for these certificates:${missing}" "${hint}"
  fi
  pass_check_by_default host-keys "this host has the private key for each of the bundle's certificates"
}

# Records that a check could not ask the members, because the bundle's private keys are not available.
# Arguments: check name.
record_unavailable_keys() {
  local name=$1
  if ((${#HOST_KEY_FILES[@]} > 0)); then
    record_blocked_by "${name}" host-keys
  else
    record_not_checked "${name}" "deferred until the bundle's sealed keys are unlocked" \
      "The install checks this after it has unlocked the keys."
  fi
}
