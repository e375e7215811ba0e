# shellcheck shell=bash
# The hygiene check of the network configuration, which must give a clone an address, but not the builder's.

readonly NETWORK_CONFIG_PATTERNS=('/etc/netplan/*.yaml' /etc/network/interfaces '/etc/network/interfaces.d/*'
  '/etc/systemd/network/*.network' '/etc/NetworkManager/system-connections/*' '/etc/sysconfig/network*/ifcfg-*')
# Text that shows that such a file configures an interface other than loopback.
readonly INTERFACE_SETTING_PATTERN='ethernets|iface[[:space:]]+[^l[:space:]]|\[Network\]|\[connection\]|BOOTPROTO'
readonly NETWORK_MANAGER_CONFIG_PATTERNS=(/etc/NetworkManager/NetworkManager.conf '/etc/NetworkManager/conf.d/*.conf'
  '/usr/lib/NetworkManager/conf.d/*.conf')
readonly MAC_ADDRESS_PATTERN='([0-9a-f]{2}:){5}[0-9a-f]{2}'

# Checks that the image has a network configuration, and that it names neither the builder's MAC address nor its IP
# address. Only warns about those addresses if cloud-init or VMware Tools can replace the configuration.
hygiene_network() {
  local file settings has_configuration=no FAILURE_VERDICT=failed
  local hint="Configure DHCP for any interface instead."
  local -a builder_files=()
  find_existing_paths "${NETWORK_CONFIG_PATTERNS[@]}"
  for file in "${EXISTING_PATHS[@]}"; do
    settings=$(print_settings_in_file "${file}")
    [[ ${settings} =~ ${INTERFACE_SETTING_PATTERN} ]] || continue
    has_configuration=yes
    if names_builder_address "${settings,,}"; then
      builder_files+=("${file}")
    elif [[ ${file} == *.yaml && ${settings} =~ [^-]name:[^,}$'\n']*\* && ${settings} != *zz* ]]; then
      # systemd-networkd applies only the first file that matches, and netplan names each file after its definition.
      record_verdict network warning "${file#"${ROOT}"} matches any interface, and can hide a clone's own definition" \
        "Give that definition an ID that sorts last, such as zz-dhcp."
    fi
  done
  if has_any_program cloud-init vmtoolsd; then
    FAILURE_VERDICT=warning
    hint="Give each clone a network configuration in its cloud-init data or guest customization, or configure DHCP."
  elif ! is_running_image; then
    FAILURE_VERDICT=warning
  fi
  if [[ ${has_configuration} == no ]]; then
    report_missing_network_config
    return 0
  fi
  if is_running_image && { ! has_command ip || [[ ! -d /sys/class/net ]]; }; then
    record_not_checked network "cannot list this machine's addresses" "Install the ip command, and mount /sys."
  fi
  report_file_findings network "these files configure the network of one machine only" "${hint}" "${builder_files[@]}"
}

# Records the verdict of the network check for an image without any configured interface.
report_missing_network_config() {
  local hint="Configure DHCP for any interface, or keep that configuration out of your cleanup."
  if has_automatic_network_manager || has_any_path '/etc/systemd/system/*.wants/dhcpcd.service'; then
    record_verdict network ok "no interface is configured, and the network service defaults to DHCP"
  elif has_any_program cloud-init vmtoolsd; then
    record_verdict network warning \
      "no interface is configured, so a clone needs cloud-init data or guest customization for an address" "${hint}"
  elif has_any_program netplan ifup NetworkManager \
    || has_any_path '/etc/systemd/system/*.wants/systemd-networkd.service'; then
    record_verdict network failed "no interface is configured, so a clone would have no address" "${hint}"
  else
    record_not_checked network "the image has no network configuration of a kind that this check knows" \
      "Boot a clone, and check that it gets its address."
  fi
}

# Returns 0 if the image has a NetworkManager that uses DHCP on an interface without a profile. The server editions of
# the RHEL family turn that off.
has_automatic_network_manager() {
  has_any_program NetworkManager || return 1
  find_existing_paths "${NETWORK_MANAGER_CONFIG_PATTERNS[@]}"
  ! grep -qsE '^[[:space:]]*no-auto-default[[:space:]+]*=[[:space:]]*[^[:space:]]' -- "${EXISTING_PATHS[@]}" /dev/null
}

# Returns 0 if the image is the running system, which is then the builder.
is_running_image() {
  [[ -z ${ROOT%/.} ]]
}

# Returns 0 if a configuration names an address of the builder. For a mounted image, any MAC address may be one.
# Arguments:
#   The text of the configuration, in lowercase.
names_builder_address() {
  local settings=$1 address
  if ! is_running_image; then
    [[ ${settings} =~ ${MAC_ADDRESS_PATTERN} ]]
    return "$?"
  fi
  while read -r address; do
    if [[ " ${settings} " == *[!0-9a-f.:]"${address}"[!0-9a-f.:]* ]]; then
      return 0
    fi
  done < <(list_builder_addresses)
  return 1
}

# Prints the MAC addresses and the global IP addresses of this machine, one per line.
list_builder_addresses() {
  local file address
  for file in /sys/class/net/*/address; do
    if read -r address 2> /dev/null < "${file}" && [[ ${address} == *[1-9a-f]* ]]; then
      printf '%s\n' "${address}"
    fi
  done
  while read -r _ _ _ address _; do
    printf '%s\n' "${address%/*}"
  done < <(ip -oneline address show scope global 2> /dev/null || true)
}
