# shellcheck shell=bash
# The `install` verb.

# Runs the preflight checks, installs the container images and files in one transaction, and prints the next step.
# Globals:
#   Sets IS_UPDATE.
do_install() {
  EFFECT_ROW=resume recover_interrupted_run
  # A rollback may have replaced an installed key.
  load_host_keys
  select_task
  if [[ ${TASK} == switch ]]; then
    EFFECT_ROW=switch switch_api_server
    return 0
  elif is_moving_in && is_switch_unfinished && is_move_in_installed; then
    EFFECT_ROW=switch finish_switch
    return 0
  fi
  collect_desired_files ''
  if ! has_missing_files; then
    EFFECT_ROW=repair repair_image_store
    start_containerd
    import_images
    record_written_files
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
  activate_installed_units
  commit_transaction
  offer_next_keys
  write_receipt 0 installed
  close_transaction
  print_next_step
  print_service_restart_step
  log_info "Installed. To check this host's health, run: ${SUDO}${CONF[HEALTH_COMMAND]}"
}
