# shellcheck shell=bash
# The sealed snapshot in a change directory. bundlegen/snapshot/sealed_file.py describes its format.
#
# No signature covers that file, so it is untrusted until its decrypted content has the checksum in bundle.conf.

readonly SEALED_SNAPSHOT_NAME=snapshot.sealed
# The plain copies in the state directory: the one that ends with a run, and the one that `prepare` keeps.
readonly TEMPORARY_SNAPSHOT_NAME=unsealed.tmp PREPARED_SNAPSHOT_NAME=unsealed.db

SEALED_SNAPSHOT_FILE=''    # The file that find_sealed_snapshot found.
SEALED_SNAPSHOT_TRAILER='' # The checksum at the end of the plain snapshot.
SEALED_SNAPSHOT_SALT=''
SEALED_SNAPSHOT_SLOT='' # The secret of the file, encrypted for this host.

# Finds the sealed copy of this bundle's snapshot: the file that --snapshot names, or else one next to the bundle or in
# the working directory.
# Globals: sets the variables above. SEALED_SNAPSHOT_FILE is empty if there is none.
find_sealed_snapshot() {
  local file
  local -a files=("${SNAPSHOT_OPTION}")
  if [[ -z ${SNAPSHOT_OPTION} ]]; then
    files=(${BUNDLE_FILE:+"${BUNDLE_FILE%/*}/${SEALED_SNAPSHOT_NAME}"} "${CALLER_PWD%/}/${SEALED_SNAPSHOT_NAME}")
  fi
  SEALED_SNAPSHOT_FILE=''
  for file in "${files[@]}"; do
    if [[ -f ${file} && -r ${file} ]] && read_sealed_snapshot_header < "${file}"; then
      SEALED_SNAPSHOT_FILE=${file}
      return 0
    fi
  done
}

# Reads the header of a sealed snapshot from standard input, and no more.
# Globals: sets SEALED_SNAPSHOT_TRAILER, SEALED_SNAPSHOT_SALT and SEALED_SNAPSHOT_SLOT.
# Returns: 1 unless it is the header of this bundle's snapshot, and has a line for this host.
read_sealed_snapshot_header() {
  local line
  SEALED_SNAPSHOT_SLOT=''
  read -r -n 512 line && [[ ${line} == 'bundlegen sealed snapshot 1' ]] || return 1
  read -r -n 512 line && [[ ${line} =~ ^"${CONF[SNAPSHOT_SHA256]}"\ ([0-9a-f]{64})\ ([0-9a-f]{64})$ ]] || return 1
  SEALED_SNAPSHOT_TRAILER=${BASH_REMATCH[1]} SEALED_SNAPSHOT_SALT=${BASH_REMATCH[2]}
  for _ in "${MEMBERS[@]}" end; do
    read -r -n 512 line || return 1
    if [[ ${line} =~ ^"${CONF[HOST]}"\ ([A-Za-z0-9+/]{86}==)$ ]]; then
      SEALED_SNAPSHOT_SLOT=${BASH_REMATCH[1]}
    fi
  done
  [[ -z ${line} && -n ${SEALED_SNAPSHOT_SLOT} ]]
}

# Decrypts standard input to standard output.
# Arguments: the passphrase.
decrypt_snapshot_data() {
  local passphrase=$1
  # openssl warns that this derivation is too fast for a password that a person has chosen.
  openssl enc -d -aes-256-ctr -nosalt -md sha256 -bufsize 131072 -pass fd:3 3< <(printf '%s\n' "${passphrase}") \
  2> /dev/null
}

# Prints the secret of the sealed snapshot, which is 64 hexadecimal digits.
# Arguments: the passphrase in this host's unlock code.
# Returns: 1 if the passphrase is wrong.
print_snapshot_secret() {
  local passphrase=$1 secret
  secret=$(openssl enc -d -base64 -A <<< "${SEALED_SNAPSHOT_SLOT}" \
    | decrypt_snapshot_data "${passphrase}${SEALED_SNAPSHOT_SALT}" | tr -dc 0-9a-f) || return 1
  ((${#secret} == 64)) && printf '%s' "${secret}"
}

# Prints the plain content of the sealed snapshot.
# Arguments: its secret.
print_unsealed_snapshot() {
  local secret=$1
  { read_sealed_snapshot_header && decrypt_snapshot_data "${secret}"; } < "${SEALED_SNAPSHOT_FILE}"
}
