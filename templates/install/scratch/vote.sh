# shellcheck shell=bash
# The peer certificate of a member without a vote.
#
# etcd presents a proxy certificate (RFC 3820), which the member's own peer certificate has issued. Go accepts no such
# certificate, so no Raft message passes in either direction. The installers of the other hosts do accept it, and can
# read the member list. etcd loads the file at every handshake, so the member gets its vote without a restart.
#
# openssl takes the first block of the file, a TRUSTED CERTIFICATE, and so still finds the member's own certificate
# there. Go skips blocks of that type (crypto/tls, X509KeyPair).

# Prints the content of peer.crt for a member without a vote. Call create_private_dir first.
# Returns: 1 if openssl fails.
render_voteless_certificate() {
  local dir=${PRIVATE_TMP_DIR}/vote key=${PEER_CERTIFICATE%.crt}.key subject
  mkdir -p -- "${dir}" && : > "${dir}/index" || return 1
  printf '%s\n' '[ca]' 'default_ca = proxy' '[proxy]' "database = ${dir}/index" "serial = ${dir}/serial" \
    "new_certs_dir = ${dir}" 'default_md = sha256' 'policy = policy' 'x509_extensions = extensions' '[policy]' \
    '[extensions]' 'proxyCertInfo = critical,language:id-ppl-inheritAll' > "${dir}/config" || return 1
  subject=$(openssl x509 -noout -subject -nameopt compat -in "${PEER_CERTIFICATE}") || return 1
  openssl x509 -x509toreq -in "${PEER_CERTIFICATE}" -signkey "${key}" -out "${dir}/request" > /dev/null || return 1
  printf '%s\n' "${VOTELESS_HEADER}"
  openssl x509 -trustout -in "${PEER_CERTIFICATE}" || return 1
  # Before OpenSSL 3.4, only this command can backdate a certificate, which a host with a slower clock needs.
  openssl ca -batch -notext -preserveDN -create_serial -config "${dir}/config" -in "${dir}/request" \
    -cert "${PEER_CERTIFICATE}" -keyfile "${key}" -startdate 700101000000Z -enddate 99991231235959Z \
    -subj "/${subject#*/}/CN=$(print_voteless_name "${CONF[ADDRESS]}")" || return 1
  printf '%s\n' "${VOTELESS_FOOTER}"
  cat -- "${PEER_CERTIFICATE}"
}
