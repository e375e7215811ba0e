# shellcheck shell=bash
# The "stop" verb. It precedes a restore on every host or, with --local, only stops the member.

# The checks of a restore that can pass only after `stop` has run on every host.
readonly CHECKS_AFTER_STOP='stopped newcomer quorum'
readonly HUNG_TIMEOUT_SECONDS=2

# Implements the `stop` verb.
do_stop() {
  if [[ ${ACTS_LOCALLY} == yes ]]; then
    stop_locally
  else
    stop_for_restore
  fi
}

# Stops kubelet and etcd without changing any file. Exits if the gate refuses.
stop_locally() {
  local kind=local_stop is_stuck=no REQUEST_TIMEOUT_SECONDS=${REQUEST_TIMEOUT_SECONDS}
  # kubelet may run other Pods on a machine that is not a member.
  if ! is_same_host_installed && ! is_own_manifest && [[ -z $(list_etcd_pids) ]]; then
    if grep -q -s -x etcd /proc/[0-9]*/comm; then
      refuse "the etcd on this machine is not ${CONF[HOST]} of ${CONF[CLUSTER]}" "Check that this is the right machine."
    fi
    log_info "No member of ${CONF[CLUSTER]} is installed or running on this machine; nothing was changed."
    return 0
  fi
  # A step of a recovery gives this member up, or repairs it next.
  if [[ -n ${EXPECTED_DATA} ]]; then
    kind=recovery
  fi
  if [[ -n $(list_etcd_pids) ]] \
    && { ! is_local_member_serving || [[ ${ETCD_REPORTED_FAULT} == "${READ_TIMEOUT_FAULT}" ]]; }; then
    is_stuck=yes
    if [[ ${FAILED_PROBE} == metrics ]]; then
      # A dozen more requests to a hung etcd would take longer than kubelet needs to end it. Silence permits nothing.
      log_info "etcd does not answer. Asking whether the cluster can spare it ..."
      REQUEST_TIMEOUT_SECONDS=${HUNG_TIMEOUT_SECONDS}
    fi
    # etcd may exit while the gate waits for an election, which would lose a database that was deleted.
    keep_open_database
  fi
  confirm_end_of_service
  require_safe_stop "${kind}"
  watch_run stop
  keep_open_database
  log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  stop_member_processes "${kind}"
  if [[ ${is_stuck} == yes ]]; then
    note_restart
  fi
  log_info "kubelet and etcd are stopped until the next boot. To start them again, run: ${SUDO}systemctl start kubelet"
}

# Removes the Pod manifest and stops etcd in preparation for a restore.
# The journal stays open and the restore continues it, so that one rollback undoes both.
# Globals: sets TRANSACTION_STATE.
stop_for_restore() {
  local rollback_command
  rollback_command=$(print_bundle_command rollback)
  if is_moving_in; then
    die_usage "this bundle starts a new cluster, so there is no member to stop"
  fi
  take_lock
  finish_interrupted_run
  if has_restored_data; then
    log_info "This member has already been restored from the snapshot, so it was not stopped; nothing was changed."
    log_info "To return to the previous data, roll back every host. On this host, run: ${rollback_command}"
    return 0
  fi
  if [[ -z $(list_etcd_pids) && ! -e ${POD_MANIFEST} ]]; then
    log_info "etcd is not running on this host, and there is no Pod manifest that would start it."
  else
    # Do not stop a member that could not be restored afterward.
    watch_run stop
    run_preflight "${CHECKS_AFTER_STOP}"
    run_checks restart
    print_check_problems
    ((FAILED_CHECK_COUNT == 0)) || refuse "etcd was not stopped, because the restore would fail on this host"
    if is_local_member_serving; then
      require_code_for_restore
      warn "$(describe_serving_member)" "The restore will lose all writes that were made after its snapshot."
      if [[ -t 0 && ${ASSUME_YES} == no ]]; then
        ask_for_confirmation
      fi
    fi
    keep_open_database
    require_safe_stop restore
    log_info "Stopping ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
    begin_transaction roll_back_failed_install
    remember_unlock_code
    save_discarded_edits
    if ! is_stopped_for_restore; then
      journal_append stopped
    fi
    if [[ -e ${POD_MANIFEST} ]]; then
      # Without its manifest, etcd gets SIGTERM from kubelet at once, and then accepts no request to hand over.
      hand_over_leadership || true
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
