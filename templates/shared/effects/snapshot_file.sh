# shellcheck shell=bash
# Writing of a snapshot file, which appears only when it is complete.

PARTIAL_SNAPSHOT=''        # The temporary file or directory of an unfinished snapshot. It is deleted on exit.
SAVED_SNAPSHOT_CHECKSUM='' # The SHA-256 of the snapshot that this run has saved.

# Saves a command's output as a snapshot. The file gets its final name only after its checksum has been verified.
# Arguments: the path of the new snapshot; the command and its arguments.
# Globals: PARTIAL_SNAPSHOT
# Returns: nonzero if the snapshot is incomplete or the path already exists.
write_snapshot() {
  require_effect snapshots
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

# Saves a snapshot with etcdctl, and computes its checksums while it is written. The file gets its final name only after
# the embedded checksum has been verified.
# Arguments: the path of the new snapshot.
# Globals: PARTIAL_SNAPSHOT, SAVED_SNAPSHOT_CHECKSUM
# Returns: 1 if the snapshot was not saved. A warning then gives etcdctl's reason.
write_snapshot_with_etcdctl() {
  require_effect snapshots
  local file=$1 partial log_file part_fd pages_fd whole_fd pages_checksum='' status=0
  name_partial_snapshot "${file}"
  # The container can write only to this new directory, so it cannot damage other snapshots.
  create_partial_snapshot_dir || return 1
  partial=${PARTIAL_SNAPSHOT}/snapshot log_file=${PARTIAL_SNAPSHOT}/log
  # etcdctl writes to this file, and renames it when it is complete (etcd client/v3/snapshot/v3_snapshot.go).
  exec {part_fd}> "${partial}.part" || return 1
  exec {pages_fd}< <(hash_growing_file "/dev/fd/${part_fd}" 32 "${partial}.part" 2> /dev/null 9>&-)
  exec {whole_fd}< <(hash_growing_file "/dev/fd/${part_fd}" 0 "${partial}.part" 2> /dev/null 9>&-)
  run_etcdctl none "${PARTIAL_SNAPSHOT}" "--command-timeout=${SNAPSHOT_TIMEOUT_SECONDS}s" \
    snapshot save "${partial}" > "${log_file}" 2>&1 || status=1
  rm -f -- "${partial}.part"
  read -r -u "${pages_fd}" pages_checksum && read -r -u "${whole_fd}" SAVED_SNAPSHOT_CHECKSUM || pages_checksum=unknown
  exec {part_fd}>&- {pages_fd}<&- {whole_fd}<&-
  if ((status != 0)); then
    warn "etcdctl could not save the snapshot: $(tail -n 1 -- "${log_file}" | head -c 300)" \
      "Trying etcd's HTTP gateway instead, which is slower."
  elif has_snapshot_size "${partial}" && [[ ${pages_checksum} == "$(print_embedded_checksum "${partial}")" ]]; then
    flush_paths "${partial}" && rename_snapshot "${partial}" "${file}" || status=1
  else
    # This etcdctl may have written to another file than the one that was followed.
    publish_snapshot "${partial}" "${file}" || status=1
  fi
  remove_partial_snapshot
  return "${status}"
}

# Creates a private directory under the temporary name that name_partial_snapshot has chosen.
create_partial_snapshot_dir() {
  require_effect snapshots
  mkdir -- "${PARTIAL_SNAPSHOT}" 2> /dev/null || return 1
  # A default ACL overrides the umask. A share with fixed modes refuses chmod, and decides about access by itself.
  chmod 0700 -- "${PARTIAL_SNAPSHOT}" 2> /dev/null || true
}

# Chooses the temporary name for a snapshot, and arranges for it to be deleted on exit.
# Arguments: the path of the new snapshot.
# Globals: sets PARTIAL_SNAPSHOT.
name_partial_snapshot() {
  require_effect snapshots
  local file=$1
  PARTIAL_SNAPSHOT=${file%/*}/.${file##*/}.$$.$(machine_id)
  at_exit remove_partial_snapshot
}

# Verifies a temporary snapshot file, flushes it to disk, and gives it its final name.
# Arguments: the temporary file; the final path.
# Globals: sets SAVED_SNAPSHOT_CHECKSUM.
# Returns: nonzero if the snapshot is incomplete or the path already exists.
publish_snapshot() {
  require_effect snapshots
  local partial=$1 file=$2 checksum_fd status=0
  # The checksum of the whole file is computed at the same time as the one that etcd embeds.
  exec {checksum_fd}< <(openssl dgst -sha256 -r 2> /dev/null < "${partial}")
  is_snapshot_intact "${partial}" && flush_paths "${partial}" || status=1
  read -r SAVED_SNAPSHOT_CHECKSUM _ <&"${checksum_fd}" || status=1
  exec {checksum_fd}<&-
  ((status == 0)) && rename_snapshot "${partial}" "${file}"
}

# Gives a verified and flushed snapshot its final name.
# Arguments: the temporary file; the final path.
# Returns: nonzero if the path already exists.
rename_snapshot() {
  require_effect snapshots
  local partial=$1 file=$2
  mv -nT -- "${partial}" "${file}" || return 1
  # mv -n may report success without moving anything if the target exists.
  [[ ! -e ${partial} ]] || return 1
  flush_paths "${file%/*}/"
}

# Deletes the temporary file of this run's snapshot, if there is one.
remove_partial_snapshot() {
  require_effect snapshots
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
