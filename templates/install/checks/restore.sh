# shellcheck shell=bash
# Checks for a restore. The cluster ID distinguishes members of the old cluster from members of the restored cluster.

# Succeeds if a data directory contains data of the cluster that this bundle restores.
# Arguments: optionally, the data directory and the WAL directory. They default to those of this host's member.
has_restored_data() {
  local data_dir=${1-${CONF[DATA_DIR]}} wal_dir=${2-${CONF[WAL_DIR]}} wal_file restored_cluster_id
  [[ -s ${data_dir}/member/snap/db ]] || return 1
  wal_file=$(first_wal_file "${data_dir}" "${wal_dir}") || return 1
  read_wal_identity "${wal_file}" || return 1
  restored_cluster_id=$(initial_cluster_id) || return 1
  [[ $(printf '%x' "${WAL_CLUSTER_ID}") == "${restored_cluster_id}" ]]
}

# Succeeds if this host's member record shows that the member has already started in the restored cluster.
has_restored_member_started() {
  read_member_record "${HOST_STATE_DIR}/member" || return 1
  [[ $(printf '%x' "${MEMBER_RECORD[CLUSTER_ID]:-0}") == "$(initial_cluster_id)" ]]
}

# Prints the cluster ID of the member that runs at an address.
# Arguments: the address.
# Outputs: the ID in hexadecimal, `unknown` if the member does not report it, or nothing if no member runs there.
get_cluster_id_at() {
  local address=$1 KEY_SOURCE=${KEY_SOURCE}
  if has_bundle_keys; then
    KEY_SOURCE=bundle
  fi
  is_peer_port_open "${address}" || return 0
  fetch_peer_member_list "${address}" || true
  printf '%s' "${HTTP_CLUSTER_ID:-unknown}"
}

# Prints the members that are running but do not belong to the restored cluster, each as " NAME (ADDRESS)".
list_running_old_members() {
  local member address cluster_id restored_cluster_id probed_addresses=' '
  restored_cluster_id=$(initial_cluster_id)
  if [[ -n $(list_etcd_pids) ]] && ! has_restored_data; then
    printf ' %s (this host)' "${CONF[HOST]}"
  fi
  for member in ${CONF[MEMBERS_BEFORE]} ${CONF[MEMBERS]}; do
    address=${member#*=}
    if [[ ${probed_addresses} == *" ${address} "* ]]; then
      continue
    fi
    probed_addresses+="${address} "
    cluster_id=$(get_cluster_id_at "${address}")
    if [[ -n ${cluster_id} && ${cluster_id} != "${restored_cluster_id}" ]]; then
      printf ' %s (%s)' "${member%%=*}" "${address}"
    fi
  done
}

# Prints the command that stops each running member of the old cluster, one per line.
# Arguments: the output of list_running_old_members.
print_stop_hints() {
  local running_members=${1/"(this host)"/"(${CONF[ADDRESS]})"} member
  # A host that is part of the restored cluster comes first, because it has a bundle.
  for member in ${CONF[MEMBERS]} ${CONF[MEMBERS_BEFORE]}; do
    [[ ${running_members} == *"(${member#*=})"* ]] || continue
    running_members=${running_members//"(${member#*=})"/}
    if [[ " ${CONF[MEMBERS]} " == *" ${member} "* ]]; then
      printf 'On %s, run: %s %s.run -- stop\n' "${member%%=*}" "${RUN}" "${member%%=*}"
    else
      printf 'On %s (%s), which has no bundle in this change, run: %s uninstall --no-etcd\n' \
        "${member%%=*}" "${member#*=}" "${INSTALLED_COMMAND}"
    fi
  done
}

# Checks that every member of the old cluster is stopped.
# A running member would accept writes that the restore then discards.
check_stopped() {
  local running_members
  running_members=$(list_running_old_members)
  if [[ -n ${running_members} ]]; then
    fail_check "these members of the old cluster are still running:${running_members}" \
      "$(print_stop_hints "${running_members}")"
  fi
  pass_check_by_default stopped "no member of the old cluster is responding"
}

# Exits with EXIT_FAILED if a member of the old cluster is running. Repeats check_stopped just before the restore.
require_old_cluster_stopped() {
  local running_members
  running_members=$(list_running_old_members)
  if [[ -n ${running_members} ]]; then
    fail "these members of the old cluster have started again:${running_members}" \
      "$(print_stop_hints "${running_members}")"
  fi
}
