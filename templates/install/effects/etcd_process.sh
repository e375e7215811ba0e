# shellcheck shell=bash
# Termination of the local etcd process.

# Sends SIGTERM to the given process ID if it belongs to this member's etcd.
# kubelet restarts etcd as long as the static Pod manifest exists.
terminate_etcd_process() {
  local pid=$1
  find_etcd_processes
  if [[ " ${ETCD_PIDS[*]-} " == *" ${pid} "* ]] && kill -TERM "${pid}" 2> /dev/null; then
    log_effect "sent SIGTERM to etcd (process ${pid})"
  fi
}
