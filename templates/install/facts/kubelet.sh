# shellcheck shell=bash
# The state of kubelet.service in systemd.

# Prints a systemd property of kubelet.service.
# Arguments: property name.
# Returns: 1 if systemctl fails.
kubelet_unit_property() {
  local property=$1 line
  line=$(systemctl show -p "${property}" kubelet.service 2> /dev/null) || return 1
  printf '%s' "${line#*=}"
}

# Prints the output of `systemctl is-enabled` or `systemctl is-active` for kubelet, or `none` if there is no output or
# --root is in use. `activating` is normal before an install: a packaged kubelet restarts until it is configured.
# Arguments: `enabled` or `active`.
kubelet_state() {
  local aspect=$1 state=''
  if [[ -z ${ROOT} ]]; then
    state=$(systemctl "is-${aspect}" kubelet.service 2> /dev/null) || true
  fi
  printf '%s' "${state:-none}"
}

# Tests whether systemd starts kubelet at boot.
is_kubelet_enabled_at_boot() {
  case $(kubelet_state enabled) in
    enabled) return 0 ;;
    static | linked | indirect | generated | alias)
      # A unit without an [Install] section still starts if another unit wants or requires it.
      [[ -n $(kubelet_unit_property WantedBy || true) || -n $(kubelet_unit_property RequiredBy || true) ]]
      ;;
    *) return 1 ;;
  esac
}

readonly ENABLE_KUBELET_HINT='Enable kubelet: systemctl unmask kubelet.service; systemctl enable kubelet.service
If the unit file has no [Install] section, first add one that contains WantedBy=multi-user.target.'

# Tests whether systemd starts kubelet with the bundle's configuration file.
is_kubelet_using_bundle_config() {
  local exec_start
  exec_start=$(kubelet_unit_property ExecStart) || return 1
  [[ ${exec_start} == *--config[=\ ]"${CONF[KUBELET_CONFIG]}"[\ \;]* ]]
}

# Prints the last lines of kubelet's log, or nothing if journalctl is not available.
# Arguments: number of lines.
kubelet_log() {
  local line_count=$1
  if has_command journalctl; then
    journalctl --unit kubelet.service --lines "${line_count}" --no-pager --output cat 2> /dev/null || true
  fi
}

# Tests whether kubelet is down after systemd has restarted it at least five times since KUBELET_RESTART_BASELINE.
is_kubelet_crash_looping() {
  local restarts
  parse_number restarts "$(kubelet_unit_property NRestarts || true)" || return 1
  ((restarts >= KUBELET_RESTART_BASELINE + 5)) && [[ $(kubelet_state active) != active ]]
}

# Tests whether the running kubelet is not the installed binary, as after a package upgrade without a restart.
# The new kubelet may then re-create the etcd container, because versions differ in how they hash its specification.
is_kubelet_upgrade_pending() {
  local pid executable
  is_live_system || return 1
  parse_number pid "$(kubelet_unit_property MainPID || true)" || return 1
  executable=$(readlink -- "/proc/${pid}/exe" 2> /dev/null) || return 1
  # The process has another name while a wrapper script runs. Linux appends " (deleted)" to a replaced file's name.
  [[ ${executable##*/} == *kubelet* && ! /proc/${pid}/exe -ef ${CONF[KUBELET_BINARY]} ]]
}
