# shellcheck shell=bash
# The binaries that a bundle provides to a host without kubelet and containerd.
#
# MANIFEST always lists them, but only bundles that may have to install them carry them. They are then stored like image
# archives, compressed and one after another, and binaries/PIECES is their index.

readonly BINARY_DIR=/opt/bundlegen/bin
readonly CONTAINERD_UNIT=/etc/systemd/system/containerd.service
readonly CONTAINERD_CONFIG=/etc/bundlegen/containerd.toml
readonly KUBELET_UNIT=/etc/systemd/system/kubelet.service

# The position, compressed size and unpacked size of each carried binary, by destination.
declare -A BINARY_OFFSET=() BINARY_PIECE_SIZE=() BINARY_SIZE=()

# The directories that containerd and kubelet fill. They are the only ones that a rollback deletes with their contents.
# load_binary_index adds containerd's root directory.
RUNTIME_STATE_DIRS=(/run/containerd /var/lib/kubelet /var/log/containers /var/log/pods)

OUTDATED_BINARIES=() # the result of find_outdated_binaries

# Tests whether bundlegen provides kubelet and containerd on this host, whether or not this bundle carries them.
has_managed_binaries() {
  [[ -n ${ENTRY_INDEX["${BINARY_DIR}/containerd"]+x} ]]
}

# Tests whether a path is the destination of a binary.
# Arguments: absolute path, without the --root prefix.
is_binary_path() {
  local path=$1
  [[ ${path} == "${BINARY_DIR}"/* ]]
}

# Puts the installed binaries on the PATH, and loads the index of the carried ones if the payload has it.
# Globals: sets PATH; fills BINARY_OFFSET, BINARY_PIECE_SIZE and BINARY_SIZE.
load_binary_index() {
  local line path pattern='^([a-z0-9-]+) (0|[1-9][0-9]{0,14}) ([1-9][0-9]{0,14}) [0-9a-f]{64} ([1-9][0-9]{0,14})$'
  has_managed_binaries || return 0
  RUNTIME_STATE_DIRS+=("${CONF[CONTAINERD_ROOT]}")
  if is_live_system; then
    require_root_owned_binary_dir
    PATH=${BINARY_DIR}:${PATH}
  fi
  [[ -f ${PAYLOAD_DIR}/binaries/PIECES ]] || return 0
  while IFS= read -r line || [[ -n ${line} ]]; do
    [[ ${line} =~ ${pattern} ]] || die_damaged_bundle "binaries/PIECES contains a malformed line"
    path=${BINARY_DIR}/${BASH_REMATCH[1]}
    BINARY_OFFSET[${path}]=${BASH_REMATCH[2]}
    BINARY_PIECE_SIZE[${path}]=${BASH_REMATCH[3]}
    BINARY_SIZE[${path}]=${BASH_REMATCH[4]}
  done < "${PAYLOAD_DIR}/binaries/PIECES"
}

# Exits if another user owns the directory of the binaries, because root would run any command that is planted there.
require_root_owned_binary_dir() {
  local dir
  ((EUID == 0)) || return 0
  for dir in "${BINARY_DIR%/*}" "${BINARY_DIR}"; do
    if [[ -e ${dir} && ! -O ${dir} ]]; then
      refuse "${dir} does not belong to root" \
        "Find out who created or changed it. If you trust its contents, run: chown -R root: ${dir}"
    fi
  done
}

# Finds the binaries that are missing on the host, are not executable, or differ from MANIFEST.
# Globals: sets OUTDATED_BINARIES; replaces the contents of FILE_ATTRIBUTES.
find_outdated_binaries() {
  local path checksum
  local -a paths=()
  OUTDATED_BINARIES=()
  for path in "${ENTRY_PATH[@]}"; do
    if is_binary_path "${path}"; then
      paths+=("${path}")
    fi
  done
  cache_file_attributes "${paths[@]/#/"${ROOT}"}"
  for path in "${paths[@]}"; do
    get_file_attribute "${ROOT}${path}" sha256 checksum
    if [[ ${checksum} != "${ENTRY_SHA[${ENTRY_INDEX[${path}]}]}" ]] || { is_live_system && [[ ! -x ${path} ]]; }; then
      OUTDATED_BINARIES+=("${path}")
    fi
  done
}

# Tests whether read_binary can read the binary with the given destination.
is_binary_carried() {
  local path=$1
  [[ -n ${BINARY_OFFSET[${path}]-} && (-f ${PAYLOAD_DIR}/files${path} || -f ${BUNDLE_FILE}) ]]
}

# Writes the content of a carried binary to standard output. The caller must verify it.
# Arguments: the binary's destination.
read_binary() {
  local path=$1 base_offset offset
  if [[ -f ${PAYLOAD_DIR}/files${path} ]]; then
    cat -- "${PAYLOAD_DIR}/files${path}"
  else
    parse_number base_offset "${BUNDLE_IMAGES_OFFSET}" || return 1
    parse_number offset "${BINARY_OFFSET[${path}]}" || return 1
    dd if="${BUNDLE_FILE}" bs=1M iflag=skip_bytes,count_bytes,fullblock status=none \
      skip="$((base_offset + offset))" count="${BINARY_PIECE_SIZE[${path}]}" | gzip -dc | tar -xOf -
  fi
}

# Gets the location of the bundle's version of a binary: the unpacked copy, or else the installed file.
# Arguments: the binary's destination, result variable.
get_binary_source() {
  local _path=$1 _result=$2
  if [[ -n ${UNPACKED_BINARIES_DIR} && -f ${UNPACKED_BINARIES_DIR}/${_path##*/} ]]; then
    printf -v "${_result}" '%s' "${UNPACKED_BINARIES_DIR}/${_path##*/}"
  else
    printf -v "${_result}" '%s' "${ROOT}${_path}"
  fi
}

# Prints how to get the correct versions of binaries back onto this host.
# Arguments: the binaries' destinations.
print_binary_repair_hint() {
  local path
  if [[ -n ${ENTRY_INDEX['binaries/PIECES']+x} ]]; then
    printf 'To restore them, run the bundle from change %s again: %s %s.run -- --ignore edits' \
      "${CONF[CHANGE]}" "${RUN}" "${CONF[HOST]}"
    return 0
  fi
  printf 'If this host skipped the change that replaced them, run the bundle from that change first.\n'
  printf 'Otherwise, copy them from %s on another host to the current directory, and run:' "${BINARY_DIR}"
  for path in "$@"; do
    printf '\necho "%s  %s" | sha256sum --check && install -D -m 0755 %s %s' \
      "${ENTRY_SHA[${ENTRY_INDEX[${path}]}]}" "${path##*/}" "${path##*/}" "${path}"
  done
}
