# shellcheck shell=bash
# The "shutdown" verb, which bundlegen-shutdown.service runs when systemd stops it.

readonly SHUTDOWN_RESCUE_SECONDS=300 # How long a shutdown waits for the snapshot of a deleted database.

# Implements the "shutdown" verb: ends etcd while the network is still up. Clients that see their connections close
# switch to another member at once. Otherwise, the watches of an API server would wait 40 seconds for their keepalive.
# A drop-in orders the containers' scopes so that systemd stops them afterward. The unit's time limit bounds the run.
do_shutdown() {
  # The unit also stops when it is restarted or uninstalled.
  if [[ $(systemctl is-system-running 2> /dev/null || true) != stopping ]]; then
    log_info "The system is not shutting down, so etcd keeps running."
    return 0
  fi
  # A shutdown cannot be refused, but it can wait for the only copy of the data. This comes first, because an etcd whose
  # files are gone can crash at any request.
  if has_unsaved_open_database; then
    extend_stop_timeout "${SHUTDOWN_RESCUE_SECONDS}"
    save_open_database || true
  fi
  find_etcd_processes
  end_etcd_processes "${ETCD_PIDS[@]}" || warn "etcd is still running after SIGKILL"
  mark_claim_as_rebooting
}
