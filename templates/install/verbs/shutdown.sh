# shellcheck shell=bash
# The "shutdown" verb, which bundlegen-shutdown.service runs when systemd stops it.

readonly SHUTDOWN_RESCUE_SECONDS=300 # How long a shutdown waits for the snapshot of a deleted database.

# Implements the "shutdown" verb: hands over leadership and stops etcd while the network is still up.
# A drop-in orders the containers' scopes so that systemd stops them afterward. The unit's time limit bounds the run.
do_shutdown() {
  local pid is_hanging=no REQUEST_TIMEOUT_SECONDS=1
  # The unit also stops when it is restarted or uninstalled.
  if [[ $(systemctl is-system-running 2> /dev/null || true) != stopping ]]; then
    log_info "The system is not shutting down, so etcd keeps running."
    return 0
  fi
  [[ -n $(list_etcd_pids) ]] || return 0
  # etcd hands over by itself when it stops, but only after it has waited for its clients to disconnect.
  if has_address "${CONF[ADDRESS]}" && ! hand_over_leadership && [[ -z ${HTTP_STATUS} ]]; then
    is_hanging=yes
  fi
  # A shutdown cannot be refused, but it can wait for the only copy of the data.
  if has_unsaved_open_database; then
    extend_stop_timeout "${SHUTDOWN_RESCUE_SECONDS}"
    save_open_database || true
  fi
  # Clients that see their connections close switch to another member at once, instead of waiting for a timeout.
  for pid in $(list_etcd_pids); do
    terminate_etcd_process "${pid}"
  done
  if ! wait_for_etcd_process stopped 2 && [[ ${is_hanging} == yes ]]; then
    # systemd would wait for it next. This loses nothing, because etcd flushes each write before it acknowledges it.
    for pid in $(list_etcd_pids); do
      terminate_etcd_process "${pid}" KILL
    done
  fi
}
