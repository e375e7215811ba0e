# shellcheck shell=bash
# The reversal of each kind of journal entry. Every function is safe to repeat after an interruption.

# Reverses the step that one journal entry describes.
# Arguments: the entry's keyword; the rest of the entry (see JOURNAL_PATTERNS).
undo_entry() {
  local keyword=$1 fields=$2
  case ${keyword} in
    file | absent) restore_original_file "${fields##* }" ;;
    folder) remove_empty_dir "${fields}" ;;
    runtime) clear_runtime_state_dir "${fields}" ;;
    work) remove_restore_work_dir "${fields}" ;;
    data) undo_data_dir_creation "${fields}" ;;
    emptydata | member) move_new_data_aside "${fields}/member" ;;
    emptylog) move_new_data_aside "${fields}" ;;
    aside) undo_move_aside "${fields% *}" "${fields#* }" ;;
    moved) undo_peer_url_change "${fields% *}" "${fields#* }" ;;
    access) undo_access_change "${fields}" ;;
    tag) undo_import "${fields%% *}" "${fields#* }" ;;
    *) ;; # The other entries only record information, or are left to remove_new_images.
  esac
}

# Tests whether an interrupted rollback has already moved the original data back to the given path.
is_original_data_back() {
  local path=$1 record_path=${CONF[STATE_DIR]}/member
  local -A MEMBER_RECORD=()
  if read_member_record "${ORIGINAL_FILES[${record_path}]-}"; then
    read_local_wal_identity || return 1
    [[ ${WAL_MEMBER_ID} == "${MEMBER_RECORD[MEMBER_ID]-}" && ${WAL_CLUSTER_ID} == "${MEMBER_RECORD[CLUSTER_ID]-}" ]]
  else
    # Release 0.1 wrote no member record. The data is back if it is no longer at the path that it was moved to.
    [[ ${MEMBER_HAS_LEFT} == no && ${UNDO_LINES[*]} =~ "aside ${path} "([^ ]+) && ! -e ${ROOT}${BASH_REMATCH[1]} ]]
  fi
}

# Moves aside the data that etcd wrote to the given path during a change, unless the original data is already back.
move_new_data_aside() {
  require_effect move-data
  local path=$1
  if ! is_original_data_back "${path}"; then
    move_aside_and_forget_member "${path}"
  fi
}

# Moves the given data directories aside, and then deletes the member record. A failed move counts as a rollback error.
# After any such error the record stays, because it may still describe the data in place.
move_aside_and_forget_member() {
  require_effect move-data
  local path
  for path in "$@"; do
    move_directory_aside "${path}" || report_rollback_error "cannot move ${path} aside"
  done
  if ((ROLLBACK_ERROR_COUNT == 0)); then
    remove_member_record
  fi
}

# Reverses the creation of the given data directory: removes it if it is empty, and otherwise moves it aside.
# A separate WAL directory is moved aside too.
undo_data_dir_creation() {
  require_effect move-data
  local path=$1
  # A disk may have been mounted there since. A mount point cannot be moved, but etcd's directory inside it can.
  if is_mounted "${ROOT}${path}"; then
    path+=/member
  fi
  remove_empty_dir "${path}"
  move_aside_and_forget_member "${path}" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}
}

# Moves a data directory that was moved aside back to its original path. An uninstall leaves old etcd data aside.
# Arguments: the original path; the path that it was moved to.
undo_move_aside() {
  require_effect move-data
  local original_path=$1 moved_path=$2
  [[ -d ${ROOT}${moved_path} ]] || return 0
  if [[ ${moved_path} == "${CONF[DATA_DIR]}/member" ]] && is_original_data_back "${moved_path}"; then
    return 0
  fi
  # If the old data were moved back, a later report would describe it instead of the member's most recent data.
  if [[ ${VERB} == uninstall && ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent && ${moved_path} == *.bundlegen-* ]]; then
    move_directory_aside "${original_path}" || report_rollback_error "cannot move ${original_path} aside"
    return 0
  fi
  # An etcd that was just starting may have re-created the original path.
  if move_directory_aside "${original_path}" \
    && mkdir -p -- "${ROOT}${original_path%/*}" \
    && move_data "${moved_path}" "${original_path}"; then
    return 0
  fi
  report_rollback_error "cannot move ${moved_path} back to ${original_path}"
}

# Restores this member's previous peer URL in etcd's member list, through any other member that accepts the request.
# Does nothing if no member will run on this host after the rollback.
# Arguments: the member ID; the previous peer URL.
undo_peer_url_change() {
  require_effect members
  local member_id=$1 previous_url=$2 member request MOVED_FROM_ADDRESS
  if ! is_live_system || [[ ${MEMBER_HAS_LEFT} != no || ${ORIGINAL_FILES[${POD_MANIFEST}]-} == absent ]]; then
    return 0
  fi
  # A rejoin may have given the member a new ID since.
  if read_member_record "${HOST_STATE_DIR}/member"; then
    member_id=${MEMBER_RECORD[MEMBER_ID]-${member_id}}
  fi
  request="{\"ID\":\"${member_id}\",\"peerURLs\":[\"${previous_url}\"]}"
  # The host may be back at its previous address already. A copy cannot use that, because a rollback refuses it.
  MOVED_FROM_ADDRESS=$(address_of_url "${previous_url}")
  for member in "${OTHER_MEMBERS[@]}"; do
    if request_member_change "${MEMBER_ADDRESS[${member}]}" update "${request}"; then
      return 0
    fi
  done
  report_rollback_error \
    "cannot restore the previous peer URL of ${CONF[HOST]} (${previous_url}): ${MEMBER_CHANGE_ERROR}" \
    "Wait a minute, then run this command again."
}
