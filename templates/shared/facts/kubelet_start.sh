# shellcheck shell=bash
# Whether kubelet has come back from a restart.
#
# kubelet opens its ports early, and can still exit over the container runtime, the cgroups or the kernel parameters.
# After all those checks, it creates the socket for device plugins again (kubernetes pkg/kubelet/kubelet.go,
# initializeRuntimeDependentModules).

readonly KUBELET_PLUGIN_SOCKET=/var/lib/kubelet/device-plugins/kubelet.sock # --root-dir does not move it.
readonly KUBELET_PODS_DIR=/var/lib/kubelet/pods
readonly DEFAULT_KUBELET_HEALTH_PORT=10248
readonly KUBELET_RETURN_SECONDS=120

# Prints the ID of the main process of kubelet.service, which is 0 if it is not running.
print_kubelet_service_pid() {
  systemctl show --value -p MainPID kubelet.service 2> /dev/null || true
}

# Tests whether kubelet.service has a main process.
has_kubelet_process() {
  [[ $(print_kubelet_service_pid) == [1-9]* ]]
}

# Prints a text that changes with each complete start of kubelet, or nothing if kubelet has never completed one.
print_kubelet_start_mark() {
  stat -c '%i %y' -- "${KUBELET_PLUGIN_SOCKET}" 2> /dev/null || true
}

# Waits until a restarted kubelet has completed its start.
# Arguments: the output of print_kubelet_start_mark before the restart.
# Returns: 1 if it has exited, or on timeout.
wait_for_kubelet_return() {
  local previous_mark=$1 HEALTH_REASON='waiting for kubelet to complete its start'
  retry "${KUBELET_RETURN_SECONDS}" 0.1 has_kubelet_returned "${previous_mark}" || return 1
}

# Tests whether a restarted kubelet has completed its start.
# Arguments: that of wait_for_kubelet_return.
# Returns: 0 if so, 1 to keep waiting, 2 if it has exited.
has_kubelet_returned() {
  local previous_mark=$1 mark port
  mark=$(print_kubelet_start_mark)
  has_kubelet_process || return 2
  if [[ -n ${mark} || -n ${previous_mark} ]]; then
    [[ -n ${mark} && ${mark} != "${previous_mark}" ]]
  else
    # Up to 1.25, a feature gate can turn off device plugins.
    get_kubelet_setting healthzPort "${DEFAULT_KUBELET_HEALTH_PORT}" port
    is_port_open 127.0.0.1 "${port}" || return 1
  fi
}

# Prints the directories that show kubelet's admission of a Pod, one per line. They need not exist.
#
# kubelet's API may be closed, and it logs only a denial. But whenever it synchronizes an admitted Pod, it creates this
# empty directory if that is missing (kubernetes pkg/kubelet/kubelet_pods.go, makePodDataDirs).
# Arguments: the name of the Pod's container.
list_admission_marks() {
  local container=$1 dir
  for dir in "${KUBELET_PODS_DIR}"/*/containers/"${container}"; do
    if [[ -d ${dir} ]]; then
      printf '%s\n' "${dir%/containers/*}/plugins"
    fi
  done
}

# Tests whether this host uses swap. /proc/swaps has a header line, followed by one line for each active swap area.
is_swap_active() {
  [[ $(< /proc/swaps) == *$'\n'* ]]
}
