# shellcheck shell=bash
# Members of etcd are asked with the pair of the API server, and the API server as anybody may.

readonly ETCD_CLIENT_CERT_PREFIX=/etc/kubernetes/pki/apiserver-etcd-client

# get_pki_file NAME VARIABLE: sets it to the path of etcd's CA, or of the API server's own certificate or key for etcd.
get_pki_file() {
  local path=${ETCD_CLIENT_CERT_PREFIX}.${1##*.}
  [[ $1 != ca.crt ]] || path=${CONF[PKI_DIR]}/etcd/ca.crt
  get_payload_path "${path}" "$2"
}

declare -A MEMBER_ERRORS=() # by name: why a member does not answer

# query_member_versions: asks all members at once, and then why some do not answer.
query_member_versions() {
  local member text fd
  local -A streams=()
  MEMBER_ERRORS=()
  etcd_request_all "${CONF[CLIENT_PORT]}" GET /version '' "${MEMBERS[@]}"
  for member in "${MEMBERS[@]}"; do
    [[ ${HTTP_STATUS_BY_MEMBER[${member%%=*}]} != 200 ]] || continue
    exec {fd}< <(describe_connection_failure "${member#*=}")
    streams[${member%%=*}]=${fd}
  done
  for member in "${!streams[@]}"; do
    fd=${streams[${member}]}
    IFS= read -r -d '' text <&"${fd}" || true
    exec {fd}<&-
    MEMBER_ERRORS[${member}]=${text}
  done
}

# api_server_request PATH: asks the one on this host.
api_server_request() {
  local place
  format_host_port "${CONF[ADDRESS]}" 6443 place
  read_http_response < <(exec timeout "${REQUEST_TIMEOUT_SECONDS}" openssl s_client -quiet -connect "${place}" -CAfile "${CONF[PKI_DIR]}/ca.crt" \
    -verify_return_error -verify_ip "${CONF[ADDRESS]}" 9>&- 2> /dev/null <<< "GET $1 HTTP/1.0"$'\r\n\r')
}
