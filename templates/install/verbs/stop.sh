# shellcheck shell=bash
# The "stop" verb, which precedes a restore on every host.

# Implements the `stop` verb: removes the Pod manifest and stops etcd in preparation for a restore.
# The journal stays open and the restore continues it, so that one rollback undoes both.
# Globals: sets TRANSACTION_STATE.
do_stop() {
  local rollback_command="${RUN} ${CONF[HOST]}.run -- rollback"
  if is_moving_in; then
    die_usage "this bundle starts a new cluster, so there is no member to stop"
  fi
  take_lock
  finish_interrupted_run
  if has_restored_data; then
    refuse "this member has already been restored from the snapshot" \
      "To return to the previous data, roll back every host. On this host, run: ${rollback_command}"
  fi
  if [[ -z $(list_etcd_pids) && ! -e ${POD_MANIFEST} ]]; then
    log_info "etcd is not running on this host, and there is no Pod manifest that would start it."
  else
    # Do not stop a member that could not be restored afterward.
    clear_verdicts
    run_checks host-keys history unfinished binaries restorer images data-dir snapshot edits
    print_check_problems
    ((FAILED_CHECK_COUNT == 0)) || refuse "etcd was not stopped, because the restore would fail on this host"
    log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    begin_transaction roll_back_failed_install
    save_discarded_edits
    if ! is_stopped_for_restore; then
      journal_append stopped
    fi
    if [[ -e ${POD_MANIFEST} ]]; then
      remove_files "${POD_MANIFEST}"
    fi
    # Disable the automatic rollback on exit. From here on, only the `rollback` verb starts the old member again.
    TRANSACTION_STATE=none
    stop_etcd_or_fail
    write_receipt 0 stopped
  fi
  log_info "etcd has been stopped on this host. Its data has not been moved."
  log_info "When all members are stopped, run each bundle again without \`stop\`. To cancel, run: ${rollback_command}"
}
