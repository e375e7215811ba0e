# shellcheck shell=bash
# The state of the Kubernetes API server on this host.

readonly DEFAULT_API_SERVER_PORT=6443
readonly ADMIN_KUBECONFIG=/etc/kubernetes/admin.conf
readonly KUBELET_CLIENT_PEM=/var/lib/kubelet/pki/kubelet-client-current.pem
# Kubernetes ignores the crypto policy of OpenSSL, whose strictest level rejects the RSA-2048 keys that kubeadm makes.
# These options are only for health checks of the components on this host.
readonly LOCAL_TLS_OPTIONS=(-cipher 'HIGH:!aNULL:@SECLEVEL=1')

CACHED_API_SERVER_MANIFEST='' # The text of the manifest at the start of this run.
CACHED_API_SERVER_FLAGS=''    # The flags in that text.

# Returns 0 if this host has a static Pod manifest for the API server, and so is already a control plane.
has_api_server_manifest() {
  [[ -f ${API_SERVER_MANIFEST} ]]
}

# Returns 0 if the API server's manifest is parked: moved out of the static Pod directory.
is_api_server_parked() {
  ! has_api_server_manifest && [[ -f ${PARKED_API_SERVER_MANIFEST} ]]
}

# Returns 0 if this host has an API server, including one that is stopped for the switch or for a restore.
is_control_plane() {
  has_api_server_manifest || is_switch_needed \
    || { is_api_server_parked && [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; }
}

# Returns 0 if this host's API server has a newer minor version than the bundle, because Kubernetes was upgraded without
# updating the specification. The bundle must then still deliver its certificates.
has_newer_api_server() {
  local image running_minor bundle_minor
  image=$(grep -s -m 1 -o 'kube-apiserver:v[0-9.]*' -- "$(print_api_server_manifest_path)") || return 1
  read_minor_version "${image}" running_minor || return 1
  read_minor_version "${CONF[KUBERNETES_VERSION]}" bundle_minor
  ((running_minor > bundle_minor))
}

# Prints the path of the API server's manifest, which may be parked.
print_api_server_manifest_path() {
  if is_api_server_parked; then
    printf '%s' "${PARKED_API_SERVER_MANIFEST}"
  else
    printf '%s' "${API_SERVER_MANIFEST}"
  fi
}

# Prints the arguments of the API server's container, one per line: the line number in the manifest, a tab, and the
# argument. Text that may contain arguments but is not a plain list item has a hyphen in place of the number. If the
# container cannot be identified, as in JSON, that is the entire file.
# Arguments:
#   The manifest.
list_api_server_arguments() {
  local manifest=$1
  flatten_yaml < "${manifest}" | awk -F '\t' '
    match($1, /^spec\.containers\.[0-9]+/) {
      containers[NR] = container = substr($1, 1, RLENGTH)
      fields[NR] = field = substr($1, RLENGTH + 2)
      values[NR] = substr($0, length($1) + 2)
      if (field ~ /^(name|command\.[0-9]+)$/ && $2 ~ /(^|\/)kube-apiserver$/ && container != api_server) {
        api_server = container
        count++
      }
    }
    END {
      if (count != 1) exit 1
      for (row = 1; row <= NR; row++) {
        if (containers[row] != api_server || fields[row] !~ /^((command|args)(\..*)?)?$/) continue
        sub(/^(command|args)\./, "", fields[row])
        print (fields[row] ~ /^[0-9]+$/ ? fields[row] : "-") "\t" values[row]
      }
    }' || sed -E 's/(^| )#.*//; s/^/-\t/' -- "${manifest}"
}

# Prints the flags of the API server's container, one per line.
# Arguments:
#   The manifest, which need not exist.
list_api_server_flags() {
  local manifest=$1 text
  [[ -f ${manifest} && -r ${manifest} ]] || return 0
  read_text "${manifest}" text
  if [[ -n ${CACHED_API_SERVER_FLAGS} && ${text} == "${CACHED_API_SERVER_MANIFEST}" ]]; then
    printf '%s\n' "${CACHED_API_SERVER_FLAGS}"
    return 0
  fi
  list_api_server_arguments "${manifest}" | awk -F '\t' '
    $1 != "-" && $2 ~ /^--/ { print $2; next }
    {
      for (text = $0; match(text, /--[a-z][-a-z0-9]*=[^"\047 \r]*/); text = substr(text, RSTART + RLENGTH)) {
        flag = substr(text, RSTART, RLENGTH)
        sub(/[],]+$/, "", flag)
        print flag
      }
    }'
}

# Parses the API server's flags and volumes once, for the many subshells that ask for them while the manifest has the
# same text.
# Globals:
#   Sets CACHED_API_SERVER_MANIFEST, CACHED_API_SERVER_FLAGS, and those of cache_pod_mounts.
cache_api_server_flags() {
  local manifest text flags
  manifest=$(print_api_server_manifest_path)
  [[ -f ${manifest} && -r ${manifest} ]] || return 0
  read_text "${manifest}" text
  flags=$(list_api_server_flags "${manifest}")
  CACHED_API_SERVER_MANIFEST=${text} CACHED_API_SERVER_FLAGS=${flags}
  cache_pod_mounts "${manifest}"
}

# Prints the value of a flag in the API server's manifest, which may be parked, or nothing if the flag is absent.
# Arguments:
#   The flag's name, without the leading hyphens.
read_api_server_flag() {
  local name=$1
  select_flag_value "${name}" <<< "$(list_api_server_flags "$(print_api_server_manifest_path)")"
}

# Prints the path on the host of the file that a flag of the API server names, or nothing if the flag is absent.
# Arguments:
#   The flag's name, without the leading hyphens.
locate_api_server_file() {
  local name=$1 path
  path=$(read_api_server_flag "${name}")
  if [[ -n ${path} ]]; then
    print_host_path "$(print_api_server_manifest_path)" "${path}"
  fi
}

# Prints the port on which the API server listens. The other control planes are taken to use the same one.
print_api_server_port() {
  local port
  parse_number port "$(read_api_server_flag secure-port)" "${DEFAULT_API_SERVER_PORT}" || true
  printf '%d' "${port}"
}

# Prints the address on which the API server on this host accepts connections.
print_api_server_address() {
  local address
  address=$(read_api_server_flag bind-address)
  if [[ ${address} == @(0.0.0.0|::) || ! ${address} =~ ^[0-9a-fA-F.:]+$ ]]; then
    address=${CONF[ADDRESS]}
  fi
  printf '%s' "${address}"
}

# Prints the API server's etcd endpoints as SCHEME://HOST:PORT, one per line. Malformed ones are left out.
list_configured_etcd_urls() {
  local url default_scheme=http
  local -a urls
  if [[ -n $(read_api_server_flag etcd-cafile)$(read_api_server_flag etcd-certfile) ]]; then
    default_scheme=https
  fi
  IFS=, read -r -a urls <<< "$(read_api_server_flag etcd-servers)"
  for url in "${urls[@]%/}"; do
    if [[ ${url} != *://* ]]; then
      url=${default_scheme}://${url}
    fi
    if [[ ${url} =~ ^https?://[][0-9A-Za-z.:_-]+:[0-9]{1,5}$ ]]; then
      printf '%s\n' "${url}"
    fi
  done
}

# Returns 0 if a comma-separated list of URLs includes a member of this etcd cluster.
has_member_url() {
  local url_list=$1 url
  while read -r url; do
    if [[ ,${url_list}, == *",${url}"?(/),* ]]; then
      return 0
    fi
  done < <(list_member_client_urls)
  return 1
}

# Sends a GET request to the API server on this host. If it refuses anonymous requests, the request is repeated with
# the client certificates on this host, because every authenticated user may read the health endpoints.
# Arguments:
#   The URL path.
# Globals:
#   Sets HTTP_STATUS and HTTP_BODY.
# Returns:
#   1 if there is no response.
api_server_request() {
  local url_path=$1
  read_http_response < <(send_api_server_request "${url_path}" '' '') || return 1
  if is_access_denied; then
    repeat_api_server_request "${url_path}" "${KUBELET_CLIENT_PEM}" "${KUBELET_CLIENT_PEM}"
  fi
  if is_access_denied; then
    repeat_api_server_request "${url_path}" "$(locate_api_server_file kubelet-client-certificate)" \
      "$(locate_api_server_file kubelet-client-key)"
  fi
}

# Returns 0 if the API server has refused the last request for want of credentials or permission.
is_access_denied() {
  [[ ${HTTP_STATUS} == @(401|403) ]]
}

# Repeats a refused request with a client certificate. The refusal stands if that certificate cannot be used.
# Arguments:
#   The URL path; the certificate; its key.
# Globals:
#   Sets HTTP_STATUS and HTTP_BODY.
repeat_api_server_request() {
  local url_path=$1 cert_file=$2 key_file=$3 previous_status=${HTTP_STATUS}
  if [[ -r ${cert_file} && -r ${key_file} ]] \
    && ! read_http_response < <(send_api_server_request "${url_path}" "${cert_file}" "${key_file}"); then
    HTTP_STATUS=${previous_status}
  fi
}

# Sends a GET request to the API server on this host. Replaces the shell, so call it in a subshell.
# Its own certificate is trusted besides the cluster's CA, because another CA may have issued it. Dates and names are
# not verified: the kubernetes-certs check reports an expired certificate, and the server is on this host.
# Arguments:
#   The URL path; the client certificate and its key, or two empty strings.
# Outputs:
#   The raw HTTP response.
send_api_server_request() {
  local url_path=$1 cert_file=$2 key_file=$3
  connect_with_credentials "$(print_api_server_address)" "$(print_api_server_port)" \
    <(cat -- "${CONF[PKI_DIR]}/ca.crt" <(printf '\n') "$(locate_api_server_file tls-cert-file)" 2> /dev/null || true) \
    "${cert_file}" "${key_file}" -quiet -verify_return_error -no_check_time "${LOCAL_TLS_OPTIONS[@]}" \
    2> /dev/null <<< "GET ${url_path} HTTP/1.0"$'\r\n\r'
}

# Prints the PID of the API server, or nothing if it is not running.
get_api_server_pid() {
  print_component_pid kube-apiserver
}

# Prints the API server's --etcd-servers URLs, separated by commas.
# They are read from the running process, or from the static Pod manifest if the API server is not running.
get_api_server_etcd_endpoints() {
  local url_list
  url_list=$(list_process_flags "$(get_api_server_pid)" | select_flag_value etcd-servers)
  printf '%s' "${url_list:-$(read_api_server_flag etcd-servers)}"
}

# Returns 0 if the etcd CA file has changed since the running API server started. The API server reads that file only
# at startup, but reads its client certificate for every connection.
has_outdated_ca() {
  local started_at modified_at
  [[ -f ${CA_FILE} ]] || return 1
  parse_number started_at "$(print_process_start_time "$(get_api_server_pid)")" || return 1
  parse_number modified_at "$(stat -L -c %Y -- "${CA_FILE}")" || return 1
  ((modified_at > started_at))
}

# Returns 0 if the running API server must be restarted to load the etcd CA file. That can wait while the file contains
# two CAs, because the previous CA is still valid.
is_api_server_restart_needed() {
  has_outdated_ca && [[ $(< "${CA_FILE}") != *'-----BEGIN '*'-----BEGIN '* ]]
}
