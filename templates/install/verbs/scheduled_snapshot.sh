# shellcheck shell=bash
# The scheduled snapshot, which bundlegen-snapshot.timer takes with `snapshot --scheduled`.

readonly CURRENT_DATA_ATTEMPTS=5 # How often to ask the member for a read, because an election fails one.

# Takes a snapshot into the backup directory.
take_scheduled_snapshot() {
  local EFFECT_ROW=scheduled-snapshot
  require_target_host
  [[ -d ${HOST_STATE_DIR} ]] || refuse "no member of ${CONF[CLUSTER]} is installed on this host"
  if [[ -z ${CONF[BACKUP_DIR]} ]]; then
    die_usage "--scheduled requires a backup section in the specification"
  fi
  run_snapshot_job "${CONF[BACKUP_DIR]}" "${CONF[AFTER_SNAPSHOT_SECONDS]}" save_scheduled_snapshot
}

# Saves a current snapshot, unless a bundle or maintenance is running. Only after that succeeds, deletes the oldest ones
# beyond backup.keep, and copies it away.
save_scheduled_snapshot() {
  local file
  at_exit note_scheduled_snapshot_outcome
  # A snapshot changes nothing that the lock protects, and a slow share must not keep bundles waiting.
  take_lock
  release_lock
  if has_missing_mount "${CONF[BACKUP_DIR]}"; then
    refuse "${MISSING_MOUNT} is not mounted" "$(print_missing_mount_hint)"
  fi
  create_snapshot_dir "${CONF[BACKUP_DIR]}" || refuse "cannot create the backup directory ${CONF[BACKUP_DIR]}"
  require_current_data
  make_room_for_snapshot
  file=${CONF[BACKUP_DIR]}/${CONF[CLUSTER]}-${CONF[HOST]}-$(timestamp)-scheduled.db
  take_snapshot "${file}"
  note_scheduled_snapshot_outcome
  if is_backup_dir_shareable; then
    mark_snapshot_owner "${file}" || warn "cannot record the owner of ${file}"
  fi
  remove_surplus_snapshots
  if [[ -n ${CONF[AFTER_SNAPSHOT]} ]]; then
    copy_snapshot_away "${file}"
  fi
}

# Exits with EXIT_UNHEALTHY unless the local member proves that it has every acknowledged write. Knowing a leader is no
# proof, because a member can lag far behind it.
require_current_data() {
  local attempt
  for ((attempt = 1; attempt <= CURRENT_DATA_ATTEMPTS; attempt++)); do
    if ((attempt > 1)); then
      sleep 2
    fi
    if has_current_data "${CONF[ADDRESS]}"; then
      return 0
    fi
    # With authentication, the gateway refuses every request, but etcdctl works.
    if is_authentication_refusal && run_etcdctl none '' get health > /dev/null 2>&1; then
      return 0
    fi
  done
  die "${EXIT_UNHEALTHY}" "this member does not answer a read, so its data may be stale and no snapshot was taken" \
    "To find the cause, run: ${SUDO}${CONF[HEALTH_COMMAND]} --cluster" \
    "To save its data anyway, outside the backups, run: $(print_snapshot_command '')"
}

# Prints the scheduled snapshots that this machine may delete, one per line, oldest first.
list_own_snapshots() {
  local file
  while IFS= read -r file; do
    if ! is_unmarked_foreign_snapshot "${file}"; then
      printf '%s\n' "${file}"
    fi
  done < <(list_scheduled_snapshots)
}

# Deletes the oldest scheduled snapshots on a file system that etcd or kubelet needs, to reach the first of these goals
# that it can: a new snapshot fits above all of kubelet's thresholds, a new snapshot fits, or the reserve is restored.
# If it can reach none, it deletes nothing. The newest intact snapshot is always kept.
make_room_for_snapshot() {
  local dir=${CONF[BACKUP_DIR]} size_kib full_reserve_kib reserve_kib free_kib shortage_kib snapshot_kib file last_good
  local -a snapshots selection
  is_on_essential_file_system "${dir}" || is_on_kubelet_file_system "${dir}" || return 0
  remove_stale_partial_snapshots "${dir}"
  parse_number size_kib "$(print_snapshot_kib)" || return 0
  parse_number free_kib "$(print_available_kib "${dir}")" || return 0
  parse_number full_reserve_kib "$(print_scheduled_reserve_kib "${dir}" "${size_kib}")" || return 0
  ((free_kib <= full_reserve_kib + size_kib)) || return 0
  parse_number reserve_kib "$(print_scheduled_reserve_kib "${dir}" "${size_kib}" "${free_kib}")" || return 0
  mapfile -t snapshots < <(list_own_snapshots)
  last_good=$(find_newest_intact_snapshot "${snapshots[@]}") || last_good=''
  for shortage_kib in "$((full_reserve_kib + size_kib + 1 - free_kib))" "$((reserve_kib + size_kib + 1 - free_kib))" \
    "$((reserve_kib - free_kib))"; do
    selection=()
    for file in "${snapshots[@]}"; do
      if ((shortage_kib > 0)) && [[ ${file} != "${last_good}" && ${file} != "${snapshots[-1]}" ]]; then
        parse_number snapshot_kib "$(print_stored_snapshot_kib "${file}")" || true
        shortage_kib=$((shortage_kib - snapshot_kib))
        selection+=("${file}")
      fi
    done
    if ((shortage_kib <= 0)); then
      for file in "${selection[@]}"; do
        warn "space is short in ${dir}, so ${file##*/} is given up early"
        remove_old_snapshot "${file}"
      done
      return 0
    fi
  done
}

# Deletes the oldest scheduled snapshots of this machine beyond backup.keep.
remove_surplus_snapshots() {
  local -a snapshots
  mapfile -t snapshots < <(list_own_snapshots)
  while ((${#snapshots[@]} > CONF[BACKUP_KEEP])); do
    remove_old_snapshot "${snapshots[0]}"
    snapshots=("${snapshots[@]:1}")
  done
}

# Runs the program of backup.afterSnapshot on the snapshot that was just saved. Exits with EXIT_FAILED if that fails.
# Arguments: the snapshot.
copy_snapshot_away() {
  local file=$1 state='the snapshot was kept'
  log_info "Running ${CONF[AFTER_SNAPSHOT]} ..."
  if ! run_after_snapshot_program "${file}" "${SAVED_SNAPSHOT_CHECKSUM}"; then
    [[ -f ${file} ]] || state="it has removed ${file}"
    fail "${CONF[AFTER_SNAPSHOT]} ${AFTER_SNAPSHOT_ERROR}; ${state}" \
      "$(print_after_snapshot_hint "${AFTER_SNAPSHOT_ERROR}")" "$(print_snapshot_retry_hint)"
  fi
  forget_moved_snapshot "${file}"
}
