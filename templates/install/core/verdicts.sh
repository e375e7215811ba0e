# shellcheck shell=bash
# Checks and their verdicts, of the preflight and of health.

CURRENT_CHECK='' # the name of the check that is running

CHECK_NAME=() CHECK_VERDICT=() CHECK_TEXT=() CHECK_HINT=()
FAILED_CHECK_COUNT=0     # how many verdicts are `failed`
CHECKS_WITH_PROBLEMS=' ' # the names of checks with any that is not `ok`

clear_verdicts() {
  CHECK_NAME=() CHECK_VERDICT=() CHECK_TEXT=() CHECK_HINT=() FAILED_CHECK_COUNT=0 CHECKS_WITH_PROBLEMS=' '
}

# NAME VERDICT TEXT [WHAT TO DO]: --ignore makes a failure a warning.
record_verdict() {
  local result=$2 text=$3
  if [[ ${result} == failed && " ${IGNORED_CHECKS[*]-} " == *" $1 "* ]]; then
    result=warning
    text+=" (ignored as asked)"
  fi
  [[ ${result} != failed ]] || FAILED_CHECK_COUNT=$((FAILED_CHECK_COUNT + 1))
  [[ ${result} == ok ]] || CHECKS_WITH_PROBLEMS+="$1 "
  CHECK_NAME+=("$1")
  CHECK_VERDICT+=("${result}")
  CHECK_TEXT+=("${text}")
  CHECK_HINT+=("${4-}")
}

# NAME...: one that says nothing has found nothing wrong.
run_checks() {
  for CURRENT_CHECK in "$@"; do
    "check_${CURRENT_CHECK//-/_}"
    pass_check_by_default "${CURRENT_CHECK}" ''
  done
}

# fail_check, warn_check TEXT WHAT-TO-DO: what the running check has found.
fail_check() {
  record_verdict "${CURRENT_CHECK}" failed "$@"
}

warn_check() {
  record_verdict "${CURRENT_CHECK}" warning "$@"
}

# NAME
has_check_problem() {
  [[ ${CHECKS_WITH_PROBLEMS} == *" $1 "* ]]
}

# NAME TEXT: that is so if this check has said nothing else.
pass_check_by_default() {
  [[ " ${CHECK_NAME[*]} " == *" $1 "* ]] || record_verdict "$1" ok "$2"
}

print_verdicts() {
  local index line
  for index in "${!CHECK_NAME[@]}"; do
    printf -v line '  %-7s  %-14s %s' "${CHECK_VERDICT[index]}" "${CHECK_NAME[index]}" "${CHECK_TEXT[index]}"
    log_info "${line}"
    [[ ${CHECK_VERDICT[index]} != ok && -n ${CHECK_HINT[index]} ]] || continue
    while IFS= read -r line; do
      printf -v line '  %24s %s' '' "${line}"
      log_info "${line}"
    done <<< "${CHECK_HINT[index]}"
  done
}

# Only what is not ok.
print_check_problems() {
  local index
  for index in "${!CHECK_NAME[@]}"; do
    case ${CHECK_VERDICT[index]} in
      failed) log_error "${CHECK_NAME[index]}: ${CHECK_TEXT[index]}" "${CHECK_HINT[index]}" ;;
      warning) warn "${CHECK_NAME[index]}: ${CHECK_TEXT[index]}" "${CHECK_HINT[index]}" ;;
      *) ;;
    esac
  done
}

verdicts_json() {
  local index comma=''
  printf '['
  for index in "${!CHECK_NAME[@]}"; do
    json_printf "${comma}"'{"name": %s, "verdict": %s, "text": %s, "hint": %s}' \
      "${CHECK_NAME[index]}" "${CHECK_VERDICT[index]}" "${CHECK_TEXT[index]}" "${CHECK_HINT[index]}"
    comma=', '
  done
  printf ']'
}
