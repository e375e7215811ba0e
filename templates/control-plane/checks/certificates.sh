# shellcheck shell=bash
# The check of the certificates that Kubernetes itself keeps on a control plane.

# Checks that the certificates of the Kubernetes components on this host have not expired, and that clients accept the
# API server's. It warns 30 days before a certificate expires.
# Globals: METRIC_VALUES
check_kubernetes_certs() {
  local FAILURE_VERDICT=warning name file expiry now earliest=0 etcd_expiry
  if ((EUID != 0)); then
    record_needs_root kubernetes-certs "read the certificates of Kubernetes"
    return 0
  elif ! is_control_plane; then
    record_not_applicable kubernetes-certs "this host has no API server"
    return 0
  fi
  get_epoch_seconds now
  while read -r name file; do
    if ! parse_number expiry "$(print_kubernetes_cert_expiry "${file}")"; then
      if [[ -f ${file} && ${file} != *.conf ]]; then
        record_not_checked kubernetes-certs "openssl cannot read ${file}" "Check that the file is a PEM certificate."
      fi
      continue
    fi
    earliest=$((earliest == 0 || expiry < earliest ? expiry : earliest))
    FAILURE_VERDICT=warning
    # No client accepts the API server once its own certificate has expired.
    if [[ ${VERB} == health && ${name} == @(apiserver|ca) ]] || { is_stop_ahead && [[ ${name} != super-* ]]; }; then
      FAILURE_VERDICT=failed
    fi
    if ((expiry <= now)); then
      fail_check "the Kubernetes certificate in ${file} expired at $(iso_time "${expiry}")" \
        "$(print_kubernetes_renewal_hint "${name}" "${file}")"
    elif ((expiry - now < EXPIRY_WARNING_DAYS * 86400)); then
      warn_check "the Kubernetes certificate in ${file} expires at $(iso_time "${expiry}")" \
        "$(print_kubernetes_renewal_hint "${name}" "${file}")"
    fi
  done < <(list_kubernetes_certs)
  report_refused_certificate
  if ((earliest == 0)); then
    record_not_checked kubernetes-certs "no certificate of Kubernetes was found" "Check ${CONF[PKI_DIR]}."
    return 0
  fi
  parse_number etcd_expiry "${METRIC_VALUES[certificate_not_after_seconds]-}" "${earliest}" || true
  METRIC_VALUES[certificate_not_after_seconds]=$((earliest < etcd_expiry ? earliest : etcd_expiry))
  pass_check_by_default kubernetes-certs "the earliest expiry of a Kubernetes certificate is $(iso_time "${earliest}")"
}

# Records a verdict if the administrator or kubelet refuses the certificate of the API server on this host.
report_refused_certificate() {
  local FAILURE_VERDICT=warning kubeconfig reason hint
  has_api_server_manifest || return 0
  if [[ ${VERB} == health ]]; then
    FAILURE_VERDICT=failed
  fi
  for kubeconfig in "${ADMIN_KUBECONFIG}" "${KUBELET_KUBECONFIG}"; do
    if reason=$(explain_refused_certificate "${kubeconfig}"); then
      hint="If that file is right, move ${CONF[PKI_DIR]}/apiserver.crt and its key away, and issue a new certificate: "
      fail_check "${reason}" "${hint}kubeadm init phase certs apiserver --config ${CONF[KUBEADM_CONFIG]}"
      return 0
    fi
  done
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
  for name in admin super-admin controller-manager scheduler kubelet; do
    printf '%s.conf %s/%s.conf\n' "${name}" "${ADMIN_KUBECONFIG%/*}" "${name}"
  done
  printf '%s %s/%s.crt\n' ca "${CONF[PKI_DIR]}" ca front-proxy-ca "${CONF[PKI_DIR]}" front-proxy-ca
  if [[ -f ${CONF[STATIC_POD_MANIFEST]} ]]; then
    printf 'etcd-%s %s/etcd/%s.crt\n' server "${CONF[PKI_DIR]}" server peer "${CONF[PKI_DIR]}" peer
  fi
}

# Prints how to renew a certificate of Kubernetes.
# Arguments:
#   Its name for `kubeadm certs renew`; its file.
print_kubernetes_renewal_hint() {
  local name=$1 file=$2
  if [[ ${name} == kubelet.conf ]]; then
    printf 'Replace it as the kubeadm troubleshooting guide describes in "Kubelet client certificate rotation fails".'
    return 0
  elif [[ ${name} == *ca ]]; then
    printf 'kubeadm cannot renew a CA. Follow "Manual Rotation of CA Certificates" in the Kubernetes documentation.'
    return 0
  elif [[ ${name} != *.conf && ! ${file} -ef ${CONF[PKI_DIR]}/${name/#etcd-/etcd/}.crt ]]; then
    printf 'kubeadm does not manage that file. Renew it with the tool that issued it.'
    return 0
  fi
  printf 'Renew it: %s' "${SUDO}kubeadm certs renew ${name}"
  case ${name} in
    controller-manager.conf) printf ' && %s' "${SUDO}pkill -x kube-controller" ;;
    scheduler.conf) printf ' && %s' "${SUDO}pkill -x kube-scheduler" ;;
    *) ;; # The API server and etcd reload their certificates.
  esac
}
