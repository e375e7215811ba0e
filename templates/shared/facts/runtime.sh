# shellcheck shell=bash
# The settings of the running container runtime. The configuration file in the default location may belong to another
# instance, so the installer asks the process that owns the socket.

declare -A RUNTIME_SETTINGS=()                  # by key; `lines` is the length of the whole configuration
RUNTIME_CONFIG_FILE=/etc/containerd/config.toml # the file that containerd was started with, or CRI-O's directory
RUNTIME_COMMAND=()                              # the runtime's binary and options; empty if containerd's are unknown
RUNTIME_PID=''                                  # the process that listens on the runtime's socket, if it is known

readonly NOT_ASKED_STATUS=3 # No tool on this host can ask the runtime.

# Tests whether two bundle.conf files use the same runtime socket. After a switch, kubelet would not stop the
# containers in the previous runtime. Also succeeds if the first file names no runtime.
# Arguments: the earlier bundle.conf, the later bundle.conf.
is_same_runtime() {
  local old_conf=$1 new_conf=$2 old_endpoint new_endpoint
  get_installed_conf_value RUNTIME_ENDPOINT old_endpoint "${old_conf}" || return 0
  new_endpoint=$(installed_conf_value RUNTIME_ENDPOINT "${new_conf}")
  [[ ${old_endpoint} == "${new_endpoint}" || ${old_endpoint#unix://} -ef ${new_endpoint#unix://} ]]
}

# Gets one setting of the container runtime. The result is empty if the setting is absent.
# Arguments: key, result variable.
# Globals: fills RUNTIME_SETTINGS on the first call.
get_runtime_setting() {
  local _key=$1 _result=$2
  if [[ -z ${RUNTIME_SETTINGS[lines]-} ]]; then
    load_runtime_settings
  fi
  printf -v "${_result}" '%s' "${RUNTIME_SETTINGS[${_key}]-}"
}

# Tests whether the runtime has reported its configuration.
has_runtime_settings() {
  local line_count
  get_runtime_setting lines line_count
  [[ ${line_count} != 0 && -z ${RUNTIME_SETTINGS[dump_failed]-} && -z ${RUNTIME_SETTINGS[dump_missing]-} ]]
}

# Reads the settings that the installer needs.
# Globals: sets RUNTIME_SETTINGS, and those of find_runtime_command.
load_runtime_settings() {
  find_runtime_command
  if is_runtime crio; then
    load_crio_settings
  else
    load_containerd_settings
  fi
}

# Extracts settings from containerd's TOML configuration. The first value of each key wins. The settings of an OCI
# runtime are taken from the section of the default one, which Pods use.
# Globals: sets RUNTIME_SETTINGS.
load_containerd_settings() {
  local line section='' key value line_count=0
  local oci_keys='SystemdCgroup|BinaryName|NoPivotRoot|runtime_type|runtime_path|snapshotter'
  local keys="${oci_keys}|default_runtime_name|imports|sandbox|sandbox_image|enable_selinux"
  keys+='|dump_failed|dump_missing'
  while IFS= read -r line; do
    line_count=$((line_count + 1))
    key=${line%%=*}
    key=${key//[[:blank:]]/}
    if [[ ${key} == '['* ]]; then
      section=${line}
    elif [[ ${key,,} == systemdcgroup ]]; then
      # containerd accepts other spellings of an option.
      key=SystemdCgroup line=SystemdCgroup=${line#*=}
    fi
    # Bash compiles a regular expression on every use, so rule out most lines without one.
    [[ "|${keys}|" == *"|${key}|"* ]] || continue
    [[ ${line} =~ ^[[:blank:]]*(${keys})[[:blank:]]*=[[:blank:]]*(.*)$ ]] || continue
    key=${BASH_REMATCH[1]}
    value=${BASH_REMATCH[2]}
    # An array may continue on the following lines.
    while [[ ${value} == '['* && ${value} != *']'* ]] && IFS= read -r line; do
      value+=${line}
    done
    value=${value//\'/\"}
    if [[ ${value} =~ ^\"([^\"]*) ]]; then
      value=${BASH_REMATCH[1]}
    elif [[ ${value} != '['* ]]; then
      value=${value%%[[:space:]#]*}
    fi
    if [[ ${key} == sandbox && ${section} != *pinned_images* ]]; then
      continue
    fi
    if [[ "|${oci_keys}|" == *"|${key}|"* && ${section} =~ \.runtimes\.[\"\']?([A-Za-z0-9_-]+) ]]; then
      key+=.${BASH_REMATCH[1]}
    elif [[ ${key} == snapshotter && ${section} == *cri* ]]; then
      key=cri_snapshotter
    fi
    if [[ -z ${RUNTIME_SETTINGS["${key}"]-} ]]; then
      RUNTIME_SETTINGS["${key}"]=${value}
    fi
  done < <(dump_runtime_config)
  RUNTIME_SETTINGS[lines]=${line_count}
  for key in ${oci_keys//|/ }; do
    RUNTIME_SETTINGS["${key}"]=${RUNTIME_SETTINGS["${key}.${RUNTIME_SETTINGS[default_runtime_name]:-runc}"]-}
  done
  RUNTIME_SETTINGS[snapshotter]=${RUNTIME_SETTINGS[snapshotter]:-${RUNTIME_SETTINGS[cri_snapshotter]:-overlayfs}}
}

# Prints the cgroup driver that the runtime's configuration sets, or nothing if that is up to the OCI runtime.
# Call has_runtime_settings first.
print_configured_cgroup_driver() {
  if is_runtime crio; then
    printf '%s' "${RUNTIME_SETTINGS[cgroup_manager]:-systemd}"
  elif [[ ${RUNTIME_SETTINGS[SystemdCgroup]} == true ]]; then
    printf systemd
  elif [[ -n ${RUNTIME_SETTINGS[SystemdCgroup]} || ${RUNTIME_SETTINGS[runtime_type]} == ?(*.runc.v2) ]]; then
    printf cgroupfs
  fi
}

# Prints the cgroup driver with which the running containerd has started a Pod's container, or nothing if it has started
# none. The shim keeps the options that it was given (containerd-shim-runc-v2, WriteOptions).
print_running_cgroup_driver() {
  local file
  is_runtime containerd || return 0
  # The IDs of kubelet's containers are hexadecimal, unlike those of the installer's.
  file=$(find_file_newer_than_process containerd.service %Y \
    /run/containerd/io.containerd.runtime.v2.task/k8s.io/[0-9a-f][0-9a-f]*/options.json) || return 0
  if grep -q -s -F '"systemd_cgroup":true' -- "${file}"; then
    printf systemd
  elif [[ -r ${file} ]]; then
    printf cgroupfs
  fi
}

# Prints a configuration file or directory of the runtime that has changed since its daemon started.
# Call has_runtime_settings first.
# Returns: 1 if there is none.
find_untried_runtime_file() {
  local pattern directory=${RUNTIME_CONFIG_FILE%/*}
  local -a patterns files=(/etc/crio/crio.conf{,.d,.d/*} /etc/containers/storage.conf)
  if ! is_runtime crio; then
    # From 2.3.9, containerd imports conf.d unless its file says otherwise. A directory shows a deleted file.
    files=("${RUNTIME_CONFIG_FILE}" /etc/containerd/conf.d{,/*.toml})
    [[ -e ${RUNTIME_CONFIG_FILE} ]] || files+=("${directory}")
    IFS='[]", ' read -r -a patterns <<< "${RUNTIME_SETTINGS[imports]-}"
    for pattern in "${patterns[@]}"; do
      if [[ -n ${pattern} ]]; then
        mapfile -t -O "${#files[@]}" files < <(compgen -G "${pattern}" || compgen -G "${directory}/${pattern}" || true)
      fi
    done
  fi
  # Packages and `cp -p` keep the modification time, but nothing can set the time of the last status change.
  find_file_newer_than_process "$(print_runtime_unit)" %Z "${files[@]}"
}

# Prints the first of some files that has changed since a service started.
# Arguments: the unit; the format of `stat` for the time that counts; the files, which need not exist.
# Returns: 1 if there is none.
find_file_newer_than_process() {
  local unit=$1 format=$2 text started_at changed_at now file
  text=$(systemctl show -p ExecMainStartTimestamp --value "${unit}" 2> /dev/null) || return 1
  [[ -n ${text} ]] && parse_number started_at "$(date -d "${text}" +%s 2> /dev/null)" || return 1
  get_epoch_seconds now
  for file in "${@:3}"; do
    parse_number changed_at "$(stat -L -c "${format}" -- "${file}" 2> /dev/null)" || continue
    # No restart could clear a date in the future.
    if ((changed_at > started_at && changed_at <= now)); then
      printf '%s' "${file}"
      return 0
    fi
  done
  return 1
}

# Prints a binary that containerd's configuration names for Pods, and that is missing.
# Returns: 1 if there is none.
find_missing_oci_runtime() {
  local key program
  for key in BinaryName runtime_path; do
    get_runtime_setting "${key}" program
    if [[ ${program} == /* && ! -x ${program} ]]; then
      printf '%s' "${program}"
      return 0
    fi
  done
  return 1
}

# Finds the binary and the options of the runtime that listens on the bundle's runtime socket.
# Globals: sets RUNTIME_COMMAND, RUNTIME_CONFIG_FILE and RUNTIME_PID.
find_runtime_command() {
  local name=containerd
  local -a argv=()
  if has_managed_binaries; then
    RUNTIME_COMMAND=(containerd)
    RUNTIME_CONFIG_FILE=${CONTAINERD_CONFIG}
    return 0
  elif is_runtime crio; then
    name=crio RUNTIME_CONFIG_FILE=/etc/crio
  elif ! is_runtime containerd; then
    return 0
  fi
  find_runtime_pid "${name}"
  if [[ -n ${RUNTIME_PID} ]]; then
    mapfile -d '' -t argv 2> /dev/null < "/proc/${RUNTIME_PID}/cmdline" || true
  fi
  if [[ ${argv[0]-} == /* && -x ${argv[0]} ]]; then
    RUNTIME_COMMAND=("${argv[0]}")
  elif [[ ${name} == crio || -n ${argv[0]-} || -f ${RUNTIME_CONFIG_FILE} ]]; then
    RUNTIME_COMMAND=("${name}")
  fi
  if [[ ${name} == crio ]]; then
    RUNTIME_COMMAND+=("${argv[@]:1}")
  elif [[ " ${argv[*]} " =~ \ (--config|-c)[=\ ](/[^\ ]+)\  ]]; then
    RUNTIME_CONFIG_FILE=${BASH_REMATCH[2]}
    RUNTIME_COMMAND+=(--config "${RUNTIME_CONFIG_FILE}")
  fi
}

# Finds the process that listens on the bundle's runtime socket. Docker may run a second containerd on the same host.
# Arguments: the name of the process, because systemd may hold the socket too.
# Globals: sets RUNTIME_PID.
find_runtime_pid() {
  local name=$1 socket=${CONF[RUNTIME_ENDPOINT]#unix://} line address
  RUNTIME_PID=''
  while IFS= read -r line; do
    [[ ${line} =~ \ (/[^\ ]+)\ .*\""${name}"\",pid=([1-9][0-9]{0,9}), ]] || continue
    address=${BASH_REMATCH[1]}
    if [[ ${address} -ef ${socket} ]]; then
      RUNTIME_PID=${BASH_REMATCH[2]}
    fi
  done < <(exec ss -H -l -x -p 2> /dev/null)
}

# Prints containerd's effective configuration as TOML, or nothing if it is unavailable. Call find_runtime_command first.
# If containerd rejects its configuration file, the output has the extra key `dump_failed`. If it cannot be run, the
# output is only that file, which may import others, and the key `dump_missing`.
dump_runtime_config() {
  local config
  if has_managed_binaries; then
    # The bundle's file has every setting that the installer reads. The installer's copy on the host has no payload.
    get_payload_path "${CONTAINERD_CONFIG}" config
    cat -- "${config}" 2> /dev/null || cat -- "${CONTAINERD_CONFIG}" 2> /dev/null || true
  elif ((${#RUNTIME_COMMAND[@]} > 0)); then
    if ! config=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" "${RUNTIME_COMMAND[@]}" config dump 2> /dev/null); then
      config='dump_missing = true'
      if [[ -f ${RUNTIME_CONFIG_FILE} && -r ${RUNTIME_CONFIG_FILE} ]] && has_command "${RUNTIME_COMMAND[0]}"; then
        config='dump_failed = true'
      fi
    fi
    printf '%s\n' "${config}"
    # containerd 1.4 omits the options of its OCI runtimes from the dump, so append the file itself.
    if [[ ${config} != *SystemdCgroup* ]]; then
      cat -- "${RUNTIME_CONFIG_FILE}" 2> /dev/null || true
    fi
  fi
}

# Prints the sandbox image in a configuration of the bundled containerd, or nothing if the given file is unreadable.
print_bundled_sandbox_image() {
  local config=$1
  sed -nE 's/^ *sandbox_[a-z]+ = "(.*)"$/\1/p' -- "${config}" 2> /dev/null || true
}

# Prints the name of the sandbox (pause) image that the runtime is configured with, or else the bundle's default.
sandbox_image() {
  local key image=''
  for key in sandbox_image sandbox pause_image; do
    if [[ -z ${image} ]]; then
      get_runtime_setting "${key}" image
    fi
  done
  printf '%s' "${image:-${CONF[PAUSE_IMAGE]-}}"
}

# Asks a container runtime whether it is running.
# Arguments: its endpoint.
# Returns: 0 if it answers, TIMEOUT_STATUS after 10 seconds, NOT_ASKED_STATUS, or the status of the tool that failed.
probe_runtime() {
  local endpoint=$1 status=${NOT_ASKED_STATUS}
  if [[ ${endpoint} == *crio* ]]; then
    status=0
    probe_crio "${endpoint#unix://}" || status=$?
  fi
  if ((status != NOT_ASKED_STATUS)); then
    return "${status}"
  elif has_command crictl; then
    timeout 10 crictl --runtime-endpoint "${endpoint}" version > /dev/null 2>&1
  elif [[ ${endpoint} == *containerd* ]] && has_command ctr; then
    timeout 10 ctr --address "${endpoint#unix://}" version > /dev/null 2>&1
  else
    return "${NOT_ASKED_STATUS}"
  fi
}

# Tests whether the main process of the runtime's unit was stopped by a signal or a debugger.
is_runtime_process_stopped() {
  local pid
  pid=$(systemctl show -p MainPID "$(print_runtime_unit)" 2> /dev/null) || return 1
  is_number "${pid#MainPID=}" && grep -q -s -i '^State:.T' "/proc/${pid#MainPID=}/status"
}

# Prints the default endpoint of a container runtime that this bundle does not use, but that answers on this host.
# Returns: 1 if there is none.
find_other_runtime_endpoint() {
  local endpoint status
  for endpoint in unix:///var/run/{crio/crio,containerd/containerd}.sock; do
    [[ -S ${endpoint#unix://} && ! ${endpoint#unix://} -ef ${CONF[RUNTIME_ENDPOINT]#unix://} ]] || continue
    status=0
    probe_runtime "${endpoint}" || status=$?
    if ((status == 0 || status == NOT_ASKED_STATUS)); then
      printf '%s' "${endpoint}"
      return 0
    fi
  done
  return 1
}
