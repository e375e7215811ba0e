# shellcheck shell=bash
# Hints, and the commands in them, which must work for the user who reads them.
#
# A command that needs root is marked where it is written: with ${SUDO}, or with print_as_root if its shell needs root
# too. Finished text is never rewritten, because it may quote a log.

SUDO='' # `sudo ` if the reader is not logged in as root. It is empty with --json, which has the commands for root.

# Prints the lines of a hint.
# Arguments: the indentation; the hint, which may have several lines.
write_hint() {
  local indentation=$1 hint=$2 line
  while IFS= read -r line; do
    if [[ -n ${line} ]]; then
      write_line "${indentation}${line}"
    fi
  done <<< "${hint}"
}

# Prints a command line for a hint, so that root runs all of its parts, opens its files and expands its patterns.
# Arguments: the command line.
print_as_root() {
  local command=$1
  if [[ -n ${SUDO} ]]; then
    printf '%sbash -c %s' "${SUDO}" "${command@Q}"
  else
    printf '%s' "${command}"
  fi
}
