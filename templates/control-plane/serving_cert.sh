# shellcheck shell=bash
# The names in the API server's serving certificate, which kubeadm sets only when it creates a control plane.

# Prints the names that a kubeadm configuration adds to the certificate, as DNS:NAME or IP:ADDRESS.
# Arguments:
#   The configuration file, which need not exist.
list_configured_names() {
  local file=$1 path name
  [[ -f ${file} ]] || return 0
  while IFS=$'\t' read -r path name; do
    if [[ ${path} == controlPlaneEndpoint ]]; then
      name=$(address_of_url "${name}")
    elif [[ ${path} != apiServer.certSANs.* ]]; then
      continue
    fi
    if [[ ${name} =~ ^([0-9.]+|[0-9a-fA-F.]*:[0-9a-fA-F.:]+)$ ]]; then
      printf 'IP:%s\n' "${name}"
    elif [[ ${name} =~ ^[-*A-Za-z0-9.]+$ ]]; then
      printf 'DNS:%s\n' "${name}"
    fi
  done < <(flatten_yaml < "${file}")
}

# Prints the names in the given certificate, in the form of list_configured_names.
list_serving_names() {
  local cert_file=$1
  openssl x509 -noout -ext subjectAltName -in "${cert_file}" | sed 's/IP Address:/IP:/g' \
    | { grep -oE '(DNS|IP|URI|email):[^, ]+' || true; }
}

# Returns 0 if a certificate is valid for a name.
# Arguments:
#   The certificate; the name, as list_configured_names prints it.
is_certificate_valid_for() {
  local cert_file=$1 name=$2 option=-checkhost
  if [[ ${name} == IP:* ]]; then
    option=-checkip
  fi
  [[ $(openssl x509 -noout -in "${cert_file}" "${option}" "${name#*:}" 2> /dev/null) == *' does match '* ]]
}

# Issues the certificate again if it lacks a name from the specification. It keeps its key and all its names, because
# clients may use any of them. The API server loads it without a restart. Exits on failure.
update_serving_certificate() {
  local cert_file key_file name wanted missing=''
  cert_file=$(locate_api_server_file tls-cert-file)
  key_file=$(locate_api_server_file tls-private-key-file)
  wanted=$(list_configured_names "${HOST_STATE_DIR}/${WANTED_CONFIG}")
  while read -r name; do
    warn "removing ${name#*:} from the specification has no effect on the API server's certificate" \
      "To drop it, move that certificate and its key away, and run: kubeadm init phase certs apiserver --config FILE"
  done < <(list_configured_names "${HOST_STATE_DIR}/${APPLIED_CONFIG}" | grep -vxF -e "${wanted}" || true)
  while read -r name; do
    if [[ -n ${name} ]] && ! is_certificate_valid_for "${cert_file}" "${name}"; then
      missing+=${missing:+,}${name}
    fi
  done <<< "${wanted}"
  if [[ -z ${missing} ]]; then
    return 0
  elif [[ ! -f ${CONF[PKI_DIR]}/ca.key ]] || ! is_signed_by_ca "${CONF[PKI_DIR]}/ca.crt" "${cert_file}"; then
    warn "these names have no effect, because this host lacks the CA key for the API server's certificate: ${missing}" \
      "Have its CA add them to ${cert_file:-that certificate}."
  elif write_private_file serving.crt print_serving_certificate "${cert_file}" "${key_file}" "${missing}"; then
    replace_site_file "${cert_file}" "${PRIVATE_TMP_DIR}/serving.crt"
  else
    die "${EXIT_UNHEALTHY}" "cannot issue ${cert_file} for the new names" \
      "Check that it has not expired, and that ${CONF[PKI_DIR]}/ca.key belongs to its CA. Then run this command again."
  fi
}

# Prints the certificate for the same key with more names. It expires within a day of the current one.
# Arguments:
#   The current certificate; its key; the new names, separated by commas.
# Returns:
#   1 on failure.
print_serving_certificate() {
  local cert_file=$1 key_file=$2 names=$3 expiry now
  parse_number expiry "$(print_certificate_expiry "${cert_file}")" || return 1
  get_epoch_seconds now
  ((expiry > now)) || return 1
  # These are kubeadm's extensions (kubernetes cmd/kubeadm/app/util/pkiutil/pki_helpers.go, NewSignedCert).
  write_private_file serving.cnf printf '%s\n' 'keyUsage=critical,digitalSignature,keyEncipherment' \
    'extendedKeyUsage=serverAuth' 'basicConstraints=critical,CA:FALSE' 'authorityKeyIdentifier=keyid,issuer' \
    "subjectAltName=$(list_serving_names "${cert_file}" | tr '\n' ,)${names}" || return 1
  openssl req -new -key "${key_file}" -subj /CN=kube-apiserver \
    | openssl x509 -req -CA "${CONF[PKI_DIR]}/ca.crt" -CAkey "${CONF[PKI_DIR]}/ca.key" \
      -set_serial "0x$(openssl rand -hex 16)" -days "$(((expiry - now) / 86400 + 1))" \
      -extfile "${PRIVATE_TMP_DIR}/serving.cnf" 2> /dev/null || return 1
  # The file may continue with the chain of an intermediate CA.
  sed '1,/^-----END /d' -- "${cert_file}"
}
