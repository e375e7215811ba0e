# shellcheck shell=bash
# The preflight check that new certificates keep the names of certificates that bundlegen did not issue.

# Prints the DNS names and IP addresses in a certificate's subject alternative names, in lowercase, one per line.
# Arguments: certificate file.
list_certificate_names() {
  local certificate=$1 text entry
  local -a entries
  text=$(openssl x509 -in "${certificate}" -noout -text 2> /dev/null) || return 0
  [[ ${text} =~ 'X509v3 Subject Alternative Name:'[^$'\n']*$'\n'([^$'\n']+) ]] || return 0
  IFS=, read -r -a entries <<< "${BASH_REMATCH[1],,}"
  for entry in "${entries[@]}"; do
    if [[ ${entry} =~ ^\ *(dns|ip\ address):([^ ]+) ]]; then
      printf '%s\n' "${BASH_REMATCH[2]}"
    fi
  done
}

# Tests whether a certificate has the address of another member, but not that of this host.
# Arguments: certificate file.
is_other_members_certificate() {
  local certificate=$1 names address
  names=$'\n'$(list_certificate_names "${certificate}")$'\n'
  [[ ${names} != *$'\n'"${CONF[ADDRESS]}"$'\n'* ]] || return 1
  for address in "${MEMBER_ADDRESS[@]}"; do
    if [[ ${names} == *$'\n'"${address}"$'\n'* ]]; then
      return 0
    fi
  done
  return 1
}

# Checks that the bundle's server and peer certificates have every name of the installed ones, which clients may use.
# Certificates from an earlier bundle are skipped, because their names were removed from the specification on purpose.
check_certificate_names() {
  local path new_certificate kept_names name lost_names hint
  load_installation_history
  cache_file_attributes "${ROOT}${CONF[PKI_DIR]}"/etcd/{server,peer}.crt
  for path in "${CONF[PKI_DIR]}"/etcd/{server,peer}.crt; do
    if [[ -z ${ENTRY_INDEX[${path}]+x} || ! -f ${ROOT}${path} ]] || has_known_content "${path}"; then
      continue
    fi
    # check_leftovers reports the certificates of other clusters.
    if ! is_adopting_or_reinstalling && ! is_issued_by_cluster_ca "${path}"; then
      continue
    fi
    # Clients cannot use another member's names to reach this host.
    if [[ ${TASK} != adopt ]] && is_other_members_certificate "${ROOT}${path}"; then
      continue
    fi
    get_payload_path "${path}" new_certificate
    # A member that moves to another address gives up the previous one.
    kept_names=$'\n'$(installed_conf_value ADDRESS || true)$'\n'$(list_certificate_names "${new_certificate}")$'\n'
    lost_names=''
    while IFS= read -r name; do
      if [[ ${kept_names} != *$'\n'"${name}"$'\n'* ]]; then
        lost_names+=" ${name}"
      fi
    done < <(list_certificate_names "${ROOT}${path}")
    if [[ -n ${lost_names} ]]; then
      hint="To keep them, add them to extraSANs of ${CONF[HOST]} in the specification, then "
      if [[ ${TASK} == adopt ]]; then
        hint+="withdraw this change and build again: $(print_withdraw_command)"
      else
        hint+="run: bundlegen build cluster.yaml"
      fi
      hint+=$'\n'"If no client uses them, run: $(print_bundle_command --ignore certificate-names)"
      fail_check "${path} is valid for names that the bundle's certificate lacks:${lost_names}" "${hint}"
    fi
  done
  pass_check_by_default certificate-names "no DNS name or IP address is lost from an existing certificate"
}
