# shellcheck shell=bash
# The etcd client that may change the cluster. All other requests go through the read-only client in
# facts/client.sh.

# Sends a POST request to a member's client port. Replaces the shell, so call it in a subshell.
# Arguments: address, path, JSON body.
# Outputs: the raw HTTP response.
send_write_request() {
  require_effect leadership members alarms defragment
  local address=$1 path=$2 body=$3 port=${CONF[CLIENT_PORT]} request
  format_http_request request "${address}" "${port}" POST "${path}" "${body}"
  connect_tls "${address}" "${port}" -quiet -verify_return_error -verify_ip "${address}" <<< "${request}" 2> /dev/null
}

# Sends a request that changes the cluster, and parses the JSON response. A machine without the member's address sends
# nothing, because it may be a copy that would act in the member's name.
# Arguments: address, path, JSON body.
# Globals: sets HTTP_STATUS (empty without a response), HTTP_BODY and JSON_FIELDS.
# Returns: 0 if the status is 200 and the body is valid JSON.
etcd_write_json() {
  require_effect leadership members alarms defragment
  local address=$1 path=$2 body=$3
  if ! has_member_address; then
    HTTP_STATUS=403 HTTP_BODY="{\"message\":\"this machine does not have the address ${CONF[ADDRESS]}\"}"
    return 1
  fi
  read_http_response < <(send_write_request "${address}" "${path}" "${body}") || return 1
  [[ ${HTTP_STATUS} == 200 ]] && parse_json "${HTTP_BODY}"
}
