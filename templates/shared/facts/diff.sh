# shellcheck shell=bash
# Differences between two versions of a file, without key material.

# Prints a file's content, or for a binary, certificate or private key only a one-line summary with its fingerprint.
# Arguments: the destination path, whose extension determines the file type; the file to read.
print_redacted_file() {
  local path=$1 file=$2 details fingerprint
  if is_binary_path "${path}"; then
    if [[ -f ${file} ]]; then
      get_binary_checksum "${file}" fingerprint
      printf 'binary with SHA-256 %s\n' "${fingerprint}"
    fi
  elif [[ ! -f ${file} || ${path} != *.@(key|crt) ]]; then
    cat -- "${file}" 2> /dev/null || true
  elif details=$(openssl x509 -in "${file}" -noout -subject -enddate -fingerprint -sha256 2> /dev/null); then
    fingerprint=${details##*=}
    fingerprint=${fingerprint//:/}
    details=${details%$'\n'*}
    printf '%s; SHA-256 fingerprint %s' "${details//$'\n'/; }" "${fingerprint,,}"
  elif fingerprint=$(openssl pkey -in "${file}" -pubout -outform DER 2> /dev/null | sha256sum); then
    printf 'private key; its public key has SHA-256 %s' "${fingerprint%% *}"
  else
    printf 'neither a key nor a certificate'
  fi
}

# Prints the removed and added lines between two versions of a file, indented and without key material.
# Arguments: the destination path; the old file; the new file.
print_redacted_diff() {
  local path=$1 old=$2 new=$3
  {
    diff --text --unified=0 -- <(print_redacted_file "${path}" "${old}") <(print_redacted_file "${path}" "${new}") \
      || true
  } | awk 'NR > 2 && /^[-+]/ { gsub(/[^[:print:]]/, "?"); print "         " substr($0, 1, 1) " " substr($0, 2) }'
}
