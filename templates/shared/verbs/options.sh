# shellcheck shell=bash
# The options of a command line, as each installer's OPTION_TABLE declares them.
#
# Each row of that table has three fields, separated by `|`:
#   1. The option, followed by the kind of its value if it takes one (see set_option_value).
#   2. The variable that receives the value, or VARIABLE=VALUE for an option that takes none.
#   3. The verbs that accept the option, or `all`.

GIVEN_OPTION_ROWS=() # The rows of the options that read_option has read.
OPTION_WORD_COUNT=0  # How many words of the command line the last option took up.

# Reads one option and its value, if it takes one. Exits with a usage error if either is invalid.
# Arguments: the rest of the command line, starting with the option.
# Globals: sets the option's variable and OPTION_WORD_COUNT; appends to GIVEN_OPTION_ROWS.
read_option() {
  local row synopsis target
  find_option_row "$1" row || die_usage "unknown option \"$1\""
  GIVEN_OPTION_ROWS+=("${row}")
  IFS='|' read -r synopsis target _ <<< "${row}"
  if [[ ${target} == *=* ]]; then
    printf -v "${target%=*}" '%s' "${target#*=}"
    OPTION_WORD_COUNT=1
  else
    (($# > 1)) || die_usage "$1 requires a value"
    set_option_value "$1" "$2" "${synopsis#* }" "${target}"
    OPTION_WORD_COUNT=2
  fi
}

# Finds an option's row in OPTION_TABLE.
# Arguments: option, result variable.
# Returns: 1 for an unknown option.
find_option_row() {
  local _option=$1 _result=$2 _row
  for _row in "${OPTION_TABLE[@]}"; do
    if [[ ${_row%%[ |]*} == "${_option}" ]]; then
      printf -v "${_result}" '%s' "${_row}"
      return 0
    fi
  done
  return 1
}

# Exits with a usage error unless the verb accepts every option that has been read.
require_options_of_verb() {
  local row synopsis verbs
  for row in "${GIVEN_OPTION_ROWS[@]}"; do
    IFS='|' read -r synopsis _ verbs <<< "${row}"
    if [[ ${verbs} != all && " ${verbs} " != *" ${VERB} "* ]]; then
      die_usage "${synopsis% *} can only be used with: ${verbs// /, }"
    fi
  done
}

# Validates an option's value and stores it. Exits with a usage error if the value is invalid.
# Arguments: option, value, kind of value (CHANGE, SECONDS, STATE, DIR, FILE, NAME, OUTPUT, or PATH with an optional
#   file name extension), name of the global variable to set.
# Globals: sets that variable, or appends to it if it is an array.
set_option_value() {
  local option=$1 given=$2 kind=$3 variable=$4 value=$2 valid_form=''
  case ${kind} in
    SECONDS)
      if [[ ${given} =~ ^[0-9]{1,5}$ ]]; then
        parse_padded_number value "${given}"
      else
        valid_form='a number of seconds'
      fi
      ;;
    CHANGE)
      if [[ ! ${given} =~ ^${CHANGE_SHAPE}$ ]]; then
        valid_form='the name of a change, such as create or 2-configure'
      fi
      ;;
    STATE)
      if [[ ! ${given} =~ ^(none|[0-9a-f]{1,16}:[0-9a-f]{1,16}(:(0|[1-9][0-9]{0,19}):(0|[1-9][0-9]{0,19}))?)$ ]]; then
        valid_form='none, CLUSTERID:MEMBERID or CLUSTERID:MEMBERID:TERM:INDEX, with the IDs in lowercase hexadecimal'
      fi
      ;;
    DIR)
      value=${given%/}
      if [[ ${given} != /* || ! -d ${given} ]]; then
        valid_form='the absolute path of an existing directory'
      fi
      ;;
    FILE)
      # The stub has changed the working directory, so resolve a relative path against the caller's.
      if [[ ${given} != /* ]]; then
        value=${CALLER_PWD}/${given}
      fi
      if is_path_blocked "${value}" || [[ ! -f ${value} || ! -r ${value} ]]; then
        valid_form='a readable file'
      fi
      ;;
    OUTPUT)
      if [[ ${given} != /* ]]; then
        value=${CALLER_PWD}/${given}
      fi
      if [[ -z ${given} || ${given} == -* || ${given} == */ ]]; then
        valid_form='the name of a file to write'
      fi
      ;;
    PATH*)
      if [[ ${given} != /?*"${kind#PATH}" || ${given} == *[!A-Za-z0-9/._@+-]* || ${given}/ == */../* ]]; then
        valid_form="an absolute path of the form /${kind} that contains only letters, digits and / . _ @ + -"
      fi
      ;;
    *) ;;
  esac
  [[ -z ${valid_form} ]] || die_usage "invalid value \"${given}\" for ${option}: expected ${valid_form}"
  if [[ $(declare -p "${variable}") == 'declare -a'* ]]; then
    local -n given_values=${variable}
    given_values+=("${value}")
  else
    printf -v "${variable}" '%s' "${value}"
  fi
}
