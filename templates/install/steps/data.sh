# shellcheck shell=bash
# The steps that move a member's data aside and back.
#
# Whatever moves or creates the data first takes the Pod manifest away and stops etcd. The manifest returns only when
# that work has ended. Unlike a stopped kubelet or a lock in bundlegen-guard, this also holds for a kubelet that is
# running already, after a killed run, and on a host that has an older guard or none.

# Removes the Pod manifest as part of the open transaction, and stops etcd. Exits with EXIT_FAILED if it keeps running.
keep_etcd_off_data() {
  local had_manifest=no
  take_turn || fail "${STOP_ERROR}" "${STOP_HINT}"
  if [[ -e ${ROOT}${POD_MANIFEST} ]]; then
    had_manifest=yes
    remove_files "${POD_MANIFEST}"
  fi
  stop_etcd "${had_manifest}" || fail "etcd did not stop" "Stop it manually, then run this bundle again."
  # An etcd that kubelet has started from that manifest says nothing about the next one.
  if [[ ${had_manifest} == yes ]] && is_live_system; then
    reset_etcd_exit_count
  fi
}

# Writes the origin marker into the data directory, provided that the data belongs to the recorded member.
# Arguments: the journal directory of the change that created the member.
# Globals: sets the variables that read_journal_header sets.
record_data_origin() {
  local journal_dir=$1
  [[ -d ${ROOT}${CONF[DATA_DIR]}/member && -f ${HOST_STATE_DIR}/member ]] || return 0
  [[ -z $(describe_data_loss || true) ]] || return 0
  read_journal_header "${journal_dir}"
  write_origin_marker "${CONF[INITIAL_CLUSTER_TOKEN]} ${CHANGE}"
}

# Removes the Pod manifest to stop etcd, moves its data and WAL aside, and removes the member record. This makes room
# for a different member's data.
move_data_aside() {
  local directory
  keep_etcd_off_data
  for directory in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    move_directory_aside "${directory}" noted
  done
  if [[ -e ${HOST_STATE_DIR}/member ]]; then
    back_up_files "${CONF[STATE_DIR]}/member"
  fi
  remove_member_record
}

# Moves the set-aside data back into the data directory if the member starts with it, and journals the move.
move_data_back() {
  local source_dir=${SET_ASIDE_DIRS[0]-} target_dir=${CONF[DATA_DIR]}/member
  [[ ${STARTING_DATA} == move-back ]] || return 0
  keep_etcd_off_data
  # An etcd that refused to start leaves a `member` directory without a WAL.
  move_directory_aside "${target_dir}"
  journal_append aside "${source_dir}" "${target_dir}"
  move_data "${source_dir}" "${target_dir}"
  remove_empty_dir "${source_dir%/*}"
  log_effect "moved this member's previous data from ${source_dir} back to ${target_dir}"
}
