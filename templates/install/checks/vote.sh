# shellcheck shell=bash
# The checks of a member that has no vote yet (see facts/vote.sh).

# Verdict "vote": Warns while a member of a new or restored cluster waits for its vote. It fails if another member
# reports that this one has served before, or if the service that waits is not running. A member with a vote has none.
report_vote() {
  local verdict
  is_vote_withheld || return 0
  verdict=$(judge_vote)
  if [[ ${verdict} != @(allowed|undecided) ]]; then
    PROBLEM_CODE=must-not-vote record_verdict vote failed "${verdict}, so it must not vote without its data" \
      "$(print_forbidden_vote_hint)"
  elif ! is_vote_service_running; then
    record_verdict vote failed "this member has no vote yet, and ${VOTE_UNIT} is not running" \
      "To start it, run: ${SUDO}systemctl restart kubelet"
  else
    record_verdict vote warning "this member has no vote yet" "$(print_awaited_vote_hint)"
  fi
}

# Fails the current check if this run would replace the certificate that keeps the member from voting, too early.
# Globals: overwrites DESIRED_FILES and MISSING_FILES.
report_unproven_vote() {
  is_vote_withheld || return 0
  DESIRED_FILES=()
  add_desired_file "${PEER_CERTIFICATE}"
  if has_missing_files && [[ $(judge_vote) != allowed ]]; then
    fail_check "this member has no vote yet, and this bundle's certificate would give it one" \
      "$(print_awaited_vote_hint) Then run this bundle again."$'\n'"$(print_diagnose_hint 'If it keeps waiting')"
  fi
}

# Prints what a member without a vote is waiting for.
print_awaited_vote_hint() {
  printf 'It gets its vote automatically once %d members are running and new, or the others serve without it.' \
    "$((${#MEMBERS[@]} / 2 + 1))"
}

# Prints the remedy for a member that has served before, and was installed again without its data.
print_forbidden_vote_hint() {
  printf 'Start the other members. When they serve, run this on the workstation: bundlegen replace cluster.yaml %s\n' \
    "${CONF[HOST]}"
  print_diagnose_hint 'If they cannot serve'
}
