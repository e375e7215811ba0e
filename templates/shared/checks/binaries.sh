# shellcheck shell=bash
# The preflight check of the binaries that a bundle provides.

readonly BINARY_SPACE_MARGIN_KIB=8192

# Checks that the host has no kubelet or containerd of its own, and that the bundle's binaries are available and run.
# Requires: gather_payload, which unpacks those that are not installed yet.
# Globals: those of find_outdated_binaries.
check_binaries() {
  if ! has_managed_binaries; then
    record_not_applicable binaries "this bundle uses the host's own kubelet and container runtime"
    return 0
  elif ((EUID != 0)); then
    warn_not_checked binaries "only root can unpack and test the binaries" "${NEEDS_ROOT_REMEDY}"
    return 0
  fi
  report_foreign_runtime
  find_outdated_binaries
  if is_enrolling; then
    report_unusable_binary_dir
  elif ! has_unusable_binaries && [[ -z ${UNPACKED_BINARIES_DIR} ]] && ((${#OUTDATED_BINARIES[@]} > 0)); then
    report_unavailable_binaries
  fi
  if is_live_system && ! has_unusable_binaries; then
    is_enrolling || report_broken_binaries
    report_missing_fapolicyd_rules
  fi
  pass_check_by_default binaries "the bundle provides kubelet and containerd in ${BINARY_DIR}"
}

# Tests whether check_binaries has found that the binaries cannot be run. Checks that need them are then skipped.
has_unusable_binaries() {
  local index
  has_managed_binaries || return 1
  ((EUID == 0)) || return 0
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_NAME[index]} == binaries && ${CHECK_VERDICT[index]} == failed ]]; then
      return 0
    fi
  done
  return 1
}

# Tests whether a file on the host was written by bundlegen. Call load_installation_history first.
# Arguments: absolute path, without the --root prefix.
is_written_by_bundlegen() {
  local path=$1
  [[ -f ${ROOT}${path} ]] || return 1
  [[ ${INSTALLATION_HISTORY} == *" ${path}"$'\n'* ]] || has_known_content "${path}"
}

# Tests whether a file that bundlegen installed has since been deleted. Call load_installation_history first.
# Arguments: absolute path, without the --root prefix.
is_installed_file_missing() {
  local path=$1
  [[ ! -e ${ROOT}${path} && ! -L ${ROOT}${path} && ${INSTALLATION_HISTORY} == *" ${path}"$'\n'* ]]
}

# Fails the current check if the host has a kubelet or containerd that bundlegen did not install, or another file in the
# place of a wrapper. Packages that were added after the install only cause a warning, because they are not used.
report_foreign_runtime() {
  local path hint own_files='' socket=${CONF[RUNTIME_ENDPOINT]#unix://}
  local -a candidates=({/usr/local,/usr,}/{bin,sbin}/{kubelet,containerd} /opt/bin/{kubelet,containerd}
    {/etc,/run,/usr/local/lib,/usr/lib,/lib}/systemd/system/{kubelet,containerd}.service)
  load_installation_history
  for path in "${candidates[@]}"; do
    [[ -e ${ROOT}${path} || -L ${ROOT}${path} ]] || continue
    # /bin, /sbin and /lib are usually links into /usr.
    if [[ ! ${ROOT}${path} -ef ${ROOT}/usr${path} ]] && ! is_written_by_bundlegen "${path}"; then
      own_files+=" ${path}"
    fi
  done
  if is_written_by_bundlegen "${CONTAINERD_UNIT}" || is_installed_file_missing "${CONTAINERD_UNIT}"; then
    if [[ -n ${own_files} ]]; then
      warn_check "this host also has a kubelet or containerd that bundlegen did not install:${own_files}" \
        "Remove those packages. Upgrading them would restart the services without a quorum check."
    fi
    return 0
  fi
  if is_live_system && [[ -z ${own_files} && -S ${socket} ]]; then
    own_files=" ${socket}"
  fi
  if [[ -n ${own_files} && "${own_files} " != *bin/@(kubelet|containerd)' '* ]]; then
    report_package_leftovers "${own_files}"
    return 0
  elif [[ -n ${own_files} ]]; then
    hint="To keep them, remove \`binaries\` from the specification and build the cluster again."
    if [[ ${CONF[KIND]} == control-plane ]]; then
      hint="To keep them, set \`controlPlane.binaries: false\` in the specification and build again."
    fi
    hint+=$'\n'"To use the bundle's binaries instead, uninstall those packages, reboot, and run this bundle again."
    fail_check "this host has its own kubelet or containerd:${own_files}" "${hint}"
    return 0
  fi
  for path in "${ENTRY_PATH[@]}"; do
    if [[ ${path} == /usr/local/bin/@(ctr|kubeadm|kubectl) && (-e ${ROOT}${path} || -L ${ROOT}${path}) ]] \
      && ! is_written_by_bundlegen "${path}"; then
      fail_check "${path} was not installed by bundlegen, and this bundle would overwrite it" \
        "Move it out of the way: ${SUDO}mv ${ROOT%/.}${path} ${ROOT%/.}${path}.orig"
    fi
  done
}

# Fails the current check because a removed package has left a unit file, a mask or a socket, but no binary.
# Arguments: the paths, each preceded by a space.
report_package_leftovers() {
  local leftovers=$1 hint
  if [[ ${leftovers} == *.sock ]]; then
    hint="Reboot, which also stops the containers of the previous runtime, and run this bundle again."
  else
    hint="Purge the package, or remove them: ${SUDO}rm${leftovers// / ${ROOT%/.}}"
    if is_live_system; then
      hint+=" && systemctl daemon-reload"
    fi
  fi
  fail_check "a kubelet or containerd that is no longer installed has left these files:${leftovers}" "${hint}"
}

# Fails the current check if the outdated binaries could not be unpacked or run, which an enrollment cannot try.
report_unusable_binary_dir() {
  local dir missing_tools options shortage
  ((${#OUTDATED_BINARIES[@]} > 0)) || return 0
  missing_tools=$(list_missing_tools dd gzip head tar)
  find_nearest_existing_dir "${BINARY_DIR}" dir
  options=$(findmnt --noheadings --output OPTIONS --target "${dir}" 2> /dev/null) || true
  shortage=$(describe_binary_space_shortage)
  if [[ -n ${missing_tools} ]]; then
    fail_check "the binaries cannot be unpacked without these tools:${missing_tools}" \
      "Install the packages coreutils, gzip and tar."
  elif [[ ! -w ${dir} ]]; then
    fail_check "cannot create a directory for the binaries in /opt" \
      "Make /opt writable: ${SUDO}mount -o remount,rw /opt"
  elif [[ ,${options##*$'\n'}, == *,noexec,* ]]; then
    fail_check "the binaries would not run, because ${dir} is mounted with noexec" \
      "Remove that option from /etc/fstab and run: ${SUDO}mount -o remount,exec /opt"
  elif [[ -n ${shortage} ]]; then
    fail_check "the binaries need ${shortage}" "Free up space on that file system."
  fi
}

# Fails the current check with the reason why gather_payload has not unpacked the outdated binaries.
report_unavailable_binaries() {
  local missing_tools shortage
  local -a unlocated
  missing_tools=$(list_missing_tools dd gzip head tar)
  mapfile -t unlocated < <(list_unlocated_items "${OUTDATED_BINARIES[@]}")
  shortage=$(describe_binary_space_shortage)
  if [[ -n ${missing_tools} ]]; then
    fail_check "the binaries cannot be unpacked without these tools:${missing_tools}" \
      "Install the packages coreutils, gzip and tar."
  elif ((${#unlocated[@]} > 0)); then
    fail_check "neither this host nor this bundle has these binaries: ${unlocated[*]##*/}$(describe_item_search)" \
      "$(print_payload_hint "${unlocated[@]}")"
  elif [[ -n ${shortage} ]]; then
    fail_check "the binaries need ${shortage}" "Free up space on that file system."
  else
    fail_check "cannot create a directory for the binaries in /opt" \
      "Make /opt writable: ${SUDO}mount -o remount,rw /opt"
  fi
}

# Prints the shortage, if any, of space for unpacking the outdated binaries and backing up those that they replace.
describe_binary_space_shortage() {
  local path binary_dir state_dir new_kib=0 backup_kib=0 size_bytes shortage
  for path in "${OUTDATED_BINARIES[@]}"; do
    if parse_number size_bytes "${ITEM_SIZE[${path}]-}"; then
      new_kib=$((new_kib + size_bytes / 1024))
    fi
    [[ -e ${ROOT}${path} ]] || continue
    if parse_number size_bytes "$(stat --format %s -- "${ROOT}${path}" 2> /dev/null || true)"; then
      backup_kib=$((backup_kib + size_bytes / 1024))
    fi
  done
  find_nearest_existing_dir "${ROOT}${BINARY_DIR}" binary_dir
  find_nearest_existing_dir "${HOST_STATE_DIR}" state_dir
  if [[ $(stat --format %d -- "${binary_dir}") == "$(stat --format %d -- "${state_dir}")" ]]; then
    describe_space_shortage "${binary_dir}" "$((new_kib + backup_kib))"
  else
    shortage=$(describe_space_shortage "${binary_dir}" "${new_kib}")
    printf '%s' "${shortage:-$(describe_space_shortage "${state_dir}" "${backup_kib}")}"
  fi
}

# Prints the space that is needed and free in a directory, if that is too little.
# Arguments: the directory; the size of the new files in KiB.
describe_space_shortage() {
  local dir=$1 size_kib required_kib free_kib
  local -a df_lines
  parse_number size_kib "$2" || return 0
  required_kib=$((size_kib + BINARY_SPACE_MARGIN_KIB))
  mapfile -t df_lines < <(df --block-size=1K --output=avail -- "${dir}")
  if parse_number free_kib "${df_lines[1]//[[:space:]]/}" && ((free_kib < required_kib)); then
    printf '%d MiB in %s, but only %d MiB is free' "$((required_kib / 1024))" "${dir}" "$((free_kib / 1024))"
  fi
}

# Fails the current check if one of the binaries that are about to be installed does not run on this host.
report_broken_binaries() {
  local path source output hint
  for path in "${OUTDATED_BINARIES[@]}"; do
    get_binary_source "${path}" source
    if output=$(run_binary_version "${source}" 2>&1); then
      continue
    fi
    if report_noexec_mount "${source}"; then
      return 0
    fi
    case ${output} in
      *'Permission denied'* | *'not permitted'*)
        hint="Allow programs in ${BINARY_DIR%/*} to run. To see what was denied, run: ${SUDO}ausearch -m avc,fanotify"
        ;;
      *) hint="Build again with the statically linked release for $(uname -m): bundlegen downloads cluster.yaml" ;;
    esac
    output=${output%%$'\n'*}
    fail_check "the bundle's ${path##*/} does not run on this host: ${output##*"${source}: "}" "${hint}"
    return 0
  done
}

# Warns if fapolicyd may block the binaries that are about to be installed. Its default rules let root's trusted
# programs, such as bash and systemd, run anything, so they pass report_broken_binaries. containerd is not trusted, and
# may not run its shim (rules.d/20-dracut.rules and 90-deny-execute.rules in linux-application-whitelisting/fapolicyd).
report_missing_fapolicyd_rules() {
  local hint
  if ((${#OUTDATED_BINARIES[@]} == 0)) || [[ $(systemctl is-active fapolicyd.service 2> /dev/null) != active ]]; then
    return 0
  fi
  if grep -qsE '^allow.* dir=/opt/bundlegen' /etc/fapolicyd/{compiled,fapolicyd}.rules; then
    return 0
  fi
  # A dir is a prefix, so the first one also covers the temporary directory of the unpacked binaries.
  hint="printf 'allow perm=any %s\\n' 'all : dir=/opt/bundlegen' 'all : dir=/run/containerd/'"
  # runc executes an in-memory copy of itself, which has no fixed path. If runc is linked dynamically, fapolicyd
  # mistakes that for a direct call of ld.so, which 30-patterns.rules denies. The exception gives root no new privilege.
  hint+=" 'all : dir=${CONF[CONTAINERD_ROOT]}/' 'uid=0 pattern=ld_so : all'"
  hint+=" > /etc/fapolicyd/rules.d/29-bundlegen.rules && fagenrules --load && systemctl restart fapolicyd"
  warn_check "fapolicyd is running and has no rule for ${BINARY_DIR}, so containerd may be unable to start etcd" \
    "Unless your policy already allows that, run: $(print_as_root "${hint}")"
}
