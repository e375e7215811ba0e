# shellcheck shell=bash
# The state of a defragmentation of the local member.

# Tests whether the local etcd is writing the copy of its database (etcd server/storage/backend/backend.go, defrag).
is_defragmenting() {
  local pid
  for pid in $(list_etcd_pids); do
    if [[ $(list_open_files "${pid}") == */member/snap/db.tmp* ]]; then
      return 0
    fi
  done
  return 1
}

# Prints the path of the note that exists from the request for a defragmentation until etcd has confirmed it.
# It contains the output of print_database_file_identity.
print_defragmentation_note_path() {
  printf '%s.defragmentation' "$(print_failed_runs_path)"
}

# Prints the inode and the creation time of the database file, which a finished defragmentation has replaced.
print_database_file_identity() {
  stat -L -c '%i %W' -- "${CONF[DATA_DIR]}/member/snap/db" 2> /dev/null || true
}

# Tests whether etcd still has the database file that it was last asked to defragment, and has not confirmed that.
has_unfinished_defragmentation() {
  local note
  note=$(print_defragmentation_note_path)
  [[ -e ${note} && $(read_first_line "${note}") == "$(print_database_file_identity)" ]]
}
