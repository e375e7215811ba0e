# shellcheck shell=bash
# Creation and removal of snapshot files.

PARTIAL_SNAPSHOT='' # The temporary file of the snapshot that is being written. It is deleted on exit.

# Saves a command's output as a snapshot. The file gets its final name only after its checksum has been verified.
# Arguments: the path of the new snapshot; the command and its arguments.
# Globals: PARTIAL_SNAPSHOT
# Returns: nonzero if the snapshot is incomplete or the path already exists.
write_snapshot() {
  local file=$1
  shift
  PARTIAL_SNAPSHOT=${file%/*}/.${file##*/}.$$.$(machine_id)
  at_exit remove_partial_snapshot
  (
    # With noclobber, another user who can write to the directory cannot redirect the output through a symbolic link.
    set -o noclobber
    exec > "${PARTIAL_SNAPSHOT}" || exit 1
    # A default ACL on the directory overrides the umask.
    chmod o= /dev/fd/1 2> /dev/null || true
    "$@"
  ) || return 1
  is_snapshot_intact "${PARTIAL_SNAPSHOT}" || return 1
  sync -- "${PARTIAL_SNAPSHOT}" || return 1
  mv -nT -- "${PARTIAL_SNAPSHOT}" "${file}" || return 1
  # mv -n may report success without moving anything if the target exists.
  [[ ! -e ${PARTIAL_SNAPSHOT} ]] || return 1
  sync -- "${file%/*}/"
}

# Deletes the temporary file of this run's snapshot, if there is one.
remove_partial_snapshot() {
  if [[ -n ${PARTIAL_SNAPSHOT} ]]; then
    rm -f -- "${PARTIAL_SNAPSHOT}"
  fi
}

# Deletes the temporary snapshot files that killed runs left in the given directory.
# Only this machine's files are deleted, because several hosts may share the directory.
remove_stale_partial_snapshots() {
  local dir=$1 file this_machine pid
  this_machine=$(machine_id)
  for file in "${dir}"/.*.db.*."${this_machine}"; do
    pid=${file%."${this_machine}"}
    pid=${pid##*.}
    if is_number "${pid}" && [[ -f ${file} && ! -L ${file} && ! -d /proc/${pid} ]]; then
      rm -f -- "${file}"
    fi
  done
}

# Creates the given snapshot directory and its parents. The directory is not journaled, so a rollback keeps it.
create_snapshot_dir() {
  local dir=$1
  mkdir -p -- "${dir}"
}

# Deletes the given snapshot file.
# Returns: 1 if the file is not one of this host's scheduled snapshots.
remove_old_snapshot() {
  local file=$1
  if [[ ${file} != "${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-"*-scheduled.db ]]; then
    log_refused_effect "remove ${file}, which is not a scheduled snapshot of this host"
    return 1
  fi
  rm -f -- "${file}"
  log_effect "removed ${file}"
}
