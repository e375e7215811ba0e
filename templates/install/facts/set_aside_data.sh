# shellcheck shell=bash
# Recognition and reuse of this member's data after an uninstall moved it aside, or when only the data is left on the
# host. A member that restarted without its data would forget writes that it has acknowledged.

SET_ASIDE_DIRS=()      # the directories to which this member's data was moved, without the --root prefix
SET_ASIDE_MEMBER_ID='' # the member ID in that data

# The ID of an initial member can be computed from the bundle, but the ID of a member that joined later cannot. An
# uninstall therefore leaves this file in the data. It names the cluster token and the change that created the member.
readonly ORIGIN_MARKER=bundlegen-birth

# The end of the name of data whose member `rejoin` has removed from the cluster. Such data is never moved back.
readonly RETIRED_SUFFIX=-retired

LAST_UNINSTALLED_CHANGE='' # On a host that was uninstalled, the change that was installed last.

# Tests whether one of the directories has an origin marker for this bundle's member. A marker for another change of the
# cluster counts if this change was the last one to be uninstalled here, or if the data is that of an existing member
# with this host's name. Call read_wal_identity first.
# Arguments: directories.
has_matching_origin_marker() {
  local dir marker
  for dir in "$@"; do
    [[ -f ${dir}/${ORIGIN_MARKER} ]] || continue
    read_text "${dir}/${ORIGIN_MARKER}" marker
    [[ ${marker} == "${CONF[INITIAL_CLUSTER_TOKEN]} "* ]] || continue
    if [[ ${marker#* } == "${CONF[CHANGE]}"$'\n' || ${LAST_UNINSTALLED_CHANGE} == "${CONF[CHANGE]}" ]]; then
      return 0
    fi
    if ! is_member_created_by_bundle && is_member_named_in_database "${dir}"; then
      return 0
    fi
  done
  return 1
}

# Tests whether this bundle's change adds, replaces or restores this host's member.
is_member_created_by_bundle() {
  [[ ${CONF[OPERATION]} == restore || ${CONF[REPLACED]} == "${CONF[HOST]}" ]] || is_joining_host
}

# Tests whether the last WAL that was read belongs to this bundle's member, judging by its IDs or by an origin marker.
# Arguments: the directories in which to look for the marker.
is_local_member_wal() {
  local expected_id
  if get_initial_member_id expected_id \
    && [[ ${WAL_MEMBER_ID} == "${expected_id}" && $(printf '%x' "${WAL_CLUSTER_ID}") == "$(initial_cluster_id)" ]]; then
    return 0
  fi
  has_matching_origin_marker "$@"
}

# Tests whether this bundle may reinstall a member on a host that has the member's data but no installation. Fails for
# `create` and `restore` bundles, which handle that case in their normal steps.
# Globals: may set LAST_UNINSTALLED_CHANGE, and those of select_starting_data.
can_reinstate_member() {
  local uninstalled_number
  [[ ${CONF[OPERATION]} != @(create|restore) && ${TASK} != leave ]] || return 1
  # The journals alone do not show which change is installed.
  if [[ -n $(list_generations) && -n $(installed_conf_value HOST) ]]; then
    return 1
  fi
  # A manually installed member that still has its manifest is adopted instead.
  if [[ ${TASK} == adopt && -e ${ROOT}${POD_MANIFEST} ]]; then
    return 1
  fi
  # If this change removes a member, a receipt must show that the removal was completed.
  if [[ -n ${CONF[REMOVES]} ]] && ! has_install_receipt_for_this_change; then
    return 1
  fi
  find_last_uninstalled_change
  select_starting_data continue
  case ${STARTING_DATA} in
    # The files of an interrupted install do not prove whose data this is.
    keep) is_own_wal || return 1 ;;
    move-back | stranded) ;;
    *) return 1 ;;
  esac
  if [[ ${LAST_UNINSTALLED_CHANGE} == "${CONF[CHANGE]}" ]]; then
    return 0
  fi
  if parse_number uninstalled_number "${LAST_UNINSTALLED_CHANGE%%-*}" \
    && ((uninstalled_number > CONF[CHANGE_NUMBER])); then
    return 1
  fi
  # This change may never have run here. The data may then be what it replaces, or too old for its etcd version.
  case ${TASK} in
    replace | adopt) has_matching_origin_marker "${ROOT}${CONF[DATA_DIR]}/member" "${SET_ASIDE_DIRS[@]/#/"${ROOT}"}" ;;
    join) ! has_journal_entry "${HOST_STATE_DIR}/transaction" joins ;;
    upgrade) is_cluster_at_bundle_version ;;
    *) return 0 ;;
  esac
}

# Tests whether a receipt on this host shows that this bundle's change was installed.
has_install_receipt_for_this_change() {
  grep -q -s -z "\"change\": \"${CONF[CHANGE]}\".*\"outcome\": \"installed\"" -- "${HOST_STATE_DIR}"/receipts/*.json
}

# Tests whether the cluster already runs the minor version of this bundle's etcd, according to the first other member
# that responds. Also succeeds if that cannot be determined, because etcd checks compatibility itself when it starts.
is_cluster_at_bundle_version() {
  local member version bundle_version KEY_SOURCE=bundle
  bundle_version=$(get_image_version "${CONF[ETCD_IMAGE]}") || return 0
  for member in "${OTHER_MEMBERS[@]}"; do
    query_etcd_version "${MEMBER_ADDRESS[${member}]}" version || continue
    [[ $(get_etcd_minor "${bundle_version}") == "$(get_etcd_minor "${ETCD_CLUSTER_VERSION}")" ]]
    return "$?"
  done
}

# Searches the directories that were moved aside for data with which this member has served.
# Globals: sets SET_ASIDE_DIRS and SET_ASIDE_MEMBER_ID.
# Returns: 1 if there is none.
find_set_aside_data() {
  local data_dir=${ROOT}${CONF[DATA_DIR]} separate_wal_dir=${CONF[WAL_DIR]:+${ROOT}${CONF[WAL_DIR]}} dir wal_file
  local -a wal_dirs member_dirs=() related_dirs
  SET_ASIDE_DIRS=()
  wal_dirs=("${data_dir}"/member.bundlegen-*/wal "${data_dir}".bundlegen-*/member{,.bundlegen-*}/wal)
  if [[ -n ${separate_wal_dir} ]]; then
    # A separate WAL directory was moved either on its own or together with the data directory that contains it.
    wal_dirs=("${separate_wal_dir}".bundlegen-* "${data_dir}".bundlegen-*/"${separate_wal_dir#"${data_dir}"/}")
    for dir in "${data_dir}"/member.bundlegen-* "${data_dir}".bundlegen-*/member; do
      if [[ -d ${dir} && ${dir} != *"${RETIRED_SUFFIX}" ]]; then
        member_dirs+=("${dir}")
      fi
    done
  fi
  for dir in "${wal_dirs[@]}"; do
    [[ -d ${dir} && ${dir} != *"${RETIRED_SUFFIX}"?(/wal) ]] || continue
    related_dirs=("${dir%/wal}" "${member_dirs[@]}")
    wal_file=$(first_wal_file '' "${dir}") || continue
    read_wal_identity "${wal_file}" || continue
    is_local_member_wal "${related_dirs[@]}" || continue
    [[ ! -e ${dir%/wal}/${DIVERGENCE_MARKER} ]] || continue
    may_have_served "${related_dirs[@]}" || continue
    SET_ASIDE_DIRS+=("${related_dirs[@]}")
    SET_ASIDE_MEMBER_ID=${WAL_MEMBER_ID}
  done
  SET_ASIDE_DIRS=("${SET_ASIDE_DIRS[@]#"${ROOT}"}")
  ((${#SET_ASIDE_DIRS[@]} > 0))
}

# Tests whether the member of the last WAL that was read may have acknowledged a write. A member stores its client URLs
# as soon as it serves. The free pages of a restored database still have those of the old members, so a database that
# lists this member counts only by that entry.
# Arguments: the directories with the member's data.
may_have_served() {
  local dir entry
  local -a options=()
  for dir in "$@"; do
    if entry=$(print_database_value "${dir}/snap/db" members "$(printf '%x' "${WAL_MEMBER_ID}")"); then
      [[ ${entry} != *clientURLs* ]] || return 0
      options=(--exclude=db)
    fi
  done
  grep -r -q -a -F "${options[@]}" clientURLs -- "$@" 2> /dev/null
}

# Tests whether this member's data is absent from the data directory but exists in a directory that was moved aside.
# Globals: sets SET_ASIDE_DIRS and SET_ASIDE_MEMBER_ID.
has_set_aside_data() {
  SET_ASIDE_DIRS=()
  # Before a restore, the data directory still holds the old cluster's WAL, so only restored data counts as present.
  if [[ ${CONF[OPERATION]} == restore ]]; then
    if has_restored_data; then
      return 1
    fi
  elif has_wal; then
    return 1
  fi
  find_set_aside_data
}

# Tests whether the installer can move the set-aside data back by itself. An operator must do it if there are several
# candidates, if the WAL has a separate directory, or if the data is on another file system.
can_move_data_back() {
  local target_dir=${ROOT}${CONF[DATA_DIR]}
  if [[ ! -d ${target_dir} ]]; then
    target_dir=${target_dir%/*}
  fi
  ((${#SET_ASIDE_DIRS[@]} == 1)) || return 1
  [[ -z ${CONF[WAL_DIR]} && ${SET_ASIDE_DIRS[0]} =~ ^${PATH_SHAPE}$ ]] || return 1
  [[ $(stat -c %d -- "${ROOT}${SET_ASIDE_DIRS[0]}") == "$(stat -L -c %d -- "${target_dir}")" ]]
}

# Finds the change that was last uninstalled from this host, by reading the receipts that `uninstall` leaves behind.
# Globals: sets LAST_UNINSTALLED_CHANGE, to an empty string if there is no such change.
find_last_uninstalled_change() {
  local receipt text issued_at
  LAST_UNINSTALLED_CHANGE=''
  printf -v issued_at '%(%Y%m%dT%H%M%SZ)T' "${CONF[ISSUED_AT]}"
  while IFS= read -r receipt; do
    # A receipt that is older than this bundle may belong to a previous cluster with the same name.
    [[ ${receipt##*/} == *-"${CONF[HOST]}"-* && ${receipt##*/} > ${issued_at} ]] || continue
    read_text "${receipt}" text
    if [[ ${text} == *'"outcome": "removed"'* && ${text} =~ \"change\":\ \"${CHANGE_SHAPE}\" ]]; then
      LAST_UNINSTALLED_CHANGE=${BASH_REMATCH[1]}
    elif [[ ${text} =~ \"undone\":\ \[\"${CHANGE_SHAPE}\" ]]; then
      LAST_UNINSTALLED_CHANGE=${BASH_REMATCH[1]}
    fi
  done < <(list_receipts)
}
