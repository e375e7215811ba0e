# shellcheck shell=bash
# The comparison of restored members before Kubernetes is connected to them.

# Checks that the members of a restored cluster hold the same data. Otherwise, a conditional update could succeed on
# some members and be skipped on others.
check_revisions() {
  local problem name hint="When all of them are running, run this on one: ${SUDO}${CONF[HEALTH_COMMAND]} --cluster"
  if [[ ${CONF[OPERATION]} != restore ]] || ((${#MEMBERS[@]} == 1)); then
    record_not_applicable revisions "this change does not restore several members"
    return 0
  elif is_stop_ahead; then
    record_not_checked revisions "deferred until the API server is stopped" "The switch runs this check."
    return 0
  fi
  fetch_member_statuses "${MEMBERS[@]}"
  compare_member_data "${CONF[RESTORE_REVISION]}"
  for name in "${FOREIGN_MEMBERS[@]}"; do
    if has_member_leader "${name}"; then
      fail_check "${name} serves another cluster than ${FURTHEST_MEMBER}" \
        "Keep the API servers stopped. $(print_diagnose_hint)"
      return 0
    fi
  done
  if problem=$(describe_data_difference); then
    fail_check "${problem}" "Keep the API servers stopped. $(print_diagnose_hint)"
  elif problem=$(describe_uncompared_members); then
    warn_not_checked revisions "the members' data was not fully compared: ${problem}" "${hint}"
  elif ((${#COMPARED_MEMBERS[@]} < ${#MEMBERS[@]})); then
    warn_not_checked revisions "only ${#COMPARED_MEMBERS[@]} of ${#MEMBERS[@]} members report a revision to compare" \
      "${hint}"
  fi
  pass_check_by_default revisions "all members hold the same data"
}

# Tests whether the named member reports a leader. One that does not takes no writes.
has_member_leader() {
  local name=$1
  fetch_member_statuses "${name}"
  parse_member_status "${name}" && [[ ${JSON_FIELDS[leader]-0} != 0 ]]
}
