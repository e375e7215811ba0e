# shellcheck shell=bash
# Whether kubelet and the container runtime are there to start or stop a Pod that a run is waiting for.

# How long they may be stopped during a wait, as they are during a package upgrade. A rollback lowers it to 0, because
# it loses nothing by ending its wait.
STOPPED_SERVICE_GRACE_SECONDS=20

STOPPED_SERVICES=''      # The units that were stopped at the last look, separated by spaces.
SERVICES_STOPPED_SINCE=0 # The uptime at which they were first seen to be stopped.
SERVICES_CHECKED_AT=0    # The uptime at the last look.

# Tests whether a unit is stopped, and systemd has no job to start it.
is_unit_stopped() {
  local unit=$1
  # A job may finish between the first two questions.
  [[ $(systemctl is-active "${unit}" 2> /dev/null) == @(inactive|failed) ]] \
    && [[ $(systemctl show -p Job "${unit}" 2> /dev/null) != Job=[1-9]* ]] \
    && [[ $(systemctl is-active "${unit}" 2> /dev/null) == @(inactive|failed) ]]
}

# Tests whether the container runtime is stopped, or exits at every start. One that has no unit counts as running.
is_runtime_stopped() {
  local unit RUNTIME_PID
  unit=$(print_runtime_unit)
  if [[ $(systemctl is-active "${unit}" 2> /dev/null) == activating ]]; then
    find_runtime_start_error > /dev/null || return 1
  else
    is_unit_stopped "${unit}" || return 1
  fi
  find_runtime_pid "${unit%.service}"
  [[ -z ${RUNTIME_PID} ]]
}

# Tests whether kubelet or the container runtime has been stopped for STOPPED_SERVICE_GRACE_SECONDS. Call it at each
# attempt of a wait. It asks systemd at most once per second.
# Globals: sets the variables above, and HEALTH_REASON while one of them is stopped.
has_pod_service_stayed_stopped() {
  local now units=''
  get_uptime_seconds now
  if ((now != SERVICES_CHECKED_AT || RETRY_ELAPSED_SECONDS == 0 && STOPPED_SERVICE_GRACE_SECONDS == 0)); then
    SERVICES_CHECKED_AT=$((now))
    if is_runtime_stopped; then
      units=$(print_runtime_unit)
    fi
    if is_unit_stopped kubelet.service && ! grep -q -s -x kubelet /proc/[0-9]*/comm; then
      units+=${units:+ }kubelet
    fi
    if [[ -z ${STOPPED_SERVICES} ]]; then
      SERVICES_STOPPED_SINCE=$((now))
    fi
    STOPPED_SERVICES=${units/.service/}
  fi
  [[ -n ${STOPPED_SERVICES} ]] || return 1
  HEALTH_REASON="no Pod can start or stop while ${STOPPED_SERVICES/ / is stopped and } is stopped"
  ((now - SERVICES_STOPPED_SINCE >= STOPPED_SERVICE_GRACE_SECONDS))
}

# Tests whether has_pod_service_stayed_stopped has set the present HEALTH_REASON.
is_stopped_service_the_reason() {
  [[ -n ${STOPPED_SERVICES} && ${HEALTH_REASON} == 'no Pod can start or stop '* ]]
}

# Prints how to start the units in STOPPED_SERVICES.
print_stopped_services_hint() {
  printf 'Start it: %s' "${SUDO}systemctl start ${STOPPED_SERVICES}"
}

# Works like retry, for something that only kubelet can bring about.
# Arguments: those of retry.
# Returns: 2, after printing an error, if kubelet or the container runtime stays stopped.
wait_for_kubelet_action() {
  retry "$1" "$2" try_kubelet_action "${@:3}"
}

# Makes one attempt for wait_for_kubelet_action.
try_kubelet_action() {
  local status=0
  "$@" || status=$?
  local HEALTH_REASON
  if ((status == 1)) && has_pod_service_stayed_stopped; then
    log_error "${HEALTH_REASON}" "$(print_stopped_services_hint)"
    return 2
  fi
  return "${status}"
}
