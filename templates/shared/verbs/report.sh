# shellcheck shell=bash
# The `report` verb, which describes any machine for `bundlegen diagnose`, and the writing of a report.

readonly INSTALLED_HEALTH_TIME_LIMIT=180 # A file system that hangs must not prevent the report.

REPORT_FILE='' # health --report: the report to write

# Implements `report`. If the hosts generate their keys, it also enrolls the machine, which saves a second visit. Like
# enroll.run, report.run gives a new machine the means to verify its bundle.
# Globals: sets REPORT_FILE.
do_report() {
  local host=${CONF[HOST]} name=${CONF[HOST]} health facts_fd status=0
  # report.run sets this to `named` for --host, and to `unknown` if it cannot tell which host the machine is.
  if [[ ${BUNDLEGEN_HOST_CHOICE-} == unknown ]]; then
    host='' name=unknown
  fi
  # A copy of a member must not overwrite the report of its original on a USB drive.
  if [[ ${BUNDLEGEN_HOST_CHOICE-} != named ]] && ! has_address "${CONF[ADDRESS]}"; then
    name+=-at-$(ip -oneline address show scope global | awk 'NR == 1 { split($4, parts, "/"); print parts[1] }')
  fi
  REPORT_FILE=${REPORT_FILE:-$(print_result_dir)/${name//:/-}.report.txt}
  require_usable_report_file
  # A disk that is not mounted may hold an installation.
  if is_report_script && [[ -n ${host} ]] && ! has_interrupted_transaction \
    && ! has_missing_mount "${HOST_STATE_DIR}/bundle"; then
    (establish_signer) || warn "this machine cannot verify a bundle yet" "The report is written anyway."
  fi
  if uses_host_keys && [[ -n ${host} ]] && ! is_installed_copy; then
    if has_missing_mount "${HOST_STATE_DIR}/keys"; then
      warn "this machine was not enrolled, because ${MISSING_MOUNT} is not mounted" "The report is written anyway."
    else
      (do_enroll) || warn "this machine was not enrolled" "The report is written anyway."
    fi
  fi
  # The facts are collected during the health check, so that both wait for unreachable members at the same time.
  exec {facts_fd}< <(print_machine_facts "${host}" 2> /dev/null 9>&- || true)
  health="No bundle of ${CONF[CLUSTER]} is installed."
  if [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    log_info "Checking the health of this host ..."
    health=$(run_detached "${INSTALLED_HEALTH_TIME_LIMIT}" run_installed_health_check) || status=$?
    if ((status == TIMEOUT_STATUS)); then
      report_unfinished_health_check
      health=$(print_verdicts)
    fi
  fi
  save_support_report "${host}" "${health}" "$(cat <&"${facts_fd}")"
  exec {facts_fd}<&-
  log_info "Take it to the workstation, and add its path there to: bundlegen diagnose cluster.yaml"
}

# Verdict "health": Warns if the installed health check does not finish, and names the configured paths that do not
# respond. It appears only in a report.
report_unfinished_health_check() {
  local key path problem="the installed health check did not finish within ${INSTALLED_HEALTH_TIME_LIMIT} s"
  for key in BACKUP_DIR AFTER_SNAPSHOT; do
    if path=$(installed_conf_value "${key}") && [[ -n ${path} ]] && is_path_blocked "${path}"; then
      problem+="; ${path} does not respond"
    fi
  done
  clear_verdicts
  warn_not_checked health "${problem}" "$(print_blocked_path_hint)"
}

# Exits with a usage error unless REPORT_FILE can be created, or is an earlier report that may be replaced.
require_usable_report_file() {
  if is_path_blocked "${REPORT_FILE%/*}/"; then
    fail "cannot write ${REPORT_FILE}" "Choose a file system that responds, such as /run."
  elif [[ ! -d ${REPORT_FILE%/*}/ ]]; then
    die_usage "--report: the directory ${REPORT_FILE%/*} does not exist"
  fi
  if ! can_write_support_report "${REPORT_FILE}"; then
    die_usage "--report: ${REPORT_FILE} already exists and is not a support report; choose another file name"
  fi
}

# Writes the report to REPORT_FILE. Exits with EXIT_FAILED if it cannot be written.
# Arguments: the host that the machine is taken for, or an empty string; the output of the health check; optionally
#   the output of print_machine_facts.
save_support_report() {
  local host=$1 health=$2 facts text
  facts=${3:-$(print_machine_facts "${host}" 2> /dev/null || true)}
  if ! text=$(print_support_report "${host}" "${health}" "${facts}") \
    || ! run_detached "${PATH_WRITE_TIME_LIMIT}" write_support_report "${REPORT_FILE}" "${text}"; then
    fail "cannot write ${REPORT_FILE}" \
      "Choose a file system that responds, is writable and has free space, such as /run."
  fi
  log_info "Wrote ${REPORT_FILE}. It contains host names and addresses, but no private keys and no data from etcd."
}
