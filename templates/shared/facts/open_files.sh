# shellcheck shell=bash
# The files that a process has open. It goes on using a file that was deleted or replaced, but its next start cannot.

# Prints a line for each file that a process has open: the path of the descriptor, and the name that the file had last.
# Arguments: the process ID.
list_open_files() {
  local pid=$1 descriptor
  is_number "${pid}" || return 0
  for descriptor in "/proc/${pid}"/fd/*; do
    if [[ -f ${descriptor} ]]; then
      printf '%s %s\n' "${descriptor}" "$(readlink -- "${descriptor}" || true)"
    fi
  done
}

# Tests whether a path leads to one of the files that a process has open.
# Arguments: the path; the output of list_open_files.
is_among_open_files() {
  local path=$1 listing=$2 descriptor
  while read -r descriptor _; do
    if [[ ${descriptor} -ef ${path} ]]; then
      return 0
    fi
  done <<< "${listing}"
  return 1
}
