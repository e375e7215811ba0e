# shellcheck shell=bash
# What helps while a cluster is installed does harm to one that has lost its quorum.

NEXT_STEP_HINT='' # what a report has found already

# ADDRESS: has the certificate there expired, or is it of another CA?
needs_bundle() {
  local code=0
  has_trusted_certificate "$1" "${CONF[PEER_PORT]}" || code=$?
  ((code == 1))
}

# After probe: has the cluster served, and no leader now? An install goes on with the bundles of others, if they need them.
detect_outage() {
  [[ ${HEALTH_LEVEL} == waiting && ${PUBLISHED_MEMBER_IDS} != ' ' ]] || return 1
  [[ ${VERB} == health || $(count_other_members_where needs_bundle "${VOTERS[@]}") == 0 ]] || return 1
  HEALTH_LEVEL=outage HEALTH_REASON='the cluster has served, and has no leader now'
  NEXT_STEP_HINT=$(print_outage_steps)
}

# A line for each step.
print_outage_steps() {
  local member silent='' quorum=$((${#VOTERS[@]} / 2 + 1)) file=/root/${CONF[CLUSTER]}.db
  local -a answering=()
  for member in "${VOTERS[@]}"; do
    if [[ ${member%%=*} == "${CONF[HOST]}" ]] || is_peer_port_open "${member#*=}"; then
      answering+=("${member%%=*}")
    else
      silent+=" ${member%%=*} (${member#*=})"
    fi
  done
  if ((${#answering[@]} >= quorum)); then
    print_next_step "${VOTERS[@]}"
    return 0
  fi
  printf 'Start %d more, with their data:%s. If they run, open the TCP ports %d and %d in all firewalls.\n' \
    "$((quorum - ${#answering[@]}))" "${silent}" "${CONF[CLIENT_PORT]}" "${CONF[PEER_PORT]}"
  printf 'Only if their data is lost for good, restore the cluster from this member:\n'
  printf '1. here: %s snapshot --output %s\n' "${INSTALLED_COMMAND}" "${file}"
  printf '2. where bundles are made, with that file: bundlegen restore cluster.yaml --snapshot %s\n' "${file##*/}"
  for member in "${answering[@]}"; do
    printf '3. on %s, with its new bundle: %s %s.run -- stop\n' "${member}" "${RUN}" "${member}"
  done
  for member in "${VOTERS[@]%%=*}"; do
    printf '4. on %s, with %s beside its new bundle: %s %s.run\n' "${member}" "${file##*/}" "${RUN}" "${member}"
  done
}

# Where members cannot be changed.
print_no_quorum_hint() {
  local member
  for member in ${CONF[MEMBERS_BEFORE]:-${CONF[MEMBERS]}}; do
    { [[ ${member%%=*} != "${CONF[HOST]}" ]] && is_peer_port_open "${member#*=}"; } || continue
    printf 'Too few members are left for that. On %s (%s), this says how to go on: %s' \
      "${member%%=*}" "${member#*=}" "${CONF[HEALTH_COMMAND]}"
    return 0
  done
  printf 'No other member runs: start those that have their data. If none has: bundlegen restore cluster.yaml --snapshot FILE'
}

# NAME=ADDRESS...: what to do while not all of these answer.
print_next_step() {
  local member name address id running='' PUBLISHED_MEMBER_IDS=' '
  local ports="open the TCP ports ${CONF[CLIENT_PORT]} and ${CONF[PEER_PORT]} in its firewall"
  for member in "$@"; do
    [[ ${MEMBER_STATE[${member%%=*}]-} != healthy ]] || ! fetch_member_list "${member#*=}" local || break
  done
  for member in "$@"; do
    name=${member%%=*} address=${member#*=}
    [[ ${name} != "${CONF[HOST]}" && ${MEMBER_STATE[${name}]-silent} == silent ]] || continue
    if is_peer_port_open "${address}"; then
      running+=" ${name}"
      needs_bundle "${address}" || continue
      printf 'The certificates of %s (%s) have expired, or are of another CA: run its newest bundle there next.' "${name}" "${address}"
    elif find_member_id "$(peer_url "${address}")" id && [[ ${PUBLISHED_MEMBER_IDS} == *" ${id} "* ]]; then
      printf 'Start %s (%s), and %s. If it was uninstalled, run its last bundle again. If its data is lost: bundlegen replace SPEC %s' \
        "${name}" "${address}" "${ports}" "${name}"
    else
      printf 'If it is not installed yet, run %s.run on %s (%s) next. If it is, %s.' "${name}" "${name}" "${address}" "${ports}"
    fi
    return 0
  done
  if [[ -n ${running} ]]; then
    printf 'etcd runs on%s and does not answer: ask %s there.' "${running}" "${CONF[HEALTH_COMMAND]}"
  else
    printf 'Wait a little, then ask on each host: %s --cluster' "${CONF[HEALTH_COMMAND]}"
  fi
}
