# shellcheck shell=bash
# Sealed keys are opened in memory, with a code that never comes from an argument or the environment.

UNLOCK_FILE=''       # --unlock-file
UNSEALED_KEYS_DIR='' # the folder of the opened keys, laid out like the host
CODE=''              # what find_code has found
WRONG=''             # why a code does not open

readonly CODE_CHARACTERS=0123456789ABCDEFGHJKMNPQRSTVWXYZ
readonly CODE_LENGTH=27
readonly CODE_LINES=10000 # of a file with more, the rest is not looked at

# PATH: is this file carried only encrypted?
is_sealed() {
  [[ ${CONF[SEALED]} == yes && $1 == /* && -n ${ENTRY_INDEX[sealed$1]+x} ]]
}

# From here on get_payload_path has every key.
unseal_keys() {
  [[ ${CONF[SEALED]} == yes && ${FILES_IN_PLACE} == no ]] || return 0
  create_private_dir
  UNSEALED_KEYS_DIR=${PRIVATE_TMP_DIR}/keys
  if [[ -n ${UNLOCK_FILE} ]]; then
    find_code < "${UNLOCK_FILE}" || no_code "${UNLOCK_FILE} is empty"
  elif [[ -t 0 ]] || ! find_code; then
    ask_code
    return 0
  fi
  open_with "${CODE}" || wrong_code
}

# In standard input, what follows this host's name; else the first line as long as a code; else the first line.
find_code() {
  local line letters count named="^[^A-Za-z0-9]*${CONF[HOST]//./[.]}[^A-Za-z0-9.-]+(.*)\$"
  CODE=''
  for ((count = 0; count < CODE_LINES; count++)); do
    IFS= read -r -n 4096 line || [[ -n ${line} ]] || break
    letters=${line//[^A-Za-z0-9]/}
    if [[ ${line} =~ ${named} ]]; then
      CODE=${BASH_REMATCH[1]}
      return 0
    elif ((${#letters} == CODE_LENGTH)); then
      CODE=${line}
      return 0
    fi
    [[ -n ${CODE} || -z ${letters} ]] || CODE=${line}
  done
  [[ -n ${CODE} ]]
}

ask_code() {
  local code attempt
  { : < /dev/tty; } 2> /dev/null || no_code "there is no terminal to ask for it"
  for attempt in 1 2 3; do
    printf 'Unlock code of %s: ' "${CONF[HOST]}" > /dev/tty
    IFS= read -r code < /dev/tty || no_code "none was given"
    ! open_with "${code}" || return 0
    ((attempt == 3)) || warn "that is not the unlock code of ${CONF[HOST]}: ${WRONG}; once more"
  done
  wrong_code
}

no_code() {
  die "${EXIT_USAGE}" "the keys in this bundle are sealed and need the unlock code of ${CONF[HOST]}: $1" \
    "Give it on the terminal, on standard input, or with --unlock-file FILE. Nothing was changed."
}

wrong_code() {
  die "${EXIT_USAGE}" "that is not the unlock code of ${CONF[HOST]}: ${WRONG}" \
    "Nothing was changed. Where the bundle was made, this shows it: bundlegen unlock-codes ${CONF[CLUSTER]}"
}

# TEXT: sets PLAIN, or WRONG if the check character does not fit.
normalize_unlock_code() {
  local text=${1//[^A-Za-z0-9]/} before sum=0 index
  text=${text^^}
  text=${text//O/0}
  text=${text//[IL]/1}
  WRONG="it has ${#text} letters and digits, and a code has ${CODE_LENGTH}"
  ((${#text} == CODE_LENGTH)) || return 1
  WRONG='it has a slip (its check character does not fit), so compare each group'
  [[ ${text} != *[!"${CODE_CHARACTERS}"]* ]] || return 1
  # a polynomial over GF(32), x^5 + x^2 + 1: zero if every character is right and in its place
  for ((index = 0; index < CODE_LENGTH; index++)); do
    before=${CODE_CHARACTERS%%"${text:index:1}"*}
    sum=$(((sum << 1) ^ ((sum & 16) > 0 ? 37 : 0) ^ ${#before}))
  done
  ((sum == 0)) || return 1
  PLAIN=${text:0:CODE_LENGTH-1}
}

open_with() {
  local PLAIN='' index path
  normalize_unlock_code "$1" || return 1
  WRONG="it is a code without a slip, but another host's or another cluster's"
  for index in "${!ENTRY_PATH[@]}"; do
    path=${ENTRY_PATH[index]}
    is_sealed "${path}" || continue
    write_private_file "keys${path}" openssl enc -d -aes-256-cbc -pbkdf2 -iter 10000 -md sha256 -pass fd:3 -in "${PAYLOAD_DIR}/sealed${path}" \
      3< <(printf '%s\n' "${PLAIN}") 2> /dev/null || return 1
    [[ $(sha256 "${UNSEALED_KEYS_DIR}${path}") == "${ENTRY_SHA[index]}" ]] || return 1
  done
}
