# shellcheck shell=bash
# The runs that have failed on this host, so that `bundlegen diagnose` does not advise them again.
#
# A run that rolls back leaves a receipt. A refusal must change nothing on disk, and the disk may be the very problem,
# so every failure is also noted in memory, until the next boot.

readonly FAILED_RUN_COUNT=10

# Prints the path of the file that has one line for each failed run. Its fields are separated by tabs: verb, change,
# exit status, error, and the lines of the hint.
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

# Prints the runs that have failed since the last successful one, oldest first, in the format of that file.
list_failed_runs() {
  local file line noted=''
  file=$(print_failed_runs_path)
  if [[ -f ${file} ]]; then
    read_text "${file}" noted
  fi
  {
    while IFS= read -r line; do
      # The note about the same failure also has the hint.
      if [[ $'\n'${noted} != *$'\n'"${line%$'\t'*}"$'\t'* ]]; then
        printf '%s\n' "${line}"
      fi
    done < <(list_failed_receipts)
    printf '%s' "${noted}"
  } | tail -n "${FAILED_RUN_COUNT}"
}

# Prints the failed installs after the last receipt of a successful run, in the same format. These include the runs
# before a reboot, and those of bundles that an earlier release built.
list_failed_receipts() {
  local receipt text error failures=''
  local pattern='"change": "([a-z0-9-]+)",.*"verb": "([a-z]+)",.*"exitCode": ([0-9]+),.*"error": "(([^"\]|\\.)*)"'
  while IFS= read -r receipt; do
    read_text "${receipt}" text
    if [[ ${text} == *'"exitCode": 0,'* ]]; then
      failures=''
    elif [[ ${text%%'"machineId"'*} =~ ${pattern} && ${BASH_REMATCH[2]} == @(install|rejoin) ]]; then
      error=${BASH_REMATCH[4]//\\\"/\"}
      printf -v failures '%s%s\t%s\t%s\t%s\n' "${failures}" "${BASH_REMATCH[2]}" "${BASH_REMATCH[1]}" \
        "${BASH_REMATCH[3]}" "${error:-the run failed}"
    fi
  done < <(list_receipts)
  printf '%s' "${failures}"
}
