# shellcheck shell=bash
# The notes about failed runs that facts/failed_runs.sh reads.

WATCHED_VERB='' # the name under which this run is noted

# Arranges for the outcome of this run to be noted when it ends. To withdraw that, set IS_RUN_RECORDED to `no`.
# Arguments: the name of the run: install, rejoin, stop, uninstall, snapshot, snapshot-without-wal,
#   snapshot-onto or snapshot-elsewhere.
# Globals: sets WATCHED_VERB and IS_RUN_RECORDED.
watch_run() {
  require_effect records
  WATCHED_VERB=$1
  if is_live_system; then
    IS_RUN_RECORDED=yes
    at_exit note_run_outcome
  fi
}

# Notes a failure, or discards the notes that a success has outdated. A snapshot or a stop repairs nothing, so it
# discards only those of its own kind. A run that could not start or was interrupted shows nothing about the host.
note_run_outcome() {
  require_effect records
  local file line notes=''
  [[ ${IS_RUN_RECORDED} == yes ]] || return 0
  file=$(print_failed_runs_path)
  if [[ -f ${file} ]]; then
    while IFS= read -r line; do
      if ((RUN_EXIT_STATUS != 0)) \
        || [[ ${WATCHED_VERB} == @(snapshot*|stop) && ${line%%$'\t'*} != "${WATCHED_VERB}" ]]; then
        notes+=${line}$'\n'
      fi
    done < <(tail -n "${FAILED_RUN_COUNT}" -- "${file}")
  fi
  if ((RUN_EXIT_STATUS != 0 && RUN_EXIT_STATUS != EXIT_USAGE && RUN_EXIT_STATUS != EXIT_LOCKED)) \
    && [[ ${WATCHED_VERB} != uninstall && ${FAILURE_CODE} != interrupted ]]; then
    notes+=$(describe_failed_run)$'\n'
  fi
  if [[ -n ${notes} ]]; then
    printf '%s' "${notes}" 2> /dev/null > "${file}"
  elif [[ -f ${file} ]]; then
    rm -f -- "${file}"
  fi
  if ((RUN_EXIT_STATUS == 0)) && [[ ${WATCHED_VERB} == @(install|uninstall) ]]; then
    resolve_failed_receipts
  fi
}

# Records that a run has succeeded after the failures in the receipts. One with nothing to change writes no receipt.
resolve_failed_receipts() {
  require_effect records
  local file=${HOST_STATE_DIR}/${RESOLVED_RECEIPT_FILE}
  if [[ ${WATCHED_VERB} == uninstall ]]; then
    if [[ -f ${file} ]]; then
      rm -f -- "${file}"
    fi
  elif grep -q -s '"exitCode": [1-9]' -- "${HOST_STATE_DIR}"/receipts/*.json && [[ -n $(list_failed_receipts) ]]; then
    write_state_file "${file}" "$(newest_receipt)"
  fi
}

# Prints this run's failure as one line.
describe_failed_run() {
  local line
  printf '%s\t%s\t%d' "${WATCHED_VERB}" "${CONF[CHANGE]}" "${RUN_EXIT_STATUS}"
  sanitize_line "${FIRST_ERROR:-the run failed}"
  printf '\t%s' "${SANITIZED_LINE}"
  while IFS= read -r line; do
    sanitize_line "${line}"
    printf '\t%s' "${SANITIZED_LINE}"
  done <<< "${FIRST_HINT}"
  printf '\tcode=%s' "${FAILURE_CODE:-unknown}"
}

# Records a restart attempt, so that `bundlegen diagnose` does not advise it again.
note_restart() {
  require_effect records
  true 2> /dev/null > "$(print_restart_note_path)" || true
}

# Discards the note about a restart, because the member has served since.
forget_restart() {
  require_effect records
  local file
  file=$(print_restart_note_path)
  if [[ -f ${file} ]]; then
    rm -f -- "${file}" || true
  fi
}
