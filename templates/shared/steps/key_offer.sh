# shellcheck shell=bash
# Key offers: the public keys that this host asks the workstation to certify next, in an enrollment file or a receipt.
#
# Every offer consists of new keys, and the host keeps them all. It therefore does not matter which of its enrollment
# files and receipts reach the workstation, or in which order.

KEY_STATEMENT=''   # the text that the keys of the offer sign
KEY_OFFER_JSON=''  # the offer, as a JSON array
KEY_FINGERPRINT='' # a short checksum of the offer, which the workstation also prints
HAS_NEXT_KEYS=no   # whether generate_next_keys has prepared the offer
NEXT_KEYS_JSON=''  # the value of nextKeys in this run's receipt; empty to leave that member out

# Prints the signature of KEY_STATEMENT in base64.
# Arguments: the file of the private key.
sign_key_statement() {
  local key_file=$1
  printf '%s' "${KEY_STATEMENT}" | openssl dgst -sha256 -sign "${key_file}" -passin pass: 2> /dev/null | base64 -w 0
}

# Generates one key for each certificate of this host, and prepares their offer. Each key signs the statement, which
# proves that this host has the private key and ties the key to the cluster, the host and the certificate.
# Arguments: the context of the statement: `enroll`, or the payload digest for a receipt.
# Globals: sets KEY_STATEMENT, KEY_OFFER_JSON, KEY_FINGERPRINT, OFFERED_KEY_FILE and KEY_ERROR.
# Returns: 1 on failure.
prepare_key_offer() {
  local context=$1 index key_id key_lines='' proof checksum separator=''
  local -a key_files=() public_keys=()
  KEY_ERROR="openssl cannot sign with the keys in ${HOST_STATE_DIR}/keys"
  for index in "${!KEY_PAIRS[@]}"; do
    generate_host_key key_id || return 1
    key_files[index]=${HOST_STATE_DIR}/keys/${key_id}.key
    public_keys[index]=$(print_public_key -in "${key_files[index]}" | base64 -w 0) || return 1
    key_lines+="${KEY_PAIRS[index]%%=*} ${public_keys[index]}"$'\n'
  done
  OFFERED_KEY_FILE=${key_files[0]}
  printf -v KEY_STATEMENT 'bundlegen host keys 1\ncluster %s\nhost %s\ncontext %s\n%s' \
    "${CONF[CLUSTER]}" "${CONF[HOST]}" "${context}" "${key_lines}"

  KEY_OFFER_JSON='['
  for index in "${!KEY_PAIRS[@]}"; do
    proof=$(sign_key_statement "${key_files[index]}") || return 1
    KEY_OFFER_JSON+=$(json_printf "${separator}"'\n    {"name": %s, "publicKey": %s, "proof": %s}' \
      "${KEY_PAIRS[index]%%=*}" "${public_keys[index]}" "${proof}")
    separator=,
  done
  KEY_OFFER_JSON+=']'
  checksum=$(printf '%s' "${key_lines}" | sha256sum)
  KEY_FINGERPRINT=${checksum:0:4}-${checksum:4:4}-${checksum:8:4}-${checksum:12:4}-${checksum:16:4}
}

# Saves the installed keys in the key directory, and prepares the offer for this run's receipt. Does nothing unless the
# host generates its own keys.
# Globals: those of prepare_key_offer, and HAS_NEXT_KEYS.
generate_next_keys() {
  if uses_host_keys && save_installed_keys && prepare_key_offer "${PAYLOAD_DIGEST}"; then
    HAS_NEXT_KEYS=yes
  fi
}

# Completes the offer for the receipt of a committed install. A failure is only a warning, because the workstation can
# certify the installed keys again.
# Globals: sets NEXT_KEYS_JSON.
offer_next_keys() {
  uses_host_keys || return 0
  if [[ ${HAS_NEXT_KEYS} == no ]]; then
    generate_next_keys
  fi
  if [[ ${HAS_NEXT_KEYS} == no ]] || ! sign_next_keys; then
    warn "the receipt offers no next keys: ${KEY_ERROR}" \
      "The next renewal will keep the current keys. To offer new ones, run: $(print_bundle_command enroll)"
  fi
}

# Copies installed keys that this host did not generate into the key directory, so that they survive an uninstall.
# Globals: sets KEY_ERROR.
# Returns: 1 on failure.
save_installed_keys() {
  local pair
  for pair in "${KEY_PAIRS[@]}"; do
    save_host_key "${ROOT}${CONF[PKI_DIR]}/${pair#*=}.key" || return 1
  done
}

# Signs the prepared offer with an installed key, which proves to the workstation that the offer comes from this host.
# Globals: sets NEXT_KEYS_JSON.
# Returns: 1 on failure.
sign_next_keys() {
  local signer=etcd-peer=etcd/peer signature
  if [[ ${CONF[KIND]} == control-plane ]]; then
    signer=${KEY_PAIRS[0]}
  fi
  signature=$(sign_key_statement "${ROOT}${CONF[PKI_DIR]}/${signer#*=}.key") || return 1
  NEXT_KEYS_JSON=$(json_printf '{"algorithm": %s, "keys": ' "${CONF[HOST_KEYS]}")${KEY_OFFER_JSON}
  NEXT_KEYS_JSON+=$(json_printf ',\n    "signedBy": %s, "signature": %s}' "${signer%%=*}" "${signature}")
}

# Tells the operator that private keys remain on a host from which everything else has been removed.
report_kept_host_keys() {
  local newest_journal
  capture_first_line newest_journal list_generations
  # A prepared host is still waiting for its restore.
  if is_preparation_journal "${newest_journal}"; then
    return 0
  fi
  if [[ -d ${HOST_STATE_DIR}/keys && ! -f ${HOST_STATE_DIR}/bundle/bundle.conf ]]; then
    log_info "This host's private keys were kept, because its bundles do not work without them."
    log_info "If the host has left the cluster for good, delete them: ${SUDO}rm -r ${HOST_STATE_DIR}/keys"
    if [[ -f ${ROOT}${APPLY_COMMAND_PATH} ]]; then
      log_info "${APPLY_COMMAND_PATH} and ${ALLOWED_SIGNERS} were kept too, because they preceded the first bundle."
    fi
  fi
}
