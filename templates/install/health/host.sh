# shellcheck shell=bash
# The health versions of preflight checks whose result depends on the change being installed. See checks/table.sh.

# Verdict "boot": Checks whether the images, the runtime, the data disk and the address would survive a reboot.
report_boot() {
  check_kept_images
  # The data-dir check reports the data disk.
  has_missing_mount "${CONF[DATA_DIR]}" || has_missing_mount "${LOCAL_WAL_DIR}" || true
  FAILURE_VERDICT=${NEXT_START_VERDICT} report_missing_mounts "${MISSING_MOUNT}"
  report_configured_mounts
  check_boot
}

# Records the "destinations" verdict if the "files" check has found a problem: whether a bundle could repair that.
report_destinations() {
  if has_check_problem files; then
    check_destinations
  fi
}

# Records the "clock" verdict. The "expiry" check covers a clock that is ahead.
report_clock() {
  local now
  get_epoch_seconds now
  if ((now < CONF[NOT_BEFORE])); then
    check_clock
  fi
  pass_check_by_default clock "the system time is $(iso_time "${now}")"
}

# Records the "ports" verdict. No other process can take the ports while etcd and kubelet are running.
report_ports() {
  if has_check_problem container || has_check_problem kubelet; then
    check_ports
  fi
  pass_check_by_default ports "found no conflict over the ports of etcd and kubelet"
}

# Verdict "data-mount": Checks whether the Pod manifest keeps etcd's data in the specified directory.
report_data_mount() {
  local data_dir
  if ! has_check_problem files; then
    pass_check_by_default data-mount "the Pod manifest is unmodified"
  elif data_dir=$(find_relocated_data_dir); then
    warn_about_next_start \
      "${POD_MANIFEST} keeps etcd's data in ${data_dir}, but the specification says ${CONF[DATA_DIR]}" \
      "$(print_relocated_data_hint "${data_dir}")"
  fi
  pass_check_by_default data-mount "no Pod manifest points etcd to a data directory other than ${CONF[DATA_DIR]}"
}

# Calls report_installed_files, after a warning about any CA key that could not be deleted.
report_member_files() {
  local problem
  if [[ ${VERB} == health ]] && ! has_interrupted_transaction && problem=$(describe_ca_key_leftovers); then
    record_verdict files warning "${problem%%$'\n'*}" "${problem#*$'\n'}"
  fi
  report_installed_files
}
