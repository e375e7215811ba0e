# shellcheck shell=bash
# The checks of a member that has no vote yet (see facts/vote.sh).

readonly NO_WITNESS_PROBLEM='the cluster has served before and has no quorum, which this member needs to get its vote'

# Verdict "vote": Warns while a member of a new or restored cluster waits for its vote. It fails if another member
# reports that this one has served before, if the cluster has lost its quorum, or if the service that waits is not
# running. A member with a vote has none.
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
  elif [[ ${verdict} == undecided ]] && has_peer_lost_quorum; then
    record_verdict vote failed "${NO_WITNESS_PROBLEM}" "$(print_no_witness_hint)"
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

# Prints the remedy for a new member of a cluster that has lost its quorum.
print_no_witness_hint() {
  printf 'Start the members that are down.\n'
  print_diagnose_hint 'If they are lost'
}

# Warns about each other member that has not got its vote, although this install has waited for it.
warn_about_peers_without_vote() {
  local member
  if [[ ${HEALTH_LEVEL} != waiting ]] || ((RETRY_ELAPSED_SECONDS < VOTE_DELAY_SECONDS)); then
    return 0
  fi
  for member in "${OTHER_MEMBERS[@]}"; do
    if is_peer_without_vote "${MEMBER_ADDRESS[${member}]}"; then
      warn "${member} is still waiting for its vote, possibly because it cannot reach this host" \
        "$(print_firewall_hint)"$'\n'"If the ports are open, check the health of ${member}."
    fi
  done
}

# Prints the remedy for a member that has served before, and was installed again without its data.
print_forbidden_vote_hint() {
  printf 'Start the other members. When they serve, run this on the workstation: bundlegen replace cluster.yaml %s\n' \
    "${CONF[HOST]}"
  print_diagnose_hint 'If they cannot serve'
}
