# shellcheck shell=bash
# Rollback of journals on a member's host, which may involve restarting etcd.
#
# All lists of journal directories are ordered newest first.

# Reverses all entries of the journals in the given directories, and restarts or stops etcd and kubelet as needed.
# Call it in a condition: it continues after an entry fails, which requires errexit to be off.
# Globals: ROLLBACK_ERROR_COUNT, and those of load_rollback_state and prepare_rollback_wait
# Returns: 1 if any step fails.
roll_back_journals() {
  local newest_journal=$1 oldest_journal=${!#} original_manifest entry record=${CONF[STATE_DIR]}/member
  ROLLBACK_ERROR_COUNT=0
  load_rollback_state "$@"
  if [[ -n ${DAMAGED_JOURNAL} ]]; then
    report_rollback_error "${DAMAGED_JOURNAL} is damaged, so the previous state of this host is unknown"
    return 1
  fi
  remove_helper_container
  prepare_rollback_wait "$@"
  load_restart_decision "${oldest_journal}"
  leave_cluster_before_rollback "$@" || return 1
  original_manifest=${ORIGINAL_FILES[${POD_MANIFEST}]-}
  if [[ ${MEMBER_HAS_LEFT} == yes ]]; then
    original_manifest=absent
    EXPECTED_RESTART=no
    MUST_STOP_ETCD=no
  fi
  if ! can_roll_back_with_quorum; then
    report_rollback_error "${STOP_ERROR}" "${STOP_HINT}"
    return 1
  fi
  if has_journal_entry "${newest_journal}" undo; then
    save_restart_decision "${oldest_journal}" || true
  fi
  # If the Pod did not exist before or had other data, stop it first, while kubelet is still configured to manage it.
  if [[ ${original_manifest} == absent ]] || is_data_moved_by_rollback; then
    remove_etcd_pod "${original_manifest}" || return 1
    remove_unused_start_record
  fi
  # No etcd returns here, and the keys that this needs are about to be removed.
  if [[ ${original_manifest} == absent ]]; then
    release_cluster_lock
  fi
  if is_runtime_removed_by_rollback; then
    shut_down_runtime || return 1
  fi
  order_undo_entries
  while ((${#UNDO_LINES[@]} > 0)); do
    entry=${UNDO_LINES[0]}
    UNDO_LINES=("${UNDO_LINES[@]:1}")
    if [[ ${entry##* } != "${POD_MANIFEST}" && ${entry} != "absent ${record}" ]]; then
      undo_entry "${entry%% *}" "${entry#* }"
    fi
  done
  # The member record describes the data in place, so it is deleted only after that data has been moved.
  if [[ ${ORIGINAL_FILES[${record}]-} == absent ]] && ((ROLLBACK_ERROR_COUNT == 0)); then
    restore_original_file "${record}"
  fi
  if ((ROLLBACK_ERROR_COUNT == 0)); then
    reload_restored_runtime
    try_restored_kubelet || return 1
  fi
  # The manifest is the last file to be restored, because kubelet starts etcd as soon as it appears.
  if [[ -n ${original_manifest} ]] && ((ROLLBACK_ERROR_COUNT == 0)); then
    restore_original_file "${POD_MANIFEST}"
  fi
  if [[ ${MEMBER_HAS_LEFT} == yes ]]; then
    move_removed_member_data_aside "${oldest_journal}"
  fi
  remove_new_files
  restart_etcd_if_needed
  # After an error the files are a mix of old and new, so a running kubelet is best left alone.
  if ((ROLLBACK_ERROR_COUNT == 0)) && [[ ${UNITS_TOUCHED} == yes ]]; then
    restore_kubelet_state "${KUBELET_STATE_BEFORE% *}" "${KUBELET_STATE_BEFORE#* }"
  fi
  remove_new_images
  restore_timer_settings "$@"
  start_bundlegen_units "$(installed_conf_value BACKUP_SCHEDULE || true)"
  ((ROLLBACK_ERROR_COUNT == 0))
}

# Tests whether undo_entry moves data for any of the loaded journal entries.
is_data_moved_by_rollback() {
  [[ " ${UNDO_LINES[*]%% *} " =~ \ (aside|data|emptydata|emptylog|member)\  ]]
}

# Saves how etcd must restart in the given journal directory, for a run that resumes this rollback.
# That run cannot work it out again, because some of the files will have been restored already.
save_restart_decision() {
  local dir=$1
  write_state_file "${dir}/restart" "${EXPECTED_RESTART} ${MUST_STOP_ETCD} ${RUNTIME_CHANGES}${ETCD_BEFORE}"$'\n'
}

# Loads what save_restart_decision stored in the given journal directory during an interrupted rollback, if anything.
# Globals: EXPECTED_RESTART, MUST_STOP_ETCD, RUNTIME_CHANGES, ETCD_BEFORE
load_restart_decision() {
  local dir=$1 saved_containers=''
  [[ -f ${dir}/restart ]] || return 0
  read -r EXPECTED_RESTART MUST_STOP_ETCD RUNTIME_CHANGES saved_containers < "${dir}/restart"
  # The restored Pod may be running already, and must not be mistaken for the one that has to go.
  if [[ ${EXPECTED_RESTART} == pod && -n ${saved_containers} ]]; then
    ETCD_BEFORE=" ${saved_containers} "
  fi
}

# Deletes the static Pod manifest and waits for etcd to stop, as the first step of a rollback.
# Arguments: the manifest to restore later: its backup file, "absent", or an empty string if no journal lists it.
# Globals: ORIGINAL_FILES
# Returns: 1, after printing an error, on failure.
remove_etcd_pod() {
  local original_manifest=$1 manifest_to_save=${ORIGINAL_FILES[${POD_MANIFEST}]-${ROOT}${POD_MANIFEST}} had_manifest=no
  if ! take_turn; then
    report_rollback_error "${STOP_ERROR}" "${STOP_HINT}"
    return 1
  fi
  # When an adopted member is uninstalled or removed, its original manifest is not restored, so keep a copy of it.
  if [[ ${original_manifest} == absent && -f ${manifest_to_save} && (${VERB} == uninstall || ${TASK} == leave) ]]; then
    save_edited_copy "${manifest_to_save}" "${POD_MANIFEST}" || return 1
  fi
  if [[ -e ${ROOT}${POD_MANIFEST} ]]; then
    had_manifest=yes
  fi
  ORIGINAL_FILES[${POD_MANIFEST}]=absent
  restore_original_file "${POD_MANIFEST}" || return 1
  if ! stop_etcd "${had_manifest}"; then
    report_rollback_error "etcd did not stop" "Stop the etcd process manually."
    return 1
  fi
  ORIGINAL_FILES[${POD_MANIFEST}]=${original_manifest:-absent}
}

# Tests whether the cluster keeps its quorum during the rollback, and takes the cluster lock if etcd has to restart.
# Call prepare_rollback_wait first.
# Globals: those of can_stop_member
can_roll_back_with_quorum() {
  if [[ ${EXPECTED_RESTART} == no ]] || is_expected_etcd_running; then
    return 0
  elif ! needs_rollback_quorum_check; then
    take_turn
    return "$?"
  fi
  # The rest of the gate has been passed, by this rollback or by the install that it undoes.
  can_stop_member undo
}

# Rolls back the open transaction after an error or a signal, writes a receipt, and reports the result.
# A restore, or an upgrade that cannot be reversed, is left in place so that the next run can resume it.
# Globals: TRANSACTION_STATE
roll_back_failed_install() {
  local reason='' cause="First error: ${FIRST_ERROR:-interrupted}"
  if [[ ${CONF[OPERATION]} == restore && ${VERB} != prepare ]] && ! is_moving_in; then
    reason='the bundle of a restore never rolls back by itself'
    stop_uncompared_member || true
  fi
  if [[ -n ${reason} ]] || reason=$(explain_rollback_version_conflict "${JOURNAL_DIR}"); then
    TRANSACTION_STATE=none
    write_receipt "${EXIT_FAILED}" not-undone
    log_error "the install failed and was not rolled back: ${reason}" "${cause}" \
      "To resume the install, run this bundle again: $(print_bundle_command)"
    return 0
  fi
  log_info "Rolling back the changes made by this run ..."
  # This entry keeps a later install from resuming a journal that has been partly rolled back.
  write_journal "${JOURNAL_DIR}" undo || true
  if ! roll_back_and_discard_journals "${JOURNAL_DIR}"; then
    log_error "THE INSTALL FAILED, AND THE ROLLBACK IS INCOMPLETE" "${cause}" \
      "Fix the errors above, then run: $(print_bundle_command rollback)"
    write_receipt "${EXIT_FAILED}" rollback-incomplete
    return 0
  fi
  TRANSACTION_STATE=none
  wait_for_etcd_after_rollback
  write_receipt "${EXIT_FAILED}" rolled-back
  remove_empty_state
  if [[ -n ${ROLLBACK_HEALTH_ERROR} ]]; then
    log_error "the install failed and was rolled back, BUT ETCD IS NOT SERVING" "${cause}" \
      "Do not change any other host until this one is healthy. To check, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
  else
    log_error "the install failed and was rolled back: this host's previous configuration has been restored" "${cause}"
  fi
}
