# shellcheck shell=bash
# File systems that /etc/fstab lists but that are not mounted. The installers and bundlegen-guard share this code.

MISSING_MOUNT='' # the mount point that has_missing_mount found

# Tests whether /etc/fstab lists a file system at or above a path that is not mounted.
# Arguments: absolute path.
# Globals: sets MISSING_MOUNT.
has_missing_mount() {
  local path=$1
  MISSING_MOUNT=$(list_missing_mounts "${path}")
  MISSING_MOUNT=${MISSING_MOUNT%%$'\n'*}
  [[ -n ${MISSING_MOUNT} ]]
}

# Prints the mount points in /etc/fstab that are not mounted and lie at or above any of the paths, one per line.
# Arguments: absolute paths, which may lead through symbolic links.
list_missing_mounts() {
  local device mount_point listing=$'\n'
  local -a unmounted=()
  [[ -f /etc/fstab && -r /etc/fstab ]] || return 0
  while read -r device mount_point _ || [[ -n ${device} ]]; do
    if [[ ${device} != '#'* && ${mount_point} == /?* ]] && ! is_mounted "${mount_point%/}"; then
      unmounted+=("${mount_point%/}")
    fi
  done < /etc/fstab
  ((${#unmounted[@]} > 0)) || return 0
  listing+=$(printf '%s\n' "$@" && readlink -m -- "$@")$'\n'
  for mount_point in "${unmounted[@]}"; do
    # The kernel lists a mount under its real path.
    if [[ ${listing} == *$'\n'"${mount_point}"[/$'\n']* ]] && ! is_mounted "$(readlink -m -- "${mount_point}")"; then
      printf '%s\n' "${mount_point}"
    fi
  done
}

# Tests whether a file system is mounted at exactly this path.
# Arguments: absolute path without a trailing slash.
is_mounted() {
  local path=$1 mount_point
  while read -r _ _ _ _ mount_point _; do
    if [[ ${mount_point} == "${path}" ]]; then
      return 0
    fi
  done < /proc/self/mountinfo
  return 1
}
