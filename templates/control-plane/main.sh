# shellcheck shell=bash
# The entry point, and the verbs install, plan and identify. Each verb is implemented by the function do_VERB.

# Parses the command line, loads and verifies the bundle, and runs the verb.
# Arguments:
#   The command line.
# Globals:
#   Sets RUN_STARTED_AT, PAYLOAD_DIR, CONTROL_PLANES and CONTROL_PLANE_ADDRESS.
main() {
  begin_run
  get_epoch_seconds RUN_STARTED_AT
  PAYLOAD_DIR=$(cd -P -- "${BASH_SOURCE[0]%/*}" && pwd)
  parse_arguments "$@"
  require_basic_tools
  load_bundle
  parse_host_list "${CONF[CONTROL_PLANES]}" CONTROL_PLANES CONTROL_PLANE_ADDRESS
  verify_payload
  load_items
  load_binary_settings
  remove_stale_unpack_dirs
  if [[ ${VERB} != @(preflight|plan|identify) ]]; then
    ((EUID == 0)) || refuse "not running as root" "Run the same command with sudo."
    require_secure_state_dir
  fi
  if [[ ${VERB} == @(install|preflight|plan|enroll) ]]; then
    if is_installed_copy; then
      die_usage "the installed copy of install.sh cannot run ${VERB}; run the bundle file instead"
    fi
    require_target_host
  elif [[ ${VERB} == @(snapshot|stop) ]]; then
    require_target_host
  fi
  if [[ ${VERB} == @(install|uninstall) ]]; then
    watch_run "${VERB}"
  fi
  arrange_write_back
  load_host_keys
  cache_api_server_flags
  exclude_edited_kubeadm_file
  locate_kubelet_and_runtime
  if [[ ${VERB} == rollback ]] && has_only_stopped; then
    cancel_stop
  else
    "do_${VERB//-/_}"
  fi
}

# Runs the preflight checks, installs the container images and files in one transaction, and prints the next step.
# Globals:
#   Sets IS_UPDATE.
do_install() {
  take_lock
  recover_interrupted_run
  # A rollback may have replaced an installed key.
  load_host_keys
  if is_switch_needed; then
    switch_api_server
    return 0
  elif is_moving_in && is_switch_unfinished && is_move_in_installed; then
    finish_switch
    return 0
  fi
  collect_desired_files ''
  if ! has_missing_files; then
    repair_image_store
    start_containerd
    import_images
    log_info "Already installed; ${REPAIR_SUMMARY:-nothing changed}. Receipt: $(newest_successful_receipt)"
    print_next_step
    return 0
  fi

  begin_phase preflight
  unseal_keys
  require_preflight_pass

  log_info "Installing ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  if [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    IS_UPDATE=yes
  fi
  open_transaction
  install_images_and_files
  commit_transaction
  offer_next_keys
  write_receipt 0 installed
  close_transaction
  print_next_step
  print_service_restart_step
  log_info "Installed. To check this host's health, run: ${CONF[HEALTH_COMMAND]}"
}

# Starts the journal of this run. Until the commit, any exit rolls the run back.
# Globals:
#   Sets JOURNAL_DIR, TRANSACTION_STATE and ROLLBACK_HANDLER.
open_transaction() {
  JOURNAL_DIR=${HOST_STATE_DIR}/transaction
  create_journal "begin ${VERB} ${PAYLOAD_DIGEST} ${RUN_STARTED_AT} ${CONF[CHANGE]}"
  TRANSACTION_STATE=open
  ROLLBACK_HANDLER=roll_back_failed_install
}

# Imports the images and installs the files. The files come first if they include the container runtime.
install_images_and_files() {
  record_kubeadm_config
  if has_managed_binaries; then
    begin_phase files
    save_discarded_edits
    journal_runtime_dirs
    place_files
    start_containerd
    enable_managed_kubelet
    begin_phase images
    import_images
  else
    begin_phase images
    import_images
    begin_phase files
    save_discarded_edits
    place_files
    reload_systemd || warn "systemctl daemon-reload failed"
  fi
  apply_timer_settings
}

# Starts containerd if the bundle provides it. A running one is left for the operator to restart. Exits on failure.
start_containerd() {
  if has_managed_binaries; then
    run_containerd start
  fi
}

# Makes the bundle's kubelet start at boot. Exits on failure.
enable_managed_kubelet() {
  control_unit kubelet.service enable --no-reload || fail "cannot enable kubelet" "Run: systemctl enable kubelet"
}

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

# Imports the bundled images that the container runtime lacks, and pins all of them against garbage collection.
import_images() {
  local image
  if ((${#IMAGE_ARCHIVES[@]} == 0)); then
    return 0
  fi
  locate_image_archives
  import_archives
  while read -r _ image; do
    pin_image "${image}"
  done < <(list_bundled_images)
}

# Prints what to do if this host no longer has the bundle's address, as the end of a sentence.
print_address_change_hint() {
  printf 'configure that address, or set the new address in controlPlane.hosts and build again.\n'
  print_amend_hint
}

# Prints the files that an install would create or replace. File contents, and therefore keys, are never shown.
do_plan() {
  local index
  collect_desired_files ''
  if ! has_missing_files; then
    log_info "Nothing would change: this bundle is already installed."
  fi
  # MISSING_FILES has four elements per file: path, mode, owner and source.
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    if [[ -e ${MISSING_FILES[index]} ]]; then
      log_info "replace  ${MISSING_FILES[index]} (the current file is backed up)"
    else
      log_info "new      ${MISSING_FILES[index]} (${MISSING_FILES[index + 1]} ${MISSING_FILES[index + 2]})"
    fi
  done
  if is_switch_needed; then
    print_switch_plan
  fi
  log_info "This was only a plan. Nothing was changed."
}

# Prints the bundle's identity as "KEY VALUE" lines, and exits with EXIT_WRONG_HOST if it is for another host.
do_identify() {
  print_output_of printf '%s %s\n' kind "${CONF[KIND]}" host "${CONF[HOST]}" address "${CONF[ADDRESS]}" \
    cluster "${CONF[CLUSTER]}" change "${CONF[CHANGE]}" valid-from "${CONF[NOT_BEFORE]}" digest "${PAYLOAD_DIGEST}"
  require_target_host
}
