# shellcheck shell=bash
# kubelet, and the etcd that it starts and stops. With --root everything here does nothing.

KUBELET_RESTART_BASELINE=0 # how often systemd had restarted kubelet when we started it
HAS_RESTARTED=no           # has this run restarted kubelet?

reload_units() {
  is_live_system || return 0
  journal_append units
  reload_systemd || fail "systemctl daemon-reload failed" "See the messages above."
  is_kubelet_using_bundle_config || fail "kubelet would not start with our configuration: $(kubelet_unit_property ExecStart)" \
    "A later drop-in than ${CONF[KUBELET_DROPIN]##*/} sets ExecStart: see \`systemctl cat kubelet\`."
  start_snapshot_timer "${CONF[BACKUP_SCHEDULE]}"
}

reload_bundlegen_units() {
  is_live_system || return 0
  [[ " ${!JOURNALED_ITEMS[*]} " != *' /etc/systemd/system/bundlegen-'* ]] || reload_systemd || warn "systemctl daemon-reload failed"
  start_snapshot_timer "${CONF[BACKUP_SCHEDULE]}"
}

start_snapshot_timer() {
  is_live_system && [[ -n $1 ]] || return 0
  { control_unit "${SNAPSHOT_TIMER}" enable --now && control_unit "${SNAPSHOT_TIMER}" restart; } \
    || warn "${SNAPSHOT_TIMER} could not be started: no snapshots are taken by themselves"
}

# Restarts it only if what it reads has changed, or to start the new Pod at once.
start_kubelet() {
  local restart=no version=0
  local -a order=()
  is_live_system || return 0
  is_kubelet_enabled_at_boot || { control_unit kubelet.service enable && is_kubelet_enabled_at_boot; } \
    || fail "kubelet could not be enabled: it is $(kubelet_state enabled)" "${ENABLE_KUBELET_HINT}"
  load_rollback_state "${JOURNAL_DIR}"
  detect_expected_restart
  if [[ ${RUNTIME_CHANGES} == yes ]]; then
    stop_kubelet_and_etcd || fail "etcd does not end in the runtime of before" "Stop it by hand."
  elif [[ ${AWAITED} == pod ]]; then
    await_old_pod
    # later ones wait 10 to 15 s before they start the new Pod, unless they are restarted (pkg/kubelet/pod_workers.go, backOffPeriod)
    ! get_kubelet_minor_version version || ((version <= 22)) || restart=yes
  fi
  if is_journaled "${CONF[KUBELET_DROPIN]}" || is_journaled "${CONF[KUBELET_CONFIG]}"; then
    [[ ${HAS_RESTARTED} == yes ]] || restart=yes
  fi
  if [[ ${restart} == yes || $(kubelet_state active) != active ]]; then
    # at the first boot the job for kubelet would wait for us, and we for it
    [[ $(systemctl is-active "${FIRSTBOOT_UNIT##*/}" 2> /dev/null) != activating ]] || order+=(--job-mode=ignore-dependencies)
    control_unit kubelet.service "${order[@]}" restart \
      || fail "kubelet did not start" "Its last words: $(kubelet_log 5)"
    parse_number KUBELET_RESTART_BASELINE "$(kubelet_unit_property NRestarts || true)" || true
    HAS_RESTARTED=yes
  fi
}

# A kubelet that starts does not know the old Pod, and would start the new one beside it.
await_old_pod() {
  local container index part left=600
  find_etcd_processes
  for container in ${ETCD_BEFORE}; do
    # an etcd that is to stay runs on if all is undone before kubelet has noticed anything
    [[ ${container} != /* ]] || continue
    ! is_expected_etcd_container "${container}" || continue
    part=${container%/*}
    # a kubelet that cannot start ends nothing, and leaves the rest of the Pod
    if [[ $(kubelet_state active) != active ]]; then
      part=${container#*/}
      for index in "${!ETCD_PIDS[@]}"; do
        [[ ${ETCD_CONTAINERS[index]-} != "${container}" ]] || terminate_etcd_process "${ETCD_PIDS[index]}"
      done
    fi
    while grep -qsF -- "${part}" /proc/[0-9]*/cgroup && ((left-- > 0)); do
      sleep 0.1
    done
  done
}

# ENABLED ACTIVE: `activating` is a kubelet without a configuration.
restore_kubelet_state() {
  [[ -z ${ROOT} && $1 != none ]] || return 0
  reload_systemd || log_error "systemctl daemon-reload failed" "Run it by hand."
  [[ $1 != disabled || $(kubelet_state enabled) != enabled ]] || control_unit kubelet.service disable || log_error "kubelet could not be disabled again"
  [[ $2 != @(active|activating|reloading) || ${AWAITED}${RUNTIME_CHANGES} != podno ]] || await_old_pod
  # a run right after this one must not find its ports taken
  control_unit kubelet.service stop || log_error "kubelet could not be stopped"
  if [[ $2 != @(active|activating|reloading) ]]; then
    control_unit kubelet.service reset-failed || true
    # nobody starts etcd
    AWAITED=no
    return 0
  fi
  [[ ${RUNTIME_CHANGES} == no ]] || is_expected_etcd_running || stop_kubelet_and_etcd || log_error "etcd does not end in the runtime that kubelet leaves" "Stop it by hand."
  # nobody waits for it to start; until it has, systemd counts the restarts of before
  parse_number KUBELET_RESTART_BASELINE "$(kubelet_unit_property NRestarts || true)" || true
  control_unit kubelet.service start --no-block || log_error "kubelet could not be started again"
}

# -n|-z SECONDS: until it runs, or until it does not.
wait_for_etcd_process() {
  local left=$(($2 * 5))
  until test "$1" "$(list_etcd_pids)"; do
    ((left-- > 0)) || return 1
    sleep 0.2
  done
}

readonly YOUNG_SECONDS=60 # after which kubelet has started what a manifest asks for, or will not

# PLACED: from a manifest that was placed then, and is gone?
is_starting() {
  local moment placed
  get_epoch_seconds moment
  parse_number placed "$1" && ((moment - placed < YOUNG_SECONDS)) && [[ $(kubelet_state active) == active ]] && wait_for_etcd_process -n 10
}

# [PLACED]: after its manifest, which was placed then, is gone. If it fails, its data must stay.
stop_etcd() {
  [[ -z ${ROOT} ]] && { [[ -n $(list_etcd_pids) ]] || is_starting "${1-}"; } || return 0
  log_info "  waiting for etcd to stop"
  if [[ $(kubelet_state active) == active ]] && wait_for_etcd_process -z 90; then
    return 0
  fi
  # whoever undoes this starts kubelet again
  UNITS_TOUCHED=yes
  ! has_interrupted_transaction || write_journal "${HOST_STATE_DIR}/transaction" units || true
  stop_kubelet_and_etcd
}

stop_kubelet_and_etcd() {
  local pid
  control_unit kubelet.service stop || true
  for pid in $(list_etcd_pids); do
    terminate_etcd_process "${pid}"
  done
  wait_for_etcd_process -z 30
}

# kubelet starts etcd again at once. One from before an interrupted run has the right CA.
restart_etcd_for_new_ca() {
  local index
  [[ ${CA_CHANGES} == yes ]] || return 0
  find_etcd_processes
  ETCD_BEFORE+="${ETCD_CONTAINERS[*]} "
  for index in "${!ETCD_PIDS[@]}"; do
    [[ ${ORIGINAL_ETCD_CONTAINERS} == *" ${ETCD_CONTAINERS[index]-} "* ]] || terminate_etcd_process "${ETCD_PIDS[index]-}"
  done
}
