# shellcheck shell=bash
# Helpers for the hygiene checks: finding files, reporting them, and applying the --allow exceptions.

readonly MAX_LISTED_FILES=10

declare -gA USED_EXCEPTIONS=() # The keys are the --allow paths that matched a finding.
EXISTING_PATHS=()              # The result of find_existing_paths.

# Records a hygiene check as failed if it found a file that --allow does not exempt, and as ok otherwise.
# Arguments:
#   The check name, the failure message, the hint, and then the files that the check found, if any.
# Globals:
#   Adds to USED_EXCEPTIONS.
report_file_findings() {
  local check=$1 message=$2 hint=$3 file count=0 listed_files='' allowed_files=''
  local -A seen=()
  shift 3
  for file in "$@"; do
    # A directory that is mounted twice is scanned twice.
    if [[ -n ${seen[${file}]-} ]]; then
      continue
    fi
    seen[${file}]=yes
    file=${file#"${ROOT}"}
    if is_hygiene_exception "${file}"; then
      USED_EXCEPTIONS[${file}]=yes
      allowed_files+=" ${file}"
      continue
    fi
    count=$((count + 1))
    # Control characters in a file name could forge an output line or control the terminal.
    if [[ ${file} == *[[:cntrl:]]* ]]; then
      printf -v file '%q' "${file}"
    fi
    if ((count <= MAX_LISTED_FILES)); then
      listed_files+=" ${file}"
    fi
  done
  if ((count > MAX_LISTED_FILES)); then
    listed_files+=" and $((count - MAX_LISTED_FILES)) more"
  fi
  if ((count > 0)); then
    record_verdict "${check}" failed "${message}:${listed_files}" "${hint}"
  else
    record_verdict "${check}" ok "no unexpected files found${allowed_files:+; exempted with --allow:}${allowed_files}"
  fi
}

# Returns 0 if a path was passed to --allow.
# Arguments:
#   The path, relative to the image's root.
is_hygiene_exception() {
  local path=$1 allowed_path
  for allowed_path in "${ALLOWED[@]}"; do
    if [[ ${allowed_path} == "${path}" ]]; then
      return 0
    fi
  done
  return 1
}

# Warns about each --allow path that matched no finding, because a stale exception could hide a future one.
warn_about_unused_exceptions() {
  local path
  for path in "${ALLOWED[@]}"; do
    if [[ -z ${USED_EXCEPTIONS[${path}]-} ]]; then
      warn "--allow ${path} is not needed: no check reported that path"
    fi
  done
}

# Records a hygiene check as failed if find, xargs or grep is missing.
# Arguments:
#   The check name.
# Returns:
#   0 if a tool is missing, so the check cannot run; 1 otherwise.
fail_if_scan_tools_missing() {
  local check=$1
  [[ -n ${MISSING_SCAN_TOOLS} ]] || return 1
  record_verdict "${check}" failed "cannot scan the image because these tools are missing:${MISSING_SCAN_TOOLS}" \
    "Mount the image at /mnt on another machine, and run this on that machine: sh base.run -- hygiene --root /mnt" \
    "If the change is signed, first verify the file as its CHANGE.md shows."
}

# Finds the paths in the image that match glob patterns, including dangling symlinks.
# Arguments:
#   The patterns, relative to the image's root.
# Globals:
#   Sets EXISTING_PATHS. Each path starts with ROOT.
find_existing_paths() {
  local pattern path
  EXISTING_PATHS=()
  for pattern in "$@"; do
    # shellcheck disable=SC2231 # The pattern must be expanded.
    for path in "${ROOT}"${pattern}; do
      if [[ -e ${path} || -L ${path} ]]; then
        EXISTING_PATHS+=("${path}")
      fi
    done
  done
}
