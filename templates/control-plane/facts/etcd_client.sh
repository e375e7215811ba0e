# shellcheck shell=bash
# Queries to the etcd members, authenticated with the API server's client certificate.

# The path of the API server's client certificate and key for etcd, without the .crt or .key suffix.
readonly ETCD_CLIENT_CERT_PREFIX=/etc/kubernetes/pki/apiserver-etcd-client

declare -A MEMBER_ERRORS=() # For each member that did not respond, the reason.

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

# Reads a key from the members, with a linearizable read.
# Arguments:
#   The key, in base64.
# Globals:
#   Sets HTTP_BODY to one of the responses.
# Returns:
#   1 unless some member responds, and all that do serve the read with the same cluster ID.
read_key_from_members() {
  local key=$1 name member_cluster_id cluster_id=''
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/kv/range "{\"key\": \"${key}\", \"keys_only\": true}" "${MEMBERS[@]}"
  for name in "${MEMBERS[@]}"; do
    # The etcd check reports a member that does not respond.
    [[ -n ${HTTP_STATUS_BY_MEMBER[${name}]} ]] || continue
    HTTP_BODY=${HTTP_BODY_BY_MEMBER[${name}]}
    if [[ ${HTTP_STATUS_BY_MEMBER[${name}]} != 200 ]] || ! parse_json "${HTTP_BODY}"; then
      return 1
    fi
    member_cluster_id=${JSON_FIELDS['header.cluster_id']-}
    cluster_id=${cluster_id:-${member_cluster_id}}
    [[ -n ${member_cluster_id} && ${member_cluster_id} == "${cluster_id}" ]] || return 1
  done
  [[ -n ${cluster_id} ]]
}

# Returns 0 if the API server of a control plane announces itself in the new etcd.
# Arguments:
#   The control plane's name; optionally the old etcd's revision, to ignore an announcement from the snapshot.
is_announced_in_new_etcd() {
  local name=$1 old_revision=${2:-0} body addresses
  etcd_request_all "${CONF[CLIENT_PORT]}" POST /v3/kv/range "$(print_api_server_lease_request)" "${MEMBERS[@]}"
  addresses=$(
    for body in "${HTTP_BODY_BY_MEMBER[@]}"; do
      list_announced_addresses "${body}" "${old_revision}"
    done
  )
  grep -qxF -e "${CONTROL_PLANE_ADDRESS[${name}]}" <<< "${addresses}"
}
