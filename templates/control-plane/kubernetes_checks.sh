# shellcheck shell=bash
# The checks of the files that Kubernetes itself keeps on a control plane: static Pod manifests and certificates.
#
# A problem with them stops a move, which restarts the control plane. For any other bundle it is only a warning, because
# the API server may urgently need the bundle's certificate.

readonly STATIC_POD_DIR=${API_SERVER_MANIFEST%/*}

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
  local directory pod
  if ((EUID != 0)); then
    pass_check_by_default static-pods "skipped: only root can read the manifests"
    return 0
  fi
  directory=$(read_kubelet_setting staticPodPath pod-manifest-path)
  if [[ ${directory} == /* && ! ${directory} -ef ${STATIC_POD_DIR} ]] \
    && { is_control_plane || ! has_api_server_ended; }; then
    fail_check "kubelet reads static Pods from ${directory}, but kubeadm and this bundle use ${STATIC_POD_DIR}" \
      "$(printf 'Link them: mkdir -p %s && mv -T %s %s.orig && ln -sT %q %s' \
        "${STATIC_POD_DIR}"{,,} "${directory}" "${STATIC_POD_DIR}")"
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
      printf -v hint "Give it kubeadm's name, which may restart the Pod: mv -T %q %s" "${file}" "${manifest}"
      has_original=yes
    else
      printf -v hint 'Move it away, which may restart the Pod: mkdir -p %s && mv --backup=numbered %q %s' \
        "${STATIC_POD_DIR}.unused" "${file}" "${STATIC_POD_DIR}.unused/"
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

# Checks that the certificates of the Kubernetes components on this host have not expired. Before a move, it also warns
# about those that may expire before the change window.
check_kubernetes_certs() {
  local FAILURE_VERDICT=warning name file expiry now
  if ((EUID != 0)) || ! is_control_plane; then
    pass_check_by_default kubernetes-certs "skipped: it needs root and an API server"
    return 0
  fi
  get_epoch_seconds now
  while read -r name file; do
    parse_number expiry "$(print_kubernetes_cert_expiry "${file}")" || continue
    FAILURE_VERDICT=warning
    # No client accepts the API server once its own certificate has expired.
    if is_stop_ahead || [[ ${VERB} == health && ${name} == apiserver ]]; then
      FAILURE_VERDICT=failed
    fi
    if ((expiry <= now)); then
      fail_check "the Kubernetes certificate in ${file} expired at $(iso_time "${expiry}")" \
        "$(print_kubernetes_renewal_hint "${name}" "${file}")"
    elif ((expiry - now < EXPIRY_WARNING_DAYS * 86400)) && is_stop_ahead; then
      warn_check "the Kubernetes certificate in ${file} expires at $(iso_time "${expiry}")" \
        "$(print_kubernetes_renewal_hint "${name}" "${file}")"
    fi
  done < <(list_kubernetes_certs)
  pass_check_by_default kubernetes-certs "no certificate of the Kubernetes components has expired"
}

# Prints the certificates that the components use, one per line: the name for `kubeadm certs renew`, and the file.
list_kubernetes_certs() {
  local pair name
  local -a pairs=(apiserver=tls-cert-file apiserver-kubelet-client=kubelet-client-certificate
    front-proxy-client=proxy-client-cert-file)
  if uses_other_etcd; then
    pairs+=(apiserver-etcd-client=etcd-certfile)
  fi
  for pair in "${pairs[@]}"; do
    printf '%s %s\n' "${pair%=*}" "$(locate_api_server_file "${pair#*=}")"
  done
  for name in admin controller-manager scheduler kubelet; do
    printf '%s.conf %s/%s.conf\n' "${name}" "${ADMIN_KUBECONFIG%/*}" "${name}"
  done
  if [[ -f ${CONF[STATIC_POD_MANIFEST]} ]]; then
    printf 'etcd-%s %s/etcd/%s.crt\n' server "${CONF[PKI_DIR]}" server peer "${CONF[PKI_DIR]}" peer
  fi
}

# Prints when a certificate, or the client certificate of a kubeconfig, expires. Prints nothing if there is none.
# Arguments:
#   The file.
print_kubernetes_cert_expiry() {
  local file=$1 field value
  [[ -f ${file} ]] || return 0
  if [[ ${file} != *.conf ]]; then
    print_certificate_expiry "${file}" 2> /dev/null
    return 0
  fi
  while IFS=$'\t' read -r field value; do
    if [[ ${field} == users.*.client-certificate-data ]]; then
      print_certificate_expiry <(base64 -d <<< "${value}") 2> /dev/null
      return 0
    elif [[ ${field} == users.*.client-certificate ]]; then
      print_certificate_expiry "${value}" 2> /dev/null
      return 0
    fi
  done < <(flatten_yaml < "${file}")
}

# Prints how to renew a certificate of Kubernetes.
# Arguments:
#   Its name for `kubeadm certs renew`; its file.
print_kubernetes_renewal_hint() {
  local name=$1 file=$2
  if [[ ${name} == kubelet.conf ]]; then
    printf 'Replace it as the kubeadm troubleshooting guide describes in "Kubelet client certificate rotation fails".'
    return 0
  elif [[ ${name} != *.conf && ! ${file} -ef ${CONF[PKI_DIR]}/${name/#etcd-/etcd/}.crt ]]; then
    printf 'kubeadm does not manage that file. Renew it with the tool that issued it.'
    return 0
  fi
  printf 'Renew it: kubeadm certs renew %s' "${name}"
  case ${name} in
    controller-manager.conf) printf ' && pkill -x kube-controller' ;;
    scheduler.conf) printf ' && pkill -x kube-scheduler' ;;
    *) ;; # The API server and etcd reload their certificates.
  esac
}
