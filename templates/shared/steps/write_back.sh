# shellcheck shell=bash
# The results that a run leaves next to the bundle, on the drive that brought it. This happens if bundlegen-apply was
# given the directory, or with --write-back.

WRITES_BACK=no       # --write-back
RECEIPTS_AT_START='' # The paths of this host's receipts when the run began.

# Prints the directory for a report or an enrollment file, without a trailing slash.
print_result_dir() {
  if [[ ${WRITES_BACK} == yes ]]; then
    printf '%s' "${BUNDLE_FILE%/*}"
  else
    printf '%s' "${CALLER_PWD%/}"
  fi
}

# Arranges for the receipts to be copied when the run ends, if the command line asks for that.
# Globals: sets WRITES_BACK and RECEIPTS_AT_START.
arrange_write_back() {
  # enroll.run and report.run choose the directory for their own file, because they have --output.
  if [[ -n ${BUNDLEGEN_DIRECTORY-} && ${VERB} != "${BUNDLEGEN_SCRIPT-}" ]] && accepts_write_back; then
    WRITES_BACK=yes
  fi
  [[ ${WRITES_BACK} == yes ]] || return 0
  if [[ -z ${BUNDLE_FILE} ]]; then
    die_usage "--write-back writes next to the bundle file, but this installer was not started from one"
  fi
  if [[ ${VERB} != @(enroll|report) ]]; then
    RECEIPTS_AT_START=$(list_receipts)
    at_exit write_back_receipts
  fi
}

# Tests whether OPTION_TABLE lists the verb of this run for --write-back.
accepts_write_back() {
  local row
  for row in "${OPTION_TABLE[@]}"; do
    if [[ ${row} == '--write-back|'* && " ${row##*|} " == *" ${VERB} "* ]]; then
      return 0
    fi
  done
  return 1
}

# Copies the receipts to the drive, and prints where they are. A failure does not affect the exit status of the run.
write_back_receipts() {
  local dir=${BUNDLE_FILE%/*}/receipts hint='This run changed nothing, so its receipt is not needed.'
  if [[ -d ${HOST_STATE_DIR}/receipts ]]; then
    hint="That does not affect the result above. The receipts are in ${HOST_STATE_DIR}/receipts."$'\n'
    hint+="Take them to the workstation, and pass them to: bundlegen reconcile"
  elif ! is_refused_run; then
    return 0
  fi
  if run_detached "${PATH_WRITE_TIME_LIMIT}" copy_receipts_to_drive 2> /dev/null; then
    log_info "Copied the receipts to ${dir}."
  else
    warn "cannot write the receipts to ${dir}; the drive may be read-only, full, disconnected or hanging" "${hint}"
  fi
  # Many hints only say to run the bundle again.
  if ((RUN_EXIT_STATUS != 0)) && [[ -z ${BUNDLEGEN_DIRECTORY-} ]] && ! is_report_script; then
    log_info "$(printf 'To run this bundle again, add the verb and options to: sudo %s %q -- --write-back' \
      "${RUN}" "${BUNDLE_FILE}")"
  fi
}

# Writes all receipts of this host to the drive, because the workstation may lack earlier ones too. Call it in a
# subshell.
# Returns: 1 on failure.
copy_receipts_to_drive() {
  local file text
  enter_carried_receipts_dir || return 1
  for file in "${HOST_STATE_DIR}"/receipts/*.json; do
    [[ -f ${file} ]] || continue
    read_text "${file}" text
    write_carried_file "./${file##*/}" "${text}" || return 1
  done
  if is_refused_run; then
    text=$(print_refusal_receipt) || return 1
    write_carried_file "./$(timestamp)-${CONF[HOST]}-refused.json" "${text}"$'\n'
  fi
}

# Tests whether this run has failed before it began to apply the change, so that the host has no receipt for it.
is_refused_run() {
  [[ ${VERB} == @(install|prepare|stop|link|apply-config) && $(list_receipts) == "${RECEIPTS_AT_START}" ]] \
    && ((${#CHECKSUM_BEFORE[@]} == 0)) \
    && ((RUN_EXIT_STATUS == EXIT_PREFLIGHT || RUN_EXIT_STATUS == EXIT_DAMAGED || RUN_EXIT_STATUS == EXIT_UNHEALTHY))
}

# Prints the receipt of a refused run. The host does not keep it, because a refusal leaves the host unchanged.
print_refusal_receipt() {
  local body digest
  body=$(print_receipt_body "${RUN_EXIT_STATUS}" refused)
  digest=$(sha256sum <<< "${body}") || return 1
  printf '%s\n  "receiptDigest": "%s"\n}' "${body}" "${digest%% *}"
}
