# shellcheck shell=bash
# The rescue of a database that exists only as long as etcd has it open, because its files were deleted or replaced.

# Stops kubelet and etcd. If etcd's data files were deleted or replaced, also saves its database as a snapshot.
# Unlike a snapshot of the running member, that needs no leader, and includes the writes up to the stop.
stop_member_and_keep_data() {
  local path descriptor database_fd file size
  if ! path=$(find_replaced_data_file) || ! descriptor=$(find_open_database); then
    stop_member_processes
    return 0
  fi
  # This descriptor keeps the file in existence after etcd has exited.
  exec {database_fd}< "${descriptor}"
  parse_number size "$(stat -L -c %s -- "/dev/fd/${database_fd}")" || true
  warn "${path} was deleted or replaced while etcd is running, so its database will be saved as a snapshot"
  choose_snapshot_file '' file
  require_snapshot_space "${file%/*}/" _ "$((size / 1024))"
  stop_member_processes
  if ! write_snapshot "${file}" print_database_as_snapshot "/dev/fd/${database_fd}"; then
    fail "etcd is stopped, but its database could not be written to ${file}" \
      "Do not stop another member yet. First, run this on one that is serving: $(print_verb_command snapshot)"
  fi
  exec {database_fd}<&-
  report_snapshot "${file}"
}

# Prints a database file that no longer changes, followed by the checksum that makes it a snapshot.
# Arguments: the file.
print_database_as_snapshot() {
  local database=$1
  cat -- "${database}" && openssl dgst -sha256 -binary < "${database}"
}
