# shellcheck shell=bash
# Hosts that accept only signed bundles.

readonly APPLY_COMMAND_PATH=/usr/local/sbin/bundlegen-apply
readonly ALLOWED_SIGNERS=/etc/bundlegen/allowed_signers

RUN='sh' # The command that runs a bundle on this host, for use in hints: sh or bundlegen-apply.

# Tests whether this bundle installs bundlegen-apply, which requires later bundles to be signed.
demands_signature() {
  [[ -n ${ENTRY_INDEX[${APPLY_COMMAND_PATH}]-} ]]
}

# Checks that a host that will require signed bundles has ssh-keygen to verify them (preflight check "trust").
check_trust() {
  if ! demands_signature; then
    pass_check_by_default trust "the specification does not require signed bundles"
    return 0
  fi
  if is_live_system && ! has_command ssh-keygen; then
    fail_check "ssh-keygen is not installed; it is needed to verify bundle signatures" \
      "Install the openssh-client, openssh-clients or openssh package, depending on the distribution."
  fi
  pass_check_by_default trust "later bundles must be signed and run with bundlegen-apply"
}
