# shellcheck shell=bash
# Repetition of a command until it succeeds.

RETRY_ELAPSED_SECONDS=0 # How long retry has been running, for use by the command that it calls.

# Repeats a command while it returns 1, and prints HEALTH_REASON as progress every 10 seconds.
# Arguments: the timeout in seconds; the pause between attempts in seconds; the command and its arguments.
# Globals: RETRY_ELAPSED_SECONDS
# Returns: the status of the last attempt.
retry() {
  local timeout_seconds pause_seconds=$2 started_at now status last_progress=0
  parse_number timeout_seconds "$1" || true
  shift 2
  get_uptime_seconds started_at
  while true; do
    get_uptime_seconds now
    RETRY_ELAPSED_SECONDS=$((now - started_at))
    status=0
    "$@" || status=$?
    if ((status != 1 || RETRY_ELAPSED_SECONDS >= timeout_seconds)); then
      return "${status}"
    fi
    if ((RETRY_ELAPSED_SECONDS >= last_progress + 10)); then
      last_progress=${RETRY_ELAPSED_SECONDS}
      log_info "  ${RETRY_ELAPSED_SECONDS} s: ${HEALTH_REASON}"
    fi
    sleep "${pause_seconds}"
  done
}
