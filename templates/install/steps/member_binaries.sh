# shellcheck shell=bash
# The steps of a member's install and rollback that concern the binaries in its bundle. Without them, they do nothing.

# Prepares for replacing binaries.
prepare_for_binaries() {
  has_managed_binaries || return 0
  journal_append units
  journal_runtime_dirs
}

# Makes sure that containerd runs with the installed files. Exits on failure.
# Globals: sets HAS_RELOADED_UNITS.
start_containerd() {
  has_managed_binaries || return 0
  # Enable a new kubelet now, so that one reload of systemd covers both units. enable_kubelet reports a failure later.
  if [[ ${JOURNALED_ITEMS[${KUBELET_UNIT}]-} == absent ]]; then
    control_unit kubelet.service enable --no-reload || true
  fi
  if has_journaled_runtime_file; then
    run_containerd restart
  elif [[ ${TASK} == restore ]] && is_containerd_prepared; then
    return 0
  else
    run_containerd start
  fi
  HAS_RELOADED_UNITS=yes
}

# Tests whether containerd is running and starts at boot, in a way that does not need a reload of systemd.
is_containerd_prepared() {
  systemctl is-enabled --quiet containerd.service 2> /dev/null && is_containerd_active_and_enabled
}

# Makes systemd and containerd use the files that a rollback has restored. A failure only prints a warning.
# Call it before the Pod manifest is restored, so that kubelet does not lose containerd while it replaces the Pod.
reload_restored_runtime() {
  has_managed_binaries || return 0
  remove_unpacked_binaries
  is_live_system || return 0
  reload_systemd || warn "systemctl daemon-reload failed"
  if is_runtime_removed_by_rollback || ! has_restart_effect runtime "${!ORIGINAL_FILES[@]}"; then
    return 0
  fi
  # The kubelet that is being replaced must not be the one that starts etcd again. restore_kubelet_state starts it.
  if [[ ${MUST_STOP_ETCD} == yes && ${UNITS_TOUCHED} == yes ]]; then
    control_unit kubelet.service stop || true
  fi
  if ! control_unit containerd.service restart || ! wait_for_runtime; then
    warn "containerd did not start with its previous files" "Check its log: ${SUDO}journalctl -u containerd -n 50"
  fi
}
