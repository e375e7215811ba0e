# shellcheck shell=bash
# Whether a member that has never seen a leader may vote.
#
# Its host cannot tell a first install from a reinstall. After a reinstall, the vote could elect a member that lacks
# acknowledged writes. The member therefore starts without a vote (see scratch/vote.sh), and silence changes nothing.

readonly FORBIDDEN_VOTE_MARKER=bundlegen-must-not-vote # This file in the member's data has the reason.
readonly VOTE_DELAY_SECONDS=30 # How long an install waits for another member to get its vote.

# Tests whether the data in the data directory has seen a leader, after which members publish their client URLs. The
# free pages of a restored database have the URLs of the previous cluster, so only this member's entry in it counts.
# Globals: sets WAL_MEMBER_ID and WAL_CLUSTER_ID.
has_seen_leader() {
  local member_id
  read_local_wal_identity || return 1
  printf -v member_id '%x' "${WAL_MEMBER_ID}"
  [[ $(print_database_value "${CONF[DATA_DIR]}/member/snap/db" members "${member_id}") == *clientURLs* ]] \
    || grep -q -s -a -F clientURLs -- "${LOCAL_WAL_DIR}"/*.wal
}

# Decides whether the member may vote, from its own data and from what the other members report now.
# Outputs: `allowed`, `undecided`, or the reason why it must never vote.
judge_vote() {
  # The member's own data disk may have been mounted after the install.
  if has_seen_leader; then
    printf allowed
  elif ! cat -- "${CONF[DATA_DIR]}/member/${FORBIDDEN_VOTE_MARKER}" 2> /dev/null; then
    ask_members_about_vote
  fi
}

# Works like judge_vote, from the reports of the other members alone.
ask_members_about_vote() {
  # A host that is off delays every round by this much.
  local REQUEST_TIMEOUT_SECONDS=1.5 member report new_count=1
  local -A reports=()
  read_local_wal_identity || true
  etcd_request_all "${CONF[PEER_PORT]}" GET /members '' "${OTHER_MEMBERS[@]}"
  for member in "${OTHER_MEMBERS[@]}"; do
    reports[${member}]=$(classify_peer_report "${CLUSTER_ID_BY_MEMBER[${member}]}" "${HTTP_BODY_BY_MEMBER[${member}]}")
  done
  for member in "${OTHER_MEMBERS[@]}"; do
    report=${reports[${member}]}
    if [[ ${report} == @(new|unaware) ]]; then
      report=$(confirm_peer_report "${MEMBER_ADDRESS[${member}]}" "${report}")
    fi
    reports[${member}]=${report}
    case ${report} in
      new) new_count=$((new_count + 1)) ;;
      served) printf '%s reports that %s has served before' "${member}" "${CONF[HOST]}" && return 0 ;;
      removed) printf '%s reports that %s has been removed' "${member}" "${CONF[HOST]}" && return 0 ;;
      *) ;;
    esac
  done
  if ((new_count > ${#MEMBERS[@]} / 2)) || [[ " ${reports[*]} " == *' never-started '* ]] \
    || [[ " ${IGNORED_CHECKS[*]-} " == *' silence '* ]]; then
    printf allowed
  else
    printf undecided
  fi
}

# Classifies the response of another member's peer port. Call read_local_wal_identity first.
# Arguments: the cluster ID in the response; its member list.
# Outputs:
#   silent   It is no member list of this cluster.
#   new      That member has never seen a leader.
#   unaware  It has, and does not know that this member has started. It may merely lag behind.
#   served   It knows that this member has seen a leader.
#   removed  It has seen a leader, and no longer lists this member.
classify_peer_report() {
  local cluster_id=$1 member_list=$2
  if [[ -z ${WAL_CLUSTER_ID} || ${cluster_id} != "$(printf '%x' "${WAL_CLUSTER_ID}")" ]] \
    || ! parse_member_list "${member_list}"; then
    printf silent
  elif [[ ${PUBLISHED_MEMBER_IDS} == ' ' ]]; then
    printf new
  elif [[ ${PUBLISHED_MEMBER_IDS} == *" ${WAL_MEMBER_ID} "* ]]; then
    printf served
  elif [[ -z ${PEER_URL_BY_ID[${WAL_MEMBER_ID}]-} ]]; then
    printf removed
  else
    printf unaware
  fi
}

# Asks a member again before its report counts in favor of the vote. An etcd that replays its WAL looks new for a
# moment, and one that is unaware of this member is a witness only after a read through a quorum.
# Arguments: the member's address; its first report, `new` or `unaware`.
# Outputs: as for classify_peer_report, or `never-started` if a serving quorum is unaware of this member.
confirm_peer_report() {
  local address=$1 first_report=$2 is_current=no report
  if [[ ${first_report} == new ]]; then
    sleep 0.2
  # An alarm fails the first request, and etcd authentication the second.
  elif { etcd_request "${address}" GET /health && is_healthy_reply "${HTTP_STATUS}" "${HTTP_BODY}"; } \
    || fetch_member_list "${address}"; then
    is_current=yes
  fi
  fetch_peer_member_list "${address}" || true
  report=$(classify_peer_report "${HTTP_CLUSTER_ID}" "${HTTP_BODY}")
  if [[ ${report} == unaware && ${is_current} == yes ]]; then
    report=never-started
  fi
  printf '%s' "${report}"
}

# Tests whether the member at an address runs without a vote.
is_peer_without_vote() {
  local address=$1
  ! has_trusted_certificate "${address}" "${CONF[PEER_PORT]}" \
    && has_trusted_certificate "${address}" "${CONF[PEER_PORT]}" -allow_proxy_certs
}

# Tests whether the service that waits for the vote is running, or is about to be restarted.
is_vote_service_running() {
  [[ $(systemctl is-active "${VOTE_UNIT}" 2> /dev/null) == @(active|activating) ]]
}

# Prints peer.crt without the blocks that keep the member from voting.
print_voting_certificate() {
  local text
  read_text "${ROOT}${PEER_CERTIFICATE}" text
  printf '%s' "${text#*"${VOTELESS_FOOTER}"$'\n'}"
}

# Tests whether a file is the peer certificate of a member without a vote, and otherwise has the expected content.
# Arguments: the path; the SHA-256.
is_voteless_variant() {
  local path=$1 expected_checksum=$2
  [[ ${path} == "${PEER_CERTIFICATE}" ]] && is_vote_withheld \
    && [[ $(print_voting_certificate | sha256sum) == "${expected_checksum} "* ]]
}
