# shellcheck shell=bash
# The settings and the state of CRI-O, and podman on CRI-O's image store.

# The keys of the table [crio] that locate the image store, each with the podman option of the same meaning.
readonly CRIO_STORE_KEYS=(root=root runroot=runroot imagestore=imagestore storage_driver=storage-driver)

PODMAN_OPTIONS=() # the result of load_podman_options

# Reads the settings with which CRI-O would start now. A key of an OCI runtime is stored as KEY.RUNTIME.
# Call find_runtime_command first.
# Globals: sets RUNTIME_SETTINGS. Its key `error` has CRI-O's message if it rejects its configuration, and
#   `has_own_store` is true if the image store is not that of containers-storage.conf(5), which podman also reads.
load_crio_settings() {
  local output line key value handler='' line_count=0 status=0
  local keys='root|runroot|imagestore|storage_driver|storage_option|cgroup_manager|default_runtime|pinns_path'
  keys+='|runtime_path|runtime_type|monitor_path|pause_image|hostnetwork_disable_selinux'
  # CRI-O prints its default values as comments (cri-o pkg/config/template.go).
  local pattern="^(# )?(${keys}) = \"?([^\"]*)"
  RUNTIME_SETTINGS[lines]=0
  has_command "${RUNTIME_COMMAND[0]}" || return 0
  output=$(dump_crio_config 2>&1) || status=$?
  if ((status == TIMEOUT_STATUS)); then
    return 0
  elif ((status != 0)); then
    output=${output##*$'\n'}
    output=${output#*msg=}
    RUNTIME_SETTINGS[dump_failed]=true
    RUNTIME_SETTINGS[error]=${output//[\\\"]/}
    return 0
  fi
  while IFS= read -r line; do
    line_count=$((line_count + 1))
    if [[ ${line} =~ ^(# )?\[crio\.runtime\.runtimes\.([^]]+)\] ]]; then
      handler=${BASH_REMATCH[2]}
    elif [[ ${line} =~ ${pattern} ]]; then
      key=${BASH_REMATCH[2]} value=${BASH_REMATCH[3]}
      if [[ ${line} != '#'* && ${key} == @(root|runroot|imagestore|storage_*) ]]; then
        RUNTIME_SETTINGS[has_own_store]=true
      fi
      if [[ ${key} == storage_option ]]; then
        value=''
        while [[ ${line} != *']' ]] && IFS= read -r line && [[ ${line} =~ \"(.*)\" ]]; do
          value+=${BASH_REMATCH[1]}$'\n'
        done
      elif [[ ${key} == @(runtime|monitor)_* ]]; then
        key+=.${handler}
      fi
      RUNTIME_SETTINGS["${key}"]=${value}
    fi
  done < <(grep -E '^(# )?([[:blank:]]+"|[][]|[a-z_]+ = )' <<< "${output}")
  RUNTIME_SETTINGS[lines]=${line_count}
}

# Prints CRI-O's configuration. Each setting can also come from an option or a CONTAINER_* variable of the daemon.
dump_crio_config() {
  local variable
  local -a environment=()
  if [[ -n ${RUNTIME_PID} ]]; then
    mapfile -d '' -t environment 2> /dev/null < "/proc/${RUNTIME_PID}/environ" || true
  fi
  for variable in "${environment[@]}"; do
    if [[ ${variable} =~ ^CONTAINERS?_[A-Z_]+= ]]; then
      local -x "${variable}"
    fi
  done
  run_with_time_limit "${COMMAND_TIME_LIMIT}" "${RUNTIME_COMMAND[@]}" config
}

# Prints the programs without which CRI-O does not start, as a path or as a name that it looks up on the PATH.
# It drops any other OCI runtime whose binary is missing (cri-o pkg/config/config.go, RuntimeConfig.Validate).
# Outputs: one line "SETTING PROGRAM" each.
list_crio_programs() {
  local default_runtime key handler program
  get_runtime_setting default_runtime default_runtime
  for key in "${!RUNTIME_SETTINGS[@]}"; do
    [[ ${key} == runtime_path.* ]] || continue
    handler=${key#*.}
    program=${RUNTIME_SETTINGS["${key}"]:-${handler}}
    if [[ ${handler} == "${default_runtime}" ]]; then
      printf 'runtime_path %s\n' "${program}"
    elif ! type -P -- "${program}" > /dev/null; then
      continue
    fi
    if [[ ${RUNTIME_SETTINGS["runtime_type.${handler}"]:-oci} == oci ]]; then
      printf 'monitor_path %s\n' "${RUNTIME_SETTINGS["monitor_path.${handler}"]:-conmon}"
    fi
  done
  if [[ -n ${RUNTIME_SETTINGS[pinns_path]+x} ]]; then
    printf 'pinns_path %s\n' "${RUNTIME_SETTINGS[pinns_path]:-pinns}"
  fi
}

# Asks the running CRI-O for its state, which `crio status` can do since 1.28.
# Arguments: the socket.
# Returns: 0 if it answers, 1 if the connection fails, TIMEOUT_STATUS if it hangs, or NOT_ASKED_STATUS.
probe_crio() {
  local socket=$1 output exit_status=0
  # The command loads the configuration too, which may be broken while the daemon works.
  output=$(timeout 10 crio --config= --config-dir= status --socket "${socket}" info 2>&1) || exit_status=$?
  if ((exit_status == TIMEOUT_STATUS)); then
    return "${TIMEOUT_STATUS}"
  elif [[ ${output} == *'dial unix'* ]]; then
    return 1
  elif [[ ${output} != *'storage graph root: '* ]]; then
    return "${NOT_ASKED_STATUS}"
  fi
}

# Determines the options that make podman use CRI-O's image store. With --root, podman ignores the options of the
# storage driver in its own configuration (podman(1)), so it gets all of CRI-O's settings or none.
# Globals: sets PODMAN_OPTIONS.
load_podman_options() {
  local has_own_store pair value
  PODMAN_OPTIONS=()
  get_runtime_setting has_own_store has_own_store
  [[ ${has_own_store} == true ]] || return 0
  for pair in "${CRIO_STORE_KEYS[@]}"; do
    get_runtime_setting "${pair%=*}" value
    PODMAN_OPTIONS+=(${value:+"--${pair#*=}=${value}"})
  done
  while IFS= read -r value; do
    PODMAN_OPTIONS+=(${value:+"--storage-opt=${value}"})
  done <<< "${RUNTIME_SETTINGS[storage_option]-}"
}

# Makes podman start containers with CRI-O's default OCI runtime, unless that is missing or of a kind that podman lacks.
# Globals: appends to PODMAN_OPTIONS.
add_podman_runtime_option() {
  local handler program
  get_runtime_setting default_runtime handler
  program=${RUNTIME_SETTINGS["runtime_path.${handler}"]-}
  if [[ -x ${program} && ${RUNTIME_SETTINGS["runtime_type.${handler}"]:-oci} == oci ]]; then
    PODMAN_OPTIONS+=("--runtime=${program}")
  fi
}

# Runs podman on CRI-O's image store.
# Arguments: the time limit in seconds; podman's arguments.
run_podman() {
  local seconds=$1
  load_podman_options
  if [[ $2 == run ]]; then
    add_podman_runtime_option
  fi
  run_with_time_limit "${seconds}" podman "${PODMAN_OPTIONS[@]}" "${@:2}"
}

# Prints the start of a podman command on CRI-O's image store, for use in hints.
print_podman_command() {
  local option
  load_podman_options
  printf '%s' "${SUDO}podman"
  for option in "${PODMAN_OPTIONS[@]}"; do
    printf ' %q' "${option}"
  done
}
