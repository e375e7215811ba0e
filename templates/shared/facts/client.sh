# shellcheck shell=bash
# The read-only etcd client. It uses openssl for TLS, and HTTP/1.0 so that responses are never chunked.
# Requests that change the cluster go through effects/etcd_client.sh.

# The only requests that this client sends. etcd's gRPC gateway uses POST for reads as well as for writes.
readonly READ_ONLY_REQUESTS=(
  'GET /downgrade/enabled'
  'GET /health'
  'GET /health?exclude=NOSPACE'
  'GET /members'
  'GET /metrics'
  'GET /version'
  'POST /v3/auth/role/list'
  'POST /v3/cluster/member/list'
  'POST /v3/kv/range'
  'POST /v3/maintenance/alarm'
  'POST /v3/maintenance/hashkv'
  'POST /v3/maintenance/snapshot'
  'POST /v3/maintenance/status'
)

HTTP_STATUS=''     # the three-digit status of the last response; empty if there was no response
HTTP_BODY=''       # the body of the last response
HTTP_CLUSTER_ID='' # the cluster ID in a response from a peer port, in hexadecimal

# A caller can override each of the next three settings by declaring a local variable of the same name.
REQUEST_TIMEOUT_SECONDS=6
MAX_RESPONSE_BYTES=16384 # The server might not be etcd, and might never stop sending.

# Tests whether a request is listed in READ_ONLY_REQUESTS.
# Arguments: method, path, JSON body (may be empty).
is_read_only_request() {
  local method=$1 path=$2 body=$3 allowed
  # The same endpoint raises and clears alarms. Only the body selects the action.
  if [[ ${path} == /v3/maintenance/alarm && ${body} != '{"action":"GET"}' ]]; then
    return 1
  fi
  for allowed in "${READ_ONLY_REQUESTS[@]}"; do
    if [[ "${method} ${path}" == "${allowed}" ]]; then
      return 0
    fi
  done
  return 1
}

# Exits with EXIT_FAILED unless a request is read-only. An exit from a subshell would look like a member that does not
# respond, so a function that sends from a subshell must call this before starting it.
# Arguments: method, path, optional JSON body.
require_read_only_request() {
  local method=$1 path=$2 body=${3-}
  if ! is_read_only_request "${method}" "${path}" "${body}"; then
    fail "internal error: the read-only etcd client refused to send ${method} ${path}" \
      "This is a bug in bundlegen. Report it together with this message."
  fi
}

# Connects standard input and output to a TLS port. Replaces the shell, so call it in a subshell.
# Arguments: address; port; the CA file, or an empty string for the system's CAs; the client certificate and its key,
#   or two empty strings; further options for `openssl s_client`.
connect_with_credentials() {
  local address=$1 port=$2 ca_file=$3 cert_file=$4 key_file=$5 host_port cert_pem=''
  # -partial_chain accepts an intermediate CA as the trust anchor, as etcd does.
  local -a options=(-partial_chain)
  if [[ -n ${UNREACHABLE_PORTS["${address} ${port}"]-} ]]; then
    printf '%s\n' "${UNREACHABLE_PORTS["${address} ${port}"]}" >&2
    exit "${TIMEOUT_STATUS}"
  fi
  format_host_port "${address}" "${port}" host_port
  if [[ -n ${ca_file} ]]; then
    options+=(-CAfile "${ca_file}")
  fi
  if [[ -n ${cert_file} ]]; then
    options+=(-cert "${cert_file}" -key "${key_file}")
  fi
  if [[ -r ${cert_file} ]]; then
    read_text "${cert_file}" cert_pem
  fi
  # With -cert alone, openssl sends only the first certificate in the file.
  if [[ ${cert_pem} == *'END CERTIFICATE'*'END CERTIFICATE'* ]]; then
    options+=(-cert_chain "${cert_file}")
  fi
  # Descriptor 9 holds the installer's lock. Close it, because openssl may outlive this run.
  exec timeout "${REQUEST_TIMEOUT_SECONDS}" openssl s_client -connect "${host_port}" "${options[@]}" "${@:6}" 9>&-
}

# Connects standard input and output to a member, with the peer certificate for the peer port and the client
# certificate for any other. Replaces the shell, so call it in a subshell.
# Arguments: address, port, further options for `openssl s_client`.
connect_tls() {
  local address=$1 port=$2 key_pair=healthcheck-client ca_file cert_file key_file
  if [[ ${port} == "${CONF[PEER_PORT]}" ]]; then
    key_pair=peer
  fi
  get_pki_file ca.crt ca_file
  get_pki_file "${key_pair}.crt" cert_file
  get_pki_file "${key_pair}.key" key_file
  connect_with_credentials "${address}" "${port}" "${ca_file}" "${cert_file}" "${key_file}" "${@:3}"
}

# Builds an HTTP/1.0 request, to be sent as a here-string.
# Arguments: result variable, address, port, method, path, JSON body.
format_http_request() {
  local _result=$1 _address=$2 _port=$3 _method=$4 _path=$5 _body=$6 _authority
  format_host_port "${_address}" "${_port}" _authority
  # Content-Length includes the newline that bash appends to a here-string.
  printf -v "${_result}" \
    '%s %s HTTP/1.0\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s' \
    "${_method}" "${_path}" "${_authority}" "$((${#_body} + 1))" "${_body}"
}

# Sends a read-only request over TLS. Replaces the shell, so call it in a subshell.
# Arguments: address, port, method, path, optional JSON body.
# Outputs: the raw HTTP response.
send_tls_request() {
  local address=$1 port=$2 method=$3 path=$4 body=${5-} request errors
  local -a options=(-quiet -verify_return_error)
  require_read_only_request "${method}" "${path}" "${body}"
  format_http_request request "${address}" "${port}" "${method}" "${path}" "${body}"
  if [[ ${path} != /members ]]; then
    connect_tls "${address}" "${port}" "${options[@]}" -verify_ip "${address}" <<< "${request}" 2> /dev/null
    return "$?"
  fi
  exec 9>&-
  {
    errors=$(connect_tls "${address}" "${port}" "${options[@]}" -verify_ip "${address}" <<< "${request}" 2>&1 >&3)
  } 3>&1 || true
  [[ ${errors} == *'proxy certificates not allowed'* ]] || return 0
  # A member without a vote presents a proxy certificate, which can have its address only in the common name.
  options+=(-allow_proxy_certs -verify_hostname "$(print_voteless_name "${address}")")
  connect_tls "${address}" "${port}" "${options[@]}" <<< "${request}" 2> /dev/null
}

# Prints the common name in the proxy certificate of a member without a vote.
# Arguments: the member's address.
print_voteless_name() {
  printf 'waiting-%s' "${1//[.:]/-}"
}

# Parses an HTTP response from standard input, with limits on the size of the headers and the body.
# Globals: sets HTTP_STATUS, HTTP_BODY and HTTP_CLUSTER_ID.
# Returns: 1 if the input does not start with an HTTP status line.
read_http_response() {
  local line='' body_delimiter='' header_count
  HTTP_STATUS='' HTTP_BODY='' HTTP_CLUSTER_ID=''
  IFS= read -r -n 1000 line || true
  [[ ${line} =~ ^HTTP/1\.[01]\ ([0-9]{3}) ]] || return 1
  HTTP_STATUS=${BASH_REMATCH[1]}
  for ((header_count = 0; header_count < 100; header_count++)); do
    if ! IFS= read -r -n 1000 line || [[ ${line} == $'\r' ]]; then
      break
    fi
    if [[ ${line,,} =~ ^x-etcd-cluster-id:\ ?([0-9a-f]{1,16}) ]]; then
      HTTP_CLUSTER_ID=${BASH_REMATCH[1]}
      # A peer port sends a one-line body and then keeps the connection open for 5 seconds. Do not wait for that.
      body_delimiter=$'\n'
    fi
  done
  IFS= read -r -d "${body_delimiter}" -n "${MAX_RESPONSE_BYTES}" HTTP_BODY || true
}

# The responses to the last etcd_request_all, by member.
declare -A HTTP_STATUS_BY_MEMBER=() HTTP_BODY_BY_MEMBER=() CLUSTER_ID_BY_MEMBER=()

# Sends the same read-only request to several members in parallel.
# Arguments: port, method, path, JSON body (may be empty), then the members.
# Globals: sets HTTP_STATUS_BY_MEMBER, HTTP_BODY_BY_MEMBER and CLUSTER_ID_BY_MEMBER.
etcd_request_all() {
  local port=$1 method=$2 path=$3 body=$4 member fd
  local -A fd_by_member=()
  require_read_only_request "${method}" "${path}" "${body}"
  HTTP_STATUS_BY_MEMBER=() HTTP_BODY_BY_MEMBER=() CLUSTER_ID_BY_MEMBER=()
  for member in "${@:5}"; do
    exec {fd}< <(send_tls_request "${MEMBER_ADDRESS[${member}]}" "${port}" "${method}" "${path}" "${body}")
    fd_by_member[${member}]=${fd}
  done
  for member in "${!fd_by_member[@]}"; do
    fd=${fd_by_member[${member}]}
    read_http_response <&"${fd}" || true
    exec {fd}<&-
    HTTP_STATUS_BY_MEMBER[${member}]=${HTTP_STATUS}
    HTTP_BODY_BY_MEMBER[${member}]=${HTTP_BODY}
    CLUSTER_ID_BY_MEMBER[${member}]=${HTTP_CLUSTER_ID}
  done
}

# Connects to a member and prints the reason that openssl gives for the failure.
# Arguments: address; optionally the port, which defaults to the client port.
describe_connection_failure() {
  local address=$1 port=${2:-${CONF[CLIENT_PORT]}} errors status=0
  local pattern=$'(verify error:[^\n]*|(ee|ca) key too small|[Cc]onnection refused|[Nn]o route to host|alert [^\n]*)'
  local -a tls_options=(-quiet -verify_return_error -verify_ip "${address}")
  errors=$(connect_tls "${address}" "${port}" "${tls_options[@]}" \
    2>&1 > /dev/null <<< $'GET /health HTTP/1.0\r\n\r') || status=$?
  # In TLS 1.3, a server refuses a certificate after the client's handshake. If it closes the connection before the
  # request is sent, openssl exits without reading the alert. A second connection, with no request, gets it.
  if [[ ${errors} == *write:errno=* ]]; then
    errors+=$'\n'$(connect_tls "${address}" "${port}" "${tls_options[@]}" 2>&1 > /dev/null < /dev/null) || true
  fi
  if [[ ${errors} =~ ${pattern} ]]; then
    printf '%s' "${BASH_REMATCH[1]}"
  elif ((status == TIMEOUT_STATUS)); then
    printf 'no response within %s seconds' "${REQUEST_TIMEOUT_SECONDS}"
  else
    errors=$(grep -a -v -E '^($|depth=|verify return:|Connecting to |Can.t use SSL_get_servername)' <<< "${errors}") \
      || errors='the connection ended without a valid response'
    errors=${errors%%$'\n'*}
    errors=${errors//[^[:print:]]/?}
    printf '%s' "${errors:0:200}"
  fi
}

# Prints the certificate that a server presents, in PEM format, whether or not it is valid.
# Arguments: address, port.
# Outputs: nothing if the server presents no certificate.
fetch_server_certificate() {
  local address=$1 port=$2
  connect_tls "${address}" "${port}" 2> /dev/null < /dev/null | openssl x509 2> /dev/null || true
}

# Tests whether a server presents a certificate that this host trusts.
# Arguments: address, port, further options for `openssl s_client`.
# Returns: 0 if the certificate is trusted, 1 if it is not, 2 if the server presents none.
has_trusted_certificate() {
  local output pattern=$'\n *Verify return code: ([0-9]+)'
  output=$(connect_tls "$@" 2> /dev/null < /dev/null | head -c "${MAX_RESPONSE_BYTES}" | tr -d '\0') || true
  [[ ${output} == *'Server certificate'* ]] || return 2
  # Only the first match is openssl's own. Any later one is data that the server sent.
  [[ ${output} =~ ${pattern} && ${BASH_REMATCH[1]} == 0 ]]
}
