# shellcheck shell=bash
# Health metrics for the textfile collector of the Prometheus node exporter.

declare -A METRIC_VALUES=() # Values by metric name, without the bundlegen_health_ prefix. The checks set them.

# Writes all metrics with a known value to METRICS_FILE in the Prometheus text format. A failure records a warning.
write_health_metrics() {
  local index name value metric type status=0 text=''
  collect_summary_metrics
  for ((index = 0; index < ${#METRIC_DESCRIPTIONS[@]}; index += 2)); do
    name=${METRIC_DESCRIPTIONS[index]}
    value=${METRIC_VALUES[${name}]-}
    is_number "${value}" || continue
    metric=bundlegen_health_${name}
    type=gauge
    if [[ ${name} == *_total ]]; then
      type=counter
    fi
    text+="# HELP ${metric} ${METRIC_DESCRIPTIONS[index + 1]}"$'\n'
    text+="# TYPE ${metric} ${type}"$'\n'
    text+="${metric}{cluster=\"${CONF[CLUSTER]}\",host=\"${CONF[HOST]}\"} ${value}"$'\n'
  done
  run_detached "${PATH_READ_TIME_LIMIT}" write_state_file "${METRICS_FILE}" "${text}" || status=$?
  # Verdict "metrics": Warns if the file for node-exporter cannot be written.
  if ((status == TIMEOUT_STATUS)); then
    record_verdict metrics warning "cannot write ${METRICS_FILE}, because its directory does not respond" \
      "$(print_blocked_path_hint)"
  elif ((status != 0)); then
    record_verdict metrics warning "cannot write ${METRICS_FILE}" \
      "Create its directory, or choose another file with --metrics."
  fi
}
