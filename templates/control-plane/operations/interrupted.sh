# shellcheck shell=bash
# The cleanup after a run that was killed.

# Cleans up after a run that was killed.
# A pending rollback is finished, a committed transaction is closed, and an uncommitted one is rolled back.
# Globals:
#   Sets JOURNAL_DIR.
recover_interrupted_run() {
  JOURNAL_DIR=${HOST_STATE_DIR}/transaction
  if find_pending_rollback; then
    # The subshell keeps the rollback's changes out of this run's receipt.
    (finish_pending_rollback) || exit
  elif has_journal_entry "${JOURNAL_DIR}" commit; then
    # Without a receipt, the workstation would never learn this host's next keys.
    if uses_host_keys && is_journal_of_this_bundle "${JOURNAL_DIR}"; then
      write_missing_receipt
    fi
    close_transaction
  elif has_interrupted_transaction; then
    truncate_torn_journal_line "${JOURNAL_DIR}"
    load_rollback_state "${JOURNAL_DIR}"
    if is_runtime_removed_by_rollback && has_api_server_manifest; then
      finish_first_install
      return 0
    fi
    log_info "An earlier run was interrupted. Rolling it back first."
    if ! roll_back_and_discard_journals "${JOURNAL_DIR}"; then
      fail "the interrupted run could not be rolled back" "Fix the errors above, then run the bundle again."
    fi
  fi
}

# Completes an interrupted first install on a host where kubeadm has run since. Rolling it back would stop every Pod and
# delete kubelet's credentials. Exits on failure.
finish_first_install() {
  log_info "An earlier run was interrupted. Finishing it first, because this host has become a control plane since."
  start_containerd
  enable_managed_kubelet
  import_images
  write_journal "${JOURNAL_DIR}" commit || exit "${EXIT_FAILED}"
  collect_desired_files ''
  if is_journal_of_this_bundle "${JOURNAL_DIR}" && ! has_missing_files; then
    write_missing_receipt
  fi
  close_transaction
}

# Writes the receipt of the committed install in JOURNAL_DIR, which an earlier run did not get to.
write_missing_receipt() {
  # The subshell keeps the journaled paths out of any transaction that follows.
  (
    load_journaled_items
    offer_next_keys
    write_receipt 0 installed
  )
}

# Exits unless a bundle of this host is installed, and no run of a bundle is unfinished.
require_complete_install() {
  if ! is_same_host_installed || has_interrupted_transaction || find_pending_rollback || is_switch_unfinished; then
    refuse "no bundle of ${CONF[HOST]} is completely installed on this host" \
      "Run the newest one first: $(print_bundle_command)"
  elif ! is_report_script && ! is_same_setting_installed CHANGE; then
    warn "this bundle belongs to ${CONF[CHANGE]}, but ${VERB} acts for the installed $(installed_conf_value CHANGE)" \
      "To install this bundle first, run: $(print_bundle_command)"
  fi
}
