# shellcheck shell=bash
# Checks for a restore. The cluster ID distinguishes members of the old cluster from members of the restored cluster.

SNAPSHOT_FILE='' # The snapshot that check_snapshot found.

readonly CLUSTER_ID_ATTEMPTS=15

# Prints the result of get_cluster_id_at, after waiting for a member that does not report its cluster ID yet. A member
# that is being restored at the same time opens its peer port before it answers there.
# Arguments: the address.
wait_for_cluster_id_at() {
  local address=$1 cluster_id attempt
  cluster_id=$(get_cluster_id_at "${address}")
  for ((attempt = 1; attempt < CLUSTER_ID_ATTEMPTS; attempt++)); do
    [[ ${cluster_id} == unknown ]] || break
    sleep 1
    cluster_id=$(get_cluster_id_at "${address}")
  done
  printf '%s' "${cluster_id}"
}

# Prints the members that are running but do not belong to the restored cluster, each as " NAME (ADDRESS)".
list_running_old_members() {
  local member address cluster_id restored_cluster_id fd probed_addresses=' '
  local -a member_by_fd=()
  restored_cluster_id=$(initial_cluster_id)
  # When data is moved in, the ports and data-dir checks report another etcd on this host.
  if [[ -n $(list_etcd_pids) ]] && ! is_moving_in && ! has_restored_data; then
    printf ' %s (this host)' "${CONF[HOST]}"
  fi
  # A host that is switched off delays its probe until the timeout, so probe in parallel.
  for member in "${PREVIOUS_MEMBERS[@]}" "${MEMBERS[@]}"; do
    address=${MEMBER_ADDRESS[${member}]}
    if [[ ${probed_addresses} != *" ${address} "* ]]; then
      probed_addresses+="${address} "
      exec {fd}< <(wait_for_cluster_id_at "${address}" && printf '\n')
      member_by_fd[fd]=${member}
    fi
  done
  for fd in "${!member_by_fd[@]}"; do
    member=${member_by_fd[fd]}
    read -r -u "${fd}" cluster_id || cluster_id=unknown
    exec {fd}<&-
    if [[ ${cluster_id} == unknown ]] && has_restored_data && is_change_complete; then
      # The restore is complete on this host. A peer that cannot report its ID must not block a later repair.
      continue
    fi
    if [[ -n ${cluster_id} && ${cluster_id} != "${restored_cluster_id}" ]]; then
      printf ' %s (%s)' "${MEMBER_NAME[${member}]}" "${MEMBER_ADDRESS[${member}]}"
    fi
  done
}

# Prints the command that stops each running member of the old cluster, one per line.
# Arguments: the output of list_running_old_members.
print_stop_hints() {
  local running_members=${1/"(this host)"/"(${CONF[ADDRESS]})"} member
  # A host that is part of the restored cluster comes first, because it has a bundle.
  for member in "${MEMBERS[@]}" "${PREVIOUS_MEMBERS[@]}"; do
    [[ ${running_members} == *"(${MEMBER_ADDRESS[${member}]})"* ]] || continue
    running_members=${running_members//"(${MEMBER_ADDRESS[${member}]})"/}
    if [[ " ${MEMBERS[*]} " == *" ${member} "* ]]; then
      printf 'On %s, run: %s %s.run -- stop\n' "${member}" "${RUN}" "${member}"
    else
      printf 'On %s, which has no bundle in this change, run: %s uninstall --no-etcd\n' \
        "$(format_member "${member}")" "${INSTALLED_COMMAND}"
    fi
  done
}

# Prints why running members cannot form a cluster with a member that is being moved in.
# Arguments: the output of list_running_old_members.
describe_other_snapshot() {
  local running_members=$1
  printf 'these members were restored from a different snapshot than %s, or by another build,' "${CONF[HOST]}"
  printf ' or belong to another cluster:%s' "${running_members}"
}

# Tests whether running members with another cluster ID may be left from a withdrawn build of this move-in, and none of
# them reports a leader. They then take no writes, so the others need not wait for them.
# Arguments: the output of list_running_old_members.
may_be_from_withdrawn_build() {
  local running_members=$1 member KEY_SOURCE=bundle
  is_moving_in && [[ ${CONF[CHANGE_NUMBER]} != 1 ]] || return 1
  for member in "${MEMBERS[@]}"; do
    if [[ ${running_members} == *"(${MEMBER_ADDRESS[${member}]})"* ]] \
      && has_known_leader "${MEMBER_ADDRESS[${member}]}"; then
      return 1
    fi
  done
}

# Prints how to give all members the same data.
print_other_snapshot_hint() {
  printf 'Every member needs the same snapshot, and a bundle from the same build of change %s.\n' "${CONF[CHANGE]}"
  printf 'To keep the running members, use the snapshot and the bundles that they were restored with.\n'
  printf 'To start over, as after a rehearsal, run this on each of them. It deletes no data: %s rollback' \
    "${INSTALLED_COMMAND}"
}

# Checks that no member runs with other data than the snapshot.
# A member of the old cluster would accept writes that the restore then discards.
check_stopped() {
  local running_members
  if [[ ${VERB} == prepare ]]; then
    record_not_applicable stopped "the preparation comes before the members are stopped"
    return 0
  elif has_other_move_in; then
    record_blocked_by stopped snapshot
    return 0
  fi
  running_members=$(list_running_old_members)
  if [[ -n ${running_members} ]] && ! is_moving_in; then
    fail_check "these members of the old cluster are still running:${running_members}" \
      "$(print_stop_hints "${running_members}")"
  elif [[ -n ${running_members} ]] && is_snapshot_undecided; then
    record_not_checked stopped "the running members can only be compared with a snapshot" "Add --snapshot FILE."
  elif [[ -n ${running_members} ]] && may_be_from_withdrawn_build "${running_members}"; then
    warn_check "$(describe_other_snapshot "${running_members}")" \
      "They do not serve, and cannot join. Run their bundles of ${CONF[CHANGE]}, which print what to do."
  elif [[ -n ${running_members} ]]; then
    fail_check "$(describe_other_snapshot "${running_members}")" "$(print_other_snapshot_hint)"
  fi
  pass_check_by_default stopped "no member of another cluster is responding"
}

# Checks that ctr or podman is installed if this run needs to execute a binary from the etcd image.
# A restore needs that, and so does the first start of a member.
check_restorer() {
  local tool
  tool=$(get_image_tool)
  if has_command "${tool}"; then
    pass_check_by_default restorer "${tool} is available"
  elif [[ ${CONF[OPERATION]} != restore ]] && has_wal; then
    record_not_applicable restorer "${tool} is not needed, because this member is already initialized"
  elif has_check_problem runtime; then
    record_blocked_by restorer runtime
  else
    fail_check "${tool} is not installed, but it is needed to run the tools in the etcd image" "Install ${tool}."
  fi
}

# Checks that the snapshot to restore is on this host. Must run after check_data_dir.
# Without --snapshot, searches the bundle's directory, the working directory and the host's snapshot directories.
# Globals: sets SNAPSHOT_FILE and EMBEDDED_CHECKSUM.
check_snapshot() {
  local candidate checksum mismatches='' FAILURE_VERDICT=${FAILURE_VERDICT}
  local -a candidates=()
  if [[ ${STARTING_DATA} == other-restore ]]; then
    report_data_from_other_snapshot
    return 0
  elif [[ ${STARTING_DATA} == @(keep|move-back|stranded) ]]; then
    pass_check_by_default snapshot "this member has already been restored from the snapshot"
    return 0
  elif is_snapshot_undecided && [[ ${VERB} == install ]]; then
    fail_check "this bundle was built before the snapshot existed, so it needs the snapshot now" \
      "Give every member the same file: ${RUN} ${CONF[HOST]}.run -- --snapshot FILE"
    return 0
  elif is_snapshot_undecided; then
    record_not_checked snapshot "the snapshot is needed only when the bundle runs" "To check one, add --snapshot FILE."
    return 0
  fi
  if [[ -n ${SNAPSHOT_OPTION} ]]; then
    candidates=("${SNAPSHOT_OPTION}")
  else
    if [[ -n ${BUNDLE_FILE} ]]; then
      candidates=("${BUNDLE_FILE%/*}"/*.db)
    fi
    candidates+=("${CALLER_PWD%/}"/*.db "${HOST_STATE_DIR}"/snapshots/*.db)
    if [[ -n ${CONF[BACKUP_DIR]} ]]; then
      candidates+=("${CONF[BACKUP_DIR]}"/*.db)
    fi
  fi
  for candidate in "${candidates[@]}"; do
    [[ -f ${candidate} ]] || continue
    sanitize_line "${candidate}"
    # Without a checksum in the bundle, SNAPSHOT_CHECKSUM was read from this very file.
    if [[ -z ${CONF[SNAPSHOT_SHA256]} && -n ${SNAPSHOT_OPTION} ]] \
      || { hash_snapshot "${candidate}" checksum && [[ ${checksum} == "${SNAPSHOT_CHECKSUM}" ]]; }; then
      SNAPSHOT_FILE=${candidate}
      report_unusable_snapshot "${candidate}" "${SANITIZED_LINE}"
      return 0
    fi
    mismatches+=" ${SANITIZED_LINE}"
  done
  if [[ ${VERB} == stop ]]; then
    record_not_checked snapshot "the snapshot is needed only after all members have stopped" "Copy it to this host."
    return 0
  elif [[ ${VERB} == prepare ]]; then
    FAILURE_VERDICT=warning
  fi
  mismatches=${mismatches:+; these files do not match:${mismatches}}
  fail_check "cannot find the snapshot (SHA-256 ${SNAPSHOT_CHECKSUM})${mismatches}" \
    "Put it next to the bundle with a name that ends in .db, or run: ${RUN} ${CONF[HOST]}.run -- --snapshot FILE"
}

# Fails the current check because this member's data was moved in from another snapshot or by another build.
report_data_from_other_snapshot() {
  local change hint
  if has_other_move_in; then
    change=$(installed_conf_value CHANGE) || change='an earlier change'
    hint="To keep that data, use the bundles and the snapshot of ${change} on all members."
    hint+=$'\n'"To start over, as after a rehearsal, run this on every member that was restored, and then this bundle."
    if is_same_host_installed; then
      hint+=" It moves the data aside and deletes nothing: ${INSTALLED_COMMAND} rollback"
    else
      hint+=" It moves the data aside and deletes nothing: $(print_verb_command uninstall --local)"
    fi
  else
    hint="To keep that data, run the bundle that restored it, without --snapshot."
    hint+=$'\n'"To start from the snapshot, move ${SET_ASIDE_DIRS[*]} elsewhere."
  fi
  fail_check "this member has data from a different snapshot or build, so it could not join the other members" \
    "${hint}"$'\n'"$(print_diagnose_hint 'If Kubernetes has already used it')"
}

# Fails the current check if the bundle's etcd cannot run on a snapshot, and passes it otherwise.
# Arguments: the snapshot file; its name for messages.
report_unusable_snapshot() {
  local file=$1 name=$2 image version bundle_version snapshot_minor bundle_minor size rebuild
  rebuild="Withdraw this change: $(print_withdraw_command)"$'\n'"Then build it"
  get_etcd_image image
  if ! parse_number size "$(stat -L -c %s -- "${file}")" || { is_moving_in && ! is_snapshot_intact "${file}"; }; then
    fail_check "${name} is not an intact snapshot: the checksum at its end is missing or incorrect" \
      "Copy it again, and decompress it if necessary. A copy of etcd's database file (member/snap/db) is no snapshot."
  elif ! print_database_revision "${file}" > /dev/null; then
    fail_check "cannot read the revision of ${name}, so its database is damaged or has an unknown format" \
      "Use another snapshot."
  elif is_moving_in && ((size > CONF[QUOTA_BYTES])); then
    fail_check "${name} has $((size / 1024 / 1024)) MiB, which exceeds the quota, so etcd would reject all writes" \
      "${rebuild} with a larger quota-backend-bytes in etcd.extraArgs."
  elif version=$(print_database_version "${file}") && bundle_version=$(get_image_version "${image}") \
    && parse_number snapshot_minor "$(get_etcd_minor "${version}")" \
    && parse_number bundle_minor "$(get_etcd_minor "${bundle_version}")" && ((snapshot_minor > bundle_minor)); then
    fail_check "${name} is from etcd ${version%.*}, and etcd ${bundle_version} cannot run on its data" \
      "${rebuild} with etcd ${version%.*} in the specification, or use a snapshot from before the upgrade."
  fi
  pass_check_by_default snapshot "${name} is the snapshot to restore (checksum ${SNAPSHOT_CHECKSUM})"
}
