# shellcheck shell=bash
# The static Pods of the API server, the controller manager and the scheduler.

readonly STATIC_POD_DIR=${API_SERVER_MANIFEST%/*}
readonly COMPONENTS=(kube-apiserver kube-controller-manager kube-scheduler)
declare -rA COMPONENT_SECTIONS=(
  ['kube-apiserver']=apiServer
  ['kube-controller-manager']=controllerManager
  ['kube-scheduler']=scheduler
)

readonly API_SERVER_STOP_SECONDS=120
readonly API_SERVER_START_SECONDS=420 # After repeated crashes, kubelet delays the start by up to 300 seconds.
readonly API_SERVER_LOG_HINT='Check its log: tail -n 50 /var/log/pods/kube-system_kube-apiserver-*/*/*.log'

HEALTH_REASON='' # What a wait is waiting for. `retry` prints it.

# Prints the components that have a manifest on this host, one per line.
list_components() {
  local component
  for component in "${COMPONENTS[@]}"; do
    if [[ -f ${STATIC_POD_DIR}/${component}.yaml ]]; then
      printf '%s\n' "${component}"
    fi
  done
}

# Prints the Kubernetes version in a component's manifest, or nothing if its image has no such tag.
# Arguments:
#   The component; optionally another file than its live manifest.
print_component_version() {
  local component=$1 manifest=${2:-${STATIC_POD_DIR}/$1.yaml} line
  local pattern="^[^#]*image\"?: *[^ ]*${component}:(v[0-9]+\\.[0-9]+\\.[0-9]+[-A-Za-z0-9.]*)"
  if line=$(grep -s -m 1 -E -e "${pattern}" -- "${manifest}") && [[ ${line} =~ ${pattern} ]]; then
    printf '%s\n' "${BASH_REMATCH[1]}"
  fi
}

# Returns 0 if the API server on this host accepts no connections.
is_api_server_port_closed() {
  ! is_port_open "$(print_api_server_address)" "$(print_api_server_port)"
}

# Returns 0 if no API server process runs on this host.
has_api_server_ended() {
  [[ -z $(list_host_processes kube-apiserver) ]]
}

# Returns 0 if the API server on this host is ready, or serves but accepts none of this host's credentials.
is_api_server_ready() {
  api_server_request /readyz || return 1
  [[ ${HTTP_STATUS} == 200 ]] || is_access_denied
}

# Prints the error with which the API server has recently exited.
# Returns: 1 if there is no such error, or if an etcd outage may have caused it.
find_api_server_exit_cause() {
  local newest previous line
  find_container_logs kube-apiserver newest previous || return 1
  was_modified_within "${newest}" "${MAX_BACK_OFF_SECONDS}" || return 1
  line=$(tail -n 5 -- "${newest}" | grep -a -E -e ' F Error: |"command failed"' | tail -n 1) || return 1
  [[ ${line} != *@('deadline exceeded'|'timed out'|etcdserver:)* ]] || return 1
  line=${line#* std* [FP] }
  line=${line#*'"command failed" err='}
  print_log_line_message "${line//[\\\"]/}"
}

# Prints the names of the other control planes whose API server port is open, one per line.
list_running_control_planes() {
  local name port
  port=$(print_api_server_port)
  for name in "${CONTROL_PLANES[@]}"; do
    if [[ ${name} != "${CONF[HOST]}" ]] && is_port_open "${CONTROL_PLANE_ADDRESS[${name}]}" "${port}"; then
      printf '%s\n' "${name}"
    fi
  done
}
