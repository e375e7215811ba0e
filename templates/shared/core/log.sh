# shellcheck shell=bash
# Messages, fatal errors, time and JSON output. With --json, standard output contains only the JSON document.

FIRST_ERROR=''    # the first error of this run, which goes into the receipt
FIRST_HINT=''     # the remedy for that error
SANITIZED_LINE='' # the result of sanitize_line

# Turns untrusted text into a single line without characters that could control a terminal.
# Arguments: text.
# Globals: sets SANITIZED_LINE.
sanitize_line() {
  local text=$1
  SANITIZED_LINE=${text//$'\n'/ / }
  SANITIZED_LINE=${SANITIZED_LINE//[[:cntrl:]]/?}
  # These are the UTF-8 encodings of the C1 controls (U+0080 to U+009F) and of the bidirectional controls (U+202A to
  # U+202E and U+2066 to U+2069).
  SANITIZED_LINE=${SANITIZED_LINE//$'\xc2'[$'\x80'-$'\x9f']/?}
  SANITIZED_LINE=${SANITIZED_LINE//$'\xe2\x80'[$'\xaa'-$'\xae']/?}
  SANITIZED_LINE=${SANITIZED_LINE//$'\xe2\x81'[$'\xa6'-$'\xa9']/?}
}

# Prints text as one sanitized line, ignoring write errors. On a terminal, it is wrapped, and the label of a problem
# has color.
# Arguments: text.
write_line() {
  local text=$1 color='1;31' label_pattern='^( *)(error:|failed|warning:?)( .*)$'
  sanitize_line "${text}"
  wrap_for_terminal "${SANITIZED_LINE}"
  if [[ -t 1 && -z ${NO_COLOR-} && ${TERM:-dumb} != dumb && ${WRAPPED_TEXT} =~ ${label_pattern} ]]; then
    if [[ ${BASH_REMATCH[2]} == warning* ]]; then
      color=33
    fi
    printf -v WRAPPED_TEXT '%s\e[%sm%s\e[0m%s' "${BASH_REMATCH[1]}" "${color}" "${BASH_REMATCH[@]:2}"
  fi
  printf '%s\n' "${WRAPPED_TEXT}" 2> /dev/null || true
}

# Prints a progress message on standard output, or on standard error with --json.
# Arguments: the words of the message.
log_info() {
  local line=$*
  if [[ ${JSON_OUTPUT} == yes ]]; then
    write_line "${line}" >&2
  else
    write_line "${line}"
  fi
}

# Runs a command and prints its output. Write errors are ignored, so a closed pipe does not change the exit status.
# Arguments: the command and its arguments.
print_output_of() {
  local output
  output=$("$@")
  if [[ -n ${output} ]]; then
    printf '%s\n' "${output}" 2> /dev/null || true
  fi
}

# Prints a warning on standard error.
# Arguments: message, optional hint, which may have several lines.
warn() {
  local message=$1 hint=${2-}
  write_line "warning: ${message}" >&2
  write_hint '         ' "${hint}" >&2
}

# Prints an error on standard error, with the hints indented below it.
# Arguments: message, then any number of hints, each of which may have several lines.
# Globals: sets FIRST_ERROR, FIRST_HINT and FAILURE_CODE, for the first error only.
log_error() {
  local message=$1 hint
  note_failure_code "${PROBLEM_CODE}"
  if [[ -z ${FIRST_ERROR} ]]; then
    FIRST_ERROR=${message}
    printf -v FIRST_HINT '%s\n' "${@:2}"
  fi
  write_line "error: ${message}" >&2
  for hint in "${@:2}"; do
    write_hint '       ' "${hint}" >&2
  done
}

# Prints an error and exits. If a transaction is open, the EXIT trap rolls it back.
# Arguments: exit status, message, any number of hints.
die() {
  local status=$1
  log_error "${@:2}"
  exit "${status}"
}

# Exits with EXIT_FAILED. Use it for an error that occurs after the run has started to change the host.
# Arguments: message, any number of hints.
fail() {
  die "${EXIT_FAILED}" "$@"
}

# Exits with EXIT_PREFLIGHT and reports that nothing was changed. Use it only before the first change.
# Arguments: message, any number of hints.
refuse() {
  local message=$1
  die "${EXIT_PREFLIGHT}" "${message}; nothing was changed" "${@:2}"
}

# Tests whether a command is available on this host.
# Arguments: command name.
has_command() {
  local name=$1
  hash "${name}" 2> /dev/null
}

# Tests whether a command comes from uutils coreutils. All of its commands are links to one binary, so this needs no
# process.
# Arguments: command name.
is_uutils_command() {
  local name=$1
  hash "${name}" uname 2> /dev/null && [[ ${BASH_CMDS[${name}]-} -ef ${BASH_CMDS[uname]-} ]]
}

# Runs a command and stores the first line of its output. A failure of the command is ignored.
# Arguments: result variable, the command and its arguments.
capture_first_line() {
  local _result=$1 _output
  _output=$("${@:2}" 2> /dev/null) || true
  printf -v "${_result}" '%s' "${_output%%$'\n'*}"
}

# Gets the current time in seconds since the Unix epoch.
# Arguments: result variable.
get_epoch_seconds() {
  local _result=$1
  printf -v "${_result}" '%(%s)T' -1
}

# Gets the seconds since boot. Timeouts use this value because the system clock may be set during a wait.
# Arguments: result variable.
get_uptime_seconds() {
  local _result=$1 _uptime
  IFS=. read -r _uptime _ < /proc/uptime
  parse_number "${_result}" "${_uptime}"
}

# Prints the current UTC time in a form that suits file names, such as 20270102T030405Z.
timestamp() {
  printf '%(%Y%m%dT%H%M%SZ)T' -1
}

# Prints a time in ISO 8601 format, in UTC.
# Arguments: seconds since the Unix epoch.
iso_time() {
  local seconds=$1
  printf '%(%Y-%m-%dT%H:%M:%SZ)T' "${seconds}"
}

# Works like printf, but first converts each value to a quoted JSON string.
# Arguments: format, values.
json_printf() {
  local format=$1 value
  local -a strings=()
  for value in "${@:2}"; do
    # Most values are names, paths and checksums, which need no escaping.
    if [[ ${value} != *[![:alnum:]\ ./:_-]* ]]; then
      strings+=("\"${value}\"")
      continue
    fi
    value=${value//\\/\\\\}
    value=${value//\"/\\\"}
    value=${value//$'\n'/\\n}
    value=${value//$'\t'/\\t}
    strings+=("\"${value//[^[:print:]]/?}\"")
  done
  # shellcheck disable=SC2059 # Every format is a literal in this script.
  printf "${format}" "${strings[@]}"
}

# Prints the arguments as a JSON array of strings.
json_list() {
  local item separator=''
  printf '['
  for item in "$@"; do
    json_printf "${separator}%s" "${item}"
    separator=', '
  done
  printf ']'
}

# Prints a usage error and exits with EXIT_USAGE.
# Arguments: message.
die_usage() {
  local message=$1
  die "${EXIT_USAGE}" "${message}" "Use --help to list the verbs and options."
}
