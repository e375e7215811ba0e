# shellcheck shell=bash
# Whether the running kubelet can be restarted without changing or breaking it.

readonly KUBELET_CERT_RESERVE_SECONDS=3600 # Longer than a restart of the API server and its rollback can take.

# Returns 0 if kubelet passes its health check.
is_kubelet_healthy() {
  local port
  get_kubelet_setting healthzPort "${DEFAULT_KUBELET_HEALTH_PORT}" port
  passes_probe HTTP 127.0.0.1 "${port}" /healthz ''
}

# Returns 0 if kubelet is healthy, and a restart would bring back the same kubelet. It does not start with an expired
# client certificate or with swap, although it keeps running with both.
can_restart_kubelet() {
  local pid expiry now
  parse_number pid "$(print_kubelet_service_pid)" || return 1
  [[ /proc/${pid}/exe -ef ${CONF[KUBELET_BINARY]} ]] || return 1
  parse_number expiry "$(print_kubernetes_cert_expiry "${KUBELET_KUBECONFIG}")" || return 1
  get_epoch_seconds now
  if ((expiry - now < KUBELET_CERT_RESERVE_SECONDS)); then
    return 1
  elif has_changed_kubelet_files "${pid}" || has_lost_kubelet_argument "${pid}" || ! keeps_node_name "${pid}"; then
    return 1
  elif is_swap_active && ! is_swap_tolerated; then
    return 1
  fi
  is_kubelet_healthy
}

# Returns 0 if kubelet would come back as the node that its certificate names. It reads the host name at each start.
# Arguments:
#   The ID of kubelet's process.
keeps_node_name() {
  local pid=$1 name pem subject
  name=$(list_process_flags "${pid}" | select_flag_value hostname-override)
  name=${name:-$(host_name)}
  pem=$(print_kubeconfig_cert "${KUBELET_KUBECONFIG}") || return 1
  subject=$(openssl x509 -noout -subject -nameopt RFC2253 <<< "${pem}" 2> /dev/null) || return 1
  [[ ${subject}, == *"CN=system:node:${name,,},"* ]]
}

# Returns 0 if a file that kubelet starts with has changed since it started, or if that is unknown.
# Arguments:
#   The ID of kubelet's process.
has_changed_kubelet_files() {
  local pid=$1 started_at file changed_at
  parse_number started_at "$(print_process_start_time "${pid}")" || return 0
  while IFS= read -r file; do
    # Unlike the modification time, this time also changes when an older file is moved into place.
    parse_number changed_at "$(stat -L -c %Z -- "${file}" 2> /dev/null)" || return 0
    ((changed_at <= started_at)) || return 0
  done <<< "$(list_kubelet_start_files "${pid}")"
  return 1
}

# Returns 0 if the running kubelet has an argument that its unit and its environment files no longer contain, or if that
# is unknown. This detects a deleted file, which has_changed_kubelet_files cannot.
# Arguments:
#   The ID of kubelet's process.
has_lost_kubelet_argument() {
  local pid=$1 sources argument
  local -a arguments=() files=()
  mapfile -t -d '' arguments 2> /dev/null < "/proc/${pid}/cmdline" || return 0
  sources=$(systemctl show --value -p ExecStart -p Environment kubelet.service 2> /dev/null) || return 0
  mapfile -t files < <(list_kubelet_unit_paths EnvironmentFiles)
  if ((${#files[@]} > 0)); then
    sources+=$'\n'$(sed -E '/^[[:blank:]]*#/d' -- "${files[@]}") || return 0
  fi
  for argument in "${arguments[@]:1}"; do
    [[ ${sources} == *"${argument}"* ]] || return 0
  done
  return 1
}

# Prints the existing files that properties of kubelet.service name, one per line.
# Arguments:
#   The properties.
list_kubelet_unit_paths() {
  local word
  local -a words=()
  read -r -d '' -a words < <(systemctl show --value "${@/#/--property=}" kubelet.service 2> /dev/null) || true
  for word in "${words[@]}"; do
    if [[ ${word} == /* && -e ${word} ]]; then
      printf '%s\n' "${word}"
    fi
  done
}

# Prints kubelet's configuration files, unit files and existing environment files, one per line.
# Arguments:
#   The ID of kubelet's process.
list_kubelet_start_files() {
  local pid=$1 flags dir
  flags=$(list_process_flags "${pid}")
  sed -nE 's/^--(config|config-dir|kubeconfig)=//p' <<< "${flags}"
  list_kubelet_unit_paths FragmentPath DropInPaths EnvironmentFiles
  dir=$(select_flag_value config-dir <<< "${flags}")
  if [[ -n ${dir} ]]; then
    compgen -G "${dir}/*.conf" || true
  fi
}
