# shellcheck shell=bash
# The kinds of stop, and the questions that the gate (steps/gate.sh) asks of each.

# The first two columns are the downtime that a kind accepts, without and with --accept-downtime:
#   none        The other members must keep a quorum.
#   small       The same, unless the cluster has only one or two members.
#   any         The cluster may lose its quorum, but members still take turns.
#   outage      Neither the lock nor the quorum is asked about: all members stop together, or none stops yet.
# The other words are the questions for a member that is in service. A kind leaves out what it replaces:
#   disk        The disks have space, and accept writes.
#   files       The host's files and directories are intact. A bundle's preflight has judged those that it installs.
#   images      The runtime has the images of the Pod that starts next. A bundle imports its own.
#   containers  The runtime can start a container.
#   data        The member's data is intact. A bundle's preflight has just read it, which takes seconds.
#   peers       New connections reach the other members.
#   members     No other member is absent, as the preflight has required before this run had the lock.
#   kubelet     kubelet starts again, and admits the member's Pod.
#   trial       kubelet starts a trial Pod. No list of obstacles is complete, so this asks the host itself.
#   etcd        The etcd of that Pod answers.
declare -rA STOP_KINDS=(
  [preflight]='        outage  outage  disk               containers  data  peers'
  [restart]='          small   small   disk               containers        peers  members  kubelet  trial  etcd'
  [kubelet]='          small   small   disk               containers                        kubelet  trial  etcd'
  [revival]='          any     any     disk               containers        peers           kubelet  trial  etcd'
  [full_database]='    small   any     disk               containers        peers           kubelet  trial  etcd'
  [new_identity]='     outage  outage  disk               containers        peers           kubelet  trial  etcd'
  [restore]='          outage  outage  disk               containers                        kubelet  trial'
  [rollback]='         small   small   disk  files images containers  data  peers           kubelet  trial  etcd'
  [outage_rollback]='  outage  outage  disk  files images containers                        kubelet  trial  etcd'
  [resumed_rollback]=' any     any     disk        images containers  data  peers           kubelet  trial  etcd'
  [undo]='             small   small'
  [local_stop]='       none    any     disk  files images containers  data  peers           kubelet  trial  etcd'
  [recovery]='         none    any'
  [rejoin]='           none    none    disk  files images containers        peers           kubelet  trial  etcd'
  [removal]='          none    none    disk  files images containers  data  peers                    trial  etcd'
  [image_repair]='     small   small   disk                           data  peers'
  [maintenance]='      none    any'
  [reboot]='           none    small   disk  files images containers  data  peers  members  kubelet  trial  etcd'
)

# The gate and its callers set these in local variables.
STOP_KIND=''          # A key of STOP_KINDS.
RESTARTS_KUBELET=yes  # Whether kubelet has to start again too. An install or a rollback may keep the running one.
HAS_RESTORED_FILES=no # Whether a rollback passes the gate for the second time, with the files that it has restored.
HAS_HANDED_OVER=no    # Whether this member has just given the leadership away.

# The first reason why the member must not stop, as `passes` has found it.
STOP_CHECK='' # The name of the check.
STOP_ERROR=''
STOP_HINT=''

WAS_MEMBER_SERVING=no # Whether the gate has found this member serving in this run.

# Prints the downtime that STOP_KIND accepts in this run.
print_accepted_downtime() {
  local downtime with_option
  read -r downtime with_option _ <<< "${STOP_KINDS[${STOP_KIND}]}"
  if [[ ${DOWNTIME} == yes ]]; then
    downtime=${with_option}
  fi
  printf '%s' "${downtime}"
}

# Tests whether a question is listed for STOP_KIND, and can be answered in this run.
# Arguments: the question.
is_asked() {
  local question=$1
  [[ "${STOP_KINDS[${STOP_KIND}]} " == *" ${question} "* ]] || return 1
  case ${question} in
    # The settings of this bundle no longer describe such a host, and the first passage has asked these.
    files | images | data) [[ ${HAS_RESTORED_FILES} == no ]] ;;
    # An install puts the runtime's binaries back if they are missing or changed.
    containers) ! has_managed_binaries || has_installed_runtime_binaries ;;
    members) [[ " ${IGNORED_CHECKS[*]-} " != *' members '* ]] ;;
    kubelet) [[ ${RESTARTS_KUBELET} == yes ]] ;;
    # With another runtime, kubelet would start a second etcd next to the running one. And the present files of both
    # say nothing about those that a rollback has yet to restore, so it asks again afterward.
    trial)
      [[ ${RUNTIME_CHANGES} == no ]] && is_asked containers \
        && ! has_restart_effect 'kubelet runtime' "${!NEXT_FILES[@]}"
      ;;
    *) return 0 ;;
  esac
}

# Runs a function that records verdicts, and tests whether none has failed. The verdicts of the preflight are kept,
# because the receipt lists them.
# Arguments: the function.
# Globals: sets STOP_CHECK, STOP_ERROR and STOP_HINT on failure.
passes() {
  local index CHECK_NAME CHECK_VERDICT CHECK_STATE CHECK_TEXT CHECK_HINT CHECK_CODE CHECK_KIND CHECK_PATHS
  local CHECK_EDITED_PATHS FAILED_CHECK_COUNT CHECKS_WITH_PROBLEMS FAILURE_VERDICT=failed NEXT_START_VERDICT=failed
  local -A METRIC_VALUES=()
  clear_verdicts
  "$1"
  for index in "${!CHECK_NAME[@]}"; do
    if [[ ${CHECK_VERDICT[index]} == failed ]]; then
      STOP_CHECK=${CHECK_NAME[index]} STOP_ERROR=${CHECK_TEXT[index]//$'\n'/ } STOP_HINT=${CHECK_HINT[index]}
      if [[ ${STOP_CHECK} != @(lock|quorum|other-members) ]]; then
        STOP_ERROR="etcd might not start again: ${STOP_ERROR}"
      fi
      return 1
    fi
  done
}

# Tests whether this host has a member that has run before, and is not in service.
needs_repair() {
  has_wal && ! is_local_member_in_service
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

# Records what would keep the running etcd from starting again. Add an obstacle only if the trial Pod cannot find it, if
# finding it that way would do harm, or if its remedy is better than etcd's or kubelet's error.
report_start_obstacles() {
  report_changing_obstacles
  ask_gate_question swap report_swap_for_restart kubelet
  if is_asked files; then
    # No bundle is being installed, so these checks judge this host's files, as for bundlegen-health.
    report_file_obstacles
  fi
  ask_gate_question boot check_next_images images
  # Unlike the trial Pod, this works in a preflight and without kubelet. It could hang on a stalled disk.
  if [[ ${FAILED_CHECK_COUNT} == 0 ]]; then
    ask_gate_question containers report_containers containers
  fi
  ask_gate_question data health_data data
}

# Records the obstacles that the trial Pod does not meet, and that can arise while it runs.
report_changing_obstacles() {
  ask_gate_question disk report_disk_space disk
  if is_asked disk && [[ ${FAILED_CHECK_COUNT} == 0 ]]; then
    CURRENT_CHECK=disk report_stalled_dir
  fi
  ask_gate_question source check_source peers
  ask_gate_question peers report_new_peer_connections peers
}

# Records the obstacles among the installed files.
report_file_obstacles() {
  local VERB=health FILES_IN_PLACE=yes
  ask_gate_question leftovers report_duplicate_manifests files
  ask_gate_question drop-ins check_drop_ins files
  ask_gate_question runtime check_runtime containers
  # What these would report about the next boot does not keep etcd from starting now.
  NEXT_START_VERDICT=warning ask_gate_question data-dir report_data_dir data
  # A restart would find the rest too, but it would end the kubelet that is running.
  if is_asked trial; then
    NEXT_START_VERDICT=warning ask_gate_question kubelet-host check_kubelet_host kubelet
    ask_gate_question kubelet-files check_kubelet_files kubelet
    ask_gate_question kubelet report_missing_kubelet kubelet
    ask_gate_question kubelet-flags check_kubelet_flags kubelet
  fi
}

# Runs one check of the gate, unless its question is not asked or it already has a verdict.
# Arguments: the check; its function; its question.
ask_gate_question() {
  local CURRENT_CHECK=$1 handler=$2 question=$3
  if is_asked "${question}" && ! has_verdict "${CURRENT_CHECK}"; then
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

# Verdict "quorum": Checks whether this member's absence causes no more downtime than this kind of stop accepts. In
# bundlegen-health, it appears only with --before-reboot.
# Requires: assess_quorum.
report_quorum_without_member() {
  local CURRENT_CHECK=quorum downtime option_hint=''
  downtime=$(print_accepted_downtime)
  if [[ ${HAS_HANDED_OVER} == yes && ${QUORUM_STATE} != kept ]]; then
    # The cluster was serving a moment ago, so this is no outage that would justify a restart.
    QUORUM_STATE=lost
    QUORUM_MESSAGE="the other members have no quorum of their own since one of them became leader:${UNHEALTHY_VOTERS}"
    QUORUM_HINT="Check that they can reach each other on TCP port ${CONF[PEER_PORT]}. $(print_diagnose_hint)"
  fi
  if [[ ${downtime} != "$(DOWNTIME=yes print_accepted_downtime)" ]] \
    && [[ ${QUORUM_STATE} == small || ${STOP_KIND} != reboot ]]; then
    option_hint=$'\n''To make the cluster unavailable anyway, run the same command with --accept-downtime.'
  elif [[ ${MEMBER_STATE[${CONF[HOST]}]-} == silent ]]; then
    option_hint=$'\n'"If this member hangs, first stop it: $(print_verb_command stop --local --accept-downtime)"
  fi
  case ${downtime}:${QUORUM_STATE} in
    any:* | *:kept | *:none | small:small) ;;
    *) fail_check "${QUORUM_MESSAGE}" "${QUORUM_HINT:-It has no member to spare.}${option_hint}" ;;
  esac
  if [[ -n ${UNHEALTHY_VOTERS} && ${QUORUM_STATE} == kept && ${MAY_BE_VOTING} == yes ]] && is_asked members; then
    record_verdict other-members failed "not all other members are healthy:${UNHEALTHY_VOTERS}" \
      "$(print_unhealthy_members_hint)"
  fi
}

# Prints the kind of stop with which this bundle restarts etcd or kubelet.
print_install_stop_kind() {
  if [[ ${TASK} == adopt ]] || ! is_etcd_restart_needed; then
    printf kubelet
  elif [[ ${TASK} == trust_now ]]; then
    # The other members already reject this member's certificates.
    printf new_identity
  elif is_configuring_full_database; then
    printf full_database
  elif [[ ${IS_ENDING_OUTAGE} == yes ]]; then
    printf revival
  else
    printf restart
  fi
}

# Checks that a serving member would start again if this run stops it: the disks have space and accept writes, a trial
# container runs, etcd's data is intact, and new connections reach the peers. Just before the stop, kubelet also starts
# a trial Pod. It never holds back the repair of a member that is down.
check_restart() {
  local STOP_KIND=preflight RESTARTS_KUBELET=no
  if [[ ${CONF[OPERATION]} == restore ]]; then
    STOP_KIND=restore
  fi
  if [[ ${VERB} != stop ]] && ! is_etcd_restart_needed; then
    record_not_applicable restart "this run does not restart etcd"
  elif ! is_local_member_in_service; then
    record_not_applicable restart "this member is not serving"
  elif ! passes report_start_obstacles; then
    fail_check "${STOP_ERROR}" "${STOP_HINT}"
  fi
  pass_check_by_default restart "found nothing that would keep etcd from starting again"
}
