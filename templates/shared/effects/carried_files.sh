# shellcheck shell=bash
# The files that the operator carries to the workstation. Their directory may be on a USB drive or belong to any user.

# Gives a path to the owner of its directory, so that a user who ran sudo can read and delete it. Errors are ignored,
# because some file systems have no owners.
# Arguments: the path, which must contain a slash.
give_to_directory_owner() {
  require_effect drive report
  local path=$1
  chown --no-dereference --reference="${path%/*}/." -- "${path}" 2> /dev/null || true
}

# Atomically writes a file that everyone may read, and flushes it.
# Arguments: the file, which must contain a slash; its content.
# Returns: 1 on failure.
write_carried_file() {
  require_effect drive
  local file=$1 content=$2 staged_file=${1%/*}/.bundlegen-${CONF[HOST]:0:64}.$$
  if ! (
    # noclobber does not write through a symbolic link that another user has planted.
    set -o noclobber
    umask 022
    rm -f -- "${staged_file}" \
      && printf '%s' "${content}" > "${staged_file}" \
      && give_to_directory_owner "${staged_file}" \
      && flush_paths "${staged_file}" \
      && mv -fT -- "${staged_file}" "${file}"
  ) 2> /dev/null; then
    rm -f -- "${staged_file}" 2> /dev/null || true
    return 1
  fi
  # Not every file system can flush a directory.
  flush_paths "${file%/*}/" 2> /dev/null || true
}

# Changes into the directory `receipts` next to the bundle, after creating it if necessary. Call it in a subshell.
# Returns: 1 on failure, or if that path is a symbolic link.
enter_carried_receipts_dir() {
  require_effect drive
  local parent
  # After a drive has been unmounted, its mount point is a directory of this host.
  [[ -f ${BUNDLE_FILE} ]] || return 1
  cd -P -- "${BUNDLE_FILE%/*}/" || return 1
  parent=${PWD%/}
  if (umask 022 && mkdir receipts); then
    give_to_directory_owner ./receipts
    flush_paths . || true
  fi
  cd -P receipts && [[ ${PWD} == "${parent}/receipts" ]]
}
