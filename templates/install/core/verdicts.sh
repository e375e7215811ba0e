# shellcheck shell=bash
# Recording and printing of check results (verdicts), for both preflight checks and health checks.

CURRENT_CHECK=''       # the name of the check that is running
FAILURE_VERDICT=failed # the verdict that fail_check records; a caller can override it with a local variable

# The verdict for a problem that shows only at the next start. --before-reboot sets it to `failed`.
NEXT_START_VERDICT=warning

# These parallel arrays have one element per verdict. A check may record several verdicts.
CHECK_NAME=() CHECK_VERDICT=() CHECK_TEXT=() CHECK_HINT=()
CHECK_CODE=() CHECK_KIND=() CHECK_PATHS=() CHECK_EDITED_PATHS=()
FAILED_CHECK_COUNT=0     # the number of `failed` verdicts
CHECKS_WITH_PROBLEMS=' ' # the checks that have a verdict other than `ok`, each name surrounded by spaces

# Discards all recorded verdicts.
# Globals: resets the CHECK_* arrays, FAILED_CHECK_COUNT and CHECKS_WITH_PROBLEMS.
clear_verdicts() {
  CHECK_NAME=() CHECK_VERDICT=() CHECK_TEXT=() CHECK_HINT=()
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

# Records `ok` for a check unless it already has a verdict.
# Arguments: check name, message.
pass_check_by_default() {
  local name=$1 message=$2
  if [[ " ${CHECK_NAME[*]} " != *" ${name} "* ]]; then
    record_verdict "${name}" ok "${message}"
  fi
}

# Prints the verdicts as a table, with the hint below each warning and failure.
# Arguments: optionally, a verdict to leave out.
print_verdicts() {
  local omitted=${1-} index line
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_VERDICT[index]} == "${omitted}" ]]; then
      continue
    fi
    printf -v line '  %-7s  %-14s %s' "${CHECK_VERDICT[index]}" "${CHECK_NAME[index]}" "${CHECK_TEXT[index]}"
    log_info "${line}"
    if [[ ${CHECK_VERDICT[index]} != ok && -n ${CHECK_HINT[index]} ]]; then
      while IFS= read -r line; do
        printf -v line '  %24s %s' '' "${line}"
        log_info "${line}"
      done <<< "${CHECK_HINT[index]}"
    fi
  done
}

# Prints the verdicts of a preflight. A terminal gets only those that need attention, and a count of the others.
print_preflight_verdicts() {
  local verdict passed_count=0
  if [[ ! -t 1 ]]; then
    print_verdicts
    return 0
  fi
  print_verdicts ok
  for verdict in "${CHECK_VERDICT[@]}"; do
    if [[ ${verdict} == ok ]]; then
      passed_count=$((passed_count + 1))
    fi
  done
  log_info "${passed_count} of ${#CHECK_VERDICT[@]} checks are ok. To list them all, add \"| cat\" to the command."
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
    json_printf "${separator}"'{"name": %s, "verdict": %s, "text": %s, "hint": %s' \
      "${CHECK_NAME[index]}" "${CHECK_VERDICT[index]}" "${CHECK_TEXT[index]}" "${CHECK_HINT[index]}"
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
    print_preflight_verdicts
    if ((FAILED_CHECK_COUNT > 0)); then
      log_info "This host is not ready for this bundle. Nothing was changed."
    else
      log_info "This host is ready for this bundle. Nothing was changed."
    fi
  fi
  exit "${exit_status}"
}
