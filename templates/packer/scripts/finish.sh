#!/bin/bash
# Remove everything that clones must not share, run the hygiene check, and remove the upload. Runs as root on the
# builder, as the last step. The Packer template sets UPLOAD, LOGIN, REMOVE_SSH_HOST_KEYS, REMOVE_AUTHORIZED_KEYS and
# HYGIENE_ALLOW (a colon-separated list of paths).
set -Eeuo pipefail
: "${UPLOAD:?}" "${LOGIN:?}" "${REMOVE_SSH_HOST_KEYS:?}" "${REMOVE_AUTHORIZED_KEYS:?}" "${HYGIENE_ALLOW?}"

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

# Succeed if a file names the MAC address of one of the builder's interfaces.
names_builder_interface() {
  grep -qsiF -f <(grep -h '[1-9a-f]' /sys/class/net/*/address || true) -- "$1"
}

# Replace the network configuration that cloud-init wrote for the builder's interface with DHCP on any interface.
# cloud-init writes a new one only on a clone that has cloud-init data, and that one takes precedence.
reset_network_config() {
  local file
  for file in /etc/netplan/50-cloud-init.yaml /etc/systemd/network/10-cloud-init-*.network \
    /etc/NetworkManager/system-connections/cloud-init-* /etc/sysconfig/network-scripts/ifcfg-*; do
    # shellcheck disable=SC2310 # The function is a single command.
    names_builder_interface "${file}" || continue
    case ${file} in
      *.yaml)
        echo 'network: {version: 2, ethernets: {any: {match: {name: "e*"}, dhcp4: true}}}' > "${file}"
        ;;
      *.network)
        rm -- "${file}"
        printf '[Match]\nName=e*\n\n[Network]\nDHCP=yes\n' \
          | install -m 0644 /dev/stdin /etc/systemd/network/99-dhcp.network
        ;;
      *)
        # NetworkManager uses DHCP on an interface that has no profile.
        if command -v NetworkManager > /dev/null && grep -qi '^#.* by cloud-init' -- "${file}"; then
          rm -- "${file}"
        fi
        ;;
    esac
  done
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
