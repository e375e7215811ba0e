# shellcheck shell=bash
# The API servers on other hosts. An open port does not identify one, because a load balancer may listen there.

# Prints what listens on a port: `api-server`, `silent` if it accepts a connection but does not answer in time, as an
# API server does while it starts, or `none` for anything else.
# Arguments:
#   The host; the port.
identify_listener() {
  local host=$1 port=$2 response status=0
  if ! is_port_open "${host}" "${port}"; then
    printf none
    return 0
  fi
  response=$(connect_anonymously "${host}" "${port}" <<< $'GET /version HTTP/1.0\r\n\r' \
    | head -c "${MAX_RESPONSE_BYTES}" | tr -d '\0') || status=$?
  # An API server that refuses the request answers with a Status object.
  if [[ ${response} =~ Audit-I[dD]:|\"gitVersion\"|\"kind\":\ ?\"Status\" ]]; then
    printf api-server
  elif ((status == TIMEOUT_STATUS)); then
    printf silent
  else
    printf none
  fi
}

# Prints the names of the other control planes that have one of some kinds of listeners, one per line.
# Arguments:
#   The results of identify_listener to select.
list_control_planes_with() {
  local name port
  port=$(print_api_server_port)
  for name in "${CONTROL_PLANES[@]}"; do
    [[ ${name} != "${CONF[HOST]}" ]] || continue
    if [[ " $* " == *" $(identify_listener "${CONTROL_PLANE_ADDRESS[${name}]}" "${port}") "* ]]; then
      printf '%s\n' "${name}"
    fi
  done
}

# Prints the names of the other control planes whose API server answers, one per line.
list_answering_control_planes() {
  list_control_planes_with api-server
}

# Prints the names of the other control planes whose API server may write to etcd, one per line.
list_running_control_planes() {
  list_control_planes_with api-server silent
}

# Tests whether the API server of any other control plane serves. One that refuses anonymous requests counts.
has_serving_peer() {
  local name port
  port=$(print_api_server_port)
  for name in "${CONTROL_PLANES[@]}"; do
    [[ ${name} != "${CONF[HOST]}" ]] || continue
    read_http_response < <(connect_anonymously "${CONTROL_PLANE_ADDRESS[${name}]}" "${port}" \
      <<< $'GET /readyz HTTP/1.0\r\n\r') || continue
    if [[ ${HTTP_STATUS} == @(200|401|403) ]]; then
      return 0
    fi
  done
  return 1
}
