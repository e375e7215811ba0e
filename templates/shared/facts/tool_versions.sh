# shellcheck shell=bash
# The versions of kubelet, kubeadm and containerd.

declare -A TOOL_VERSIONS=()   # the results of read_tool_version by command; clear it when the binaries change
declare -A TIMED_OUT_TOOLS=() # the file names of the tools that did not print their version in time

# Gets the first line that a version command prints. It is empty if the tool cannot be run, or if it times out twice.
# Arguments: result variable, the command and its arguments.
# Globals: adds to TOOL_VERSIONS and TIMED_OUT_TOOLS.
read_tool_version() {
  local _result=$1 _name=${2##*/} _command=${*:2} _output _status _attempt
  shift
  _output=${TOOL_VERSIONS[${_command}]-}
  if [[ -z ${_output} && -z ${TIMED_OUT_TOOLS[${_name}]+x} ]]; then
    for _attempt in first last; do
      _status=0
      _output=$(run_with_time_limit "${VERSION_TIME_LIMIT}" "$@" 2> /dev/null) || _status=$?
      ((_status == TIMEOUT_STATUS)) || break
      if [[ ${_attempt} == last ]]; then
        TIMED_OUT_TOOLS[${_name}]=yes
      fi
    done
  fi
  TOOL_VERSIONS[${_command}]=${_output}
  printf -v "${_result}" '%s' "${_output%%$'\n'*}"
}

# Tests whether a tool's version command has timed out in this run, and if so fails a preflight check.
# Arguments: the check's name, the tool's name or path.
# Returns: 1 if it has not timed out.
report_version_timeout() {
  local check=$1 tool=$2
  [[ -n ${TIMED_OUT_TOOLS[${tool##*/}]+x} ]] || return 1
  record_verdict "${check}" "${FAILURE_VERDICT}" "${tool} timed out twice, after ${VERSION_TIME_LIMIT} seconds each" \
    "The host may be overloaded, or its disk may be failing.
Try again, or check the kernel log: ${SUDO}journalctl -k -n 50"
}

# Gets the path of the kubelet that this bundle will run.
# Arguments: result variable.
get_kubelet_binary() {
  if has_managed_binaries; then
    get_binary_source "${CONF[KUBELET_BINARY]}" "$1"
  else
    printf -v "$1" '%s' "${CONF[KUBELET_BINARY]}"
  fi
}

# Gets the output of `kubelet --version`, which is empty if kubelet cannot be run.
# Arguments: result variable.
kubelet_version() {
  local _binary
  get_kubelet_binary _binary
  read_tool_version "$1" "${_binary}" --version
}

# Gets the output of `kubeadm version -o short`, which is empty if kubeadm cannot be run.
# Arguments: result variable.
kubeadm_version() {
  read_tool_version "$1" kubeadm version -o short
}

# Extracts the Kubernetes minor version from text: the N of the first `v1.N`.
# Arguments: text, result variable.
# Returns: 1 if the text contains no such version.
read_minor_version() {
  local _text=$1 _result=$2
  [[ ${_text} =~ v1\.(0|[1-9][0-9]{0,3}) ]] && printf -v "${_result}" '%s' "${BASH_REMATCH[1]}"
}

# Gets the minor version of the installed kubelet.
# Arguments: result variable.
# Returns: 1 if the version cannot be determined.
get_kubelet_minor_version() {
  local _result=$1 _version
  kubelet_version _version
  read_minor_version "${_version}" "${_result}"
}

# Tests whether kubeadm is two or more minor versions newer than the bundle, and so refuses its kubernetesVersion.
is_kubeadm_too_new() {
  local version installed_minor bundle_minor
  kubeadm_version version
  read_minor_version "${version}" installed_minor || return 1
  read_minor_version "${CONF[KUBERNETES_VERSION]}" bundle_minor
  ((installed_minor > bundle_minor + 1))
}
