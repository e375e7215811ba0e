# shellcheck shell=bash
# Control of systemd units.

readonly SHUTDOWN_UNIT=bundlegen-shutdown.service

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
  log_effect "$* ${unit}"
}

# Makes systemd reload its unit files.
reload_systemd() {
  systemctl daemon-reload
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
