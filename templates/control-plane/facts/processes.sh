# shellcheck shell=bash
# The processes on this host, and the settings with which they run.

readonly DEFAULT_KUBELET_CONFIG=/var/lib/kubelet/config.yaml
readonly RESOLVED_CONF=/run/systemd/resolve/resolv.conf
# The flag that overrides each field of the KubeletConfiguration.
declare -rA KUBELET_FLAGS=([cgroupDriver]=cgroup-driver [failSwapOn]=fail-swap-on [resolvConf]=resolv-conf)

# Prints the IDs of the processes with a given name in the host's network namespace, one per line. That leaves out the
# control planes of other clusters that run in Pods.
# Arguments:
#   The name, of which the kernel keeps 15 characters.
list_host_processes() {
  local name=$1 dir process_name
  for dir in /proc/[0-9]*; do
    if read -r process_name 2> /dev/null < "${dir}/comm" && [[ ${process_name} == "${name:0:15}" ]] \
      && [[ ${dir}/ns/net -ef /proc/self/ns/net ]]; then
      printf '%s\n' "${dir#/proc/}"
    fi
  done
}

# Prints when a process has started, in seconds since 1970. Its age is rounded down, so that a process that started
# right after a change never counts as older.
# Arguments:
#   The process ID. Nothing is printed if it is empty, or if the process has ended.
print_process_start_time() {
  local pid=$1 process_stat='' uptime uptime_ticks now start_ticks
  local -a stat_fields
  read_text "/proc/${pid:-none}/stat" process_stat 2> /dev/null
  # Of the fields after the process name, the one at index 19 is the start time, in hundredths of a second since boot.
  read -r -a stat_fields <<< "${process_stat##*) }"
  parse_number start_ticks "${stat_fields[19]-}" || return 0
  read -r uptime _ < /proc/uptime
  parse_padded_number uptime_ticks "${uptime/./}" || return 0
  get_epoch_seconds now
  printf '%d' "$((now - (uptime_ticks - start_ticks) / 100))"
}

# Prints the flags on the command line of a process as --NAME=VALUE, one per line, however they were written.
# Arguments:
#   The process ID. Nothing is printed if it is empty, or if the process has ended.
list_process_flags() {
  local pid=$1 argument name=''
  local -a arguments=()
  mapfile -t -d '' arguments 2> /dev/null < "/proc/${pid:-none}/cmdline" || true
  # The final hyphen completes a last flag that has no value.
  for argument in "${arguments[@]:1}" -; do
    if [[ -n ${name} && ${argument} != -?([!0-9]*) ]]; then
      printf -- '--%s=%s\n' "${name}" "${argument}"
      name=''
      continue
    elif [[ -n ${name} ]]; then
      printf -- '--%s=true\n' "${name}"
    fi
    name=''
    if [[ ${argument} =~ ^--?([a-z][^=]*)(=.*)?$ && -n ${BASH_REMATCH[2]} ]]; then
      printf -- '--%s%s\n' "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}"
    else
      name=${BASH_REMATCH[1]-}
    fi
  done
}

# Prints a setting of the kubelet on this host, or nothing if it is not set. A flag overrides the drop-in files, which
# override the configuration file (kubernetes cmd/kubelet/app/server.go).
# Arguments:
#   The field of the KubeletConfiguration; the name of the equivalent flag.
read_kubelet_setting() {
  local field=$1 flag=$2 pid flags config_file drop_in_dir file value setting=''
  local -a drop_ins=()
  capture_first_line pid list_host_processes kubelet
  flags=$(list_process_flags "${pid}")
  config_file=$(select_flag_value config <<< "${flags}")
  drop_in_dir=$(select_flag_value config-dir <<< "${flags}")
  if [[ -n ${drop_in_dir} ]]; then
    drop_ins=("${drop_in_dir}"/*.conf)
  fi
  for file in "${config_file:-${DEFAULT_KUBELET_CONFIG}}" "${drop_ins[@]}"; do
    value=$(read_yaml_field "${file}" "${field}")
    setting=${value:-${setting}}
  done
  value=$(select_flag_value "${flag}" <<< "${flags}")
  printf '%s' "${value:-${setting}}"
}

# Replaces the paths from the specification, which describe the members, with those that this host's own kubelet has.
# Globals:
#   Changes CONF[KUBELET_BINARY] and CONF[RUNTIME_ENDPOINT].
locate_kubelet_and_runtime() {
  local endpoint
  if has_managed_binaries; then
    return 0
  fi
  if [[ $(systemctl show -p ExecStart kubelet.service 2> /dev/null) =~ argv\[\]=(/[^\ ]*/kubelet)\  ]]; then
    CONF[KUBELET_BINARY]=${BASH_REMATCH[1]}
  fi
  if is_control_plane; then
    endpoint=$(read_kubelet_setting containerRuntimeEndpoint container-runtime-endpoint)
    if [[ ${endpoint} =~ ^(unix://)?${PATH_SHAPE}$ && -S ${endpoint#unix://} ]]; then
      CONF[RUNTIME_ENDPOINT]=unix://${endpoint#unix://}
    fi
  fi
}
