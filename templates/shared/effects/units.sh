# shellcheck shell=bash
# Control of systemd units.

readonly SHUTDOWN_UNIT=bundlegen-shutdown.service

# Runs systemctl on kubelet.service, or on the containerd of a bundle. Any other unit is refused.
# Arguments: the unit; the systemctl command and its options.
# Returns: 1 if the unit is refused or systemctl fails.
control_unit() {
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
  systemctl daemon-reload
}

# Asks systemd for more time to stop the unit in which this script runs. A failure is ignored.
# Arguments: the number of seconds from now.
extend_stop_timeout() {
  local seconds=$1
  # clean_environment has only stopped exporting the variable.
  NOTIFY_SOCKET=${NOTIFY_SOCKET-} systemd-notify "EXTEND_TIMEOUT_USEC=${seconds}000000" 2> /dev/null || true
}

# Enables or disables the health timer and the maintenance timer, if the installed unit file says that the specification
# decides. Otherwise, a timer stays as the operator set it. A failure only prints a warning.
apply_timer_settings() {
  local timer header action
  is_live_system || return 0
  for timer in bundlegen-health.timer bundlegen-maintain.timer; do
    capture_first_line header cat -- "/etc/systemd/system/${timer}"
    case ${header} in
      '# Enabled by '*'.timer in the specification.') action=enable ;;
      '# Disabled by '*'.timer in the specification.') action=disable ;;
      *) continue ;;
    esac
    if ! control_bundlegen_unit "${timer}" "${action}" --now; then
      warn "cannot ${action} ${timer}" "Run: ${SUDO}systemctl ${action} --now ${timer}"
    fi
  done
}

# Stops and disables the timers and the shutdown unit among the given file paths. Other paths and errors are ignored.
disable_units() {
  local path
  for path in "$@"; do
    if is_live_system && [[ ${path} == /etc/systemd/system/@(*.timer|"${SHUTDOWN_UNIT}") ]]; then
      control_bundlegen_unit "${path##*/}" disable --now || true
    fi
  done
}
