# shellcheck shell=bash
# `uninstall --local`, which clears a machine for another use and never changes the cluster.

# Tests whether this run is an uninstall with --local, or an uninstall of a copy of a running member.
is_local_uninstall() {
  [[ ${VERB} == uninstall ]] || return 1
  [[ ${ACTS_LOCALLY} == yes ]] || is_copy_of_running_member
}

# Rolls back every change on this machine, and moves its etcd data aside even if nothing is installed.
uninstall_locally() {
  local journal_dir outcome=uninstalled
  find_pending_rollback || true
  require_intact_journals "${ALL_JOURNALS[@]}"
  if ((${#ALL_JOURNALS[@]} == 0)) && [[ -e ${POD_MANIFEST} ]] && ! is_own_manifest; then
    refuse "${POD_MANIFEST} belongs to an etcd that is not ${CONF[HOST]} of ${CONF[CLUSTER]}" \
      "Check that this is the right machine."
  fi
  require_movable_data
  if has_member_address; then
    warn_if_quorum_will_be_lost
    confirm_end_of_service
    require_final_turn
    # The workstation would reject a receipt that names report.run as the bundle.
    if is_report_script && ! is_same_host_installed; then
      outcome=''
    fi
  else
    # The workstation would take a receipt to mean that the member itself was uninstalled.
    outcome=''
    log_info "This machine does not have the address of ${CONF[HOST]} (${CONF[ADDRESS]}), so it is treated as a copy."
  fi
  keep_open_database
  log_info "Uninstalling from this machine only. The cluster's member list is not changed."
  # Without the marker, no later bundle mistakes this data for that of a member that is returning.
  remove_origin_marker
  # With this entry, neither this run nor one that resumes it removes the member or starts an adopted etcd again.
  for journal_dir in "${ALL_JOURNALS[@]}"; do
    truncate_torn_journal_line "${journal_dir}" && write_journal "${journal_dir}" left || exit "${EXIT_FAILED}"
  done
  run_rollback "${outcome}" "No bundle is installed on this machine." "${ALL_JOURNALS[@]}"
  clear_remaining_data
}

# Stops an etcd and moves data aside that no journal accounts for. Exits on failure.
clear_remaining_data() {
  local dir
  if [[ -e ${POD_MANIFEST} ]]; then
    ORIGINAL_FILES=()
    remove_etcd_pod absent || exit "${EXIT_FAILED}"
  fi
  for dir in "${CONF[DATA_DIR]}/member" ${CONF[WAL_DIR]:+"${CONF[WAL_DIR]}"}; do
    [[ -d ${dir} ]] || continue
    if grep -q -s -x etcd /proc/[0-9]*/comm; then
      fail "${dir} was not moved aside, because an etcd that bundlegen does not manage is running" \
        "Stop that etcd, then run this command again."
    fi
    move_directory_aside "${dir}" || fail "cannot move ${dir} aside"
  done
  remove_member_record
}
