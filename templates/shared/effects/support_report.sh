# shellcheck shell=bash
# Writing of the support report.

# Writes a file that only root and the owner of its directory can read. It replaces no file other than an earlier
# report.
# Arguments: the file; its text, without the last newline.
# Returns: 1 if the file was not written.
write_support_report() {
  require_effect report
  local file=$1 text=$2 staged_file=${1%/*}/.bundlegen-report.${BASHPID}
  # noclobber does not write through a symbolic link that another user has planted.
  if (set -o noclobber && printf '%s\n' "${text}" > "${staged_file}") 2> /dev/null \
    && give_to_directory_owner "${staged_file}" \
    && flush_paths "${staged_file}" \
    && can_write_support_report "${file}" \
    && mv -fT -- "${staged_file}" "${file}"; then
    flush_paths "${file%/*}/" 2> /dev/null || true
    return 0
  fi
  rm -f -- "${staged_file}" 2> /dev/null
  return 1
}

# Runs this installer's health check on the installed bundle, which may be of an earlier release. That updates the
# member record.
run_installed_health_check() {
  require_effect report
  BUNDLEGEN_SCRIPT=report /bin/bash -p "${PAYLOAD_DIR}/install.sh" health --json 2>&1 < /dev/null 9>&-
}
