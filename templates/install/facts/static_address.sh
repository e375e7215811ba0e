# shellcheck shell=bash
# The network configuration from which the next boot assigns a static address.

# The names that editors and package managers give their copies, which NetworkManager and ifcfg scripts skip.
readonly BACKUP_FILE_PATTERN='(~|\.(bak|old|orig|rej|swp|save|tmp|rpm[a-z]+|dpkg-[a-z]+))$'

# Prints a file of ifupdown and those that it includes, one per line (interfaces(5)).
# Arguments: the file; optionally the files that include it.
list_interfaces_files() {
  local file=$1 keyword pattern included
  [[ -f ${file} && -r ${file} && " ${*:2} " != *" ${file} "* ]] || return 0
  printf '%s\n' "${file}"
  while read -r keyword pattern _ || [[ -n ${keyword} ]]; do
    [[ ${keyword} == source?(-directory) ]] || continue
    [[ ${pattern} == /* ]] || pattern=${file%/*}/${pattern}
    [[ ${keyword} == source ]] || pattern+='/+([a-zA-Z0-9_-])'
    while IFS= read -r included; do
      list_interfaces_files "${included}" "$@"
    done < <(
      shopt -s extglob
      compgen -G "${pattern}" || true
    )
  done < "${file}"
}

# Prints the files that assign an address at boot, as "UNIT FILE" lines. The unit is the one that reads the file.
# Arguments: the address.
list_address_files() {
  local address=${1//./\\.} file end="([/\"'[:space:]]|\$)"
  # netplan starts its own backend, and every address that it assigns has a prefix length.
  list_boot_config_files netplan .yaml | select_address_files - "^([^#]*[[\"' ,])?${address}/"
  list_interfaces_files /etc/network/interfaces \
    | select_address_files networking.service "^[^#]*\\<(address|addr(ess)? add)[[:blank:]]+${address}${end}"
  while IFS= read -r file; do
    printf '%s\n' "${file}"
    list_boot_config_files "systemd/network/${file##*/}.d" .conf
  done < <(list_boot_config_files systemd/network .network) \
    | select_address_files systemd-networkd.service "^[[:blank:]]*Address *=([^#]* )?${address}${end}"
  list_boot_config_files NetworkManager/system-connections '' \
    | select_address_files NetworkManager.service "^address(es)?[0-9]* *=([^#]*[ ;])?${address}[/,;]"
  printf '%s\n' /etc/sysconfig/network{,-scripts}/ifcfg-* \
    | select_address_files - "^[[:blank:]]*IP(V6)?ADDR[A-Za-z0-9_]*=([^#]*[\"' ])?${address}${end}"
}

# Prints those files on standard input that have a matching line, unless they are backups or do not apply at boot.
# Arguments: the word to print before each; the regular expression.
select_address_files() {
  local unit=$1 pattern=$2 file manual="^(autoconnect *= *false|ONBOOT=[\"']?no|STARTMODE=[\"']?(manual|off))"
  while IFS= read -r file; do
    if [[ -f ${file} && ! ${file} =~ ${BACKUP_FILE_PATTERN} ]] && grep -q -s -i -E -e "${pattern}" -- "${file}" \
      && ! grep -q -E -e "${manual}" -- "${file}"; then
      printf '%s %s\n' "${unit}" "${file}"
    fi
  done
}

# Tests whether a unit is installed, but does not start at boot.
is_disabled_at_boot() {
  local unit=$1 root
  for root in "${BOOT_CONFIG_ROOTS[@]}"; do
    if [[ -e ${root}/systemd/system/${unit} ]]; then
      [[ -z $(list_boot_links "${unit}") ]]
      return "$?"
    fi
  done
  return 1
}

# Tests whether the next boot assigns an address, according to the network configuration.
# Arguments: the address.
is_address_in_network_config() {
  local unit
  while read -r unit _; do
    is_disabled_at_boot "${unit}" || return 0
  done < <(list_address_files "$1")
  return 1
}

# Prints why an address may survive a reboot although is_address_in_network_config has failed.
# Arguments: the address.
# Returns: 1 if nothing suggests that.
explain_uncertain_address() {
  local address=$1 unit file
  if read -r unit file < <(list_address_files "${address}" 2> /dev/null); then
    printf '%s has it, but %s is not enabled' "${file}" "${unit}"
  elif grep -q -s -w -F -e "${address}" /proc/cmdline; then
    printf 'it comes from the kernel command line of the present boot'
  elif ((EUID != 0)); then
    printf 'only root can read all of the network configuration'
  elif [[ ${address} == *:* ]]; then
    printf 'the network configuration may spell it differently'
  else
    return 1
  fi
}
