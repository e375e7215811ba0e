# shellcheck shell=bash
# What the shared preflight needs from a member.

# Runs one preflight check.
# Arguments: the name of the check.
run_preflight_check() {
  local name=$1
  run_checks "${name}"
}

# Unlocks the keys and runs all checks again, if they have passed while the keys were sealed.
repeat_preflight_with_keys() {
  # A member that leaves the cluster uses the installed keys, so the bundle's keys can stay sealed.
  if ((FAILED_CHECK_COUNT == 0)) && [[ ${TASK} != leave ]] && ! has_bundle_keys; then
    unseal_keys
    # Only the other members can tell a move from a replacement, and asking them needs the keys.
    if [[ ${TASK} == replace ]]; then
      select_task
    fi
    run_preflight
  fi
}
