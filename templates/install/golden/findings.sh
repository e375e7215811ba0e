# shellcheck shell=bash
# What hygiene's checks have found, and exceptions (--allow).

# NAME TEXT HINT FILE...: Gives a verdict that names these files, as far as they are not allowed.
report_file_findings() {
  local name=$1 text=$2 hint=$3 listed='' count=0 file allowed=''
  local -A seen=()
  shift 3
  for file in "$@"; do
    # a folder that is mounted twice is searched twice
    [[ -z ${seen[${file}]-} ]] || continue
    seen[${file}]=yes
    file=${file#"${ROOT}"}
    if is_allowed "${file}"; then
      ALLOWED_FOUND[${file}]=yes
      allowed+=" ${file}"
      continue
    fi
    count=$((count + 1))
    # a name could look like another line, or control the terminal
    [[ ${file} != *[[:cntrl:]]* ]] || printf -v file '%q' "${file}"
    ((count > MAX_LISTED_FILES)) || listed+=" ${file}"
  done
  ((count <= MAX_LISTED_FILES)) || listed+=" and $((count - MAX_LISTED_FILES)) more"
  if ((count > 0)); then
    record_verdict "${name}" failed "${text}:${listed}" "${hint}"
  else
    record_verdict "${name}" ok "none${allowed:+ but what is allowed:}${allowed}"
  fi
}

declare -gA ALLOWED_FOUND=()

is_allowed() {
  local path
  for path in "${ALLOWED[@]}"; do
    [[ ${path} != "$1" ]] || return 0
  done
  return 1
}

# One day they would let something else through.
warn_of_unused_exceptions() {
  local path
  for path in "${ALLOWED[@]}"; do
    [[ -n ${ALLOWED_FOUND[${path}]-} ]] || warn "--allow ${path}: nothing was found there, so the exception is not needed"
  done
}

# NAME: Fails this check if find, xargs or grep is missing.
fail_if_scan_tools_missing() {
  [[ -n ${MISSING_SCAN_TOOLS} ]] || return 1
  record_verdict "$1" failed "cannot be told: these programs are missing:${MISSING_SCAN_TOOLS}" "Check the image from outside: hygiene --root DIR"
}

# find_existing_paths PATTERN...: Sets EXISTING to what there is in the image.
EXISTING_PATHS=()
find_existing_paths() {
  local pattern path
  EXISTING_PATHS=()
  for pattern in "$@"; do
    # shellcheck disable=SC2231  # the pattern is to be expanded
    for path in "${ROOT}"${pattern}; do
      [[ ! -e ${path} && ! -L ${path} ]] || EXISTING_PATHS+=("${path}")
    done
  done
}
