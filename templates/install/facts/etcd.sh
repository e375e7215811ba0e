# shellcheck shell=bash
# The local etcd process, which kubelet starts.

ETCD_PIDS=() # the process IDs of this member's etcd

# "POD/CONTAINER" for each of those processes, taken from its cgroup, or "/PID" for a process outside a Pod. A changed
# manifest results in a new Pod ID, and every restart results in a new container ID.
ETCD_CONTAINERS=()

# Finds this member's etcd processes.
# Globals: sets ETCD_PIDS and ETCD_CONTAINERS.
find_etcd_processes() {
  find_named_etcd_processes "${CONF[HOST]}" "${CONF[DATA_DIR]}"
}

# Finds etcd processes by the flags on their command lines.
# Arguments: the value of --name; that of --data-dir.
# Globals: sets ETCD_PIDS and ETCD_CONTAINERS.
find_named_etcd_processes() {
  local name=$1 data_dir=$2 proc_dir command_line cgroups container
  local pod_pattern='pod([0-9a-f]{32}|[0-9a-f]{8}([_-][0-9a-f]{4}){3}[_-][0-9a-f]{12})[^/]*/([^/[:space:]]+)'
  local -a argv
  ETCD_PIDS=() ETCD_CONTAINERS=()
  for proc_dir in /proc/[0-9]*; do
    mapfile -d '' -t argv 2> /dev/null < "${proc_dir}/cmdline" || continue
    [[ ${#argv[@]} -gt 1 && ${argv[0]##*/} == etcd ]] || continue
    command_line=" ${argv[*]} "
    [[ ${command_line} == *" --data-dir=${data_dir} "* ]] || continue
    [[ ${command_line} == *" --name=${name} "* ]] || continue
    cgroups=''
    container=/${proc_dir#/proc/}
    read_text "${proc_dir}/cgroup" cgroups 2> /dev/null
    if [[ ${cgroups} =~ ${pod_pattern} ]]; then
      container=${BASH_REMATCH[1]}/${BASH_REMATCH[3]}
    fi
    # Any user can imitate etcd's command line, so the process must belong to the current user or run in a Pod.
    if [[ -O ${proc_dir} || ${container} != /* ]]; then
      ETCD_PIDS+=("${proc_dir#/proc/}")
      ETCD_CONTAINERS+=("${container}")
    fi
  done 2> /dev/null
}

# Prints the IDs of this member's etcd processes, one per line.
# Globals: sets ETCD_PIDS and ETCD_CONTAINERS.
list_etcd_pids() {
  find_etcd_processes
  if ((${#ETCD_PIDS[@]} > 0)); then
    printf '%s\n' "${ETCD_PIDS[@]}"
  fi
}

# Tests whether no etcd runs on the member's data, and kubelet has no Pod manifest from which to start one.
# A stopped kubelet proves nothing, because a watchdog or configuration management may start it at any time.
is_etcd_kept_off_data() {
  is_live_system || return 0
  [[ ! -e ${POD_MANIFEST} && -z $(list_etcd_pids) ]]
}
