# shellcheck shell=bash
# Messages. With --json, standard output holds only the JSON document.

FIRST_ERROR='' # the first error of this run, for the receipt
SANITIZED_LINE=''

# TEXT: sets PRINTABLE, one line without what steers terminals.
sanitize_line() {
  SANITIZED_LINE=${1//$'\n'/ / }
  SANITIZED_LINE=${SANITIZED_LINE//[[:cntrl:]]/?}
  # in UTF-8: U+0080 to 009F, 202A to 202E, 2066 to 2069
  SANITIZED_LINE=${SANITIZED_LINE//$'\xc2'[$'\x80'-$'\x9f']/?}
  SANITIZED_LINE=${SANITIZED_LINE//$'\xe2\x80'[$'\xaa'-$'\xae']/?}
  SANITIZED_LINE=${SANITIZED_LINE//$'\xe2\x81'[$'\xa6'-$'\xa9']/?}
}

write_line() {
  sanitize_line "$1"
  printf '%s\n' "${SANITIZED_LINE}" 2> /dev/null || true
}

log_info() {
  if [[ ${JSON_OUTPUT} == yes ]]; then write_line "$*" >&2; else write_line "$*"; fi
}

# COMMAND...: that nobody reads it changes no exit code.
print_output_of() {
  local text
  text=$("$@")
  [[ -z ${text} ]] || printf '%s\n' "${text}" 2> /dev/null || true
}

# MESSAGE [WHAT TO DO]
warn() {
  write_line "warning: $1" >&2
  [[ -z ${2-} ]] || write_line "         $2" >&2
}

# MESSAGE [WHAT TO DO]...
log_error() {
  local rest line
  [[ -n ${FIRST_ERROR} ]] || FIRST_ERROR=$1
  write_line "error: $1" >&2
  for rest in "${@:2}"; do
    while IFS= read -r line; do
      [[ -z ${line} ]] || write_line "       ${line}" >&2
    done <<< "${rest}"
  done
}

# CODE MESSAGE [WHAT TO DO]...: the EXIT trap undoes what an open journal holds.
die() {
  log_error "${@:2}"
  exit "$1"
}

# MESSAGE [WHAT TO DO]...: in the middle of a change.
fail() {
  die "${EXIT_FAILED}" "$@"
}

# MESSAGE [WHAT TO DO]...: before anything is changed.
refuse() {
  die "${EXIT_PREFLIGHT}" "$1; nothing was changed" "${@:2}"
}

# COMMAND: is it on this host?
has_command() {
  hash "$1" 2> /dev/null
}

# VARIABLE COMMAND...: of what this says.
capture_first_line() {
  local said
  said=$("${@:2}" 2> /dev/null) || true
  printf -v "$1" '%s' "${said%%$'\n'*}"
}

# VARIABLE: seconds since 1970.
get_epoch_seconds() {
  printf -v "$1" '%(%s)T' -1
}

# VARIABLE: for waiting, since the clock may be set meanwhile.
get_uptime_seconds() {
  local up
  IFS=. read -r up _ < /proc/uptime
  parse_number "$1" "${up}"
}

# For names of files, in UTC as everywhere.
timestamp() {
  printf '%(%Y%m%dT%H%M%SZ)T' -1
}

iso_time() {
  printf '%(%Y-%m-%dT%H:%M:%SZ)T' "$1"
}

# FORMAT TEXT...: each TEXT becomes a JSON string.
json_printf() {
  local text
  local -a strings=()
  for text in "${@:2}"; do
    text=${text//\\/\\\\}
    text=${text//\"/\\\"}
    text=${text//$'\n'/\\n}
    text=${text//$'\t'/\\t}
    strings+=("\"${text//[^[:print:]]/?}\"")
  done
  # shellcheck disable=SC2059 # every format is written in this script
  printf "$1" "${strings[@]}"
}

# TEXT...
json_list() {
  local item comma=''
  printf '['
  for item in "$@"; do
    json_printf "${comma}%s" "${item}"
    comma=', '
  done
  printf ']'
}
