# shellcheck shell=bash
# The start of a transaction on a member's host or in a golden image.

# Opens a new journal, or resumes the journal of an interrupted run.
# Arguments: the function that rolls back the transaction if this run fails.
# Globals: ROLLBACK_HANDLER, JOURNAL_DIR, JOURNALED_ITEMS, CHECKSUM_BEFORE, TRANSACTION_STATE
begin_transaction() {
  ROLLBACK_HANDLER=$1
  JOURNAL_DIR=${HOST_STATE_DIR}/transaction
  JOURNALED_ITEMS=()
  CHECKSUM_BEFORE=()
  if has_interrupted_transaction; then
    require_intact_journals "${JOURNAL_DIR}"
    TRANSACTION_STATE=open
    remove_helper_container
    truncate_torn_journal_line "${JOURNAL_DIR}"
    if ! is_stopped_for_restore; then
      log_info "An earlier run of this bundle was interrupted; resuming it."
    fi
    load_journaled_items
  else
    TRANSACTION_STATE=open
    create_journal "begin ${VERB} ${PAYLOAD_DIGEST} ${RUN_STARTED_AT} ${CONF[CHANGE]}"
  fi
  if ! has_journal_entry "${JOURNAL_DIR}" kubelet; then
    journal_append kubelet "$(kubelet_state enabled)" "$(kubelet_state active)"
  fi
  if is_live_system; then
    record_running_etcd
  fi
}

# Records which etcd containers are running before a change. A resumed install reuses the interrupted run's record.
# Globals: ETCD_BEFORE, EXPECTED_RESTART, ORIGINAL_ETCD_CONTAINERS, and those of reset_etcd_exit_count
record_running_etcd() {
  find_etcd_processes
  EXPECTED_RESTART=no
  ORIGINAL_ETCD_CONTAINERS=' '
  ETCD_BEFORE=" ${ETCD_CONTAINERS[*]} "
  reset_etcd_exit_count
  [[ ${TRANSACTION_STATE} == open ]] || return 0
  if [[ -f ${JOURNAL_DIR}/etcd ]]; then
    read_text "${JOURNAL_DIR}/etcd" ETCD_BEFORE
  else
    write_state_file "${JOURNAL_DIR}/etcd" "${ETCD_BEFORE}"
  fi
}
