# shellcheck shell=bash
# Checks of hygiene for identities that are not bundlegen's, and that machines must not share.

# Machines get these from cloud-init, or from whoever starts them.
hygiene_authorized_keys() {
  local path
  local -a found=()
  find_existing_paths '/root/.ssh/authorized_keys*' '/home/*/.ssh/authorized_keys*' '/etc/ssh/authorized_keys/*'
  for path in "${EXISTING_PATHS[@]}"; do
    [[ ! -s ${path} ]] || found+=("${path}")
  done
  report_file_findings authorized-keys "keys that may log in to every machine" \
    "Remove them, or allow them if that is meant: --allow PATH" "${found[@]}"
}

# Names that a machine makes once and keeps, and seeds of its random numbers.
hygiene_identities() {
  local path
  local -a found=()
  find_existing_paths '/etc/ssh/ssh_host_*-cert.pub' '/var/lib/systemd/random-seed' '/var/lib/systemd/credential.secret' \
    '/var/lib/urandom/random-seed' '/var/lib/NetworkManager/secret_key' '/var/lib/NetworkManager/*.lease' '/var/lib/dhcp/*.lease*' \
    '/var/lib/dhclient/*.lease*' '/var/lib/dhcpcd/*' '/var/lib/iwd/*' '/etc/nvme/hostid' '/etc/nvme/hostnqn' '/etc/iscsi/initiatorname.iscsi'
  for path in "${EXISTING_PATHS[@]}"; do
    [[ -s ${path} || -d ${path} ]] || continue
    # Debian's file may ask for a new name at the first boot
    [[ ${path} != */initiatorname.iscsi ]] || grep -qsE '^[[:space:]]*InitiatorName=' -- "${path}" || continue
    found+=("${path}")
  done
  report_file_findings identities "what each machine must have of its own" \
    "Remove them; each machine makes new ones. For iSCSI on Debian: echo GenerateName=yes > /etc/iscsi/initiatorname.iscsi" \
    "${found[@]}"
}

# cloud-init sets up each instance only once.
hygiene_cloud_init() {
  find_existing_paths '/var/lib/cloud/instance' '/var/lib/cloud/instances/*' '/var/lib/cloud/data/instance-id'
  report_file_findings cloud-init "cloud-init takes every machine for the one that it has set up here" "Run: cloud-init clean --logs" \
    "${EXISTING_PATHS[@]}"
}
