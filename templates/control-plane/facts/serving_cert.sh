# shellcheck shell=bash
# The names in the API server's serving certificate, and those that it should have.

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
  openssl x509 -noout -ext subjectAltName -in "${cert_file}" | sed -E 's/IP Address:/IP:/g' \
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
