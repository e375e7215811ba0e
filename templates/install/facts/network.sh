# shellcheck shell=bash
# This machine's names and addresses, and what listens where.

# ADDRESS PORT VARIABLE: both as they stand in a URL.
format_host_port() {
  local host=$1
  [[ ${host} != *:* ]] || host="[${host}]"
  printf -v "$3" '%s:%s' "${host}" "$2"
}

# ADDRESS
has_address() {
  has_command ip || refuse "ip is not installed, which tells this host's addresses" "It is part of the package iproute2 (iproute)."
  [[ -n $(ip -oneline address show to "$1" 2> /dev/null || true) ]]
}

SOCKETS=()   # "ADDRESS PORT PID" of each that listens here; without the process, PID is `-`
LISTENERS=() # what find_listeners has found

# A process can have any name, so only what follows the last name counts.
read_sockets() {
  local place address users pid
  SOCKETS=()
  while read -r _ _ _ place _ users; do
    pid=-
    [[ ! ${users} =~ ,pid=([1-9][0-9]{0,9}),fd=[0-9]+\)\)$ ]] || pid=${BASH_REMATCH[1]}
    address=${place%:*}
    SOCKETS+=("${address%\%*} ${place##*:} ${pid}")
  done < <(exec ss -H -l -t -n -p 2> /dev/null)
}

# ADDRESS PORT: who listens there, or on all addresses. Needs read_sockets.
find_listeners() {
  local socket
  LISTENERS=()
  for socket in "${SOCKETS[@]}"; do
    [[ ${socket} != *" $2 "* || ${socket%% *} != @("$1"|"[$1]"|"[::ffff:$1]"|0.0.0.0|\*|'[::]') ]] || LISTENERS+=("${socket##* }")
  done
}

# ADDRESS PORT: fails with 1 if nothing listens there, with 2 if there is no answer.
is_port_open() {
  local message
  # shellcheck disable=SC2016  # the inner shell expands its own arguments
  message=$(timeout 3 /bin/bash -p -c 'exec 3<> "/dev/tcp/$1/$2"' _ "$1" "$2" 2>&1) && return 0
  [[ ${message} != *refused* ]] || return 1
  return 2
}

# FILE: its first line, if it can be read.
read_first_line() {
  local line=''
  [[ ! -r $1 ]] || read -r line < "$1" || true
  printf '%s' "${line}"
}

host_name() {
  if is_live_system; then read_first_line /proc/sys/kernel/hostname; else read_first_line "${ROOT}/etc/hostname"; fi
}

machine_id() {
  read_first_line "${ROOT}/etc/machine-id"
}
