# shellcheck shell=bash
# Connections without credentials. These functions replace the shell, so call them in a subshell.

# Connects standard input and output to a TLS port, whatever certificate the server presents.
# Arguments:
#   The host; the port.
connect_anonymously() {
  local host=$1 port=$2
  connect_with_credentials "${host}" "${port}" '' '' '' -quiet "${LOCAL_TLS_OPTIONS[@]}" 2> /dev/null
}

# Sends standard input to a TCP port, and prints the response.
# Arguments:
#   The host; the port.
connect_without_tls() {
  local host=$1 port=$2
  # shellcheck disable=SC2016 # The inner shell expands its own arguments.
  exec timeout "${REQUEST_TIMEOUT_SECONDS}" /bin/bash -p -c 'exec 3<> "/dev/tcp/$1/$2" && cat >&3 && exec cat <&3' \
    _ "${host}" "${port}" 2> /dev/null 9>&-
}
