# shellcheck shell=bash
# Advice for a cluster in which not all members respond.
#
# A host can tell a cluster that is still being installed from one that has lost members. It cannot know whether those
# members still have their data, so it never advises a restore, and a replacement only for a machine that is lost.

NEXT_STEP_HINT='' # The advice that the current health report has already determined.

# Tests whether the member at the given address presents a peer certificate that has expired or is from another CA.
has_untrusted_peer_certificate() {
  local address=$1 status=0
  has_trusted_certificate "${address}" "${CONF[PEER_PORT]}" -allow_proxy_certs || status=$?
  ((status == 1))
}

# Tests whether a cluster that has served requests before has now lost its leader. Call probe_cluster_health first.
# Globals: HEALTH_LEVEL, HEALTH_REASON, NEXT_STEP_HINT (only if there is an outage)
detect_outage() {
  [[ ${HEALTH_LEVEL} == waiting ]] && has_cluster_served || return 1
  # During an install, members with outdated certificates only mean that their bundles have yet to be run.
  if [[ ${VERB} != health && $(count_other_members_where has_untrusted_peer_certificate "${VOTERS[@]}") != 0 ]]; then
    return 1
  fi
  HEALTH_LEVEL=outage
  HEALTH_REASON='the cluster was working before, but this member has no leader now'
  NEXT_STEP_HINT=$(print_outage_hint)
}

# Tests whether the cluster has had a leader. If a health check could not read the member list, the record decides.
has_cluster_served() {
  if [[ ${VERB} == health ]] && ((${#MEMBER_IDS[@]} == 0)); then
    read_member_record "${HOST_STATE_DIR}/member" && [[ ${MEMBER_RECORD[RAFT_INDEX]-0} != 0 ]]
  else
    [[ ${PUBLISHED_MEMBER_IDS} != ' ' ]]
  fi
}

# Prints what to do if this member has lost its leader.
# Arguments: optionally, an observed cause with its remedy, which takes the place of the advice on ports.
print_outage_hint() {
  local cause=${1-} has_quorum=no
  if ((HEALTHY_MEMBER_COUNT > ${#VOTERS[@]} / 2)); then
    has_quorum=yes
    printf 'The cluster still has a quorum. Do not restore it, and do not replace this member.\n'
  fi
  if [[ -n ${cause} ]]; then
    printf '%s\n' "${cause}"
  elif [[ ${has_quorum} == yes ]]; then
    printf 'Open TCP port %d between this host and the other members, in both directions. ' "${CONF[PEER_PORT]}"
    printf 'If it is open, look for rejected certificates in %s/kube-system_etcd-*/etcd/.\n' "${POD_LOGS}"
  else
    printf 'Start the hosts that are down, and open TCP ports %d and %d between all members.\n' \
      "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"
  fi
  print_diagnose_hint 'If the problem remains'
}

# Prints what to do about the first member that does not respond. Call probe_members first.
# Arguments: the members.
print_next_step() {
  local name address member_id pausing_member='' PUBLISHED_MEMBER_IDS=' '
  local firewall_hint="open TCP ports ${CONF[CLIENT_PORT]} and ${CONF[PEER_PORT]} in its firewall"
  if [[ ${VERB} == health && ${ETCD_REPORTED_FAULT} == "${NOSPACE_FAULT}" ]]; then
    print_full_database_hint
    return 0
  elif [[ ${VERB} == health && ${HEALTH_LEVEL} == down ]]; then
    print_diagnose_hint 'Fix the other failed checks. If the problem remains'
    return 0
  fi
  # The member list shows which members have started before. Any healthy member can provide it.
  for name in "$@"; do
    if [[ ${MEMBER_STATE[${name}]-} == healthy ]] && fetch_member_list "${MEMBER_ADDRESS[${name}]}" local; then
      break
    fi
  done
  if [[ ${HEALTH_LEVEL} == member ]] && pausing_member=$(find_pausing_member); then
    printf '%s\n' "$(print_pausing_member_hint "${pausing_member}")"
  fi
  for name in "$@"; do
    address=${MEMBER_ADDRESS[${name}]}
    [[ ${name} != @("${CONF[HOST]}"|"${pausing_member}") && ${MEMBER_STATE[${name}]-silent} == silent ]] || continue
    if is_peer_port_open "${address}"; then
      # Right after an install, this host's certificates are the current ones.
      if [[ ${VERB} != install ]] || ! has_untrusted_peer_certificate "${address}"; then
        continue
      fi
      printf 'The certificates of %s (%s) may have expired or be from a different CA. ' "${name}" "${address}"
      printf 'Next, run the newest bundle on that host.'
    elif find_member_id "${MEMBER_PEER_URL[${name}]}" member_id \
      && [[ ${MEMBER_ROLE_BY_ID[${member_id}]} == learner ]]; then
      print_silent_learner_hint "${name}"
    elif find_member_id "${MEMBER_PEER_URL[${name}]}" member_id \
      && [[ ${PUBLISHED_MEMBER_IDS} == *" ${member_id} "* ]]; then
      if [[ ${VERB} == health && ${HEALTH_LEVEL} == member ]]; then
        print_silent_member_hint "${name}"
        return 0
      fi
      printf 'If %s (%s) is down, start it. If it is up, %s. ' "${name}" "${address}" "${firewall_hint}"
      print_diagnose_hint 'If the problem remains'
    else
      printf 'If %s is not installed yet, run the change on %s (%s) next. ' "${name}" "${name}" "${address}"
      printf 'If it is already installed, %s.' "${firewall_hint}"
    fi
    return 0
  done
  if [[ -n ${pausing_member} ]]; then
    return 0
  elif [[ ${VERB} == install && ${CONF[OPERATION]} == restore && ${HEALTH_LEVEL} == waiting ]]; then
    printf 'The other members may still be starting. Continue when their bundles have finished.'
    return 0
  fi
  print_diagnose_hint 'Wait a moment. If the problem remains'
}

# Prints what to do about a member that has served before and accepts no connections, while the others have a quorum.
# Arguments: the member.
print_silent_member_hint() {
  local name=$1
  printf 'Most likely, %s or its etcd is down or is restarting. Start the host if it is off, and run this there: %s\n' \
    "${name}" "${SUDO}${CONF[HEALTH_COMMAND]}"
  printf 'If that machine is lost, run this on the workstation: bundlegen replace cluster.yaml %s\n' "${name}"
  print_diagnose_hint 'If in doubt'
}

# Prints what to do about a learner that accepts no connections. Only its own host knows which run has added it.
# Arguments: the member.
print_silent_learner_hint() {
  local name=$1
  printf '%s is still a learner, so its addition or rejoin has not finished. ' "${name}"
  printf 'Start the host if it is off, and run this there: %s\n' "${SUDO}${CONF[HEALTH_COMMAND]}"
  print_diagnose_hint 'If in doubt'
}

# Prints the other member that is running, does not serve, and holds the cluster lock for maintenance. Call
# probe_members first.
# Returns: 1 if there is none.
find_pausing_member() {
  fetch_lock_claims "${CONF[ADDRESS]}" && [[ ${LOCK_PURPOSE} == maintenance ]] && is_claim_recent \
    && [[ ${MEMBER_STATE[${LOCK_HOLDER}]-healthy} != healthy ]] \
    && is_peer_port_open "${MEMBER_ADDRESS[${LOCK_HOLDER}]}" && printf '%s' "${LOCK_HOLDER}"
}

# Prints what to do about the member that find_pausing_member has found.
# Arguments: the member.
print_pausing_member_hint() {
  local name=$1
  printf '%s holds the lock for maintenance, so it may be defragmenting. Let it finish, and restart nothing.' "${name}"
}

# Prints what to do about the unhealthy members that keep this one from stopping. Call probe_members first.
print_unhealthy_members_hint() {
  local name
  if name=$(find_pausing_member); then
    printf '%s ' "$(print_pausing_member_hint "${name}")"
    print_diagnose_hint 'If the problem remains'
  else
    printf 'Repair those members first. %s' "$(print_diagnose_hint)"
  fi
}

# Prints how to restart an etcd that runs but does not answer. The stop refuses if the quorum needs this member.
print_restart_hint() {
  printf 'Unless etcd is still starting, first restart it: %s && %s' \
    "$(print_verb_command stop --local)" "${SUDO}systemctl start kubelet"
}

# Prints the remedy for the NOSPACE alarm.
print_full_database_hint() {
  printf 'A database is full. To reclaim space and clear the alarm, run this on every host: %s' \
    "$(print_tool_command maintain)"
}

# Prints what to do about members that cannot vote yet. Only their own hosts know which run has added them.
print_learner_hint() {
  printf 'To see what is unfinished, run this on each such host: %s' "${SUDO}${CONF[HEALTH_COMMAND]}"
}

# Prints the hint for a member whose data is missing.
print_data_loss_hint() {
  local sequel='kubelet will start automatically'
  is_same_host_installed || sequel="run this host's first bundle again"
  printf 'If the data disk is not mounted, mount it, and %s.\n' "${sequel}"
  print_rejoin_hint 'If the data is lost and the other members are serving'
}

# Prints the remedy for a member that cannot use its data. `rejoin` checks for itself that the others can replace it.
# It needs the installed bundle, which a wiped host has lost.
# Arguments: optionally, the words that start the sentence.
print_rejoin_hint() {
  local opening=${1:-If the other members are serving}
  if is_same_host_installed; then
    printf '%s, re-create this member from them: %s\n' "${opening}" "$(print_verb_command rejoin)"
  else
    printf '%s, run this on the workstation: bundlegen replace cluster.yaml %s\n' "${opening}" "${CONF[HOST]}"
  fi
  print_diagnose_hint Otherwise
}
