# shellcheck shell=bash
# The work directory in which a snapshot is restored, and the move of the result into the data directory.

readonly RESTORE_WORK_DIR_NAME=.bundlegen-restore

RESTORE_WORK_DIR=''     # The work directory of this run, while it exists.
RESTORE_PARENT_MTIME='' # The modification time that its parent had before.

# Creates the work directory, which is deleted on exit. It is in the data directory or, if that does not exist yet, in
# the nearest directory above it, so that it is on the same file system.
# Globals: sets RESTORE_WORK_DIR and RESTORE_PARENT_MTIME.
create_restore_work_dir() {
  require_effect restore
  local parent
  find_nearest_existing_dir "${CONF[DATA_DIR]}" parent
  RESTORE_PARENT_MTIME=$(stat -c %y -- "${parent}")
  RESTORE_WORK_DIR=${parent}${RESTORE_WORK_DIR_NAME}
  at_exit discard_restore_work_dir
  mkdir -m 0700 -- "${RESTORE_WORK_DIR}"
}

# Deletes this run's work directory, if there is one. Before the transaction, that leaves no trace on the host.
# Globals: clears RESTORE_WORK_DIR.
discard_restore_work_dir() {
  require_effect restore
  [[ -n ${RESTORE_WORK_DIR} ]] || return 0
  remove_helper_container
  remove_restore_work_dir "${RESTORE_WORK_DIR}"
  if [[ -z ${JOURNAL_DIR} ]]; then
    touch -c -m -d "${RESTORE_PARENT_MTIME}" -- "${RESTORE_WORK_DIR%/*}/" || true
  fi
  RESTORE_WORK_DIR=''
}

# Deletes the work directory that a killed restore has left behind. No journal may list it. Take the lock first.
remove_stale_restore_work_dir() {
  require_effect leftovers
  local dir=${CONF[DATA_DIR]}/
  while [[ ${dir} == */* ]]; do
    dir=${dir%/*}
    if [[ -d ${dir}/${RESTORE_WORK_DIR_NAME} ]]; then
      remove_helper_container
      remove_restore_work_dir "${dir}/${RESTORE_WORK_DIR_NAME}"
    fi
  done
}

# Deletes the given work directory of a restore. A path with another name is ignored.
remove_restore_work_dir() {
  require_effect leftovers
  local work_dir=$1
  if [[ ${work_dir} == */"${RESTORE_WORK_DIR_NAME}" ]]; then
    rm -rf -- "${ROOT}${work_dir}"
  fi
}

# Gives a snapshot a path that a container can mount, whatever characters its own path has.
# Arguments: the snapshot file; result variable.
link_snapshot() {
  require_effect restore
  local _snapshot=$1 _result=$2
  create_private_dir
  printf -v "${_result}" '%s' "${PRIVATE_TMP_DIR}/snapshot.db"
  ln -sfT -- "${_snapshot}" "${!_result}"
}

# Copies a snapshot into the work directory, for a container runtime that cannot see the original.
# Arguments: the snapshot file; result variable for the path of the copy.
copy_snapshot_to_work_dir() {
  require_effect restore
  local _snapshot=$1 _result=$2
  printf -v "${_result}" '%s' "${RESTORE_WORK_DIR}/snapshot.db"
  cp -- "${_snapshot}" "${!_result}"
}

# Records the cluster token in the restored data, so that it is placed together with that data.
# Arguments: the work directory of the restore; the token.
write_token_marker() {
  require_effect restore
  local work_dir=$1 token=$2
  printf '%s\n' "${token}" > "${ROOT}${work_dir}/data/member/${TOKEN_MARKER}"
}

# Moves restored data from the given work directory to the data directory, then deletes the work directory.
place_restored_data() {
  require_effect restore
  local work_dir=$1 data_dir=${CONF[DATA_DIR]} wal_dir=${CONF[WAL_DIR]} wal_file
  chmod -R go= -- "${work_dir}/data"
  sync -f -- "${work_dir}/data"
  move_data "${work_dir}/data/member" "${data_dir}/member" || return 1
  if [[ -n ${wal_dir} ]]; then
    create_directory "${wal_dir}"
    chmod 0700 -- "${wal_dir}"
    # A separate WAL directory may be on another disk, so each file is copied first and then renamed atomically.
    for wal_file in "${data_dir}"/member/wal/*.wal; do
      cp -- "${wal_file}" "${wal_dir}/.restored"
      flush_paths "${wal_dir}/.restored"
      mv -fT -- "${wal_dir}/.restored" "${wal_dir}/${wal_file##*/}"
    done
    rm -rf -- "${data_dir}/member/wal"
  fi
  restore_selinux_labels "${data_dir}/member"
  remove_restore_work_dir "${work_dir}"
  sync -f -- "${data_dir}"
}
