# shellcheck shell=bash
# The one way in which a member's etcd is stopped: for a restart, a rollback, `stop` and a shutdown.
#
# On SIGTERM, etcd stops accepting connections and sends its clients to the other members. From 3.5.18, it then waits 7
# seconds for open watches, which never end, and forever for a client that has stopped reading (etcd,
# server/embed/etcd.go, stopServers). SIGKILL closes the watches, so that they resume on another member at once. It
# loses nothing, because etcd flushes each write to its WAL before it acknowledges it.

readonly ETCD_DRAIN_SECONDS=3 # How long the requests in flight have to finish.
readonly ETCD_STOP_SECONDS=20 # How long etcd has for a clean exit, and to vanish after SIGKILL.

# Hands over the leadership, lets the requests in flight finish, and ends the given etcd processes. kubelet restarts
# etcd as long as the Pod manifest exists.
# Arguments: the process IDs.
# Returns: 1 if another host keeps the lock, or if a process is still running, as it is while it waits for a hung disk.
end_etcd_processes() {
  local pid needs_clean_exit=no REQUEST_TIMEOUT_SECONDS=2 HEALTH_REASON='waiting for etcd to exit'
  (($# > 0)) || return 0
  if ! take_turn; then
    log_error "${STOP_ERROR}" "${STOP_HINT}"
    return 1
  fi
  # etcd hands over by itself, but only after it has waited for its clients.
  hand_over_leadership || true
  if needs_clean_etcd_exit; then
    needs_clean_exit=yes
  fi
  for pid in "$@"; do
    terminate_etcd_process "${pid}"
  done
  if [[ ${needs_clean_exit} == yes ]]; then
    retry "${ETCD_STOP_SECONDS}" 0.1 has_etcd_exited "$@" || true
  else
    retry "${ETCD_DRAIN_SECONDS}" 0 has_etcd_drained "$@" || true
  fi
  for pid in "$@"; do
    terminate_etcd_process "${pid}" KILL
  done
  retry "${ETCD_STOP_SECONDS}" 0.1 has_etcd_exited "$@"
}

# Tests whether etcd must be left to exit by itself. That is so in three cases:
# - The database or the WAL was deleted. The snapshot that rescues the data is made from the open database, which gets
#   the last writes from memory when etcd exits.
# - etcd is older than 3.5.6, and can lose a write or diverge when it is killed (etcd, CHANGELOG-3.5.md).
# - It still leads other members, as it does if kubelet has signaled it first. Killing it would cost an election.
needs_clean_etcd_exit() {
  find_replaced_data_file > /dev/null || awk '
    /^etcd_server_version[{]server_version="3[.]([0-4][.][0-9]+|5[.][0-5])"/ { is_old = 1 }
    /^etcd_server_is_leader 1/ { is_leader = 1 }
    /^etcd_network_active_peers[{]/ { peers += $NF }
    END { exit !(is_old || (is_leader && peers > 0)) }' < <(print_local_metrics)
}

# Tests whether the given processes have closed all their files, and with them their connections. An exiting process
# loses its command line earlier, so find_etcd_processes cannot tell.
has_etcd_exited() {
  local pid descriptor
  for pid in "$@"; do
    for descriptor in "/proc/${pid}"/task/*/fd/*; do
      [[ ! -L ${descriptor} ]] || return 1
    done
  done
}

# Waits briefly, and tests whether the given etcd processes have exited or have only streams left, such as watches.
# etcd serves its metrics until it has finished waiting for its clients, and then needs no help to exit.
has_etcd_drained() {
  # Requests that were sent before the clients learned of the stop are still on their way.
  sleep 0.1
  has_etcd_exited "$@" || awk '
    /^grpc_server_started_total[{].*grpc_type="unary"/ { in_flight += $NF; is_reported = 1 }
    /^grpc_server_handled_total[{].*grpc_type="unary"/ { in_flight -= $NF }
    END { exit !(is_reported && in_flight == 0) }' < <(print_local_metrics)
}
