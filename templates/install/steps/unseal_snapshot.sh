# shellcheck shell=bash
# The unsealing of the snapshot to restore. `prepare` does it before the downtime, and otherwise the install does.

SNAPSHOT_SECRET='' # The secret of the sealed snapshot, once an unlock code has opened it.

readonly PLAIN_SNAPSHOT_HINT="Alternatively, put the plain snapshot next to the bundle, with a name that ends in .db.
It contains every Kubernetes Secret, so delete it from the drive afterward."

# Replaces a sealed SNAPSHOT_FILE with a verified plain copy that ends with this run. Exits if that fails.
# Globals: may set SNAPSHOT_FILE.
unseal_snapshot() {
  local checksum problem copy=${HOST_STATE_DIR}/${TEMPORARY_SNAPSHOT_NAME}
  [[ -n ${SEALED_SNAPSHOT_FILE} && ${SNAPSHOT_FILE} == "${SEALED_SNAPSHOT_FILE}" ]] || return 0
  # A copy that is still there is damaged, or belongs to another restore.
  remove_unsealed_snapshot "${PREPARED_SNAPSHOT_NAME}"
  require_space_to_unseal
  obtain_snapshot_secret
  log_info "Unsealing the snapshot ..."
  if ! write_unsealed_snapshot "${SNAPSHOT_SECRET}" checksum; then
    problem="the sealed snapshot cannot be copied to ${HOST_STATE_DIR}"$'\n'"Check the drive and that disk."
    problem+=$'\n'${PLAIN_SNAPSHOT_HINT}
  elif [[ ${checksum} != "${SNAPSHOT_CHECKSUM}" ]]; then
    refuse_damaged_sealed_snapshot
  else
    problem=$(describe_unusable_snapshot "${copy}" 'the snapshot')
  fi
  if [[ -n ${problem} ]]; then
    PROBLEM_CODE=snapshot refuse "snapshot: ${problem%%$'\n'*}" "${problem#*$'\n'}"
  fi
  SNAPSHOT_FILE=${copy}
}

# Opens the header of the sealed snapshot with the unlock code. Exits if that fails.
# Globals: sets SNAPSHOT_SECRET.
obtain_snapshot_secret() {
  # The code that has opened the bundle's keys is also that of its snapshot.
  if [[ -n ${ACCEPTED_UNLOCK_CODE} ]] && ! try_known_unlock_codes open_sealed_snapshot; then
    refuse_damaged_sealed_snapshot
  fi
  with_unlock_code open_sealed_snapshot "the snapshot is sealed" "${PLAIN_SNAPSHOT_HINT}"
}

# Reports that the sealed snapshot is not the file that the build wrote, and exits.
refuse_damaged_sealed_snapshot() {
  PROBLEM_CODE=snapshot refuse "snapshot: the sealed snapshot is damaged or incomplete" \
    "Copy ${SEALED_SNAPSHOT_NAME} again." "${PLAIN_SNAPSHOT_HINT}"
}

# Asks for the unlock code if the restore will need it, so that a missing one shows before the downtime.
require_code_for_restore() {
  local -a plain_files
  unseal_keys
  find_sealed_snapshot
  list_snapshot_candidates plain_files
  if [[ -n ${SEALED_SNAPSHOT_FILE} ]] && ((${#plain_files[@]} == 0)); then
    obtain_snapshot_secret
  fi
}

# Tries to open the sealed snapshot, as an opener for with_unlock_code.
# Arguments: the passphrase.
# Globals: sets SNAPSHOT_SECRET.
open_sealed_snapshot() {
  local passphrase=$1
  SNAPSHOT_SECRET=$(print_snapshot_secret "${passphrase}")
}

# Exits unless the plain copy leaves room for the member that may still run, and for the restore itself.
require_space_to_unseal() {
  local state_dir data_dir bytes copies=1 shortage
  find_nearest_existing_dir "${HOST_STATE_DIR}" state_dir
  find_nearest_existing_dir "${CONF[DATA_DIR]}" data_dir
  if [[ $(stat -c %d -- "${state_dir}") == "$(stat -c %d -- "${data_dir}")" ]]; then
    copies=2
  fi
  parse_number bytes "$(stat -L -c %s -- "${SEALED_SNAPSHOT_FILE}")" || true
  shortage=$(describe_space_shortage "${state_dir}" "$((copies * bytes / 1024 + SNAPSHOT_RESERVE_KIB))")
  if [[ -n ${shortage} ]]; then
    PROBLEM_CODE=snapshot refuse "snapshot: unsealing and restoring it needs ${shortage}" "Free up space there." \
      "${PLAIN_SNAPSHOT_HINT}"
  fi
}

# Deletes the prepared copy if this rollback or uninstall has undone a change, or has called the restore off.
remove_spent_snapshot() {
  if ((${#ROLLED_BACK_CHANGES[@]} > 0)) \
    || [[ ${RUN_EXIT_STATUS} == 0 && -z ${ROLLBACK_TARGET} && (${VERB} == uninstall || ${TASK} == restore) ]]; then
    remove_unsealed_snapshot "${PREPARED_SNAPSHOT_NAME}"
  fi
}
