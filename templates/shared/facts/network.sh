# shellcheck shell=bash
# This machine's name, ID, addresses and listening sockets.

# Tests whether an interface of this machine has the given IP address. Exits if `ip` is not installed.
# Arguments: address.
has_address() {
  local address=$1
  if ! has_command ip; then
    refuse "cannot list this host's addresses because the ip command is not installed" \
      "Install the package iproute2 (named iproute on some distributions)."
  fi
  [[ -n $(exec ip -oneline address show to "${address}" 2> /dev/null) ]]
}

# Tests whether the kernel has found this host's address on another machine. It detects that only for IPv6.
has_duplicate_address() {
  [[ $(ip -oneline address show to "${CONF[ADDRESS]}" 2> /dev/null) == *' dadfailed '* ]]
}

SOCKETS=()   # "ADDRESS PORT PID" for each socket that was read; PID is `-` if the process is unknown
LISTENERS=() # the process IDs that find_listeners found

# Reads the listening TCP sockets of this machine.
# Arguments: optionally a filter for `ss`, with several states, which selects other sockets instead.
# Globals: sets SOCKETS.
# shellcheck disable=SC2120 # Only a member's installer passes a filter.
read_sockets() {
  local host_port address processes pid
  SOCKETS=()
  while read -r _ _ _ host_port _ processes; do
    pid=-
    # A process can choose a name that imitates this field, so only the text after the last name is trusted.
    if [[ ${processes} =~ ,pid=([1-9][0-9]{0,9}),fd=[0-9]+\)\)$ ]]; then
      pid=${BASH_REMATCH[1]}
    fi
    address=${host_port%:*}
    SOCKETS+=("${address%\%*} ${host_port##*:} ${pid}")
  done < <(exec ss -H -t -n -p "${@:--l}" 2> /dev/null)
}

# Finds the processes that use a port, either on the given address or on all addresses. Call read_sockets first.
# Arguments: address, port.
# Globals: sets LISTENERS.
find_listeners() {
  local address=$1 port=$2 socket
  LISTENERS=()
  for socket in "${SOCKETS[@]}"; do
    [[ ${socket} == *" ${port} "* ]] || continue
    case ${socket%% *} in
      "${address}" | "[${address}]" | "[::ffff:${address}]" | 0.0.0.0 | '*' | '[::]') LISTENERS+=("${socket##* }") ;;
      *) ;;
    esac
  done
}

# Maps "ADDRESS PORT" to `timeout` or `No route to host`. Connections to these fail at once. Only the health check and
# the report fill it, because they ask many questions and change nothing.
declare -A UNREACHABLE_PORTS=()

# Opens a TCP connection and closes it again. Replaces the shell, so call it in a subshell.
# Arguments: address, port, the time limit in seconds.
# Outputs: the error, if it fails in time.
try_connection() {
  local address=$1 port=$2 seconds=$3
  # shellcheck disable=SC2016 # The inner shell expands its own arguments.
  exec timeout "${seconds}" /bin/bash -p -c 'exec 3<> "/dev/tcp/$1/$2"' _ "${address}" "${port}" 2>&1
}

# Tests whether a TCP connection to a port succeeds within three seconds.
# Arguments: address, port.
# Returns: 0 if it does, 1 if the connection is refused, 2 on a timeout or any other error.
is_port_open() {
  local address=$1 port=$2 error
  [[ -z ${UNREACHABLE_PORTS["${address} ${port}"]-} ]] || return 2
  if error=$(try_connection "${address}" "${port}" 3); then
    return 0
  elif [[ ${error} == *refused* ]]; then
    return 1
  fi
  return 2
}

# Connects to ports of all members in parallel, so that an unreachable member costs one wait instead of one per request.
# Arguments: the ports.
# Globals: replaces the contents of UNREACHABLE_PORTS.
find_unreachable_ports() {
  local member address port reason
  UNREACHABLE_PORTS=()
  while read -r address port reason; do
    UNREACHABLE_PORTS["${address} ${port}"]=${reason}
  done < <(
    # etcd logs a warning for each connection without a TLS handshake, so members that answer at once are spared.
    REQUEST_TIMEOUT_SECONDS=1 etcd_request_all "${CONF[CLIENT_PORT]}" GET /version '' "${MEMBERS[@]}"
    for member in "${MEMBERS[@]}"; do
      [[ -z ${HTTP_STATUS_BY_MEMBER[${member}]} ]] || continue
      for port in "$@"; do
        describe_unreachable_port "${MEMBER_ADDRESS[${member}]}" "${port}" &
      done
    done
    wait
  )
}

# Prints the address, the port and the reason in one line, if a connection fails in a way that takes seconds.
# Arguments: address, port.
describe_unreachable_port() {
  local address=$1 port=$2 error status=0
  error=$(try_connection "${address}" "${port}" "${REQUEST_TIMEOUT_SECONDS}") || status=$?
  if ((status == TIMEOUT_STATUS)); then
    printf '%s %s timeout\n' "${address}" "${port}"
  elif [[ ${error} == *'No route to host'* ]]; then
    printf '%s %s No route to host\n' "${address}" "${port}"
  fi
}

# Prints the first line of a file, or nothing if the file cannot be read.
# Arguments: file.
read_first_line() {
  local file=$1 line=''
  if [[ -r ${file} ]]; then
    read -r line < "${file}" || true
  fi
  printf '%s' "${line}"
}

# Prints the host name of the running system, or the one configured in the --root tree.
host_name() {
  if is_live_system; then
    read_first_line /proc/sys/kernel/hostname
  else
    read_first_line "${ROOT}/etc/hostname"
  fi
}

# Prints the contents of /etc/machine-id, or nothing if the file cannot be read.
machine_id() {
  read_first_line "${ROOT}/etc/machine-id"
}
