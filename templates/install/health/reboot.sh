# shellcheck shell=bash
# Health checks of the next boot, beyond those that also run before an install.

# Records "boot" problems for the mounts that the next boot would make differently.
report_configured_mounts() {
  local file device mount_point options reload="Then run: ${SUDO}systemctl daemon-reload"
  local -a writable=("${CONF[DATA_DIR]}" "${LOCAL_WAL_DIR}" /var/lib/kubelet "$(image_store_dir)" "${POD_LOGS}")
  local -a executable=("${CONF[KUBELET_BINARY]}" "${CONF[HEALTH_COMMAND]}" "$(image_store_dir)")
  while read -r file device mount_point options; do
    mount_point=${mount_point%/}
    if ! is_mounted "${mount_point:-/}" && contains_any_path "${mount_point}" "${writable[@]:0:2}"; then
      # The "data-dir" check reports this.
      continue
    elif has_mount_restriction "${options}" noauto; then
      if is_mounted "${mount_point}" && contains_any_path "${mount_point}" "${writable[@]}" "${executable[@]}"; then
        warn_about_next_start "${mount_point} would not be mounted at boot, because ${file} has the option noauto" \
          "Remove that option. ${reload}"
      fi
    elif is_mount_device_missing "${device}" "${mount_point:-/}" \
      && { [[ ,${options}, != *,@(nofail|x-systemd.automount),* ]] \
        || contains_any_path "${mount_point}" "${writable[@]}" "${executable[@]}"; }; then
      warn_about_next_start "${mount_point} would fail to mount at boot, because ${device} does not exist" \
        "Correct or remove the entry in ${file}. ${reload}"
    elif is_mounted "${mount_point:-/}"; then
      report_new_mount_restriction "${file}" "${mount_point:-/}" "${options}" ro "${writable[@]}"
      report_new_mount_restriction "${file}" "${mount_point:-/}" "${options}" noexec "${executable[@]}"
    fi
  done < <(list_configured_mounts)
}

# Tests whether a directory is or contains one of some paths, as written or with their symbolic links resolved.
# Arguments: the directory, without a trailing slash; the paths.
contains_any_path() {
  local directory=$1 path
  for path in "${@:2}"; do
    if [[ ${path}/ == "${directory}"/* || $(readlink -m -- "${path}")/ == "${directory}"/* ]]; then
      return 0
    fi
  done
  return 1
}

# Records a "boot" problem if a mount would get a restriction that it does not have now, and holds one of some paths.
# The other checks find out by trying whether the restrictions that are in effect do any harm.
# Arguments: the file that configures the mount; the mount point; its options; `ro` or `noexec`; the paths.
report_new_mount_restriction() {
  local file=$1 mount_point=$2 options=$3 restriction=$4 path target current_options
  has_mount_restriction "${options}" "${restriction}" || return 0
  for path in "${@:5}"; do
    read -r target current_options < <(get_mount_info "${path}" TARGET,OPTIONS) || continue
    if [[ ${target} == "${mount_point}" ]] && ! has_mount_restriction "${current_options}" "${restriction}"; then
      warn_about_next_start "${mount_point} holds ${path}, but would be mounted ${restriction} after a reboot" \
        "Remove that option from ${file}. Then run: ${SUDO}systemctl daemon-reload"
      return 0
    fi
  done
}

# Verdict "units": Checks whether systemd has loaded the current units of kubelet and the container runtime, their
# binaries run, and each has started with its current unit. It appears only with --before-reboot.
report_units() {
  local CURRENT_CHECK=units FAILURE_VERDICT=failed unit
  report_unit_problems kubelet.service
  report_unit_problems "$(print_runtime_unit)"
  for unit in kubelet.service "$(print_runtime_unit)"; do
    if ! has_check_problem units && has_untried_unit_files "${unit}" && systemctl is-active --quiet "${unit}"; then
      fail_check "the files of ${unit} have changed since it started, so its next start is unproven" \
        "Try it while etcd keeps running, and then check again: ${SUDO}systemctl restart ${unit}"
    fi
  done
  pass_check_by_default units "the binaries of kubelet and the container runtime print their versions"
}

# Fails the running check unless systemd has loaded a unit's current files, and the binary that it starts runs.
# Arguments: the unit.
report_unit_problems() {
  local unit=$1 binary version
  if has_unloaded_unit_files "${unit}"; then
    fail_check "the files of ${unit} have changed on disk, so the next start cannot be judged" \
      "Load them, and then check again: ${SUDO}systemctl daemon-reload"
  elif [[ $(systemctl show -p ExecStart "${unit}" 2> /dev/null || true) =~ argv\[\]=(/[^ ]+) ]]; then
    binary=${BASH_REMATCH[1]}
    capture_first_line version run_with_time_limit "${VERSION_TIME_LIMIT}" "${binary}" --version
    if [[ -z ${version} ]] && ! report_noexec_mount "${binary}"; then
      fail_check "${unit} would not start, because ${binary} does not run" "To see the error, run: ${binary} --version"
    fi
  else
    record_not_checked units "systemd does not report the command of ${unit}" \
      "Check the unit: ${SUDO}systemctl cat ${unit}"
  fi
}

# Prints the last line of the report for --before-reboot.
print_reboot_result() {
  local unchecked
  unchecked=$(list_unchecked)
  if ! has_passed_health_checks; then
    printf 'Do not reboot this host: these checks failed: %s' "$(list_checks_with_verdict failed)"
  elif [[ -n ${unchecked} ]]; then
    printf 'No check forbids a reboot, but these could not run: %s' "${unchecked}"
  else
    printf 'No check forbids a reboot. The boot loader, the kernel and the order of units were not checked.'
  fi
}
