# shellcheck shell=bash
# The suspension of kubelet, which keeps its probes from ending an etcd that defragments.
#
# Unlike a stop, a suspension needs no start of kubelet afterward, which could fail or re-create the Pod. systemd
# resumes a process that it stops, so a restart of kubelet or a shutdown is not delayed.

SUSPENSION_FD='' # The pipe to the child that keeps kubelet suspended.

# Suspends kubelet until resume_kubelet is called or this run ends, and beyond that while etcd is defragmenting.
# Globals: sets SUSPENSION_FD.
suspend_kubelet() {
  require_effect suspend-kubelet
  print_kubelet_pid > /dev/null || return 0
  # Ctrl-Z would stop this run and its child, and so leave kubelet suspended.
  trap '' TSTP
  exec {SUSPENSION_FD}> >(keep_kubelet_suspended)
  at_exit resume_kubelet
  log_effect "suspended kubelet, so that its probes cannot end etcd meanwhile"
}

# Keeps kubelet suspended, even if something restarts it, until standard input is closed and no defragmentation is in
# progress. It runs in a child, because etcd finishes a defragmentation even if the run is canceled or killed.
keep_kubelet_suspended() {
  require_effect suspend-kubelet
  local status=255
  trap '' HUP INT TERM
  # This child may outlive the run, so it must hold neither the terminal nor the host's lock.
  exec > /dev/null 2>&1 9>&-
  # The status of `read` is above 128 after a timeout.
  while ((status > 128)); do
    signal_kubelet STOP
    read -r -t 2 _ || status=$?
  done
  while is_defragmenting; do
    # A kubelet that systemd is stopping must be able to exit.
    if [[ $(kubelet_state active) == deactivating ]]; then
      signal_kubelet CONT
    else
      signal_kubelet STOP
    fi
    sleep 2
  done
  signal_kubelet CONT
}

# Sends a signal to kubelet, if it is running.
# Arguments: the name of the signal.
signal_kubelet() {
  require_effect suspend-kubelet
  local signal=$1 pid
  if pid=$(print_kubelet_pid); then
    kill "-${signal}" "${pid}" || true
  fi
}

# Ends the suspension of kubelet. Calling this function again has no effect.
# Globals: clears SUSPENSION_FD.
resume_kubelet() {
  require_effect suspend-kubelet
  local polls_left=50
  [[ -n ${SUSPENSION_FD} ]] || return 0
  exec {SUSPENSION_FD}>&-
  SUSPENSION_FD=''
  if is_defragmenting; then
    log_info "When etcd has finished, kubelet will resume."
    return 0
  fi
  while is_kubelet_suspended; do
    if ((polls_left-- == 0)); then
      signal_kubelet CONT
      break
    fi
    sleep 0.1
  done
  log_effect "resumed kubelet"
}
