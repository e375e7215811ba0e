# shellcheck shell=bash
# Writing of a snapshot file, which appears only when it is complete.

PARTIAL_SNAPSHOT=''        # The temporary file or directory of an unfinished snapshot. It is deleted on exit.
SAVED_SNAPSHOT_CHECKSUM='' # The SHA-256 of the snapshot that this run has saved.

# Saves a command's output as a snapshot. The file gets its final name only after its checksum has been verified.
# Arguments: the path of the new snapshot; the command and its arguments.
# Globals: PARTIAL_SNAPSHOT
# Returns: nonzero if the snapshot is incomplete or the path already exists.
write_snapshot() {
  local file=$1
  shift
  name_partial_snapshot "${file}"
  (
    # With noclobber, another user who can write to the directory cannot redirect the output through a symbolic link.
    set -o noclobber
    exec > "${PARTIAL_SNAPSHOT}" || exit 1
    # A default ACL on the directory overrides the umask.
    chmod o= /dev/fd/1 2> /dev/null || true
    "$@"
  ) || return 1
  publish_snapshot "${PARTIAL_SNAPSHOT}" "${file}"
}

# Saves a snapshot with etcdctl. The file gets its final name only after its checksum has been verified.
# Arguments: the path of the new snapshot.
# Globals: PARTIAL_SNAPSHOT
# Returns: 1 if the snapshot was not saved. A warning then gives etcdctl's reason.
write_snapshot_with_etcdctl() {
  local file=$1 log_file status=0
  name_partial_snapshot "${file}"
  # The container can write only to this new directory, so it cannot damage other snapshots.
  create_partial_snapshot_dir || return 1
  log_file=${PARTIAL_SNAPSHOT}/log
  if run_etcdctl none "${PARTIAL_SNAPSHOT}" "--command-timeout=${SNAPSHOT_TIMEOUT_SECONDS}s" \
    snapshot save "${PARTIAL_SNAPSHOT}/snapshot" > "${log_file}" 2>&1; then
    publish_snapshot "${PARTIAL_SNAPSHOT}/snapshot" "${file}" || status=1
  else
    warn "etcdctl could not save the snapshot: $(tail -n 1 -- "${log_file}" | head -c 300)" \
      "Trying etcd's HTTP gateway instead, which is slower."
    status=1
  fi
  remove_partial_snapshot
  return "${status}"
}

# Creates a private directory under the temporary name that name_partial_snapshot has chosen.
create_partial_snapshot_dir() {
  mkdir -m 700 -- "${PARTIAL_SNAPSHOT}" 2> /dev/null
}

# Chooses the temporary name for a snapshot, and arranges for it to be deleted on exit.
# Arguments: the path of the new snapshot.
# Globals: sets PARTIAL_SNAPSHOT.
name_partial_snapshot() {
  local file=$1
  PARTIAL_SNAPSHOT=${file%/*}/.${file##*/}.$$.$(machine_id)
  at_exit remove_partial_snapshot
}

# Verifies a temporary snapshot file, flushes it to disk, and gives it its final name.
# Arguments: the temporary file; the final path.
# Globals: sets SAVED_SNAPSHOT_CHECKSUM.
# Returns: nonzero if the snapshot is incomplete or the path already exists.
publish_snapshot() {
  local partial=$1 file=$2 checksum_fd status=0
  # The checksum of the whole file is computed at the same time as the one that etcd embeds.
  exec {checksum_fd}< <(openssl dgst -sha256 -r 2> /dev/null < "${partial}")
  is_snapshot_intact "${partial}" && flush_paths "${partial}" || status=1
  read -r SAVED_SNAPSHOT_CHECKSUM _ <&"${checksum_fd}" || status=1
  exec {checksum_fd}<&-
  ((status == 0)) || return 1
  mv -nT -- "${partial}" "${file}" || return 1
  # mv -n may report success without moving anything if the target exists.
  [[ ! -e ${partial} ]] || return 1
  flush_paths "${file%/*}/"
}

# Deletes the temporary file of this run's snapshot, if there is one.
remove_partial_snapshot() {
  if [[ -n ${PARTIAL_SNAPSHOT} ]]; then
    rm -rf -- "${PARTIAL_SNAPSHOT}"
  fi
}

# Prints the path, size and checksum of the snapshot that this run has saved.
# Arguments: its file.
report_snapshot() {
  local file=$1 size
  parse_number size "$(stat -c %s -- "${file}")" || true
  log_info "Snapshot: ${file} ($((size / 1024)) KiB)"
  log_info "SHA-256:  ${SAVED_SNAPSHOT_CHECKSUM}"
}
