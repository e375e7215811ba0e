#!/bin/bash
# Remove everything that clones must not share, run the hygiene check, and remove the upload. Runs as root on the
# builder, as the last step. The Packer template sets UPLOAD, LOGIN, REMOVE_SSH_HOST_KEYS, REMOVE_AUTHORIZED_KEYS and
# HYGIENE_ALLOW (a colon-separated list of paths).
set -Eeuo pipefail
: "${UPLOAD:?}" "${LOGIN:?}" "${REMOVE_SSH_HOST_KEYS:?}" "${REMOVE_AUTHORIZED_KEYS:?}" "${HYGIENE_ALLOW?}"

# Holds the scripts of the DHCP fallback, and the checksums of the image's network configuration.
readonly FALLBACK_DIR=/usr/local/lib/bundlegen-dhcp

# Reset cloud-init, so that it runs again on each clone.
reset_cloud_init() {
  if command -v cloud-init > /dev/null; then
    cloud-init clean --logs
  fi
}

clear_package_caches() {
  if command -v apt-get > /dev/null; then
    apt-get -qq clean
  fi
  if command -v dnf > /dev/null; then
    dnf -q clean all
  fi
  rm -rf -- /var/lib/apt/lists/*
}

clear_logs() {
  if command -v journalctl > /dev/null; then
    journalctl --quiet --rotate --vacuum-time=1s || true
  fi
  rm -rf -- /var/log/journal/*
  find /var/log -xdev -type f \( -name '*.gz' -o -name '*.[0-9]' -o -name '*.old' \) -delete
  find /var/log -xdev -type f -exec truncate --size=0 -- {} +
}

remove_shell_history() {
  find /root /home -xdev -maxdepth 2 -type f -name '.*_history' -delete
}

remove_network_state() {
  rm -f -- /etc/udev/rules.d/70-persistent-net.rules
  rm -f -- /var/lib/dhcp/*.lease* /var/lib/dhclient/*.lease*
  rm -f -- /var/lib/NetworkManager/*.lease /var/lib/NetworkManager/secret_key
  rm -rf -- /var/lib/dhcpcd/*
}

# Write standard input to a file, and create its directory. The arguments are the mode and the path.
write_file() {
  # The `install` of uutils cannot copy from a pipe over an existing file (uutils/coreutils#12407).
  install -D -m "$1" /dev/null "$2"
  cat > "$2"
}

# Print those of the files that contain a regular expression. The arguments are the expression and the files.
find_network_files() {
  local expression=$1
  shift
  grep -lsiE -e "${expression}" -- "$@" || true
}

# Replace the network configuration that cloud-init wrote for the builder with a DHCP fallback. Any other configuration
# in the image is the site's, and is kept.
reset_network_config() {
  local mac_addresses netplan networkd profiles ifupdown site_files renderer
  mac_addresses=$({ grep -hs '[1-9a-f]' /sys/class/net/*/address || echo 'no address'; } | paste -sd '|')
  netplan=$(find_network_files "${mac_addresses}" /etc/netplan/50-cloud-init.yaml)
  networkd=$(find_network_files "${mac_addresses}" /etc/systemd/network/10-cloud-init-*.network)
  ifupdown=$(find_network_files '^#.* provided by' /etc/network/interfaces.d/50-cloud-init*)
  profiles=$(find_network_files '^#.* by cloud-init' /etc/NetworkManager/system-connections/cloud-init-* \
    /etc/sysconfig/network-scripts/ifcfg-*)
  if ! command -v NetworkManager > /dev/null; then
    profiles=''
  fi
  printf '%s\n' "${netplan}" "${networkd}" "${ifupdown}" "${profiles}" | xargs -r rm --
  site_files=$(find_network_files 'ethernets|^iface +[^l ]|^\[Network\]|^\[connection\]|BOOTPROTO' /etc/netplan/*.yaml \
    /etc/network/interfaces /etc/network/interfaces.d/* /etc/systemd/network/*.network \
    /etc/NetworkManager/system-connections/* /etc/sysconfig/network*/ifcfg-*)
  renderer=$(find_network_files '^[^#]*renderer: *NetworkManager' /etc/netplan/*.yaml)

  if [[ -n ${profiles} || (-n ${netplan} && -n ${renderer}) ]]; then
    add_network_manager_fallback
  elif [[ -n ${netplan} || -n ${networkd} ]]; then
    add_networkd_fallback
  elif [[ -n ${ifupdown} ]]; then
    add_ifupdown_fallback
  elif [[ -z ${site_files} ]] && command -v NetworkManager > /dev/null; then
    add_network_manager_fallback
  fi
  if [[ -d ${FALLBACK_DIR} ]]; then
    arrange_fallback_removal
  fi
}

# systemd-networkd applies only the first matching file, in the order of their names (systemd.network(5)). All files
# of netplan start with 10-, so a netplan definition could hide the site's own file.
add_networkd_fallback() {
  install -d -m 0755 -- "${FALLBACK_DIR}"
  write_file 0644 /etc/systemd/network/zz-bundlegen-dhcp.network << 'EOF'
[Match]
Name=e*

[Network]
DHCP=yes
EOF
  # netplan starts the service only if it has a definition of its own.
  systemctl --quiet enable systemd-networkd.service
}

# NetworkManager does not use DHCP without a profile if no-auto-default is set, as on the RHEL family's servers. It
# prefers any profile with a higher priority, and this is the lowest (nm-settings(5)).
add_network_manager_fallback() {
  install -d -m 0755 -- "${FALLBACK_DIR}"
  write_file 0600 /etc/NetworkManager/system-connections/zz-bundlegen-dhcp.nmconnection << 'EOF'
[connection]
id=zz-bundlegen-dhcp
type=ethernet
autoconnect-priority=-999
multi-connect=3

[match]
interface-name=e*

[ipv4]
method=auto
route-metric=1024

[ipv6]
method=auto
route-metric=1024
EOF
}

# ifupdown applies every stanza of an interface, so a mapping selects DHCP only for one that has none (interfaces(5)).
add_ifupdown_fallback() {
  write_file 0755 "${FALLBACK_DIR}/map-interface" << 'EOF'
#!/bin/sh
# Prints the interface's own name if it has a stanza, or is a port of a bond or a bridge. ifquery cannot tell.
if grep -RqsE "^\s*(iface|(bond[-_])?slaves|bridge[-_]ports)\s(.*\s)?$1(\s|$)" /etc/network/interfaces* \
  /run/network/interfaces.d; then
  echo "$1"
else
  echo bundlegen-dhcp
fi
EOF
  write_file 0644 /etc/network/interfaces.d/zz-bundlegen-dhcp << EOF
auto /e*
mapping e*
  script ${FALLBACK_DIR}/map-interface
iface bundlegen-dhcp inet dhcp
EOF
}

# Have the first boot remove the fallback if the clone has been given any network configuration, so that the site's
# other interfaces get no address or route from DHCP. A later boot must not do so: a member may depend on the fallback.
arrange_fallback_removal() {
  write_file 0755 "${FALLBACK_DIR}/decide" << 'EOF'
#!/bin/sh
# Usage: decide [--record]
# Removes the DHCP fallback if a network configuration file is not the image's. --record lists those of the image.
set -eu
checksums=${0%/*}/checksums
current=$(find -L /etc/netplan /etc/systemd/network /etc/NetworkManager/system-connections /etc/network/interfaces* \
  /etc/sysconfig/network-scripts -maxdepth 1 -type f ! -name '*.link' -exec sha256sum {} + 2> /dev/null || true)
if [ "${1-}" = --record ]; then
  printf '%s\n' "${current}" > "${checksums}"
  exit
fi
if printf '%s' "${current}" | grep -vxFf "${checksums}"; then
  echo 'This machine has its own network configuration, so the DHCP fallback is removed.'
  rm -f /etc/systemd/network/zz-bundlegen-dhcp.network /etc/network/interfaces.d/zz-bundlegen-dhcp \
    /etc/NetworkManager/system-connections/zz-bundlegen-dhcp.nmconnection
fi
rm "${checksums}"
sync
EOF
  write_file 0644 /etc/systemd/system/bundlegen-dhcp-fallback.service << EOF
[Unit]
Description=First boot: remove the DHCP fallback if this machine has a network configuration
ConditionPathExists=${FALLBACK_DIR}/checksums
DefaultDependencies=no
RequiresMountsFor=${FALLBACK_DIR}
After=systemd-remount-fs.service cloud-init-local.service
Before=network-pre.target
Wants=network-pre.target

[Service]
Type=oneshot
ExecStart=/bin/sh ${FALLBACK_DIR}/decide

[Install]
WantedBy=multi-user.target
EOF
  systemctl --quiet enable bundlegen-dhcp-fallback.service
  sh "${FALLBACK_DIR}/decide" --record
}

# Remove the machine ID, random seeds and storage identifiers. Each clone generates new ones when it boots.
reset_machine_identity() {
  # While this unit is active, it saves a new seed at shutdown.
  systemctl stop systemd-random-seed.service 2> /dev/null || true
  rm -f -- /var/lib/systemd/random-seed /var/lib/systemd/credential.secret /var/lib/urandom/random-seed
  rm -f -- /etc/nvme/hostid /etc/nvme/hostnqn
  if [[ -e /usr/lib/open-iscsi/startup-checks.sh || -e /lib/open-iscsi/startup-checks.sh ]]; then
    # This line makes Debian's open-iscsi generate a new initiator name.
    echo GenerateName=yes > /etc/iscsi/initiatorname.iscsi
  else
    rm -f -- /etc/iscsi/initiatorname.iscsi
  fi
  [[ -L /var/lib/dbus/machine-id ]] || rm -f -- /var/lib/dbus/machine-id
  : > /etc/machine-id
}

# A clone gets new host keys from bundlegen-ssh-host-keys.service, which the bake has installed.
remove_ssh_keys() {
  local home
  if [[ ${REMOVE_SSH_HOST_KEYS} == true ]]; then
    rm -f -- /etc/ssh/ssh_host_*_key /etc/ssh/ssh_host_*_key.pub /etc/ssh/ssh_host_*-cert.pub
  fi
  [[ ${REMOVE_AUTHORIZED_KEYS} == true ]] || return 0
  home=$(getent passwd "${LOGIN}" | cut -d : -f 6)
  rm -f -- /root/.ssh/authorized_keys "${home:-/root}/.ssh/authorized_keys"
}

# Remove the builder's state, identity and SSH keys from the image, then verify the result with the hygiene check.
main() {
  local path
  local -a options=() allowed=()
  trap 'rm -rf -- "${UPLOAD}"' EXIT
  reset_cloud_init
  clear_package_caches
  clear_logs
  remove_shell_history
  remove_network_state
  reset_network_config
  reset_machine_identity
  remove_ssh_keys
  [[ ${REMOVE_SSH_HOST_KEYS} == true ]] || options+=(--ignore ssh-host-keys)
  [[ ${REMOVE_AUTHORIZED_KEYS} == true ]] || options+=(--ignore authorized-keys)
  IFS=: read -r -a allowed <<< "${HYGIENE_ALLOW}"
  for path in ${allowed[@]+"${allowed[@]}"}; do
    options+=(--allow "${path}")
  done
  sh "${UPLOAD}/base.run" -- hygiene "${options[@]}"
  sync
}

main "$@"
