# shellcheck shell=bash
# The verbs, and the order of things.

do_install() {
  take_lock
  settle_interrupted
  collect_desired_files ''
  if ! has_missing_files; then
    bring_images
    log_info "Already installed; nothing changed. Receipt: $(newest_receipt)"
    print_next_step
    return 0
  fi
  begin_phase preflight
  locate_image_archives
  unseal_keys
  require_preflight_pass
  log_info "Installing ${CONF[HOST]} of ${CONF[CLUSTER]} (${CONF[ADDRESS]}) ..."
  [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] || IS_UPDATE=yes
  JOURNAL_DIR=${HOST_STATE_DIR}/transaction
  create_journal "begin ${VERB} ${PAYLOAD_DIGEST} ${RUN_STARTED_AT} ${CONF[CHANGE]}"
  TRANSACTION_STATE=open ROLLBACK_HANDLER=roll_back_failed_install
  begin_phase images
  bring_images
  begin_phase files
  place_files
  reload_systemd || warn "systemctl daemon-reload failed"
  commit_transaction
  write_receipt 0 installed
  close_transaction
  print_next_step
  log_info "Installed. Ask for its health at any time: ${CONF[HEALTH_COMMAND]}"
}

# settle_interrupted: a run that was killed is taken back, or put away if it had done all.
settle_interrupted() {
  JOURNAL_DIR=${HOST_STATE_DIR}/transaction
  if find_pending_rollback; then
    (finish_pending_rollback) || exit
  elif has_journal_entry "${JOURNAL_DIR}" commit; then
    close_transaction
  elif has_interrupted_transaction; then
    log_info "An earlier run was interrupted; taking back first what it did."
    truncate_torn_journal_line "${JOURNAL_DIR}"
    roll_back_and_discard_journals "${JOURNAL_DIR}" || die "${EXIT_FAILED}" "that could not be undone: see the messages above" "Correct what they say, then run this again."
  fi
}

# bring_images: those of this bundle that the runtime does not hold, and all of them stay when the disk fills up.
bring_images() {
  local name
  ((${#IMAGE_ARCHIVES[@]} > 0)) || return 0
  [[ -n ${ARCHIVE_SOURCE_FILE} ]] || locate_image_archives
  import_archives
  while read -r _ name; do
    pin_image "${name}"
  done < <(list_bundled_images)
}

# print_address_change_hint: what to do where this host has lost its address.
print_address_change_hint() {
  printf 'bring its network up with that address, or write its new one into controlPlane.hosts and build again'
}

# do_plan: what install would change. No key is shown.
do_plan() {
  local index
  collect_desired_files ''
  has_missing_files || log_info "Nothing would change: this bundle is installed."
  for ((index = 0; index < ${#MISSING_FILES[@]}; index += 4)); do
    if [[ -e ${MISSING_FILES[index]} ]]; then
      log_info "replace  ${MISSING_FILES[index]}; the old one is kept"
    else
      log_info "new      ${MISSING_FILES[index]} (${MISSING_FILES[index + 1]} ${MISSING_FILES[index + 2]})"
    fi
  done
  log_info "Nothing has been changed now."
}

# do_identify: whose bundle this is, and whether it is this machine's.
do_identify() {
  print_output_of printf 'kind %s\nhost %s\naddress %s\ncluster %s\nchange %s\nvalid-from %s\ndigest %s\n' "${CONF[KIND]}" "${CONF[HOST]}" \
    "${CONF[ADDRESS]}" "${CONF[CLUSTER]}" "${CONF[CHANGE]}" "${CONF[NOT_BEFORE]}" "${PAYLOAD_DIGEST}"
  require_target_host
}

main() {
  begin_run
  get_epoch_seconds RUN_STARTED_AT
  PAYLOAD_DIR=$(cd -P -- "${BASH_SOURCE[0]%/*}" && pwd)
  parse_arguments "$@"
  require_basic_tools
  load_bundle
  verify_payload
  load_archive_index
  remove_stale_unpack_dirs
  if [[ ${VERB} != @(preflight|plan|identify) ]]; then
    ((EUID == 0)) || refuse "not running as root" "Run it with sudo."
    require_secure_state_dir
  fi
  if [[ ${VERB} == @(install|preflight|plan) ]]; then
    ! is_installed_copy || die_usage "this copy has no files to install: run the bundle itself"
    require_target_host
  fi
  case ${VERB} in
    rollback) do_rollback ;;
    uninstall) do_uninstall ;;
    *) "do_${VERB}" ;;
  esac
}
