# shellcheck shell=bash
# Diagnosis of a local member that is down or refuses requests.

readonly STALLED_START_SECONDS=30
readonly MAX_BACK_OFF_SECONDS=360 # kubelet restarts a crashed container within five minutes.

# Matches kubelet's fatal errors. A healthy kubelet also logs errors, which must not match.
readonly FATAL_KUBELET_PATTERN='^(F[0-9]{4} |Error: |E[0-9]{4} .*(command failed|ailed to (run|start|load|validate) ))'

# Matches etcd's reports of a failed connection (server/embed/config_logging.go, server/etcdserver/api/rafthttp).
readonly PEER_ERROR_PATTERN='"msg":"(rejected connection|prober detected unhealthy status|request cluster ID mismatch)'

# Lines that etcd, its Go runtime or etcd 3.4's logger print just before the process exits. A removed member and
# invalid flags cause only a warning.
readonly FATAL_LOG_PATTERNS=(
  -e '"level":"(fatal|panic)"' -e '^panic:' -e '^fatal error:' -e ' C \| '
  -e '^flag provided but not defined' -e '^invalid value' -e 'permanently removed' -e 'failed to verify flags'
)

# Prints why etcd last exited, according to its container logs. Call find_etcd_processes first.
# Returns: 1 if etcd logged no fatal error.
find_fatal_etcd_error() {
  local newest previous
  find_etcd_logs newest previous || return 1
  if print_fatal_log_message "${newest}"; then
    return 0
  fi
  # In a crash loop, a new process may be running that has not reached the error yet. But the previous exit says nothing
  # about a process that has been running for a while.
  [[ -n ${previous} ]] && ((${#ETCD_PIDS[@]} > 0)) && was_modified_within "${previous}" "${MAX_BACK_OFF_SECONDS}" \
    && print_fatal_log_message "${previous}"
}

# Finds the logs of etcd's last two containers.
# Arguments: the variables that receive the newest log, and the previous one or an empty string.
# Returns: 1 if there is no log.
find_etcd_logs() {
  local -n _newest=$1 _previous=$2
  local log_file
  _newest='' _previous=''
  for log_file in "${POD_LOGS}"/kube-system_etcd-*/etcd/*.log; do
    [[ -s ${log_file} ]] || continue
    if [[ -z ${_newest} || ! ${log_file} -ot ${_newest} ]]; then
      _previous=${_newest}
      _newest=${log_file}
    elif [[ -z ${_previous} || ${log_file} -nt ${_previous} ]]; then
      _previous=${log_file}
    fi
  done
  [[ -n ${_newest} ]]
}

# Prints the last message of a running etcd that has stalled before it could serve. Call find_etcd_processes first.
# Returns: 1 if etcd is not running, has finished its start, or is still making progress.
find_stalled_start() {
  local newest previous line
  ((${#ETCD_PIDS[@]} > 0)) && find_etcd_logs newest previous || return 1
  if ! grep -q -a -F 'starting an etcd server' -- "${newest}" || grep -q -a -F 'serving metrics' -- "${newest}"; then
    return 1
  fi
  line=$(tail -n 1 -- "${newest}")
  if [[ ${line} != *flocked* ]] && was_modified_within "${newest}" "${STALLED_START_SECONDS}"; then
    return 1
  fi
  print_log_line_message "${line#* std* [FP] }"
}

# Prints the remedy for a start that has stalled, if its cause is on this host, and otherwise how to get a diagnosis.
# Arguments: etcd's last message.
print_stalled_start_remedy() {
  if [[ $1 == *flocked* ]]; then
    printf 'Stop any other process that has locked %s/member/snap/db. To list the locks: lslocks' "${CONF[DATA_DIR]}"
  else
    print_diagnose_hint
  fi
}

# Prints the last error with which the running kubelet has failed to start the etcd Pod.
# Returns: 1 if kubelet has logged no such error since it started.
find_pod_start_error() {
  local line error=''
  while IFS= read -r line; do
    if [[ ${line} == *'"Started kubelet"'* ]]; then
      error=''
    elif [[ ${line} == *'"Error syncing pod'*kube-system/etcd-* && ${line} != *CrashLoopBackOff* ]]; then
      error=${line%\" pod=*}
    fi
  done < <(kubelet_log 40)
  [[ -n ${error} ]] || return 1
  # kubelet, gRPC and containerd each prepend their own context, so the root cause is at the end of the message.
  error=${error#*err=\"}
  error=${error##*desc = }
  error=${error//[\\\"]/}
  print_log_line_message "${error:$((${#error} > 300 ? ${#error} - 300 : 0))}"
}

# Prints the last message of an etcd that the running kubelet delays, because it has exited at least three times.
# Returns: 1 if kubelet has logged no such delay since it started.
find_message_before_repeated_exits() {
  local log newest previous line
  log=$(kubelet_log 40)
  log=${log##*\"Started kubelet\"}
  # The delay starts at ten seconds, and doubles with each exit.
  [[ ${log} == *'back-off '@([24]0s|?m*([0-9])s)' restarting failed container=etcd '* ]] || return 1
  find_etcd_logs newest previous || return 1
  line=$(tail -n 1 -- "${newest}")
  print_log_line_message "${line#* std* [FP] }"
}

# Prints kubelet's fatal error, or else the last error that it or systemd logged before the unit failed.
# Returns: 1 if the log shows no failure.
find_kubelet_exit_cause() {
  local log
  log=$(kubelet_log 40)
  # bundlegen-guard also writes to this log when it keeps kubelet from starting.
  if grep -a -E -e "${FATAL_KUBELET_PATTERN}|etcd must not start" <<< "${log}" | tail -n 1; then
    return 0
  fi
  [[ ${log} == *'Failed with result'* ]] || return 1
  log=${log%Failed with result*}
  grep -a -E -e '^E[0-9]{4} ' <<< "${log}" | tail -n 1 || grep -a -E -e 'process exited|Failed' <<< "${log}" | tail -n 1
}

# Prints the last error in etcd's recent log about a connection to or from another member.
# A member that is down and the probes of this script also cause errors, which do not count.
# Returns: 1 if there is none.
find_peer_connection_error() {
  local newest previous line
  find_etcd_logs newest previous || return 1
  line=$(tail -n 100 -- "${newest}" | grep -a -E -e "${PEER_ERROR_PATTERN}" \
    | grep -a -v -E -e '"error":"[^"]*(EOF|connection refused|connection reset by peer)"' | tail -n 1) || return 1
  print_log_line_message "${line#* std* [FP] }"
}

# Tests whether the kernel has recently killed a container for lack of memory, according to containerd's records.
was_container_oom_killed() {
  local file
  for file in "${CONF[CONTAINERD_ROOT]}"/io.containerd.grpc.v1.cri/containers/*/status; do
    if grep -q -s -F '"Reason":"OOMKilled"' -- "${file}" \
      && was_modified_within "${file}" "${MAX_BACK_OFF_SECONDS}"; then
      return 0
    fi
  done
  return 1
}

# Tests whether a file was modified recently.
# Arguments: the file; the number of seconds.
was_modified_within() {
  local file=$1 seconds modified_at now
  parse_number seconds "$2" || return 1
  parse_number modified_at "$(stat -c %Y -- "${file}" 2> /dev/null || true)" || return 1
  get_epoch_seconds now
  ((now - modified_at <= seconds))
}

# Prints the first fatal message near the end of a container log. Later ones are usually consequences of it.
# Arguments: the log file.
# Returns: 1 if there is none.
print_fatal_log_message() {
  local log_file=$1 message
  # The stack traces after a panic can be long. grep closes the pipe early, which the other commands would report.
  message=$(
    exec 2> /dev/null
    tail -c 1048576 -- "${log_file}" | tr -d '\0' | sed -E 's/^[^ ]+ (stdout|stderr) [FP] //' \
      | grep -a -m 1 -E "${FATAL_LOG_PATTERNS[@]}"
  ) || true
  [[ -n ${message} ]] || return 1
  print_log_line_message "${message}"
}

# Records the "diagnosis" verdict, which quotes the logs if they show why the local member does not serve.
# Call probe_cluster_health first.
# Globals: HEALTH_REASON (extended with etcd's fatal error)
report_diagnosis() {
  local error runtime_error fix_hint='Fix that error, then run: systemctl restart kubelet'
  if [[ ${HEALTH_LEVEL} == @(outage|waiting) ]] && error=$(find_peer_connection_error); then
    record_verdict diagnosis warning "etcd has logged: ${error}"
  fi
  if [[ ${HEALTH_LEVEL} != down || -n ${ETCD_REPORTED_FAULT} ]] || is_stopped_for_restore; then
    return 0
  fi
  if [[ ${HEALTH_REASON} == 'etcd is not responding'* ]] && error=$(find_fatal_etcd_error); then
    HEALTH_REASON+="; it exited with: ${error}"
    record_verdict diagnosis failed "etcd exited with: ${error}" "$(print_crash_remedy "${error}")"
  elif [[ ${HEALTH_REASON} == 'etcd is not responding'* ]] && error=$(find_stalled_start); then
    record_verdict diagnosis failed "etcd has not finished its start; it last logged: ${error}" \
      "$(print_stalled_start_remedy "${error}")"
  elif [[ $(kubelet_state active) == @(activating|failed) ]]; then
    error=$(find_kubelet_exit_cause) || return 0
    error=${error:0:400}
    if runtime_error=$(find_runtime_start_error); then
      error+="; the container runtime has logged: ${runtime_error}"
    fi
    record_verdict diagnosis failed "kubelet fails to start: ${error}" "${fix_hint}"
  elif ((${#ETCD_PIDS[@]} == 0)) && is_kubelet_active; then
    report_silent_failure
  fi
}

# Records the "diagnosis" verdict for an etcd that has logged no error, if containerd or kubelet shows the cause.
report_silent_failure() {
  local error
  if was_container_oom_killed; then
    record_verdict diagnosis failed "a container was killed because it ran out of memory" \
      "$(print_crash_remedy 'out of memory')"
  elif error=$(find_pod_start_error); then
    record_verdict diagnosis failed "kubelet cannot start the etcd Pod: ${error}" \
      "Fix that error, then run: systemctl restart kubelet"
  elif error=$(find_message_before_repeated_exits); then
    record_verdict diagnosis failed "etcd has exited several times without a fatal error; it last logged: ${error}" \
      "Something may be killing it, such as a watchdog, a timer, a lack of memory or kubelet's liveness probe.
To look for it: journalctl -n 200; systemctl list-timers; ps -ef
Stop it, then run: systemctl restart kubelet"
  fi
}

# Prints the cause of a fatal etcd error: full-disk, disk, access, limit, conflict, address, flag, data or other.
# Causes outside the data come first, because their messages also name the WAL or the database.
# Arguments: the error message.
classify_etcd_error() {
  case ${1,,} in
    *'no space left'* | *'disk quota exceeded'*) printf full-disk ;;
    *'read-only file system'* | *'input/output error'*) printf disk ;;
    *'permission denied'* | *'operation not permitted'*) printf access ;;
    *'file descriptor limit'* | *'too many open files'* | *'file too large'*) printf limit ;;
    *'out of memory'* | *'cannot allocate memory'* | *newosproc* | *pthread_create*) printf limit ;;
    *'address already in use'* | *'file already locked'*) printf conflict ;;
    *'flag provided but not defined'* | 'invalid value'* | *'failed to verify flags'*) printf flag ;;
    *'cannot assign requested address'*) printf address ;;
    *x509* | *'tls:'* | *"${CONF[PKI_DIR],,}"/* | *downgrade*) printf other ;;
    *'permanently removed'* | *'cluster id mismatch'* | *'data inconsistency'*) printf data ;;
    *tocommit* | *'fatal error: fault'*) printf data ;;
    *bolt* | *page* | *database* | *backend* | *wal:* | *walpb* | *' wal'* | *snap* | *crc* | *checksum* | *corrupt*)
      printf data
      ;;
    *) printf other ;;
  esac
}

# Prints the remedy for a fatal etcd error if its cause is on this host, and otherwise how to get a diagnosis.
# Arguments: the error message.
print_crash_remedy() {
  local restart='Then restart etcd without waiting for the back-off: systemctl restart kubelet'
  case $(classify_etcd_error "$1") in
    full-disk)
      printf 'Free up space or inodes on that file system, but do not delete anything in %s/member.\n%s' \
        "${CONF[DATA_DIR]}" "${restart}"
      ;;
    disk)
      printf '%s\n' "$(print_failed_disk_hint)"
      print_diagnose_hint
      ;;
    access)
      printf 'etcd cannot access that file. Check its mode, its attributes (lsattr) and SELinux (ausearch -m avc).\n'
      printf '%s' "${restart}"
      ;;
    limit)
      printf 'Check the free memory (free -m), and the resource limits of the container '
      printf 'runtime and the Pods (systemctl cat %s kubepods.slice).\n' "$(print_runtime_unit)"
      printf 'Raise the limit, and restart the container runtime if it was one of its own.\n%s' "${restart}"
      ;;
    conflict)
      printf 'Find and stop any other process that uses an etcd port or the data directory: ss -ltnp\n%s' \
        "${restart}"
      ;;
    address)
      if has_address "${CONF[ADDRESS]}"; then
        printf 'This host has the address of the member. Check that the container runtime shares its network, without '
        printf 'a setting such as PrivateNetwork (systemctl cat %s), and that lo is up (ip address).\n' \
          "$(print_runtime_unit)"
        printf 'After a change to the runtime, reboot the host.\n%s' "${restart}"
      else
        print_diagnose_hint
      fi
      ;;
    flag)
      # Do not advise a rollback. A bundle with an invalid flag rolls itself back, so this would undo an older change.
      printf 'etcd rejects a flag of its Pod. Find the file that has it in %s, and undo that edit.\n%s' \
        "${POD_MANIFEST%/*}" "${restart}"
      ;;
    data)
      printf '%s\n' "This error points to the member's data, which a restart does not repair."
      print_rejoin_hint
      ;;
    *) print_diagnose_hint ;;
  esac
}

# Prints why the last request failed, as a suffix for a message.
# Outputs: ": REASON", or nothing if etcd did not refuse the request.
describe_refusal() {
  local reason=${HTTP_BODY%%$'\n'*}
  [[ -n ${HTTP_STATUS} && ${HTTP_STATUS} != 200 ]] || return 0
  if is_authentication_refusal; then
    reason='etcd authentication is enabled'
  elif parse_json "${HTTP_BODY}"; then
    reason=${JSON_FIELDS[message]-${JSON_FIELDS[error]-}}
  fi
  printf ': %s (HTTP status %s)' "${reason:0:200}" "${HTTP_STATUS}"
}

# Tests whether etcd refused the last request because `etcdctl auth enable` is in effect. Its gRPC gateway then rejects
# every client certificate that has a common name (etcd server/embed/serve.go, accessController).
is_authentication_refusal() {
  local pattern='CommonName of client|user name is empty|invalid auth token|etcdserver: permission denied'
  [[ ${HTTP_STATUS} != 200 && ${HTTP_BODY} =~ ${pattern} ]]
}

# Records the "requests" verdict, which appears if etcd refused the last request because authentication is enabled.
# Alarms and data consistency then cannot be checked.
report_authentication_refusal() {
  local hint reply=${HTTP_BODY%%$'\n'*}
  is_authentication_refusal || return 0
  hint='Clients are not affected, but bundlegen cannot read the alarms, compare the members or change the membership.'
  hint+=$'\n'"Client certificates are required even without authentication. To disable it: "
  hint+=$(print_etcdctl_command "${CONF[ADDRESS]}" auth disable)
  record_verdict requests warning "authentication is enabled, so etcd refuses API requests: ${reply:0:200}" "${hint}"
}
