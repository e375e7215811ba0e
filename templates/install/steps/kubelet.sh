# shellcheck shell=bash
# Starting and stopping kubelet and the etcd that it runs. These steps are skipped with --root.

KUBELET_RESTART_BASELINE=0 # systemd's restart count for kubelet when this run last started it.
HAS_RESTARTED_KUBELET=no   # Whether this run has restarted kubelet.
HAS_UPGRADED_KUBELET=no    # Whether that has started another binary than the one that was running.
IS_REPLACING_KUBELET=no    # Whether this run has stopped kubelet, because the start of the next one stops etcd.
HAS_RELOADED_UNITS=no      # Whether systemd has loaded the units that this run installed.

# The output of print_kubelet_start_mark before a rollback started kubelet with other files for a Pod that stays.
MARK_BEFORE_RESTORED_KUBELET=none

# Makes systemd load the units that the etcd Pod depends on, and checks that kubelet will use the bundle's
# configuration. Exits if the reload or the check fails.
# Globals: those of reload_units_once
reload_units() {
  is_live_system || return 0
  journal_append units
  if [[ ${HAS_RELOADED_UNITS} == no ]] && ! has_unloaded_pod_units && is_kubelet_using_bundle_config; then
    return 0
  fi
  reload_units_once
  if ! is_kubelet_using_bundle_config; then
    fail "kubelet would not start with the bundle's configuration; its command is $(kubelet_unit_property ExecStart)" \
      "A drop-in that sorts after ${CONF[KUBELET_DROPIN]##*/} overrides ExecStart." \
      "To find it: ${SUDO}systemctl cat kubelet"
  fi
}

# Tests whether systemd may have an outdated view of kubelet, or of any other unit in the journal but bundlegen's own.
has_unloaded_pod_units() {
  local item
  for item in "${!JOURNALED_ITEMS[@]}"; do
    if [[ ${item} == /etc/systemd/system/* && ${item} != /etc/systemd/system/bundlegen-* ]]; then
      return 0
    fi
  done
  has_unloaded_unit_files kubelet.service
}

# Reloads systemd, unless it has already loaded the units that this run installed. Exits on failure.
# Globals: HAS_RELOADED_UNITS
reload_units_once() {
  if [[ ${HAS_RELOADED_UNITS} == no ]]; then
    reload_systemd || fail "systemctl daemon-reload failed" "See the messages above."
    HAS_RELOADED_UNITS=yes
  fi
}

# Loads and starts bundlegen's own units, which etcd does not need. Exits if the reload fails.
# Globals: those of reload_units_once
activate_bundlegen_units() {
  is_live_system || return 0
  reload_units_once
  start_bundlegen_units "${CONF[BACKUP_SCHEDULE]}"
  # Otherwise, systemctl would warn about every unit on this host until the next reload.
  if is_reload_requested_for_all_units; then
    reload_systemd || warn "systemctl daemon-reload failed"
  fi
}

# Reloads systemd if this run changed a bundlegen unit, and starts bundlegen's units. kubelet is not affected.
reload_bundlegen_units() {
  is_live_system || return 0
  if [[ " ${!JOURNALED_ITEMS[*]} " == *' /etc/systemd/system/'@(bundlegen-|cri*-.scope.d/)* ]]; then
    reload_systemd || warn "systemctl daemon-reload failed"
  fi
  start_bundlegen_units "${CONF[BACKUP_SCHEDULE]}"
}

# Enables and starts the shutdown unit if it is installed, and the snapshot timer unless the given backup schedule is
# empty. Also applies health.timer. A failure only prints a warning.
start_bundlegen_units() {
  local schedule=$1
  is_live_system || return 0
  # The unit acts when it is stopped, so it must be active. Its start may have to wait for the network.
  if [[ -f /etc/systemd/system/${SHUTDOWN_UNIT} ]] \
    && ! control_bundlegen_unit "${SHUTDOWN_UNIT}" enable --now --no-block --no-reload; then
    warn "cannot start ${SHUTDOWN_UNIT}, so a shutdown of this host may cost a leader election" \
      "Enable it: ${SUDO}systemctl enable --now ${SHUTDOWN_UNIT}"
  fi
  apply_timer_settings
  [[ -n ${schedule} ]] || return 0
  if ! control_bundlegen_unit "${SNAPSHOT_TIMER}" enable --now --no-reload \
    || ! control_bundlegen_unit "${SNAPSHOT_TIMER}" restart; then
    warn "cannot start ${SNAPSHOT_TIMER}, so no scheduled snapshots will be taken" \
      "Check the timer: ${SUDO}systemctl status ${SNAPSHOT_TIMER}"
  fi
}

# Enables kubelet and makes sure that it runs with the installed files. Exits on failure.
# A running kubelet is restarted only if its configuration changed, or to start a changed or crashed etcd without delay.
# Globals: HAS_RESTARTED_KUBELET, KUBELET_RESTART_BASELINE, and those of detect_expected_restart
start_kubelet() {
  local needs_restart=no
  is_live_system || return 0
  enable_kubelet
  load_rollback_state "${JOURNAL_DIR}"
  detect_expected_restart
  if [[ ${RUNTIME_CHANGES} == yes ]] && has_task_property no-restart; then
    fail "this bundle must not restart etcd, but it has another container runtime than the installed one" \
      "Build it with the runtime that this member uses, and change that afterward."
  elif [[ ${RUNTIME_CHANGES} == yes ]]; then
    stop_kubelet_and_etcd \
      || fail "etcd did not stop in the previous container runtime" "Stop the etcd process manually."
  elif [[ ${IS_REPLACING_KUBELET} == yes ]]; then
    # etcd keeps serving if the new kubelet does not start.
    try_kubelet_restart || fail "the new kubelet does not keep running" "Last lines of its log:" "$(kubelet_log 5)"
    if [[ ${EXPECTED_RESTART} == pod ]]; then
      wait_for_old_pod_exit
    fi
  elif [[ ${EXPECTED_RESTART} == pod ]]; then
    wait_for_old_pod_exit
    if does_kubelet_delay_new_pod && ! would_swap_stop_kubelet; then
      needs_restart=yes
    fi
  fi
  if [[ ${HAS_RESTARTED_KUBELET} == no ]] \
    && { has_journaled_kubelet_file || { is_etcd_in_back_off && ! would_swap_stop_kubelet; }; }; then
    needs_restart=yes
  fi
  if [[ ${needs_restart} == yes ]] || ! is_kubelet_active; then
    restart_kubelet
  fi
  if [[ ${HAS_UPGRADED_KUBELET} == yes && ${EXPECTED_RESTART} == no ]]; then
    wait_for_upgraded_kubelet
  fi
}

# Tests whether an install or a rollback has to start or restart kubelet: because it is down, because its files change,
# or to spare etcd one of its delays. Call detect_expected_restart first.
needs_kubelet_restart() {
  if ! is_kubelet_active || has_restart_effect 'kubelet runtime' "${!ORIGINAL_FILES[@]}"; then
    return 0
  fi
  case ${EXPECTED_RESTART} in
    pod) does_kubelet_delay_new_pod ;;
    container) has_etcd_restarted_recently ;;
    *) return 1 ;;
  esac
}

# Tests whether kubelet waits 10 to 15 seconds before it starts a changed Pod, unless it is restarted. It does after
# 1.22 (pkg/kubelet/pod_workers.go, backOffPeriod).
does_kubelet_delay_new_pod() {
  local minor
  get_kubelet_minor_version minor && ((minor > 22))
}

# Tests whether kubelet would delay the next start of etcd's container, unless it is restarted. It remembers an exit
# for twice its longest back-off (client-go util/flowcontrol/backoff.go).
has_etcd_restarted_recently() {
  local newest previous
  find_container_logs etcd newest previous && [[ ${previous%/*} == "${newest%/*}" ]] \
    && was_modified_within "${previous}" "$((3 * MAX_BACK_OFF_SECONDS))"
}

# Stops a kubelet that one of another minor version replaces, so that only the new one sees the new Pod manifest.
# Globals: sets IS_REPLACING_KUBELET and HAS_UPGRADED_KUBELET.
stop_outgoing_kubelet() {
  IS_REPLACING_KUBELET=yes HAS_UPGRADED_KUBELET=yes
  control_unit kubelet.service stop || fail "cannot stop kubelet" "To see why, run: ${SUDO}systemctl stop kubelet"
}

# Starts kubelet ahead of its Pod manifest, because kubelet takes about a second to start. Does nothing if the host
# already has a manifest, a member record or a running etcd. Exits on failure.
# Globals: those of restart_kubelet
start_idle_kubelet() {
  if [[ -e ${POD_MANIFEST} || -e ${HOST_STATE_DIR}/member || -n ${ETCD_BEFORE// /} ]]; then
    return 0
  fi
  # kubelet can watch only a directory that exists. If it misses the manifest, it finds it up to 20 seconds later
  # (pkg/kubelet/config/file_linux.go).
  create_directory "${POD_MANIFEST%/*}"
  enable_kubelet
  if has_journaled_kubelet_file || ! is_kubelet_active; then
    restart_kubelet
  fi
}

# Waits up to about 20 seconds to see whether a kubelet of another version stops the running etcd container.
# Otherwise, the old container would pass the health check, and the cluster lock would be released too early.
wait_for_upgraded_kubelet() {
  local running_pids polls_left=40
  running_pids=$(list_etcd_pids)
  [[ -n ${running_pids} ]] || return 0
  log_info "  kubelet has a new version or hostname; waiting to see whether it restarts etcd"
  while [[ $(list_etcd_pids) == "${running_pids}" ]] && ((polls_left-- > 0)); do
    sleep 0.5
  done
}

# Tests whether the open transaction has touched a file that restarts kubelet.
has_journaled_kubelet_file() {
  has_restart_effect 'kubelet runtime' "${!JOURNALED_ITEMS[@]}"
}

# Enables kubelet at boot, unless it is already enabled. Exits on failure.
enable_kubelet() {
  if is_kubelet_enabled_at_boot; then
    return 0
  fi
  if ! control_unit kubelet.service enable || ! is_kubelet_enabled_at_boot; then
    fail "cannot enable kubelet: the unit is $(kubelet_state enabled)" "$(print_enable_kubelet_hint)"
  fi
}

# Restarts kubelet. Exits on failure.
# Globals: those of request_kubelet_restart
restart_kubelet() {
  request_kubelet_restart || fail "kubelet did not start" "Last lines of the kubelet log:" "$(kubelet_log 5)"
}

# Restarts kubelet with its present files, and waits until it has come back.
# Globals: those of request_kubelet_restart
# Returns: 1 if it has not.
try_kubelet_restart() {
  local mark
  if has_unloaded_unit_files kubelet.service; then
    reload_systemd || true
  fi
  mark=$(print_kubelet_start_mark)
  clear_admission_marks
  request_kubelet_restart && wait_for_kubelet_return "${mark}"
}

# Restarts kubelet.
# Globals: HAS_RESTARTED_KUBELET, HAS_UPGRADED_KUBELET, KUBELET_RESTART_BASELINE
# Returns: 1 if systemd reports a failure.
request_kubelet_restart() {
  if [[ ${HAS_RESTARTED_KUBELET} == no ]] && may_kubelet_recreate_pod; then
    HAS_UPGRADED_KUBELET=yes
  fi
  control_unit kubelet.service restart || return 1
  get_kubelet_restart_count KUBELET_RESTART_BASELINE || true
  HAS_RESTARTED_KUBELET=yes
}

# Ends the etcd of the replaced Pod, and waits for the Pod's other processes to exit.
# A restarted kubelet does not know about the old Pod and would start the new one next to it.
wait_for_old_pod_exit() {
  local container index
  for container in ${ETCD_BEFORE}; do
    # Skip an etcd outside a Pod, and one that keeps running because a rollback finished before kubelet saw a change.
    if [[ ${container} == /* ]] || is_expected_etcd_container "${container}"; then
      continue
    fi
    find_etcd_processes
    for index in "${!ETCD_PIDS[@]}"; do
      if [[ ${ETCD_CONTAINERS[index]%/*} == "${container%/*}" ]]; then
        end_etcd_processes "${ETCD_PIDS[index]}" || true
        break
      fi
    done
    # If kubelet is not running, nothing stops the rest of the Pod.
    if is_kubelet_active; then
      wait_for_cgroup_exit "${container%/*}" || true
    else
      wait_for_cgroup_exit "${container#*/}" || true
    fi
  done
}

# Waits up to about 60 seconds until a Pod or a container has no process left.
# Arguments: its part of a value in ETCD_CONTAINERS. An empty string stands for an etcd outside a Pod.
# Returns: 1 on timeout, or if the container runtime is stopped.
wait_for_cgroup_exit() {
  local cgroup_name=$1 polls_left=600
  while [[ -n ${cgroup_name} ]] && grep -qsF -- "${cgroup_name}" /proc/[0-9]*/cgroup; do
    # Asking systemd costs more than a poll, so it is not done at each one.
    if ((polls_left-- == 0)) || { ((polls_left % 20 == 0)) && is_runtime_stopped; }; then
      return 1
    fi
    sleep 0.1
  done
}

# Returns kubelet.service to its journaled state during a rollback. Errors are printed, and the rollback continues.
# Arguments: the previous output of `systemctl is-enabled` ("none" if unknown); that of `systemctl is-active`.
# Globals: EXPECTED_RESTART, KUBELET_RESTART_BASELINE, MARK_BEFORE_RESTORED_KUBELET
restore_kubelet_state() {
  local enabled_state=$1 active_state=$2 was_running=no
  if ! is_live_system || [[ ${enabled_state} == @(none|not-found) ]] || is_runtime_removed_by_rollback; then
    return 0
  fi
  # A kubelet without a configuration restarts continuously, which systemd reports as "activating".
  if [[ ${active_state} == @(active|activating|reloading) ]]; then
    was_running=yes
  fi
  reload_systemd || log_error "systemctl daemon-reload failed" "Run it manually: ${SUDO}systemctl daemon-reload"
  if [[ ${enabled_state} == disabled && $(kubelet_state enabled) == enabled ]]; then
    control_unit kubelet.service disable || log_error "cannot disable kubelet" "Run: ${SUDO}systemctl disable kubelet"
  fi
  if [[ ${was_running} == yes && ${EXPECTED_RESTART} == pod && ${RUNTIME_CHANGES} == no ]]; then
    wait_for_old_pod_exit
  fi
  if [[ ${was_running} == yes ]] && ! needs_kubelet_restart_after_rollback; then
    return 0
  fi
  # Stop kubelet synchronously, so that a run that follows immediately finds its ports free.
  control_unit kubelet.service stop || log_error "cannot stop kubelet" "Run: ${SUDO}systemctl stop kubelet"
  if [[ ${was_running} == no ]]; then
    control_unit kubelet.service reset-failed || true
    # Without kubelet, no etcd will start.
    EXPECTED_RESTART=no
    return 0
  fi
  if [[ ${RUNTIME_CHANGES} == yes ]] && ! is_expected_etcd_running; then
    stop_kubelet_and_etcd \
      || log_error "etcd did not stop in the container runtime that is being replaced" "Stop the etcd process manually."
  fi
  if [[ ${EXPECTED_RESTART} == no && ${active_state} == active && -n ${ORIGINAL_ETCD_CONTAINERS// /} ]] \
    && [[ -e ${POD_MANIFEST} ]] && has_restart_effect kubelet "${!ORIGINAL_FILES[@]}"; then
    MARK_BEFORE_RESTORED_KUBELET=$(print_kubelet_start_mark)
    clear_admission_marks
  fi
  # The start below does not block, and systemd keeps reporting the old restart count until kubelet has started.
  get_kubelet_restart_count KUBELET_RESTART_BASELINE || true
  control_unit kubelet.service start --no-block || log_error "cannot start kubelet" \
    "Run: ${SUDO}systemctl start kubelet"
}

# Tests whether a rollback that has restored the files must restart kubelet. A failed run that has changed neither the
# Pod nor kubelet's files leaves it alone, because whatever made the run fail may keep kubelet from starting.
needs_kubelet_restart_after_rollback() {
  if [[ ${RUNTIME_CHANGES} == yes ]] || ! is_kubelet_active; then
    return 0
  elif has_restart_effect 'kubelet runtime' "${!ORIGINAL_FILES[@]}"; then
    would_swap_stop_kubelet || return 0
    warn "kubelet was not restarted with its previous files, because it would not start while swap is enabled" \
      "Turn swap off, and restart kubelet: $(print_as_root 'swapoff -a && systemctl restart kubelet')"
    return 1
  elif would_swap_stop_kubelet; then
    return 1
  fi
  [[ ${EXPECTED_RESTART} == pod ]] || { [[ -z $(list_etcd_pids) ]] && has_etcd_restarted_recently; }
}

# Waits up to about 5 seconds until this member's etcd process is running.
# Returns: 1 on timeout.
wait_for_etcd_process() {
  local polls_left=25
  while [[ -z $(list_etcd_pids) ]]; do
    ((polls_left-- > 0)) || return 1
    sleep 0.2
  done
}

# Stops etcd after its manifest was removed. Unless kubelet is seen to remove the Pod, stops kubelet too.
# Arguments: optionally `yes` if the manifest was removed only just now, so that kubelet may still start etcd from it.
# Globals: UNITS_TOUCHED
# Returns: 1 if etcd is still running. The caller must not move its data in that case.
stop_etcd() {
  local had_manifest=${1:-no} container
  is_live_system || return 0
  if [[ -z $(list_etcd_pids) ]]; then
    if [[ ${had_manifest} == no ]] || ! is_kubelet_active; then
      return 0
    fi
    # kubelet needs this time to finish the start or to remove the Pod's sandbox, which would otherwise stay behind.
    wait_for_etcd_process || true
  fi
  log_info "  waiting for etcd to stop"
  find_etcd_processes
  container=${ETCD_CONTAINERS[0]-}
  # Only the end of the Pod shows that kubelet has noticed the removal, and will not start etcd again.
  if [[ -n ${container} ]] && is_kubelet_active && end_etcd_processes "${ETCD_PIDS[@]}" \
    && wait_for_cgroup_exit "${container%/*}" && [[ -z $(list_etcd_pids) ]]; then
    return 0
  fi
  # Record that kubelet is being stopped, so that a rollback starts it again.
  UNITS_TOUCHED=yes
  if has_interrupted_transaction; then
    write_journal "${HOST_STATE_DIR}/transaction" units || true
  fi
  stop_kubelet_and_etcd
}

# Stops kubelet and then etcd.
# Returns: 1 if etcd is still running, as it is while it waits for a disk that hangs.
stop_kubelet_and_etcd() {
  control_unit kubelet.service stop || true
  find_etcd_processes
  end_etcd_processes "${ETCD_PIDS[@]}" || return 1
  # The runtime may have been starting a container for kubelet.
  find_etcd_processes
  end_etcd_processes "${ETCD_PIDS[@]}"
}

# Stops kubelet and etcd while the Pod manifest stays in place. Exits with EXIT_FAILED if either keeps running.
# Arguments: optionally the kind of stop that has passed the gate, which is asked again if kubelet is slow to stop.
stop_member_processes() {
  local kind=${1-} state_before started_at now
  state_before=$(kubelet_state active)
  if [[ -n ${kind} ]]; then
    get_uptime_seconds started_at
    control_unit kubelet.service stop || true
    get_uptime_seconds now
    if ((now - started_at > 1)) && ! can_spare_member "${kind}"; then
      restart_kubelet
      fail "etcd was not stopped: ${STOP_ERROR}" "${STOP_HINT}"
    fi
  fi
  if ! stop_kubelet_and_etcd; then
    # The signal takes effect later, and the member would then stay down without kubelet.
    if [[ ${state_before} == active ]]; then
      restart_kubelet
    fi
    fail "etcd is still running after SIGKILL" \
      "Its container may be paused, or its disk may hang. Check the kernel log: ${SUDO}journalctl -k -p err -n 50" \
      "Resume the container, or else reboot this host."
  fi
  if [[ $(kubelet_state active) == @(active|activating|reloading) ]]; then
    fail "kubelet did not stop, so it will start etcd again" "To see why, run: ${SUDO}systemctl stop kubelet"
  fi
}

# Terminates etcd if its CA, its runtime or another file that it reads at startup has changed. kubelet restarts it
# immediately. During a rollback, an etcd that has run since before the change already has the right files and is left
# running. Call load_rollback_state first.
# Globals: ETCD_BEFORE
restart_etcd_if_needed() {
  local index
  local -a outdated_pids=()
  [[ ${MUST_STOP_ETCD} == yes ]] || return 0
  find_etcd_processes
  ETCD_BEFORE+="${ETCD_CONTAINERS[*]} "
  for index in "${!ETCD_PIDS[@]}"; do
    if [[ ${ORIGINAL_ETCD_CONTAINERS} != *" ${ETCD_CONTAINERS[index]} "* ]]; then
      outdated_pids+=("${ETCD_PIDS[index]}")
    fi
  done
  if ((${#outdated_pids[@]} == ${#ETCD_PIDS[@]})) && has_restart_effect runtime "${!ORIGINAL_FILES[@]}"; then
    stop_etcd_sandbox
  fi
  end_etcd_processes "${outdated_pids[@]}" || true
}

# Stops the local etcd, and exits with EXIT_FAILED if it keeps running.
stop_etcd_or_fail() {
  stop_etcd || fail "etcd did not stop" "Stop it manually, then run this bundle again."
}
