# shellcheck shell=bash
# The check of the static Pod manifests.
#
# A problem with them stops a move, which restarts the control plane. For any other bundle it is only a warning, because
# the API server may urgently need the bundle's certificate.

# Checks that kubelet runs the API server and a stacked etcd from kubeadm's manifests, and from no other file.
check_static_pods() {
  local FAILURE_VERDICT=warning
  if is_moving_in && [[ ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    FAILURE_VERDICT=failed
  fi
  report_static_pod_problems
}

# Exits if kubelet could run the API server or the previous etcd from a file that this bundle does not move.
require_known_static_pods() {
  local CURRENT_CHECK=static-pods
  clear_verdicts
  report_static_pod_problems
  print_check_problems
  ((FAILED_CHECK_COUNT == 0)) || exit "${EXIT_PREFLIGHT}"
}

# Records the `static-pods` verdicts.
report_static_pod_problems() {
  local directory pod command
  if ((EUID != 0)); then
    record_needs_root static-pods "read the manifests"
    return 0
  fi
  directory=$(read_kubelet_setting staticPodPath pod-manifest-path)
  if [[ ${directory} == /* && ! ${directory} -ef ${STATIC_POD_DIR} ]] \
    && { is_control_plane || ! has_api_server_ended; }; then
    printf -v command 'mkdir -p %s && mv -T %s %s.orig && ln -sT %q %s' \
      "${STATIC_POD_DIR}"{,,} "${directory}" "${STATIC_POD_DIR}"
    fail_check "kubelet reads static Pods from ${directory}, but kubeadm and this bundle use ${STATIC_POD_DIR}" \
      "Link them: $(print_as_root "${command}")"
  fi
  for pod in kube-apiserver etcd; do
    report_manifest_copies "${pod}"
  done
  pass_check_by_default static-pods "found no copy of kube-apiserver.yaml or etcd.yaml in ${STATIC_POD_DIR}"
}

# Records a failure for each file that defines a static Pod under another name than kubeadm's. kubelet reads every
# file whose name does not start with a dot (kubernetes pkg/kubelet/config/file.go, extractFromDir).
# Arguments:
#   The Pod's name.
report_manifest_copies() {
  local pod=$1 manifest=${STATIC_POD_DIR}/$1.yaml file has_original=no hint
  if [[ -f ${manifest} ]] || is_api_server_parked; then
    has_original=yes
  fi
  for file in "${STATIC_POD_DIR}"/*; do
    if [[ ${file} == "${manifest}" ]] || ! defines_pod "${file}" "${pod}"; then
      continue
    fi
    if [[ ${has_original} == no ]] && [[ ${pod} == kube-apiserver || ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
      printf -v hint "Give it kubeadm's name, which may restart the Pod: %smv -T %q %s" \
        "${SUDO}" "${file}" "${manifest}"
      has_original=yes
    else
      printf -v hint 'Move it away, which may restart the Pod: %s && %smv --backup=numbered %q %s' \
        "${SUDO}mkdir -p ${STATIC_POD_DIR}.unused" "${SUDO}" "${file}" "${STATIC_POD_DIR}.unused/"
    fi
    fail_check "kubelet can run ${pod} from ${file}, and not only from ${manifest##*/}" "${hint}"
  done
}

# Returns 0 if a file is a manifest, in YAML or JSON, of a Pod that has a given name or runs the API server's image.
# Arguments:
#   The file; the Pod's name.
defines_pod() {
  local file=$1 pod=$2
  [[ -f ${file} ]] || return 1
  if [[ ${pod} == kube-apiserver ]] && grep -qIE '^[^#]*image"?: *[^ ]*/kube-apiserver[:@]' -- "${file}"; then
    return 0
  fi
  grep -qIE "\"name\": *\"${pod}\"" -- "${file}" || [[ $(read_yaml_field "${file}" metadata.name) == "${pod}" ]]
}
