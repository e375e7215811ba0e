# shellcheck shell=bash
# The runs that have failed on this host, so that `bundlegen diagnose` does not advise them again.
#
# A run that rolls back leaves a receipt. A refusal must change nothing on disk, and the disk may be the very problem,
# so every failure is also noted in memory, until the next boot.

readonly FAILED_RUN_COUNT=10

# The file in the state directory that names the last receipt before a successful run that wrote none.
readonly RESOLVED_RECEIPT_FILE=resolved-receipt

# Prints the path of the file that has one line for each failed run. Its fields are separated by tabs: verb, change,
# exit status, error, the lines of the hint, and code=CODE.
print_failed_runs_path() {
  printf '/run/bundlegen-failed-runs.%s' "${CONF[CLUSTER]}"
}

# Prints the path of the restart note. `stop --local` creates this file if etcd was running but not serving.
# A health check deletes it once the member serves again.
print_restart_note_path() {
  printf '%s.restart' "$(print_failed_runs_path)"
}

# Tests whether a restart was tried in the last hour, and no health check has found the member serving since.
# The note expires because the health checks of earlier releases do not delete it.
was_restart_tried() {
  [[ -n $(find "$(print_restart_note_path)" -mmin -60 2> /dev/null) ]]
}

# Prints `true` if the member has been seen serving since a file was written, and otherwise `false`.
# Arguments: the file.
print_served_since() {
  local file=$1 record=${HOST_STATE_DIR}/member
  if [[ ${record} -nt ${file} ]] && grep -q -s "^RAFT_INDEX='[1-9]" -- "${record}"; then
    printf true
  else
    printf false
  fi
}

# Prints the runs that have failed since the last successful one, oldest first. Each line has the result of
# print_served_since, and then the fields of that file.
list_failed_runs() {
  local file line verb change status noted=''
  file=$(print_failed_runs_path)
  if [[ -f ${file} ]]; then
    read_text "${file}" noted
  fi
  {
    while IFS= read -r line; do
      IFS=$'\t' read -r _ verb change status _ <<< "${line}"
      # The note about the same failure also has the hint.
      if [[ $'\n'${noted} != *$'\n'"${verb}"$'\t'"${change}"$'\t'"${status}"$'\t'* ]]; then
        printf '%s\n' "${line}"
      fi
    done < <(list_failed_receipts)
    while IFS= read -r line && [[ -n ${line} ]]; do
      printf '%s\t%s\n' "$(print_served_since "${file}")" "${line}"
    done <<< "${noted}"
  } | tail -n "${FAILED_RUN_COUNT}"
}

# Prints the failed installs in the receipts since the last successful run, in the same format. These include the runs
# before a reboot, and those of bundles that an earlier release built.
list_failed_receipts() {
  local receipt text error resolved='' failures=''
  local pattern='"change": "([a-z0-9-]+)",.*"verb": "([a-z]+)",.*"exitCode": ([0-9]+),.*"error": "(([^"\]|\\.)*)"'
  if [[ -f ${HOST_STATE_DIR}/${RESOLVED_RECEIPT_FILE} ]]; then
    read_text "${HOST_STATE_DIR}/${RESOLVED_RECEIPT_FILE}" resolved
  fi
  while IFS= read -r receipt; do
    read_text "${receipt}" text
    if [[ ${receipt} != "${resolved}" && ${text} == *'"verb": "'@(link|apply-config)'"'* ]]; then
      continue
    elif [[ ${text} == *'"exitCode": 0,'* || ${receipt} == "${resolved}" ]]; then
      failures=''
    elif [[ ${text} == *'"errorCode": "interrupted"'* ]]; then
      continue
    elif [[ ${text%%'"machineId"'*} =~ ${pattern} && ${BASH_REMATCH[2]} == @(install|rejoin) ]]; then
      error=${BASH_REMATCH[4]//\\\"/\"}
      printf -v failures '%s%s\t%s\t%s\t%s\t%s' "${failures}" "$(print_served_since "${receipt}")" \
        "${BASH_REMATCH[2]}" "${BASH_REMATCH[1]}" "${BASH_REMATCH[3]}" "${error:-the run failed}"
      if [[ ${text} =~ \"errorCode\":\ \"([a-z0-9-]+)\" ]]; then
        failures+=$'\t'code=${BASH_REMATCH[1]}
      fi
      failures+=$'\n'
    fi
  done < <(list_receipts)
  printf '%s' "${failures}"
}
