# shellcheck shell=bash
# Child processes for the work on paths that may be remote, such as the backup directory or a drive.
#
# A process that touches a share without a server can block forever, and may not even be killable. So only a child does
# that. It holds neither the host lock nor this run's standard streams, and the run can give up on it.

readonly PATH_READ_TIME_LIMIT=15  # for a look at a directory or a file
readonly PATH_WRITE_TIME_LIMIT=60 # for writing and flushing a small file
readonly CHILD_GRACE_SECONDS=5    # for a child to clean up, and for its output to drain

# A caller can declare this as a local variable. It is a command that touches the path of a long job. The job is given
# up as soon as that command blocks too.
LIVENESS_PROBE=()

DETACHED_PID='' DETACHED_FD='' # the current child, and the pipe on which it reports its status

# Runs a function in a child process, as if in a condition, and passes on its output. It cannot set any variable.
# Arguments: the time limit in seconds; the function and its arguments.
# Returns: the function's status, or TIMEOUT_STATUS if this run has given up on it.
run_detached() {
  local limit output_fd status='' read_status now deadline
  parse_number limit "$1"
  shift
  get_uptime_seconds now
  deadline=$((now + limit))
  at_exit end_detached_child
  exec {output_fd}>&1
  exec {DETACHED_FD}< <(relay_detached_child "${output_fd}" "$@" < /dev/null 9>&-)
  DETACHED_PID=$!
  exec {output_fd}>&-
  while true; do
    read_status=0
    read -r -t "${CHILD_GRACE_SECONDS}" -u "${DETACHED_FD}" status || read_status=$?
    # A status above 128 means that the time for this read is over.
    ((read_status > 128)) || break
    get_uptime_seconds now
    if ((now >= deadline)) || is_liveness_probe_blocked; then
      break
    fi
  done
  if [[ -n ${status} ]]; then
    wait_for_detached_output || true
  fi
  end_detached_child
  return "${status:-${TIMEOUT_STATUS}}"
}

# Runs a function, and prints its exit status. Its output passes through processes that can always be killed.
# Arguments: the file descriptor for the function's standard output; the function and its arguments.
relay_detached_child() {
  local output_fd=$1
  shift
  set +e
  trap - ERR
  # A signal to the whole process group must leave the relay in place, because the child still reports its cleanup.
  trap '' HUP INT TERM
  {
    {
      # Bash would otherwise announce a child that a signal has ended.
      {
        (exec 2>&5 && enter_detached_child "$@")
        printf '%d\n' "$?" >&4
      } 5>&1 >&3 2> /dev/null | cat >&2
    } 3>&1 | cat >&"${output_fd}"
  } 4>&1
}

# Closes all inherited files except the standard streams, and calls a function. Call it in a subshell.
# Arguments: the function and its arguments.
enter_detached_child() {
  local path fd
  trap - HUP INT TERM
  # Closing descriptor 9 is not enough, because bash keeps a copy of every descriptor that a caller has redirected.
  for path in /proc/self/fd/*; do
    if parse_number fd "${path##*/}" && ((fd > 2)); then
      exec {fd}>&-
    fi
  done
  LIVENESS_PROBE=() DETACHED_PID='' DETACHED_FD=''
  "$@"
}

# Tests whether the caller of run_detached has set LIVENESS_PROBE, and that command does not finish in time.
is_liveness_probe_blocked() {
  local status=0
  local -a probe=("${LIVENESS_PROBE[@]}")
  ((${#probe[@]} > 0)) || return 1
  (LIVENESS_PROBE=() && run_detached "${PATH_WRITE_TIME_LIMIT}" "${probe[@]}") > /dev/null 2>&1 || status=$?
  ((status == TIMEOUT_STATUS))
}

# Waits briefly until the current child has ended and its output has been passed on.
# Globals: clears DETACHED_PID on success.
# Returns: 1 if that has not happened in time.
wait_for_detached_output() {
  local status=0
  read -r -d '' -t "${CHILD_GRACE_SECONDS}" -u "${DETACHED_FD}" _ || status=$?
  ((status <= 128)) || return 1
  DETACHED_PID=''
}

# Ends the current child and its descendants, if there are any. It does not wait for those that cannot be killed.
# Globals: clears DETACHED_PID and DETACHED_FD.
end_detached_child() {
  local -a pids
  if [[ -n ${DETACHED_PID} ]]; then
    mapfile -t pids < <(list_process_tree "${DETACHED_PID}")
    kill -TERM "${pids[@]}" 2> /dev/null || true
    if ! wait_for_detached_output; then
      mapfile -t pids < <(list_process_tree "${pids[@]}")
      kill -KILL "${pids[@]}" 2> /dev/null || true
    fi
  fi
  if [[ -n ${DETACHED_FD} ]]; then
    exec {DETACHED_FD}<&-
  fi
  DETACHED_PID='' DETACHED_FD=''
}

# Prints the IDs of processes and of all their descendants, one per line.
# Arguments: the IDs of the processes.
list_process_tree() {
  local file line parent pid
  local -A children_by_parent=()
  for file in /proc/[0-9]*/stat; do
    read -r line 2> /dev/null < "${file}" || continue
    # The state and the parent follow the name, which is in parentheses (proc_pid_stat(5)).
    parent=${line##*) ? }
    children_by_parent[${parent%% *}]+=" ${line%% *}"
  done
  while (($# > 0)); do
    pid=$1
    shift
    printf '%s\n' "${pid}"
    # shellcheck disable=SC2086 # The words are process IDs.
    set -- "$@" ${children_by_parent[${pid}]-}
    children_by_parent[${pid}]=''
  done
}

# Tests whether a type of file system depends on a server, or may start to when it is accessed.
# Arguments: the type.
is_remote_file_system() {
  [[ $1 == @(nfs|nfs4|cifs|smb3|autofs|ceph|glusterfs|lustre|fuse|fuse.*) ]]
}

# Looks up a path and asks for the free space there, which a network file system cannot answer from its cache.
# Arguments: the path, which need not exist.
query_file_system() {
  local dir
  find_nearest_existing_dir "$1" dir
  stat -f -- "${dir}" > /dev/null 2>&1
}

declare -A BLOCKED_PATHS=() # the paths for which is_path_blocked has waited in vain

# Tests whether the file system of a path fails to answer in time. It waits and warns only once for each path.
# Arguments: the path.
# Globals: adds to BLOCKED_PATHS.
is_path_blocked() {
  local path=$1 status=0
  [[ -z ${BLOCKED_PATHS[${path}]-} ]] || return 0
  run_detached "${PATH_READ_TIME_LIMIT}" query_file_system "${path}" || status=$?
  ((status == TIMEOUT_STATUS)) || return 1
  BLOCKED_PATHS[${path}]=yes
  warn "${path} does not respond" "$(print_blocked_path_hint)"
}

# Prints the remedy for a path that does not respond.
print_blocked_path_hint() {
  printf 'Check the server or the device of that path. To list the mounts without touching them, use findmnt.'
}
