# shellcheck shell=bash
# Starting and removing the containerd that a bundle provides. Members and control planes share this code.

# The empty directories that containerd and kubelet create, each after its parent.
readonly RUNTIME_PLUGIN_DIRS=(
  /etc/cni{,/net.d} /opt/cni{,/bin} /usr/libexec{,/kubernetes{,/kubelet-plugins{,/volume{,/exec}}}}
)

# Journals the directories that containerd and kubelet are about to create or fill, so that a rollback removes them.
# Does nothing unless this run installs containerd for the first time.
journal_runtime_dirs() {
  local dir
  local -a entries=()
  if ! has_managed_binaries || [[ -e ${CONTAINERD_UNIT} || -e ${HOST_STATE_DIR}/bundle/MANIFEST ]] \
    || has_journal_entry "${JOURNAL_DIR}" runtime; then
    return 0
  fi
  for dir in "${RUNTIME_PLUGIN_DIRS[@]}" "${RUNTIME_STATE_DIRS[@]}"; do
    if [[ ! -e ${dir} && ! -L ${dir} ]]; then
      entries+=("folder ${dir}")
    fi
  done
  for dir in "${RUNTIME_STATE_DIRS[@]}"; do
    if ! compgen -G "${dir}/*" > /dev/null && ! compgen -G "${dir}/.[!.]*" > /dev/null; then
      entries+=("runtime ${dir}")
    fi
  done
  if ((${#entries[@]} > 0)); then
    write_journal "${JOURNAL_DIR}" "${entries[@]}"
  fi
}

# Tests whether the open transaction has replaced a file of containerd or kubelet.
has_journaled_runtime_file() {
  has_restart_effect runtime "${!JOURNALED_ITEMS[@]}"
}

# Tests whether containerd is running and starts at boot.
is_containerd_active_and_enabled() {
  [[ $(systemctl show -p ActiveState -p UnitFileState containerd.service 2> /dev/null) =~ =active.*=enabled$ ]]
}

# Enables containerd at boot, without reloading systemd. Exits on failure.
enable_containerd() {
  if ! control_unit containerd.service enable --no-reload; then
    fail "cannot enable containerd" "To see the reason, run: ${SUDO}systemctl enable containerd.service"
  fi
}

# Enables containerd, reloads systemd, and waits until containerd responds. Restarting containerd does not affect
# running containers. Exits on failure.
# Arguments: `start`, or `restart` to load changed files.
run_containerd() {
  local action=$1
  if [[ ${action} == restart ]]; then
    enable_containerd
  fi
  reload_systemd || fail "systemctl daemon-reload failed" "See the messages above."
  if [[ ${action} == start ]]; then
    # systemd may report an outdated state until it has been reloaded.
    if is_containerd_active_and_enabled; then
      return 0
    fi
    enable_containerd
  fi
  if ! control_unit containerd.service "${action}" || ! wait_for_runtime; then
    fail "containerd did not start" "Last lines of the containerd log:" \
      "$(journalctl --unit containerd.service --lines 5 --no-pager --output cat 2> /dev/null || true)"
  fi
}

# Stops and disables kubelet, its containers and containerd, before a rollback removes their files.
# Returns: 1, after printing an error, if one of the services keeps running.
shut_down_runtime() {
  shut_down_unit kubelet.service || return 1
  if [[ -f ${CONTAINERD_UNIT} && -x ${BINARY_DIR}/containerd ]]; then
    # The containers can be reached only through containerd, which an interrupted rollback may have stopped already.
    control_unit containerd.service start || true
    if has_unfinished_import; then
      discard_unfinished_import || true
    fi
    remove_pod_containers
  fi
  shut_down_unit containerd.service
}

# Stops and disables a unit, which need not exist.
# Arguments: the unit.
# Returns: 1, after printing an error, if it is still running.
shut_down_unit() {
  local unit=$1
  control_unit "${unit}" stop || true
  control_unit "${unit}" disable || true
  control_unit "${unit}" reset-failed || true
  if [[ $(systemctl is-active "${unit}" 2> /dev/null) == active ]]; then
    report_rollback_error "cannot stop ${unit}" "Stop it manually: ${SUDO}systemctl stop ${unit}"
  fi
}
