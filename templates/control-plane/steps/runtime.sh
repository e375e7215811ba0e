# shellcheck shell=bash
# The steps that start the containerd and the kubelet that a bundle provides.

# Starts containerd if the bundle provides it. A running one is left for the operator to restart. Exits on failure.
start_containerd() {
  if has_managed_binaries; then
    run_containerd start
  fi
}

# Makes the bundle's kubelet start at boot. Exits on failure.
enable_managed_kubelet() {
  control_unit kubelet.service enable --no-reload || fail "cannot enable kubelet" "Run: ${SUDO}systemctl enable kubelet"
}

# Prints the command that restarts the services whose files this run has replaced, or nothing if there are none.
print_service_restart_step() {
  if [[ ${IS_UPDATE} == yes ]] && has_journaled_runtime_file; then
    log_info "Last, to use the new binaries, run this command on this host: ${SUDO}systemctl restart containerd kubelet"
  fi
}
