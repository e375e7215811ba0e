# shellcheck shell=bash
# The API server's serving certificate with more names, in the private directory.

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
