# shellcheck shell=bash
# The "etcdctl" verb, which is installed as bundlegen-etcdctl.

ETCDCTL_ARGUMENTS=() # everything on the command line after the verb
ETCDCTL_WORDS=()     # the arguments that are neither options nor their values: the command and its operands
ETCDCTL_POSITIONS=() # the index in ETCDCTL_ARGUMENTS of each of those words

declare -A ETCDCTL_OPTIONS=() # the last value of each option, by name; empty for an option that takes none

# The options whose value can be the next argument: the global ones, and those of `put`, the only command with options
# of its own whose operands matter here (etcd, etcdctl/ctlv3/ctl.go).
readonly ETCDCTL_FILE_OPTIONS='--cacert --cert --key --dest-cacert --dest-cert --dest-key'
readonly ETCDCTL_VALUE_OPTIONS="${ETCDCTL_FILE_OPTIONS} --auth-jwt-token --command-timeout --dial-timeout -d \
  --discovery-srv --discovery-srv-name --endpoints --keepalive-time --keepalive-timeout --lease --max-recv-bytes \
  --max-request-bytes --password --user -w --write-out"

# Implements the "etcdctl" verb: runs the etcdctl of the etcd image, and exits with its status.
do_etcdctl() {
  local input=none snapshot_dir='' exit_code=0
  require_etcdctl_prerequisites
  parse_etcdctl_arguments
  if [[ -z ${ETCDCTL_OPTIONS['--endpoints']+x} ]] && is_copy_of_running_member; then
    die "${EXIT_WRONG_HOST}" "this machine is a copy of ${CONF[HOST]}, which is running at ${CONF[ADDRESS]}" \
      "To send the command to that member anyway, name it with --endpoints."
  fi
  if needs_standard_input; then
    input=pipe
    if [[ -t 0 && -t 1 ]]; then
      input=terminal
    fi
  fi
  if [[ ${#ETCDCTL_WORDS[@]} -gt 2 && ${ETCDCTL_WORDS[*]:0:2} == snapshot\ @(save|status) ]]; then
    resolve_snapshot_argument snapshot_dir
  fi
  if [[ -n ${snapshot_dir} && ${ETCDCTL_WORDS[1]} == status ]] && ! has_etcdctl_snapshot_status; then
    run_etcd_tool none "${snapshot_dir}" etcdutl snapshot status "${ETCDCTL_ARGUMENTS[ETCDCTL_POSITIONS[2]]}" \
      "--write-out=${ETCDCTL_OPTIONS['--write-out']:-${ETCDCTL_OPTIONS[-w]:-simple}}" || exit_code=$?
  else
    run_etcdctl "${input}" "${snapshot_dir}" "${ETCDCTL_ARGUMENTS[@]}" || exit_code=$?
  fi
  # A container that is killed prints nothing.
  ((exit_code == 0)) || die "${exit_code}" "etcdctl or its container exited with status ${exit_code}"
}

# Exits unless this host has a running container runtime and a client certificate.
require_etcdctl_prerequisites() {
  local tool socket=${CONF[RUNTIME_ENDPOINT]#unix://}
  tool=$(get_image_tool)
  has_command "${tool}" || refuse "${tool} is not installed, but it is needed to run etcdctl" "Install ${tool}."
  if ! is_runtime crio && [[ ! -S ${socket} ]]; then
    refuse "etcdctl runs in a container, but containerd is not listening on ${socket}" \
      "Start it: ${SUDO}systemctl start containerd"
  fi
  if [[ ! -f ${CONF[PKI_DIR]}/etcd/healthcheck-client.key ]]; then
    refuse "this host has no etcd client certificate" "Run this command on a host that is a member of the cluster."
  fi
}

# Separates the options in ETCDCTL_ARGUMENTS from the other words, as etcdctl does.
# Globals: sets ETCDCTL_WORDS, ETCDCTL_POSITIONS and ETCDCTL_OPTIONS, and those of resolve_file_option.
parse_etcdctl_arguments() {
  local index word name prefix has_options=yes
  for ((index = 0; index < ${#ETCDCTL_ARGUMENTS[@]}; index++)); do
    word=${ETCDCTL_ARGUMENTS[index]}
    if [[ ${has_options} == no || ${word} != -?* ]]; then
      ETCDCTL_WORDS+=("${word}")
      ETCDCTL_POSITIONS+=("${index}")
      continue
    fi
    name=${word%%=*}
    if [[ ${word} == -- ]]; then
      has_options=no
      continue
    elif [[ ${word} == *=* ]]; then
      prefix=${name}=
    elif [[ ${word} == -[dw]?* ]]; then
      name=${word:0:2} prefix=${word:0:2}
    elif [[ " ${ETCDCTL_VALUE_OPTIONS} " == *" ${word} "* ]] && ((index + 1 < ${#ETCDCTL_ARGUMENTS[@]})); then
      index=$((index + 1)) prefix=''
    else
      prefix=${word}
    fi
    ETCDCTL_OPTIONS[${name}]=${ETCDCTL_ARGUMENTS[index]#"${prefix}"}
    if [[ " ${ETCDCTL_FILE_OPTIONS} " == *" ${name} "* && -n ${ETCDCTL_OPTIONS[${name}]} ]]; then
      resolve_file_option "${name}"
      ETCDCTL_ARGUMENTS[index]=${prefix}${ETCDCTL_OPTIONS[${name}]}
    fi
  done
}

# Tests whether etcdctl may read standard input. A container consumes all input that it is given, which would end a
# caller's `while read` loop early.
needs_standard_input() {
  if [[ ${ETCDCTL_WORDS[0]-} == @(txn|user) || " ${!ETCDCTL_OPTIONS[*]} " == *\ @(-i|--interactive)\ * ]]; then
    return 0
  fi
  # etcdctl asks for a password that it was not given, and `put` reads a value that it was not given.
  if [[ ${ETCDCTL_OPTIONS[--user]-:} != *:* && -z ${ETCDCTL_OPTIONS[--password]-} ]]; then
    return 0
  fi
  [[ ${ETCDCTL_WORDS[0]-} == put && ${#ETCDCTL_WORDS[@]} -lt 3 && -z ${ETCDCTL_OPTIONS['--ignore-value']+x} ]]
}

# Tests whether the installed etcdctl has `snapshot status`. Since 3.6, it prints its help and succeeds instead.
has_etcdctl_snapshot_status() {
  local version
  version=$(get_installed_etcd_version) || return 0
  [[ ${version} == 3.[0-5].* ]]
}

# Makes the certificate or key that an option names available in the container.
# Arguments: the name of the option.
# Globals: makes the path in ETCDCTL_OPTIONS absolute, and appends it to ETCDCTL_READ_ONLY_FILES.
resolve_file_option() {
  local name=$1 file
  resolve_mount_source "${ETCDCTL_OPTIONS[${name}]}" file
  [[ -f ${file} ]] || die "${EXIT_USAGE}" "${name}: ${file} is not a regular file"
  ETCDCTL_OPTIONS[${name}]=${file}
  if [[ ${file} != "${CONF[PKI_DIR]}"/etcd/* && " ${ETCDCTL_READ_ONLY_FILES[*]} " != *" ${file} "* ]]; then
    ETCDCTL_READ_ONLY_FILES+=("${file}")
  fi
}

# Makes the file of `snapshot save` or `snapshot status` absolute, so that the container can use it.
# Arguments: the variable that receives its directory.
# Globals: modifies ETCDCTL_ARGUMENTS.
resolve_snapshot_argument() {
  local _result=$1 _file=${ETCDCTL_WORDS[2]} _dir=.
  if [[ ${_file} == */* ]]; then
    _dir=${_file%/*}/
  fi
  resolve_mount_source "${_dir}" "${_result}"
  ETCDCTL_ARGUMENTS[ETCDCTL_POSITIONS[2]]=${!_result}/${_file##*/}
}

# Resolves a path from the command line. Exits with a usage error if it does not exist or cannot be mounted.
# Arguments: the path; the variable that receives the canonical path.
resolve_mount_source() {
  local _path=$1 _result=$2 _resolved
  if [[ ${_path} != /* ]]; then
    _path=${CALLER_PWD}/${_path}
  fi
  _resolved=$(readlink -e -- "${_path}") || die "${EXIT_USAGE}" "${_path} does not exist"
  if [[ ${_resolved} == / || ${_resolved} == *[,:\"]* ]]; then
    die "${EXIT_USAGE}" "etcdctl runs in a container, which cannot mount ${_resolved}" \
      "Use a directory other than /, and a path that contains no comma, colon or quotation mark."
  fi
  printf -v "${_result}" '%s' "${_resolved}"
}
