# shellcheck shell=bash
# Preflight checks for an etcd upgrade. Versions come from the members themselves, because an image tag can be wrong.

# For each target minor version of etcd 3, the oldest patch release of the previous minor version that can be upgraded
# to it (source: bundlegen/plan/operations/upgrade_path.py).
declare -rA MIN_PATCH_BEFORE_UPGRADE=([6]=26 [7]=11)

declare -A MEMBER_VERSIONS=() # The etcd version of each member, by member name.

# Succeeds if this bundle is not an upgrade but would change etcd's minor version, because the host skipped an upgrade.
has_skipped_minor_upgrade() {
  local image installed_version bundle_version
  if ! is_live_system || ! has_task_property keeps-version; then
    return 1
  fi
  installed_version=$(get_installed_etcd_version) || return 1
  get_etcd_image image
  bundle_version=$(get_image_version "${image}") || return 1
  [[ $(get_etcd_minor "${bundle_version}") != "$(get_etcd_minor "${installed_version}")" ]]
}

# Succeeds if this run restarts etcd and does not resume an interrupted upgrade that already passed the upgrade checks.
is_starting_upgrade() {
  is_etcd_restart_needed || return 1
  if has_interrupted_transaction && has_journal_entry "${HOST_STATE_DIR}/transaction" version; then
    return 1
  fi
}

# Asks every member for its etcd version, unless the cluster has no quorum.
# Arguments: the variable that receives the names of the members whose version is unknown, each after a space.
# Globals: sets MEMBER_VERSIONS and ETCD_CLUSTER_VERSION.
collect_member_versions() {
  local unknown_var=$1 name version names=''
  MEMBER_VERSIONS=()
  ETCD_CLUSTER_VERSION=''
  if [[ ${QUORUM_STATE} != none ]]; then
    for name in "${MEMBERS[@]}"; do
      if query_etcd_version "${MEMBER_ADDRESS[${name}]}" version; then
        MEMBER_VERSIONS[${name}]=${version}
      elif [[ ${name} == "${CONF[HOST]}" ]] && version=$(get_installed_etcd_version); then
        # The local member may be down, because an upgraded kubelet does not start with the previous configuration.
        MEMBER_VERSIONS[${name}]=${version}
      elif [[ ${name} != "${CONF[HOST]}" ]] || ! has_interrupted_transaction; then
        names+=" ${name}"
      fi
    done
  elif [[ ${IS_REVIVING} == yes ]] && version=$(get_installed_etcd_version); then
    # No member can be asked, but this one's data has the cluster version.
    MEMBER_VERSIONS[${CONF[HOST]}]=${version}
    ETCD_CLUSTER_VERSION=$(print_database_version "${CONF[DATA_DIR]}/member/snap/db") || true
  fi
  printf -v "${unknown_var}" '%s' "${names}"
}

# Checks that etcd supports an upgrade from the running versions to the bundle's version.
# Requires: check_quorum.
# Globals: sets MEMBER_VERSIONS and ETCD_CLUSTER_VERSION.
check_versions() {
  local tag=${CONF[ETCD_IMAGE]##*:} unknown_members outdated_members='' name
  local cluster_minor target_version target_minor member_minor member_patch min_patch hint
  if ! is_starting_upgrade; then
    record_not_applicable versions "this run does not start an upgrade"
    return 0
  fi
  collect_member_versions unknown_members
  if [[ -n ${unknown_members} || -z ${ETCD_CLUSTER_VERSION} ]]; then
    fail_check "the cluster is unavailable, or these members do not report their version:${unknown_members:- all}" \
      "To find the cause, run: ${SUDO}${CONF[HEALTH_COMMAND]} --cluster"
    return 0
  fi

  cluster_minor=$(get_etcd_minor "${ETCD_CLUSTER_VERSION}")
  target_minor=${cluster_minor}
  if target_version=$(get_image_version "${tag}"); then
    target_minor=$(get_etcd_minor "${target_version}")
  fi
  min_patch=${MIN_PATCH_BEFORE_UPGRADE[${target_minor}]:-0}
  for name in "${!MEMBER_VERSIONS[@]}"; do
    member_minor=$(get_etcd_minor "${MEMBER_VERSIONS[${name}]}")
    parse_number member_patch "${MEMBER_VERSIONS[${name}]##*.}" || true
    if ((target_minor > cluster_minor && member_minor == cluster_minor && member_patch < min_patch)); then
      outdated_members+=" ${name} runs ${MEMBER_VERSIONS[${name}]};"
    fi
  done

  if ((target_minor < cluster_minor || target_minor > cluster_minor + 1)); then
    fail_check "cannot upgrade from cluster version ${ETCD_CLUSTER_VERSION} to etcd ${tag}" \
      "Upgrade by one minor version at a time. To go back, follow the rollback plan of the earlier upgrade."
  elif [[ -n ${outdated_members} ]]; then
    hint="Upgrade all members to 3.${cluster_minor}.${min_patch} or a later patch release first:"$'\n'
    hint+=$(print_steps_before_upgrade "set etcd.imageTag to that patch release")
    fail_check \
      "upgrading to etcd 3.${target_minor} requires 3.${cluster_minor}.${min_patch} or later:${outdated_members%;}" \
      "${hint}"
  fi
  if [[ -z ${target_version} ]]; then
    record_not_checked versions "the tag ${tag} contains no etcd version" "Use an etcd.imageTag that contains it."
  fi
  pass_check_by_default versions "etcd supports an upgrade from cluster version ${ETCD_CLUSTER_VERSION} to ${tag}"
}

# Checks that etcd has no active alarm and that no downgrade is in progress.
# Requires: check_quorum.
check_alarms() {
  local member hint address=${CONF[ADDRESS]}
  if ! is_starting_upgrade; then
    record_not_applicable alarms "this run does not start an upgrade"
    return 0
  elif [[ ${QUORUM_STATE} == none ]]; then
    record_not_checked alarms "the cluster has no quorum" "Afterward, bundlegen-health reports the alarms."
    return 0
  fi
  # Alarms apply to the whole cluster, so any healthy member can answer if the local member does not respond.
  for member in "${OTHER_MEMBERS[@]}"; do
    if [[ ${MEMBER_STATE[${CONF[HOST]}]-} == silent && ${MEMBER_STATE[${member}]-} == healthy ]]; then
      address=${MEMBER_ADDRESS[${member}]}
    fi
  done
  if ! has_no_alarm "${address}"; then
    hint="Resolve the alarm first. For details, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
    if [[ ${ALARM} == NOSPACE ]]; then
      hint+=$'\n'"To increase the quota before the upgrade:"$'\n'
      hint+=$(print_steps_before_upgrade 'increase quota-backend-bytes in etcd.extraArgs')
    fi
    fail_check "all alarms must be cleared before an upgrade, but the alarm status is ${ALARM}" "${hint}"
  elif is_downgrade_enabled "${address}"; then
    fail_check "a cluster downgrade is in progress" "$(print_cancel_downgrade_hint 'a member with the newer version')"
  fi
  pass_check_by_default alarms "etcd has no active alarms, and no downgrade is in progress"
}

# Succeeds if the local member reports that it is the leader.
is_local_member_leader() {
  has_known_leader "${CONF[ADDRESS]}" && [[ ${JSON_FIELDS[leader]} == "${JSON_FIELDS[header.member_id]-}" ]]
}

# Warns if the local member is the leader and other members still await the upgrade.
# Requires: check_versions.
check_leader() {
  local name pending_members='' local_version=${MEMBER_VERSIONS[${CONF[HOST]}]-}
  if ! is_starting_upgrade; then
    record_not_applicable leader "this run does not start an upgrade"
    return 0
  elif [[ -z ${local_version} ]]; then
    record_blocked_by leader versions
    return 0
  elif ! is_local_member_leader; then
    pass_check_by_default leader "this member is not the leader"
    return 0
  fi
  for name in "${!MEMBER_VERSIONS[@]}"; do
    if [[ ${name} != "${CONF[HOST]}" && ${MEMBER_VERSIONS[${name}]} == "${local_version}" ]]; then
      pending_members+=" ${name}"
    fi
  done
  if [[ -n ${pending_members} ]]; then
    warn_check "this member is the leader, and these members have not been upgraded yet:${pending_members}" \
      "Upgrade the leader last, so that the leader changes only once."
  fi
  pass_check_by_default leader "this member is the leader and the last one running etcd ${local_version}"
}
