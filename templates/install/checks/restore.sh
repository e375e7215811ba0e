# shellcheck shell=bash
# Checks for a restore. The cluster ID distinguishes members of the old cluster from members of the restored cluster.

SNAPSHOT_OPTION='' # The value of --snapshot.
SNAPSHOT_FILE=''   # The snapshot that check_snapshot found.

# Prints the members that are running but do not belong to the restored cluster, each as " NAME (ADDRESS)".
list_running_old_members() {
  local member address cluster_id restored_cluster_id probed_addresses=' '
  restored_cluster_id=$(initial_cluster_id)
  if [[ -n $(list_etcd_pids) ]] && ! has_restored_data; then
    printf ' %s (this host)' "${CONF[HOST]}"
  fi
  for member in "${PREVIOUS_MEMBERS[@]}" "${MEMBERS[@]}"; do
    address=${MEMBER_ADDRESS[${member}]}
    if [[ ${probed_addresses} == *" ${address} "* ]]; then
      continue
    fi
    probed_addresses+="${address} "
    cluster_id=$(get_cluster_id_at "${address}")
    if [[ -n ${cluster_id} && ${cluster_id} != "${restored_cluster_id}" ]]; then
      printf ' %s (%s)' "${MEMBER_NAME[${member}]}" "${address}"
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

# Checks that ctr or podman is installed if this run needs to execute a binary from the etcd image.
# A restore needs that, and so does the first start of a member.
check_restorer() {
  local tool
  tool=$(get_image_tool)
  if has_command "${tool}"; then
    pass_check_by_default restorer "${tool} is installed"
  elif [[ ${CONF[OPERATION]} != restore ]] && has_wal; then
    pass_check_by_default restorer "${tool} is not needed, because this member is already initialized"
  else
    fail_check "${tool} is not installed, but it is needed to run the tools in the etcd image" "Install ${tool}."
  fi
}

# Checks that the snapshot with the bundle's checksum is on this host. Must run after check_data_dir.
# Without --snapshot, searches the bundle's directory, the working directory and the host's snapshot directories.
# Globals: sets SNAPSHOT_FILE.
check_snapshot() {
  local candidate mismatches=''
  local -a candidates=()
  if has_restored_data || ((${#SET_ASIDE_DIRS[@]} > 0)); then
    pass_check_by_default snapshot "this member has already been restored from the snapshot"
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
    if [[ $(sha256 "${candidate}") == "${CONF[SNAPSHOT_SHA256]}" ]]; then
      SNAPSHOT_FILE=${candidate}
      report_snapshot_version "${candidate}" "${SANITIZED_LINE}"
      return 0
    fi
    mismatches+=" ${SANITIZED_LINE}"
  done
  if [[ ${VERB} == stop ]]; then
    pass_check_by_default snapshot "the snapshot is needed only after all members have stopped"
    return 0
  fi
  mismatches=${mismatches:+; these files do not match:${mismatches}}
  fail_check "cannot find the snapshot (SHA-256 ${CONF[SNAPSHOT_SHA256]})${mismatches}" \
    "Put it next to the bundle with a name that ends in .db, or run: ${RUN} ${CONF[HOST]}.run -- --snapshot FILE"
}

# Fails the current check if a snapshot is from a newer minor version than the bundle's etcd, and passes it otherwise.
# Arguments: the snapshot file; its name for messages.
report_snapshot_version() {
  local file=$1 name=$2 image version bundle_version snapshot_minor bundle_minor hint
  get_etcd_image image
  if version=$(print_database_version "${file}") && bundle_version=$(get_image_version "${image}") \
    && parse_number snapshot_minor "$(get_etcd_minor "${version}")" \
    && parse_number bundle_minor "$(get_etcd_minor "${bundle_version}")" && ((snapshot_minor > bundle_minor)); then
    hint="Withdraw this change: $(print_withdraw_command)"$'\n'
    hint+="Then build it with a snapshot from before the upgrade, or with etcd ${version%.*} in the specification."
    fail_check "${name} is from etcd ${version%.*}, and etcd ${bundle_version} cannot run on its data" "${hint}"
  fi
  pass_check_by_default snapshot "${name} is the snapshot that this bundle restores"
}
