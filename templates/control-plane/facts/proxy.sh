# shellcheck shell=bash
# The proxy through which the API server connects to etcd.
#
# kubeadm copies the proxy variables of its own environment into the manifest, where they stay for years. etcd's client
# obeys HTTPS_PROXY and NO_PROXY as golang.org/x/net/http/httpproxy defines them.

API_SERVER_PROXY='' # The value of HTTPS_PROXY. It may contain a password.
CUT_OFF_MEMBERS=()  # The members that the API server can reach only through that proxy, and that did not answer there.

# Prints the environment of the API server as NAME=VALUE lines, of which a later one takes precedence. Before kubeadm
# has written the manifest, that is the environment of this run's caller.
# Arguments:
#   Optionally, a kubeadm configuration whose variables are yet to be applied.
list_api_server_environment() {
  local config=${1-} manifest pid name
  manifest=$(print_api_server_manifest_path) pid=$(get_api_server_pid)
  if [[ -n ${pid} && -r /proc/${pid}/environ ]]; then
    tr '\0' '\n' < "/proc/${pid}/environ" || true
  fi
  if [[ -r ${manifest} ]]; then
    list_named_fields < "${manifest}" | sed -nE 's/^spec\.containers\[kube-apiserver\]\.env\[(.*)\]\.value\t/\1=/p'
  else
    for name in HTTPS_PROXY https_proxy NO_PROXY no_proxy; do
      printf '%s=%s\n' "${name}" "${!name-}"
    done
  fi
  if [[ -f ${config} ]]; then
    list_named_fields < "${config}" | sed -nE 's/^apiServer\.extraEnvs\[(.*)\]\.value\t/\1=/p'
  fi
}

# Finds the members that a proxy keeps the API server from reaching.
# Arguments:
#   The same as for list_api_server_environment.
# Globals:
#   Sets API_SERVER_PROXY and CUT_OFF_MEMBERS.
find_cut_off_members() {
  local name value exceptions
  local -A variables=()
  while IFS='=' read -r name value; do
    if [[ ${name} == @(HTTPS_PROXY|https_proxy|NO_PROXY|no_proxy) ]]; then
      variables[${name}]=${value}
    fi
  done < <(list_api_server_environment "$@")
  API_SERVER_PROXY=${variables[HTTPS_PROXY]:-${variables[https_proxy]-}}
  exceptions=${variables[NO_PROXY]:-${variables[no_proxy]-}}
  CUT_OFF_MEMBERS=()
  [[ -n ${API_SERVER_PROXY} ]] || return 0
  for name in "${MEMBERS[@]}"; do
    if ! is_proxy_exception "${MEMBER_ADDRESS[${name}]}" "${exceptions}" \
      && ! can_reach_through_proxy "${MEMBER_ADDRESS[${name}]}"; then
      CUT_OFF_MEMBERS+=("${name}")
    fi
  done
}

# Returns 0 if NO_PROXY covers the client port at an address: by `*`, by that address, or by a network.
# Arguments:
#   The address; the value of NO_PROXY.
is_proxy_exception() {
  local address=$1 entry bits entry_bits length
  local -a entries
  bits=$(print_address_bits "${address}")
  IFS=, read -r -a entries <<< "${2//[[:space:]]/}"
  for entry in "${entries[@]}"; do
    [[ ${entry} != '*' ]] || return 0
    if [[ ${entry} == @(\[*\]|+([0-9.])):"${CONF[CLIENT_PORT]}" ]]; then
      entry=$(address_of_url "${entry}")
    fi
    entry_bits=$(print_address_bits "${entry%/*}") length=${#bits}
    if [[ ${entry} == */* ]]; then
      parse_number length "${entry#*/}" || continue
    fi
    if ((${#entry_bits} == ${#bits} && length <= ${#bits})) && [[ ${entry_bits:0:length} == "${bits:0:length}" ]]; then
      return 0
    fi
  done
  return 1
}

# Prints an IPv4 or IPv6 address as a string of 32 or 128 binary digits, or nothing for any other text.
print_address_bits() {
  local address=$1
  [[ ${address} =~ ^([0-9]{1,3}(\.[0-9]{1,3}){3}|[0-9a-fA-F:]*:[0-9a-fA-F:]+)$ ]] || return 0
  awk -v address="${address,,}" '
    function to_bits(value, width, text) {
      for (text = ""; width--; value = int(value / 2)) text = (value % 2) text
      return text
    }
    function convert_groups(text, count, groups, number, position, value, result) {
      count = split(text, groups, ":")
      for (number = 1; number <= count; number++) {
        value = 0
        for (position = 1; position <= length(groups[number]); position++) {
          value = value * 16 + index("123456789abcdef", substr(groups[number], position, 1))
        }
        result = result to_bits(value, 16)
      }
      return result
    }
    BEGIN {
      if (split(address, parts, ".") == 4) {
        for (part = 1; part <= 4; part++) bits = bits to_bits(parts[part], 8)
      } else {
        count = split(address, halves, "::")
        bits = convert_groups(halves[1]); last_bits = convert_groups(halves[2])
        while (count == 2 && length(bits last_bits) < 128) bits = bits "0"
      }
      printf "%s", bits last_bits
    }'
}

# Returns 0 if a member answers through API_SERVER_PROXY. Only a plain HTTP proxy without a password can be tried.
# Arguments:
#   The member's address.
can_reach_through_proxy() {
  local address=$1 proxy=${API_SERVER_PROXY#http://} pattern='^(\[[0-9a-fA-F:]+\]|[0-9A-Za-z._-]+)(:[0-9]{1,5})?/?$'
  [[ ${proxy} =~ ${pattern} ]] || return 1
  proxy=${BASH_REMATCH[1]}${BASH_REMATCH[2]:-:80}
  read_http_response < <(connect_tls "${address}" "${CONF[CLIENT_PORT]}" -proxy "${proxy}" -quiet -verify_return_error \
    -verify_ip "${address}" 2> /dev/null <<< $'GET /version HTTP/1.0\r\n\r') && [[ ${HTTP_STATUS} == 200 ]]
}

# Prints the problem that find_cut_off_members has found, without the proxy's password.
describe_cut_off_members() {
  local proxy=${API_SERVER_PROXY##*@}
  printf 'HTTPS_PROXY sends the API server to %s through %s, and no connection that way could be confirmed' \
    "${CUT_OFF_MEMBERS[*]}" "${proxy#*://}"
}

# Prints how to let the API server bypass the proxy.
print_proxy_hint() {
  local name address_list='' place
  for name in "${CUT_OFF_MEMBERS[@]}"; do
    address_list+=,${MEMBER_ADDRESS[${name}]}
  done
  place="in $(print_api_server_manifest_path), or in apiServer.extraEnvs if cluster.yaml sets it"
  if ! is_control_plane; then
    place='in the shell that runs kubeadm, or in apiServer.extraEnvs if cluster.yaml sets it'
  fi
  printf 'Append "%s" to NO_PROXY, or to no_proxy if only that is set, %s.\n' "${address_list}" "${place}"
  printf 'If that proxy does reach the members, pass: --ignore proxy'
}
