# shellcheck shell=bash
# Which etcd is judged? Until kubelet stops the one of before, that answers as if nothing had happened.

AWAITED=no                   # must another etcd come: in another `pod`, or in another `container`?
CA_CHANGES=no                # must etcd be restarted for its CA?
RUNTIME_CHANGES=no           # does kubelet get another runtime?
ETCD_BEFORE=' '              # POD/CONTAINER of each etcd that ran before
ORIGINAL_ETCD_CONTAINERS=' ' # the same before the change that is undone. kubelet gives the same manifest the same Pod again
LOGS=()                      # of its containers, that have been seen
OLD_LOGS=0                   # how many of them were there before
ETCD_EXIT_COUNT=0            # how often etcd has ended since

# An interrupted run's note counts.
record_running_etcd() {
  find_etcd_processes
  AWAITED=no ORIGINAL_ETCD_CONTAINERS=' ' ETCD_BEFORE=" ${ETCD_CONTAINERS[*]} "
  reset_etcd_exit_count
  [[ ${TRANSACTION_STATE} == open ]] || return 0
  if [[ ! -f ${JOURNAL_DIR}/etcd ]]; then
    write_state_file "${JOURNAL_DIR}/etcd" "${ETCD_BEFORE}"
  else
    read_text "${JOURNAL_DIR}/etcd" ETCD_BEFORE
  fi
}

# Compares what is here with what was here, which EARLIER knows.
detect_expected_restart() {
  local conf=${CONF[STATE_DIR]}/bundle/bundle.conf
  AWAITED=no CA_CHANGES=no RUNTIME_CHANGES=no
  is_live_system && [[ ${ORIGINAL_FILES[${POD_MANIFEST}]-} != absent ]] || return 0
  is_same_runtime "${ORIGINAL_FILES[${conf}]-}" "${conf}" || AWAITED=container RUNTIME_CHANGES=yes
  [[ ! -f ${ORIGINAL_FILES[${CA_FILE}]-} ]] || is_same_ca "${ORIGINAL_FILES[${CA_FILE}]}" "${CA_FILE}" || AWAITED=container CA_CHANGES=yes
  [[ ! -f ${ORIGINAL_FILES[${POD_MANIFEST}]-} ]] || is_same_pod "${ORIGINAL_FILES[${POD_MANIFEST}]}" "${POD_MANIFEST}" || AWAITED=pod CA_CHANGES=no
}

# FOLDER...: the same for when these journals are undone. Needs load_rollback_state.
prepare_rollback_wait() {
  ROLLBACK_HEALTH_ERROR=''
  detect_expected_restart
  find_etcd_processes
  ETCD_BEFORE=" ${ETCD_CONTAINERS[*]} " ORIGINAL_ETCD_CONTAINERS=' '
  [[ ! -f ${!#}/etcd ]] || read_text "${!#}/etcd" ORIGINAL_ETCD_CONTAINERS
}

# POD/CONTAINER
is_expected_etcd_container() {
  local part=" $1 "
  [[ ${AWAITED} != pod ]] || part=" ${1%/*}/"
  [[ ${AWAITED} == no || ${ORIGINAL_ETCD_CONTAINERS} == *"${part}"* || ${ETCD_BEFORE} != *"${part}"* ]]
}

# Fails while the old one runs, which answers then.
is_expected_etcd_running() {
  local container
  find_etcd_processes
  for container in "${ETCD_CONTAINERS[@]}"; do
    is_expected_etcd_container "${container}" || return 1
  done
  ((${#ETCD_PIDS[@]} > 0))
}

reset_etcd_exit_count() {
  LOGS=() OLD_LOGS=0
  count_etcd_exits
  OLD_LOGS=${#LOGS[@]}
}

# By the logs of its containers. An empty one may be of an etcd that is just starting.
count_etcd_exits() {
  local log
  for log in "${POD_LOGS}"/kube-system_etcd-*/etcd/*.log; do
    [[ ! -s ${log} || " ${LOGS[*]} " == *" ${log} "* ]] || LOGS+=("${log}")
  done
  find_etcd_processes
  ETCD_EXIT_COUNT=$((${#LOGS[@]} - OLD_LOGS - (${#ETCD_PIDS[@]} > 0)))
}

# Is waiting pointless? REASON says why.
has_fatal_etcd_error() {
  local last='' replace="replace the member: bundlegen replace SPEC ${CONF[HOST]}"
  count_etcd_exits
  ((ETCD_EXIT_COUNT <= 0)) || last=$(last_etcd_error "${LOGS[-1]}") || last='it left no message'
  case "${HEALTH_REASON} ${last}" in
    *'certificate has expired'*) HEALTH_REASON="a certificate has expired (${HEALTH_REASON}): bundlegen renew SPEC" ;;
    *'already been bootstrapped'*) HEALTH_REASON="the others know ${CONF[HOST]} as started, and its data is not here; ${replace}" ;;
    *'permanently removed'*) HEALTH_REASON="${CONF[HOST]} was removed from the cluster; ${replace}" ;;
    *'cluster ID mismatch'*) HEALTH_REASON='its data is of another cluster (cluster ID mismatch)' ;;
    *'cannot fetch cluster info'*) HEALTH_REASON="it has no data: mount its disk, or ${replace}" ;;
    *)
      # kubelet 1.22 starts a changed Pod while the old one still has the ports, and once more some seconds later
      if ((ETCD_EXIT_COUNT >= 2)) && [[ ${last} != *'ddress already in use'* ]]; then
        HEALTH_REASON="it ends again and again: ${last}"
      elif is_kubelet_crash_looping; then
        HEALTH_REASON="kubelet keeps failing: $(kubelet_log 3)"
      else
        return 1
      fi
      ;;
  esac
}
