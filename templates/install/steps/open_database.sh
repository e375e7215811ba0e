# shellcheck shell=bash
# The rescue of a database that exists only as long as etcd has it open, because its files were deleted or replaced.
#
# Whatever may stop or restart etcd calls keep_open_database first. The database is saved at once, so that a killed run
# cannot lose it. If etcd has written more by the time that it exits, the snapshot is replaced at the end of the run.

OPEN_DATABASE=''          # The path of this run's descriptor for the database. It keeps the file in existence.
OPEN_DATABASE_SNAPSHOT='' # The file in which this run has saved it.
OPEN_DATABASE_HOLDER=''   # The path of etcd's own descriptor.
OPEN_DATABASE_MARK=''     # The commit mark of the database before it was saved.

# Saves etcd's database as a snapshot if its files were deleted or replaced. Exits with EXIT_PREFLIGHT if that fails.
keep_open_database() {
  if has_unsaved_open_database; then
    save_open_database || exit "${EXIT_PREFLIGHT}"
  fi
}

# Tests whether the running etcd's data files were deleted or replaced, and this run has not saved its database yet.
has_unsaved_open_database() {
  [[ -z ${OPEN_DATABASE_SNAPSHOT} ]] && is_live_system && find_replaced_data_file > /dev/null \
    && find_open_database > /dev/null
}

# Saves the database that etcd has open. Unlike a snapshot of the running member, that needs no leader.
# Globals: sets the OPEN_DATABASE variables.
# Returns: 1, after printing an error, on failure.
save_open_database() {
  local descriptor size dir file
  local -a dirs
  warn "$(find_replaced_data_file) was deleted or replaced while etcd is running, so its database is saved first"
  OPEN_DATABASE_HOLDER=$(find_open_database) && exec {descriptor}< "${OPEN_DATABASE_HOLDER}" || return 1
  OPEN_DATABASE=/dev/fd/${descriptor}
  OPEN_DATABASE_MARK=$(print_database_commit_mark "${OPEN_DATABASE}")
  parse_number size "$(stat -L -c %s -- "${OPEN_DATABASE}")" || true
  mapfile -t dirs < <(list_rescue_dirs)
  for dir in "${dirs[@]}"; do
    if [[ ${dir} == "${CONF[BACKUP_DIR]}" ]] && is_backup_dir_shareable \
      && { is_path_blocked "${dir}" || [[ ! -d ${dir} ]]; }; then
      continue
    fi
    file=${dir}/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp)-rescued.db
    remove_stale_partial_snapshots "${dir}"
    # Other snapshots leave a reserve, but this may be the only copy of the data.
    if has_free_bytes "${dir}" "${size}" && create_snapshot_dir "${dir}" \
      && write_database_as_snapshot "${OPEN_DATABASE}" "${file}"; then
      OPEN_DATABASE_SNAPSHOT=${file}
      report_snapshot "${file}"
      at_exit update_open_database_snapshot
      return 0
    fi
  done
  log_error "etcd's database needs $((size / 1024 / 1024 + 1)) MiB, and could not be written to any of: ${dirs[*]}" \
    "Do not stop or restart etcd in any other way. Free up space there, and run the same command again."
  return 1
}

# Replaces the snapshot that save_open_database has written, if etcd has written more and then exited.
update_open_database_snapshot() {
  local file=${OPEN_DATABASE_SNAPSHOT}
  if [[ ${OPEN_DATABASE_HOLDER} -ef ${OPEN_DATABASE} ]] \
    || [[ $(print_database_commit_mark "${OPEN_DATABASE}") == "${OPEN_DATABASE_MARK}" ]]; then
    return 0
  fi
  if replace_snapshot_with_database "${OPEN_DATABASE}" "${file}"; then
    log_info "The snapshot of the deleted database now includes etcd's last writes."
    report_snapshot "${file}"
  else
    warn "${file} could not be updated, so it may lack etcd's last writes" \
      "Before you stop another member, run this on one that is serving: $(print_verb_command snapshot)"
  fi
}
