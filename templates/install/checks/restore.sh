# shellcheck shell=bash
# Checks for a restore. The cluster ID distinguishes members of the old cluster from members of the restored cluster.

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
      printf 'On %s, run: %s\n' "${member}" "$(print_bundle_command_of "${member}" stop)"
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
