# shellcheck shell=bash
# The API server as the kubeconfig files of its clients describe it.

readonly KUBELET_KUBECONFIG=/etc/kubernetes/kubelet.conf

# Prints a field of the only cluster in a kubeconfig. Prints nothing if the file is missing or has several clusters.
# Arguments:
#   The kubeconfig; the field.
read_cluster_field() {
  local kubeconfig=$1 field=$2
  [[ -f ${kubeconfig} && -r ${kubeconfig} ]] || return 0
  flatten_yaml < "${kubeconfig}" | awk -F '\t' -v field="${field}" '
    $1 ~ /^clusters\.[0-9]+\.cluster\.server$/ { count++ }
    $1 ~ "^clusters\\.[0-9]+\\.cluster\\." field "$" { value = $2 }
    END { if (count == 1) printf "%s", value }'
}

# Prints the server of a kubeconfig as HOST:PORT, or nothing if it is unknown.
print_kubeconfig_endpoint() {
  local kubeconfig=$1 pattern='^https://(\[[0-9a-fA-F.:]+\]|[0-9A-Za-z._-]+)(:[0-9]{1,5})?/?$'
  if [[ $(read_cluster_field "${kubeconfig}" server) =~ ${pattern} ]]; then
    printf '%s%s' "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]:-:443}"
  fi
}

# Prints the CA certificates that a kubeconfig trusts, or else the cluster's.
print_kubeconfig_ca() {
  local kubeconfig=$1 data file
  data=$(read_cluster_field "${kubeconfig}" certificate-authority-data)
  file=$(read_cluster_field "${kubeconfig}" certificate-authority)
  if [[ -n ${data} ]]; then
    base64 -d <<< "${data}"
  elif [[ ${file} == /* ]]; then
    cat -- "${file}"
  elif [[ -n ${file} ]]; then
    cat -- "${kubeconfig%/*}/${file}"
  else
    cat -- "${CONF[PKI_DIR]}/ca.crt"
  fi
}

# Prints why a client refuses the certificate that the API server on this host presents. Dates are left to
# check_kubernetes_certs.
# Arguments:
#   The client's kubeconfig.
# Returns:
#   1 if it accepts the certificate, or if there is none to judge.
explain_refused_certificate() {
  local kubeconfig=$1 name errors pattern=$'verify error:num=[0-9]+:([^\n]*)'
  local -a options
  name=$(read_cluster_field "${kubeconfig}" tls-server-name)
  name=${name:-$(address_of_url "$(print_kubeconfig_endpoint "${kubeconfig}")")}
  if [[ -z ${name} || $(read_cluster_field "${kubeconfig}" insecure-skip-tls-verify) == true ]]; then
    return 1
  elif [[ ${name} != "${CONF[ADDRESS]}" && " ${CONTROL_PLANE_ADDRESS[*]} " == *" ${name} "* ]]; then
    # That client uses the API server of another control plane.
    return 1
  fi
  options=(-verify_hostname "${name}" -servername "${name}")
  if [[ ${name} == *:* || ${name} != *[!0-9.]* ]]; then
    options=(-verify_ip "${name}")
  fi
  errors=$(connect_with_credentials "$(print_api_server_address)" "$(print_api_server_port)" \
    <(print_kubeconfig_ca "${kubeconfig}" 2> /dev/null || true) '' '' -verify_return_error -no_check_time \
    "${options[@]}" "${LOCAL_TLS_OPTIONS[@]}" 2>&1 > /dev/null < /dev/null) || true
  [[ ${errors} =~ ${pattern} ]] || return 1
  printf "clients with %s refuse the API server's certificate for %s: %s" "${kubeconfig}" "${name}" "${BASH_REMATCH[1]}"
}

# Prints how to correct the server in a kubeconfig.
print_kubeconfig_hint() {
  local kubeconfig=$1 endpoint
  format_host_port "$(print_api_server_address)" "$(print_api_server_port)" endpoint
  printf 'Check the server and the certificate in %s, and restart its client after an edit. ' "${kubeconfig}"
  printf 'The API server on this host is at https://%s.' "${endpoint}"
}

# Prints when a certificate, or the client certificate of a kubeconfig, expires. Prints nothing if there is none.
# Arguments:
#   The file.
print_kubernetes_cert_expiry() {
  local file=$1 pem
  [[ -f ${file} ]] || return 0
  if [[ ${file} != *.conf ]]; then
    print_certificate_expiry "${file}" 2> /dev/null
  elif pem=$(print_kubeconfig_cert "${file}"); then
    print_certificate_expiry <(printf '%s\n' "${pem}") 2> /dev/null
  fi
}

# Prints the client certificate of a kubeconfig, without any key in the same file.
# Arguments:
#   The kubeconfig.
# Returns:
#   1 if it has none.
print_kubeconfig_cert() {
  local file=$1 field value
  while IFS=$'\t' read -r field value; do
    if [[ ${field} == users.*.client-certificate-data ]]; then
      base64 -d <<< "${value}" 2> /dev/null | openssl x509 2> /dev/null
      return "$?"
    elif [[ ${field} == users.*.client-certificate ]]; then
      openssl x509 -in "${value}" 2> /dev/null
      return "$?"
    fi
  done <<< "$(flatten_yaml < "${file}")"
  return 1
}
