# shellcheck shell=bash
# A parser for untrusted JSON.

# The last parsed document, flattened. A key is a dotted path such as members.0.name. A value is a string without its
# quotes (escapes are not decoded), a number, a literal such as `true`, or the opening bracket of an array or object.
declare -A JSON_FIELDS=()

# Parses a JSON object or array. Keys are converted to lowercase, because Go's decoder ignores their case.
# Arguments: JSON text.
# Globals: replaces the contents of JSON_FIELDS.
# Returns: 1 unless the text is exactly one complete document without duplicate keys or excessive nesting.
parse_json() {
  local rest=$1 key token depth=0
  # These stacks hold, for each open array or object, its path prefix, its number of items and its opening bracket.
  local -a prefixes=('') counts=(0) brackets=()
  # An item is an optional comma (group 1), an optional key with its colon (2; the bare key is 3) and a token (4).
  local item_pattern='^[[:space:]]*(,?)[[:space:]]*("([^"\\]*)"[[:space:]]*:[[:space:]]*)?'
  item_pattern+='("([^"\\]|\\.)*"|[-+.0-9A-Za-z]+|[][{}])'
  JSON_FIELDS=()
  [[ ${rest} =~ ^[[:space:]]*([[{]) ]] || return 1
  brackets=("${BASH_REMATCH[1]}")
  rest=${rest:${#BASH_REMATCH[0]}}
  while [[ ${rest} =~ ${item_pattern} ]]; do
    rest=${rest:${#BASH_REMATCH[0]}}
    key=${BASH_REMATCH[3],,}
    token=${BASH_REMATCH[4]}
    if [[ ${token} == ']' || ${token} == '}' ]]; then
      depth=$((depth - 1))
      ((depth >= 0)) || break
      continue
    fi
    # Every item except the first needs a comma.
    if [[ ${BASH_REMATCH[1]} != , ]] && ((counts[depth] > 0)); then
      return 1
    fi
    # Only an array may have items without a key. They are stored under their index.
    if [[ -z ${BASH_REMATCH[2]} ]]; then
      [[ ${brackets[depth]} == '[' ]] || return 1
      key=${counts[depth]}
    fi
    key=${prefixes[depth]}${key//[^a-z0-9_-]/_}
    counts[depth]=$((counts[depth] + 1))
    [[ -z ${JSON_FIELDS[${key}]+x} ]] || return 1
    JSON_FIELDS[${key}]=${token}
    if [[ ${token} == '[' || ${token} == '{' ]]; then
      depth=$((depth + 1))
      prefixes[depth]=${key}. counts[depth]=0 brackets[depth]=${token}
      ((depth < 9)) || return 1
    elif [[ ${token} == \"* ]]; then
      JSON_FIELDS[${key}]=${token:1:${#token}-2}
    fi
  done
  ((depth < 0)) && [[ ! ${rest} =~ [^[:space:]] ]]
}
