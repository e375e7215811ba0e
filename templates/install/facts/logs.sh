# shellcheck shell=bash
# The errors in the logs of etcd and kubelet that explain why the local member does not serve.

readonly STALLED_START_SECONDS=30

# Matches etcd's reports of a failed connection (server/embed/config_logging.go, server/etcdserver/api/rafthttp).
readonly PEER_ERROR_PATTERN='"msg":"(rejected connection|prober detected unhealthy status|request cluster ID mismatch)'

# Prints why etcd last exited, according to its container logs. Call find_etcd_processes first.
# Returns: 1 if etcd logged no fatal error.
find_fatal_etcd_error() {
  local newest previous
  find_container_logs etcd newest previous || return 1
  if ((${#ETCD_PIDS[@]} == 0)) && was_data_changed_since "${newest}"; then
    # Someone may have repaired the data, and etcd has not tried it yet.
    return 1
  fi
  if print_fatal_log_message "${newest}"; then
    return 0
  fi
  # In a crash loop, a new process may be running that has not reached the error yet. But the previous exit says nothing
  # about a process that has served, or that has been running for a while.
  if grep -q -a -F 'ready to serve client requests' -- "${newest}"; then
    return 1
  fi
  [[ -n ${previous} ]] && ((${#ETCD_PIDS[@]} > 0)) && was_modified_within "${previous}" "${MAX_BACK_OFF_SECONDS}" \
    && print_fatal_log_message "${previous}"
}

# Tests whether a file of the member's data was added, removed or replaced after a log was last written.
# Arguments: the log.
was_data_changed_since() {
  local log_file=$1
  [[ ${CONF[DATA_DIR]}/member/snap -nt ${log_file} || ${LOCAL_WAL_DIR} -nt ${log_file} ]]
}

# Prints the last message of a running etcd that has stalled before it could serve. Call find_etcd_processes first.
# Returns: 1 if etcd is not running, has finished its start, or is still making progress.
find_stalled_start() {
  local newest previous line
  ((${#ETCD_PIDS[@]} > 0)) && find_container_logs etcd newest previous || return 1
  if ! grep -q -a -F 'starting an etcd server' -- "${newest}" || grep -q -a -F 'serving metrics' -- "${newest}"; then
    return 1
  fi
  line=$(tail -n 1 -- "${newest}")
  if [[ ${line} != *'db file is flocked'* ]] && was_modified_within "${newest}" "${STALLED_START_SECONDS}"; then
    return 1
  fi
  print_log_line_message "${line#* std* [FP] }"
}

# Tests whether etcd itself holds the lock on its database. Call find_etcd_processes first.
has_etcd_locked_database() {
  local descriptor
  while read -r descriptor _; do
    if [[ ${descriptor} -ef ${CONF[DATA_DIR]}/member/snap/db ]] \
      && grep -q -s -E '^lock:.* FLOCK ' -- "${descriptor%/fd/*}/fdinfo/${descriptor##*/}"; then
      return 0
    fi
  done <<< "$(list_open_files "${ETCD_PIDS[0]-}")"
  return 1
}

# Prints etcd's last log message if its container is in CrashLoopBackOff after at least three exits.
# Returns: 1 if kubelet has logged no such back-off since it started.
find_message_before_repeated_exits() {
  local log newest previous line
  log=$(kubelet_log 40)
  log=${log##*\"Started kubelet\"}
  # The delay starts at ten seconds, and doubles with each exit.
  [[ ${log} == *'back-off '@([24]0s|?m*([0-9])s)' restarting failed container=etcd '* ]] || return 1
  find_container_logs etcd newest previous || return 1
  line=$(tail -n 1 -- "${newest}")
  print_log_line_message "${line#* std* [FP] }"
}

# Tests whether etcd is down, and kubelet delays its next start. That can take as long as an install waits.
is_etcd_in_back_off() {
  [[ -z $(list_etcd_pids) && $(kubelet_log 40) == *'restarting failed container=etcd '* ]]
}

# Prints systemd's message if it has not even tried to start kubelet the last time.
# Returns: 1 otherwise.
find_skipped_kubelet_start() {
  kubelet_log 1 | grep -a -E -e 'unmet condition|failed condition|being skipped|^(Assertion|Dependency) failed'
}

# Prints the last error in etcd's recent log about a connection to or from another member.
# A member that is down and the probes of this script also cause errors, which do not count.
# Returns: 1 if there is none.
find_peer_connection_error() {
  local newest previous line
  find_container_logs etcd newest previous || return 1
  line=$(tail -n 100 -- "${newest}" | grep -a -E -e "${PEER_ERROR_PATTERN}" \
    | grep -a -v -E -e '"error":"[^"]*(EOF|connection refused|connection reset by peer)"' | tail -n 1) || return 1
  print_log_line_message "${line#* std* [FP] }"
}

# Tests whether the kernel has recently killed a container for lack of memory, according to containerd's records.
was_container_oom_killed() {
  local file
  for file in "${CONF[CONTAINERD_ROOT]}"/io.containerd.grpc.v1.cri/containers/*/status; do
    if grep -q -s -F '"Reason":"OOMKilled"' -- "${file}" \
      && was_modified_within "${file}" "${MAX_BACK_OFF_SECONDS}"; then
      return 0
    fi
  done
  return 1
}
