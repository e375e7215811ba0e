# shellcheck shell=bash
# Whether a member that has never seen a leader may vote.
#
# Its host cannot tell a first install from a reinstall. After a reinstall, the vote could elect a member that lacks
# acknowledged writes. The member therefore starts without a vote (see scratch/vote.sh), and silence changes nothing.

readonly FORBIDDEN_VOTE_MARKER=bundlegen-must-not-vote # This file in the member's data has the reason.
readonly VOTE_DELAY_SECONDS=30                         # How long an install waits for another member's vote.

# This line ends the blocks that VOTELESS_HEADER begins.
readonly VOTELESS_FOOTER='# The certificate of the member follows.'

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
  local member report new_count=1 has_witness=no
  read_local_wal_identity || true
  while read -r member report; do
    case ${report} in
      new) new_count=$((new_count + 1)) ;;
      witness) has_witness=yes ;;
      served) printf '%s reports that %s has served before' "${member}" "${CONF[HOST]}" && return 0 ;;
      removed) printf '%s reports that %s has been removed' "${member}" "${CONF[HOST]}" && return 0 ;;
      *) ;;
    esac
  done < <(
    for member in "${OTHER_MEMBERS[@]}"; do
      printf '%s %s\n' "${member}" "$(ask_member_about_vote "${MEMBER_ADDRESS[${member}]}")" &
    done
  )
  if ((new_count > ${#MEMBERS[@]} / 2)) || [[ ${has_witness} == yes ]] \
    || [[ " ${IGNORED_CHECKS[*]-} " == *' silence '* ]]; then
    printf allowed
  else
    printf undecided
  fi
}

# Asks one other member. A report counts in favor of the vote only if a second request confirms it.
# Arguments: the member's address.
# Outputs: as for classify_peer, or `witness` if it is unaware of this member after a read through a quorum.
ask_member_about_vote() {
  local address=$1 report=silent
  # A host that is off delays every round, so only one that accepts the connection gets more than a second.
  if (try_connection "${address}" "${CONF[PEER_PORT]}" 1) > /dev/null; then
    report=$(classify_peer "${address}")
  fi
  if [[ ${report} == new ]]; then
    # An etcd that replays its WAL looks new for a moment.
    sleep 0.2
    report=$(classify_peer "${address}")
  elif [[ ${report} == unaware ]] && can_read_through_quorum "${address}"; then
    report=$(classify_peer "${address}")
    report=${report/unaware/witness}
  fi
  printf '%s' "${report}"
}

# Tests whether another member has seen a leader, but has no quorum with which it could vouch for this one.
has_peer_lost_quorum() {
  local member
  read_local_wal_identity || return 1
  for member in "${OTHER_MEMBERS[@]}"; do
    if [[ $(ask_member_about_vote "${MEMBER_ADDRESS[${member}]}") == unaware ]]; then
      return 0
    fi
  done
  return 1
}

# Tests whether the member at an address completes a linearizable read, after which it has every committed entry.
can_read_through_quorum() {
  local address=$1
  etcd_request "${address}" GET /health || return 1
  # An alarm fails the first request, and etcd authentication the second.
  is_healthy_reply "${HTTP_STATUS}" "${HTTP_BODY}" || fetch_member_list "${address}"
}

# Classifies another member by the member list on its peer port. Call read_local_wal_identity first.
# Arguments: the member's address.
# Outputs:
#   silent   It returns no member list of this cluster.
#   new      It has never seen a leader.
#   unaware  It has, and does not know that this member has started. It may merely lag behind.
#   served   It knows that this member has seen a leader.
#   removed  It has seen a leader, and no longer lists this member.
classify_peer() {
  local address=$1
  if [[ -z ${WAL_CLUSTER_ID} ]] || ! fetch_member_list "${address}" peers \
    || [[ ${HTTP_CLUSTER_ID} != "$(printf '%x' "${WAL_CLUSTER_ID}")" ]]; then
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
