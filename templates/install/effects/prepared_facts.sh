# shellcheck shell=bash
# The checksums that `prepare` hands to the restore, so that it need not read large binaries during the downtime.
#
# A checksum applies only while its binary has the same change time, which every write advances. The
# list is in /run, so it does not outlast a power cut, which can damage a file without changing that time.

readonly PREPARED_FACTS_FILE=/run/bundlegen-prepared

# Prints the identity and the change time of each installed binary, separated by a vertical bar.
list_binary_states() {
  stat --format "${BINARY_IDENTITY_FORMAT}|%z" -- "${BINARY_DIR}"/* 2> /dev/null || true
}

# Saves the facts. A failure only makes the restore slower.
save_prepared_facts() {
  require_effect unpack
  is_live_system || return 0
  list_prepared_checksums 2> /dev/null > "${PREPARED_FACTS_FILE}" || true
}

# Prints the checksums that this run has computed, each with the state of its binary.
list_prepared_checksums() {
  local state
  has_managed_binaries || return 0
  while read -r state; do
    printf '%s|%s\n' "${BINARY_CHECKSUMS[${state%|*}]-}" "${state}"
  done < <(list_binary_states)
}

# Loads the saved facts that still apply.
# Globals: adds to BINARY_CHECKSUMS.
load_prepared_facts() {
  local saved state
  if [[ ! -f ${PREPARED_FACTS_FILE} || ! -O ${PREPARED_FACTS_FILE} ]] || ! is_live_system; then
    return 0
  fi
  read_text "${PREPARED_FACTS_FILE}" saved
  while read -r state; do
    if [[ ${saved} =~ ([0-9a-f]{64})"|${state}" ]]; then
      BINARY_CHECKSUMS[${state%|*}]=${BASH_REMATCH[1]}
    fi
  done < <(list_binary_states)
}
