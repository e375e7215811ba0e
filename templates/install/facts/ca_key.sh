# shellcheck shell=bash
# The copies of a CA key on this host.

# Prints the files that contain a CA key which a bundle has installed here. Any other key may exist nowhere else. The
# exact copies come last, because only they identify the same key in another encoding, as an adopted host may have it.
# Arguments: the manifests of the bundles that have run here.
list_ca_key_copies() {
  local path=${CONF[PKI_DIR]}/etcd/ca.key checksums file text checksum public_key known_keys=''
  local -a exact_copies=() other_keys=()
  checksums=$(grep -h -s -F -e " ${path}" -e " ${DISCARDED_PREFIX}${path}" -- "$@" /dev/null) || return 0
  for file in "${HOST_STATE_DIR}"/{{generations/*,transaction}/kept/*,edited/*"${path}"*} \
    "${ROOT}${path%/*}"/{ca.key,.ca.key.bundlegen}; do
    [[ -f ${file} && ! -L ${file} ]] || continue
    # A backup may be a large binary.
    IFS= read -r -d '' -n 16384 text < "${file}" || true
    [[ ${text} == *'-BEGIN '*PRIVATE' 'KEY-* ]] || continue
    if checksum=$(sha256 "${file}") && [[ ${checksums} == *" ${checksum} "* ]]; then
      exact_copies+=("${file}")
      known_keys+=$(openssl pkey -pubout -passin pass: -in "${file}" 2> /dev/null) || true
    else
      other_keys+=("${file}")
    fi
  done
  ((${#exact_copies[@]} > 0)) || return 0
  for file in "${other_keys[@]}"; do
    public_key=$(openssl pkey -pubout -passin pass: -in "${file}" 2> /dev/null) || continue
    if [[ -n ${public_key} && ${known_keys} == *"${public_key}"* ]]; then
      printf '%s\n' "${file}"
    fi
  done
  printf '%s\n' "${exact_copies[@]}"
}

# Prints that this host still has a CA key which it is meant to have given up, followed by a line with the remedy.
# Returns: 1 if it has none.
describe_ca_key_leftovers() {
  local -a manifests copies
  [[ -z ${ENTRY_INDEX["${CONF[PKI_DIR]}/etcd/ca.key"]+x} ]] || return 1
  mapfile -t manifests < <(list_installed_manifests)
  mapfile -t copies < <(list_ca_key_copies "${manifests[@]}")
  ((${#copies[@]} > 0)) || return 1
  printf '%s\n' "this host still has the CA key in: ${copies[*]}" \
    "Look for a full disk, a read-only mount or an immutable attribute (lsattr). Then run: $(print_bundle_command)"
}
