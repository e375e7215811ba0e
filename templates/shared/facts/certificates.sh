# shellcheck shell=bash
# The contents of certificates.

# Prints when a certificate expires, in seconds since the epoch, or nothing if it cannot be read.
# Arguments: the file.
print_certificate_expiry() {
  local file=$1 line expiry
  if line=$(openssl x509 -noout -enddate -in "${file}") && parse_openssl_time "${line#notAfter=}" expiry; then
    printf '%d' "${expiry}"
  fi
}
