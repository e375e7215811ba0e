# shellcheck shell=bash
# The state of the Kubernetes API server on this host.

readonly API_SERVER_PORT=6443
readonly ADMIN_KUBECONFIG=/etc/kubernetes/admin.conf

# Returns 0 if this host has a static Pod manifest for the API server, and so is already a control plane.
has_api_server_manifest() {
  [[ -f ${API_SERVER_MANIFEST} ]]
}

# Returns 0 if the API server's manifest is parked: moved out of the static Pod directory.
is_api_server_parked() {
  ! has_api_server_manifest && [[ -f ${PARKED_API_SERVER_MANIFEST} ]]
}

# Returns 0 if this host has an API server, including one that is stopped for the switch.
is_control_plane() {
  has_api_server_manifest || is_switch_needed
}

# Prints the path of the API server's manifest, which may be parked.
print_api_server_manifest_path() {
  if is_api_server_parked; then
    printf '%s' "${PARKED_API_SERVER_MANIFEST}"
  else
    printf '%s' "${API_SERVER_MANIFEST}"
  fi
}

# Prints the value of a flag in the API server's manifest, which may be parked, or nothing if the flag is absent.
# Arguments:
#   The flag's name, without the leading hyphens.
read_api_server_flag() {
  local name=$1
  sed -nE "s/^ *- +[\"']?--${name}=([^\"'[:space:]]*).*/\1/p" -- "$(print_api_server_manifest_path)" 2> /dev/null \
    | tail -n 1 || true
}

# Returns 0 if this host has an API server that is not configured for this etcd cluster.
uses_other_etcd() {
  local url configured_urls
  # If a bundle of this cluster is installed, the API server may still list only former members.
  if [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    return 1
  fi
  if ! has_api_server_manifest && ! { is_moving_in && is_api_server_parked; }; then
    return 1
  fi
  configured_urls=,$(read_api_server_flag etcd-servers),
  while read -r url; do
    if [[ ${configured_urls} == *",${url},"* ]]; then
      return 1
    fi
  done < <(list_member_client_urls)
  return 0
}

# Sends an anonymous GET request to the API server on this host.
# Arguments:
#   The URL path.
# Globals:
#   Sets HTTP_STATUS and HTTP_BODY.
api_server_request() {
  local url_path=$1 endpoint
  format_host_port "${CONF[ADDRESS]}" "${API_SERVER_PORT}" endpoint
  read_http_response < <(
    exec timeout "${REQUEST_TIMEOUT_SECONDS}" openssl s_client -quiet -connect "${endpoint}" \
      -CAfile "${CONF[PKI_DIR]}/ca.crt" -verify_return_error -verify_ip "${CONF[ADDRESS]}" \
      9>&- 2> /dev/null <<< "GET ${url_path} HTTP/1.0"$'\r\n\r'
  )
}

# Prints the PID of the API server, or nothing if it is not running.
get_api_server_pid() {
  local comm_file process_name
  for comm_file in /proc/[0-9]*/comm; do
    if read -r process_name 2> /dev/null < "${comm_file}" && [[ ${process_name} == kube-apiserver ]]; then
      printf '%s' "${comm_file//[!0-9]/}"
      return 0
    fi
  done
}

# Prints the API server's --etcd-servers URLs, one per line.
# They are read from the running process, or from the static Pod manifest if the API server is not running.
get_api_server_etcd_endpoints() {
  local pid urls
  pid=$(get_api_server_pid)
  urls=$(
    { tr '\0' '\n' < "/proc/${pid:-none}/cmdline" || cat -- "${API_SERVER_MANIFEST}"; } 2> /dev/null \
      | sed -n 's/^ *\(- \)\?--etcd-servers=//p'
  ) || true
  printf '%s\n' "${urls//,/$'\n'}"
}

# Returns 0 if the running API server must be restarted to load a changed etcd CA file.
# The API server reads the CA file only at startup, but reads its client certificate for every connection. No restart
# is needed while the file contains two CAs, because the previous CA is still valid.
is_api_server_restart_needed() {
  local ca_file=${CONF[PKI_DIR]}/etcd/ca.crt ca_pem pid process_stat uptime now start_ticks modified_at
  local -a stat_fields
  read_text "${ca_file}" ca_pem
  if [[ ${ca_pem} == *'-----BEGIN '*'-----BEGIN '* ]]; then
    return 1
  fi
  pid=$(get_api_server_pid)
  [[ -n ${pid} ]] || return 1
  read_text "/proc/${pid}/stat" process_stat 2> /dev/null || return 1
  # Of the fields after the process name, the one at index 19 is the start time, in hundredths of a second since boot.
  read -r -a stat_fields <<< "${process_stat##*) }"
  get_uptime_seconds uptime
  get_epoch_seconds now
  parse_number start_ticks "${stat_fields[19]-}" || return 1
  parse_number modified_at "$(stat -c %Y -- "${ca_file}")" || return 1
  ((modified_at > now - uptime + start_ticks / 100))
}

# Writes a copy of admin.conf that points to the API server on this host, as admin.conf in the private directory.
# The original points to the shared endpoint, which may lead to a stopped API server.
# Returns:
#   1 if admin.conf cannot be read.
write_local_kubeconfig() {
  local endpoint
  format_host_port "${CONF[ADDRESS]}" "${API_SERVER_PORT}" endpoint
  create_private_dir
  write_private_file admin.conf sed -E "s|^( *server: ).*|\\1https://${endpoint}|" -- "${ADMIN_KUBECONFIG}" 2> /dev/null
}
