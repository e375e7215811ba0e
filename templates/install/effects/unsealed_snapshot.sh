# shellcheck shell=bash
# The plain copy of a sealed snapshot. It is in the state directory, which only root can read.

SNAPSHOT_GUARD_FD='' # The pipe to the process that deletes the temporary copy if this run is killed.

# Decrypts the sealed snapshot into a file that ends with this run.
# Arguments: the secret of the sealed snapshot; result variable for the SHA-256 of the copy.
# Returns: 1 if the snapshot cannot be read or written.
write_unsealed_snapshot() {
  require_effect unseal
  local _secret=$1 _result=$2 _file=${HOST_STATE_DIR}/${TEMPORARY_SNAPSHOT_NAME} _checksum
  if [[ -z ${SNAPSHOT_GUARD_FD} ]]; then
    at_exit remove_temporary_snapshot
    # A session of its own lets the guard outlive a signal to this run's process group.
    # shellcheck disable=SC2016 # The inner shell expands its argument.
    exec {SNAPSHOT_GUARD_FD}> >(exec setsid bash -c 'read -r _ || rm -f -- "$1"' guard "${_file}" &> /dev/null)
  fi
  mkdir -p -- "${HOST_STATE_DIR}" || return 1
  _checksum=$(print_unsealed_snapshot "${_secret}" | tee -- "${_file}" | print_stream_checksum) || return 1
  printf -v "${_result}" '%s' "${_checksum}"
}

# Keeps the copy that this run has made, if any, for the restore.
keep_unsealed_snapshot() {
  require_effect unseal
  local file=${HOST_STATE_DIR}/${TEMPORARY_SNAPSHOT_NAME}
  if [[ -f ${file} ]]; then
    # Otherwise, the kernel would still be writing it during the downtime.
    flush_paths "${file}"
    mv -fT -- "${file}" "${HOST_STATE_DIR}/${PREPARED_SNAPSHOT_NAME}"
  fi
}

# Deletes the temporary copy of this run, or one that a power cut has left. Take the lock first.
# Globals: clears SNAPSHOT_GUARD_FD.
remove_temporary_snapshot() {
  require_effect leftovers
  remove_unsealed_snapshot "${TEMPORARY_SNAPSHOT_NAME}"
  if [[ -n ${SNAPSHOT_GUARD_FD} ]]; then
    { printf '\n' >&"${SNAPSHOT_GUARD_FD}"; } 2> /dev/null || true
    exec {SNAPSHOT_GUARD_FD}>&-
    SNAPSHOT_GUARD_FD=''
  fi
}

# Deletes a plain copy, and the state directory if it was created only for that.
# Arguments: the name of the copy.
remove_unsealed_snapshot() {
  require_effect leftovers
  local file=${HOST_STATE_DIR}/$1
  if [[ -f ${file} ]]; then
    rm -f -- "${file}"
    rmdir -- "${HOST_STATE_DIR}" "${HOST_STATE_DIR%/*}" 2> /dev/null || true
  fi
}
