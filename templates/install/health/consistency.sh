# shellcheck shell=bash
# Consistency checks. After a cluster has split or a member has lost data, every member still reports itself healthy.

# Prints groups of members as " VALUE (NAME NAME) VALUE (NAME)", with each value in hexadecimal.
# Arguments: the name of an associative array that maps a number to the names of the members that reported it.
format_member_groups() {
  local -n groups=$1
  local value
  for value in "${!groups[@]}"; do
    printf ' %x (%s)' "${value}" "${groups[${value}]# }"
  done
}

# Records a failed verdict for inconsistent data, and sets the health level to "diverged".
# Arguments: the name of the check; the description of the problem.
# Globals: HEALTH_LEVEL
record_divergence() {
  local check=$1 problem=$2
  HEALTH_LEVEL=diverged
  PROBLEM_CODE=diverged record_verdict "${check}" failed "${problem}" \
    "Do not change anything yet. $(print_diagnose_hint)"
}

# Verdict "past": Fails if this member's revision or Raft index is lower than last recorded.
report_revision_regression() {
  local regression=''
  if ! read_member_record "${HOST_STATE_DIR}/member"; then
    record_not_applicable past "no revision has been recorded on this host yet"
    return 0
  elif ! fetch_local_status; then
    record_not_checked past "this member does not report its status" "Run this again when it is serving."
    return 0
  fi
  if is_greater_decimal "${MEMBER_RECORD[REVISION]-0}" "${STATUS_REVISION}"; then
    regression="revision ${STATUS_REVISION} but had already reached ${MEMBER_RECORD[REVISION]}"
  elif is_greater_decimal "${MEMBER_RECORD[RAFT_INDEX]-0}" "${STATUS_INDEX}"; then
    regression="Raft index ${STATUS_INDEX} but had already reached ${MEMBER_RECORD[RAFT_INDEX]}"
  fi
  if [[ -n ${regression} ]]; then
    record_divergence past "this member is at ${regression}, as with an older copy of its data"
  fi
  pass_check_by_default past "the revision is not below the recorded one (it is ${STATUS_REVISION})"
}

# Exits with EXIT_UNHEALTHY if this member is serving from an older copy of its data, which etcd itself does not notice.
# The install is not rolled back, because that would not bring the data back.
require_no_revision_regression() {
  [[ ${HEALTH_LEVEL} == @(member|cluster) ]] || return 0
  clear_verdicts
  report_revision_regression
  if [[ ${HEALTH_LEVEL} == diverged ]]; then
    print_check_problems
    log_info "$(print_health_summary)"
    exit "${EXIT_UNHEALTHY}"
  fi
}

# Records the verdicts of `health --cluster`.
# Verdict "one-leader": Checks whether all members follow the same leader.
# Verdict "cluster-id": Checks whether all members belong to the same cluster.
report_cluster_consistency() {
  local attempt name
  local -A members_by_leader members_by_cluster
  # Members may disagree briefly after an election.
  for attempt in 1 2 3; do
    fetch_member_statuses "${MEMBERS[@]}"
    members_by_leader=() members_by_cluster=()
    for name in "${MEMBERS[@]}"; do
      if parse_member_status "${name}"; then
        members_by_cluster[${JSON_FIELDS[header.cluster_id]}]+=" ${name}"
        members_by_leader[${JSON_FIELDS[leader]-0}]+=" ${name}"
      fi
    done
    if ((${#members_by_leader[@]} <= 1 || attempt == 3)); then
      break
    fi
    sleep 1
  done
  if ((${#members_by_leader[@]} == 0)); then
    for name in one-leader cluster-id voters; do
      warn_not_checked "${name}" "not checked, because no member reported its status"
    done
    return 0
  fi
  if ((${#members_by_leader[@]} > 1)); then
    record_verdict one-leader "$(print_other_member_severity)" \
      "the members follow different leaders:$(format_member_groups members_by_leader)" \
      "Check for a network partition, then run: ${SUDO}${CONF[HEALTH_COMMAND]} --cluster"
  fi
  pass_check_by_default one-leader "all responding members follow the same leader"
  if ((${#members_by_cluster[@]} > 1)); then
    record_divergence cluster-id "the members belong to different clusters:$(format_member_groups members_by_cluster)"
  fi
  pass_check_by_default cluster-id "all responding members belong to the same cluster"
  report_voters
  if [[ ${COMPARE_HASHES} == yes ]] && has_large_database; then
    report_compaction_hashes
  elif [[ ${COMPARE_HASHES} != no ]]; then
    report_data_hashes
  fi
}

# Verdict "voters": Fails if a listed member has never started or is still a learner. Without --cluster, it only warns
# about a learner.
report_voters() {
  local member_id inactive_members='' severity=warning
  if [[ ${REQUIRE_ALL_MEMBERS} == yes ]]; then
    severity=$(print_other_member_severity)
  fi
  if fetch_member_list "${CONF[ADDRESS]}" local; then
    for member_id in "${MEMBER_IDS[@]}"; do
      if [[ ${PUBLISHED_MEMBER_IDS} != *" ${member_id} "* ]]; then
        inactive_members+=" the member at ${PEER_URL_BY_ID[${member_id}]} has never started;"
      fi
      if [[ ${MEMBER_ROLE_BY_ID[${member_id}]} != voter ]]; then
        inactive_members+=" $(describe_member "${member_id}") is still a learner;"
      fi
    done
  else
    record_not_checked voters "this member does not return the member list" "Run this on a member that is serving."
  fi
  if [[ -n ${inactive_members} ]]; then
    record_verdict voters "${severity}" "not all members are active voting members:${inactive_members%;}" \
      "$(print_learner_hint)"$'\n'"$(print_diagnose_hint 'If the problem remains')"
  fi
  pass_check_by_default voters "all members have started and can vote"
}

# Verdict "hash": Checks whether all members hold the same data, down to a single write. Above 32 MiB, it compares their
# revisions and the hashes of a recent compaction, unless --full-hash asks for a scan that holds all writes. etcd 3.4
# and 3.5.1 cannot provide the hash.
# Requires: fetch_member_statuses.
report_data_hashes() {
  local problem
  compare_member_data
  if problem=$(describe_data_difference); then
    record_divergence hash "${problem}"
  elif ((${#COMPARED_MEMBERS[@]} == 0)); then
    warn_not_checked hash "cannot compare the data: no member reports its revision"
  elif problem=$(describe_uncompared_members); then
    warn_not_checked hash "cannot compare the data: ${problem}" \
      "Try again in a minute, or compare the hashes manually: $(print_tool_command etcdctl endpoint hashkv --cluster)"
  fi
  pass_check_by_default hash "all responding members hold the same data (revision ${HASHED_REVISION})"
}

# Does the work of report_data_hashes without a scan. Call fetch_member_statuses first.
report_compaction_hashes() {
  local problem scan="To compare now, which holds all writes briefly, run: ${SUDO}${CONF[HEALTH_COMMAND]} --full-hash"
  compare_revisions
  read_compaction_hashes
  if problem=$(describe_data_difference); then
    record_divergence hash "${problem}"
  elif problem=$(explain_missing_hashes); then
    record_not_checked hash "${problem%%$'\n'*}" "${problem#*$'\n'} ${scan}"
  fi
  pass_check_by_default hash \
    "all responding members have the latest revision, and held the same data at revision ${HASHED_REVISION}"
}

# Prints why the hashes of a compaction did not cover all members, and on a second line what would change that.
# Call read_compaction_hashes first.
# Returns: 1 if they covered all members.
explain_missing_hashes() {
  local name flag problem outdated='' only='only the revisions were compared, because'
  local wait='Try again after two compactions, which Kubernetes requests every five minutes.'
  problem=$(describe_uncompared_members) || ((${#HASH_BY_MEMBER[@]} == 0)) || return 1
  fetch_member_statuses "${COMPARED_MEMBERS[@]}"
  for name in "${COMPARED_MEMBERS[@]}"; do
    if lacks_reliable_compaction_hashes "${name}"; then
      outdated+=" ${name}"
    fi
  done
  if [[ -n ${outdated} ]]; then
    printf 'etcd before 3.5.10 keeps no reliable hash of a compaction, so only the revision was compared on:%s\n' \
      "${outdated}"
    printf 'Upgrade etcd by setting etcd.imageTag in cluster.yaml.'
  elif ((${#HASH_BY_MEMBER[@]} == 0)) && flag=$(find_flag_that_hides_compactions); then
    printf '%s the compactions cannot be read from the log of an etcd with "%s"\n' "${only}" "${flag}"
    printf 'Remove %s from etcd.extraArgs in cluster.yaml.' "${flag%%:*}"
  elif ! print_previous_compaction > /dev/null; then
    printf "%s etcd's log shows fewer than two compactions\n%s" "${only}" "${wait}"
    printf ' Without Kubernetes, set auto-compaction-retention in etcd.extraArgs.'
  elif ((${#HASH_BY_MEMBER[@]} == 0)); then
    printf '%s no member has kept the hash of an earlier compaction, as after a restart\n%s' "${only}" "${wait}"
  else
    printf '%s\n%s' "${problem}" "${wait}"
  fi
}
