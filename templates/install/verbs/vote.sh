# shellcheck shell=bash
# The "vote" verb, which bundlegen-vote.service runs while the member has no vote.

# Implements the "vote" verb: asks the other members every second, until this member may vote or must never vote.
# systemd repeats it after a failure, such as another run that holds the host's lock.
do_vote() {
  local verdict pause
  verdict=$(judge_vote)
  while [[ ${verdict} == undecided ]] && is_vote_withheld; do
    require_installed_bundle_unchanged
    sleep 1 &
    pause=$!
    verdict=$(ask_members_about_vote)
    [[ ${verdict} != undecided ]] || wait "${pause}"
  done
  is_vote_withheld || return 0
  take_lock
  require_installed_bundle_unchanged
  if [[ ${verdict} == allowed ]] || has_seen_leader; then
    grant_vote
    log_info "${CONF[HOST]} now has its vote."
  else
    forbid_vote "${verdict}"
    warn "${verdict}, so it must not vote without its data" "$(print_forbidden_vote_hint)"
  fi
}

# Exits if another bundle has been installed, whose member this run knows nothing about.
require_installed_bundle_unchanged() {
  if [[ $(sha256 "${HOST_STATE_DIR}/bundle/MANIFEST") != "${PAYLOAD_DIGEST}" ]]; then
    fail "this is not the installed bundle" "Run: ${INSTALLED_COMMAND} vote"
  fi
}
