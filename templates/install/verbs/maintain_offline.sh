# shellcheck shell=bash
# The defragmentation of a large database, for which the "maintain" verb stops the member.
#
# A running etcd holds all requests and watch events while it defragments, and an API server keeps sending it a share of
# its requests. Clients leave a stopped member at once. etcd's --stop-grpc-service-on-defrag helps only those that use
# gRPC health checks, which the API server does not.

readonly OFFLINE_DEFRAGMENTATION_MIB=100 # Below this size, the pause of a running etcd is brief.

IS_STOPPED_FOR_DEFRAGMENTATION=no # Whether this run has to start kubelet again.

# Tests whether the measured database is large enough to stop the member for, and whether the member would start again.
can_defragment_offline() {
  # With NOSPACE, no write can stall, and some of kubelet's probes would fail after a restart.
  if ((MEASURED_USED_BYTES < OFFLINE_DEFRAGMENTATION_MIB * 1048576)) || has_nospace_alarm; then
    return 1
  fi
  if ! is_kubelet_active || find_replaced_data_file > /dev/null || ! (can_start_again) \
    || ! run_etcdutl version > /dev/null 2>&1; then
    log_info "  etcd might not start again, or its image has no etcdutl, so it keeps running and its clients will wait"
    log_info "  To check this host, run: ${CONF[HEALTH_COMMAND]} --before-reboot"
    return 1
  fi
}

# Tests whether this host passes the checks of --before-reboot that concern itself. Call it in a subshell.
can_start_again() {
  NEXT_START_VERDICT=failed
  run_host_health_checks
  CURRENT_CHECK=units FAILURE_VERDICT=failed
  report_unit_problems kubelet.service
  ((FAILED_CHECK_COUNT == 0))
}

# Stops the member, defragments its database, and starts kubelet again. Exits with EXIT_UNHEALTHY on failure.
# etcdutl writes a copy and then renames it, so an interruption leaves the database as it was.
# Globals: IS_STOPPED_FOR_DEFRAGMENTATION
defragment_offline() {
  local output hint="Check the health of etcd: ${CONF[HEALTH_COMMAND]} --cluster --wait 300"
  log_info "  stopping etcd, so that its clients use the other members. If this run is killed: systemctl start kubelet"
  IS_STOPPED_FOR_DEFRAGMENTATION=yes
  at_exit start_after_defragmentation
  if ! stop_kubelet_and_etcd || [[ $(kubelet_state active) == @(active|activating|reloading) ]]; then
    die "${EXIT_UNHEALTHY}" "kubelet or etcd did not stop, so the database was not defragmented" "${hint}"
  fi
  if ! output=$(run_etcdutl defrag --data-dir "${CONF[DATA_DIR]}" 2>&1); then
    sanitize_line "${output##*$'\n'}"
    die "${EXIT_UNHEALTHY}" "etcdutl did not defragment the database: ${SANITIZED_LINE:0:300}" "${hint}"
  fi
  start_after_defragmentation
}

# Starts kubelet if defragment_offline has stopped it. An etcdutl that is still running is ended first.
# Globals: IS_STOPPED_FOR_DEFRAGMENTATION
start_after_defragmentation() {
  [[ ${IS_STOPPED_FOR_DEFRAGMENTATION} == yes ]] || return 0
  remove_helper_container
  control_unit kubelet.service start || log_error "cannot start kubelet" "Run: systemctl start kubelet"
  IS_STOPPED_FOR_DEFRAGMENTATION=no
}
