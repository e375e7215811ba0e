# shellcheck shell=bash
# The "rollback" and "uninstall" verbs.
#
# All lists of journal directories are ordered newest first.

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
  run_rollback uninstalled \
    "Nothing to uninstall: bundlegen has made no changes for the cluster ${CONF[CLUSTER]} on this host." \
    "${ALL_JOURNALS[@]}"
  report_remaining_data
  [[ -z ${ROLLBACK_HEALTH_ERROR} ]] || exit "${EXIT_UNHEALTHY}"
}

# Names the etcd data that was moved aside, which an uninstall never deletes.
report_remaining_data() {
  local path paths='' data_dir=${CONF[DATA_DIR]-}
  [[ -n ${data_dir} ]] || return 0
  for path in "${ROOT}"{"${data_dir}"{,/member},"${CONF[WAL_DIR]:-/none}"}.bundlegen-*; do
    if [[ -d ${path} ]]; then
      paths+=" ${path}"
    fi
  done
  if [[ -n ${paths} ]]; then
    log_info "etcd's data, with all Secrets, remains here until you delete it or erase the disk:${paths}"
  fi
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
      if is_preparation_journal "${dir}" && ! is_preparation_journal "$1"; then
        log_info "This host stays prepared. To undo that too, run this bundle afterward with: -- uninstall"
        return 0
      fi
      if [[ ${header} != *" ${newest_digest} "* ]]; then
        # The change stays installed if the host ran it before, from a bundle that another version of bundlegen built.
        if [[ ${header} == *" ${CHANGE}" ]]; then
          printf -v "${outcome_variable}" '%s' repair-undone
          log_info "This undoes only the rerun of ${CHANGE}. The change was first installed by a different bundle."
          log_info "$(print_rollback_hint "Then, to roll back ${CHANGE} itself, run")"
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
  log_info "The newest change on this host is ${CHANGE}. $(print_rollback_hint 'To roll it back, run')"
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
