#!/bin/bash
# Verify the files against SHA256SUMS before the upload, and verify its signature if allowed_signers is set. Runs on
# the machine that runs Packer. The Packer template sets CHANGE, FILES, SUMS, ALLOWED_SIGNERS and SIGNER.
set -Eeuo pipefail
: "${CHANGE:?}" "${FILES:?}" "${SUMS:?}" "${ALLOWED_SIGNERS?}" "${SIGNER?}"

die() {
  printf 'check: %s\n' "$*" >&2
  exit 1
}

# The content of SHA256SUMS. It is read only once, so the signature covers exactly what is compared.
CHECKSUMS=''

# Exit unless SHA256SUMS is signed by SIGNER. Do nothing if no signature is required.
check_signature() {
  [[ -n ${ALLOWED_SIGNERS} ]] || return 0
  [[ -n ${SIGNER} ]] || die "allowed_signers is set, but signer is not; set signer to the required principal"
  [[ -f SHA256SUMS.sig ]] || die "${CHANGE} is not signed (SHA256SUMS.sig is missing); build it with --sign-key"
  local signers
  # Without its NUL bytes and its byte order mark, UTF-16 of ASCII text is that text.
  signers=$(LC_ALL=C tr -d '\000\376\377' < "${ALLOWED_SIGNERS}") || die "cannot read ${ALLOWED_SIGNERS}"
  # Like bundlegen, accept any line ending, no-break spaces, and byte order marks, which ssh-keygen would take as part
  # of a principal.
  signers=$'\n'${signers//$'\r'/$'\n'}
  signers=${signers//$'\xc2\xa0'/ }
  signers=${signers//$'\n\xef\xbb\xbf'/$'\n'}
  printf '%s' "${CHECKSUMS}" \
    | ssh-keygen -Y verify -f <(printf '%s\n' "${signers}") -I "${SIGNER}" -n bundlegen -s SHA256SUMS.sig \
    || die "${CHANGE}/SHA256SUMS does not have a valid signature from ${SIGNER}"
}

# Exit unless each file has its expected checksum and SHA256SUMS lists that checksum.
check_sums() {
  local -a names digests
  local index
  read -ra names <<< "${FILES}"
  read -ra digests <<< "${SUMS}"
  for index in "${!names[@]}"; do
    [[ -f ${names[index]} ]] || die "${CHANGE} has no ${names[index]}"
    [[ $'\n'${CHECKSUMS} == *$'\n'"${digests[index]}  ${names[index]}"$'\n'* ]] \
      || die "${CHANGE}/SHA256SUMS does not list ${names[index]} with the expected checksum ${digests[index]}"
    printf '%s  %s\n' "${digests[index]}" "${names[index]}" | sha256sum --check --strict \
      || die "${CHANGE}/${names[index]} does not have the expected checksum ${digests[index]}"
  done
}

main() {
  cd -- "${CHANGE}"
  [[ -f SHA256SUMS ]] || die "${CHANGE} has no SHA256SUMS"
  IFS= read -r -d '' CHECKSUMS < SHA256SUMS || true
  check_signature
  check_sums
}

main "$@"
