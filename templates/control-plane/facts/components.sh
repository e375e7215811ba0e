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
# A component that runs beside a serving API server passes its probes and takes over its lease well within this time.
readonly COMPONENT_GRACE_SECONDS=60

HEALTH_REASON='' # What a wait is waiting for. `retry` prints it.

COMPONENT_FAULT=''      # What was last observed of a component that runs but does not work.
COMPONENT_FAULT_KIND='' # What it has failed at: its `process`, a `probe`, `access` to the API, or its `work`.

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

# Returns 0 if the API server on this host is ready. If it accepts none of this host's credentials, its probes decide.
is_api_server_ready() {
  api_server_request /readyz || return 1
  if is_access_denied; then
    passes_probes kube-apiserver
  else
    [[ ${HTTP_STATUS} == 200 ]]
  fi
}

# Prints the ID of a component's process, or nothing if it is not running.
print_component_pid() {
  local component=$1 pids
  pids=$(list_host_processes "${component}")
  printf '%s' "${pids%%$'\n'*}"
}

# Returns 0 if a component runs, and the API server has finished starting, even if it refuses every request.
is_component_up() {
  local component=$1
  [[ -n $(print_component_pid "${component}") ]] && api_server_request /readyz && [[ ${HTTP_STATUS} != 5* ]]
}

# Returns 0 if both a component and the API server have been running for COMPONENT_GRACE_SECONDS.
has_had_time_to_start() {
  local component started_at now
  get_epoch_seconds now
  for component in "$1" kube-apiserver; do
    parse_number started_at "$(print_process_start_time "$(print_component_pid "${component}")")" || return 1
    ((now - started_at >= COMPONENT_GRACE_SECONDS)) || return 1
  done
}

# Prints a manifest in block style, as far as this host can. kubeadm writes that style, and kubectl converts any other.
print_block_manifest() {
  local manifest=$1 text='' flow_style='\{[^}]|: \[[^]]'
  [[ -r ${manifest} ]] || return 0
  read_text "${manifest}" text
  if [[ ! ${text} =~ ${flow_style} ]] || ! has_command kubectl || ! convert_manifest "${manifest}" 2> /dev/null; then
    printf '%s' "${text}"
  fi
}

# Prints a manifest in any YAML or JSON in block style. With --local, kubectl contacts no server.
# Returns:
#   Nonzero if kubectl cannot parse it.
convert_manifest() {
  local manifest=$1
  run_with_time_limit "${COMMAND_TIME_LIMIT}" kubectl patch --local --type merge --patch '{}' --output yaml \
    --kubeconfig /dev/null --filename - < "${manifest}"
}

# Prints the flags in a component's manifest, one per line.
list_component_flags() {
  local component=$1
  print_block_manifest "${STATIC_POD_DIR}/${component}.yaml" | flatten_yaml \
    | sed -nE 's/^spec\.containers\.[0-9]+\.(command|args)\.[0-9]+\t--/--/p'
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

# Prints why a component does not work, or else where to look. Call is_component_working first.
describe_component_failure() {
  local component=$1 error
  if error=$(find_component_exit_cause "${component}"); then
    printf 'It has exited with: %s' "${error}"
  elif [[ -n ${COMPONENT_FAULT} ]]; then
    printf '%s' "${COMPONENT_FAULT}"
  elif error=$(find_pod_start_error "${component}" 400); then
    printf 'kubelet has failed to start its Pod: %s' "${error}"
  else
    print_component_log_hint "${component}"
  fi
}

# Returns 0 if this bundle upgrades Kubernetes, and the API server on this host is older.
is_upgrade_due() {
  local version
  version=$(print_component_version kube-apiserver)
  [[ -n ${version} && ${CONF[OPERATION]} == upgrade ]] || return 1
  is_older_version "${version#v}" "${CONF[KUBERNETES_VERSION]#v}"
}

# Prints how to read the log of a component.
# Arguments: the component.
print_component_log_hint() {
  local component=$1
  printf 'Check its log: %s' "$(print_as_root "tail -n 50 /var/log/pods/kube-system_${component}-*/*/*.log")"
}
