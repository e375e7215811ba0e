# shellcheck shell=bash
# Time limits for external commands that can hang.

# The limits in seconds. They are generous, because a slow host is more common than a hung one.
readonly VERSION_TIME_LIMIT=30    # for printing a version
readonly COMMAND_TIME_LIMIT=120   # for a query or a small change
readonly TRANSFER_TIME_LIMIT=3600 # for importing images or restoring a snapshot
readonly TIMEOUT_STATUS=124

# Runs an external command, and stops it with a message on standard error if it exceeds a time limit.
# Arguments: the limit in seconds, the command and its arguments.
# Returns: the command's status, or TIMEOUT_STATUS.
run_with_time_limit() {
  local seconds=$1 status=0
  # Without --foreground, the command would get its own process group, which Ctrl-C does not reach.
  local -a options=(--foreground --kill-after=5 "${seconds}")
  shift
  timeout "${options[@]}" "$@" || status=$?
  if ((status == TIMEOUT_STATUS)); then
    printf 'timed out after %s seconds\n' "${seconds}" >&2
  fi
  return "${status}"
}
