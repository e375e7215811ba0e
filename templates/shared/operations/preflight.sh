# shellcheck shell=bash
# The preflight runner, which runs every check of the current task and reports all failures together.

# Exits with a usage error unless a name given to --ignore is an existing check that may be ignored.
# Arguments: the name of the check.
require_ignorable_check() {
  local name=$1 prefix=check
  if [[ ${VERB} == hygiene ]]; then
    prefix=hygiene
  fi
  # These concern the gate, a new member's vote or a reboot, and have no preflight check.
  if [[ ${name} == @(lock|silence) ]] \
    || [[ ${VERB} == health && ${name} == @(address|containers|files|members|units) ]]; then
    return 0
  fi
  if [[ ${name} == *_* ]] || ! declare -F "${prefix}_${name//-/_}" > /dev/null; then
    die_usage "--ignore: unknown check \"${name}\"; the \`${VERB/#install/preflight}\` command lists all checks"
  fi
  if has_check_property "${name}" mandatory; then
    die_usage "the ${name} check protects this host or its cluster and cannot be ignored"
  fi
}

# Discards earlier verdicts, then runs the checks of the current task and records their verdicts without printing them.
# Arguments: optionally the checks to leave out, separated by spaces.
# shellcheck disable=SC2120 # only the installer of a member leaves checks out
run_preflight() {
  local skipped_checks=${1-} name
  if [[ ${CHECKS[${TASK}]} == *' binaries '* ]]; then
    gather_payload
  fi
  clear_verdicts
  for name in ${CHECKS[${TASK}]}; do
    if [[ " ${skipped_checks} " == *" ${name} "* ]]; then
      continue
    elif ! is_live_system && ! has_check_property "${name}" tree; then
      record_not_checked "${name}" "it needs a running system" "Run the preflight on that host, without --root."
    elif has_check_property "${name}" keys && ! has_bundle_keys; then
      record_unavailable_keys "${name}"
    elif has_check_property "${name}" binaries && has_unusable_binaries; then
      record_blocked_by "${name}" binaries
    else
      run_preflight_check "${name}"
    fi
  done
  withdraw_unfounded_passes
}

# Runs the preflight checks, prints their failures and warnings, and exits with EXIT_PREFLIGHT if any check fails.
require_preflight_pass() {
  run_preflight
  repeat_preflight_with_keys
  print_check_problems
  if ((FAILED_CHECK_COUNT > 0)); then
    refuse "the preflight failed" \
      "Fix the errors above, then run the bundle again." \
      "\`--ignore NAME\` turns a failed check into a warning, unless it protects this host or its cluster." \
      "$(print_correction_hint)"
  fi
  print_unchecked_summary
}

# Exits if a required tool is missing. Verbs without a preflight call this, so that they do not fail halfway.
require_tools() {
  local -a IMAGE_ARCHIVES=()
  clear_verdicts
  run_checks tools
  if ((FAILED_CHECK_COUNT > 0)); then
    print_check_problems
    refuse "the ${VERB} cannot run"
  fi
}
