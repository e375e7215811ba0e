# shellcheck shell=bash
# Conversions between addresses and URLs.

# Joins an address and a port as in a URL, with brackets around an IPv6 address.
# Arguments: address, port, result variable.
format_host_port() {
  local _host=$1 _port=$2 _result=$3
  if [[ ${_host} == *:* ]]; then
    _host="[${_host}]"
  fi
  printf -v "${_result}" '%s:%s' "${_host}" "${_port}"
}

# Prints the address in a URL, without the brackets around an IPv6 address.
# Arguments: a URL of the form SCHEME://ADDRESS:PORT.
address_of_url() {
  local url=$1 address
  address=${url#*://}
  address=${address%:*}
  address=${address#[}
  printf '%s' "${address%]}"
}
