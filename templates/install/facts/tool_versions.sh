# shellcheck shell=bash
# The versions of kubelet and kubeadm.

KUBELET_VERSION='' # the cached result of kubelet_version
KUBEADM_VERSION='' # the cached result of kubeadm_version

# Gets the output of `kubelet --version`, which is empty if kubelet cannot be run.
# Arguments: result variable.
# Globals: sets KUBELET_VERSION.
kubelet_version() {
  local _result=$1 _binary=${CONF[KUBELET_BINARY]}
  if [[ -z ${KUBELET_VERSION} ]]; then
    if has_managed_binaries; then
      get_binary_source "${CONF[KUBELET_BINARY]}" _binary
    fi
    capture_first_line KUBELET_VERSION "${_binary}" --version
  fi
  printf -v "${_result}" '%s' "${KUBELET_VERSION}"
}

# Gets the output of `kubeadm version -o short`, which is empty if kubeadm cannot be run.
# Arguments: result variable.
# Globals: sets KUBEADM_VERSION.
kubeadm_version() {
  local _result=$1
  if [[ -z ${KUBEADM_VERSION} ]]; then
    capture_first_line KUBEADM_VERSION kubeadm version -o short
  fi
  printf -v "${_result}" '%s' "${KUBEADM_VERSION}"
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
