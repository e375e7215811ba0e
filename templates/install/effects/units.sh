# shellcheck shell=bash
# Control of systemd units.

readonly SHUTDOWN_UNIT=bundlegen-shutdown.service
readonly HEALTH_TIMER=bundlegen-health.timer

# Runs systemctl on kubelet.service, a bundlegen unit, or the containerd of a bundle. Any other unit is refused.
# Arguments: the unit; the systemctl command and its options.
# Returns: 1 if the unit is refused or systemctl fails.
control_unit() {
  local unit=$1 runtime_unit=kubelet.service
  shift
  if has_managed_binaries; then
    runtime_unit=containerd.service
  fi
  if [[ ${unit} != @(kubelet.service|"${runtime_unit}"|bundlegen-+([a-z]).@(service|timer)) ]]; then
    log_refused_effect "control the systemd unit '${unit}'"
    return 1
  fi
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

# Enables or disables the health timer if its installed unit file says that the specification decides. Otherwise, the
# timer stays as the operator set it. A failure only prints a warning.
apply_health_timer_setting() {
  local header='' action
  is_live_system || return 0
  capture_first_line header cat -- "/etc/systemd/system/${HEALTH_TIMER}"
  case ${header} in
    '# Enabled by health.timer'*) action=enable ;;
    '# Disabled by health.timer'*) action=disable ;;
    *) return 0 ;;
  esac
  if ! control_unit "${HEALTH_TIMER}" "${action}" --now; then
    warn "cannot ${action} ${HEALTH_TIMER}" "Run: systemctl ${action} --now ${HEALTH_TIMER}"
  fi
}

# Stops and disables the timers and the shutdown unit among the given file paths. Other paths and errors are ignored.
disable_units() {
  local path
  for path in "$@"; do
    if is_live_system && [[ ${path} == /etc/systemd/system/@(*.timer|"${SHUTDOWN_UNIT}") ]]; then
      control_unit "${path##*/}" disable --now || true
    fi
  done
}
