# shellcheck shell=bash
# The comparison of restored members before Kubernetes is connected to them.

# Checks that the members of a restored cluster have the same revision, which shows that they started from the same
# data. Otherwise, a conditional update could succeed on some members and be skipped on others.
check_revisions() {
  local mismatch
  local -a compared
  if [[ ${CONF[OPERATION]} != restore ]] || ((${#MEMBERS[@]} == 1)); then
    record_not_applicable revisions "this change does not restore several members"
    return 0
  elif is_stop_ahead; then
    record_not_checked revisions "deferred until the API server is stopped" "The switch runs this check."
    return 0
  fi
  compare_revisions mismatch compared
  if [[ -n ${mismatch} ]]; then
    fail_check "THE MEMBERS HOLD DIFFERENT DATA: ${mismatch}" "Keep the API servers stopped. $(print_diagnose_hint)"
  elif ((${#compared[@]} < ${#MEMBERS[@]})); then
    warn_not_checked revisions "only ${#compared[@]} of ${#MEMBERS[@]} members report a revision to compare" \
      "When all of them are running, run this on one: ${CONF[HEALTH_COMMAND]} --cluster"
  fi
  pass_check_by_default revisions "the revisions of all members agree"
}
