# shellcheck shell=bash
# The site's own program (backup.afterSnapshot), which copies a scheduled snapshot away.

AFTER_SNAPSHOT_PID='' # the process that enforces the time limit, while the program runs

# Runs the program, unless users other than root could have modified it, and records the result for the health check.
# Arguments: the snapshot; its checksum.
# Globals: sets AFTER_SNAPSHOT_ERROR.
# Returns: 1 if the program did not run or did not succeed.
run_after_snapshot_program() {
  require_effect backups
  local file=$1 checksum=$2 program=${CONF[AFTER_SNAPSHOT]} limit=${CONF[AFTER_SNAPSHOT_SECONDS]} status=0
  if ! AFTER_SNAPSHOT_ERROR=$(describe_after_snapshot_obstacle); then
    # If this run is killed, the record stays as it is.
    record_after_snapshot_result "${file}" 'was interrupted'
    at_exit stop_after_snapshot_program
    # timeout starts a process group, so that it also stops the program's children. This run's TMPDIR is in memory.
    (
      trap - PIPE
      unset TMPDIR
      cd / && exec timeout --kill-after=10 "${limit}" "${program}" "${file}" "${checksum}"
    ) < /dev/null 9>&- &
    AFTER_SNAPSHOT_PID=$!
    wait "${AFTER_SNAPSHOT_PID}" 2> /dev/null || status=$?
    AFTER_SNAPSHOT_PID=''
    case ${status} in
      0) AFTER_SNAPSHOT_ERROR='' ;;
      "${TIMEOUT_STATUS}") AFTER_SNAPSHOT_ERROR="did not finish within ${limit} s" ;;
      137) AFTER_SNAPSHOT_ERROR="was killed, or did not finish within ${limit} s" ;;
      *) AFTER_SNAPSHOT_ERROR="exited with status ${status}" ;;
    esac
  fi
  record_after_snapshot_result "${file}" "${AFTER_SNAPSHOT_ERROR}"
  [[ -z ${AFTER_SNAPSHOT_ERROR} ]] || return 1
  write_state_file "${HOST_STATE_DIR}/${ACCEPTED_SNAPSHOT_RECORD}" "${file}"$'\n' || true
}

# Writes the record that read_after_snapshot_failure reads. A failure only prints a warning.
# Arguments: the snapshot; what went wrong, or an empty string.
record_after_snapshot_result() {
  require_effect backups
  local file=$1 error=$2
  write_state_file "${HOST_STATE_DIR}/${AFTER_SNAPSHOT_RECORD}" "$$ ${file} ${error}"$'\n' \
    || warn "cannot write ${HOST_STATE_DIR}/${AFTER_SNAPSHOT_RECORD}, so the health check will not know the result"
}

# Stops the program if this run ends before it does.
stop_after_snapshot_program() {
  require_effect backups
  if [[ -n ${AFTER_SNAPSHOT_PID} ]]; then
    kill -TERM "${AFTER_SNAPSHOT_PID}" 2> /dev/null || true
  fi
}
