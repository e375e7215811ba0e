# shellcheck shell=bash
# The gate, which decides whether this member may stop: for a restart, a rollback, `stop`, a rejoin or a removal.
#
# steps/gate.sh adds the restart lock and a trial of kubelet. bundlegen-health --before-reboot restarts nothing, and
# adds the questions that only a boot raises.
#
# A caller first names the downtime that it accepts:
#   none    The other members must keep a quorum.
#   small   The same, unless the cluster has only one or two members, or no quorum to lose.
#   any     The cluster may lose its quorum, but members still take turns.
#   outage  All members stop together.
# It then lists the questions that do not apply, because it replaces what they ask about:
#   host        The files and directories of the host. A bundle's preflight has judged those that it installs.
#   images      The images of the Pod that starts next. A bundle imports its own.
#   kubelet     kubelet with its present files.
#   containers  The container runtime with its present files.
#   data        The member's data.
#   peers       The connections to the other members.
#   restart     All of the above, because the member is not meant to start again.

# The first reason why the member must not stop, as find_stop_obstacle has found it.
STOP_CHECK='' # The name of the check.
STOP_ERROR=''
STOP_HINT=''

WAS_MEMBER_HEALTHY=no # Whether the gate has found this member healthy in this run.

# Records the verdicts on whether this member may stop. It skips a check that already has a verdict.
# A member that is not healthy is asked only about the quorum, so that nothing holds back its repair.
# Arguments: the accepted downtime; the questions that do not apply.
# Globals: sets the same variables as assess_quorum, unless the downtime is `outage`.
judge_stop() {
  local downtime=$1 waived_list=" ${*:2} " FAILURE_VERDICT=failed NEXT_START_VERDICT=failed
  if [[ ${waived_list} != *' restart '* ]] && is_local_member_healthy; then
    report_start_obstacles "${waived_list}"
  fi
  if [[ ${downtime} != outage ]]; then
    CURRENT_CHECK=quorum report_quorum_without_member "${downtime}"
  fi
}

# Tests whether the local member counts as healthy. One that is running does if it was healthy earlier in this run, or
# at a second attempt. Otherwise, a slow answer or the stop of other members would skip every check.
# Globals: sets WAS_MEMBER_HEALTHY.
is_local_member_healthy() {
  if ! probe_local_member; then
    [[ -n $(list_etcd_pids) ]] || return 1
    [[ ${WAS_MEMBER_HEALTHY} == yes ]] || probe_local_member || return 1
  fi
  WAS_MEMBER_HEALTHY=yes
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

# Records what would keep the running etcd from starting again.
# Arguments: the questions that do not apply, each surrounded by spaces.
report_start_obstacles() {
  local waived_list=$1
  # A run puts back its own binaries of the runtime before it stops etcd.
  if has_managed_binaries && ! has_installed_runtime_binaries; then
    waived_list+='containers '
  fi
  ask_unless_waived "${waived_list}" disk report_disk_space
  if [[ ${waived_list} != *' host '* ]]; then
    # No bundle is being installed, so from here on the checks judge this host's files, as for bundlegen-health.
    local VERB=health FILES_IN_PLACE=yes
    ask_unless_waived "${waived_list}" files report_missing_etcd_files
    ask_unless_waived "${waived_list}" leftovers report_duplicate_manifests
    ask_unless_waived "${waived_list}" drop-ins check_drop_ins
    ask_unless_waived "${waived_list}" runtime check_runtime containers
    # What these would report about the next boot does not keep etcd from starting now.
    NEXT_START_VERDICT=warning ask_unless_waived "${waived_list}" data-dir report_data_dir data
    NEXT_START_VERDICT=warning ask_unless_waived "${waived_list}" kubelet-host check_kubelet_host kubelet
    ask_unless_waived "${waived_list}" kubelet-files check_kubelet_files kubelet
    # The trial would find these too, but a failed trial ends the kubelet that is running.
    ask_unless_waived "${waived_list}" kubelet report_missing_kubelet
    ask_unless_waived "${waived_list}" kubelet-flags check_kubelet_flags kubelet
  fi
  ask_unless_waived "${waived_list}" boot check_next_images images
  ask_unless_waived "${waived_list}" containers report_containers
  ask_unless_waived "${waived_list}" data health_data
  ask_unless_waived "${waived_list}" source check_source peers
  ask_unless_waived "${waived_list}" peers report_new_peer_connections
}

# Runs one check of the gate, unless its question does not apply or it already has a verdict.
# Arguments: the questions that do not apply; the check; its function; its question, if that has another name.
ask_unless_waived() {
  local waived_list=$1 CURRENT_CHECK=$2 handler=$3 question=${4:-$2}
  if [[ ${waived_list} != *" ${question} "* ]] && ! has_verdict "${CURRENT_CHECK}"; then
    "${handler}"
  fi
}

# Fails the running check if a certificate or key that etcd reads at its start is missing, and no rollback restores it.
report_missing_etcd_files() {
  local path missing=''
  for path in "${CA_FILE}" "${CONF[PKI_DIR]}"/etcd/{server,peer}.{crt,key}; do
    if [[ ! -f ${path} && ! -f ${ORIGINAL_FILES[${path}]-} ]]; then
      missing+=" ${path}"
    fi
  done
  if [[ -n ${missing} ]]; then
    fail_check "missing files:${missing}" \
      "To restore them, run the bundle from change ${CONF[CHANGE]} again: $(print_bundle_command)"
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

# Checks that a healthy member would start again if this run stops it: the disks have space, a trial container runs,
# etcd's files are intact, and new connections reach the peers. Just before the stop, the run asks again and restarts
# kubelet as a trial. It never holds back the repair of a member that is not healthy.
check_restart() {
  local -a waived=(host images)
  # A restore replaces the data and stops all members.
  if [[ ${CONF[OPERATION]} == restore ]]; then
    waived+=(data peers)
  fi
  if [[ ${VERB} != stop ]] && ! is_etcd_restart_needed; then
    record_not_applicable restart "this run does not restart etcd"
  elif ! is_local_member_healthy; then
    record_not_applicable restart "this member is not healthy now"
  elif find_stop_obstacle outage "${waived[@]}"; then
    fail_check "${STOP_ERROR}" "${STOP_HINT}"
  fi
  pass_check_by_default restart "found nothing that would keep etcd from starting again"
}
