# shellcheck shell=bash
# The signature that this host demands of bundles, if the specification says so.

readonly APPLY_COMMAND_PATH=/usr/local/sbin/bundlegen-apply
readonly ALLOWED_SIGNERS=/etc/bundlegen/allowed_signers

RUN='sh' # how bundles are run here

demands_signature() {
  [[ -n ${ENTRY_INDEX[${APPLY_COMMAND_PATH}]-} ]]
}

check_trust() {
  demands_signature || return 0
  ! is_live_system || has_command ssh-keygen || fail_check "ssh-keygen is not installed, which checks signatures" \
    "It is part of openssh-client, openssh-clients or openssh."
  pass_check_by_default trust "later bundles are run with bundlegen-apply, which demands a signature"
}
