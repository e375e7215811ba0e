# shellcheck shell=bash
# The file system scan that looks for private keys, unlock codes and bundles in a golden image.

readonly ALWAYS_SCANNED_DIRS=(/etc /root /home /opt /srv /var /usr/local /tmp)
# Every other top-level entry is scanned too, except these, which belong to packages or hold other file systems.
readonly SKIPPED_TOP_LEVEL_NAMES=(bin sbin lib lib32 lib64 libx32 usr proc sys dev run mnt media cdrom snap nix ostree
  sysroot lost+found)
# The layers of container images are public.
readonly SKIPPED_DIRS=(/var/lib/containerd /var/lib/containers /var/lib/docker)
# Files that contain keys or unlock codes are smaller than this.
readonly MAX_SCANNED_KIB=2048

# A PEM header followed by a line break or key data, which excludes programs that only mention the header. The line
# break may be escaped once or several times, as in JSON nested in JSON. "[ ]" keeps this script from matching itself.
readonly KEY_PATTERN='-----BEGIN ([A-Z0-9]+ )*PRIVATE[ ]KEY-----(\\+r)?(\\+n|[[:space:]]*([A-Za-z0-9+/=]{40}|$))'
# The same header in base64, as in a kubeconfig, for these key types: PKCS #8, EC, RSA, DSA, OPENSSH and ENCRYPTED.
readonly BASE64_KEY_PATTERN="LS0tLS1CRUdJTi(BQUklWQVRF|BFQyBQUklWQVRF|BSU0EgUFJJVkFURS|BEU0EgUFJJVkFURS|\
BPUEVOU1NIIFBSSVZBVE|BFTkNSWVBURUQgUFJJVkFURS)"
readonly UNLOCK_CODE_PATTERN='[0-9A-HJKMNP-TV-Z]{3}(-[0-9A-HJKMNP-TV-Z]{3}){8}'
readonly BUNDLE_LABEL_PATTERN='^label="etcd [^"]*, [^"]*: [^"]*"$'

SUSPECT_FILES=() # The files that appear to contain a private key, an unlock code or a bundle.
SCAN_OBSTACLE='' # Why the scan cannot run, or empty if it can.

# Prints the mount points of the block devices that are mounted below a directory, one per line.
# Other mounts, such as /proc or a network share, are not part of the image.
# Arguments:
#   The directory.
list_disk_mounts_below() {
  local directory=$1 device mount_point
  directory=$(readlink -f -- "${directory}") || return 0
  while read -r device mount_point _; do
    if [[ ${device} == /dev/* && ${mount_point} == "${directory%/}"/* ]]; then
      printf '%b\n' "${mount_point}"
    fi
  done < /proc/self/mounts
}

# Resolves the symlinks in a path as they would resolve inside the image.
# On some systems /home or /opt is an absolute symlink, which must not lead to the builder machine's own files.
# Arguments:
#   The path, relative to the image's root.
# Outputs:
#   The resolved path, starting with ROOT.
# Returns:
#   1 if the path does not resolve to an existing file in the image.
resolve_path_in_image() {
  local path=${ROOT}$1 real_root resolved_path
  [[ -e ${path} || -L ${path} ]] || return 1
  real_root=$(readlink -e -- "${ROOT}")
  resolved_path=$(readlink -m -- "${path}")
  if [[ ${resolved_path}/ == "${real_root%/}"/* ]]; then
    resolved_path=${ROOT}/${resolved_path#"${real_root%/}/"}
  else
    resolved_path=${ROOT}$(readlink -- "${path}")
  fi
  [[ -e ${resolved_path} && ! -L ${resolved_path} ]] || return 1
  printf '%s' "${resolved_path}"
}

# Returns 0 if a top-level entry of the image must be scanned in addition to ALWAYS_SCANNED_DIRS.
# Symlinks, SKIPPED_TOP_LEVEL_NAMES, network shares and in-memory file systems are not scanned.
# Arguments:
#   The entry's path, starting with ROOT.
is_additional_scan_root() {
  local path=$1 excluded real_path device mount_point is_on_disk=yes
  [[ -e ${path} && ! -L ${path} ]] || return 1
  for excluded in "${ALWAYS_SCANNED_DIRS[@]#/}" "${SKIPPED_TOP_LEVEL_NAMES[@]}"; do
    if [[ ${path##*/} == "${excluded}" ]]; then
      return 1
    fi
  done
  real_path=$(readlink -f -- "${path}") || return 1
  # If several file systems are mounted at the path, the last one is the visible one.
  while read -r device mount_point _; do
    printf -v mount_point '%b' "${mount_point}"
    if [[ ${mount_point} != "${real_path}" ]]; then
      continue
    fi
    if [[ ${device} == /dev/* ]]; then
      is_on_disk=yes
    else
      is_on_disk=no
    fi
  done < /proc/self/mounts
  [[ ${is_on_disk} == yes ]]
}

# Runs `find` on every part of the image that could contain secrets, except this bundle's own unpacked payload.
# Arguments:
#   The `find` expression, including its action.
find_in_image() {
  local path mount_point
  local -a scan_roots=() pruned=(-false)
  if [[ ${PAYLOAD_DIR##*/} == bundlegen-unpack.* ]]; then
    pruned+=(-o -path "${ROOT}${PAYLOAD_DIR}" -o -path "${PAYLOAD_DIR}")
  fi
  for path in "${ALWAYS_SCANNED_DIRS[@]}" "${ROOT}"/* "${ROOT}"/.[!.]*; do
    if [[ ${path} == "${ROOT}"/* ]]; then
      is_additional_scan_root "${path}" || continue
    else
      path=$(resolve_path_in_image "${path}") || continue
      [[ -d ${path} ]] || continue
    fi
    scan_roots+=("${path}")
    while IFS= read -r mount_point; do
      scan_roots+=("${mount_point}")
    done < <(list_disk_mounts_below "${path}")
  done
  for path in "${SKIPPED_DIRS[@]}" "${CONF[CONTAINERD_ROOT]}"; do
    pruned+=(-o -path "${ROOT}${path}" -o -path "${path}")
  done
  if ((${#scan_roots[@]} > 0)); then
    find "${scan_roots[@]}" -xdev '(' "${pruned[@]}" ')' -prune -o "$@" 2> /dev/null
  fi
}

# Returns 0 if the tools of the scan find a file that is known to exist. Their silence would otherwise prove nothing.
can_scan_files() {
  local file=${PAYLOAD_DIR}/bundle.conf found=''
  IFS= read -r -d '' found < <(
    exec 2> /dev/null
    find "${file}" -xdev -type f -size "-${MAX_SCANNED_KIB}k" -print0 | xargs -0 grep -lsZE -e '^KIND=' -- /dev/null
  ) || true
  [[ ${found} == "${file}" ]]
}

# Searches the image for all patterns in a single pass, so that the checks only need to read the matching files.
# Globals:
#   Sets SUSPECT_FILES, or SCAN_OBSTACLE if the scan cannot run.
find_suspect_files() {
  if ! can_scan_files; then
    SCAN_OBSTACLE="find, xargs or grep is missing or does not work"
    return 0
  fi
  # The exit status of grep and xargs is ignored because it only indicates whether anything matched.
  mapfile -d '' -t SUSPECT_FILES < <(
    find_in_image -type f -size "-${MAX_SCANNED_KIB}k" -print0 \
      | xargs -0 grep -lsZE -e "${KEY_PATTERN}" -e "${BASE64_KEY_PATTERN}" -e "${UNLOCK_CODE_PATTERN}" \
        -e "${BUNDLE_LABEL_PATTERN}" -- /dev/null || true
  )
}

# Prints the label ("etcd CLUSTER, CHANGE: HOST") from the first 100 lines of a bundle, without running the bundle.
# Arguments:
#   The file.
# Returns:
#   1 if the file is not a bundle.
read_bundle_label() {
  local file=$1 line line_count=0
  # `head` limits the input, because the file could be huge and contain no line break.
  while IFS= read -r line && ((line_count < 100)); do
    line_count=$((line_count + 1))
    if [[ ${line} == 'label="etcd '*': '*'"' ]]; then
      line=${line#*\"}
      printf '%s' "${line%\"}"
      return 0
    fi
  done < <(head -c 65536 -- "${file}" 2> /dev/null || true)
  return 1
}
