# shellcheck shell=bash
# The decision which data the member starts with. The checks report it, and the steps carry it out.

# STARTING_DATA holds the result of decide_starting_data for this host. It has no initial value, so that a step fails
# instead of acting on a decision that was never made.
declare STARTING_DATA

# Decides which data the member starts with. It looks at nothing but its arguments.
# Arguments:
#   What the run is meant to do with the member: `continue` (which includes its first start), `replace` or `restore`.
#   The data in the data directory:
#     none           There is no WAL.
#     member         It belongs to this host's member. In a restore, that is the member of the old cluster.
#     restored       This restore has created it.
#     other-restore  A move-in has created it from another snapshot or at another revision.
#     foreign        It belongs to another member.
#   Whose data is missing according to the member record: `none`, `member`, or `restored` for that of this restore.
#   The data that was set aside: `none`, `movable`, `stranded` if the installer cannot move it back, or `other-restore`.
# Outputs:
#   keep, move-back, restore or new if the member may start. Otherwise, lost, foreign, stranded or other-restore.
decide_starting_data() {
  local intent=$1 in_place=$2 missing=$3 set_aside=$4
  if [[ ${missing} == restored || (${missing} == member && ${intent} == continue) ]]; then
    printf lost
  elif [[ ${in_place} == @(foreign|other-restore) ]]; then
    printf '%s' "${in_place}"
  elif [[ ${intent} == replace ]]; then
    printf new
  elif [[ ${in_place} == restored || (${in_place} == member && ${intent} == continue) ]]; then
    printf keep
  elif [[ ${set_aside} == movable ]]; then
    # It may have writes that the member has acknowledged, so it takes precedence over a snapshot or a first start.
    printf move-back
  elif [[ ${set_aside} != none ]]; then
    printf '%s' "${set_aside}"
  elif [[ ${intent} == restore ]]; then
    printf restore
  else
    printf new
  fi
}

# Examines this host, and decides which data the member starts with.
# Arguments: optionally, the intent for decide_starting_data. It defaults to that of the task.
# Globals: sets STARTING_DATA, SET_ASIDE_DIRS and SET_ASIDE_MEMBER_ID.
select_starting_data() {
  local intent=${1:-${TASK}} in_place set_aside missing=none
  if [[ ${intent} != @(replace|restore) ]]; then
    intent='continue'
  fi
  # The token of a move-in may be recorded only in the data that was set aside, so that search comes first.
  classify_set_aside_data set_aside
  classify_data_in_place in_place
  if describe_data_loss > /dev/null; then
    missing=member
    if [[ ${intent} == restore ]] && has_restored_member_started; then
      missing=restored
    fi
  fi
  STARTING_DATA=$(decide_starting_data "${intent}" "${in_place}" "${missing}" "${set_aside}")
}

# Classifies the data in the data directory for decide_starting_data.
# Arguments: result variable.
classify_data_in_place() {
  local _result=$1 _class=none
  if has_other_move_in; then
    _class='other-restore'
  elif has_foreign_data; then
    _class=foreign
  elif [[ ${CONF[OPERATION]} == restore ]] && has_restored_data; then
    _class=restored
  elif has_wal; then
    _class=member
  fi
  printf -v "${_result}" '%s' "${_class}"
}

# Searches for this member's data outside the data directory, and classifies it for decide_starting_data.
# Arguments: result variable.
# Globals: sets SET_ASIDE_DIRS and SET_ASIDE_MEMBER_ID.
classify_set_aside_data() {
  local _result=$1 _class=movable
  if ! has_set_aside_data; then
    _class=none
  elif ! can_move_data_back; then
    _class=stranded
  elif is_moving_in && is_from_other_move_in "${SET_ASIDE_DIRS[0]}"; then
    _class='other-restore'
  fi
  printf -v "${_result}" '%s' "${_class}"
}

# Tests whether this bundle moves data in, but the member here was moved in from another snapshot or by another build.
has_other_move_in() {
  local dir=${CONF[DATA_DIR]}/member
  is_moving_in || return 1
  if read_token_marker "${dir}" _ _; then
    is_from_other_move_in "${dir}"
    return
  fi
  # The other build may have used another data directory.
  if [[ $(installed_conf_value MOVES_IN) != yes || ! -e ${HOST_STATE_DIR}/member ]] || is_snapshot_undecided; then
    return 1
  fi
  ! has_restored_member_started
}
