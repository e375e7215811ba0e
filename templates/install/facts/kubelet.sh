# shellcheck shell=bash
# The state of kubelet.service in systemd.

# Gets a systemd property of kubelet.service. The result is empty if systemctl fails.
# Arguments: property name, result variable.
get_kubelet_property() {
  local _property=$1 _result=$2 _line
  _line=$(exec systemctl show -p "${_property}" kubelet.service 2> /dev/null) || _line=''
  printf -v "${_result}" '%s' "${_line#*=}"
}

# Prints a systemd property of kubelet.service, or nothing if systemctl fails.
# Arguments: property name.
kubelet_unit_property() {
  local property=$1 value
  get_kubelet_property "${property}" value
  printf '%s' "${value}"
}

# Gets the output of `systemctl is-enabled` or `systemctl is-active` for kubelet, or `none` if there is no output or
# --root is in use. `activating` is normal before an install: a packaged kubelet restarts until it is configured.
# Arguments: `enabled` or `active`; result variable.
get_kubelet_state() {
  local _aspect=$1 _result=$2 _state=''
  if [[ -z ${ROOT} ]]; then
    _state=$(exec systemctl "is-${_aspect}" kubelet.service 2> /dev/null) || true
  fi
  printf -v "${_result}" '%s' "${_state:-none}"
}

# Prints the result of get_kubelet_state, for use in messages.
# Arguments: `enabled` or `active`.
kubelet_state() {
  local aspect=$1 state
  get_kubelet_state "${aspect}" state
  printf '%s' "${state}"
}

# Tests whether kubelet.service is running.
is_kubelet_active() {
  local state
  get_kubelet_state active state
  [[ ${state} == active ]]
}

# Tests whether systemd starts kubelet at boot.
is_kubelet_enabled_at_boot() {
  local state
  get_kubelet_state enabled state
  case ${state} in
    enabled) return 0 ;;
    static | linked | indirect | generated | alias)
      # A unit without an [Install] section still starts if another unit wants or requires it.
      [[ -n $(kubelet_unit_property WantedBy) || -n $(kubelet_unit_property RequiredBy) ]]
      ;;
    *) return 1 ;;
  esac
}

# Gets the number of times that systemd has restarted kubelet. The result is 0 if the number is unknown.
# Arguments: result variable.
# Returns: 1 if the number is unknown.
get_kubelet_restart_count() {
  local _count_result=$1 _text
  get_kubelet_property NRestarts _text
  parse_number "${_count_result}" "${_text}"
}

# Prints how to make kubelet start at boot.
print_enable_kubelet_hint() {
  printf 'Enable kubelet: %s\n' "$(print_as_root 'systemctl unmask kubelet.service; systemctl enable kubelet.service')"
  printf 'If the unit file has no [Install] section, first add one that contains WantedBy=multi-user.target.'
}

# Tests whether systemd starts kubelet with the bundle's configuration file.
is_kubelet_using_bundle_config() {
  local exec_start
  get_kubelet_property ExecStart exec_start
  [[ ${exec_start} == *--config[=\ ]"${CONF[KUBELET_CONFIG]}"[\ \;]* ]]
}

# Tests whether kubelet is down after systemd has restarted it at least five times since KUBELET_RESTART_BASELINE.
is_kubelet_crash_looping() {
  local restarts
  get_kubelet_restart_count restarts || return 1
  ((restarts >= KUBELET_RESTART_BASELINE + 5)) && ! is_kubelet_active
}

# Tests whether the running kubelet is not the installed binary, as after a package upgrade without a restart.
# The new kubelet may then re-create the etcd container, because versions differ in how they hash its specification.
is_kubelet_upgrade_pending() {
  local pid executable
  is_live_system || return 1
  parse_number pid "$(kubelet_unit_property MainPID)" || return 1
  executable=$(readlink -- "/proc/${pid}/exe" 2> /dev/null) || return 1
  # The process has another name while a wrapper script runs. Linux appends " (deleted)" to a replaced file's name.
  [[ ${executable##*/} == *kubelet* && ! /proc/${pid}/exe -ef ${CONF[KUBELET_BINARY]} ]]
}

# Tests whether the running etcd belongs to a Pod that kubelet has named after another hostname than the present one.
has_pod_of_other_hostname() {
  local container log_dir hostname
  hostname=$(host_name)
  find_etcd_processes
  for container in "${ETCD_CONTAINERS[@]}"; do
    for log_dir in "${POD_LOGS}"/kube-system_etcd-*_"${container%/*}"; do
      if [[ -d ${log_dir} && ${log_dir} != */kube-system_etcd-"${hostname,,}"_* ]]; then
        return 0
      fi
    done
  done
  return 1
}

# Tests whether a restart of kubelet may replace the running etcd, although its manifest stays the same.
may_kubelet_recreate_pod() {
  is_kubelet_upgrade_pending || has_pod_of_other_hostname
}

# Tests whether that is to be expected. Under another hostname or minor version, kubelet derives another UID from the
# same manifest, and kills the running Pod as an orphan (kubernetes pkg/kubelet/config/common.go, applyDefaults).
would_kubelet_restart_stop_etcd() {
  local running_version running_minor installed_minor
  if has_pod_of_other_hostname; then
    return 0
  fi
  is_kubelet_upgrade_pending || return 1
  # This path also works for a binary that has been deleted.
  capture_first_line running_version \
    run_with_time_limit "${VERSION_TIME_LIMIT}" "/proc/$(print_kubelet_service_pid)/exe" --version
  read_minor_version "${running_version}" running_minor && get_kubelet_minor_version installed_minor || return 0
  ((running_minor != installed_minor))
}

# Tests whether kubelet would not start again because of swap, although a running one is not affected by it.
would_swap_stop_kubelet() {
  local config=${NEXT_FILES[${CONF[KUBELET_CONFIG]}]-${CONF[KUBELET_CONFIG]}}
  is_swap_active || return 1
  # In a rollback, the bundle's setting is not the one that counts.
  if [[ -f ${config} ]]; then
    [[ $(read_yaml_field "${config}" failSwapOn) != false ]]
  elif is_swap_tolerated; then
    return 1
  fi
}

# Prints the end of kubelet's log, and how to go on after its failure.
print_kubelet_failure_hint() {
  printf 'Last lines of the kubelet log:\n%s\n' "$(kubelet_log 5)"
  printf 'Nothing can restart etcd until kubelet runs. Repair it, and then run: %s' "${SUDO}systemctl restart kubelet"
}
