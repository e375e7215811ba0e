# shellcheck shell=bash
# The names in the API server's serving certificate, which kubeadm sets only when it creates a control plane.

# Issues the certificate again if it lacks a name from the specification. It keeps its key and all its names, because
# clients may use any of them. The API server loads it without a restart. Exits on failure.
update_serving_certificate() {
  local cert_file key_file name wanted missing=''
  cert_file=$(locate_api_server_file tls-cert-file)
  key_file=$(locate_api_server_file tls-private-key-file)
  wanted=$(list_configured_names "${HOST_STATE_DIR}/${WANTED_CONFIG}")
  while read -r name; do
    warn "removing ${name#*:} from the specification has no effect on the API server's certificate" \
      "To drop it, move that certificate and its key away.
Then run: ${SUDO}kubeadm init phase certs apiserver --config FILE"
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
  elif ! is_allowed_site_file "${cert_file}"; then
    warn "these names have no effect, because the API server's certificate is outside ${CONF[PKI_DIR]}: ${missing}" \
      "Add them to ${cert_file} with the tool that issued it."
  elif write_private_file serving.crt print_serving_certificate "${cert_file}" "${key_file}" "${missing}"; then
    replace_site_file "${cert_file}" "${PRIVATE_TMP_DIR}/serving.crt"
  else
    die "${EXIT_UNHEALTHY}" "cannot issue ${cert_file} for the new names" \
      "Check that it has not expired, and that ${CONF[PKI_DIR]}/ca.key belongs to its CA. Then run this command again."
  fi
}
