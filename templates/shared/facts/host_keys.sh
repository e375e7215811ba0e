# shellcheck shell=bash
# Private keys that never leave this host (pki.keys: host).
#
# The directory STATE_DIR/keys holds every key that the host has generated or used, as KEY_ID.key. KEY_ID is the SHA-256
# of the public key in DER format. These files are never changed or deleted, because the host cannot know for which of
# them the workstation has issued a certificate. A bundle identifies a key only by carrying a certificate for it.

# Maps the destination of each key that the bundle leaves to the host to the file that holds it, or to an empty string
# if this host does not have the key.
declare -A HOST_KEY_FILES=()

# Each element is NAME=PATH: kubeadm's name for a certificate, and its path below PKI_DIR without the file extension.
readonly MEMBER_KEY_PAIRS=(etcd-server=etcd/server etcd-peer=etcd/peer etcd-healthcheck-client=etcd/healthcheck-client
  apiserver-etcd-client=apiserver-etcd-client)
KEY_PAIRS=()        # the elements of MEMBER_KEY_PAIRS that apply to this host
OFFERED_KEY_FILE='' # one of the private keys that this run has generated

# Tests whether the checks run for an enrollment, when the certificates and the binaries are not at hand yet.
is_enrolling() {
  [[ ${VERB} == @(enroll|report) ]]
}

# Tests whether the cluster's private keys are generated on the hosts.
uses_host_keys() {
  [[ -n ${CONF[HOST_KEYS]-} ]]
}

# Finds the private key of each certificate that the bundle carries without one, and adds it to the entries of MANIFEST.
# The rest of the installer then treats it like any other file of the bundle. May be called again to repeat the search.
# Globals: sets KEY_PAIRS and HOST_KEY_FILES, and extends the ENTRY_* arrays.
load_host_keys() {
  local pair path checksum
  uses_host_keys || return 0
  KEY_PAIRS=("${MEMBER_KEY_PAIRS[@]}")
  if [[ ${CONF[KIND]} == control-plane ]]; then
    KEY_PAIRS=("${MEMBER_KEY_PAIRS[-1]}")
  fi
  # These verbs use only the installed keys, or none.
  if [[ ${VERB} == @(enroll|etcdctl|identify|join|maintain|snapshot) ]]; then
    return 0
  fi
  for pair in "${KEY_PAIRS[@]}"; do
    path=${CONF[PKI_DIR]}/${pair#*=}.key
    if [[ -z ${ENTRY_INDEX[${path}]+x} && -n ${ENTRY_INDEX[${path%.key}.crt]+x} ]]; then
      ENTRY_INDEX[${path}]=${#ENTRY_PATH[@]}
      ENTRY_PATH+=("${path}")
      ENTRY_MODE+=(0600)
      ENTRY_OWNER+=(root:root)
      HOST_KEY_FILES[${path}]=''
    fi
  done
  for path in "${!HOST_KEY_FILES[@]}"; do
    HOST_KEY_FILES[${path}]=$(find_host_key "${path}") || true
    checksum=$(sha256 "${HOST_KEY_FILES[${path}]}") || checksum=unknown
    ENTRY_SHA[${ENTRY_INDEX[${path}]}]=${checksum}
  done
}

# Prints the file that holds the private key of one of the bundle's certificates.
# Arguments: the destination of the key.
# Returns: 1 if neither the key directory nor the destination has that key.
find_host_key() {
  local path=$1 certificate=${ROOT}${1%.key}.crt key_id file
  if ! is_installed_copy; then
    get_payload_path "${path%.key}.crt" certificate
  fi
  key_id=$(openssl x509 -noout -pubkey -in "${certificate}" 2> /dev/null | print_key_id -pubin) || return 1
  for file in "${HOST_STATE_DIR}/keys/${key_id}.key" "${ROOT}${path}"; do
    if is_key_with_id "${file}" "${key_id}"; then
      printf '%s' "${file}"
      return 0
    fi
  done
  return 1
}

# Prints the public half of a key in DER format. An encrypted key is an error instead of a prompt for its passphrase.
# Arguments: `-in FILE` for a private key, or `-pubin` for a public key on standard input.
print_public_key() {
  openssl pkey "$@" -passin pass: -pubout -outform DER 2> /dev/null
}

# Prints the ID of a key.
# Arguments: the same as for print_public_key.
# Returns: 1 if the key cannot be read.
print_key_id() {
  local checksum
  checksum=$(print_public_key "$@" | sha256sum) || return 1
  printf '%s' "${checksum%% *}"
}

# Tests whether a file holds the private key with the given ID.
# Arguments: file, key ID.
is_key_with_id() {
  local file=$1 key_id=$2
  [[ -f ${file} && $(print_key_id -in "${file}") == "${key_id}" ]]
}

# Tests whether a file is a private key of which the key directory has a copy.
# Arguments: file, including any --root prefix.
is_saved_host_key() {
  local file=$1 key_id
  [[ ${file} == *.key && -d ${HOST_STATE_DIR}/keys ]] || return 1
  key_id=$(print_key_id -in "${file}") && [[ -f ${HOST_STATE_DIR}/keys/${key_id}.key ]]
}
