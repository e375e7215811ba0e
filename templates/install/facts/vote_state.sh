# shellcheck shell=bash
# The state of a member that has no vote yet (see facts/vote.sh). The installer and bundlegen-guard share this code.

readonly PEER_CERTIFICATE=/etc/kubernetes/pki/etcd/peer.crt

# These lines enclose what a member without a vote has in that file before its own certificate.
readonly VOTELESS_HEADER='# This member has no vote yet. bundlegen removes the next two blocks when it may vote.'
readonly VOTELESS_FOOTER='# The certificate of the member follows.'

readonly VOTE_UNIT=bundlegen-vote.service
readonly VOTE_SERVICE_OPTIONS=(--quiet --no-block --collect "--unit=${VOTE_UNIT}" --property=Restart=on-failure
  --property=RestartSec=1 --property=StartLimitIntervalSec=0 '--description=Wait until the new etcd member may vote')

# Tests whether the member on this host is kept from voting.
is_vote_withheld() {
  local first_line=''
  read -r first_line 2> /dev/null < "${ROOT-}${PEER_CERTIFICATE}" || true
  [[ ${first_line} == "${VOTELESS_HEADER}" ]]
}
