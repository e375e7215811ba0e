# shellcheck shell=bash
# The changes that end a new member's wait for its vote. They are not journaled, because a vote cannot be taken back.

# Lets the member vote, by removing the proxy certificate from peer.crt. Exits on failure.
grant_vote() {
  require_effect vote
  local staged_file=${PEER_CERTIFICATE%/*}/.peer.crt.bundlegen
  is_vote_withheld || return 0
  if ! cp --archive --remove-destination -- "${PEER_CERTIFICATE}" "${staged_file}" \
    || ! print_voting_certificate > "${staged_file}" || ! flush_paths "${staged_file}" \
    || ! mv -fT -- "${staged_file}" "${PEER_CERTIFICATE}" || ! flush_paths "${PEER_CERTIFICATE%/*}"; then
    fail "cannot write ${PEER_CERTIFICATE}" "Free up disk space, or make the file writable."
  fi
}

# Records in the member's data that it must never vote, because the witness may be silent later.
# Arguments: the reason.
forbid_vote() {
  require_effect vote
  local reason=$1 file=${CONF[DATA_DIR]}/member/${FORBIDDEN_VOTE_MARKER}
  printf '%s' "${reason}" > "${file}"
  flush_paths "${file}" "${file%/*}"
}

# Starts the service that runs the verb `vote`, unless it is running. After a boot, bundlegen-guard does that.
start_vote_service() {
  require_effect vote
  if ! systemd-run "${VOTE_SERVICE_OPTIONS[@]}" /bin/bash -p "${HOST_STATE_DIR}/bundle/install.sh" vote 2> /dev/null \
    9>&- && ! is_vote_service_running; then
    fail "cannot start ${VOTE_UNIT}, without which this member would never vote" \
      "Check the log of systemd: ${SUDO}journalctl -n 50"
  fi
}
