# shellcheck shell=bash
# The bundle that is already installed on this host, and how it relates to this bundle.

# Gets a value from the installed bundle.conf, after validating it.
# Arguments: key, result variable, optional path of another bundle.conf to read instead.
# Returns: 1, leaving the variable unchanged, if the file or the key is missing, or the value is invalid.
get_installed_conf_value() {
  local _key=$1 _result=$2 _conf_file=${3-${HOST_STATE_DIR}/bundle/bundle.conf} _content
  [[ -f ${_conf_file} ]] || return 1
  read_text "${_conf_file}" _content
  [[ $'\n'${_content} =~ $'\n'"${_key}='"(${CONF_SHAPES[${_key}]})"'"$'\n' ]] || return 1
  printf -v "${_result}" '%s' "${BASH_REMATCH[1]}"
}

# Prints the value that get_installed_conf_value finds, and returns that function's status.
# Arguments: key, optional path of another bundle.conf to read instead.
installed_conf_value() {
  local key=$1 value
  get_installed_conf_value "${key}" value "${@:2}" || return 1
  printf '%s' "${value}"
}

# Prints the name of the installed change. Release 0.1 had only one change and did not record its name.
print_installed_change() {
  installed_conf_value CHANGE || printf create
}

# Tests whether the installed bundle.conf has the same value for a key as this bundle. A missing value counts as empty.
# Arguments: key.
is_same_setting_installed() {
  local key=$1 value=''
  get_installed_conf_value "${key}" value || true
  [[ ${value} == "${CONF[${key}]}" ]]
}

# Tests whether the installed bundle has the same cluster name and host name as this bundle.
is_same_host_installed() {
  [[ -f ${HOST_STATE_DIR}/bundle/bundle.conf ]] || return 1
  is_same_setting_installed CLUSTER && is_same_setting_installed HOST
}

# Tests whether this bundle's member is already installed: the cluster, the host and the cluster token all match.
is_same_member_installed() {
  is_same_host_installed || return 1
  if is_moving_in; then
    is_same_setting_installed CHANGE || return 1
  elif [[ ${CONF[OPERATION]} == restore ]]; then
    # Any later restore gives the cluster a new token, so the tokens are not compared.
    return 0
  fi
  is_same_setting_installed INITIAL_CLUSTER_TOKEN
}

# Tests whether the installed cluster is the one that this bundle restores. Each restore derives its token by adding a
# suffix to the original token. Always succeeds for other operations.
is_same_cluster_lineage() {
  local installed_token original_token=${CONF[INITIAL_CLUSTER_TOKEN]%-"${CONF[CHANGE_NUMBER]}"-*}
  [[ ${CONF[OPERATION]} == restore ]] || return 0
  installed_token=$(installed_conf_value INITIAL_CLUSTER_TOKEN) || return 1
  [[ ${installed_token} == "${original_token}"?(-+([0-9])-+([0-9a-f])) ]]
}

# Tests whether a file on the host has the content that the installed bundle or this bundle specifies for it.
# Arguments: absolute path, without the --root prefix.
is_managed_file() {
  local path=$1 checksum installed_manifest=''
  checksum=$(sha256 "${ROOT}${path}") || return 1
  if [[ -f ${HOST_STATE_DIR}/bundle/MANIFEST ]]; then
    read_text "${HOST_STATE_DIR}/bundle/MANIFEST" installed_manifest
  fi
  if [[ ${installed_manifest} == *" ${checksum} ${path}"$'\n'* ]] \
    || [[ -n ${ENTRY_INDEX[${path}]+x} && ${ENTRY_SHA[${ENTRY_INDEX[${path}]}]} == "${checksum}" ]]; then
    return 0
  fi
  # MANIFEST does not list the keys that were generated on this host.
  is_saved_host_key "${ROOT}${path}"
}

# Tests whether a file is a certificate signed by the cluster's CA, or the private key of such a certificate. This
# recognizes key pairs that another tool issued, such as `kubeadm certs renew`.
# Arguments: absolute path, without the --root prefix.
is_issued_by_cluster_ca() {
  local path=$1 cert_file=${ROOT}${1%.*}.crt
  [[ ${path} == "${CONF[PKI_DIR]}"/*.@(crt|key) ]] || return 1
  is_managed_file "${CA_FILE}" || return 1
  is_signed_by_ca "${ROOT}${CA_FILE}" "${cert_file}" || return 1
  if [[ ${path} == *.crt ]]; then
    return 0
  fi
  [[ $(openssl x509 -noout -pubkey -in "${cert_file}") == "$(openssl pkey -pubout -in "${ROOT}${path}" 2> /dev/null)" ]]
}

# Tests whether a CA signed a certificate, even if either has expired.
# Arguments: the CA file, the certificate file.
is_signed_by_ca() {
  local ca_file=$1 cert_file=$2
  # The CA may be an intermediate. Unlike -CAfile, -trusted ignores the system's CAs, which may include its root.
  openssl verify -no_check_time -partial_chain -trusted "${ca_file}" "${cert_file}" > /dev/null 2>&1
}

# Tests whether the host's CA file contains the same certificates as the bundle's.
has_bundle_ca_installed() {
  local bundle_ca_file
  get_payload_path "${CA_FILE}" bundle_ca_file
  [[ -f ${ROOT}${CA_FILE} ]] && is_same_ca "${ROOT}${CA_FILE}" "${bundle_ca_file}"
}

# Tests whether two PEM files contain the same certificates in the same order, ignoring whitespace and comments.
# Arguments: two files.
is_same_ca() {
  local first=$1 second=$2
  [[ $(normalize_pem "${first}") == "$(normalize_pem "${second}")" ]]
}

# Prints the PEM blocks of a file without any whitespace, or nothing if the file cannot be read.
# Arguments: file.
normalize_pem() {
  local file=$1
  awk '/^-----BEGIN /, /^-----END / { gsub(/[[:space:]]/, ""); printf "%s", $0 }' "${file}" 2> /dev/null || true
}

# Tests whether the stored manifest record contains the given text.
# Arguments: text.
has_manifest_record() {
  local expected=$1 record=''
  if [[ -f ${HOST_STATE_DIR}/manifest.record ]]; then
    read_text "${HOST_STATE_DIR}/manifest.record" record
  fi
  [[ ${record} == *"${expected}"* ]]
}

# Tests whether the installed Pod manifest was written by bundlegen and has not been edited since.
is_managed_manifest() {
  local checksum
  checksum=$(sha256 "${ROOT}${POD_MANIFEST}") && has_manifest_record "manifest ${checksum}"
}
