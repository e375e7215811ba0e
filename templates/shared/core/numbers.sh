# shellcheck shell=bash
# Parsing of untrusted numbers. Bash evaluates any text in an arithmetic context, including command substitutions, so
# text must match a pattern before it is used as a number.

# Tests whether text is a non-negative decimal integer that is small enough for bash arithmetic.
# Arguments: text.
is_number() {
  local text=$1
  # These patterns are much faster than a regular expression, which bash compiles on every use.
  [[ ${text} == [0-9]* && ${text} != *[!0-9]* && ${text} != 0?* ]] && ((${#text} <= 18))
}

# Stores text in a variable if it is a number, and a default value otherwise.
# Arguments: result variable, text, optional default (0).
# Returns: 1 if the text is not a number.
parse_number() {
  local _result=$1 _text=$2 _default=${3:-0}
  if is_number "${_text}"; then
    printf -v "${_result}" '%s' "${_text}"
  else
    printf -v "${_result}" '%s' "${_default}"
    return 1
  fi
}

# Stores text in a variable if it is a number that may have leading zeros, and 0 otherwise.
# Arguments: result variable, text.
# Returns: 1 if the text is not such a number.
parse_padded_number() {
  local _result=$1 _text=$2
  while [[ ${_text} == 0?* ]]; do
    _text=${_text#0}
  done
  parse_number "${_result}" "${_text}"
}

# Tests whether text is an unsigned 64-bit integer, as etcd's IDs, revisions and Raft indexes are. Such a value can be
# too large for bash arithmetic.
# Arguments: text.
is_uint64() {
  local text=$1
  [[ ${text} =~ ^(0|[1-9][0-9]{0,19})$ ]] && ! is_greater_decimal "${text}" 18446744073709551615
}

# Tests whether the first number is greater than the second. It compares them as text, so they may have any size.
# Arguments: two decimal numbers without leading zeros.
is_greater_decimal() {
  local left=$1 right=$2
  if ((${#left} == ${#right})); then
    [[ ${left} > ${right} ]]
  else
    ((${#left} > ${#right}))
  fi
}

# Converts a time as openssl prints it (`Jan  2 03:04:05 2027 GMT`) to seconds since the Unix epoch. Not every
# implementation of `date` can parse this format.
# Arguments: text, result variable.
# Returns: 1 if the text has another format.
parse_openssl_time() {
  local _text=$1 _result=$2 _year _month _day _days _seconds
  local _pattern='^([A-Z][a-z]{2}) +([1-9][0-9]?) ([0-9]{2}):([0-9]{2}):([0-9]{2}) ([1-9][0-9]{3}) GMT$'
  local _months=JanFebMarAprMayJunJulAugSepOctNovDec _earlier_months
  [[ ${_text} =~ ${_pattern} ]] || return 1
  _earlier_months=${_months%%"${BASH_REMATCH[1]}"*}
  _month=$((${#_earlier_months} / 3 + 1))
  _day=${BASH_REMATCH[2]}
  _year=${BASH_REMATCH[6]}
  _seconds=$((10#${BASH_REMATCH[3]} * 3600 + 10#${BASH_REMATCH[4]} * 60 + 10#${BASH_REMATCH[5]}))
  # Count Gregorian days in years that begin in March, so that a leap day is the last day of its year.
  if ((_month <= 2)); then
    _year=$((_year - 1))
    _month=$((_month + 12))
  fi
  _days=$((365 * _year + _year / 4 - _year / 100 + _year / 400 + (153 * (_month - 3) + 2) / 5 + _day - 719469))
  printf -v "${_result}" '%d' "$((_days * 86400 + _seconds))"
}
