# shellcheck shell=bash
# Termination of the local etcd process and its Pod sandbox.

# Sends a signal to a process if it is this member's etcd. kubelet restarts etcd as long as the Pod manifest exists.
# Arguments: the process ID; optionally the signal, which defaults to TERM.
terminate_etcd_process() {
  require_effect stop-etcd
  local pid=$1 signal=${2:-TERM}
  find_etcd_processes
  if [[ " ${ETCD_PIDS[*]-} " == *" ${pid} "* ]] && kill "-${signal}" "${pid}" 2> /dev/null; then
    log_effect "sent SIG${signal} to etcd (process ${pid})"
  fi
}

# Stops the sandbox of the etcd Pod in the bundle's containerd, so that kubelet starts the next etcd in a new one. A
# restart of containerd or of the etcd container alone would keep the sandbox, and with it the previous shim process.
# This does not signal etcd. A failure only prints a warning.
stop_etcd_sandbox() {
  require_effect stop-etcd
  local sandbox filter='labels."io.cri-containerd.kind"==sandbox,labels."io.kubernetes.pod.name"~="^etcd-"'
  local running_tasks
  running_tasks=$(kube_ctr tasks list --quiet 2> /dev/null) || true
  for sandbox in $(kube_ctr containers list --quiet "${filter}" 2> /dev/null || true); do
    [[ ${running_tasks} == *"${sandbox}"* ]] || continue
    if kube_ctr tasks kill --signal SIGKILL "${sandbox}" > /dev/null 2>&1; then
      log_effect "stopped the sandbox of the etcd Pod"
    else
      warn "cannot stop the sandbox of the etcd Pod, so etcd keeps the previous containerd shim until the next reboot"
    fi
  done
}
