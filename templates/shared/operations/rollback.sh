# shellcheck shell=bash
# The part of a rollback that members and control planes share, and the resumption of one that was interrupted.
#
# All lists of journal directories are ordered newest first.

ROLLED_BACK_CHANGES=() # The changes that this run rolls back. The receipt lists them.
ALL_JOURNALS=()        # The directories of all journals on this host.
PENDING_JOURNALS=()    # The directories of the journals whose rollback was interrupted.
PENDING_VERB=none      # The verb that was interrupted: rollback or uninstall.
ROLLBACK_TARGET=''     # --to: the newest change to keep.
ASSUME_YES=no          # --yes: do not ask for confirmation.

# Asks on the terminal whether to do what the verb does, and exits with EXIT_USAGE unless the answer is "yes".
ask_for_confirmation() {
  local answer='' action
  case ${VERB} in
    stop) action='stop etcd on' ;;
    rollback) action='roll back' ;;
    *) action='stop etcd and uninstall' ;;
  esac
  printf 'Type yes to %s %s: ' "${action}" "${CONF[HOST]}" > /dev/tty
  IFS= read -r answer < /dev/tty || true
  [[ ${answer} == yes ]] || die "${EXIT_USAGE}" "the ${VERB} was not confirmed; nothing was changed"
}

# Tests whether an earlier rollback or uninstall was interrupted.
# Globals: ALL_JOURNALS, PENDING_JOURNALS, PENDING_VERB
find_pending_rollback() {
  local dir verb
  local -a newer_dirs=()
  PENDING_JOURNALS=()
  PENDING_VERB=rollback
  mapfile -t ALL_JOURNALS < <(list_undoable_journals)
  for dir in "${ALL_JOURNALS[@]}"; do
    newer_dirs+=("${dir}")
    verb=$(read_journal_entry "${dir}" undo) || continue
    # The oldest journal is marked first, and its mark also stands for all newer ones.
    PENDING_JOURNALS=("${newer_dirs[@]}")
    if [[ ${verb} == uninstall ]]; then
      PENDING_VERB=uninstall
    fi
  done
  if [[ ${PENDING_VERB} == uninstall ]]; then
    PENDING_JOURNALS=("${ALL_JOURNALS[@]}")
  fi
  ((${#PENDING_JOURNALS[@]} > 0))
}

# Completes the interrupted rollback or uninstall that find_pending_rollback has found.
# It continues with the original verb, because an uninstall keeps some members in the cluster that a rollback removes.
# Globals: VERB
finish_pending_rollback() {
  local outcome=rolled-back
  VERB=${PENDING_VERB}
  log_info "An earlier ${VERB} was interrupted; finishing it first."
  if [[ ${VERB} == uninstall ]]; then
    outcome=uninstalled
  elif has_left_cluster "${PENDING_JOURNALS[-1]}" && ! has_journal_entry "${PENDING_JOURNALS[-1]}" joins; then
    # The member was being removed. The bundle that removes it writes the receipt when it continues.
    outcome=''
  fi
  run_rollback "${outcome}" '' "${PENDING_JOURNALS[@]}"
}

# Rolls back journals, waits for etcd, and writes a receipt. Exits with EXIT_FAILED if the rollback is incomplete.
# Arguments: the outcome for the receipt, or an empty string for no receipt; the message to print if there are no
#   journals; the directories of the journals.
# Globals: ROLLED_BACK_CHANGES, ROLLBACK_HEALTH_ERROR
run_rollback() {
  local EFFECT_ROW=rollback
  local outcome=$1 nothing_to_do_message=$2 exit_code=0
  shift 2
  if (($# == 0)); then
    remove_empty_state
    log_info "${nothing_to_do_message}"
    return 0
  fi
  require_intact_journals "$@"
  require_allowed_rollback_paths
  require_writable_rollback_paths
  keep_open_database
  # When only repairs are rolled back, their change remains installed.
  if [[ ${outcome} != repair-undone ]]; then
    ROLLED_BACK_CHANGES=("${JOURNALED_CHANGES[@]}")
  fi
  record_checksums_before "${!ORIGINAL_FILES[@]}"
  trap '' HUP INT TERM
  mark_rollback_started "$@"
  if ! roll_back_and_discard_journals "$@"; then
    # The verb is "install" when the bundle removes this host's member, which uninstalls it.
    write_receipt "${EXIT_FAILED}" "${VERB/#install/uninstall}-incomplete"
    if is_installed_copy && [[ ! -e ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
      fail "the rollback is incomplete, and has removed the installer" \
        "Fix the errors above, then run: $(print_bundle_command "${VERB}")"
    fi
    fail "the rollback is incomplete" "Fix the errors above, then run this command again."
  fi
  choose_installed_command
  wait_for_etcd_after_rollback
  if [[ -n ${ROLLBACK_HEALTH_ERROR} ]]; then
    exit_code=${EXIT_UNHEALTHY}
  fi
  if [[ -n ${outcome} ]]; then
    write_receipt "${exit_code}" "${outcome}"
  fi
  remove_empty_state
  if has_discarded_file "${HOST_STATE_DIR}/bundle/MANIFEST"; then
    log_info "The CA key stays deleted. Only the store on the workstation has it."
  fi
  if ((exit_code == 0)); then
    log_info "Done: the changes were undone on this host."
  fi
  report_kept_host_keys
}

# Exits if the rollback would put an expired certificate back. A run that was interrupted can always
# be rolled back, because another bundle needs that. Call load_rollback_state first.
# Arguments: the path of the certificate.
require_valid_previous_certificate() {
  local path=$1 previous=${ORIGINAL_FILES[$1]-}
  if [[ -f ${previous} ]] && ! has_unfinished_rollback && ! has_interrupted_transaction \
    && ! openssl x509 -noout -checkend 0 -in "${previous}" &> /dev/null; then
    refuse "the previous ${path} has expired, so the rollback would cut this host off from etcd" \
      "To undo a setting, edit the specification and build the next change, which keeps valid certificates."
  fi
}

# Exits if the rollback would change a file outside the allowed destinations. Call load_rollback_state first.
require_allowed_rollback_paths() {
  local path
  for path in "${!ORIGINAL_FILES[@]}"; do
    if ! is_allowed_rollback_path "${path}"; then
      refuse "a journal names ${path}, which this installer is not allowed to change" \
        "If a later release has installed that file, run: ${INSTALLED_COMMAND} ${VERB/#install/uninstall}" \
        "Otherwise, restore the journals in ${HOST_STATE_DIR} from a backup."
    fi
  done
}

# Exits if the rollback could not put back one of its files. It would then leave, for example, the previous certificate
# with the new key. Call load_rollback_state first.
require_writable_rollback_paths() {
  local path file original
  local -a blocked=()
  for path in "${!ORIGINAL_FILES[@]}"; do
    file=${ROOT}${path} original=${ORIGINAL_FILES[${path}]}
    if [[ (-f ${file} && ! -L ${file} && ! -w ${file}) || (-d ${file%/*} && ! -w ${file%/*}) ]] \
      && [[ -e ${file} || ${original} != absent ]] && ! is_same_file "${file}" "${original}"; then
      blocked+=("${path}")
    fi
  done
  if ((${#blocked[@]} > 0)); then
    refuse "the rollback must change these files, but they or their directories are not writable: ${blocked[*]}" \
      "Look for a read-only mount (findmnt) or an immutable attribute (lsattr). Then run this command again."
  fi
}

# Saves manually edited files, then adds an "undo" entry to the given journals, oldest first. Exits on failure.
# If this run is interrupted, the entry makes the next run finish the rollback first.
mark_rollback_started() {
  local dir entry=undo
  local -a unmarked_dirs=()
  for dir in "$@"; do
    if ! has_journal_entry "${dir}" undo; then
      unmarked_dirs=("${dir}" "${unmarked_dirs[@]}")
    fi
  done
  # The files of an interrupted install cannot be told apart from manual edits.
  if ((${#unmarked_dirs[@]} > 0)) && ! has_interrupted_transaction; then
    save_edited_files
  fi
  if [[ ${VERB} == uninstall ]]; then
    entry='undo uninstall'
  fi
  for dir in "${unmarked_dirs[@]}"; do
    if ! truncate_torn_journal_line "${dir}" || ! write_journal "${dir}" "${entry}"; then
      exit "${EXIT_FAILED}"
    fi
  done
}

# Saves a copy of each manually edited file that the rollback will replace or delete. Exits on failure.
save_edited_files() {
  local path
  for path in "${!ORIGINAL_FILES[@]}"; do
    [[ -f ${ROOT}${path} && ! -L ${ROOT}${path} && ${path} != "${CONF[STATE_DIR]}"/* ]] || continue
    if is_managed_file "${path}" || is_same_file "${ROOT}${path}" "${ORIGINAL_FILES[${path}]}"; then
      continue
    fi
    if [[ ${path} == "${POD_MANIFEST}" ]] && is_managed_manifest; then
      continue
    fi
    save_edited_copy "${ROOT}${path}" "${path}" || exit "${EXIT_FAILED}"
  done
}

# Rolls back the journals in the given directories, and deletes them if that succeeds.
# Returns: 1 if a step fails.
roll_back_and_discard_journals() {
  local EFFECT_ROW=rollback
  local dir fields
  local -a remaining_dirs=()
  for dir in "$@"; do
    remaining_dirs+=("${dir}")
    # An earlier run rolled back all journals up to this one, and was killed while it was deleting them.
    if fields=$(read_journal_entry "${dir}" undone) && [[ -z ${fields} ]]; then
      discard_journals "${remaining_dirs[@]}" || return 1
      remaining_dirs=()
    fi
  done
  ((${#remaining_dirs[@]} > 0)) || return 0
  roll_back_journals "${remaining_dirs[@]}" || return 1
  # Journals are deleted one at a time. Rolling back an older one again without the newer ones could restore the wrong
  # state, so the oldest is marked as done first.
  if ((${#remaining_dirs[@]} > 1)); then
    write_journal "${remaining_dirs[-1]}" undone || return 1
  fi
  discard_journals "${remaining_dirs[@]}"
}
