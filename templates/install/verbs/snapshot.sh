# shellcheck shell=bash
# The "snapshot" verb, which is installed as bundlegen-snapshot.

# Implements the "snapshot" verb: takes a manual snapshot, or a scheduled one with --scheduled.
do_snapshot() {
  require_target_host
  [[ -d ${HOST_STATE_DIR} ]] || refuse "no member of ${CONF[CLUSTER]} is installed on this host"
  if [[ ${SCHEDULED} == yes ]]; then
    take_lock
    take_scheduled_snapshot
  else
    take_snapshot "${SNAPSHOT_OUTPUT}"
  fi
}

# Takes a snapshot into the backup directory. Only after it succeeds, deletes the oldest ones beyond backup.keep.
take_scheduled_snapshot() {
  local file
  local -a snapshots=()
  if [[ -z ${CONF[BACKUP_DIR]} ]]; then
    die_usage "--scheduled requires a backup section in the specification"
  fi
  if has_missing_mount "${CONF[BACKUP_DIR]}"; then
    refuse "${MISSING_MOUNT} is not mounted" "$(print_missing_mount_hint)"
  fi
  create_snapshot_dir "${CONF[BACKUP_DIR]}" || refuse "cannot create the backup directory ${CONF[BACKUP_DIR]}"
  file=${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp)-scheduled.db
  take_snapshot "${file}"
  if is_backup_dir_shareable; then
    mark_snapshot_owner "${file}" || warn "cannot record the owner of ${file}"
  fi
  while IFS= read -r file; do
    if ! is_unmarked_foreign_snapshot "${file}"; then
      snapshots+=("${file}")
    fi
  done < <(list_scheduled_snapshots)
  while ((${#snapshots[@]} > CONF[BACKUP_KEEP])); do
    remove_old_snapshot "${snapshots[0]}"
    snapshots=("${snapshots[@]:1}")
  done
}
