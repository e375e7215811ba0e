# shellcheck shell=bash
# JSON from outside.

declare -A JSON_FIELDS=() # by its place, such as members.0.name: a string without its quotes, a number or a word

# TEXT: keys become small letters, because Go ignores their case. Fails for anything else than one whole document, and for a key twice.
parse_json() {
  local rest=$1 place token depth=0
  local -a places=('') counts=(0) kinds=()
  local item='^[[:space:]]*(,?)[[:space:]]*("([^"\\]*)"[[:space:]]*:[[:space:]]*)?("([^"\\]|\\.)*"|[-+.0-9A-Za-z]+|[][{}])'
  JSON_FIELDS=()
  [[ ${rest} =~ ^[[:space:]]*([[{]) ]] || return 1
  kinds=("${BASH_REMATCH[1]}") rest=${rest:${#BASH_REMATCH[0]}}
  while [[ ${rest} =~ ${item} ]]; do
    rest=${rest:${#BASH_REMATCH[0]}} place=${BASH_REMATCH[3],,} token=${BASH_REMATCH[4]}
    if [[ ${token} == ']' || ${token} == '}' ]]; then
      ((depth-- > 0)) || break
      continue
    fi
    # a comma but for the first one, and a key in each object
    [[ ${BASH_REMATCH[1]} == , ]] || ((counts[depth] == 0)) || return 1
    [[ ${kinds[depth]} == '[' || -n ${BASH_REMATCH[2]} ]] || return 1
    [[ -n ${BASH_REMATCH[2]} ]] || place=${counts[depth]}
    place=${places[depth]}${place//[^a-z0-9_-]/_}
    counts[depth]=$((counts[depth] + 1))
    [[ -z ${JSON_FIELDS[${place}]+x} ]] || return 1
    JSON_FIELDS[${place}]=${token}
    if [[ ${token} == '[' || ${token} == '{' ]]; then
      depth=$((depth + 1)) places[depth]=${place}. counts[depth]=0 kinds[depth]=${token}
      ((depth < 9)) || return 1
    elif [[ ${token} == \"* ]]; then
      JSON_FIELDS[${place}]=${token:1:${#token}-2}
    fi
  done
  ((depth < 0)) && [[ ! ${rest} =~ [^[:space:]] ]]
}
