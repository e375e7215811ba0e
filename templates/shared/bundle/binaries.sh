# shellcheck shell=bash
# The binaries that a bundle provides to a host without kubelet and containerd.
#
# MANIFEST and ITEMS always list them, whether or not the bundle embeds them.

readonly BINARY_DIR=/opt/bundlegen/bin
readonly CONTAINERD_UNIT=/etc/systemd/system/containerd.service
readonly CONTAINERD_CONFIG=/etc/bundlegen/containerd.toml
readonly KUBELET_UNIT=/etc/systemd/system/kubelet.service

# The directories that containerd and kubelet fill. They are the only ones that a rollback deletes with their contents.
# load_binary_settings adds containerd's root directory.
RUNTIME_STATE_DIRS=(/run/containerd /var/lib/kubelet /var/log/containers /var/log/pods)

OUTDATED_BINARIES=()     # the result of find_outdated_binaries
UNPACKED_BINARIES_DIR='' # this run's temporary directory for them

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

# Puts the installed binaries on the PATH.
# Globals: sets PATH; adds to RUNTIME_STATE_DIRS.
load_binary_settings() {
  has_managed_binaries || return 0
  RUNTIME_STATE_DIRS+=("${CONF[CONTAINERD_ROOT]}")
  if is_live_system; then
    require_root_owned_binary_dir
    PATH=${BINARY_DIR}:${PATH}
  fi
}

# Exits if another user owns the directory of the binaries, because root would run any command that is planted there.
require_root_owned_binary_dir() {
  local dir
  ((EUID == 0)) || return 0
  for dir in "${BINARY_DIR%/*}" "${BINARY_DIR}"; do
    if [[ -e ${dir} && ! -O ${dir} ]]; then
      refuse "${dir} does not belong to root" \
        "Find out who created or changed it. If you trust its contents, run: ${SUDO}chown -R root: ${dir}"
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

# Prints how to get the correct versions of the binaries back onto this host.
print_binary_repair_hint() {
  printf 'To restore them, run the bundle from change %s again: %s -- --ignore edits\n' \
    "${CONF[CHANGE]}" "$(print_bundle_command)"
  printf 'If it does not embed them, it names the files that do.'
}
