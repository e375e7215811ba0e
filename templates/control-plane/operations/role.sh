# shellcheck shell=bash
# What the shared preflight and the shared rollback need from a control plane.

# Determines this host's task.
# Globals:
#   Sets TASK.
select_task() {
  TASK=install
  if is_switch_needed; then
    TASK=switch
  fi
}

# Runs one preflight check, as its properties in CHECK_TABLE say.
# Arguments:
#   The check name.
run_preflight_check() {
  local name=$1 FAILURE_VERDICT=failed
  if has_check_property "${name}" setup && is_control_plane; then
    FAILURE_VERDICT=warning
  elif has_check_property "${name}" later-step && [[ ${VERB} != preflight && ${TASK} == install ]]; then
    FAILURE_VERDICT=warning
  fi
  if [[ ${VERB} == install && ${TASK} == switch ]] && has_check_property "${name}" before-stop \
    && was_checked_by_stop "${name}"; then
    record_not_applicable "${name}" "stop has run this check"
  elif has_check_property "${name}" runtime && has_check_problem runtime; then
    record_blocked_by "${name}" runtime
  else
    run_checks "${name}"
  fi
}

# Does nothing. An install unlocks the keys before its checks, so that a switch runs them only once during the downtime.
repeat_preflight_with_keys() {
  return 0
}

# Reverts the file and image changes in the given journals, continuing after errors.
# Arguments:
#   The journal directories, newest first.
# Globals:
#   Sets ROLLBACK_ERROR_COUNT.
# Returns:
#   1 if a journal is damaged or any step failed.
roll_back_journals() {
  local entry details has_newer_ca=no
  ROLLBACK_ERROR_COUNT=0
  load_rollback_state "$@"
  if [[ -n ${DAMAGED_JOURNAL} ]]; then
    report_rollback_error "${DAMAGED_JOURNAL} is damaged, so the previous state is unknown" || return 1
  fi
  if is_runtime_removed_by_rollback; then
    shut_down_runtime || return 1
  fi
  if [[ ${VERB} == uninstall ]] && has_switch_journal "$@"; then
    keep_stacked_etcd_stopped || return 1
  fi
  keep_edits_since_switch
  if has_loaded_newer_ca "$@"; then
    has_newer_ca=yes
  fi
  order_undo_entries
  for entry in "${UNDO_LINES[@]}"; do
    details=${entry#* }
    case ${entry%% *} in
      file | absent) is_record_of_live_settings "${details##* }" || restore_original_file "${details##* }" ;;
      folder) remove_empty_dir "${details}" ;;
      runtime) clear_runtime_state_dir "${details}" ;;
      tag) undo_import "${details%% *}" "${details#* }" ;;
      *) ;; # Other entries are informational.
    esac
  done
  if [[ ${has_newer_ca} == yes ]]; then
    # The backup has its old time, which would hide from has_outdated_ca that the file has changed.
    touch_ca_file
  fi
  roll_back_link_files "$@" || true
  remove_new_files
  remove_new_images
  reload_systemd || warn "systemctl daemon-reload failed"
  restore_timer_settings "$@"
  apply_timer_settings
  remove_unpacked_binaries
  if has_restart_effect runtime "${!ORIGINAL_FILES[@]}" && ! is_runtime_removed_by_rollback; then
    log_info "To use the previous binaries, run this command on this host: ${SUDO}systemctl restart containerd kubelet"
  fi
  ((ROLLBACK_ERROR_COUNT == 0))
}

# Makes the API server use what a rollback has restored.
# Globals:
#   Sets ROLLBACK_HEALTH_ERROR.
wait_for_etcd_after_rollback() {
  local STOPPED_SERVICE_GRACE_SECONDS=0
  finish_link_rollback
  start_api_server_after_rollback
  if has_api_server_manifest && has_unapplied_settings; then
    log_info "Next, run this command on this host to apply the previous settings: ${INSTALLED_COMMAND} apply-config"
  fi
}

# Exits with EXIT_WRONG_HOST if another host's bundle is installed here. Runs before every rollback and uninstall.
# The address is not checked, because the host may have lost it.
require_matching_installation() {
  if [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] && ! is_same_host_installed; then
    die "${EXIT_WRONG_HOST}" \
      "this bundle is for ${CONF[HOST]}, but $(installed_conf_value HOST || printf 'another host') is installed here" \
      "Nothing was changed. Run this bundle on ${CONF[HOST]}."
  fi
}

# Exits if a rollback would remove the API server's runtime or etcd credentials, or restore an expired certificate.
# Arguments:
#   The journal directories to roll back, newest first.
require_safe_rollback() {
  local path needed=''
  if has_switch_journal "$@"; then
    require_safe_switch_rollback "$@"
    return 0
  fi
  if (($# == 0)) || ! has_api_server_manifest; then
    return 0
  fi
  load_rollback_state "$@"
  if is_runtime_removed_by_rollback; then
    needed='the container runtime'
  fi
  for path in "${CONF[PKI_DIR]}/etcd/ca.crt" "${ETCD_CLIENT_CERT_PREFIX}".{crt,key}; do
    if [[ ${ORIGINAL_FILES[${path}]-} == absent ]] && is_needed_after_rollback "${path}" "$@"; then
      needed=${needed:-${path}}
    fi
  done
  if [[ -n ${needed} ]]; then
    refuse "the API server on this host needs ${needed}, which would be removed" \
      "First remove this control plane from its Kubernetes cluster: kubectl delete node ${CONF[HOST]}" \
      "$(print_reset_hint)"
  fi
  if has_link_marker "$@"; then
    require_spare_api_server
  fi
  require_valid_previous_certificate "${ETCD_CLIENT_CERT_PREFIX}.crt"
}

# Exits if an uninstall would remove the API server's runtime or etcd credentials.
# Arguments:
#   The journal directories to roll back, newest first.
require_safe_uninstall() {
  require_safe_rollback "$@"
}
