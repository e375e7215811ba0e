# shellcheck shell=bash
# Protection of a member's CA. write_files calls it before it replaces the CA file.

# Refuses to replace the CA of an initialized member, except in a CA rotation or an operation that re-creates members.
# Arguments: the file that contains the new CA certificate.
# Returns: 1, after printing an error, if the CA would change.
require_unchanged_ca() {
  local new_ca_file=$1
  if [[ ${CONF[CA_ROUND]} == @(2|now|renewal) || ${CONF[OPERATION]} == @(add|replace|restore) ]]; then
    return 0
  fi
  # check_ca has established that the member has missed a rotation.
  if [[ ${IS_REVIVING} == yes ]]; then
    return 0
  fi
  if has_wal && is_managed_file "${CA_FILE}" && ! is_same_ca "${ROOT}${CA_FILE}" "${new_ca_file}"; then
    log_refused_effect "replace the CA in ${CA_FILE} outside of a CA rotation"
    return 1
  fi
}
