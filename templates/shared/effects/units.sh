# shellcheck shell=bash
# Control of systemd units.

readonly SHUTDOWN_UNIT=bundlegen-shutdown.service

# Runs systemctl on kubelet.service, or on the containerd of a bundle. Any other unit is refused.
# Arguments: the unit; the systemctl command and its options.
# Returns: 1 if the unit is refused or systemctl fails.
control_unit() {
  require_effect services
  local unit=$1 runtime_unit=kubelet.service
  if has_managed_binaries; then
    runtime_unit=containerd.service
  fi
  if [[ ${unit} != @(kubelet.service|"${runtime_unit}") ]]; then
    log_refused_effect "control the systemd unit '${unit}'"
    return 1
  fi
  run_systemctl "$@"
}

# Works like control_unit, for the services and timers of bundlegen.
control_bundlegen_unit() {
  require_effect timers
  local unit=$1
  if [[ ${unit} != bundlegen-+([a-z]).@(service|timer) ]]; then
    log_refused_effect "control the systemd unit '${unit}'"
    return 1
  fi
  run_systemctl "$@"
}

# Runs systemctl on a unit that the caller has checked, and records that for the receipt.
# Arguments: the same as for control_unit.
run_systemctl() {
  require_effect timers services
  local unit=$1
  shift
  systemctl "$@" "${unit}" > /dev/null 2>&1 || return 1
  # systemctl does not flush the symbolic links that it creates or removes.
  if [[ $1 == @(enable|disable) ]]; then
    sync -f -- /etc/systemd/system || return 1
  fi
  log_routine_effect "$* ${unit}"
}

# Makes systemd reload its unit files.
reload_systemd() {
  require_effect timers
  systemctl daemon-reload
}

# Asks systemd for more time to stop the unit in which this script runs. A failure is ignored.
# Arguments: the number of seconds from now.
extend_stop_timeout() {
  require_effect snapshots
  local seconds=$1
  # clean_environment has only stopped exporting the variable.
  NOTIFY_SOCKET=${NOTIFY_SOCKET-} systemd-notify "EXTEND_TIMEOUT_USEC=${seconds}000000" 2> /dev/null || true
}

# Enables or disables the health timer and the maintenance timer, if the installed unit file says that the specification
# decides. Otherwise, a timer stays as the operator set it. A failure only prints a warning.
apply_timer_settings() {
  require_effect timers
  local timer action previous_action
  is_live_system || return 0
  for timer in "${OPTIONAL_TIMERS[@]}"; do
    action=$(print_timer_action "${timer}")
    [[ -n ${action} ]] || continue
    # This is not an entry of the journal, because earlier releases would consider that damaged.
    if [[ ${TRANSACTION_STATE} == open && ! -e ${JOURNAL_DIR}/${timer} ]]; then
      previous_action=disable
      if is_timer_enabled "${timer}"; then
        previous_action=enable
      fi
      write_state_file "${JOURNAL_DIR}/${timer}" "${previous_action}" || true
    fi
    switch_timer "${timer}" "${action}"
  done
}

# Returns each timer that the restored unit files leave to the operator to its state before a rolled-back change.
# Arguments: the directories of the journals, newest first.
restore_timer_settings() {
  require_effect timers
  local timer dir action
  is_live_system || return 0
  for timer in "${OPTIONAL_TIMERS[@]}"; do
    [[ -f /etc/systemd/system/${timer} && -z $(print_timer_action "${timer}") ]] || continue
    action=''
    for dir in "$@"; do
      if [[ -f ${dir}/${timer} ]]; then
        read_text "${dir}/${timer}" action
      fi
    done
    if [[ ${action} == @(enable|disable) ]]; then
      switch_timer "${timer}" "${action}"
    fi
  done
}

# Starts or stops a timer, also for later boots. A failure only prints a warning.
# Arguments: the timer; `enable` or `disable`.
switch_timer() {
  require_effect timers
  local timer=$1 action=$2
  # systemd has loaded the unit file, and another reload would hold up the start of a Pod.
  if ! control_bundlegen_unit "${timer}" "${action}" --now --no-reload; then
    warn "cannot ${action} ${timer}" "Run: ${SUDO}systemctl ${action} --now ${timer}"
  fi
}

# Stops and disables the timers and the shutdown unit among the given file paths. Other paths and errors are ignored.
disable_units() {
  require_effect timers
  local path
  for path in "$@"; do
    if is_live_system && [[ ${path} == /etc/systemd/system/@(*.timer|"${SHUTDOWN_UNIT}") ]]; then
      control_bundlegen_unit "${path##*/}" disable --now || true
    fi
  done
}
