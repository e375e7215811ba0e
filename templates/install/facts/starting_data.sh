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
#     diverged       It belongs to this member, and differs from that of other members.
#   Whose data is missing according to the member record: `none`, `member`, or `restored` for that of this restore.
#   The data that was set aside: `none`, `movable`, `stranded` if the installer cannot move it back, `other-restore`, or
#   `spent` if this restore's member has served here and its data is gone.
# Outputs:
#   keep, move-back, restore or new if the member may start. Otherwise, lost, foreign, diverged, stranded, spent or
#   other-restore.
decide_starting_data() {
  local intent=$1 in_place=$2 missing=$3 set_aside=$4
  if [[ ${missing} == restored || (${missing} == member && ${intent} == continue) ]]; then
    printf lost
  elif [[ ${in_place} == @(foreign|other-restore) ]]; then
    printf '%s' "${in_place}"
  elif [[ ${intent} == replace ]]; then
    printf new
  elif [[ ${in_place} == diverged ]]; then
    printf diverged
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
  # A restore sets the data of the old cluster aside, whatever it holds.
  if [[ ${_class} == restored || (${_class} == member && ${CONF[OPERATION]} != restore) ]] && has_diverged_data; then
    _class=diverged
  fi
  printf -v "${_result}" '%s' "${_class}"
}

# Searches for this member's data outside the data directory, and classifies it for decide_starting_data.
# Arguments: result variable.
# Globals: sets SET_ASIDE_DIRS and SET_ASIDE_MEMBER_ID.
classify_set_aside_data() {
  local _result=$1 _class=movable
  if [[ -n ${CONF[RESTORE_TEST]-} ]]; then
    # A test judges the snapshot, and nobody relies on what an earlier test has written.
    _class=none SET_ASIDE_DIRS=()
  elif ! has_set_aside_data; then
    _class=none
    if [[ ${CONF[OPERATION]} == restore ]] && has_start_record; then
      _class=spent
    fi
  elif ! can_move_data_back; then
    _class=stranded
  elif is_moving_in && is_from_other_move_in "${SET_ASIDE_DIRS[0]}"; then
    _class='other-restore'
  fi
  printf -v "${_result}" '%s' "${_class}"
}

# Prints the path of the file which records that a restored member may have served on this host.
# Arguments: the member's decimal ID.
print_start_record_path() {
  printf '%s/started-%x' "${HOST_STATE_DIR}" "$1"
}

# Tests whether the member that this bundle restores may have served on this host before. It must never start from the
# snapshot again: other hosts may still have what it has acknowledged, and etcd would let both histories serve together.
has_start_record() {
  local member_id
  get_initial_member_id member_id && [[ -e $(print_start_record_path "${member_id}") ]]
}

# Tests whether this bundle moves data in, but the member here was moved in from another snapshot or by another build.
has_other_move_in() {
  local dir=${CONF[DATA_DIR]}/member
  is_moving_in || return 1
  if read_token_marker "${dir}" _ _; then
    is_from_other_move_in "${dir}"
    return "$?"
  fi
  # The other build may have used another data directory.
  if [[ $(installed_conf_value MOVES_IN) != yes || ! -e ${HOST_STATE_DIR}/member ]] || is_snapshot_undecided; then
    return 1
  fi
  ! has_restored_member_started
}
