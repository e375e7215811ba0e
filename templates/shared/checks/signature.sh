# shellcheck shell=bash
# The preflight check of hosts that accept only signed bundles.

# An Ed25519 signature of an empty message by a discarded key. It only shows whether ssh-keygen can verify one.
readonly SAMPLE_SIGNATURE='-----BEGIN SSH SIGNATURE-----
U1NIU0lHAAAAAQAAADMAAAALc3NoLWVkMjU1MTkAAAAg7r2yn+Ts7CspY6N0Tt/ABl2ZPz
H/8kOS5KH7QdMvT4cAAAAJYnVuZGxlZ2VuAAAAAAAAAAZzaGE1MTIAAABTAAAAC3NzaC1l
ZDI1NTE5AAAAQKWkGuRh92gH1AkSVWYOYBNAHU9q+hyav4ELfEtxfXO7tZwUHIDeylfNG5
rHMa2u1kx754qf1/h9ALbeXSeOtA0=
-----END SSH SIGNATURE-----'

# Checks that a host that will require signed bundles can verify them. It needs ssh-keygen from OpenSSH 8.1 or later
# and, in FIPS mode, a signer whose key is not Ed25519.
check_trust() {
  if ! demands_signature; then
    record_not_applicable trust "the specification does not require signed bundles"
    return 0
  fi
  if is_live_system && ! has_command ssh-keygen; then
    fail_check "ssh-keygen is not installed; it is needed to verify bundle signatures" \
      "Install the openssh-client, openssh-clients or openssh package, depending on the distribution."
  elif is_live_system; then
    report_signature_support
  else
    record_not_checked trust "it needs a running system" "Run the preflight on that host, without --root."
  fi
  pass_check_by_default trust "ssh-keygen can verify the signatures of later bundles"
}

# Verdict "trust": Checks whether bundlegen-apply can still verify a bundle. A host that requires no signatures gets no
# verdict.
report_trust() {
  if demands_signature; then
    check_trust
  fi
}

# Records a problem for the current check if ssh-keygen cannot verify the signatures of the allowed signers.
# OpenSSH before 8.1 (RHEL 8) has no -Y option, and OpenSSH in FIPS mode refuses Ed25519 keys.
report_signature_support() {
  local output signers_file
  if output=$(ssh-keygen -Y check-novalidate -n bundlegen -s <(printf '%s\n' "${SAMPLE_SIGNATURE}") \
    2>&1 < /dev/null); then
    return 0
  fi
  get_payload_path "${ALLOWED_SIGNERS}" signers_file
  if [[ ${output} == *'option -- '* ]]; then
    fail_check "this ssh-keygen cannot verify signatures, so the host would refuse every later bundle" \
      "Install OpenSSH 8.1 or later, or remove \`trust\` from the specification and build again."
  elif ! grep -qE '^[^#]*(ssh-rsa|rsa-sha2-|ecdsa-sha2-)' -- "${signers_file}"; then
    fail_check "this ssh-keygen cannot verify Ed25519 signatures, possibly because of FIPS mode: ${output%%$'\n'*}" \
      "Add an ECDSA or RSA key to trust.allowedSigners, and sign with it. To create one: ssh-keygen -t ecdsa"
  elif [[ ${output,,} != *@(ed25519|fips|unsupported|invalid)* ]]; then
    record_not_checked trust "ssh-keygen cannot verify a sample signature: ${output%%$'\n'*}" "Repair ssh-keygen."
  fi
}
