# shellcheck shell=bash
# Recording and printing of check results (verdicts), for both preflight checks and health checks.
#
# A verdict is ok, warning or failed, and decides the exit status. Its state says whether the check has run: checked,
# not-applicable or not-checked. A check has passed only if it is both ok and checked.

# A recap follows the problems if they take more rows than this on a console, which has 25 rows and cannot scroll back.
readonly CONSOLE_COLUMNS=80 MAX_ROWS_WITHOUT_RECAP=14

readonly NEEDS_ROOT_REMEDY='Run the same command with sudo.'

CURRENT_CHECK=''       # the name of the check that is running
FAILURE_VERDICT=failed # the verdict that fail_check records; a caller can override it with a local variable

# The verdict for a problem that shows only at the next start. --before-reboot sets it to `failed`.
NEXT_START_VERDICT=warning

# These parallel arrays have one element per verdict. A check may record several verdicts.
CHECK_NAME=() CHECK_VERDICT=() CHECK_STATE=() CHECK_TEXT=() CHECK_HINT=()
CHECK_CODE=() CHECK_KIND=() CHECK_PATHS=() CHECK_EDITED_PATHS=()
FAILED_CHECK_COUNT=0     # the number of `failed` verdicts
CHECKS_WITH_PROBLEMS=' ' # the checks that have a verdict other than `ok`, each name surrounded by spaces

# Discards all recorded verdicts.
# Globals: resets the CHECK_* arrays, FAILED_CHECK_COUNT and CHECKS_WITH_PROBLEMS.
clear_verdicts() {
  CHECK_NAME=() CHECK_VERDICT=() CHECK_STATE=() CHECK_TEXT=() CHECK_HINT=()
  CHECK_CODE=() CHECK_KIND=() CHECK_PATHS=() CHECK_EDITED_PATHS=()
  FAILED_CHECK_COUNT=0
  CHECKS_WITH_PROBLEMS=' '
}

# Records one verdict. A failure is downgraded to a warning if the check was named with --ignore.
# Arguments: check name, verdict (ok, warning or failed), message, optional hint.
# Globals: updates the CHECK_* arrays, FAILED_CHECK_COUNT and CHECKS_WITH_PROBLEMS.
record_verdict() {
  local name=$1 verdict=$2 message=$3 hint=${4-} code=${PROBLEM_CODE:-$1}
  if [[ ${verdict} == failed && " ${IGNORED_CHECKS[*]-} " == *" ${name} "* ]]; then
    verdict=warning
    message+=" (ignored because of --ignore)"
  fi
  if [[ ${verdict} == failed ]]; then
    FAILED_CHECK_COUNT=$((FAILED_CHECK_COUNT + 1))
  fi
  if [[ ${verdict} != ok ]]; then
    CHECKS_WITH_PROBLEMS+="${name} "
  fi
  CHECK_NAME+=("${name}")
  CHECK_VERDICT+=("${verdict}")
  CHECK_STATE+=(checked)
  CHECK_TEXT+=("${message}")
  CHECK_HINT+=("${hint}")
  CHECK_CODE+=("${code}")
  CHECK_KIND+=("${PROBLEM_KINDS[${code:-none}]-${DEFAULT_PROBLEM_KIND}}")
  CHECK_PATHS+=("${PROBLEM_PATHS}")
  CHECK_EDITED_PATHS+=("${PROBLEM_EDITED_PATHS}")
}

# Runs checks by calling check_NAME for each name. A check that records no verdict passes.
# Arguments: check names.
# Globals: sets CURRENT_CHECK.
run_checks() {
  local EFFECT_ROW=checks
  for CURRENT_CHECK in "$@"; do
    "check_${CURRENT_CHECK//-/_}"
    pass_check_by_default "${CURRENT_CHECK}" ''
  done
}

# Records a failure for the running check.
# Arguments: message, optional hint.
fail_check() {
  record_verdict "${CURRENT_CHECK}" "${FAILURE_VERDICT}" "$@"
}

# Records a warning for the running check.
# Arguments: message, optional hint.
warn_check() {
  record_verdict "${CURRENT_CHECK}" warning "$@"
}

# Records for the running check that etcd, kubelet or the host would not start again.
# Arguments: message, optional hint.
warn_about_next_start() {
  record_verdict "${CURRENT_CHECK}" "${NEXT_START_VERDICT}" "$@"
}

# Tests whether a check has recorded a warning or a failure.
# Arguments: check name.
has_check_problem() {
  local name=$1
  [[ ${CHECKS_WITH_PROBLEMS} == *" ${name} "* ]]
}

# Tests whether a check has recorded any verdict.
# Arguments: check name.
has_verdict() {
  local name=$1
  [[ " ${CHECK_NAME[*]} " == *" ${name} "* ]]
}

# Records that a check has passed, unless it already has a verdict.
# Arguments: check name, what it has observed.
pass_check_by_default() {
  local name=$1 message=$2
  if ! has_verdict "${name}"; then
    record_verdict "${name}" ok "${message}"
  fi
}

# Records that there is nothing to check on this host or in this run, unless the check already has a verdict.
# Arguments: check name, reason.
record_not_applicable() {
  local name=$1 reason=$2
  if ! has_verdict "${name}"; then
    record_verdict "${name}" ok "does not apply: ${reason}"
    CHECK_STATE[-1]=not-applicable
  fi
}

# Records that a check applies, but that all or part of it could not run. This changes no exit status.
# Arguments: check name; reason; one sentence on what would make the check possible.
record_not_checked() {
  local name=$1 reason=$2 remedy=$3
  record_verdict "${name}" ok "not checked: ${reason}" "${remedy}"
  CHECK_STATE[-1]=not-checked
}

# Does the same as record_not_checked, with a warning. Use it if the obstacle is itself a sign of trouble.
# Arguments: check name, message, optional hint.
warn_not_checked() {
  local name=$1
  record_verdict "${name}" warning "${@:2}"
  CHECK_STATE[-1]=not-checked
}

# Records that a check could not run because it needs root.
# Arguments: check name; what only root can do, such as "read the installed files".
record_needs_root() {
  local name=$1 action=$2
  record_not_checked "${name}" "only root can ${action}" "${NEEDS_ROOT_REMEDY}"
}

# Records that a check could not run because of a problem that another check has reported.
# Arguments: check name; the name of the other check.
record_blocked_by() {
  local name=$1 other_name=$2
  record_not_checked "${name}" "it depends on the ${other_name} check" "Fix the problem of the ${other_name} check."
}

# Gets the word that stands for a verdict in text output: ok, unknown, warning or failed.
# Arguments: the index of the verdict; result variable.
get_verdict_label() {
  local _index _result=$2
  parse_number _index "$1"
  if [[ ${CHECK_VERDICT[_index]} == ok && ${CHECK_STATE[_index]} == not-checked ]]; then
    printf -v "${_result}" unknown
  else
    printf -v "${_result}" '%s' "${CHECK_VERDICT[_index]}"
  fi
}

# Prints rows of the table of verdicts, with the hint below each warning and failure.
# Arguments: the indentation of the hints; optionally, the only label to print.
print_verdict_rows() {
  local indentation=$1 wanted_label=${2-} index label line
  for index in "${!CHECK_NAME[@]}"; do
    get_verdict_label "${index}" label
    [[ ${label} == "${wanted_label:-${label}}" ]] || continue
    printf -v line '  %-7s  %-14s %s' "${label}" "${CHECK_NAME[index]}" "${CHECK_TEXT[index]}"
    write_line "${line}"
    if [[ ${CHECK_VERDICT[index]} != ok && -n ${CHECK_HINT[index]} ]]; then
      printf -v line '%*s' "${indentation}" ''
      write_hint "${line}" "${CHECK_HINT[index]}"
    fi
  done
}

# Prints the verdicts, and then what could not be checked. On a terminal, the checks that are ok are only counted.
print_verdicts() {
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_verdict_rows 27 >&2
  elif [[ -t 1 ]]; then
    print_folded_verdicts
  else
    print_verdict_rows 27
  fi
  print_unchecked_summary
}

# Prints one line for the checks that are ok, and then the other verdicts, the worst last.
print_folded_verdicts() {
  local index label line warned failed passed_count=0 inapplicable_count=0 row_count=0
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_STATE[index]} == not-applicable ]]; then
      inapplicable_count=$((inapplicable_count + 1))
    elif [[ ${CHECK_STATE[index]} == checked && ${CHECK_VERDICT[index]} == ok ]]; then
      passed_count=$((passed_count + 1))
    fi
  done
  line="${passed_count} of $((${#CHECK_NAME[@]} - inapplicable_count)) checks passed."
  write_line "${line} To list them all, add \"| cat\" to the command."
  while IFS= read -r line; do
    write_line "${line}"
    row_count=$((row_count + (${#line} + CONSOLE_COLUMNS - 1) / CONSOLE_COLUMNS))
  done < <(for label in unknown warning failed; do print_verdict_rows 4 "${label}"; done)
  if ((row_count > MAX_ROWS_WITHOUT_RECAP)); then
    warned=$(list_checks_with_verdict warning)
    failed=$(list_checks_with_verdict failed)
    write_line "${warned:+Warnings: ${warned}. }${failed:+Failed: ${failed}. }To scroll, add \"| more\" to the command."
  fi
}

# Prints the names of the checks that have a verdict, separated by commas.
# Arguments: `warning` or `failed`.
list_checks_with_verdict() {
  local verdict=$1 index names=''
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_VERDICT[index]} == "${verdict}" && ${names}, != *", ${CHECK_NAME[index]},"* ]]; then
      names+=", ${CHECK_NAME[index]}"
    fi
  done
  printf '%s' "${names#, }"
}

# Prints the names of the checks that could not run, separated by commas.
list_unchecked() {
  local index names=''
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_STATE[index]} == not-checked && ${names}, != *", ${CHECK_NAME[index]},"* ]]; then
      names+=", ${CHECK_NAME[index]}"
    fi
  done
  printf '%s' "${names#, }"
}

# Prints the checks that could not run, with one line for each remedy.
print_unchecked_summary() {
  local index remedy
  local -a remedies=()
  local -A names_by_remedy=()
  for index in "${!CHECK_NAME[@]}"; do
    [[ ${CHECK_STATE[index]} == not-checked ]] || continue
    remedy=${CHECK_HINT[index]}
    if [[ ${CHECK_VERDICT[index]} != ok || -z ${remedy} ]]; then
      remedy='See above.'
    fi
    if [[ -z ${names_by_remedy[${remedy}]-} ]]; then
      remedies+=("${remedy}")
    fi
    if [[ ${names_by_remedy[${remedy}]-}, != *", ${CHECK_NAME[index]},"* ]]; then
      names_by_remedy[${remedy}]+=", ${CHECK_NAME[index]}"
    fi
  done
  for remedy in "${remedies[@]}"; do
    log_info "Not checked: ${names_by_remedy[${remedy}]#, }. ${remedy}"
  done
}

# Prints only the warnings and failures, on standard error.
print_check_problems() {
  local index
  for index in "${!CHECK_NAME[@]}"; do
    case ${CHECK_VERDICT[index]} in
      failed)
        PROBLEM_CODE=${CHECK_CODE[index]} log_error "${CHECK_NAME[index]}: ${CHECK_TEXT[index]}" "${CHECK_HINT[index]}"
        ;;
      warning) warn "${CHECK_NAME[index]}: ${CHECK_TEXT[index]}" "${CHECK_HINT[index]}" ;;
      *) ;;
    esac
  done
}

# Prints all verdicts as a JSON array of objects.
verdicts_json() {
  local index separator=''
  printf '['
  for index in "${!CHECK_NAME[@]}"; do
    json_printf "${separator}"'{"name": %s, "verdict": %s, "text": %s, "hint": %s, "state": %s' \
      "${CHECK_NAME[index]}" "${CHECK_VERDICT[index]}" "${CHECK_TEXT[index]}" "${CHECK_HINT[index]}" \
      "${CHECK_STATE[index]}"
    if [[ ${VERB} == health && ${CHECK_VERDICT[index]} != ok ]]; then
      print_classification_fields "${index}"
    fi
    printf '}'
    separator=', '
  done
  printf ']'
}

# Prints the classification of a verdict as further JSON fields, if it has one.
# Arguments: the index of the verdict.
print_classification_fields() {
  local index
  local -a paths edited_paths
  parse_number index "$1"
  [[ -n ${CHECK_CODE[index]} ]] || return 0
  read -r -a paths <<< "${CHECK_PATHS[index]}"
  read -r -a edited_paths <<< "${CHECK_EDITED_PATHS[index]}"
  json_printf ', "code": %s, "kind": %s' "${CHECK_CODE[index]}" "${CHECK_KIND[index]}"
  printf ', "paths": %s, "editedPaths": %s' "$(json_list "${paths[@]}")" "$(json_list "${edited_paths[@]}")"
}

# Prints the recorded verdicts as the JSON document of `preflight --json`.
# Arguments: the exit status to include in the document.
print_preflight_json() {
  local exit_status=$1
  json_printf '{"format": 1, "cluster": %s, "host": %s, ' "${CONF[CLUSTER]}" "${CONF[HOST]}"
  printf '"exitCode": %d, "checks": ' "${exit_status}"
  verdicts_json
  printf '}\n'
}

# Prints the recorded verdicts as text or JSON, then exits: with EXIT_PREFLIGHT if a check failed, otherwise with 0.
report_preflight() {
  local exit_status=$((FAILED_CHECK_COUNT > 0 ? EXIT_PREFLIGHT : 0))
  if [[ ${JSON_OUTPUT} == yes ]]; then
    print_output_of print_preflight_json "${exit_status}"
  else
    print_verdicts
    if ((FAILED_CHECK_COUNT > 0)); then
      log_info "This host is not ready for this bundle. Nothing was changed."
    else
      log_info "No check forbids this bundle. Nothing was changed."
    fi
  fi
  exit "${exit_status}"
}
