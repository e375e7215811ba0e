# shellcheck shell=bash
# etcd is asked over HTTP/1.0, whose answers are never chunked: with openssl, and at its metrics port with bash alone.

HTTP_STATUS='' # three digits, or empty: no answer
HTTP_BODY=''
HTTP_CLUSTER_ID='' # the cluster of a member that was asked as a peer, in hexadecimal digits
# For a single answer, a `local` of that name changes these.
REQUEST_TIMEOUT_SECONDS=6
MAX_RESPONSE_BYTES=16384 # what is asked may be nothing of ours, and go on for ever
KEY_SOURCE=host          # whose keys are used: the host's, the bundle's, or those that undoing brings back (`earlier`)

# NAME VARIABLE: of this file in etcd's PKI folder
get_pki_file() {
  local path=${CONF[PKI_DIR]}/etcd/$1
  case ${KEY_SOURCE} in
    bundle) get_payload_path "${path}" "$2" ;;
    earlier) printf -v "$2" '%s' "${ORIGINAL_FILES[${path}]:-${path}}" ;;
    *) printf -v "$2" '%s' "${path}" ;;
  esac
}

# Sealed keys count once they are open.
has_bundle_keys() {
  local KEY_SOURCE=bundle file
  get_pki_file healthcheck-client.key file
  [[ -f ${file} && -r ${file} ]]
}

# ADDRESS PORT [OPTION...]: replaces the shell, so call it in a subshell.
connect_tls() {
  local pair=healthcheck-client place ca certificate key text=''
  local -a chain=()
  [[ $2 != "${CONF[PEER_PORT]}" ]] || pair=peer
  format_host_port "$1" "$2" place
  get_pki_file ca.crt ca
  get_pki_file "${pair}.crt" certificate
  get_pki_file "${pair}.key" key
  # of what is named as a certificate, openssl sends the first one alone
  [[ ! -r ${certificate} ]] || read_text "${certificate}" text
  [[ ${text} != *'-----BEGIN '*'-----BEGIN '* ]] || chain=(-cert_chain "${certificate}")
  # what outlives this run must not keep its lock
  exec timeout "${REQUEST_TIMEOUT_SECONDS}" openssl s_client -connect "${place}" -CAfile "${ca}" -cert "${certificate}" -key "${key}" \
    "${chain[@]}" "${@:3}" 9>&-
}

# Builds an HTTP/1.0 request, to be sent as a here-string.
# Arguments: name of the result variable, address, port, method, path, JSON body.
format_http_request() {
  local result_var=$1 address=$2 port=$3 method=$4 path=$5 body=$6 host_port
  format_host_port "${address}" "${port}" host_port
  # Content-Length includes the newline that bash appends to a here-string.
  printf -v "${result_var}" \
    '%s %s HTTP/1.0\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s' \
    "${method}" "${path}" "${host_port}" "$((${#body} + 1))" "${body}"
}

# ADDRESS PORT METHOD PATH [JSON]: for a subshell, as connect_tls.
send_tls_request() {
  local request
  format_http_request request "$1" "$2" "$3" "$4" "${5-}"
  connect_tls "$1" "$2" -quiet -verify_return_error -verify_ip "$1" <<< "${request}" 2> /dev/null
}

# etcd keeps a peer's connection open for 5 s after its one line.
read_http_response() {
  local line='' end='' count
  HTTP_STATUS='' HTTP_BODY='' HTTP_CLUSTER_ID=''
  IFS= read -r -n 1000 line || true
  [[ ${line} =~ ^HTTP/1\.[01]\ ([0-9]{3}) ]] || return 1
  HTTP_STATUS=${BASH_REMATCH[1]}
  for ((count = 0; count < 100; count++)); do
    { IFS= read -r -n 1000 line && [[ ${line} != $'\r' ]]; } || break
    [[ ! ${line,,} =~ ^x-etcd-cluster-id:\ ?([0-9a-f]{1,16}) ]] || HTTP_CLUSTER_ID=${BASH_REMATCH[1]} end=$'\n'
  done
  IFS= read -r -d "${end}" -n "${MAX_RESPONSE_BYTES}" HTTP_BODY || true
}

# ADDRESS METHOD PATH [JSON]
etcd_request() {
  read_http_response < <(send_tls_request "$1" "${CONF[CLIENT_PORT]}" "${@:2}")
}

# ADDRESS PATH JSON: fills VALUE; fails unless the status is 200.
etcd_post_json() {
  etcd_request "$1" POST "$2" "$3" && [[ ${HTTP_STATUS} == 200 ]] && parse_json "${HTTP_BODY}"
}

# ADDRESS
fetch_etcd_status() {
  etcd_post_json "$1" /v3/maintenance/status '{}'
}

ALARM='' # `unknown` if the member does not say

# ADDRESS: is there no alarm?
has_no_alarm() {
  ALARM=unknown
  etcd_post_json "$1" /v3/maintenance/alarm '{"action":"GET"}' || return 1
  [[ ! ${JSON_FIELDS[alarms.0.alarm]-} =~ ^[A-Z]{0,20}$ ]] || ALARM=${JSON_FIELDS[alarms.0.alarm]-}
  [[ -z ${ALARM} ]]
}

# ADDRESS: for the member list, which peers get without a leader.
fetch_peer_member_list() {
  read_http_response < <(send_tls_request "$1" "${CONF[PEER_PORT]}" GET /members)
}

declare -A HTTP_STATUS_BY_MEMBER=() HTTP_BODY_BY_MEMBER=() CLUSTER_ID_BY_MEMBER=() # by name: what etcd_request_all was answered

# PORT METHOD PATH JSON NAME=ADDRESS...: all at once.
etcd_request_all() {
  local member fd
  local -A streams=()
  HTTP_STATUS_BY_MEMBER=() HTTP_BODY_BY_MEMBER=() CLUSTER_ID_BY_MEMBER=()
  for member in "${@:5}"; do
    exec {fd}< <(send_tls_request "${member#*=}" "${@:1:4}")
    streams[${member%%=*}]=${fd}
  done
  for member in "${!streams[@]}"; do
    fd=${streams[${member}]}
    read_http_response <&"${fd}" || true
    exec {fd}<&-
    HTTP_STATUS_BY_MEMBER[${member}]=${HTTP_STATUS} HTTP_BODY_BY_MEMBER[${member}]=${HTTP_BODY} CLUSTER_ID_BY_MEMBER[${member}]=${HTTP_CLUSTER_ID}
  done
}

# ADDRESS: in openssl's words.
describe_connection_failure() {
  local said pattern=$'(verify error:[^\n]*|(ee|ca) key too small|[Cc]onnection refused|[Nn]o route to host|alert [^\n]*)'
  said=$(connect_tls "$1" "${CONF[CLIENT_PORT]}" -quiet -verify_return_error -verify_ip "$1" 2>&1 > /dev/null <<< $'GET /health HTTP/1.0\r\n\r') || true
  if [[ ${said} =~ ${pattern} ]]; then
    printf '%s' "${BASH_REMATCH[1]}"
  else
    printf 'no answer within %s seconds' "${REQUEST_TIMEOUT_SECONDS}"
  fi
}

# ADDRESS PORT: valid or not.
fetch_server_certificate() {
  connect_tls "$1" "$2" 2> /dev/null < /dev/null | openssl x509 2> /dev/null || true
}

# ADDRESS PORT [OPTION...]: does this host trust the certificate there? Fails with 2 if there is none.
has_trusted_certificate() {
  local text answered=$'\n *Verify return code: ([0-9]+)' # the first one: what the member itself says comes after it
  text=$(connect_tls "$@" 2> /dev/null < /dev/null | head -c "${MAX_RESPONSE_BYTES}" | tr -d '\0') || true
  [[ ${text} == *'Server certificate'* ]] || return 2
  [[ ${text} =~ ${answered} && ${BASH_REMATCH[1]} == 0 ]]
}

# What is installed here may have had another port.
metrics_url() {
  installed_conf_value METRICS_URL || printf '%s' "${CONF[METRICS_URL]}"
}

# PATH: while etcd is down, any user could listen there.
request_metrics_port() {
  local url address pid
  url=$(metrics_url)
  address=$(address_of_url "${url}")
  HTTP_STATUS='' HTTP_BODY=''
  read_sockets
  find_listeners "${address}" "${url##*:}"
  find_etcd_processes
  for pid in "${LISTENERS[@]}"; do
    [[ " ${ETCD_PIDS[*]} " == *" ${pid} "* ]] || return 1
  done
  ((${#LISTENERS[@]} > 0)) && read_http_response < <(send_plain_request "${address}" "${url##*:}" "$1")
}

# ADDRESS PORT PATH: for a subshell, as connect_tls.
send_plain_request() {
  # shellcheck disable=SC2016  # the inner shell expands its own arguments
  exec timeout "${REQUEST_TIMEOUT_SECONDS}" /bin/bash -p -c \
    'exec 3<> "/dev/tcp/$1/$2" && printf "GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n" "$3" >&3 && exec cat <&3' _ "$@" 2> /dev/null
}
