# shellcheck shell=bash
# Numbers from outside. bash evaluates what it is given as a number, commands included, so text is matched before it is used as one.

# TEXT: a decimal number that bash can count.
is_number() {
  [[ $1 =~ ^(0|[1-9][0-9]{0,17})$ ]]
}

# VARIABLE TEXT [OTHERWISE]: fails for text that is no number.
parse_number() {
  if is_number "$2"; then
    printf -v "$1" '%s' "$2"
  else
    printf -v "$1" '%s' "${3:-0}"
    return 1
  fi
}

# TEXT: of 64 bits, as etcd's ids, revisions and indices; bash cannot count so far.
is_uint64() {
  [[ $1 =~ ^(0|[1-9][0-9]{0,19})$ ]] && ! is_greater_decimal "$1" 18446744073709551615
}

# ONE OTHER: of two numbers as text.
is_greater_decimal() {
  ((${#1} > ${#2})) || { ((${#1} == ${#2})) && [[ $1 > $2 ]]; }
}

# TEXT VARIABLE: seconds since 1970 for `Jan  2 03:04:05 2027 GMT`, which not every `date` reads.
parse_openssl_time() {
  local pattern='^([A-Z][a-z]{2}) +([1-9][0-9]?) ([0-9]{2}):([0-9]{2}):([0-9]{2}) ([1-9][0-9]{3}) GMT$'
  local year month day seconds before=JanFebMarAprMayJunJulAugSepOctNovDec
  [[ $1 =~ ${pattern} ]] || return 1
  before=${before%%"${BASH_REMATCH[1]}"*} month=$((${#before} / 3 + 1))
  day=${BASH_REMATCH[2]} year=${BASH_REMATCH[6]}
  seconds=$((10#${BASH_REMATCH[3]} * 3600 + 10#${BASH_REMATCH[4]} * 60 + 10#${BASH_REMATCH[5]}))
  # days of the Gregorian calendar, with years that begin in March, so that a leap day ends its year
  ((month > 2)) || ((year -= 1, month += 12))
  day=$((365 * year + year / 4 - year / 100 + year / 400 + (153 * (month - 3) + 2) / 5 + day - 719469))
  printf -v "$2" '%d' "$((day * 86400 + seconds))"
}
