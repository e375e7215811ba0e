# shellcheck shell=bash
# The requests that a member's host sends with the read-only client, and the choice of keys for them.
# The metrics port has no TLS, so requests to it use bash's /dev/tcp.

KEY_SOURCE=host # which keys to use: `host`, `bundle`, or `earlier` (those that a rollback would restore)

STATUS_REVISION='' # the local member's revision, from fetch_local_status
STATUS_INDEX=''    # its Raft index

# Gets the path of a file from etcd's PKI directory, in the location that KEY_SOURCE selects.
# Arguments: file name, result variable.
get_pki_file() {
  local _path=${CONF[PKI_DIR]}/etcd/$1 _result=$2
  case ${KEY_SOURCE} in
    bundle) get_payload_path "${_path}" "${_result}" ;;
    earlier) printf -v "${_result}" '%s' "${ORIGINAL_FILES[${_path}]:-${_path}}" ;;
    *) printf -v "${_result}" '%s' "${_path}" ;;
  esac
}

# Tests whether the bundle provides a readable client key. A sealed key counts only after it has been unsealed.
has_bundle_keys() {
  local KEY_SOURCE=bundle key_file
  get_pki_file healthcheck-client.key key_file
  [[ -f ${key_file} && -r ${key_file} ]]
}

# Prints the KEY_SOURCE to try next if no member answers, because they may reject an expired or replaced certificate.
# After the last one, it prints `host` again.
print_next_key_source() {
  if [[ ${KEY_SOURCE} == host ]] && ((${#ORIGINAL_FILES[@]} > 0)); then
    printf earlier
  elif [[ ${KEY_SOURCE} != bundle ]] && has_bundle_keys; then
    printf bundle
  else
    printf host
  fi
}

# Sends a read-only request to a member's client port.
# Arguments: address, method, path, optional JSON body.
# Globals: sets HTTP_STATUS and HTTP_BODY.
# Returns: 0 if the member responded, with any status.
etcd_request() {
  local address=$1 method=$2 path=$3 body=${4-}
  require_read_only_request "${method}" "${path}" "${body}"
  read_http_response < <(send_tls_request "${address}" "${CONF[CLIENT_PORT]}" "${method}" "${path}" "${body}")
}

# Sends a read-only POST request to a member's client port and parses the JSON response.
# Arguments: address, path, JSON body.
# Globals: sets HTTP_STATUS, HTTP_BODY and JSON_FIELDS.
# Returns: 0 if the status is 200 and the body is valid JSON.
etcd_post_json() {
  local address=$1 path=$2 body=$3
  etcd_request "${address}" POST "${path}" "${body}" || return 1
  [[ ${HTTP_STATUS} == 200 ]] && parse_json "${HTTP_BODY}"
}

# Fetches a member's status, which includes its leader, revision and database size.
# Arguments: address.
# Globals: sets JSON_FIELDS.
# Returns: 1 without a valid response.
fetch_etcd_status() {
  local address=$1
  etcd_post_json "${address}" /v3/maintenance/status '{}'
}

ALARM='' # the first active alarm; empty if there is none, `unknown` without a valid response

# Tests whether a member confirms that no alarm is active.
# Arguments: address.
# Globals: sets ALARM.
has_no_alarm() {
  local address=$1
  ALARM=unknown
  etcd_post_json "${address}" /v3/maintenance/alarm '{"action":"GET"}' || return 1
  if [[ ${JSON_FIELDS[alarms.0.alarm]-} =~ ^[A-Z]{0,20}$ ]]; then
    ALARM=${JSON_FIELDS[alarms.0.alarm]-}
  fi
  [[ -z ${ALARM} ]]
}

# Fetches the member list from a member's peer port, which serves it even when the cluster has no leader.
# Arguments: address.
# Globals: sets HTTP_STATUS, HTTP_BODY and HTTP_CLUSTER_ID.
# Returns: 0 if the member responded.
fetch_peer_member_list() {
  local address=$1
  read_http_response < <(send_tls_request "${address}" "${CONF[PEER_PORT]}" GET /members)
}

# Gets the URL of the local metrics port. The installed bundle's value wins, because this bundle may change the port.
# Arguments: result variable.
get_metrics_url() {
  local _result=$1
  get_installed_conf_value METRICS_URL "${_result}" || printf -v "${_result}" '%s' "${CONF[METRICS_URL]}"
}

# Sends a GET request to the local metrics port, but only if etcd is the process that listens there. The port has no
# TLS, and any user could bind it while etcd is down.
# Arguments: path.
# Globals: sets HTTP_STATUS and HTTP_BODY; refreshes SOCKETS, LISTENERS, ETCD_PIDS and ETCD_CONTAINERS.
# Returns: 0 if etcd responded.
request_metrics_port() {
  local path=$1 url address port pid
  require_read_only_request GET "${path}"
  get_metrics_url url
  address=$(address_of_url "${url}")
  port=${url##*:}
  HTTP_STATUS='' HTTP_BODY=''
  read_sockets
  find_listeners "${address}" "${port}"
  find_etcd_processes
  ((${#LISTENERS[@]} > 0)) || return 1
  for pid in "${LISTENERS[@]}"; do
    [[ " ${ETCD_PIDS[*]} " == *" ${pid} "* ]] || return 1
  done
  read_http_response < <(send_plain_request "${address}" "${port}" "${path}")
}

# Sends a GET request without TLS. Replaces the shell, so call it in a subshell.
# Arguments: address, port, path.
# Outputs: the raw HTTP response.
send_plain_request() {
  local address=$1 port=$2 path=$3
  require_read_only_request GET "${path}"
  # shellcheck disable=SC2016 # The inner shell expands its own arguments.
  exec timeout "${REQUEST_TIMEOUT_SECONDS}" /bin/bash -p -c \
    'exec 3<> "/dev/tcp/$1/$2" && printf "GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n" "$3" >&3 && exec cat <&3' \
    _ "${address}" "${port}" "${path}" 2> /dev/null
}

# Fetches the local member's current revision and Raft index.
# Globals: sets STATUS_REVISION and STATUS_INDEX.
# Returns: 1 without a valid response.
fetch_local_status() {
  fetch_etcd_status "${CONF[ADDRESS]}" || return 1
  STATUS_REVISION=${JSON_FIELDS[header.revision]-}
  STATUS_INDEX=${JSON_FIELDS[raftindex]-}
  is_uint64 "${STATUS_REVISION}" && is_uint64 "${STATUS_INDEX}"
}

# Prints the cluster ID of the member that runs at an address.
# Arguments: the address.
# Outputs: the ID in hexadecimal, `unknown` if the member does not report it, or nothing if no member runs there.
get_cluster_id_at() {
  local address=$1 KEY_SOURCE=${KEY_SOURCE}
  if has_bundle_keys; then
    KEY_SOURCE=bundle
  fi
  is_peer_port_open "${address}" || return 0
  fetch_peer_member_list "${address}" || true
  printf '%s' "${HTTP_CLUSTER_ID:-unknown}"
}
