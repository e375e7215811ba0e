# shellcheck shell=bash
# The judgment of whether a component works: it passes its own probes, and its clients or its lease show that it acts.

readonly LEASE_RETRY_SECONDS=3 # The holder of a lease renews it every 2 seconds by default.

# Returns 0 if a component works.
# Arguments:
#   The component.
# Globals:
#   Sets COMPONENT_FAULT and COMPONENT_FAULT_KIND.
is_component_working() {
  local component=$1
  COMPONENT_FAULT='' COMPONENT_FAULT_KIND=process
  [[ -n $(print_component_pid "${component}") ]] || return 1
  COMPONENT_FAULT_KIND=probe
  passes_probes "${component}" || return 1
  COMPONENT_FAULT_KIND=work
  if [[ ${component} == kube-apiserver ]]; then
    is_api_server_ready
  else
    follows_lease "${component}"
  fi
}

# Returns 0 if the controller manager or the scheduler can read its lease with its own kubeconfig, and some instance of
# it renews that lease. Without kubectl, that is taken for granted.
# Arguments:
#   The component.
# Globals:
#   Sets COMPONENT_FAULT and COMPONENT_FAULT_KIND on failure.
follows_lease() {
  local component=$1 manifest=${STATIC_POD_DIR}/$1.yaml flags kubeconfig lease later_lease HEALTH_REASON=''
  flags=$(list_component_flags "${component}")
  kubeconfig=$(print_host_path "${manifest}" "$(select_flag_value kubeconfig <<< "${flags}")")
  if [[ -z ${kubeconfig} ]] || ! has_command kubectl; then
    return 0
  elif ! read_lease lease "${component}" "${kubeconfig}" "${flags}"; then
    COMPONENT_FAULT="It cannot read its lease: ${HEALTH_REASON}"$'\n'$(print_kubeconfig_hint "${kubeconfig}")
    COMPONENT_FAULT_KIND=access
    return 1
  elif ! uses_lease "${flags}" || is_lease_current "${lease}"; then
    return 0
  fi
  # The holder's clock may be behind that of this host.
  sleep "${LEASE_RETRY_SECONDS}"
  if read_lease later_lease "${component}" "${kubeconfig}" "${flags}" && [[ ${later_lease} != "${lease}" ]]; then
    return 0
  fi
  COMPONENT_FAULT='No instance renews its lease.'
  COMPONENT_FAULT+=" If ${kubeconfig} has changed, restart it: ${SUDO}pkill -x ${component:0:15}"
  return 1
}

# Returns 0 if a component's flags show that it acts only while it holds a lease. A configuration file overrides them.
# Arguments:
#   The flags, one per line.
uses_lease() {
  local flags=$1
  [[ $(select_flag_value leader-elect <<< "${flags}") != @([fF]*|0) && -z $(select_flag_value config <<< "${flags}") ]]
}

# Returns 0 if a lease has not expired.
# Arguments:
#   The result of read_lease.
is_lease_current() {
  local lease=$1 renewed_at seconds now
  [[ ${lease} =~ ^[0-9TZ:.-]+\ [0-9]+$ ]] || return 1
  parse_number renewed_at "$(date -d "${lease% *}" +%s 2> /dev/null)" || return 1
  parse_number seconds "${lease#* }" || return 1
  get_epoch_seconds now
  ((now - renewed_at <= seconds))
}

# Returns 0 if the API server on this host is of no use to the administrator. Without kubectl, only its certificate is
# judged.
# Globals:
#   Sets COMPONENT_FAULT and COMPONENT_FAULT_KIND if so.
is_admin_locked_out() {
  local reason HEALTH_REASON STORED_CONFIG STORED_CONFIG_VERSION WORKING_KUBECONFIG
  if reason=$(explain_refused_certificate "${ADMIN_KUBECONFIG}"); then
    COMPONENT_FAULT="${reason^}."
  elif has_cluster_access && ! load_stored_config; then
    COMPONENT_FAULT="A request with ${ADMIN_KUBECONFIG} fails: ${HEALTH_REASON}"
  else
    return 1
  fi
  COMPONENT_FAULT_KIND=access
}
