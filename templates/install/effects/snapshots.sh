# shellcheck shell=bash
# Creation and removal of a member's snapshots.

# Deletes the temporary snapshot files that killed runs left in the given directory.
# Only this machine's files are deleted, because several hosts may share the directory.
remove_stale_partial_snapshots() {
  require_effect snapshots
  local dir=$1 file this_machine pid
  this_machine=$(machine_id)
  for file in "${dir}"/.*.db.*."${this_machine}"; do
    pid=${file%."${this_machine}"}
    pid=${pid##*.}
    if is_number "${pid}" && [[ -e ${file} && ! -L ${file} && ! -d /proc/${pid} ]]; then
      rm -rf -- "${file}"
    fi
  done
}

# Creates the given snapshot directory and its parents. The directory is not journaled, so a rollback keeps it.
create_snapshot_dir() {
  require_effect snapshots
  local dir=$1
  mkdir -p -- "${dir}"
}

# Deletes the snapshots that earlier defragmentations have saved, so that they do not fill the disk.
# Arguments: the newest such snapshot, which is kept.
remove_earlier_defragmentation_snapshots() {
  require_effect snapshots
  local newest=$1 file
  for file in "${newest%/*}/${CONF[CLUSTER]}-${CONF[HOST]}-"*-before-defragmentation.db; do
    if [[ ${file} != "${newest}" && -f ${file} && ! -L ${file} ]]; then
      rm -f -- "${file}"
      log_effect "removed ${file}"
    fi
  done
}

# Records next to the given snapshot that it belongs to this member.
mark_snapshot_owner() {
  require_effect backups
  local file=$1
  (set -o noclobber && describe_snapshot_owner > "${file%/*}/.${file##*/}.owner") 2> /dev/null
}

# Deletes the given snapshot and the record of its owner. If the program of backup.afterSnapshot has replaced the file,
# for example with a compressed one, deletes the files that have its name and another extension instead.
# Returns: 1 if the file is not one of this host's scheduled snapshots.
remove_old_snapshot() {
  require_effect backups
  local snapshot=$1 file
  local -a files=("${snapshot}")
  if [[ ${snapshot} != "${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-"*-scheduled.db ]]; then
    log_refused_effect "remove ${snapshot}, which is not one of this host's scheduled snapshots"
    return 1
  fi
  if [[ ! -e ${snapshot} ]]; then
    files=("${snapshot%db}"*)
  fi
  for file in "${files[@]}"; do
    if [[ -f ${file} && ! -L ${file} ]]; then
      rm -f -- "${file}"
      log_effect "removed ${file}"
    fi
  done
  rm -f -- "${snapshot%/*}/.${snapshot##*/}.owner"
}

# Deletes the record of a snapshot's owner if nothing of the snapshot is left in its directory.
# Arguments: the snapshot.
forget_moved_snapshot() {
  require_effect backups
  local snapshot=$1
  if ! compgen -G "${snapshot%db}*" > /dev/null; then
    rm -f -- "${snapshot%/*}/.${snapshot##*/}.owner"
  fi
}

# Creates and removes a directory in the given one. Unlike a read, that also blocks on a frozen file system.
probe_snapshot_dir() {
  require_effect snapshots
  local probe
  probe=$1/.probe.db.$$.$(machine_id)
  mkdir -- "${probe}" && rmdir -- "${probe}"
}

IS_SNAPSHOT_OUTCOME_NOTED=no # Whether this process has called note_scheduled_snapshot_outcome.

# Records for the health check why this run has saved no snapshot, or deletes that record if there was no error. Only
# the first call counts, because the program of backup.afterSnapshot has a record of its own. Errors are ignored.
# Globals: sets IS_SNAPSHOT_OUTCOME_NOTED.
note_scheduled_snapshot_outcome() {
  require_effect snapshots
  local file=${HOST_STATE_DIR}/${FAILED_SNAPSHOT_RECORD} now
  [[ ${IS_SNAPSHOT_OUTCOME_NOTED} == no && -d ${HOST_STATE_DIR}/bundle ]] || return 0
  IS_SNAPSHOT_OUTCOME_NOTED=yes
  if [[ -z ${FIRST_ERROR} ]]; then
    rm -f -- "${file}" || true
  else
    get_epoch_seconds now
    sanitize_line "${FIRST_ERROR}"
    write_state_file "${file}" "${now} ${SANITIZED_LINE}"$'\n' || true
  fi
}
