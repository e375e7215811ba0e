# shellcheck shell=bash
# Hygiene checks for operating system credentials and identifiers that machines must not share.

# Checks that the image's machine ID is unset, and that systemd can set it.
hygiene_machine_id() {
  local path machine_id
  local -a id_files=()
  # Most systems start with a read-only root file system, on which systemd can only mount over an existing file.
  if has_any_path '/usr/lib/systemd/systemd' '/lib/systemd/systemd' \
    && ! resolve_path_in_image /etc/machine-id > /dev/null; then
    record_verdict machine-id failed "/etc/machine-id is missing, so a clone may start without a machine ID" \
      "Leave an empty file: ${SUDO}rm -f ${ROOT%/.}/etc/machine-id; ${SUDO}touch ${ROOT%/.}/etc/machine-id"
    return 0
  fi
  for path in /etc/machine-id /var/lib/dbus/machine-id; do
    path=$(resolve_path_in_image "${path}") || continue
    [[ -f ${path} ]] || continue
    machine_id=''
    read -r machine_id < "${path}" || true
    if [[ -n ${machine_id} && ${machine_id} != uninitialized ]]; then
      id_files+=("${path}")
    fi
  done
  report_file_findings machine-id "every machine would have the same machine-id" \
    "Clear it: ${SUDO}truncate -s 0 ${ROOT%/.}/etc/machine-id; ${SUDO}rm -f ${ROOT%/.}/var/lib/dbus/machine-id" \
    "${id_files[@]}"
}

# Checks that the image authorizes no SSH keys. Machines should get those from cloud-init or their provisioner.
hygiene_authorized_keys() {
  local path
  local -a key_files=()
  find_existing_paths '/root/.ssh/authorized_keys*' '/home/*/.ssh/authorized_keys*' '/etc/ssh/authorized_keys/*'
  for path in "${EXISTING_PATHS[@]}"; do
    if [[ -s ${path} ]]; then
      key_files+=("${path}")
    fi
  done
  report_file_findings authorized-keys "these files would grant SSH access to every machine" \
    "Remove them. If the access is intended, pass --allow PATH for each file." "${key_files[@]}"
}

# Checks that the image contains no random seeds, DHCP leases, or identifiers that a machine generates once and keeps.
hygiene_identities() {
  local path
  local -a identity_files=()
  find_existing_paths '/etc/ssh/ssh_host_*-cert.pub' \
    '/var/lib/systemd/random-seed' '/var/lib/systemd/credential.secret' '/var/lib/urandom/random-seed' \
    '/var/lib/NetworkManager/secret_key' '/var/lib/NetworkManager/*.lease' \
    '/var/lib/dhcp/*.lease*' '/var/lib/dhclient/*.lease*' '/var/lib/dhcpcd/*' '/var/lib/iwd/*' \
    '/etc/nvme/hostid' '/etc/nvme/hostnqn' '/etc/iscsi/initiatorname.iscsi'
  for path in "${EXISTING_PATHS[@]}"; do
    [[ -s ${path} || -d ${path} ]] || continue
    # On Debian, this file may contain only a request to generate a name on first boot.
    if [[ ${path} == */initiatorname.iscsi && $(print_settings_in_file "${path}") != *InitiatorName=* ]]; then
      continue
    fi
    identity_files+=("${path}")
  done
  local hint="Remove them. Each machine generates its own."$'\n'
  hint+="For iSCSI on Debian, run: $(print_as_root "echo GenerateName=yes > ${ROOT%/.}/etc/iscsi/initiatorname.iscsi")"
  report_file_findings identities "these files must be unique to each machine" "${hint}" "${identity_files[@]}"
}

# Checks that the image contains no cloud-init instance state, because cloud-init sets up each instance only once.
hygiene_cloud_init() {
  find_existing_paths '/var/lib/cloud/instance' '/var/lib/cloud/instances/*' '/var/lib/cloud/data/instance-id'
  report_file_findings cloud-init "cloud-init would treat every machine as already set up" \
    "Run this in the image: ${SUDO}cloud-init clean --logs" "${EXISTING_PATHS[@]}"
}
