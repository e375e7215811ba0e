# shellcheck shell=bash
# The logs of kubelet and of the static Pods that it runs.

readonly POD_LOGS=/var/log/pods
readonly MAX_BACK_OFF_SECONDS=360 # kubelet restarts a crashed container within five minutes.
readonly PULL_RECORD_HINT="If the runtime has the image that kubelet tries to pull, delete the file that names it in \
/var/lib/kubelet/image_manager/pulled, and restart kubelet."

# Matches kubelet's fatal errors. A healthy kubelet also logs errors, which must not match.
readonly FATAL_KUBELET_PATTERN='^(F[0-9]{4} |Error: |E[0-9]{4} .*(command failed|ailed to (run|start|load|validate) ))'

# Prints the last lines of kubelet's log, or nothing if journalctl is not available.
# Arguments: number of lines.
kubelet_log() {
  local line_count=$1
  if has_command journalctl; then
    # The Kubernetes guide keeps kubelet.conf among the drop-ins, so systemd complains about each line at every reload.
    journalctl --unit kubelet.service --lines 400 --no-pager --output cat 2> /dev/null \
      | grep -a -v -E -e '/kubelet\.conf:[0-9]+: ' | tail -n "${line_count}" || true
  fi
}

# Prints the last error with which the running kubelet has failed to start a static Pod.
# Arguments: the Pod's component, such as etcd; the number of log lines to search.
# Returns: 1 if kubelet has logged no such error since it started.
find_pod_start_error() {
  local component=$1 line_count=$2 line error=''
  while IFS= read -r line; do
    if [[ ${line} == *'"Started kubelet"'* ]]; then
      error=''
    elif [[ ${line} == *'MountVolume.SetUp failed'*" pod \"${component}-"* ]]; then
      error="cannot mount a volume: ${line##*') : '}"
    elif [[ ${line} != *" pod=\"kube-system/${component}-"* || ${line} == *CrashLoopBackOff* ]]; then
      continue
    elif [[ ${line} == *'"Error syncing pod'* ]]; then
      error=$(print_kubelet_log_reason "${line}")
    elif [[ ${line} == *@('Failed to admit pod'|'Pod admission denied')* ]]; then
      error="the Pod was not admitted: $(print_kubelet_log_reason "${line}")"
    fi
  done < <(kubelet_log "${line_count}")
  [[ -n ${error} ]] || return 1
  # kubelet, gRPC and containerd each prepend their own context, so the root cause is at the end of the message.
  error=${error##*desc = }
  error=${error//[\\\"]/}
  while ((${#error} > 300)) && [[ ${error} == *': '* ]]; do
    error=${error#*: }
  done
  print_log_line_message "${error}"
}

# Prints the field `err` or `message` of a line of kubelet's log, or else the line. Releases add and reorder fields.
print_kubelet_log_reason() {
  local line=$1 pattern=' (err|message)="(([^"\\]|\\.)*)"'
  if [[ ${line} =~ ${pattern} ]]; then
    line=${BASH_REMATCH[2]}
  fi
  printf '%s' "${line}"
}

# Prints kubelet's fatal error, or else the last error that it or systemd logged before the unit failed.
# Returns: 1 if the log shows no failure.
find_kubelet_exit_cause() {
  local log before_failure
  log=$(kubelet_log 40)
  # The errors of earlier processes do not explain why the last one failed.
  before_failure=${log%Failed with result*}
  if [[ ${before_failure} == *$'\nStarting kubelet'* ]]; then
    log=${log#"${before_failure%$'\nStarting kubelet'*}"}
  fi
  # bundlegen-guard also writes to this log when it keeps kubelet from starting.
  if grep -a -E -e "${FATAL_KUBELET_PATTERN}|etcd must not start|Failed at step" <<< "${log}" | tail -n 1; then
    return 0
  fi
  [[ ${log} == *'Failed with result'* ]] || return 1
  log=${log%Failed with result*}
  grep -a -E -e '^E[0-9]{4} ' <<< "${log}" | tail -n 1 || grep -a -E -e 'process exited|Failed' <<< "${log}" | tail -n 1
}

# Finds the logs of a static Pod's last two containers.
# Arguments: the Pod's component; the variables that receive the newest log, and the previous one or an empty string.
# Returns: 1 if there is no log.
find_container_logs() {
  local -n _newest=$2 _previous=$3
  local component=$1 log_file
  _newest='' _previous=''
  for log_file in "${POD_LOGS}"/kube-system_"${component}"-*/"${component}"/*.log; do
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

# Tests whether a file was modified recently.
# Arguments: the file; the number of seconds.
was_modified_within() {
  local file=$1 seconds modified_at now
  parse_number seconds "$2" || return 1
  parse_number modified_at "$(stat -c %Y -- "${file}" 2> /dev/null || true)" || return 1
  get_epoch_seconds now
  ((now - modified_at <= seconds))
}

# Prints the message and the error in a line of a log, as at most 400 printable characters.
# Arguments: the line, in JSON or plain text.
print_log_line_message() {
  local message=$1
  if parse_json "${message}"; then
    message=${JSON_FIELDS[msg]-}${JSON_FIELDS[error]+: ${JSON_FIELDS[error]}}
    message=${message//\\\"/\"}
  fi
  message=${message//[^[:print:]]/?}
  printf '%s' "${message:0:400}"
}
