# shellcheck shell=bash
# `main` is for every run, `do_install` for the usual one. Each verb has a function do_VERB.

main() {
  local name
  begin_run
  get_epoch_seconds RUN_STARTED_AT
  PAYLOAD_DIR=$(cd -P -- "${BASH_SOURCE[0]%/*}" && pwd)
  parse_arguments "$@"
  require_basic_tools
  load_bundle
  LOCAL_WAL_DIR=${CONF[WAL_DIR]:-${CONF[DATA_DIR]}/member/wal}
  if [[ ${CONF[KIND]} == host ]]; then
    [[ " ${CONF[MEMBERS]} " == *" ${CONF[HOST]}=${CONF[ADDRESS]} "* ]] || die_damaged_bundle "MEMBERS in bundle.conf does not hold this host"
    derive_task_from_bundle
  elif [[ ${VERB} != @(bake|hygiene|firstboot|identify) ]]; then
    die_usage "${VERB} is for a host's bundle; this one is for images, with bake and hygiene"
  fi
  verify_payload
  [[ ${VERB} != @(bake|hygiene|firstboot) ]] || source_image_script
  for name in "${IGNORED_CHECKS[@]}"; do
    require_ignorable_check "${name}"
  done
  load_archive_index
  remove_stale_unpack_dirs
  [[ ${EUID} == 0 || ${VERB} == @(preflight|identify) ]] || refuse "not running as root" "Run it with sudo."
  require_paths_inside_root
  [[ ${VERB} == @(preflight|identify|hygiene) ]] || require_secure_state_dir
  if [[ ${VERB} == @(install|preflight|plan|stop|bake) ]]; then
    ! is_installed_copy || die_usage "this copy has no files to install: run the bundle itself"
    [[ ${VERB} == bake ]] || require_target_host
  fi
  "do_${VERB}"
}

# The tables in operations/tasks.sh say what is checked and done on this host.
do_install() {
  local step minimum=waiting
  take_lock
  finish_interrupted_run
  select_task
  if [[ ${TASK} == leave ]]; then
    remove_this_member
    return 0
  fi
  if is_already_installed; then
    reimport_missing_images
    confirm_installed
    return 0
  fi

  begin_phase preflight
  locate_image_archives
  require_preflight_pass
  ! is_live_system || ! probe_installed_member || minimum=member

  begin_phase place
  log_info "Installing ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  [[ -z ${INCLUDED_SKIPPED_CHANGE} ]] || log_info "  ${INCLUDED_SKIPPED_CHANGE} did not run here; this run makes up for it."
  begin_transaction roll_back_failed_install
  # it did so before, and who is at that address now came anew
  [[ ${IS_RETURNING_MEMBER} == no || -z ${CONF[REMOVES]} ]] || journal_append out
  for step in ${TASK_STEPS[${TASK}]}; do
    [[ ${step} != import_images ]] || begin_phase images
    [[ -n ${ROOT} && ${OFFLINE_ROOT_STEPS} != *" ${step} "* ]] || "${step}"
    [[ ${step} != import_images ]] || begin_phase start
  done

  begin_phase health
  wait_for_task_health "${minimum}"
  update_member_record
  label_selinux_tree "${CONF[STATE_DIR]%/*}"
  commit_transaction
  record_install
  if is_live_system; then
    require_no_revision_regression
    log_info "$(print_health_summary)"
    log_info "Installed. Ask for its health at any time: ${CONF[HEALTH_COMMAND]}"
  else
    log_info "Placed under ${ROOT}. Nothing was started."
  fi
}

# An undoing is finished, whatever is run now.
finish_interrupted_run() {
  if find_pending_rollback; then
    # in a process of its own: what it has undone is not for this run's receipt
    (trap release_restart_lock EXIT && finish_pending_rollback) || exit
  elif has_journal_entry "${HOST_STATE_DIR}/transaction" commit && is_journal_of_this_bundle "${HOST_STATE_DIR}/transaction"; then
    JOURNAL_DIR=${HOST_STATE_DIR}/transaction
    require_intact_journals "${JOURNAL_DIR}"
    load_journaled_items
    record_install
  fi
}

record_install() {
  write_receipt 0 installed
  close_transaction
}

# A second run touches no file, restarts nothing, and writes no receipt.
confirm_installed() {
  if is_live_system; then
    clear_verdicts
    report_certificate_expiry
    print_check_problems
    ((FAILED_CHECK_COUNT == 0)) || exit "${EXIT_UNHEALTHY}"
    record_running_etcd
    if ! wait_for_etcd_health waiting || detect_outage; then
      die "${EXIT_UNHEALTHY}" "already installed, nothing changed, but not healthy: ${HEALTH_REASON}" "${NEXT_STEP_HINT:-For more: ${CONF[HEALTH_COMMAND]}}"
    fi
    [[ -f ${HOST_STATE_DIR}/member ]] || update_member_record
    require_no_revision_regression
    log_info "$(print_health_summary)"
    clear_verdicts
    check_kept_images
    run_checks boot
    print_check_problems
  fi
  log_info "Already installed; ${REPAIR_SUMMARY:-nothing changed}. Receipt: $(newest_receipt)"
}

# Whose bundle is this, and is this the machine?
do_identify() {
  print_output_of printf 'kind %s\nhost %s\naddress %s\ncluster %s\nchange %s\nvalid-from %s\ndigest %s\n' "${CONF[KIND]}" "${CONF[HOST]}" \
    "${CONF[ADDRESS]}" "${CONF[CLUSTER]}" "${CONF[CHANGE]}" "${CONF[NOT_BEFORE]-}" "${PAYLOAD_DIGEST}"
  [[ ${CONF[KIND]} == host ]] || die "${EXIT_WRONG_HOST}" "this bundle is for images, and for no machine"
  require_target_host
}
