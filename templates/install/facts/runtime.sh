# shellcheck shell=bash
# The settings of the running container runtime. The configuration file in the default location may belong to another
# instance, so the installer asks the process that owns the socket.

declare -A RUNTIME_SETTINGS=()                  # by key; `lines` is the length of the whole configuration
RUNTIME_CONFIG_FILE=/etc/containerd/config.toml # the configuration file that containerd was started with
RUNTIME_COMMAND=()                              # containerd's binary and --config option; empty if unknown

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

# Extracts the settings that the installer needs from the runtime's TOML configuration. The first value of each key
# wins. SystemdCgroup is taken from the section of the default OCI runtime.
# Globals: sets RUNTIME_SETTINGS, RUNTIME_COMMAND and RUNTIME_CONFIG_FILE.
load_runtime_settings() {
  local line section='' key value line_count=0
  local keys='cgroup_manager|default_runtime_name|disabled_plugins|pause_image|sandbox|sandbox_image|SystemdCgroup'
  keys+='|enable_selinux|hostnetwork_disable_selinux'
  keys+='|dump_failed'
  find_containerd_command
  while IFS= read -r line; do
    line_count=$((line_count + 1))
    key=${line%%=*}
    key=${key//[[:blank:]]/}
    if [[ ${key} == '['* ]]; then
      section=${line}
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
    if [[ ${key} == SystemdCgroup && ${section} =~ \.runtimes\.[\"\']?([A-Za-z0-9_-]+) ]]; then
      key="SystemdCgroup.${BASH_REMATCH[1]}"
    fi
    if [[ -z ${RUNTIME_SETTINGS["${key}"]-} ]]; then
      RUNTIME_SETTINGS["${key}"]=${value}
    fi
  done < <(dump_runtime_config)
  RUNTIME_SETTINGS[lines]=${line_count}
  key="SystemdCgroup.${RUNTIME_SETTINGS[default_runtime_name]:-runc}"
  RUNTIME_SETTINGS[SystemdCgroup]=${RUNTIME_SETTINGS["${key}"]-}
}

# Finds the binary and the configuration file of the containerd that listens on the bundle's runtime socket. Docker may
# run a second containerd on the same host. Does nothing for CRI-O.
# Globals: sets RUNTIME_COMMAND and RUNTIME_CONFIG_FILE.
find_containerd_command() {
  local socket=${CONF[RUNTIME_ENDPOINT]#unix://} resolved_socket line pid=''
  local -a argv=()
  is_runtime containerd || return 0
  if has_managed_binaries; then
    RUNTIME_COMMAND=(containerd)
    RUNTIME_CONFIG_FILE=${CONTAINERD_CONFIG}
    return 0
  fi
  resolved_socket=$(exec readlink -f -- "${socket}") || resolved_socket=${socket}
  while IFS= read -r line; do
    [[ ${line} == *" ${socket} "* || ${line} == *" ${resolved_socket} "* ]] || continue
    # Match the process name, because systemd may hold the socket too.
    if [[ ${line} =~ \"containerd\",pid=([1-9][0-9]{0,9}), ]]; then
      pid=${BASH_REMATCH[1]}
    fi
  done < <(exec ss -H -l -x -p 2> /dev/null)
  if [[ -n ${pid} ]] && mapfile -d '' -t argv 2> /dev/null < "/proc/${pid}/cmdline" && ((${#argv[@]} > 0)); then
    RUNTIME_COMMAND=(containerd)
    if [[ ${argv[0]} == /* && -x ${argv[0]} ]]; then
      RUNTIME_COMMAND=("${argv[0]}")
    fi
    if [[ " ${argv[*]} " =~ \ (--config|-c)[=\ ](/[^\ ]+)\  ]]; then
      RUNTIME_CONFIG_FILE=${BASH_REMATCH[2]}
      RUNTIME_COMMAND+=(--config "${RUNTIME_CONFIG_FILE}")
    fi
  elif [[ -f ${RUNTIME_CONFIG_FILE} ]]; then
    RUNTIME_COMMAND=(containerd)
  fi
}

# Prints the runtime's effective configuration as TOML, or nothing if it is unavailable. Call find_containerd_command
# first. If containerd rejects its configuration file, the output has the extra key `dump_failed`.
dump_runtime_config() {
  local config
  if has_managed_binaries; then
    # The bundle's file has every setting that the installer reads. The installer's copy on the host has no payload.
    get_payload_path "${CONTAINERD_CONFIG}" config
    cat -- "${config}" 2> /dev/null || cat -- "${CONTAINERD_CONFIG}" 2> /dev/null || true
  elif is_runtime crio; then
    # CRI-O prints its default values as comments.
    run_with_time_limit "${COMMAND_TIME_LIMIT}" crio config 2> /dev/null \
      | sed -E 's/^# (cgroup_manager|pause_image) = /\1 = /' || true
  elif ((${#RUNTIME_COMMAND[@]} > 0)); then
    if ! config=$(run_with_time_limit "${COMMAND_TIME_LIMIT}" "${RUNTIME_COMMAND[@]}" config dump 2> /dev/null); then
      config=''
      if [[ -f ${RUNTIME_CONFIG_FILE} && -r ${RUNTIME_CONFIG_FILE} ]] && has_command "${RUNTIME_COMMAND[0]}"; then
        config='dump_failed = true'
      fi
    fi
    if [[ -n ${config} ]]; then
      printf '%s\n' "${config}"
    fi
    # containerd 1.4 omits the options of its OCI runtimes from the dump, so append the file itself.
    if [[ ${config} != *SystemdCgroup* ]]; then
      cat -- "${RUNTIME_CONFIG_FILE}" 2> /dev/null || true
    fi
  fi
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
