# shellcheck shell=bash
# The steps that start a member of a new or restored cluster without a vote, and that give it one (see facts/vote.sh).

# Keeps the member from voting, unless this host knows its past.
withhold_vote() {
  local index
  if [[ ${CONF[INITIAL_STATE]} != new || ${STARTING_DATA} == move-back ]] || ((${#MEMBERS[@]} == 1)) \
    || is_vote_withheld; then
    return 0
  fi
  # Before a restore, the data is that of the previous cluster. With it and the member record, the host was not
  # reinstalled, so it would have a record of an earlier start in the restored cluster.
  if has_seen_leader && [[ ${STARTING_DATA} != restore || -e ${HOST_STATE_DIR}/member ]]; then
    return 0
  fi
  create_private_dir
  if ! write_private_file voteless.crt render_voteless_certificate 2> /dev/null; then
    fail "openssl cannot issue the certificate with which this member waits for the others" \
      "Check that ${PEER_CERTIFICATE} and its key are intact, and that this command works: openssl ca -help"
  fi
  index=${ENTRY_INDEX[${PEER_CERTIFICATE}]}
  write_files "${PEER_CERTIFICATE}" "${ENTRY_MODE[index]}" "${ENTRY_OWNER[index]}" "${PRIVATE_TMP_DIR}/voteless.crt"
}

# Gives a waiting member its vote if it may have it now. Otherwise, waits until etcd runs, and leaves the decision to
# a service. Exits if the member must never vote, or if etcd does not start.
settle_vote() {
  is_vote_withheld || return 0
  try_to_grant_vote && return 0
  log_info "Waiting for etcd to start (at most ${SECONDS_TO_WAIT} s) ..."
  wait_for_etcd_start
  # Hosts that run their bundles at the same time have started meanwhile.
  try_to_grant_vote || start_vote_service
}

# Asks the other members once, and lets this one vote if they allow it. Exits if they forbid it.
# Returns: 1 if that is undecided.
try_to_grant_vote() {
  local verdict
  verdict=$(judge_vote)
  case ${verdict} in
    allowed) grant_vote ;;
    undecided) return 1 ;;
    *) fail "${verdict}, so it must not vote without its data" "$(print_forbidden_vote_hint)" ;;
  esac
}

# Waits until etcd runs, with or without a leader. Exits if it does not.
wait_for_etcd_start() {
  if ! retry "${SECONDS_TO_WAIT}" 0.1 has_etcd_started; then
    quote_fatal_etcd_error
    fail_unhealthy
  fi
}

# Probes etcd once, like has_reached_health_level, but accepts any number of other members.
has_etcd_started() {
  local status=0
  has_reached_health_level waiting || status=$?
  [[ ${HEALTH_LEVEL} == waiting ]] || return "${status}"
}

# Stops an etcd without a vote, which new certificates would give one.
stop_member_without_vote() {
  if is_vote_withheld; then
    keep_etcd_off_data
  fi
}
