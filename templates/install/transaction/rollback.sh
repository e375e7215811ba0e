# shellcheck shell=bash
# The "rollback" and "uninstall" verbs, and the resumption of one that was interrupted.
#
# All lists of journal directories are ordered newest first.

ROLLED_BACK_CHANGES=() # The changes that this run rolls back. The receipt lists them.
ALL_JOURNALS=()        # The directories of all journals on this host.
PENDING_JOURNALS=()    # The directories of the journals whose rollback was interrupted.
PENDING_VERB=none      # The verb that was interrupted: rollback or uninstall.
ROLLBACK_TARGET=''     # --to: the newest change to keep.
ASSUME_YES=no          # --yes: do not ask for confirmation.

# Implements the "rollback" verb: finishes an interrupted rollback, or else rolls back the newest change or all changes
# after --to. Exits with EXIT_UNHEALTHY if etcd is not healthy afterward.
do_rollback() {
  local outcome=rolled-back
  local -a journals=()
  take_lock
  require_matching_installation
  if find_pending_rollback; then
    if [[ ${PENDING_VERB} != uninstall ]]; then
      require_safe_rollback "${PENDING_JOURNALS[@]}"
    fi
    finish_pending_rollback
  else
    if [[ -n ${ROLLBACK_TARGET} ]]; then
      select_journals_after_target journals "${ALL_JOURNALS[@]}"
      confirm_rollback "${journals[@]}"
    else
      select_journals_of_newest_change journals outcome "${ALL_JOURNALS[@]}"
    fi
    require_safe_rollback "${journals[@]}"
    run_rollback "${outcome}" "Nothing to roll back: this bundle has made no changes on this host." "${journals[@]}"
  fi
  [[ -z ${ROLLBACK_HEALTH_ERROR} ]] || exit "${EXIT_UNHEALTHY}"
}

# Implements the "uninstall" verb: rolls back every change on this host.
# Exits with EXIT_UNHEALTHY if an etcd from before bundlegen should run again but is not healthy.
do_uninstall() {
  take_lock
  require_matching_installation
  find_pending_rollback || true
  # An interrupted uninstall has passed the checks already, unless --no-etcd is being added now.
  if [[ ${PENDING_VERB} != uninstall || ${NO_ETCD} == yes ]]; then
    require_safe_uninstall "${ALL_JOURNALS[@]}"
  fi
  run_rollback uninstalled "Nothing to uninstall: bundlegen has made no changes on this host." "${ALL_JOURNALS[@]}"
  [[ -z ${ROLLBACK_HEALTH_ERROR} ]] || exit "${EXIT_UNHEALTHY}"
}

# Tests whether a journal's "begin" entry belongs to a given change.
# Arguments: the entry; the name of the change.
is_header_of_change() {
  local header=$1 change=$2 journaled_change
  read -r _ _ _ journaled_change <<< "${header}"
  # Release 0.1 had only one change and did not record its name.
  [[ ${journaled_change:-create} == "${change}" ]]
}

# Selects the journals of the newest change, if this bundle made it. The installer's copy on the host accepts any.
# Exits if this bundle's change has been followed by a newer one.
# Arguments: the name of the array that receives the selection; the name of a variable that is set to "repair-undone" if
#   only repairs by repeated runs are selected; the directories of all journals.
select_journals_of_newest_change() {
  local -n selection=$1
  local outcome_variable=$2 dir newest_digest header
  shift 2
  (($# > 0)) || return 0
  read_journal_header "$1" newest_digest
  if is_journal_of_this_bundle "$1" || is_installed_copy; then
    for dir in "$@"; do
      header=$(read_journal_entry "${dir}" begin) || return 0
      if [[ ${header} != *" ${newest_digest} "* ]]; then
        # The change stays installed if the host ran it before, from a bundle that another version of bundlegen built.
        if is_header_of_change "${header}" "${CHANGE}"; then
          printf -v "${outcome_variable}" '%s' repair-undone
          log_info "This undoes only the rerun of ${CHANGE}. The change was first installed by a different bundle."
          log_info "Then, to roll back ${CHANGE} itself, run: ${INSTALLED_COMMAND} rollback"
        fi
        return 0
      fi
      # Rolling back a run that only repaired files must not also move data or change the membership.
      if ((${#selection[@]} > 0)) && grep -qE '^(data|emptydata|member|aside|joins|moved) ' -- "${dir}/journal"; then
        printf -v "${outcome_variable}" '%s' repair-undone
        log_info "This undoes only the repairs made when you reran ${CHANGE}. The change itself stays installed."
        log_info "Then, to roll back ${CHANGE} itself, run the same command again."
        return 0
      fi
      selection+=("${dir}")
    done
    return 0
  fi
  for dir in "${@:2}"; do
    if is_journal_of_this_bundle "${dir}"; then
      refuse "a newer change, ${CHANGE}, was installed after this bundle" \
        "Roll back the newer changes first: ${INSTALLED_COMMAND} rollback --to ${CONF[CHANGE]}"
    fi
  done
  log_info "The newest change on this host is ${CHANGE}. To roll it back, run: ${INSTALLED_COMMAND} rollback"
  log_info "To roll back all changes, run: ${INSTALLED_COMMAND} uninstall"
}

# Selects the journals that are newer than the change given with --to.
# Exits with status 0 if there are none, and with EXIT_USAGE if that change was never installed here.
# Arguments: the name of the array that receives the selection; the directories of all journals.
select_journals_after_target() {
  local -n newer_journals=$1
  local dir
  shift
  for dir in "$@"; do
    read_journal_header "${dir}"
    if [[ ${CHANGE} != "${ROLLBACK_TARGET}" ]]; then
      newer_journals+=("${dir}")
    elif ((${#newer_journals[@]} > 0)); then
      return 0
    else
      log_info "${ROLLBACK_TARGET} is already the newest change on this host; nothing was changed."
      exit 0
    fi
  done
  load_rollback_state "$@"
  die "${EXIT_USAGE}" "${ROLLBACK_TARGET} is not installed on this host; nothing was changed" \
    "Installed changes: ${JOURNALED_CHANGES[*]:-none}"
}

# Prints the consequences of rolling back the given journals, and asks for confirmation unless --yes was given.
# Exits with EXIT_USAGE if the rollback is not confirmed.
confirm_rollback() {
  (($# > 0)) || return 0
  load_rollback_state "$@"
  log_info "This returns the host to its state after ${ROLLBACK_TARGET} by rolling back: ${JOURNALED_CHANGES[*]}."
  prepare_rollback_wait "$@"
  if [[ ${EXPECTED_RESTART} != no ]]; then
    log_info "  etcd will be restarted"
  fi
  if [[ ${UNITS_TOUCHED} == yes ]]; then
    log_info "  kubelet will be restarted"
  fi
  log_info "  data written by clients will be kept, and manually edited files will be backed up"
  if [[ ${ASSUME_YES} == yes ]]; then
    return 0
  fi
  if [[ ! -t 0 ]]; then
    die "${EXIT_USAGE}" "cannot ask for confirmation without a terminal; nothing was changed" \
      "Run the same command again with --yes."
  fi
  ask_for_confirmation
}

# Asks on the terminal whether to continue, and exits with EXIT_USAGE unless the answer is "yes".
ask_for_confirmation() {
  local answer=''
  printf 'Type yes to continue: ' > /dev/tty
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
  local outcome=$1 nothing_to_do_message=$2 exit_code=0
  shift 2
  if (($# == 0)); then
    remove_empty_state
    log_info "${nothing_to_do_message}"
    return 0
  fi
  require_intact_journals "$@"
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
    fail "the rollback is incomplete" "Fix the errors above, then run this command again."
  fi
  wait_for_etcd_after_rollback
  if [[ -n ${ROLLBACK_HEALTH_ERROR} ]]; then
    exit_code=${EXIT_UNHEALTHY}
  fi
  if [[ -n ${outcome} ]]; then
    write_receipt "${exit_code}" "${outcome}"
  fi
  remove_empty_state
  if ((exit_code == 0)); then
    log_info "Done: this host is as it was before."
  fi
  report_kept_host_keys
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
