# shellcheck shell=bash
# The checksums of the binaries, which `prepare` hands to the restore so that it need not read them during the downtime.
#
# A checksum applies only while the file has the same change time, which every write advances. The list is in /run, so
# it does not outlast a power cut, which can damage a file without changing that time.

readonly PREPARED_CHECKSUMS_FILE=/run/bundlegen-prepared

# Prints the identity and the change time of each installed binary, separated by a vertical bar.
list_binary_states() {
  stat --format "${BINARY_IDENTITY_FORMAT}|%z" -- "${BINARY_DIR}"/* 2> /dev/null || true
}

# Saves the checksums that this run has computed. A failure only makes the restore slower.
save_prepared_checksums() {
  local state
  has_managed_binaries && is_live_system || return 0
  while read -r state; do
    printf '%s|%s\n' "${BINARY_CHECKSUMS[${state%|*}]-}" "${state}"
  done < <(list_binary_states) 2> /dev/null > "${PREPARED_CHECKSUMS_FILE}" || true
}

# Loads the saved checksums of the binaries that have not changed since.
# Globals: adds to BINARY_CHECKSUMS.
load_prepared_checksums() {
  local state saved
  [[ -f ${PREPARED_CHECKSUMS_FILE} && -O ${PREPARED_CHECKSUMS_FILE} ]] || return 0
  read_text "${PREPARED_CHECKSUMS_FILE}" saved
  while read -r state; do
    if [[ ${saved} =~ ([0-9a-f]{64})"|${state}" ]]; then
      BINARY_CHECKSUMS[${state%|*}]=${BASH_REMATCH[1]}
    fi
  done < <(list_binary_states)
}
