# shellcheck shell=bash
# What bundlegen has installed on this host, and whose it is.

# With --root there is a file tree alone.
is_live_system() {
  [[ -z ${ROOT} ]]
}

# KEY [FILE]: as the installed bundle.conf has it, or this one; fails without.
installed_conf_value() {
  local text file=${2-${HOST_STATE_DIR}/bundle/bundle.conf}
  [[ -f ${file} ]] || return 1
  read_text "${file}" text
  [[ $'\n'${text} =~ $'\n'"$1='"(${CONF_SHAPES[$1]})"'"$'\n' ]] && printf '%s' "${BASH_REMATCH[1]}"
}

# Is the installed bundle of this cluster and this host?
is_same_host_installed() {
  [[ $(installed_conf_value CLUSTER) == "${CONF[CLUSTER]}" && $(installed_conf_value HOST) == "${CONF[HOST]}" ]]
}

# Does this bundle's member run on this host already? A restored cluster has a token of its own.
is_same_member_installed() {
  is_same_host_installed && { [[ ${CONF[OPERATION]} == restore ]] || [[ $(installed_conf_value INITIAL_CLUSTER_TOKEN) == "${CONF[INITIAL_CLUSTER_TOKEN]}" ]]; }
}

# Is the installed cluster the one that this bundle restores? Its token begins as the old one.
is_same_cluster_lineage() {
  local here base=${CONF[INITIAL_CLUSTER_TOKEN]%-"${CONF[CHANGE_NUMBER]}"-*}
  [[ ${CONF[OPERATION]} == restore ]] || return 0
  here=$(installed_conf_value INITIAL_CLUSTER_TOKEN) && [[ ${here} == "${base}"?(-+([0-9])-+([0-9a-f])) ]]
}

# PATH: has the installed bundle, or this one, placed it so?
is_managed_file() {
  local sum installed=''
  sum=$(sha256 "${ROOT}$1") || return 1
  [[ ! -f ${HOST_STATE_DIR}/bundle/MANIFEST ]] || read_text "${HOST_STATE_DIR}/bundle/MANIFEST" installed
  [[ ${installed} == *" ${sum} $1"$'\n'* ]] || [[ -n ${ENTRY_INDEX[$1]+x} && ${ENTRY_SHA[${ENTRY_INDEX[$1]}]} == "${sum}" ]]
}

# PATH: a certificate of our CA, or its key, that somebody else has issued, as `kubeadm certs renew` does?
is_issued_by_cluster_ca() {
  local certificate=${ROOT}${1%.*}.crt
  [[ $1 == "${CONF[PKI_DIR]}"/*.@(crt|key) ]] && is_managed_file "${CA_FILE}" \
    && openssl verify -no_check_time -CAfile "${ROOT}${CA_FILE}" "${certificate}" > /dev/null 2>&1 || return 1
  [[ $1 == *.crt || $(openssl x509 -noout -pubkey -in "${certificate}") == "$(openssl pkey -pubout -in "${ROOT}$1" 2> /dev/null)" ]]
}

has_bundle_ca_installed() {
  local file
  get_payload_path "${CA_FILE}" file
  [[ -f ${ROOT}${CA_FILE} ]] && is_same_ca "${ROOT}${CA_FILE}" "${file}"
}

# FILE FILE: however the certificates are written.
is_same_ca() {
  [[ $(certificates_in "$1") == "$(certificates_in "$2")" ]]
}

certificates_in() {
  awk '/^-----BEGIN /, /^-----END / { gsub(/[[:space:]]/, ""); printf "%s", $0 }' "$1" 2> /dev/null || true
}
