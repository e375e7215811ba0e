# shellcheck shell=bash
# How a run begins and ends.

readonly EXIT_USAGE=2 EXIT_WRONG_HOST=10 EXIT_PREFLIGHT=11 EXIT_DAMAGED=12
readonly EXIT_FAILED=13 EXIT_UNHEALTHY=14 EXIT_LOCKED=15

CALLER_PWD=''          # where the bundle was started
CALLER_TMPDIR=''       # where its stub may have left folders of dead runs
BUNDLE_FILE=''         # the bundle's own file, if its stub started this
BUNDLE_IMAGES_OFFSET=0 # where in it the images begin

# Nothing of the caller's counts.
clean_environment() {
  local name
  CALLER_PWD=${USER_PWD:-${PWD}}
  CALLER_TMPDIR=${TMPDIR-}
  # said by the stub, or by anybody: what is read there is checked before it is used
  [[ ${BUNDLEGEN_FILE-} != /* || ! ${BUNDLEGEN_IMAGES_AT-} =~ ^(0|[1-9][0-9]{0,14})$ ]] \
    || BUNDLE_FILE=${BUNDLEGEN_FILE} BUNDLE_IMAGES_OFFSET=${BUNDLEGEN_IMAGES_AT}
  for name in $(compgen -e); do
    [[ ${name} == TERM ]] || export -n "${name?}" 2> /dev/null || true
  done
  unset BASH_COMPAT BASH_ENV BASH_XTRACEFD BUNDLEGEN_FILE BUNDLEGEN_IMAGES_AT CDPATH ENV EXECIGNORE FIGNORE GLOBIGNORE IFS LANG LANGUAGE \
    "${!LC_@}" POSIXLY_CORRECT PS4 TIMEFORMAT TMPDIR
  # the system's own programs before those of /usr/local/bin, which may do less
  export PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin:/opt/bin
  export LC_ALL=C TZ=UTC0 HOME=/root
  # where bash puts what it cannot hold in a pipe: /tmp may be full, read-only or shared
  if [[ -w /run ]]; then export TMPDIR=/run; fi
  umask 077
}

# A closed terminal does not kill this run.
open_streams() {
  trap '' PIPE
  # a chroot without /proc: nothing can be told of them
  [[ -e /proc/self/stat ]] || return 0
  # bash itself puts this script where a stream is missing
  [[ -e /proc/$$/fd/0 && ! /proc/$$/fd/0 -ef ${BASH_SOURCE[0]} ]] || exec 0< /dev/null
  [[ -e /proc/$$/fd/1 && ! /proc/$$/fd/1 -ef ${BASH_SOURCE[0]} ]] || exec 1> /dev/null
  [[ -e /proc/$$/fd/2 && ! /proc/$$/fd/2 -ef ${BASH_SOURCE[0]} ]] || exec 2> /dev/null
}

begin_run() {
  open_streams
  clean_environment
  [[ ! -x ${APPLY_COMMAND_PATH} ]] || RUN=${APPLY_COMMAND_PATH##*/}
  trap on_exit EXIT
  trap on_error ERR
  trap 'on_signal 1' HUP
  trap 'on_signal 2' INT
  trap 'on_signal 15' TERM
}

AT_EXIT=()

# FUNCTION: called when this run ends, the last one first.
at_exit() {
  AT_EXIT+=("$1")
}

# An open journal is undone.
on_exit() {
  local code=$? index
  # a signal may hit a process forked a moment ago as well, which must not undo too
  [[ ${BASHPID} == "$$" ]] || exit "${code}"
  # a signal that interrupts `IFS= read` leaves that IFS in force here
  IFS=$' \t\n'
  trap '' HUP INT TERM
  trap - ERR
  set +e
  if [[ ${TRANSACTION_STATE} == open ]]; then
    "${ROLLBACK_HANDLER}"
    code=${EXIT_FAILED}
  fi
  for ((index = ${#AT_EXIT[@]} - 1; index >= 0; index--)); do
    "${AT_EXIT[index]}"
  done
  exit "${code}"
}

on_error() {
  # a subshell's failure is the caller's as well: say it once
  ((BASH_SUBSHELL == 0)) || return 0
  log_error "unexpected: \`${BASH_COMMAND}\` failed in ${FUNCNAME[1]-main}, line ${BASH_LINENO[0]}"
}

on_signal() {
  die "$((128 + $1))" "interrupted by signal $1"
}
