# shellcheck shell=bash
# Queries to the etcd members, authenticated with the API server's client certificate.

# The path of the API server's client certificate and key for etcd, without the .crt or .key suffix.
readonly ETCD_CLIENT_CERT_PREFIX=/etc/kubernetes/pki/apiserver-etcd-client

declare -A MEMBER_ERRORS=() # For each member that did not respond, the reason.

# Looks up a file that the shared etcd client needs for TLS.
# Arguments:
#   ca.crt for the etcd CA, or any other name ending in .crt or .key for the API server's client certificate or key.
#   The name of the variable that receives the path.
get_pki_file() {
  local pki_name=$1 result_variable=$2
  if [[ ${pki_name} == ca.crt ]]; then
    get_payload_path "${CONF[PKI_DIR]}/etcd/ca.crt" "${result_variable}"
  else
    get_payload_path "${ETCD_CLIENT_CERT_PREFIX}.${pki_name##*.}" "${result_variable}"
  fi
}

# Requests /version from all members in parallel, then diagnoses the failed connections, also in parallel.
# Globals:
#   Sets HTTP_STATUS_BY_MEMBER, HTTP_BODY_BY_MEMBER and MEMBER_ERRORS.
query_member_versions() {
  local name reason fd
  local -A fd_by_member=()
  MEMBER_ERRORS=()
  etcd_request_all "${CONF[CLIENT_PORT]}" GET /version '' "${MEMBERS[@]}"
  for name in "${MEMBERS[@]}"; do
    if [[ ${HTTP_STATUS_BY_MEMBER[${name}]} != 200 ]]; then
      exec {fd}< <(describe_connection_failure "${MEMBER_ADDRESS[${name}]}")
      fd_by_member[${name}]=${fd}
    fi
  done
  for name in "${!fd_by_member[@]}"; do
    fd=${fd_by_member[${name}]}
    IFS= read -r -d '' reason <&"${fd}" || true
    exec {fd}<&-
    MEMBER_ERRORS[${name}]=${reason}
  done
}

# Prints the client URL of every member in the bundle, one per line.
list_member_client_urls() {
  local member endpoint
  for member in "${MEMBERS[@]}"; do
    format_host_port "${MEMBER_ADDRESS[${member}]}" "${CONF[CLIENT_PORT]}" endpoint
    printf 'https://%s\n' "${endpoint}"
  done
}

# Returns 0 if etcd contains Kubernetes data, that is, any key below /registry/.
has_kubernetes_data() {
  # The range is "/registry/" to "/registry0", in base64.
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/kv/range \
    '{"key": "L3JlZ2lzdHJ5Lw==", "range_end": "L3JlZ2lzdHJ5MA==", "limit": 1, "keys_only": true}' "${MEMBERS[@]}"
  [[ ${HTTP_BODY_BY_MEMBER[*]} == *'"kvs"'* ]]
}
