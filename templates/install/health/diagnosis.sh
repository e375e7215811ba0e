# shellcheck shell=bash
# Diagnosis of a local member that is down or refuses requests.

# Verdict "diagnosis": Quotes the logs if they show why the local member does not serve.
# Requires: probe_cluster_health.
# Globals: HEALTH_REASON (extended with etcd's fatal error)
report_diagnosis() {
  local error runtime_error fix_hint="Fix that error, then run: ${SUDO}systemctl restart kubelet"
  if [[ ${HEALTH_LEVEL} == @(down|outage) ]] && has_outdated_certificate_mount; then
    record_verdict diagnosis failed "the running etcd does not see the current ${CONF[PKI_DIR]}/etcd" \
      "The directory may have been replaced. Stop etcd: $(print_verb_command stop --local)
If that refuses, and the other members have the same problem, add --accept-downtime.
Then run: ${SUDO}systemctl start kubelet"
    return 0
  fi
  if [[ ${HEALTH_LEVEL} == @(outage|waiting) ]] && ! is_vote_withheld && error=$(find_peer_connection_error); then
    PROBLEM_CODE=peer-error record_verdict diagnosis warning "etcd has logged: ${error}"
  fi
  if [[ ${HEALTH_LEVEL} != down || -n ${ETCD_REPORTED_FAULT} ]] || is_stopped_for_restore; then
    return 0
  fi
  if [[ ${FAILED_PROBE} == metrics ]] && error=$(find_fatal_etcd_error); then
    HEALTH_REASON+="; it exited with: ${error}"
    report_crash "${error}"
  elif [[ ${FAILED_PROBE} == metrics ]] && error=$(find_stalled_start); then
    report_stalled_start "${error}"
  elif [[ $(kubelet_state active) == @(activating|failed) ]]; then
    error=$(find_kubelet_exit_cause) || return 0
    error=${error:0:400}
    if runtime_error=$(find_runtime_start_error); then
      error+="; the container runtime has logged: ${runtime_error}"
    fi
    if [[ ${error} == *'kubelet server cert'* && -e /var/lib/kubelet/pki/kubelet.key ]]; then
      fix_hint='Move /var/lib/kubelet/pki aside, so that kubelet re-creates it.'
      fix_hint+=" Then run: ${SUDO}systemctl restart kubelet"
    elif [[ ${error} == 'etcd must not start'* ]]; then
      # bundlegen-guard logs its remedy on the next line.
      fix_hint=$(kubelet_log 40 | grep -a -A 1 '^etcd must not start' | tail -n 1) || true
    else
      fix_hint+=$'\n'$(print_drop_in_hint kubelet)
    fi
    record_verdict diagnosis failed "kubelet fails to start: ${error}" "${fix_hint}"
  elif ((${#ETCD_PIDS[@]} == 0)) && is_kubelet_active; then
    report_silent_failure
  elif error=$(find_skipped_kubelet_start); then
    record_verdict diagnosis failed "systemd has not started kubelet: ${error:0:400}" "$(print_drop_in_hint kubelet)"
  fi
}

# Tests whether etcd's container has another certificate directory than the host. Its bind mount keeps the directory
# that existed at its start. Call find_etcd_processes first.
has_outdated_certificate_mount() {
  local directory=${CONF[PKI_DIR]}/etcd
  local mounted=/proc/${ETCD_PIDS[0]-0}/root${directory}
  [[ -d ${directory} && -d ${mounted} && ! ${mounted} -ef ${directory} ]]
}

# Records the "diagnosis" verdict for an etcd that has logged no error, if containerd or kubelet shows the cause.
report_silent_failure() {
  local error
  if was_container_oom_killed; then
    record_verdict diagnosis failed "a container was killed because it ran out of memory" "$(print_crash_remedy limit)"
  elif error=$(find_pod_start_error etcd 40); then
    record_verdict diagnosis failed "kubelet cannot start the etcd Pod: ${error}" \
      "$(print_pod_start_remedy "${error}")"
  elif error=$(find_message_before_repeated_exits); then
    record_verdict diagnosis failed "etcd has exited several times without a fatal error; it last logged: ${error}" \
      "Something may be killing it, such as a watchdog, a timer, a lack of memory or, if it is slow, a kubelet probe.
To look for it: ${SUDO}journalctl -n 200; systemctl list-timers; ps -ef
Stop it, then run: ${SUDO}systemctl restart kubelet"
  fi
}

# Prints the remedy for an error with which kubelet has failed to start the Pod.
# Arguments: the error message.
print_pod_start_remedy() {
  local error=$1 image
  image=$(sandbox_image)
  if [[ -n ${image} && ${error} == *"${image}"* ]]; then
    printf 'The container runtime needs the sandbox image %s.\n' "${image}"
    print_other_sandbox_image_hint "${image}"
    printf 'To import it, run: %s\nThen run: %s' "$(import_command)" "${SUDO}systemctl restart kubelet"
  elif [[ ${error} == *'not admitted'* ]]; then
    print_admission_remedy
  else
    printf 'Fix that error, then run: %s\n' "${SUDO}systemctl restart kubelet"
    [[ ${error} != *@(pull|resolve)* ]] || printf '%s\n' "${PULL_RECORD_HINT}"
    print_drop_in_hint "$(print_runtime_unit)"
  fi
}

# Reports a start that has stalled. etcd logs that its database is locked whenever opening it takes ten seconds.
# Arguments: etcd's last message.
report_stalled_start() {
  local message=$1 code=unexplained hint
  hint="A slow start can be due to a lack of CPU time or a slow disk: top; vmstat 1 5; systemctl show kubepods.slice"
  hint+=$'\n'"kubelet's startup probe in ${POD_MANIFEST} ends an etcd that takes too long."
  if [[ ${message} != *'db file is flocked'* ]]; then
    hint+=$'\n'$(print_diagnose_hint)
  elif has_etcd_locked_database; then
    code='slow-start'
    hint="etcd itself holds the lock, and is still opening its database."$'\n'${hint}
  else
    code=diagnosis
    hint="Stop any other process that has locked ${CONF[DATA_DIR]}/member/snap/db. To list the locks: lslocks
${hint}"
  fi
  PROBLEM_CODE=${code} record_verdict diagnosis failed "etcd has not finished its start; it last logged: ${message}" \
    "${hint}"
}

# Reports the error with which etcd has exited.
# Arguments: the error message.
report_crash() {
  local error=$1 error_class code=diagnosis hint
  error_class=$(classify_etcd_error "${error}")
  if is_data_error_class "${error_class}"; then
    code=data-error
    hint="This error points to the member's data, which a restart does not repair."$'\n'$(print_rejoin_hint)
  elif ! hint=$(print_crash_remedy "${error_class}"); then
    code=unexplained
    hint=$(print_diagnose_hint)
  fi
  PROBLEM_CODE=${code} record_verdict diagnosis failed "etcd exited with: ${error}" "${hint}"
}

# Prints the remedy for a fatal etcd error whose cause is on this host.
# Arguments: the class of the error.
# Returns: 1 if no remedy is known.
print_crash_remedy() {
  local restart="Then restart etcd without waiting for the back-off: ${SUDO}systemctl restart kubelet"
  case $1 in
    full-disk)
      printf 'Free up space or inodes on that file system, but do not delete anything in %s/member.\n%s' \
        "${CONF[DATA_DIR]}" "${restart}"
      ;;
    disk)
      printf '%s\n' "$(print_failed_disk_hint)"
      print_diagnose_hint
      ;;
    access)
      printf 'If the error names a file, check its mode, its attributes (lsattr) and SELinux (ausearch -m avc).\n'
      printf '%s\n%s' "$(print_drop_in_hint "$(print_runtime_unit)")" "${restart}"
      ;;
    path)
      printf 'Look at the path in the error (namei -l PATH). If it is a directory, a link or a mount that someone has '
      printf 'added, move it out of the way, and put back any file that it has replaced. Delete nothing.\n%s' \
        "${restart}"
      ;;
    limit)
      printf 'Check the free memory (free -m), and the resource limits of the container '
      printf 'runtime and the Pods (systemctl show %s kubepods.slice | grep -E "^Limit|Max=").\n' \
        "$(print_runtime_unit)"
      printf 'Raise the limit in that unit or in /etc/systemd/system.conf*. For a limit of the runtime, reboot the '
      printf 'host, because its running shims keep the old value.\n%s' "${restart}"
      ;;
    port | lock)
      printf 'Find and stop any other process that uses an etcd port or locks the data: %s\n%s' \
        "${SUDO}ss -ltnp; ${SUDO}lslocks" "${restart}"
      ;;
    address)
      if has_duplicate_address; then
        printf '%s\n%s' "$(print_duplicate_address_hint)" "${restart}"
      elif has_address "${CONF[ADDRESS]}"; then
        printf 'This host has the address of the member. Check that the container runtime shares its network, without '
        printf 'a setting such as PrivateNetwork (systemctl cat %s), and that lo is up (ip address).\n' \
          "$(print_runtime_unit)"
        printf 'After a change to the runtime, reboot the host.\n%s' "${restart}"
      else
        return 1
      fi
      ;;
    flag)
      # Do not advise a rollback. A bundle with an invalid flag rolls itself back, so this would undo an older change.
      printf 'etcd rejects a flag of its Pod. If someone has edited a file in %s, undo that edit.\n' \
        "${POD_MANIFEST%/*}"
      printf 'If the flag is from etcd.extraArgs, restore what it refers to, on every member.\n%s' "${restart}"
      ;;
    *) return 1 ;;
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

# Verdict "requests": Appears if etcd refused the last request because authentication is enabled. Alarms and data
# consistency then cannot be checked.
report_authentication_refusal() {
  local hint reply=${HTTP_BODY%%$'\n'*}
  is_authentication_refusal || return 0
  hint='Clients are not affected, but bundlegen cannot read the alarms, compare the members or change the membership.'
  hint+=$'\n'"Client certificates are required even without authentication. To disable it: "
  hint+=$(print_etcdctl_command "${CONF[ADDRESS]}" auth disable)
  record_verdict requests warning "authentication is enabled, so etcd refuses API requests: ${reply:0:200}" "${hint}"
}
