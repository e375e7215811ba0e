# shellcheck shell=bash
# The SSH host keys, which an image must not contain and which each clone must therefore generate.

# The first-boot unit starts this unit, so it needs no link of its own.
readonly SSH_HOST_KEY_UNIT=/etc/systemd/system/bundlegen-ssh-host-keys.service
# Debian and Ubuntu leave this to cloud-init, which does nothing without cloud-init data. Debian 13's
# sshd-keygen.service requires ConditionFirstBoot, which an empty /etc/machine-id does not satisfy (machine-id(5)).
readonly SSH_HOST_KEY_UNIT_TEXT='# Generates the SSH host keys of a clone, unless something else has done so.
[Unit]
Description=First boot: generate the SSH host keys
ConditionPathExistsGlob=!/etc/ssh/ssh_host_*_key
ConditionPathExists=/usr/sbin/sshd
After=cloud-init.service cloud-init-network.service sshd-keygen.service sshd-keygen.target
Before=ssh.service sshd.service

[Service]
Type=oneshot
ExecStart=/usr/bin/ssh-keygen -A
'

# Installs the unit that generates a clone's SSH host keys.
install_ssh_host_key_unit() {
  if ! has_ssh_host_key_unit; then
    write_files "${SSH_HOST_KEY_UNIT}" 0644 root:root <(printf '%s' "${SSH_HOST_KEY_UNIT_TEXT}")
  fi
}

# Returns 0 if the image has the unmodified unit that generates SSH host keys.
has_ssh_host_key_unit() {
  local text
  [[ -f ${ROOT}${SSH_HOST_KEY_UNIT} && ! -L ${ROOT}${SSH_HOST_KEY_UNIT} ]] || return 1
  read_text "${ROOT}${SSH_HOST_KEY_UNIT}" text
  [[ ${text} == "${SSH_HOST_KEY_UNIT_TEXT}" ]]
}

# Checks that the image contains no SSH host keys and, if it has an SSH server, that a clone will generate them.
hygiene_ssh_host_keys() {
  local problem="the SSH server of a clone would not start"
  find_existing_paths '/etc/ssh/ssh_host_*_key'
  if ((${#EXISTING_PATHS[@]} > 0)) || ! has_any_program sshd; then
    report_file_findings ssh-host-keys "every machine would have the same SSH host keys" \
      "Each clone generates its own.
Run this as the last build step: $(print_as_root "rm ${ROOT%/.}/etc/ssh/ssh_host_*")" \
      "${EXISTING_PATHS[@]}"
  elif ! can_generate_ssh_host_keys; then
    record_verdict ssh-host-keys failed "${problem}, because nothing is certain to generate its host keys" \
      "Install ssh-keygen if it is missing. Then bake base.run again, and leave its units in /etc/systemd/system."
  elif ! can_ssh_server_use_generated_keys; then
    record_verdict ssh-host-keys failed "${problem}, because its HostKey settings name only keys that are missing" \
      "In /etc/ssh/sshd_config, name a key that a clone generates, such as /etc/ssh/ssh_host_ecdsa_key."
  else
    record_verdict ssh-host-keys ok "the image has none, and is set up to generate them at boot"
  fi
}

# Returns 0 if a service generates missing SSH host keys at boot: bundlegen's, or that of the RHEL or SUSE family.
can_generate_ssh_host_keys() {
  has_any_program ssh-keygen || return 1
  if has_any_path /usr/libexec/openssh/sshd-keygen /usr/sbin/sshd-gen-keys-start; then
    return 0
  fi
  has_ssh_host_key_unit && has_any_path "/etc/systemd/system/multi-user.target.wants/${FIRSTBOOT_UNIT##*/}"
}

# Returns 0 if the SSH server's configuration names no host key, or one that exists or that `ssh-keygen -A` generates.
can_ssh_server_use_generated_keys() {
  local file keyword key status=0
  find_existing_paths /etc/ssh/sshd_config '/etc/ssh/sshd_config.d/*.conf'
  for file in "${EXISTING_PATHS[@]}"; do
    while IFS=$' \t=' read -r keyword key _; do
      [[ ${keyword,,} == hostkey ]] || continue
      key=${key//\"/}
      if [[ ${key} == /etc/ssh/ssh_host_@(rsa|ecdsa|ed25519)_key || -e ${ROOT}${key} ]]; then
        return 0
      fi
      status=1
    done < <(print_settings_in_file "${file}")
  done
  return "${status}"
}
