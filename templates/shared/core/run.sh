# shellcheck shell=bash
# Process setup and teardown: exit statuses, the environment, standard streams and traps.

readonly EXIT_USAGE=2 EXIT_WRONG_HOST=10 EXIT_PREFLIGHT=11 EXIT_DAMAGED=12
readonly EXIT_FAILED=13 EXIT_UNHEALTHY=14 EXIT_LOCKED=15

CALLER_PWD=''    # the directory from which the bundle was started
CALLER_TMPDIR='' # the caller's TMPDIR, where killed runs may have left unpacked bundles
BUNDLE_FILE=''   # the path of the bundle, if its self-extracting stub started this script
RUN_PID=$$       # the process that runs the exit handlers

# Replaces the caller's environment and umask with fixed ones, after saving the few values that the installer needs.
# Globals: sets CALLER_PWD, CALLER_TMPDIR and BUNDLE_FILE.
clean_environment() {
  local name
  CALLER_PWD=${USER_PWD:-${PWD}}
  CALLER_TMPDIR=${TMPDIR-}
  # The stub sets this variable, but so could anyone else. Data read from the file is verified before use.
  if [[ ${BUNDLEGEN_FILE-} == /* ]]; then
    BUNDLE_FILE=${BUNDLEGEN_FILE}
  fi
  for name in $(compgen -e); do
    if [[ ${name} != TERM ]]; then
      export -n "${name?}" 2> /dev/null || true
    fi
  done
  unset BASH_COMPAT BASH_ENV BASH_XTRACEFD BUNDLEGEN_FILE BUNDLEGEN_IMAGES_AT CDPATH ENV EXECIGNORE FIGNORE \
    GLOBIGNORE IFS LANG LANGUAGE "${!LC_@}" POSIXLY_CORRECT PS4 TIMEFORMAT TMPDIR
  # The distribution's tools come before /usr/local/bin, which may hold replacements with fewer features.
  export PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin:/opt/bin
  export LC_ALL=C TZ=UTC0 HOME=/root
  # Bash writes here-strings that do not fit in a pipe to TMPDIR, and /tmp may be full, read-only or shared.
  if [[ -w /run ]]; then
    export TMPDIR=/run
  fi
  umask 077
}

# Ignores SIGPIPE and connects any closed standard stream to /dev/null, so that a lost terminal cannot end the run.
prepare_standard_streams() {
  trap '' PIPE
  # The streams cannot be inspected in a chroot without /proc.
  [[ -e /proc/self/stat ]] || return 0
  if is_stream_closed 0; then
    exec 0< /dev/null
  fi
  if is_stream_closed 1; then
    exec 1> /dev/null
  fi
  if is_stream_closed 2; then
    exec 2> /dev/null
  fi
}

# Tests whether the caller left a standard stream closed. Bash may then have opened this script on that descriptor.
# Arguments: file descriptor.
is_stream_closed() {
  local link=/proc/$$/fd/$1
  [[ ! -e ${link} || ${link} -ef ${BASH_SOURCE[0]} ]]
}

# Tests whether this host has a bundlegen-apply that requires the signature of a person.
has_required_signer() {
  [[ -x ${APPLY_COMMAND_PATH} ]] && ! grep -q -F "readonly SIGNER=''" "${APPLY_COMMAND_PATH}"
}

# Tests whether hints run bundles with bundlegen-apply, if the host has it. A bundle that was started with sh may lack a
# signature that this host accepts, as after the loss of the store.
prefers_apply_command() {
  [[ -z ${BUNDLE_FILE} || -n ${BUNDLEGEN_DIRECTORY+set} ]] || has_required_signer
}

# Prepares the streams and the environment, and installs the traps. Call it before anything else.
# Globals: sets RUN if this host has the command that verifies a bundle's signature before running it, and SUDO.
begin_run() {
  prepare_standard_streams
  clean_environment
  if [[ -x ${APPLY_COMMAND_PATH} ]] && prefers_apply_command; then
    # The full path also works with RHEL's sudo, whose PATH lacks /usr/local/sbin.
    RUN=${APPLY_COMMAND_PATH}
  fi
  if [[ -n ${SUDO_USER-} ]] || ((EUID != 0)); then
    SUDO='sudo '
  fi
  install_traps
}

# Continues the run in a child process, which has exit handlers of its own. Call it first in that child.
# Globals: resets RUN_PID and EXIT_HANDLERS.
continue_run_in_child() {
  RUN_PID=${BASHPID} EXIT_HANDLERS=()
  set -e
  install_traps
}

# Installs the handlers for the end of the run, for errors and for signals.
install_traps() {
  trap on_exit EXIT
  trap on_error ERR
  trap 'on_signal 1' HUP
  trap 'on_signal 2' INT
  trap 'on_signal 15' TERM
}

EXIT_HANDLERS=()   # the functions registered with at_exit
RUN_EXIT_STATUS=0  # the status with which this run ends, for those functions
IS_RUN_RECORDED=no # whether a failure of this run is kept for reports (see watch_run)

# Registers a function to call when the run ends. Handlers run in reverse order of registration.
# Arguments: function name.
# Globals: appends to EXIT_HANDLERS.
at_exit() {
  local handler=$1
  EXIT_HANDLERS+=("${handler}")
}

# Handles the EXIT trap: rolls back an open transaction, runs the exit handlers, and exits.
on_exit() {
  local status=$? index
  # A signal can also reach a child that was just forked. Only the main process may roll back.
  [[ ${BASHPID} == "${RUN_PID}" ]] || exit "${status}"
  # If a signal interrupted `IFS= read`, that IFS is still in effect here.
  IFS=$' \t\n'
  trap '' HUP INT TERM
  trap - ERR
  set +e
  # From here on, the run only undoes its changes, cleans up and records its result.
  EFFECT_ROW=rollback
  if [[ ${TRANSACTION_STATE} == open ]]; then
    "${ROLLBACK_HANDLER}"
    status=${EXIT_FAILED}
  fi
  RUN_EXIT_STATUS=${status}
  for ((index = ${#EXIT_HANDLERS[@]} - 1; index >= 0; index--)); do
    "${EXIT_HANDLERS[index]}"
  done
  exit "${status}"
}

# Handles the ERR trap: reports the command that failed unexpectedly, and its location.
on_error() {
  # A failure in a subshell also fails its parent, so only the main shell reports it.
  [[ ${BASHPID} == "${RUN_PID}" ]] || return 0
  log_error "unexpected: the command \`${BASH_COMMAND}\` failed in ${FUNCNAME[1]-main}, line ${BASH_LINENO[0]}"
}

# Handles a signal: exits with status 128 plus the signal number.
# Arguments: signal number.
on_signal() {
  local signal
  parse_number signal "$1" || true
  PROBLEM_CODE=interrupted die "$((128 + signal))" "interrupted by signal ${signal}"
}

# Tests whether the installer operates on the running system, as opposed to a directory tree given with --root.
is_live_system() {
  [[ -z ${ROOT} ]]
}
