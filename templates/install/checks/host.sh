# shellcheck shell=bash
# Checks of a member's host: hostname, OpenSSL, disk space and SELinux.

# Checks that the hostname is a valid DNS name, and warns if it is not the name in the bundle.
# kubelet appends the hostname to the name of a static Pod, and rejects the Pod if the result is not a DNS name.
check_hostname() {
  local name boot_name label='[a-z0-9]([a-z0-9-]*[a-z0-9])?'
  name=$(host_name)
  boot_name=$(read_first_line /etc/hostname)
  # DNS names are case-insensitive, and either name may be the fully qualified form of the other.
  if is_live_system && [[ ! ${name,,} =~ ^${label}([.]${label})*$ ]]; then
    fail_check "the hostname is ${name:-not set}, but kubelet requires a valid DNS name" \
      "Change the hostname: ${SUDO}hostnamectl set-hostname ${CONF[HOST]}"
  elif is_live_system && [[ ${boot_name} == [!#]* && ! ${boot_name,,} =~ ^${label}([.]${label})*[.]?$ ]]; then
    warn_about_next_start "the hostname would be ${boot_name} after a reboot, but kubelet requires a valid DNS name" \
      "Change the hostname: ${SUDO}hostnamectl set-hostname ${CONF[HOST]}"
  elif [[ -z ${name} || (${name,,}. != "${CONF[HOST]}".* && ${CONF[HOST]}. != "${name,,}".*) ]]; then
    warn_before_install "the hostname is ${name:-not set}, but the bundle is for ${CONF[HOST]}" \
      "No action is needed if this is the right host: the installer identifies hosts by address, not by name."
  fi
  pass_check_by_default hostname "the hostname is ${name}"
}

# Checks that the host's crypto policy allows OpenSSL to use the bundle's certificates and keys.
check_openssl() {
  local output KEY_SOURCE=bundle
  if is_enrolling; then
    report_rejected_key_algorithm
    return 0
  fi
  # OpenSSL loads the keys before it connects. Nothing can listen on port 0, so no connection is made.
  output=$(connect_tls 127.0.0.1 0 2>&1 < /dev/null) || true
  if [[ ${output} =~ SSL\ routines:[A-Za-z_]*:([a-z ]{3,60}): ]]; then
    fail_check "OpenSSL rejects the bundle's certificates: ${BASH_REMATCH[1]}" \
      "The crypto policy requires stronger keys. Set pki.encryptionAlgorithm to RSA-3072 or ECDSA-P256 and rebuild."
  fi
  pass_check_by_default openssl "OpenSSL accepts the bundle's certificates"
}

# Does the same as check_openssl for a key that this run has generated, with a throwaway certificate.
report_rejected_key_algorithm() {
  local certificate output
  if ! certificate=$(openssl req -new -x509 -key "${OFFERED_KEY_FILE}" -subj /CN=enrollment 2> /dev/null); then
    record_not_checked openssl "openssl cannot create a certificate" "Install or repair openssl."
    return 0
  fi
  output=$(timeout "${REQUEST_TIMEOUT_SECONDS}" openssl s_client -connect 127.0.0.1:0 -key "${OFFERED_KEY_FILE}" \
    -cert <(printf '%s\n' "${certificate}") 2>&1 < /dev/null 9>&-) || true
  if [[ ${output} =~ SSL\ routines:[A-Za-z_]*:([a-z ]{3,60}): ]]; then
    fail_check "OpenSSL rejects ${CONF[HOST_KEYS]} keys: ${BASH_REMATCH[1]}" \
      "The crypto policy needs stronger keys. Set pki.encryptionAlgorithm to RSA-3072 or ECDSA-P256 and enroll again."
  fi
  pass_check_by_default openssl "OpenSSL accepts ${CONF[HOST_KEYS]} keys"
}

# Checks that there is enough disk space to install, and warns if the etcd database could not grow to its quota.
check_disk() {
  local archive size_bytes images_kib=0 path existing_dir index required_kib free_kib growth_kib shortages=''
  local -a paths sizes_kib existing_dirs=() df_lines
  for archive in "${IMAGE_ARCHIVES[@]}"; do
    if [[ -n ${ITEM_SOURCE[${archive}]-} ]] && parse_number size_bytes "${ITEM_SIZE[${archive}]}"; then
      images_kib=$((images_kib + size_bytes / 1024))
    fi
  done
  # The payload and the backups need well under 1 MiB, and image archives are copied one at a time.
  paths=("${CONF[PKI_DIR]}" "${CONF[STATE_DIR]}" "$(image_store_dir)")
  sizes_kib=(4096 "$((8192 + images_kib))" "$((images_kib * 3))")
  if is_live_system; then
    # etcd preallocates two WAL files of 64 MiB each.
    # This entry must be last, because the quota warning below uses its value of free_kib.
    paths+=("${CONF[DATA_DIR]}")
    sizes_kib+=(204800)
  fi

  for path in "${paths[@]}"; do
    find_nearest_existing_dir "${ROOT}${path}" existing_dir
    existing_dirs+=("${existing_dir}")
  done
  mapfile -t df_lines < <(exec df --block-size=1K --output=avail -- "${existing_dirs[@]}")
  if ((${#df_lines[@]} != ${#paths[@]} + 1)); then
    warn_not_checked disk "cannot determine the free disk space" \
      "Check the file systems: ${SUDO}df -h ${existing_dirs[*]}"
    return 0
  fi
  for index in "${!paths[@]}"; do
    required_kib=${sizes_kib[index]}
    # The first line of df's output is a header.
    parse_number free_kib "${df_lines[index + 1]//[[:space:]]/}" || true
    if ((free_kib < required_kib)); then
      shortages+=" ${paths[index]} ($((free_kib / 1024)) MiB free, $(((required_kib + 1023) / 1024)) MiB needed);"
    fi
  done

  if [[ -n ${shortages} ]]; then
    fail_check "not enough disk space for${shortages%;}" "Free up space on those file systems."
  elif is_live_system; then
    growth_kib=$((CONF[QUOTA_BYTES] / 1024 - $(database_kib)))
    if ((free_kib < growth_kib && CONF[QUOTA_BYTES] != NO_QUOTA_BYTES)); then
      warn_check "only $((free_kib / 1024)) MiB is free for ${CONF[DATA_DIR]}" \
        "Add disk space: quota-backend-bytes lets the etcd database grow by another $((growth_kib / 1024)) MiB."
    fi
    pass_check_by_default disk "$((free_kib / 1024)) MiB is free for ${CONF[DATA_DIR]}"
  fi
  pass_check_by_default disk "there is enough disk space for the bundle's files"
}

# Checks that this bundle does not lower quota-backend-bytes below the current size of the database.
check_quota() {
  local used_kib installed_quota
  used_kib=$(database_kib)
  parse_number installed_quota "$(read_quota)" || true
  if ((CONF[QUOTA_BYTES] < installed_quota)); then
    LOWERS_QUOTA=yes
  fi
  # A restore replaces the database, so the current size does not matter.
  if [[ ${CONF[OPERATION]} != restore && ${LOWERS_QUOTA} == yes ]] && ((used_kib > CONF[QUOTA_BYTES] / 1024)); then
    fail_check \
      "the database ($((used_kib / 1024)) MiB) exceeds the new quota-backend-bytes, so etcd would reject all writes" \
      "Set a larger quota and rebuild the bundle, or first reclaim space on each host: $(print_tool_command maintain)"
  fi
  pass_check_by_default quota \
    "the database uses $((used_kib / 1024)) MiB, and the quota is $(describe_quota "${CONF[QUOTA_BYTES]}")"
}

# Warns if SELinux would confine the etcd Pod and its directories lack the label for containers. Neither
# container-selinux nor Fedora's policy gives containers access to /var/lib/etcd.
check_selinux() {
  local dir commands=''
  if [[ $(read_first_line /sys/fs/selinux/enforce) != 1 ]]; then
    record_not_applicable selinux "SELinux is not enforcing"
    return 0
  fi
  if ! may_runtime_confine_pod; then
    pass_check_by_default selinux "SELinux is enforcing, but the runtime is not configured to confine the etcd Pod"
    return 0
  fi
  for dir in "${CONF[DATA_DIR]}" "${CONF[PKI_DIR]}"; do
    if [[ $(stat --format %C -- "${dir}" 2> /dev/null) != *:container_file_t:* ]]; then
      commands+=$'\n'"${SUDO}semanage fcontext -a -t container_file_t '${dir}(/.*)?'"
      commands+=" && ${SUDO}mkdir -p -m 0700 ${dir} && ${SUDO}restorecon -R ${dir}"
    fi
  done
  if [[ -n ${commands} ]]; then
    warn_check "SELinux is enforcing and the runtime may confine the etcd Pod, denying it access to its keys and data" \
      "Unless your policy already allows that access, run:${commands}"
  fi
  pass_check_by_default selinux "etcd's directories have the SELinux label for containers"
}

# Tests whether the container runtime applies SELinux labels to the etcd Pod, or its settings are unknown.
# By default, containerd labels no Pods, and CRI-O labels none that use the host's network.
may_runtime_confine_pod() {
  local value
  if ! has_runtime_settings; then
    return 0
  elif is_runtime crio; then
    get_runtime_setting hostnetwork_disable_selinux value
    [[ ${value} == false ]]
  else
    get_runtime_setting enable_selinux value
    [[ ${value} == true ]]
  fi
}
