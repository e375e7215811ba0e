# shellcheck shell=bash
# Advice for a cluster in which not all members respond.
#
# A cluster that is still being installed must be told apart from one that has lost its quorum, because the advice for
# the first would harm the second.

NEXT_STEP_HINT='' # The advice that the current health report has already determined.

# Tests whether the member at the given address presents a peer certificate that has expired or is from another CA.
has_untrusted_peer_certificate() {
  local address=$1 status=0
  has_trusted_certificate "${address}" "${CONF[PEER_PORT]}" || status=$?
  ((status == 1))
}

# Tests whether a cluster that has served requests before has now lost its leader. Call probe_cluster_health first.
# Globals: HEALTH_LEVEL, HEALTH_REASON, NEXT_STEP_HINT (only if there is an outage)
detect_outage() {
  [[ ${HEALTH_LEVEL} == waiting && ${PUBLISHED_MEMBER_IDS} != ' ' ]] || return 1
  # During an install, members with outdated certificates only mean that their bundles have yet to be run.
  if [[ ${VERB} != health && $(count_other_members_where has_untrusted_peer_certificate "${VOTERS[@]}") != 0 ]]; then
    return 1
  fi
  HEALTH_LEVEL=outage
  HEALTH_REASON='the cluster was working before, but has no leader now'
  NEXT_STEP_HINT=$(print_outage_steps)
}

# Prints the steps to recover from a lost quorum, one per line.
print_outage_steps() {
  local member name unreachable='' quorum=$((${#VOTERS[@]} / 2 + 1)) snapshot=${CONF[CLUSTER]}.db
  local -a reachable=()
  if ((HEALTHY_MEMBER_COUNT > ${#VOTERS[@]} / 2)); then
    print_cut_off_hint
    return 0
  fi
  for member in "${VOTERS[@]}"; do
    if [[ ${MEMBER_NAME[${member}]} == "${CONF[HOST]}" ]] || is_peer_port_open "${MEMBER_ADDRESS[${member}]}"; then
      reachable+=("${MEMBER_NAME[${member}]}")
    else
      unreachable+=" $(format_member "${member}")"
    fi
  done
  if ((${#reachable[@]} >= quorum)); then
    print_next_step "${VOTERS[@]}"
    return 0
  fi
  printf 'Start at least %d of these members with their existing data:%s.\n' \
    "$((quorum - ${#reachable[@]}))" "${unreachable}"
  printf 'If they are already running, open TCP ports %d and %d in all firewalls.\n' \
    "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"
  printf 'Only if their data is permanently lost, restore the cluster from this member:\n'
  printf '1. On this host: %s snapshot --output %s\n' "${INSTALLED_COMMAND}" "/root/${snapshot}"
  printf '2. Copy that file to the workstation and run: bundlegen restore cluster.yaml --snapshot %s\n' "${snapshot}"
  for name in "${reachable[@]}"; do
    printf '3. On %s, with its new bundle: %s %s.run -- stop\n' "${name}" "${RUN}" "${name}"
  done
  for member in "${VOTERS[@]}"; do
    name=${MEMBER_NAME[${member}]}
    printf '4. On %s, with %s next to its new bundle: %s %s.run\n' "${name}" "${snapshot}" "${RUN}" "${name}"
  done
}

# Prints what to do when the membership cannot be changed because the cluster has no quorum.
print_no_quorum_hint() {
  local member
  local -a members=("${PREVIOUS_MEMBERS[@]}")
  if ((${#members[@]} == 0)); then
    members=("${MEMBERS[@]}")
  fi
  for member in "${members[@]}"; do
    if [[ ${MEMBER_NAME[${member}]} != "${CONF[HOST]}" ]] && is_peer_port_open "${MEMBER_ADDRESS[${member}]}"; then
      printf 'Too few members are running to change the membership. For recovery steps, run this on %s: %s' \
        "$(format_member "${member}")" "${CONF[HEALTH_COMMAND]}"
      return 0
    fi
  done
  printf 'No other member is running. Start the members that still have their data. '
  printf 'If none does, restore from a snapshot: bundlegen restore cluster.yaml --snapshot FILE'
}

# Prints what to do about the first member that does not respond. Call probe_members first.
# Arguments: the members.
print_next_step() {
  local member name address member_id running_members='' PUBLISHED_MEMBER_IDS=' '
  local firewall_hint="open TCP ports ${CONF[CLIENT_PORT]} and ${CONF[PEER_PORT]} in its firewall"
  # The member list shows which members have started before. Any healthy member can provide it.
  for member in "$@"; do
    if [[ ${MEMBER_STATE[${member}]-} == healthy ]] && fetch_member_list "${MEMBER_ADDRESS[${member}]}" local; then
      break
    fi
  done
  for member in "$@"; do
    name=${MEMBER_NAME[${member}]} address=${MEMBER_ADDRESS[${member}]}
    [[ ${name} != "${CONF[HOST]}" && ${MEMBER_STATE[${member}]-silent} == silent ]] || continue
    if is_peer_port_open "${address}"; then
      running_members+=" ${name}"
      has_untrusted_peer_certificate "${address}" || continue
      printf 'The certificates of %s (%s) have expired or are from a different CA. ' "${name}" "${address}"
      printf 'Next, run the newest bundle on that host.'
    elif find_member_id "${MEMBER_PEER_URL[${member}]}" member_id \
      && [[ ${PUBLISHED_MEMBER_IDS} == *" ${member_id} "* ]]; then
      printf 'Start %s (%s), and %s. ' "${name}" "${address}" "${firewall_hint}"
      printf 'If it was uninstalled, run its last bundle again. '
      printf 'If its data is lost, replace it: bundlegen replace cluster.yaml %s' "${name}"
    else
      printf 'If it is not installed yet, run %s.run on %s (%s) next. ' "${name}" "${name}" "${address}"
      printf 'If it is already installed, %s.' "${firewall_hint}"
    fi
    return 0
  done
  if [[ -n ${running_members} ]]; then
    printf 'etcd is running on%s but is not responding. Run this there: %s' \
      "${running_members}" "${CONF[HEALTH_COMMAND]}"
  elif [[ ${VERB} == health && ${HEALTH_LEVEL} == down ]]; then
    printf 'Fix the failed checks on this member, then run: %s --cluster' "${CONF[HEALTH_COMMAND]}"
  else
    printf 'Wait a moment, then run this on each host: %s --cluster' "${CONF[HEALTH_COMMAND]}"
  fi
}

# Prints the hint for a member whose data is missing. It advises replacing the member only if enough other members are
# reachable to form a quorum.
data_loss_remedy() {
  printf 'Mount the data disk, and kubelet will start automatically. If the data is lost: '
  if is_live_system && (($(count_other_members_where is_peer_port_open "${MEMBERS[@]}") <= ${#MEMBERS[@]} / 2)); then
    print_no_quorum_hint
  else
    printf 'bundlegen replace cluster.yaml %s' "${CONF[HOST]}"
  fi
}

# Prints what to do if this member has no leader while other members are serving.
print_cut_off_hint() {
  printf 'The cluster still has a quorum. Do not restore it, and do not replace this member.\n'
  printf 'Open TCP port %d between this host and the other members, in both directions. ' "${CONF[PEER_PORT]}"
  printf 'If it is open, look for rejected certificates in %s/kube-system_etcd-*/etcd/.' "${POD_LOGS}"
}
