# shellcheck shell=bash
# The site's own program (backup.afterSnapshot): whether root can trust it, and how its last run ended.

# These two are below the state directory.
readonly AFTER_SNAPSHOT_RECORD=snapshots/.after-snapshot ACCEPTED_SNAPSHOT_RECORD=snapshots/.accepted-snapshot
readonly MAX_SYMBOLIC_LINKS=40 # the limit of Linux, path_resolution(7)

AFTER_SNAPSHOT_ERROR='' # why this run's call of the program failed, as a verb phrase

# Prints why root must not or cannot run a program, as a verb phrase.
# Arguments: the absolute path of the program.
# Returns: 1 if there is no reason.
describe_unusable_program() {
  local program=$1 path
  if path=$(find_modifiable_component "${program}"); then
    printf 'is not run, because users other than root can modify %s' "${path}"
  elif [[ ! -f ${program} || ! -x ${program} ]]; then
    printf 'is missing or is not executable'
  else
    return 1
  fi
}

# Prints the first directory or file on the way to a path that root does not own, or that others may write to.
# Symbolic links are followed one at a time, because whoever can replace any of them chooses the program.
# Arguments: an absolute path.
# Returns: 1 if there is none.
find_modifiable_component() {
  local rest=$1/ directory='' path target link_count=0
  while [[ -n ${rest} ]]; do
    path=${directory}/${rest%%/*} rest=${rest#*/}
    if [[ -L ${path} ]]; then
      ((link_count++ < MAX_SYMBOLIC_LINKS)) || return 1
      target=$(readlink -- "${path}") || return 1
      rest=${target}/${rest}
      if [[ ${target} == /* ]]; then
        directory=''
      fi
    elif [[ ! -e ${path} ]]; then
      return 1
    # With an access control list, the group's permissions are the limit for all named users and groups.
    elif [[ $(stat -c '%u %a' -- "${path}" || true) != 0\ *([0-7])[0145][0145] ]]; then
      printf '%s' "${path}"
      return 0
    else
      directory=${path%/}
    fi
  done
  return 1
}

# Prints how the last run of the program failed, and for which snapshot.
# Returns: 1 if it succeeded, is still running or has never run.
read_after_snapshot_failure() {
  local pid file error command_line=''
  read -r -n 4096 pid file error 2> /dev/null < "${HOST_STATE_DIR}/${AFTER_SNAPSHOT_RECORD}" || return 1
  [[ -n ${error} ]] && is_number "${pid}" || return 1
  # After a reboot, another process may have the same ID.
  command_line=$(tr '\0' ' ' 2> /dev/null < "/proc/${pid}/cmdline") || true
  [[ ${command_line} != *install.sh\ *snapshot* ]] || return 1
  printf '%s (snapshot: %s)' "${error}" "${file}"
}

# Prints the path of the last snapshot for which the program succeeded.
# Returns: 1 if there is none, or no program is configured any more.
print_accepted_snapshot() {
  local file
  [[ -n ${CONF[AFTER_SNAPSHOT]} ]] || return 1
  read -r -n 4096 file 2> /dev/null < "${HOST_STATE_DIR}/${ACCEPTED_SNAPSHOT_RECORD}" || return 1
  printf '%s' "${file}"
}
