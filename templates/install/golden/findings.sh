# shellcheck shell=bash
# Helpers for the hygiene checks: finding files, reporting them, and applying the --allow exceptions.

readonly MAX_LISTED_FILES=10
readonly SCAN_REMEDY='Mount the image at /mnt on another machine, and run: sudo sh base.run -- hygiene --root /mnt'

declare -gA USED_EXCEPTIONS=() # The keys are the --allow paths that matched a finding.
EXISTING_PATHS=()              # The result of find_existing_paths.

# Records a hygiene check as failed if it found a file that --allow does not exempt, and as ok otherwise.
# Arguments:
#   The check name, the failure message, the hint, and then the files that the check found, if any.
# Globals:
#   Adds to USED_EXCEPTIONS. A caller can set FAILURE_VERDICT to record a warning instead.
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
    record_verdict "${check}" "${FAILURE_VERDICT}" "${message}:${listed_files}" "${hint}"
  else
    pass_check_by_default "${check}" \
      "no unexpected files found${allowed_files:+; exempted with --allow:}${allowed_files}"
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

# Records that a check for secrets could not run, if the scan cannot. That is a failure, because keys must never be
# cloned unseen.
# Arguments:
#   The check name.
# Returns:
#   0 if the check cannot run; 1 otherwise.
fail_if_scan_is_impossible() {
  local check=$1 hint=${SCAN_REMEDY}$'\n'"If the change is signed, first verify the file as its CHANGE.md shows."
  [[ -n ${SCAN_OBSTACLE} ]] || return 1
  record_verdict "${check}" failed "cannot scan the image, because ${SCAN_OBSTACLE}" "${hint}"
  CHECK_STATE[-1]=not-checked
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

# Returns 0 if a path in the image matches one of the glob patterns.
# Arguments:
#   The patterns, relative to the image's root.
has_any_path() {
  local -a EXISTING_PATHS
  find_existing_paths "$@"
  ((${#EXISTING_PATHS[@]} > 0))
}

# Returns 0 if the image has one of the given programs.
# Arguments:
#   The names of the programs.
has_any_program() {
  local name
  for name in "$@"; do
    if has_any_path {,/usr,/usr/local}/{bin,sbin}/"${name}"; then
      return 0
    fi
  done
  return 1
}

# Prints a configuration file of the image without its comment lines. Prints nothing unless it is a regular file.
# Arguments:
#   The path, starting with ROOT.
print_settings_in_file() {
  local path line
  path=$(resolve_path_in_image "${1#"${ROOT}"}") || return 0
  [[ -f ${path} ]] || return 0
  while IFS= read -r line || [[ -n ${line} ]]; do
    if [[ ! ${line} =~ ^[[:space:]]*[#\;] ]]; then
      printf '%s\n' "${line}"
    fi
  done < "${path}"
}
