# shellcheck shell=bash
# This member's own data that was moved aside, or is all that is left here. Without it, the member would forget what it has acknowledged.

SET_ASIDE_DIRS=()      # the folders that such data was moved to
SET_ASIDE_MEMBER_ID='' # and whose it is

# A founder's identity follows from the bundle. When another member is uninstalled, a file in its data names the change that it came with.
readonly ORIGIN_MARKER=bundlegen-birth

# FOLDER: Writes that for the change of this journal, if the data is this member's.
record_data_origin() {
  [[ -d ${ROOT}${CONF[DATA_DIR]}/member && -f ${HOST_STATE_DIR}/member && -z $(describe_data_loss || true) ]] || return 0
  read_journal_header "$1"
  write_origin_marker "${CONF[INITIAL_CLUSTER_TOKEN]} ${CHANGE}"
}

# FOLDER...: Does data there say that it came with this change or, if this was here last, with an earlier one?
came_with_this() {
  local folder text
  for folder in "$@"; do
    [[ -f ${folder}/${ORIGIN_MARKER} ]] || continue
    read_text "${folder}/${ORIGIN_MARKER}" text
    [[ ${text} != "${CONF[INITIAL_CLUSTER_TOKEN]} ${CONF[CHANGE]}"$'\n' ]] || return 0
    [[ ${LAST_UNINSTALLED_CHANGE} != "${CONF[CHANGE]}" || ${text} != "${CONF[INITIAL_CLUSTER_TOKEN]} "* ]] || return 0
  done
  return 1
}

# FOLDER...: Is the log that was just read, with data in one of these folders, this member's?
is_local_member_wal() {
  local id
  { get_initial_member_id id && [[ ${WAL_MEMBER_ID} == "${id}" && $(printf '%x' "${WAL_CLUSTER_ID}") == "$(initial_cluster_id)" ]]; } || came_with_this "$@"
}

# May this bundle bring a member back of which only the data is here? `create` and `restore` do so anyway.
can_reinstate_member() {
  [[ ${CONF[OPERATION]} != @(create|restore) && ${TASK} != leave && -z $(list_generations) ]] || return 1
  # what was made by hand, and is there, is adopted
  [[ ${TASK} != adopt || ! -e ${ROOT}${POD_MANIFEST} ]] || return 1
  # whoever was to be taken out must have been
  [[ -z ${CONF[REMOVES]} ]] || grep -q -s -z "\"change\": \"${CONF[CHANGE]}\".*\"outcome\": \"installed\"" -- "${HOST_STATE_DIR}"/receipts/*.json || return 1
  find_last_uninstalled_change
  if has_wal; then is_own_wal; else has_set_aside_data; fi || return 1
  if [[ ${LAST_UNINSTALLED_CHANGE} == "${CONF[CHANGE]}" ]] || came_with_this "${ROOT}${CONF[DATA_DIR]}/member" "${SET_ASIDE_DIRS[@]/#/"${ROOT}"}"; then
    return 0
  fi
  # on a new disk for the system, nothing tells what was here last
  has_wal && [[ -z ${LAST_UNINSTALLED_CHANGE} ]] && { [[ ${TASK} == @(configure|renew) ]] || { [[ ${TASK} == upgrade ]] && has_reached_upgrade; }; }
}

# Does the cluster run the etcd of this upgrade already? If nobody says, etcd itself decides when it starts.
has_reached_upgrade() {
  local member version wanted KEY_SOURCE=bundle
  wanted=$(get_image_version "${CONF[ETCD_IMAGE]}") || return 0
  for member in "${OTHER_MEMBERS[@]}"; do
    query_etcd_version "${member#*=}" version || continue
    [[ $(get_etcd_minor "${wanted}") == "$(get_etcd_minor "${ETCD_CLUSTER_VERSION}")" ]]
    return
  done
}

# Sets BESIDE; fails if it is empty.
find_beside() {
  local data=${ROOT}${CONF[DATA_DIR]} wal=${CONF[WAL_DIR]:+${ROOT}${CONF[WAL_DIR]}} log file part
  local -a logs parts=()
  SET_ASIDE_DIRS=()
  logs=("${data}"/member.bundlegen-*/wal "${data}".bundlegen-*/member{,.bundlegen-*}/wal)
  if [[ -n ${wal} ]]; then
    # the log was moved by itself, or with the folder that it is in
    logs=("${wal}".bundlegen-* "${data}".bundlegen-*/"${wal#"${data}"/}")
    for part in "${data}"/member.bundlegen-* "${data}".bundlegen-*/member; do
      [[ ! -d ${part} ]] || parts+=("${part}")
    done
  fi
  for log in "${logs[@]}"; do
    { file=$(first_wal_file '' "${log}") && read_wal_identity "${file}" && is_local_member_wal "${log%/wal}" "${parts[@]}"; } || continue
    # a member writes down its client URLs as soon as it serves
    grep -r -q -a -F clientURLs -- "${log%/wal}" "${parts[@]}" 2> /dev/null || continue
    SET_ASIDE_DIRS+=("${log%/wal}" "${parts[@]}") SET_ASIDE_MEMBER_ID=${WAL_MEMBER_ID}
  done
  SET_ASIDE_DIRS=("${SET_ASIDE_DIRS[@]#"${ROOT}"}")
  ((${#SET_ASIDE_DIRS[@]} > 0))
}

# Is this member's data not in its place, but beside it? Before a restore, the old data is in its place.
has_set_aside_data() {
  SET_ASIDE_DIRS=()
  if [[ ${CONF[OPERATION]} == restore ]]; then ! has_restored_data; else ! has_wal; fi && find_beside
}

# Can this run move it? A log with a place of its own, another disk, and a choice are for a person.
can_move_data_back() {
  local place=${ROOT}${CONF[DATA_DIR]}
  [[ -d ${place} ]] || place=${place%/*}
  ((${#SET_ASIDE_DIRS[@]} == 1)) && [[ -z ${CONF[WAL_DIR]} && ${SET_ASIDE_DIRS[0]} =~ ^${PATH_SHAPE}$ ]] \
    && [[ $(stat -c %d -- "${ROOT}${SET_ASIDE_DIRS[0]}") == "$(stat -L -c %d -- "${place}")" ]]
}

move_data_back() {
  local from=${SET_ASIDE_DIRS[0]-} to=${CONF[DATA_DIR]}/member
  [[ -n ${from} ]] || return 0
  # an etcd that was refused to start leaves a folder without a log
  move_directory_aside "${to}"
  journal_append aside "${from}" "${to}"
  move_data "${from}" "${to}"
  remove_empty_dir "${from%/*}"
  log_effect "moved ${from}, this member's data of before, back to ${to}"
}
