# shellcheck shell=bash
# The static Pods of the API server, the controller manager and the scheduler.

readonly STATIC_POD_DIR=${API_SERVER_MANIFEST%/*}
readonly COMPONENTS=(kube-apiserver kube-controller-manager kube-scheduler)
declare -rA COMPONENT_SECTIONS=(
  ['kube-apiserver']=apiServer
  ['kube-controller-manager']=controllerManager
  ['kube-scheduler']=scheduler
)

# The default ports of the components that answer health checks without credentials.
declare -rA COMPONENT_PORTS=(['kube-controller-manager']=10257 ['kube-scheduler']=10259)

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

# Prints the ID of a component's process, or nothing if it is not running.
print_component_pid() {
  local component=$1 pids
  pids=$(list_host_processes "${component}")
  printf '%s' "${pids%%$'\n'*}"
}

# Returns 0 if a component is running and reports that it is healthy.
is_component_healthy() {
  local component=$1 pid flags address port
  if [[ ${component} == kube-apiserver ]]; then
    is_api_server_ready || return 1
    return 0
  fi
  pid=$(print_component_pid "${component}")
  [[ -n ${pid} ]] || return 1
  flags=$(list_process_flags "${pid}")
  parse_number port "$(select_flag_value secure-port <<< "${flags}")" "${COMPONENT_PORTS[${component}]}" || true
  address=$(select_flag_value bind-address <<< "${flags}")
  if ((port == 0)); then
    return 0
  elif [[ ${address} == @(0.0.0.0|::) || ! ${address} =~ ^[0-9a-fA-F.:]+$ ]]; then
    address=127.0.0.1
  fi
  # These components sign their own certificates, so there is nothing to verify.
  read_http_response < <(connect_with_credentials "${address}" "${port}" '' '' '' -quiet "${LOCAL_TLS_OPTIONS[@]}" \
    2> /dev/null <<< $'GET /healthz HTTP/1.0\r\n\r') || return 1
  [[ ${HTTP_STATUS} == 200 ]] || is_access_denied
}

# Returns 0 if kubelet is running. Otherwise, no edit of a manifest has any effect.
is_kubelet_running() {
  [[ -n $(list_host_processes kubelet) || $(systemctl is-active kubelet.service 2> /dev/null) == active ]]
}

# Prints the error with which a component has recently exited.
# Returns:
#   1 if there is no such error, or if an outage of etcd or of the API server may have caused it.
find_component_exit_cause() {
  local component=$1 newest previous
  find_container_logs "${component}" newest previous || return 1
  was_modified_within "${newest}" "${MAX_BACK_OFF_SECONDS}" || return 1
  find_exit_cause_in_log "${newest}"
}

# Prints the fatal error at the end of a container's log.
# Returns:
#   1 as find_component_exit_cause does.
find_exit_cause_in_log() {
  local log_file=$1 line
  line=$(tail -n 5 -- "${log_file}" | grep -a -E -e ' F Error: |"command failed"' | tail -n 1) || return 1
  [[ ${line} != *@('deadline exceeded'|'timed out'|'connection refused'|etcdserver:)* ]] || return 1
  line=${line#* std* [FP] }
  line=${line#*'"command failed" err='}
  print_log_line_message "${line//[\\\"]/}"
}

# Returns 0 if the last two containers of one Pod have both exited with an error since a file was written. A single
# failure proves little, because the previous Pod may still have held the port.
# Arguments:
#   The component; the file.
has_crashed_twice_since() {
  local component=$1 file=$2 newest previous
  find_container_logs "${component}" newest previous || return 1
  [[ ${previous} -nt ${file} && ${previous%/*} == "${newest%/*}" ]] || return 1
  find_exit_cause_in_log "${previous}" > /dev/null && find_exit_cause_in_log "${newest}" > /dev/null
}

# Prints why a component does not work, or else where to look.
describe_component_failure() {
  local component=$1 error
  if error=$(find_component_exit_cause "${component}"); then
    printf 'It has exited with: %s' "${error}"
  elif error=$(find_pod_start_error "${component}" 400); then
    printf 'kubelet has failed to start its Pod: %s' "${error}"
  else
    printf '%s' "${API_SERVER_LOG_HINT/kube-apiserver/${component}}"
  fi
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

# Returns 0 if this bundle upgrades Kubernetes, and the API server on this host is older.
is_upgrade_due() {
  local version
  version=$(print_component_version kube-apiserver)
  [[ -n ${version} && ${CONF[OPERATION]} == upgrade ]] || return 1
  is_older_version "${version#v}" "${CONF[KUBERNETES_VERSION]#v}"
}
