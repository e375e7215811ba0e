# shellcheck shell=bash
# Tracking of etcd restarts.
#
# Until kubelet stops the old etcd, that process keeps answering health checks as if nothing had changed. These
# functions tell the old process from the new one, and detect a new one that keeps crashing. A process is identified as
# POD/CONTAINER (see find_etcd_processes). The lists below begin and end with a space.

EXPECTED_RESTART=no          # How etcd must restart: no, container (in the same Pod), or pod (in a new Pod).
MUST_STOP_ETCD=no            # Whether etcd must be stopped, so that it restarts with a new CA, file or runtime.
RUNTIME_CHANGES=no           # Whether kubelet switches to a different container runtime.
ETCD_BEFORE=' '              # The etcd containers that were running before this install or rollback.
ORIGINAL_ETCD_CONTAINERS=' ' # In a rollback, those that were running before the change that is rolled back.
ETCD_LOG_FILES=()            # The etcd container logs seen so far. There is one per start.
OLD_ETCD_LOG_COUNT=0         # How many of those logs existed when counting began.
ETCD_EXIT_COUNT=0            # How many times etcd has exited since then.

# kubelet tries again every 10 to 15 seconds, so this many new errors take about a minute.
readonly MAX_POD_START_ERRORS=5
POD_START_ERROR=''      # What kubelet last logged about a start of the Pod, while no etcd is running.
POD_START_ERROR_LINE='' # That line of the log, with its time.
POD_START_ERROR_COUNT=0 # How many such errors kubelet has logged since counting began.

# Decides how etcd must restart. It looks at nothing but its arguments.
# Arguments:
#   The Pod: `none` if no etcd ran from a manifest before, `same` or `changed`.
#   The container runtime: `same` or `changed`.
#   The files that etcd reads only when it starts: `same` or `changed`.
# Outputs:
#   The values of EXPECTED_RESTART, MUST_STOP_ETCD and RUNTIME_CHANGES.
decide_restart() {
  local pod=$1 runtime=$2 startup_files=$3 runtime_changes=no
  if [[ ${runtime} == changed ]]; then
    runtime_changes=yes
  fi
  if [[ ${pod} == none ]]; then
    printf 'no no no'
  elif [[ ${pod} == changed ]]; then
    # A new Pod rereads all files anyway, so no separate restart is needed.
    printf 'pod no %s' "${runtime_changes}"
  elif [[ ${startup_files} == changed ]]; then
    printf 'container yes %s' "${runtime_changes}"
  elif [[ ${runtime} == changed ]]; then
    printf 'container no yes'
  else
    printf 'no no no'
  fi
}

# Compares the installed files with their backups in ORIGINAL_FILES, and decides how etcd must restart.
# Call load_rollback_state first.
# Globals: EXPECTED_RESTART, MUST_STOP_ETCD, RUNTIME_CHANGES
detect_expected_restart() {
  local conf_file=${CONF[STATE_DIR]}/bundle/bundle.conf original_ca=${ORIGINAL_FILES[${CA_FILE}]-}
  local pod runtime=same startup_files=same
  pod=$(classify_pod_change)
  if [[ ${pod} != none ]]; then
    if ! is_same_runtime "${ORIGINAL_FILES[${conf_file}]-}" "${conf_file}"; then
      runtime=changed
    fi
    if { [[ -f ${original_ca} ]] && ! is_same_ca "${original_ca}" "${CA_FILE}"; } || has_changed_etcd_file; then
      startup_files=changed
    fi
  fi
  read -r EXPECTED_RESTART MUST_STOP_ETCD RUNTIME_CHANGES \
    <<< "$(decide_restart "${pod}" "${runtime}" "${startup_files}")"
}

# Prints how the Pod manifest differs from its backup in ORIGINAL_FILES, for decide_restart.
classify_pod_change() {
  local original_manifest=${ORIGINAL_FILES[${POD_MANIFEST}]-}
  if ! is_live_system || [[ ${original_manifest} == absent ]]; then
    printf none
  elif has_managed_binaries && [[ -z ${original_manifest} && ! -e ${POD_MANIFEST} ]]; then
    # Before the first manifest is written, there is no etcd that new binaries could affect.
    printf none
  elif [[ -f ${original_manifest} ]] && ! is_same_pod "${original_manifest}" "${POD_MANIFEST}"; then
    printf changed
  else
    printf same
  fi
}

# Tests whether a file that EFFECTS marks as restarting etcd was added or differs from its backup in ORIGINAL_FILES.
# detect_expected_restart compares the CA, the manifest and the kubeadm configuration by meaning, so they are left out.
# Removed files are left out, because the quorum check does not expect them to restart etcd.
has_changed_etcd_file() {
  local path backup
  for path in "${!ORIGINAL_FILES[@]}"; do
    case ${path} in
      "${CA_FILE}" | "${POD_MANIFEST}" | "${CONF[KUBEADM_CONFIG]}") continue ;;
      *) ;;
    esac
    if [[ ! -f ${path} ]] || ! has_restart_effect "${ETCD_RESTART_EFFECTS}" "${path}"; then
      continue
    fi
    backup=${ORIGINAL_FILES[${path}]}
    if [[ ${backup} == absent || $(sha256 "${backup}") != "$(sha256 "${path}")" ]]; then
      return 0
    fi
  done
  return 1
}

# Determines whether a rollback restarts etcd, and records the running containers. Call load_rollback_state first.
# Arguments: the directories of the journals to roll back, newest first.
# Globals: ETCD_BEFORE, ORIGINAL_ETCD_CONTAINERS, ROLLBACK_HEALTH_ERROR, and those of detect_expected_restart
prepare_rollback_wait() {
  local oldest_journal=${!#}
  ROLLBACK_HEALTH_ERROR=''
  detect_expected_restart
  find_etcd_processes
  ETCD_BEFORE=" ${ETCD_CONTAINERS[*]} "
  ORIGINAL_ETCD_CONTAINERS=' '
  if [[ -f ${oldest_journal}/etcd ]]; then
    read_text "${oldest_journal}/etcd" ORIGINAL_ETCD_CONTAINERS
  fi
}

# Tests whether the given POD/CONTAINER runs the intended etcd, rather than an old one that is about to be replaced.
is_expected_etcd_container() {
  local container=$1 list_entry
  case ${EXPECTED_RESTART} in
    no) return 0 ;;
    pod) list_entry=" ${container%/*}/" ;;
    *) list_entry=" ${container} " ;;
  esac
  # kubelet derives the Pod's UID from its manifest, so a rollback brings back the original Pod.
  [[ ${ORIGINAL_ETCD_CONTAINERS} == *"${list_entry}"* || ${ETCD_BEFORE} != *"${list_entry}"* ]]
}

# Tests whether the intended etcd is running and no old etcd is left that could answer in its place.
is_expected_etcd_running() {
  local container
  find_etcd_processes
  for container in "${ETCD_CONTAINERS[@]}"; do
    is_expected_etcd_container "${container}" || return 1
  done
  ((${#ETCD_PIDS[@]} > 0))
}

# Makes count_etcd_exits ignore all etcd containers that have started so far.
# Globals: ETCD_LOG_FILES, OLD_ETCD_LOG_COUNT, ETCD_EXIT_COUNT, POD_START_ERROR, POD_START_ERROR_COUNT
reset_etcd_exit_count() {
  ETCD_LOG_FILES=()
  OLD_ETCD_LOG_COUNT=0
  count_etcd_exits
  OLD_ETCD_LOG_COUNT=${#ETCD_LOG_FILES[@]}
  ETCD_EXIT_COUNT=0
  POD_START_ERROR='' POD_START_ERROR_COUNT=0
}

# Counts how many times etcd has exited since reset_etcd_exit_count, using the number of container logs.
# Globals: ETCD_EXIT_COUNT, ETCD_LOG_FILES
count_etcd_exits() {
  local log_file count
  for log_file in "${POD_LOGS}"/kube-system_etcd-*/etcd/*.log; do
    # An empty log may belong to an etcd that is just starting.
    if [[ -s ${log_file} && " ${ETCD_LOG_FILES[*]} " != *" ${log_file} "* ]]; then
      ETCD_LOG_FILES+=("${log_file}")
    fi
  done
  find_etcd_processes
  count=$((${#ETCD_LOG_FILES[@]} - OLD_ETCD_LOG_COUNT - (${#ETCD_PIDS[@]} > 0)))
  # A new process that has not logged anything yet must not lower the number of exits that were counted.
  if ((count > ETCD_EXIT_COUNT)); then
    ETCD_EXIT_COUNT=$((count))
  fi
}

# Looks for a new error with which kubelet has failed to start the Pod. Call find_etcd_processes first.
# Globals: POD_START_ERROR, POD_START_ERROR_LINE, POD_START_ERROR_COUNT
count_pod_start_errors() {
  local line pattern='"Started kubelet"|(Error syncing pod|admit pod|admission denied).*kube-system/etcd-'
  if ((${#ETCD_PIDS[@]} > 0)); then
    POD_START_ERROR='' POD_START_ERROR_COUNT=0
    return 0
  fi
  line=$(kubelet_log 100 | grep -a -E -e "${pattern}" | tail -n 1) || true
  [[ ${line} != "${POD_START_ERROR_LINE}" ]] || return 0
  POD_START_ERROR_LINE=${line}
  POD_START_ERROR=$(find_pod_start_error etcd 100) || true
  # An overloaded runtime causes errors that go away.
  if [[ -n ${POD_START_ERROR} && ${line} != *@(CrashLoopBackOff|'deadline exceeded'|'is reserved'|timeout)* ]]; then
    POD_START_ERROR_COUNT=$((POD_START_ERROR_COUNT + 1))
  fi
}

# Tests whether etcd or kubelet has failed in a way that waiting cannot fix.
# Globals: HEALTH_REASON (the explanation, if so), FAILURE_CODE
has_fatal_etcd_error() {
  local last_error='' error_class
  count_etcd_exits
  count_pod_start_errors
  if ((ETCD_EXIT_COUNT > 0)); then
    last_error=$(last_etcd_error "${ETCD_LOG_FILES[-1]}") || last_error='its log contains no error message'
  fi
  error_class=$(classify_etcd_error "${last_error}")
  # This is a message of both etcd and OpenSSL.
  if [[ "${HEALTH_REASON} ${last_error}" == *'certificate has expired'* ]]; then
    error_class=expired
  fi
  case ${error_class} in
    expired) HEALTH_REASON="a certificate has expired (${HEALTH_REASON})" ;;
    bootstrapped) HEALTH_REASON="${CONF[HOST]} has already started in this cluster, but its data is missing" ;;
    removed) HEALTH_REASON="${CONF[HOST]} was removed from the cluster" ;;
    foreign) HEALTH_REASON='the data on this host belongs to a different cluster (cluster ID mismatch)' ;;
    no-peers) HEALTH_REASON='this member has no data; check that its data disk is mounted' ;;
    *)
      # kubelet 1.22 starts a changed Pod while the old one still holds the ports, and retries a few seconds later.
      if ((ETCD_EXIT_COUNT >= 2)) && [[ ${error_class} != port ]]; then
        note_failure_code etcd-crashed
        HEALTH_REASON="etcd keeps crashing: ${last_error}"
      elif is_kubelet_crash_looping; then
        HEALTH_REASON="kubelet keeps failing: $(kubelet_log 3)"
      elif [[ ${VERB} == @(install|rollback) && ! -e ${POD_MANIFEST} ]]; then
        HEALTH_REASON="${POD_MANIFEST} is missing. If a timer or configuration management deletes it, stop that first"
      elif [[ -n ${POD_START_ERROR} ]]; then
        HEALTH_REASON="kubelet cannot start the etcd Pod: ${POD_START_ERROR}"
        # --wait asks for the whole time.
        if [[ -n ${WAIT} ]] || ((POD_START_ERROR_COUNT < MAX_POD_START_ERRORS)); then
          return 1
        fi
      else
        return 1
      fi
      return 0
      ;;
  esac
  HEALTH_REASON+=". $(print_diagnose_hint)"
}

# Adds etcd's last fatal message to HEALTH_REASON, unless that has it already. Call it when a wait has failed.
quote_fatal_etcd_error() {
  local message hint reason
  find_etcd_processes
  if message=$(find_fatal_etcd_error) && [[ ${HEALTH_REASON} != *"${message}"* ]]; then
    # The hint ends with a command, so it stays last.
    hint=". $(print_diagnose_hint)"
    reason=${HEALTH_REASON%"${hint}"}
    HEALTH_REASON="${reason} (etcd's last fatal message: ${message})${HEALTH_REASON#"${reason}"}"
  fi
}
