# shellcheck shell=bash
# The configuration that the next boot reads. Nothing in /run counts, because a reboot discards it.

readonly BOOT_CONFIG_ROOTS=(/etc /usr/local/lib /usr/lib /lib) # in order of precedence

# Prints the files that systemd reads from a configuration directory, in the order in which it applies them. A file
# hides those of the same name under later roots, even if it is empty or a link to /dev/null (sysctl.d(5)).
# Arguments: the directory below BOOT_CONFIG_ROOTS; the suffix of its files.
list_boot_config_files() {
  local directory=$1 suffix=$2 root file
  local -A files_by_name=()
  for root in "${BOOT_CONFIG_ROOTS[@]}"; do
    for file in "${root}/${directory}"/*"${suffix}"; do
      if [[ -e ${file} && -z ${files_by_name[${file##*/}]-} ]]; then
        files_by_name[${file##*/}]=${file}
      fi
    done
  done
  for file in "${!files_by_name[@]}"; do
    printf '%s\t%s\n' "${file}" "${files_by_name[${file}]}"
  done | sort | sed -E 's/^[^\t]*\t//'
}

# Tests whether a unit is masked.
is_masked_at_boot() {
  local file=/etc/systemd/system/$1
  [[ -e ${file} && ! -s ${file} ]]
}

# Prints the links that make systemd start units at boot, one per line. Masked units are left out.
# Arguments: the suffix of the units' names, such as `.swap`, or a whole name.
list_boot_links() {
  local suffix=$1 root link wanting_unit
  for root in "${BOOT_CONFIG_ROOTS[@]}"; do
    for link in "${root}"/systemd/system/*.{wants,requires}/*"${suffix}"; do
      wanting_unit=${link%.*/*}
      if [[ -f ${link} ]] && ! is_masked_at_boot "${link##*/}" && ! is_masked_at_boot "${wanting_unit##*/}"; then
        printf '%s\n' "${link}"
      fi
    done
  done
}

# Prints the file that activates swap at boot.
# Returns: 1 if there is none.
find_swap_at_boot() {
  local file unit device type options
  local -a files
  # A mask on this target overrides everything that a generator adds to it.
  if ! is_masked_at_boot swap.target; then
    while read -r device _ type options _ || [[ -n ${device} ]]; do
      if [[ ${device} != '#'* && ${type} == swap && ,${options}, != *,noauto,* ]] && ! is_swap_masked "${device}"; then
        printf /etc/fstab
        return 0
      fi
    done < <(cat /etc/fstab 2> /dev/null || true)
    # The first of these files hides the others (zram-generator.conf(5)).
    for file in "${BOOT_CONFIG_ROOTS[@]/%//systemd/zram-generator.conf}" /dev/null; do
      [[ ! -e ${file} ]] || break
    done
    mapfile -t files < <(list_boot_config_files systemd/zram-generator.conf.d .conf)
    for file in "${file}" "${files[@]}"; do
      if grep -q -s '^\[zram' -- "${file}" && ! grep -q -E '^(mount-point|fs-type) *= *[^ s]' -- "${file}" \
        && ! is_swap_masked /dev/zram0 && ! is_masked_at_boot systemd-zram-setup@zram0.service; then
        printf '%s' "${file}"
        return 0
      fi
    done
    # systemd-gpt-auto-generator(8) finds the swap partitions of the root disk again at every boot.
    for file in /run/systemd/generator.late/swap.target.wants/*.swap; do
      if [[ -f ${file} ]] && ! is_masked_at_boot "${file##*/}"; then
        printf '%s' "${file}"
        return 0
      fi
    done
  fi
  for unit in .swap {zramswap,zram-config,dphys-swapfile,systemd-swap}.service; do
    file=$(list_boot_links "${unit}")
    if [[ -n ${file} ]]; then
      printf '%s' "${file%%$'\n'*}"
      return 0
    fi
  done
  return 1
}

# Tests whether the unit that systemd generates for a swap area is masked.
# Arguments: its path, or a tag such as UUID=...
is_swap_masked() {
  local device=${1//\"/} file name tag
  if [[ ${device} == @(UUID|LABEL|PARTUUID|PARTLABEL)=* ]]; then
    tag=${device%%=*}
    device=/dev/disk/by-${tag,,}/${device#*=}
  fi
  for file in /etc/systemd/system/*.swap; do
    name=${file##*/}
    # This reverses systemd-escape --path.
    printf -v name '/%b' "${name//-//}"
    if [[ ${name} == "${device}.swap" ]] && is_masked_at_boot "${file##*/}"; then
      return 0
    fi
  done
  return 1
}

# Prints a script or a service that runs at boot and mentions swapon.
# Returns: 1 if there is none.
find_swapon_at_boot() {
  local file
  local -a links
  mapfile -t links < <(list_boot_links .service)
  capture_first_line file grep -l -E '^[^#;]*\<swapon\>' -- /etc/rc.local /etc/rc.d/rc.local "${links[@]}"
  [[ -n ${file} ]] && printf '%s' "${file}"
}

# Prints the value that sysctl.d gives a kernel parameter at boot, or nothing if it sets none.
# Arguments: the name of the parameter.
print_sysctl_at_boot() {
  local name=$1 setting
  local -a files
  mapfile -t files < <(list_boot_config_files sysctl.d .conf)
  setting=$(grep -h -s -E -e "^[[:blank:]]*-?${name//./[./]}[[:blank:]]*=" -- /dev/null "${files[@]}") || true
  setting=${setting##*=}
  printf '%s' "${setting//[[:space:]]/}"
}
