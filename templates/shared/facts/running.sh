# shellcheck shell=bash
# The run that holds the lock of this host.

# Prints the process ID of the run that holds the lock, and its verb. The holder writes the ID into the lock file, where
# it stays if the run is killed. The lock itself is not tried, because that could make a run refuse to start.
# Returns: 1 if no run holds the lock.
print_lock_holder() {
  local pid word verb=''
  local -a words
  pid=$(read_first_line /run/bundlegen/lock)
  is_number "${pid}" && mapfile -d '' -t words 2> /dev/null < "/proc/${pid}/cmdline" || return 1
  for word in "${words[@]}"; do
    if [[ -z ${verb} && ${word} == ?(*/)install.sh ]]; then
      verb=install
    elif [[ -n ${verb} && ${word} == +([a-z-]) && -n ${VERB_REQUIREMENTS[${word}]+x} ]]; then
      verb=${word}
      break
    fi
  done
  [[ -n ${verb} ]] && printf '%s %s' "${pid}" "${verb}"
}

# Tests whether a run holds the lock of this host.
is_run_in_progress() {
  print_lock_holder > /dev/null
}
