# shellcheck shell=bash
# The verbs rollback and uninstall, and what an interrupted one has left.

ROLLED_BACK_CHANGES=() # the changes that this run undoes
UNDOABLE=()            # all journals; here and below, the newest first
PENDING=()             # those whose undoing was interrupted
PENDING_VERB=none      # and what undid them
ROLLBACK_TARGET=''     # --to: the change after which the host is to be as it was
ASSUME_YES=no          # --yes: the costs are known
REPAIR=no              # does it undo only what a second run of the same bundle has put right, so that the change stays?

do_rollback() {
  local outcome=rolled-back
  local -a chosen=()
  take_lock
  require_matching_installation
  if find_pending_rollback; then
    [[ ${PENDING_VERB} == uninstall ]] || require_safe_rollback "${PENDING[@]}"
    finish_pending_rollback
  else
    if [[ -n ${ROLLBACK_TARGET} ]]; then
      choose_newer "${UNDOABLE[@]}"
      must_agree "${chosen[@]}"
    else
      choose_own "${UNDOABLE[@]}"
    fi
    require_safe_rollback "${chosen[@]}"
    [[ ${REPAIR} == no ]] || outcome=repair-undone
    run_rollback "${outcome}" "Nothing to roll back: there is nothing on this host that this bundle did." "${chosen[@]}"
  fi
  [[ -z ${ROLLBACK_HEALTH_ERROR} ]] || exit "${EXIT_UNHEALTHY}"
}

do_uninstall() {
  take_lock
  require_matching_installation
  find_pending_rollback || true
  [[ ${PENDING_VERB}${NO_ETCD} == uninstallno ]] || require_safe_uninstall "${UNDOABLE[@]}"
  run_rollback uninstalled "Nothing to uninstall: bundlegen has changed nothing on this host." "${UNDOABLE[@]}"
  [[ -z ${ROLLBACK_HEALTH_ERROR} ]] || exit "${EXIT_UNHEALTHY}"
}

# FOLDER...: sets `chosen` to the newest, if this bundle made it. The copy on the host takes any.
choose_own() {
  local folder digest
  (($# > 0)) || return 0
  read_journal_header "$1"
  if is_journal_of_this_bundle "$1" || is_installed_copy; then
    digest=${JOURNAL_PAYLOAD_DIGEST}
    for folder in "$@"; do
      [[ $(read_journal_entry "${folder}" begin) == *" ${digest} "* ]] || return 0
      # no data is moved where only files were put right
      if ((${#chosen[@]} > 0)) && grep -qE '^(data|emptydata|member|aside|joins|moved) ' -- "${folder}/journal"; then
        REPAIR=yes
        log_info "This undoes what later runs of ${CHANGE} put right. The next one undoes ${CHANGE} itself."
        return 0
      fi
      chosen+=("${folder}")
    done
    return 0
  fi
  for folder in "${@:2}"; do
    ! is_journal_of_this_bundle "${folder}" || refuse "${CHANGE} is newer than what this bundle did" "To undo several changes: rollback --to CHANGE"
  done
  log_info "Installed here: ${CHANGE}. Its own bundle's rollback undoes that, and \`uninstall\` everything."
}

choose_newer() {
  local folder
  for folder in "$@"; do
    read_journal_header "${folder}"
    if [[ ${CHANGE} == "${ROLLBACK_TARGET}" ]]; then
      ((${#chosen[@]} == 0)) || return 0
      log_info "${ROLLBACK_TARGET} is the newest change on this host; nothing was changed."
      exit 0
    fi
    chosen+=("${folder}")
  done
  load_rollback_state "$@"
  die "${EXIT_USAGE}" "${ROLLBACK_TARGET} did not run on this host; nothing was changed" "These did: ${JOURNALED_CHANGES[*]:-none}"
}

must_agree() {
  local answer=''
  (($# > 0)) || return 0
  load_rollback_state "$@"
  log_info "Back to how this host was after ${ROLLBACK_TARGET}. This undoes: ${JOURNALED_CHANGES[*]}."
  prepare_rollback_wait "$@"
  [[ ${AWAITED} == no ]] || log_info "  etcd is restarted"
  [[ ${UNITS_TOUCHED} == no ]] || log_info "  kubelet is restarted"
  log_info "  what clients have written stays, and a copy of files that were changed by hand"
  [[ ${ASSUME_YES} == no ]] || return 0
  [[ -t 0 ]] || die "${EXIT_USAGE}" "nothing was changed: there is no terminal to ask for a yes" "Add --yes."
  printf 'Type yes to go on: ' > /dev/tty
  IFS= read -r answer < /dev/tty || true
  [[ ${answer} == yes ]] || die "${EXIT_USAGE}" "not confirmed; nothing was changed"
}

find_pending_rollback() {
  local folder verb
  PENDING=() PENDING_VERB=rollback
  mapfile -t UNDOABLE < <(list_undoable_journals)
  for folder in "${UNDOABLE[@]}"; do
    verb=$(read_journal_entry "${folder}" undo) || continue
    PENDING+=("${folder}")
    [[ ${verb} != uninstall ]] || PENDING_VERB=uninstall
  done
  [[ ${PENDING_VERB} == rollback ]] || PENDING=("${UNDOABLE[@]}")
  ((${#PENDING[@]} > 0))
}

# As the verb that began it, for an uninstall leaves members in etcd's list that a rollback takes out.
finish_pending_rollback() {
  local outcome=rolled-back
  VERB=${PENDING_VERB}
  log_info "An earlier ${VERB} was interrupted; finishing that first."
  if [[ ${VERB} == uninstall ]]; then
    outcome=uninstalled
  elif has_left_cluster "${PENDING[-1]}" && ! has_journal_entry "${PENDING[-1]}" joins; then
    # its member was leaving; the bundle that takes it out writes the receipt when it goes on
    outcome=''
  fi
  run_rollback "${outcome}" '' "${PENDING[@]}"
}

# OUTCOME NOTHING-TO-DO FOLDER...: without an outcome there is no receipt.
run_rollback() {
  local outcome=$1 nothing=$2 code=0
  shift 2
  if (($# == 0)); then
    remove_empty_state
    log_info "${nothing}"
    return 0
  fi
  require_intact_journals "$@"
  [[ ${REPAIR} == yes ]] || ROLLED_BACK_CHANGES=("${JOURNALED_CHANGES[@]}")
  record_checksums_before "${!ORIGINAL_FILES[@]}"
  trap '' HUP INT TERM
  mark_undo "$@"
  if roll_back_and_discard_journals "$@"; then
    wait_for_etcd_after_rollback
    [[ -z ${ROLLBACK_HEALTH_ERROR} ]] || code=${EXIT_UNHEALTHY}
    [[ -z ${outcome} ]] || write_receipt "${code}" "${outcome}"
    remove_empty_state
    ((code > 0)) || log_info "Done: this host is as it was before."
  else
    write_receipt "${EXIT_FAILED}" "${VERB/#install/uninstall}-incomplete"
    fail "not everything could be undone: see the messages above" "Correct what they say. Then run this again."
  fi
}

# FOLDER...: if this run is interrupted, the next one finishes it first.
mark_undo() {
  local folder word=undo
  local -a unmarked=()
  for folder in "$@"; do
    has_journal_entry "${folder}" undo || unmarked+=("${folder}")
  done
  # what an interrupted install has written cannot be told from edits
  ((${#unmarked[@]} == 0)) || has_interrupted_transaction || keep_edited
  [[ ${VERB} != uninstall ]] || word='undo uninstall'
  for folder in "${unmarked[@]}"; do
    { truncate_torn_journal_line "${folder}" && write_journal "${folder}" "${word}"; } || exit "${EXIT_FAILED}"
  done
}

keep_edited() {
  local path
  for path in "${!ORIGINAL_FILES[@]}"; do
    [[ -f ${ROOT}${path} && ! -L ${ROOT}${path} && ${path} != "${CONF[STATE_DIR]}"/* ]] || continue
    if is_managed_file "${path}" || is_same_file "${ROOT}${path}" "${ORIGINAL_FILES[${path}]}"; then continue; fi
    { [[ ${path} == "${POD_MANIFEST}" ]] && is_managed_manifest; } || save_edited_copy "${ROOT}${path}" "${path}" || exit "${EXIT_FAILED}"
  done
}
