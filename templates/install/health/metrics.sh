# shellcheck shell=bash
# For node-exporter's textfile collector. What is not known has no line.

declare -A METRIC_VALUES=() # name: a number; filled by the checks

readonly -a METRIC_DESCRIPTIONS=(
  certificate_not_after_seconds 'When the first certificate of this host expires.'
  member_serves 'Whether this member serves.'
  members_healthy 'How many members of the cluster say that they are healthy.'
  members 'How many members the cluster has, as this host knows it.'
  has_leader 'Whether this member knows a leader.'
  database_bytes 'How much the database of this member holds.'
  quota_bytes 'How large it may grow.'
  alarms 'Whether etcd has raised an alarm.'
  written_down_seconds 'When it was last written down how far this member has come.'
  checks_failed 'How many checks of the report have failed.'
)

# Adds what the checks have not filled in.
collect_summary_metrics() {
  METRIC_VALUES[member_serves]=0 METRIC_VALUES[members_healthy]=${HEALTHY_MEMBER_COUNT} METRIC_VALUES[members]=${#MEMBERS[@]}
  METRIC_VALUES[quota_bytes]=${CONF[QUOTA_BYTES]} METRIC_VALUES[checks_failed]=${FAILED_CHECK_COUNT}
  [[ ${HEALTH_LEVEL} != @(member|cluster|diverged) ]] || METRIC_VALUES[member_serves]=1
  [[ ${HEALTH_LEVEL} != @(waiting|outage) ]] || METRIC_VALUES[has_leader]=0
  ! read_member_record "${HOST_STATE_DIR}/member" || METRIC_VALUES[written_down_seconds]=${MEMBER_RECORD[TIME]-}
}

write_health_metrics() {
  local index name line text=''
  collect_summary_metrics
  for ((index = 0; index < ${#METRIC_DESCRIPTIONS[@]}; index += 2)); do
    name=${METRIC_DESCRIPTIONS[index]}
    is_number "${METRIC_VALUES[${name}]-}" || continue
    printf -v line '# HELP bundlegen_health_%s %s\n# TYPE bundlegen_health_%s gauge\n' "${name}" "${METRIC_DESCRIPTIONS[index + 1]}" "${name}"
    text+=${line}
    printf -v line 'bundlegen_health_%s{cluster="%s",host="%s"} %s\n' "${name}" "${CONF[CLUSTER]}" "${CONF[HOST]}" "${METRIC_VALUES[${name}]}"
    text+=${line}
  done
  write_state_file "${METRICS_FILE}" "${text}" \
    || record_verdict metrics warning "${METRICS_FILE} could not be written" "Make its folder, or name another file."
}
