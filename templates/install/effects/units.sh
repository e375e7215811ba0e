# shellcheck shell=bash
# systemd's units and etcd's processes.

# UNIT WORD...: for kubelet and our own units alone.
control_unit() {
  [[ $1 == @(kubelet.service|bundlegen-+([a-z]).@(service|timer)) ]] || refuse_effect "to change ${1:-no unit}" || return 1
  systemctl "${@:2}" "$1" > /dev/null 2>&1 || return 1
  log_effect "${*:2} $1"
}

reload_systemd() {
  systemctl daemon-reload
}

# PID: if it is this member's etcd. kubelet starts it again as long as there is its manifest.
terminate_etcd_process() {
  find_etcd_processes
  [[ " ${ETCD_PIDS[*]-} " == *" $1 "* ]] && kill -TERM "$1" 2> /dev/null || return 0
  log_effect "asked etcd (process $1) to end"
}

disable_timers() {
  local path
  for path in "$@"; do
    ! is_live_system || [[ ${path} != /etc/systemd/system/*.timer ]] || control_unit "${path##*/}" disable --now || true
  done
}
