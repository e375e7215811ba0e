# shellcheck shell=bash
# The file systems that the configuration on disk mounts at the next boot.

# Prints the entries of /etc/fstab and of the administrator's mount units, without swap.
# Outputs: one "FILE DEVICE MOUNT_POINT OPTIONS" line for each. Spaces in a field are escaped, as in /etc/fstab.
list_configured_mounts() {
  local unit key value device mount_point options
  if [[ -f /etc/fstab ]]; then
    while read -r device mount_point _ options _ || [[ -n ${device} ]]; do
      if [[ ${device} != '#'* && ${mount_point} == /* ]]; then
        printf '/etc/fstab %s %s %s\n' "${device}" "${mount_point}" "${options:-defaults}"
      fi
    done < /etc/fstab
  fi
  for unit in /etc/systemd/system/*.mount; do
    [[ -f ${unit} ]] || continue
    device='' mount_point='' options=''
    while IFS='=' read -r key value || [[ -n ${key} ]]; do
      case ${key} in
        What) device=${value// /\\040} ;;
        Where) mount_point=${value// /\\040} ;;
        Options) options=${value// /} ;;
        *) ;;
      esac
    done < "${unit}"
    # A unit may not be enabled, so only those that are in use count.
    if [[ -n ${device} && -n ${mount_point} ]] && is_mounted "${mount_point}"; then
      printf '%s %s %s nofail,%s\n' "${unit}" "${device}" "${mount_point}" "${options}"
    fi
  done
}

# Tests whether a list of mount options has a restriction in effect. Later options override earlier ones (mount(8)).
# Arguments: the comma-separated options; `ro`, `noexec` or `noauto`.
has_mount_restriction() {
  local restriction=$2 option is_set=no
  local -a options
  IFS=, read -r -a options <<< "$1"
  for option in "${options[@]}"; do
    case ${restriction}:${option} in
      ro:ro | noexec:noexec | noexec:user | noexec:users | noauto:noauto) is_set=yes ;;
      ro:rw | noexec:exec | noauto:auto) is_set=no ;;
      *) ;;
    esac
  done
  # systemd mounts such an entry when it is first used, whatever the order of the options.
  [[ ${is_set} == yes && ${restriction}:,$1, != noauto:*,x-systemd.automount,* ]]
}

# Tests whether the device of a mount entry is known not to exist.
# Arguments: the device, as a path or as a tag such as UUID=...; its mount point.
is_mount_device_missing() {
  local device=${1//\"/} mount_point=$2 tag
  if [[ ${device} =~ ^(UUID|LABEL|PARTUUID|PARTLABEL)=([A-Za-z0-9._-]+)$ ]]; then
    tag=${BASH_REMATCH[1],,}
    device=/dev/disk/by-${tag}/${BASH_REMATCH[2]}
  fi
  # The boot loader names the root device.
  [[ ${mount_point} != / && ${device} == /dev/* && ${device} != *\\* && ! -e ${device} ]] || return 1
  # Without udev, as in a container, even the device of a mounted file system has no such name.
  [[ -d /dev/disk ]] || ! is_mounted "${mount_point}"
}
