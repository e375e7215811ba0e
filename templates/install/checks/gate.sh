# shellcheck shell=bash
# The gate, which decides whether this member may stop: for a restart, a rollback, `stop`, a rejoin or a removal.
#
# This file has the known obstacles and the quorum. A list of obstacles is never complete, so steps/gate.sh also lets
# kubelet start a trial Pod. An obstacle is listed here only if the trial cannot find it, if finding it that way would
# do harm, or if its remedy is better than etcd's or kubelet's error.
#
# A caller first names the downtime that it accepts:
#   none    The other members must keep a quorum.
#   small   The same, unless the cluster has only one or two members, or no quorum to lose.
#   any     The cluster may lose its quorum, but members still take turns.
#   outage  All members stop together.
# It then lists the questions that do not apply, because it replaces what they ask about:
#   host        The files and directories of the host. A bundle's preflight has judged those that it installs.
#   images      The images of the Pod that starts next. A bundle imports its own.
#   kubelet     The next start of kubelet. The run keeps the one that is running.
#   trial       The trial Pod, and kubelet's present files. The run replaces those, and may then ask again.
#   containers  The same, and the container runtime with its present files.
#   etcd        Whether the etcd of the trial Pod works. kubelet must still be able to start it.
#   disk        The space on the disks, and whether they accept writes.
#   data        The member's data.
#   peers       The connections to the other members.
#   restart     All of the above, because the member is not meant to start again.

# The first reason why the member must not stop, as find_stop_obstacle has found it.
STOP_CHECK='' # The name of the check.
STOP_ERROR=''
STOP_HINT=''

WAS_MEMBER_SERVING=no # Whether the gate has found this member serving in this run.

# Records the verdicts on whether this member may stop. It skips a check that already has a verdict.
# A member that is down is asked only about the quorum, so that nothing holds back its repair.
# Arguments: the accepted downtime; the questions that do not apply.
# Globals: sets the same variables as assess_quorum, unless the downtime is `outage`.
judge_stop() {
  local downtime=$1 waived_list=" ${*:2} " FAILURE_VERDICT=failed NEXT_START_VERDICT=failed
  if [[ ${waived_list} != *' restart '* ]] && is_local_member_in_service; then
    report_start_obstacles "${waived_list}"
  fi
  if [[ ${downtime} != outage ]]; then
    CURRENT_CHECK=quorum report_quorum_without_member "${downtime}"
  fi
}

# Tests whether the local member votes or answers reads, whatever its alarms. One that is running counts if it did so
# earlier in this run, or at a second attempt. Otherwise, a slow answer or the stop of other members would skip every
# check.
# Globals: sets WAS_MEMBER_SERVING.
is_local_member_in_service() {
  [[ -n $(list_etcd_pids) ]] || return 1
  [[ ${WAS_MEMBER_SERVING} == yes ]] || is_local_member_serving || is_local_member_serving || return 1
  WAS_MEMBER_SERVING=yes
}

# Tests whether judge_stop refuses. The verdicts of the preflight are kept, because the receipt lists them.
# Arguments: those of judge_stop.
# Globals: sets STOP_CHECK, STOP_ERROR and STOP_HINT.
find_stop_obstacle() {
  local index CHECK_NAME CHECK_VERDICT CHECK_STATE CHECK_TEXT CHECK_HINT CHECK_CODE CHECK_KIND CHECK_PATHS
  local CHECK_EDITED_PATHS FAILED_CHECK_COUNT CHECKS_WITH_PROBLEMS
  local -A METRIC_VALUES=()
  clear_verdicts
  judge_stop "$@"
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_VERDICT[index]} == failed ]]; then
      STOP_CHECK=${CHECK_NAME[index]} STOP_ERROR=${CHECK_TEXT[index]//$'\n'/ } STOP_HINT=${CHECK_HINT[index]}
      if [[ ${STOP_CHECK} != quorum ]]; then
        STOP_ERROR="etcd might not start again: ${STOP_ERROR}"
      fi
      return 0
    fi
  done
  return 1
}

# Tests whether the cluster could not afford it if kubelet, restarted with changed files, denied the member's Pod.
# Globals: those of find_stop_obstacle.
find_kubelet_restart_obstacle() {
  find_stop_obstacle small restart || return 1
  STOP_ERROR="a restart of kubelet with changed files can stop etcd, and ${STOP_ERROR}"
}

# Tests whether this bundle changes files of the kubelet that runs a serving member.
# Globals: overwrites DESIRED_FILES and MISSING_FILES.
would_install_restart_kubelet() {
  local path
  is_live_system || return 1
  DESIRED_FILES=()
  for path in "${ENTRY_PATH[@]}"; do
    if has_restart_effect kubelet "${path}"; then
      add_desired_file "${path}"
    fi
  done
  has_missing_files && is_local_member_in_service
}

# Records what would keep the running etcd from starting again.
# Arguments: the questions that do not apply, each surrounded by spaces.
report_start_obstacles() {
  local waived_list=$1
  ask_unless_waived "${waived_list}" disk report_disk_space
  if [[ ${waived_list} != *' disk '* && ${FAILED_CHECK_COUNT} == 0 ]]; then
    CURRENT_CHECK=disk report_stalled_dir
  fi
  ask_unless_waived "${waived_list}" swap report_swap_for_restart kubelet
  if [[ ${waived_list} == *' '@(trial|containers)' '* ]]; then
    waived_list+='kubelet '
  fi
  if is_runtime_restored_by_run; then
    waived_list+='containers '
  fi
  if [[ ${waived_list} != *' host '* ]]; then
    # No bundle is being installed, so from here on the checks judge this host's files, as for bundlegen-health.
    local VERB=health FILES_IN_PLACE=yes
    ask_unless_waived "${waived_list}" leftovers report_duplicate_manifests
    ask_unless_waived "${waived_list}" drop-ins check_drop_ins
    ask_unless_waived "${waived_list}" runtime check_runtime containers
    # What these would report about the next boot does not keep etcd from starting now.
    NEXT_START_VERDICT=warning ask_unless_waived "${waived_list}" data-dir report_data_dir data
    NEXT_START_VERDICT=warning ask_unless_waived "${waived_list}" kubelet-host check_kubelet_host kubelet
    ask_unless_waived "${waived_list}" kubelet-files check_kubelet_files kubelet
    # A restart would find these too, but it would end the kubelet that is running.
    ask_unless_waived "${waived_list}" kubelet report_missing_kubelet
    ask_unless_waived "${waived_list}" kubelet-flags check_kubelet_flags kubelet
  fi
  ask_unless_waived "${waived_list}" boot check_next_images images
  # Unlike the trial Pod, this works in a preflight and without kubelet. It could hang on a stalled disk.
  if [[ ${FAILED_CHECK_COUNT} == 0 ]]; then
    ask_unless_waived "${waived_list}" containers report_containers
  fi
  ask_unless_waived "${waived_list}" data health_data
  ask_unless_waived "${waived_list}" source check_source peers
  ask_unless_waived "${waived_list}" peers report_new_peer_connections
}

# Tests whether the bundle's binaries of the runtime are missing or changed. An install puts them back.
is_runtime_restored_by_run() {
  has_managed_binaries && ! has_installed_runtime_binaries
}

# Runs one check of the gate, unless its question does not apply or it already has a verdict.
# Arguments: the questions that do not apply; the check; its function; its question, if that has another name.
ask_unless_waived() {
  local waived_list=$1 CURRENT_CHECK=$2 handler=$3 question=${4:-$2}
  if [[ ${waived_list} != *" ${question} "* ]] && ! has_verdict "${CURRENT_CHECK}"; then
    "${handler}"
  fi
}

# Fails the running check if a directory that the start of a Pod writes to does not accept writes.
report_stalled_dir() {
  local stall
  if stall=$(describe_stalled_dir); then
    fail_check "${stall}" "$(print_stalled_dir_hint)"
  fi
}

# Describes the first such directory.
# Returns: 1 if there is none.
describe_stalled_dir() {
  local dir
  dir=$(find_stalled_dir "${POD_LOGS}" /var/lib/kubelet "$(image_store_dir)" "${CONF[DATA_DIR]}") || return 1
  printf '%s has not accepted a write for %d seconds' "${dir}" "${STALLED_DIR_SECONDS}"
}

# Prints where to look for the cause of a stalled directory.
print_stalled_dir_hint() {
  printf 'Its disk hangs, or its file system is frozen. Check the kernel log: %s' \
    "${SUDO}journalctl -k -p warning -n 50"
}

# Fails the running check if swap would end kubelet for good at its next restart.
report_swap_for_restart() {
  if would_swap_stop_kubelet; then
    fail_check "swap is enabled, so kubelet would refuse to start" "Turn it off: ${SUDO}swapoff -a"
  fi
}

# Fails the running check if kubelet's binary cannot be executed.
report_missing_kubelet() {
  if [[ ! -x ${CONF[KUBELET_BINARY]} ]] && ! report_noexec_mount "${CONF[KUBELET_BINARY]}"; then
    fail_check "${CONF[KUBELET_BINARY]} is missing or is not executable" \
      "Install kubelet ${CONF[KUBERNETES_VERSION]}, or run the bundle again if it provides kubelet."
  fi
}

# Checks that the runtime has the images of the Pod that starts next. In a rollback, that is the previous one.
check_next_images() {
  local manifest=${ORIGINAL_FILES[${POD_MANIFEST}]-} previous_config=${ORIGINAL_FILES[${CONTAINERD_CONFIG}]-} sandbox=''
  if [[ ! -f ${manifest} ]]; then
    manifest=${POD_MANIFEST}
  fi
  if [[ -f ${previous_config} ]]; then
    sandbox=$(print_bundled_sandbox_image "${previous_config}")
  fi
  POD_MANIFEST=${manifest} check_kept_images "${sandbox}"
}

# Fails the running check if this member's absence would cause more downtime than the caller accepts.
# Arguments: the accepted downtime.
# Globals: sets the same variables as assess_quorum.
report_quorum_without_member() {
  local downtime=$1
  assess_quorum
  if [[ ${QUORUM_STATE} == unknown && ${VERB} != health ]]; then
    # An interrupted rollback may have left a certificate and a key that do not match, so try the backed-up key pair.
    KEY_SOURCE=earlier assess_quorum
  fi
  if is_downtime_accepted "${downtime}"; then
    return 0
  elif [[ ${QUORUM_STATE} == none ]]; then
    fail_check "the cluster has no quorum:${UNHEALTHY_VOTERS}"
  elif [[ ${QUORUM_STATE} == small && ${VERB} == health ]]; then
    fail_check "a ${#VOTERS[@]}-member cluster is unavailable while this host reboots" \
      "To accept that, run: ${SUDO}${CONF[HEALTH_COMMAND]} --before-reboot --accept-downtime"
  else
    fail_check "${QUORUM_MESSAGE}" "${QUORUM_HINT}"
  fi
}

# Tests whether the result of the last assess_quorum is within the accepted downtime.
# Arguments: the accepted downtime.
is_downtime_accepted() {
  local downtime=$1
  case ${downtime} in
    none) [[ ${QUORUM_STATE} == kept ]] ;;
    small) [[ ${QUORUM_STATE} != @(lost|unknown) ]] ;;
    *) return 0 ;;
  esac
}

# Checks that a serving member would start again if this run stops it: the disks have space and accept writes, a trial
# container runs, etcd's data is intact, and new connections reach the peers. Just before the stop, kubelet also starts
# a trial Pod. It never holds back the repair of a member that is down.
check_restart() {
  local -a waived=(host images kubelet)
  # A restore replaces the data and stops all members.
  if [[ ${CONF[OPERATION]} == restore ]]; then
    waived+=(data peers)
  fi
  if [[ ${VERB} != stop ]] && ! is_etcd_restart_needed; then
    record_not_applicable restart "this run does not restart etcd"
  elif ! is_local_member_in_service; then
    record_not_applicable restart "this member is not serving"
  elif find_stop_obstacle outage "${waived[@]}"; then
    fail_check "${STOP_ERROR}" "${STOP_HINT}"
  fi
  pass_check_by_default restart "found nothing that would keep etcd from starting again"
}
