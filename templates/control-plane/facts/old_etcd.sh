# shellcheck shell=bash
# The etcd cluster that the API server uses before the switch. All requests are read-only, and use the endpoints and
# credentials in the API server's manifest.

readonly ALL_KEYS='"key": "AA==", "range_end": "AA=="'
readonly FULL_SCAN_SECONDS=120
# Each option of etcdctl, and the API server's flag that names its file.
readonly ETCDCTL_CREDENTIALS=(cacert=etcd-cafile cert=etcd-certfile key=etcd-keyfile)

OLD_ETCD_URL='' # The endpoint that find_old_etcd has chosen.

# Sends a request to OLD_ETCD_URL. Replaces the shell, so call it in a subshell.
# Arguments:
#   The method; the URL path; optionally the JSON body.
# Outputs:
#   The raw HTTP response.
send_old_etcd_request() {
  local method=$1 url_path=$2 body=${3-} host port=${OLD_ETCD_URL##*:} request name_option=-verify_hostname
  require_read_only_request "${method}" "${url_path}" "${body}"
  host=$(address_of_url "${OLD_ETCD_URL}")
  format_http_request request "${host}" "${port}" "${method}" "${url_path}" "${body}"
  if [[ ${OLD_ETCD_URL} == http://* ]]; then
    connect_without_tls "${host}" "${port}" <<< "${request}"
  fi
  if [[ ${host} == *:* || ${host} != *[!0-9.]* ]]; then
    name_option=-verify_ip
  fi
  connect_with_credentials "${host}" "${port}" "$(locate_api_server_file etcd-cafile)" \
    "$(locate_api_server_file etcd-certfile)" "$(locate_api_server_file etcd-keyfile)" \
    -quiet -verify_return_error "${name_option}" "${host}" <<< "${request}" 2> /dev/null
}

# Sends a POST request to OLD_ETCD_URL.
# Arguments:
#   The URL path; the JSON body.
# Globals:
#   Sets HTTP_STATUS and HTTP_BODY.
# Returns:
#   1 unless the status is 200.
query_old_etcd() {
  read_http_response < <(send_old_etcd_request POST "$@") && [[ ${HTTP_STATUS} == 200 ]]
}

# Chooses the first of the API server's etcd endpoints that serves a read.
# Arguments:
#   `true` if the member may lack quorum, or `false` if it must have every acknowledged write.
# Globals:
#   Sets OLD_ETCD_URL.
# Returns:
#   1 if there is none.
find_old_etcd() {
  local is_serializable=$1
  local -a urls
  mapfile -t urls < <(list_configured_etcd_urls)
  for OLD_ETCD_URL in "${urls[@]}"; do
    if query_old_etcd /v3/kv/range "{\"key\": \"AA==\", \"serializable\": ${is_serializable}}"; then
      return 0
    fi
  done
  return 1
}

# Prints the keys in a range response, one per line: the key in base64, its mod_revision, and `leased` or `permanent`.
# Arguments:
#   The response's body. Nothing is printed if it is malformed.
list_response_keys() {
  local body=$1 index key revision lifetime
  parse_json "${body}" || return 0
  for ((index = 0; ; index++)); do
    key=${JSON_FIELDS[kvs.${index}.key]-} revision=${JSON_FIELDS[kvs.${index}.mod_revision]-} lifetime=permanent
    if [[ ! ${key} =~ ^[A-Za-z0-9+/=]+$ ]] || ! is_uint64 "${revision}"; then
      break
    fi
    if [[ ${JSON_FIELDS[kvs.${index}.lease]-0} != 0 ]]; then
      lifetime=leased
    fi
    printf '%s %s %s\n' "${key}" "${revision}" "${lifetime}"
  done
}

# Prints the most recently written key of the old etcd, in base64, and its mod_revision. Call find_old_etcd first.
# The revision of the whole store is of no use, because it also grows when a lease expires. For the same reason, a key
# with a lease is chosen only if the newest keys all have one.
# Returns:
#   1 if etcd does not respond or is empty.
print_newest_old_key() {
  local REQUEST_TIMEOUT_SECONDS=${FULL_SCAN_SECONDS} MAX_RESPONSE_BYTES=131072 keys line
  local order='"sort_order": "DESCEND", "sort_target": "MOD", "limit": 100'
  query_old_etcd /v3/kv/range "{${ALL_KEYS}, ${order}, \"keys_only\": true, \"serializable\": true}" || return 1
  keys=$(list_response_keys "${HTTP_BODY}")
  [[ -n ${keys} ]] || return 1
  line=$(grep -m 1 ' permanent$' <<< "${keys}") || line=${keys%%$'\n'*}
  printf '%s' "${line% *}"
}

# Prints the range request for the keys by which API servers announce themselves in their etcd. Each key ends with an
# address, and expires 15 seconds after its API server (kubernetes pkg/controlplane/reconcilers/lease.go).
print_api_server_lease_request() {
  local prefix
  prefix=$(read_api_server_flag etcd-prefix)
  prefix=${prefix:-registry}
  prefix=/${prefix#/}
  prefix=${prefix%/}/masterleases
  printf '{"key": "%s", "range_end": "%s", "keys_only": true, "serializable": true}' \
    "$(printf '%s/' "${prefix}" | base64 -w 0)" "$(printf '%s0' "${prefix}" | base64 -w 0)"
}

# Prints the address of each API server in the response to print_api_server_lease_request, one per line.
# Arguments:
#   The response's body; optionally a revision, to leave out the keys that have not been written after it.
list_announced_addresses() {
  local body=$1 min_revision=${2:-0} key revision
  while read -r key revision _; do
    if is_greater_decimal "${revision}" "${min_revision}"; then
      key=$(base64 -d <<< "${key}" 2> /dev/null | tr -d '\0') || continue
      printf '%s\n' "${key##*/}"
    fi
  done < <(list_response_keys "${body}")
}

# Prints the addresses of the API servers that use the old etcd, one per line. Call find_old_etcd first.
list_old_etcd_api_servers() {
  if query_old_etcd /v3/kv/range "$(print_api_server_lease_request)"; then
    list_announced_addresses "${HTTP_BODY}"
  fi
}

# Writes a snapshot of the old etcd to standard output. Call find_old_etcd first.
stream_old_etcd_snapshot() {
  local REQUEST_TIMEOUT_SECONDS=${SNAPSHOT_TIMEOUT_SECONDS}
  # The exit status of the client is ignored, because the snapshot ends with its own checksum.
  { (send_old_etcd_request POST /v3/maintenance/snapshot '{}') || true; } | decode_snapshot_response
}

# Prints the problem that find_old_etcd has found.
describe_silent_old_etcd() {
  printf 'the previous etcd serves no reads through its HTTP gateway at %s' "$(read_api_server_flag etcd-servers)"
}

# Prints how to save a snapshot of the old etcd with etcdctl.
# Arguments:
#   The snapshot file.
print_etcdctl_hint() {
  local file=$1 urls pair value
  urls=$(read_api_server_flag etcd-servers)
  printf 'Check that it is running and has quorum. If its gateway is disabled, run stop without --snapshot, '
  printf 'and save the snapshot with etcdctl:\n'
  printf 'ETCDCTL_API=3 etcdctl --endpoints %q' "${urls%%,*}"
  for pair in "${ETCDCTL_CREDENTIALS[@]}"; do
    value=$(locate_api_server_file "${pair#*=}")
    if [[ -n ${value} ]]; then
      printf ' --%s %q' "${pair%=*}" "${value}"
    fi
  done
  printf ' snapshot save %q' "${file}"
}
