# shellcheck shell=bash
# The records in the state directory that no journal covers, because they describe what is live.

# Writes a record. Exits on failure.
# Arguments:
#   The file; its content.
write_record() {
  require_effect records
  local file=$1 content=$2
  if ! write_state_file "${file}" "${content}"; then
    die "${EXIT_UNHEALTHY}" "cannot write to ${file%/*}" "Free up disk space, then run this command again."
  fi
}

# Deletes the record of a component's edit, so that no later run reverts it. Exits on failure.
discard_pending_edit() {
  require_effect records
  local component=$1 record
  record=$(print_pending_edit_path "${component}")
  if ! rm -f -- "${record}" || ! flush_paths "${record%/*}"; then
    die "${EXIT_UNHEALTHY}" "cannot remove ${record}" "Make its file system writable, then run this command again."
  fi
}

# Deletes the files that `apply-config` was about to write, after it has written all of them.
discard_attempted_files() {
  require_effect records
  rm -rf -- "${HOST_STATE_DIR:?}/${ATTEMPTED_DIR}"
}
