# shellcheck shell=bash
# The trial of the Pod that starts next. It passes only if its etcd answers over TLS.

readonly TRIAL_POD_SECONDS=120 # Only a start that hangs takes this long. Every error ends the trial at once.

# Why the last trial has not passed: `kubelet` if it has not started the Pod, `etcd` if that does not work, or `trial`
# if the cause is particular to the trial and says nothing about the member.
TRIAL_FAULT=''
TRIAL_ERROR=''
TRIAL_HINT=''

TRIAL_CGROUP=''       # The value of ETCD_CONTAINERS for the trial's etcd, once it has been seen.
LAST_KUBELET_QUERY='' # The value of RETRY_ELAPSED_SECONDS when the trial last read kubelet's log.

# Lets kubelet start a copy of the Pod that NEXT_FILES and the installed files describe, and removes it again.
# Globals: sets the variables at the top of this file.
# Returns: 1 unless its etcd has answered.
try_next_pod() {
  local manifest=${NEXT_FILES[${POD_MANIFEST}]-${POD_MANIFEST}} port certificate_dir='' text HEALTH_REASON
  TRIAL_FAULT='' TRIAL_CGROUP='' LAST_KUBELET_QUERY=''
  port=$(choose_trial_port)
  if ! has_room_for_another_pod; then
    note_trial_fault trial "kubelet has no room for a trial Pod" \
      "Raise maxPods or podsPerCore in ${KUBELET_SETTINGS_PLACE}."
  elif ! create_trial_dir "${TRIAL_POD_PREFIX}-$$-${port}" \
    || ! provide_next_certificates "${manifest}" certificate_dir; then
    note_trial_fault kubelet "cannot write the files of a trial Pod to /run" "Free up space there."
  elif ! text=$(render_trial_manifest "${manifest}" "${RUNNING_TRIAL}" "${port}" "${certificate_dir}"); then
    note_trial_fault trial "the Pod manifest does not list etcd's flags as kubeadm does" \
      "The next change that restarts etcd replaces that manifest."
  elif ! start_trial_pod "${text}"; then
    note_trial_fault kubelet "cannot add a trial Pod to ${POD_MANIFEST%/*}" \
      "Look for a full disk (df), a read-only mount (findmnt) or an immutable attribute (lsattr -d)."
  elif ! retry "${TRIAL_POD_SECONDS}" 0.1 has_trial_pod_answered "${port}" "${certificate_dir}" \
    && [[ -z ${TRIAL_FAULT} ]]; then
    note_trial_timeout "${port}"
  fi
  stop_trial_pod
  [[ -z ${TRIAL_FAULT} ]] || return 1
  # kubelet must be done with this Pod before it is stopped, or has to replace the member's.
  wait_for_cgroup_exit "${TRIAL_CGROUP%/*}" || true
}

# Gets the directory with the certificates that etcd starts with next. It is a copy if the run replaces any of them.
# Arguments: the member's manifest; result variable.
provide_next_certificates() {
  local _manifest=$1 _result=$2 _dir
  _dir=$(print_host_path "${_manifest}" "${CONF[PKI_DIR]}/etcd")
  if [[ " ${!NEXT_FILES[*]}" == *" ${CONF[PKI_DIR]}/etcd/"* ]]; then
    copy_next_certificates "${_dir}" "/run/${RUNNING_TRIAL}/pki" || return 1
    _dir=/run/${RUNNING_TRIAL}/pki
  fi
  printf -v "${_result}" '%s' "${_dir}"
}

# Records why the trial has not passed.
# Arguments: the values of TRIAL_FAULT, TRIAL_ERROR and TRIAL_HINT.
note_trial_fault() {
  TRIAL_FAULT=$1 TRIAL_ERROR=$2 TRIAL_HINT=$3
}

# Records that the trial has timed out, and names a stalled directory if there is one.
# Arguments: its client port.
# Globals: reads HEALTH_REASON; those of note_trial_fault.
note_trial_timeout() {
  local port=$1 error="after ${TRIAL_POD_SECONDS} seconds, ${HEALTH_REASON}" stall
  if stall=$(describe_stalled_dir); then
    note_trial_fault kubelet "${error}, and ${stall}" "$(print_stalled_dir_hint)"
  elif [[ -n ${TRIAL_CGROUP} ]]; then
    note_trial_fault kubelet "${error} at 127.0.0.1:${port}" \
      "Let the firewall admit loopback connections to ports 20000 to 30000. If it does, this host may be overloaded."
  else
    note_trial_fault kubelet "${error}" \
      "This host may be overloaded. Last lines of the kubelet log:"$'\n'"$(kubelet_log 5)"
  fi
}

# Looks at the trial Pod once.
# Arguments: its client port; the directory with its certificates.
# Globals: sets HEALTH_REASON, TRIAL_CGROUP, and those of note_trial_fault.
# Returns: 0 if its etcd has answered, 1 to keep waiting, 2 if it has failed.
has_trial_pod_answered() {
  local port=$1 certificate_dir=$2 log_file has_logged=no ETCD_PIDS ETCD_CONTAINERS
  # The log comes first, because only a process that has already started can have written to it.
  for log_file in "${POD_LOGS}/kube-system_${RUNNING_TRIAL}"-*/trial/0.log; do
    if [[ -s ${log_file} ]]; then
      has_logged=yes
    fi
  done
  find_named_etcd_processes "${RUNNING_TRIAL}" "${TRIAL_DATA_DIR}"
  if ((${#ETCD_PIDS[@]} > 0)); then
    TRIAL_CGROUP=${ETCD_CONTAINERS[0]} HEALTH_REASON='the etcd of the trial Pod has not answered yet'
    if does_trial_etcd_answer "${port}" "${certificate_dir}"; then
      return 0
    fi
  elif [[ ${has_logged} == yes || -n ${TRIAL_CGROUP} ]]; then
    note_trial_exit "${log_file}"
  elif [[ ${LAST_KUBELET_QUERY} != "${RETRY_ELAPSED_SECONDS}" ]]; then
    LAST_KUBELET_QUERY=${RETRY_ELAPSED_SECONDS} HEALTH_REASON='kubelet has not started the trial Pod yet'
    note_kubelet_refusal
  fi
  [[ -n ${TRIAL_FAULT} ]] || return 1
  return 2
}

# Tests whether the trial's etcd serves a client, and both of its ports present a valid certificate for this host. The
# client uses the peer certificate, so etcd judges that too.
# Arguments: the client port; the directory with the certificates.
# Globals: those of note_trial_fault, if either side rejects a certificate.
does_trial_etcd_answer() {
  local port dir=$2 request output pattern=$'verify error:[^\n]*' certificate=server.crt
  local -a options=("${dir}"/{ca.crt,peer.crt,peer.key} -verify_return_error -verify_ip "${CONF[ADDRESS]}")
  parse_number port "$1" || return 1
  format_http_request request 127.0.0.1 "${port}" GET /version ''
  output=$(connect_with_credentials 127.0.0.1 "${port}" "${options[@]}" -quiet <<< "${request}" 2>&1) || true
  if [[ ${output} == *'HTTP/1.'[01]' 200 '* ]]; then
    # No peer accepts the certificate of a member without a vote.
    is_vote_withheld && return 0
    certificate=peer.crt
    # etcd may close this connection after the handshake, because the certificate need not name the loopback address.
    output=$(connect_with_credentials 127.0.0.1 "$((port + 1))" "${options[@]}" < /dev/null 2>&1) || true
    if [[ ${output} == *'Server certificate'* && ! ${output} =~ ${pattern} ]]; then
      return 0
    fi
  elif [[ ! ${output} =~ ${pattern} ]]; then
    certificate=peer.crt pattern='alert (bad certificate|unknown ca|[a-z ]*certificate[a-z ]*)'
  fi
  if [[ ${output} =~ ${pattern} ]]; then
    note_trial_fault etcd "in a trial Pod, ${CONF[PKI_DIR]}/etcd/${certificate} is rejected: ${BASH_REMATCH[0]}" \
      "$(print_trial_files_hint)"
  fi
  return 1
}

# Records why the trial's etcd has exited.
# Arguments: its log.
# Globals: those of note_trial_fault.
note_trial_exit() {
  local log_file=$1 error hint
  error=$(last_etcd_error "${log_file}") || error='it has logged nothing'
  hint=$(print_trial_files_hint)
  if [[ ! -L $(print_trial_link "${RUNNING_TRIAL}") ]]; then
    note_trial_fault kubelet "something has deleted the manifest of the trial Pod" \
      "If a timer or configuration management cleans ${POD_MANIFEST%/*}, stop that first."
    return 0
  fi
  case $(classify_etcd_error "${error}") in
    port)
      note_trial_fault trial "${error}" "Another process has taken the port of the trial. Run the command again."
      return 0
      ;;
    flag) hint='Correct that flag in the specification, and build the change again.' ;;
    full-disk) hint='A trial needs 128 MiB in /var/lib/kubelet if less than 512 MiB of memory is available.' ;;
    *) ;;
  esac
  note_trial_fault etcd "in a trial Pod, etcd exited with: ${error}" "${hint}"
}

# Records a fault if kubelet is down, or has logged an error about the trial Pod that is not due to load.
# Globals: adds to HEALTH_REASON; those of note_trial_fault.
note_kubelet_refusal() {
  local error
  if ! has_kubelet_process; then
    note_trial_fault kubelet 'kubelet is not running' "$(print_kubelet_failure_hint)"
  elif ! error=$(find_pod_start_error "${RUNNING_TRIAL}" 100); then
    return 0
  elif [[ ${error} == *@('deadline exceeded'|'is reserved'|timeout|'while dialing')* ]]; then
    HEALTH_REASON+=": ${error}"
  elif [[ ${error} == *'not admitted'*pods* ]]; then
    note_trial_fault trial "${error}" "Raise maxPods or podsPerCore in ${KUBELET_SETTINGS_PLACE}."
  else
    note_trial_fault kubelet "kubelet cannot start a trial Pod: ${error}" "$(print_pod_start_remedy "${error}")"
  fi
}

# Prints how to find a certificate or key that has been replaced, or has expired.
print_trial_files_hint() {
  printf 'To find files that have changed or expired, and their remedy, run: %s' "${SUDO}${CONF[HEALTH_COMMAND]}"
}
