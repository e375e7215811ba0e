# shellcheck shell=bash
# The "install" verb.

# Implements `install`: applies the bundle to this host in a transaction, which is rolled back on failure. The tables in
# operations/tasks.sh list the checks and the steps of each task.
do_install() {
  local EFFECT_ROW=install
  local required_health=waiting
  # `firstboot` also calls this function, and does not hold the lock yet.
  take_lock
  finish_interrupted_run
  select_task
  if [[ ${TASK} == leave ]]; then
    EFFECT_ROW=leave remove_this_member
    return 0
  fi
  # A second run of the bundle is a repair, which reads everything.
  if [[ ${TASK} == restore ]] && ! is_change_complete; then
    load_prepared_facts
  fi
  EFFECT_ROW=repair repair_member_image_store
  if is_already_installed; then
    EFFECT_ROW=repair reimport_missing_images
    EFFECT_ROW=resume finish_giving_up_ca_key
    EFFECT_ROW=repair report_existing_install
    return 0
  fi

  select_task_effects
  begin_phase preflight
  require_preflight_pass
  # The preflight can still change the task.
  select_task_effects
  require_turn_for_install
  stage_restored_data
  if ! has_task_property no-restart; then
    keep_open_database
  fi
  # A member that is serving now must be serving again afterward. Any other may still be waiting for its peers.
  if is_live_system && probe_installed_member; then
    required_health=member
  fi

  begin_phase place
  begin_install_transaction
  save_discarded_edits
  run_task_steps

  begin_phase health
  wait_for_task_health "${required_health}"
  update_member_record
  compare_started_member
  if ! has_task_property no-restart; then
    delete_leftover_claims
  fi
  label_selinux_tree "${CONF[STATE_DIR]%/*}"
  install_deferred_apply_command
  commit_transaction
  record_install
  report_new_install
}

# Takes the lock before an install that will pass the gate changes anything. A service that happens to restart would
# load the new files at once. Exits if the cluster cannot spare this member.
require_turn_for_install() {
  if is_live_system && [[ ${TASK_STEPS[${TASK}]} == *require_safe_restart* ]] \
    && { is_etcd_restart_needed || would_install_restart_kubelet; }; then
    can_spare_member "$(print_install_stop_kind)" || refuse_stop
  fi
}

# Announces the install and opens its transaction.
begin_install_transaction() {
  log_info "Installing ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  if [[ -n ${INCLUDED_SKIPPED_CHANGE} && ${CONF[OPERATION]} != replace ]]; then
    log_info "  Change ${INCLUDED_SKIPPED_CHANGE} was skipped on this host, so this run also applies it."
  fi
  begin_transaction roll_back_failed_install
  remember_unlock_code
  if [[ ${IS_REVIVING} == yes ]]; then
    log_info "  This member is not serving, so this run installs all of its files and starts it."
    # If this run is interrupted, this entry tells the next one that the member was not serving.
    journal_append units
  fi
  # An earlier run removed the old member. Record that as done, so that the new member at that address is not removed.
  if [[ ${IS_RETURNING_MEMBER} != no && -n ${CONF[REMOVES]} ]]; then
    journal_append out
  fi
}

# Runs the steps of the selected task in order. With --root, steps that need a running system are skipped.
run_task_steps() {
  local step
  for step in ${TASK_STEPS[${TASK}]}; do
    if [[ ${step} == import_images ]]; then
      begin_phase images
    fi
    if is_live_system || [[ ${OFFLINE_ROOT_STEPS} == *" ${step} "* ]]; then
      "${step}"
    fi
    if [[ ${step} == import_images ]]; then
      begin_phase start
    fi
  done
}

# Completes what a killed run left unfinished: a rollback of any bundle, or the receipt of this bundle's committed
# install.
# Globals: sets JOURNAL_DIR in the second case.
finish_interrupted_run() {
  local EFFECT_ROW=resume
  local journal_dir=${HOST_STATE_DIR}/transaction
  if find_pending_rollback; then
    # The subshell keeps the effects of that rollback out of this run's receipt.
    (trap release_cluster_lock EXIT && require_quorum_after_pending_rollback && finish_pending_rollback) || exit
    # The rollback may have replaced an installed key.
    load_host_keys
  elif has_journal_entry "${journal_dir}" commit && is_journal_of_this_bundle "${journal_dir}"; then
    JOURNAL_DIR=${journal_dir}
    require_intact_journals "${JOURNAL_DIR}"
    load_journaled_items
    record_install
  fi
}

# Writes the receipt of a committed install and closes its transaction. Exits with EXIT_UNHEALTHY if the members hold
# different data. That is not rolled back, because a rollback could not tell which data is wanted.
record_install() {
  local exit_code=${DATA_DIFFERENCE:+${EXIT_UNHEALTHY}}
  give_up_ca_key
  remove_unsealed_snapshot "${PREPARED_SNAPSHOT_NAME}"
  offer_next_keys
  write_receipt "${exit_code:-0}" installed
  close_transaction
  [[ -z ${exit_code} ]] || exit "${exit_code}"
}

# Prints the result of a completed install. Exits if the member's revision is lower than it was before.
report_new_install() {
  if is_live_system; then
    require_no_revision_regression
    report_installed_member
    log_info "Installed. To check this host's health, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
  else
    log_info "Installed the files under ${ROOT}. Nothing was started."
  fi
}

# Prints the state of the cluster. That all members answer this host says nothing about the other direction.
report_installed_member() {
  if is_vote_withheld && has_peer_lost_quorum; then
    warn "${NO_WITNESS_PROBLEM}" "$(print_no_witness_hint)"
  elif is_vote_withheld; then
    log_info "This member is running, and has no vote yet. $(print_awaited_vote_hint)"
    if ((AVAILABLE_VOTER_COUNT <= ${#VOTERS[@]} / 2)); then
      log_info "$(print_health_summary)"
    fi
  elif stays_unreached_by_peers; then
    warn "${UNREACHED_REASON}" "$(print_firewall_hint)"
    log_info "This member is running, but the others cannot reach it."
  else
    log_info "$(print_health_summary)"
    warn_about_peers_without_vote
  fi
}

# Reports that the bundle is already installed, after checking that the member is healthy. Restarts nothing and writes
# no receipt.
report_existing_install() {
  if is_live_system; then
    require_healthy_installed_member
    if [[ ! -f ${HOST_STATE_DIR}/member ]]; then
      update_member_record
    fi
    require_no_revision_regression
    delete_leftover_claims
    report_installed_member
    clear_verdicts
    check_kept_images
    # repair_member_image_store has already tried the containerd that a bundle provides.
    if ! has_managed_binaries; then
      report_containers
    fi
    run_checks boot
    print_check_problems
  fi
  log_info "Already installed; ${REPAIR_SUMMARY:-nothing changed}. Receipt: $(newest_successful_receipt)"
}

# Exits with EXIT_UNHEALTHY if the certificate expiry check fails or the installed member is not healthy.
require_healthy_installed_member() {
  local message="the bundle is already installed and ${REPAIR_SUMMARY:-nothing was changed}, but etcd is unhealthy"
  clear_verdicts
  report_certificate_expiry
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || exit "${EXIT_UNHEALTHY}"
  record_running_etcd
  EFFECT_ROW=vote settle_vote
  if ! is_vote_withheld && { ! wait_for_etcd_health waiting || detect_outage; }; then
    die "${EXIT_UNHEALTHY}" "${message}: ${HEALTH_REASON}" \
      "${NEXT_STEP_HINT:-For details, run: ${SUDO}${CONF[HEALTH_COMMAND]}}"
  fi
}
