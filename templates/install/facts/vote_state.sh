# shellcheck shell=bash
# The state of a member that has no vote yet (see facts/vote.sh). The installer and bundlegen-guard share this code.

readonly PEER_CERTIFICATE=/etc/kubernetes/pki/etcd/peer.crt

# The first line of that file while the member has no vote.
readonly VOTELESS_HEADER='# This member has no vote yet. bundlegen removes the next two blocks when it may vote.'

readonly VOTE_UNIT=bundlegen-vote.service
# The statuses 2 and 127 mean that a rollback has replaced or deleted the installer.
readonly VOTE_SERVICE_OPTIONS=(--quiet --no-block --collect "--unit=${VOTE_UNIT}" --property=Restart=on-failure
  --property=RestartSec=1 --property=StartLimitIntervalSec=0 '--property=RestartPreventExitStatus=2 127'
  '--description=Wait until the new etcd member may vote')

# Tests whether the member on this host is kept from voting.
is_vote_withheld() {
  local first_line=''
  read -r first_line 2> /dev/null < "${ROOT-}${PEER_CERTIFICATE}" || true
  [[ ${first_line} == "${VOTELESS_HEADER}" ]]
}
