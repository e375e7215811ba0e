# shellcheck shell=bash
# Generation and storage of this host's private keys.
#
# facts/host_keys.sh describes the key directory. A key is on disk under its final name before its public half appears
# in any file, so an interrupted run can lose only keys that the workstation has never seen.

KEY_ERROR='' # why a key could not be generated, saved or used

# Generates a private key with the algorithm in bundle.conf, and adds it to the key directory.
# Arguments: the variable that receives the key ID.
# Globals: sets KEY_ERROR.
# Returns: 1 on failure.
generate_host_key() {
  require_effect keys
  local _result=$1 _size=${CONF[HOST_KEYS]##*[-P]}
  if [[ ${CONF[HOST_KEYS]} == RSA-* ]]; then
    add_host_key "${_result}" openssl genpkey -algorithm RSA -pkeyopt "rsa_keygen_bits:${_size}"
  else
    # Go, and therefore etcd, rejects a key that spells out the parameters of its curve.
    add_host_key "${_result}" \
      openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:P-${_size}" -pkeyopt ec_param_enc:named_curve
  fi
}

# Copies a private key into the key directory, unless it is already saved.
# Arguments: file, including any --root prefix.
# Globals: sets KEY_ERROR.
# Returns: 1 on failure.
save_host_key() {
  require_effect keys
  local file=$1
  is_saved_host_key "${file}" || add_host_key _ cat -- "${file}"
}

# Writes the private key that a command prints to a file that only root can read, and flushes it to disk.
# Arguments: the file; the command and its arguments.
# Returns: 1 on failure.
stage_host_key() {
  require_effect keys
  local file=$1 dir=${1%/*}
  shift
  mkdir -p -- "${dir}" || return 1
  # A default ACL on a parent directory overrides the umask, so the modes are set explicitly.
  chmod 0700 -- "${HOST_STATE_DIR}" "${dir}" || return 1
  "$@" > "${file}" || return 1
  chmod 0600 -- "${file}" || return 1
  flush_paths "${file}"
}

# Renames a staged key to its final name, unless that key exists already, and flushes the directories above it.
# Arguments: the staged file; the final file.
# Returns: 1 on failure.
commit_host_key() {
  require_effect keys
  local staged_file=$1 file=$2
  if [[ ! -e ${file} ]]; then
    mv -T -- "${staged_file}" "${file}" || return 1
  fi
  flush_paths "${file%/*}" "${HOST_STATE_DIR}" "${HOST_STATE_DIR%/*}" "${HOST_STATE_DIR%/*/*}"
}

# Adds the private key that a command prints to the key directory. Never replaces a file. Requires the host lock.
# Arguments: the variable that receives the key ID; the command and its arguments.
# Globals: sets KEY_ERROR.
# Returns: 1 on failure.
add_host_key() {
  require_effect keys
  local _result=$1 _dir=${HOST_STATE_DIR}/keys _staged_file=${HOST_STATE_DIR}/keys/.new _key_id _errors=''
  shift
  if _errors=$(stage_host_key "${_staged_file}" "$@" 2>&1) \
    && _key_id=$(print_key_id -in "${_staged_file}") \
    && commit_host_key "${_staged_file}" "${_dir}/${_key_id}.key"; then
    rm -f -- "${_staged_file}"
    printf -v "${_result}" '%s' "${_key_id}"
    return 0
  fi
  rm -f -- "${_staged_file}" 2> /dev/null || true
  # openssl prints its progress as lines of dots, plus signs and asterisks.
  _errors=$(grep -m 1 '[A-Za-z]' <<< "${_errors}") || _errors='the write failed'
  KEY_ERROR="cannot create a private key in ${_dir}: ${_errors}"
  return 1
}
