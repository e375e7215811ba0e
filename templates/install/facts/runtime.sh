# shellcheck shell=bash
# The settings of the container runtime that runs. A file in the usual place may be another one's.

declare -A RUNTIME=()                           # the settings; `lines`: how many it has in all
RUNTIME_CONFIG_FILE=/etc/containerd/config.toml # the file that it was started with
RUNTIME_COMMAND=()                              # its program; empty if unknown

# containerd|crio
is_runtime() {
  [[ ${CONF[RUNTIME_ENDPOINT]} == *"$1"* ]]
}

# FILE FILE: do these bundle.conf name the same one? kubelet does not stop containers in another.
is_same_runtime() {
  local old new
  old=$(installed_conf_value RUNTIME_ENDPOINT "$1") || return 0
  new=$(installed_conf_value RUNTIME_ENDPOINT "$2")
  [[ ${old} == "${new}" || ${old#unix://} -ef ${new#unix://} ]]
}

# KEY VARIABLE
get_runtime_setting() {
  [[ -n ${RUNTIME[lines]-} ]] || read_runtime
  printf -v "$2" '%s' "${RUNTIME[$1]-}"
}

# Reads TOML. The first of each key counts, and of SystemdCgroup that of the default runtime.
read_runtime() {
  local line section='' key value count=0
  local settings='cgroup_manager|default_runtime_name|disabled_plugins|pause_image|sandbox|sandbox_image|SystemdCgroup'
  find_runtime
  while IFS= read -r line; do
    count=$((count + 1))
    [[ ! ${line} =~ ^[[:blank:]]*\[ ]] || section=${line}
    [[ ${line} =~ ^[[:blank:]]*(${settings})[[:blank:]]*=[[:blank:]]*(.*)$ ]] || continue
    key=${BASH_REMATCH[1]} value=${BASH_REMATCH[2]}
    while [[ ${value} == '['* && ${value} != *']'* ]] && IFS= read -r line; do value+=${line}; done
    value=${value//\'/\"}
    if [[ ${value} =~ ^\"([^\"]*) ]]; then
      value=${BASH_REMATCH[1]}
    elif [[ ${value} != '['* ]]; then
      value=${value%%[[:blank:]#]*}
    fi
    [[ ${key} != sandbox || ${section} == *pinned_images* ]] || continue
    [[ ${key} != SystemdCgroup || ! ${section} =~ \.runtimes\.[\"\']?([A-Za-z0-9_-]+) ]] || key="driver of ${BASH_REMATCH[1]}"
    [[ -n ${RUNTIME["${key}"]-} ]] || RUNTIME["${key}"]=${value}
  done < <(dump_runtime_config)
  RUNTIME[lines]=${count}
  RUNTIME[SystemdCgroup]=${RUNTIME["driver of ${RUNTIME[default_runtime_name]:-runc}"]-}
}

# Docker may run another containerd than the one on our socket.
find_runtime() {
  local socket=${CONF[RUNTIME_ENDPOINT]#unix://} real line pid=''
  local -a words=()
  is_runtime containerd || return 0
  real=$(readlink -f -- "${socket}") || real=${socket}
  while IFS= read -r line; do
    # systemd may hold the socket as well
    [[ ${line} != *" ${socket} "* && ${line} != *" ${real} "* || ! ${line} =~ \"containerd\",pid=([1-9][0-9]{0,9}), ]] || pid=${BASH_REMATCH[1]}
  done < <(ss -H -l -x -p 2> /dev/null || true)
  if [[ -n ${pid} ]] && mapfile -d '' -t words 2> /dev/null < "/proc/${pid}/cmdline" && ((${#words[@]} > 0)); then
    RUNTIME_COMMAND=(containerd)
    [[ ${words[0]} != /* || ! -x ${words[0]} ]] || RUNTIME_COMMAND=("${words[0]}")
    if [[ " ${words[*]} " =~ \ (--config|-c)[=\ ](/[^\ ]+)\  ]]; then
      RUNTIME_CONFIG_FILE=${BASH_REMATCH[2]}
      RUNTIME_COMMAND+=(--config "${RUNTIME_CONFIG_FILE}")
    fi
  elif [[ -f ${RUNTIME_CONFIG_FILE} ]]; then
    RUNTIME_COMMAND=(containerd)
  fi
}

# containerd 1.4 does not show the runtimes' options, so its file follows.
dump_runtime_config() {
  local shown
  if is_runtime crio; then
    # it prints its defaults as comments
    crio config 2> /dev/null | sed -E 's/^# (cgroup_manager|pause_image) = /\1 = /' || true
  elif ((${#RUNTIME_COMMAND[@]} > 0)); then
    shown=$("${RUNTIME_COMMAND[@]}" config dump 2> /dev/null) || shown=''
    [[ -z ${shown} ]] || printf '%s\n' "${shown}"
    [[ ${shown} == *SystemdCgroup* ]] || cat -- "${RUNTIME_CONFIG_FILE}" 2> /dev/null || true
  fi
}
