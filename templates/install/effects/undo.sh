# shellcheck shell=bash
# How a line of a journal is undone. All of this may be repeated, as after an interruption.

undo_entry() {
  case $1 in
    file | absent) restore_original_file "${2##* }" ;;
    folder) remove_empty_dir "$2" ;;
    work) remove_restore_work_dir "$2" ;;
    data) undo_data "$2" ;;
    emptydata | member) is_back "$2/member" || move_aside_and_forget_member "$2/member" ;;
    emptylog) is_back "$2" || move_aside_and_forget_member "$2" ;;
    aside) undo_aside "${2% *}" "${2#* }" ;;
    moved) undo_moved "${2% *}" "${2#* }" ;;
    image) undo_import "$2" ;;
    tag) undo_import "${2%% *}" "${2#* }" ;;
    *) ;; # it tells something, and changed nothing
  esac
}

# PATH: has an interrupted undoing moved the data of before back there? What was written down of its member tells. Version 0.1
# wrote nothing down: then the place that it was moved to is empty.
is_back() {
  local file=${CONF[STATE_DIR]}/member
  local -A MEMBER_RECORD=()
  if read_member_record "${ORIGINAL_FILES[${file}]-}"; then
    read_local_wal_identity && [[ ${WAL_MEMBER_ID}/${WAL_CLUSTER_ID} == "${MEMBER_RECORD[MEMBER_ID]-}/${MEMBER_RECORD[CLUSTER_ID]-}" ]]
  else
    [[ ${MEMBER_HAS_LEFT} == no && ${UNDO_LINES[*]} =~ "aside $1 "([^ ]+) && ! -e ${ROOT}${BASH_REMATCH[1]} ]]
  fi
}

move_aside_and_forget_member() {
  move_directory_aside "$1" || report_rollback_error "cannot move $1 aside"
  remove_member_record
}

# PATH: a disk that was mounted there since cannot be moved; what is etcd's in it can.
undo_data() {
  local path=$1
  ! is_mounted "${ROOT}$1" || path=$1/member
  remove_empty_dir "${path}"
  move_aside_and_forget_member "${path}"
  # the log may be elsewhere
  [[ -z ${CONF[WAL_DIR]} ]] || move_aside_and_forget_member "${CONF[WAL_DIR]}"
}

# FROM TO: an etcd that was just starting may have made FROM anew.
undo_aside() {
  [[ -d ${ROOT}$2 ]] && { [[ $2 != "${CONF[DATA_DIR]}/member" ]] || ! is_back "$2"; } || return 0
  { move_directory_aside "$1" && mkdir -p -- "${ROOT}${1%/*}" && move_data "$2" "$1"; } || report_rollback_error "cannot move $2 back to $1"
}

undo_moved() {
  local member
  is_live_system && [[ ${MEMBER_HAS_LEFT} == no && ${ORIGINAL_FILES[${POD_MANIFEST}]-} != absent ]] || return 0
  for member in "${OTHER_MEMBERS[@]}"; do
    ! request_member_change "${member#*=}" update "{\"ID\":\"$1\",\"peerURLs\":[\"$2\"]}" || return 0
  done
  report_rollback_error "etcd does not take the former address of ${CONF[HOST]} ($2): ${MEMBER_CHANGE_ERROR}" "Run this again in a while."
}
