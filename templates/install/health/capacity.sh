# shellcheck shell=bash
# Early warnings from etcd: the size of the database, reclaimable space, the cluster lock, and the disk's speed.

# etcd recommends that 99% of WAL fsyncs take less than 10 ms, but many healthy hosts miss that under load. So the
# check warns only if most fsyncs are slow, or if over 1% stall, which is when etcd's own alert rules fire. The minimum
# counts keep a short burst, such as at boot, from causing a warning.
readonly MIN_SLOW_FSYNCS=50 MIN_STALLED_FSYNCS=20

declare -A ETCD_METRICS=() # The values from read_etcd_metrics. Unknown values are absent.

# Reads the local member's metrics. Call probe_local_member first, which verifies that etcd owns the metrics port.
# Globals: sets ETCD_METRICS, with the keys size and in_use (in bytes), keys, revision, compacted_revision, fsyncs,
#   slow_fsyncs (over 32 ms) and stalled_fsyncs (over 512 ms).
read_etcd_metrics() {
  local url key value
  ETCD_METRICS=()
  get_metrics_url url
  # The response is too large for bash to read quickly, and has numbers such as 2.147483648e+09.
  while read -r key value; do
    if is_number "${value}"; then
      ETCD_METRICS[${key}]=${value}
    fi
  done < <(
    send_plain_request "$(address_of_url "${url}")" "${url##*:}" /metrics | awk '
      function emit(key, value) { printf "%s %.0f\n", key, value }
      $1 == "etcd_mvcc_db_total_size_in_bytes" { emit("size", $2) }
      $1 == "etcd_mvcc_db_total_size_in_use_in_bytes" { emit("in_use", $2) }
      $1 == "etcd_debugging_mvcc_keys_total" { emit("keys", $2) }
      $1 == "etcd_debugging_mvcc_current_revision" { emit("revision", $2) }
      $1 == "etcd_debugging_mvcc_compact_revision" { emit("compacted_revision", $2) }
      $1 == "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.032\"}" { fast = $2 }
      $1 == "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.512\"}" { unstalled = $2 }
      $1 == "etcd_disk_wal_fsync_duration_seconds_count" && fast != "" && unstalled != "" {
        emit("fsyncs", $2)
        emit("slow_fsyncs", $2 - fast)
        emit("stalled_fsyncs", $2 - unstalled)
      }' || true
  )
}

# Records the "database", "fragmentation" and "disk-latency" verdicts. Call report_leader first.
# Globals: METRIC_VALUES, ETCD_METRICS
report_capacity() {
  local size in_use quota
  read_etcd_metrics
  report_disk_latency
  # The metrics are available even if etcd refuses the status request.
  if ! parse_number size "${METRIC_VALUES[database_bytes]:-${ETCD_METRICS[size]-}}"; then
    record_missing_metric database
    record_missing_metric fragmentation
    return 0
  fi
  METRIC_VALUES[database_bytes]=${size}
  parse_number quota "$(read_quota "${CONF[ADDRESS]}")" || return 0
  METRIC_VALUES[quota_bytes]=${quota}
  if parse_number in_use "${METRIC_VALUES[database_in_use_bytes]:-${ETCD_METRICS[in_use]-}}"; then
    METRIC_VALUES[database_in_use_bytes]=${in_use}
  fi
  report_database_size "${size}" "${quota}"
  if ((in_use > 0)); then
    report_fragmentation "${size}" "${in_use}"
  else
    record_missing_metric fragmentation
  fi
}

# Records that a check could not run because etcd has not reported the figures for it.
# Arguments: check name.
record_missing_metric() {
  local name=$1
  record_not_checked "${name}" "etcd did not report the figures" "Check that ${CONF[METRICS_URL]}/metrics responds."
}

# Verdict "database": Warns when the database reaches 80% of its quota.
# Arguments: the size of the database and the quota, in bytes.
report_database_size() {
  local size quota hint
  parse_number size "$1" || return 0
  parse_number quota "$2" || return 0
  if is_nearly_full "${size}" "${quota}"; then
    hint="At 100%, etcd rejects all writes. $(print_reclaim_hint)"$'\n'
    hint+='If that frees too little, raise quota-backend-bytes in etcd.extraArgs and run: bundlegen build cluster.yaml'
    record_verdict database warning \
      "the database size is $((size / 1024)) KiB, which is $((size * 100 / quota))% of its quota" "${hint}"
  fi
  pass_check_by_default database "the database size is $((size / 1024)) KiB"
}

# Verdict "fragmentation": Warns if at least 45% of the database, and at least 100 MiB, can be reclaimed.
# Arguments: the size of the database and the part of it that is in use, in bytes.
report_fragmentation() {
  local size in_use reclaimable
  parse_number size "$1" || return 0
  parse_number in_use "$2" || return 0
  reclaimable=$((size > in_use ? size - in_use : 0))
  if is_fragmented "${size}" "${in_use}"; then
    record_verdict fragmentation warning \
      "$((reclaimable / 1048576)) MiB of the $((size / 1048576)) MiB database is unused and can be reclaimed" \
      "$(print_reclaim_hint)"
  fi
  pass_check_by_default fragmentation "$((reclaimable / 1048576)) MiB of the database is unused"
}

# Prints how to reclaim the unused space in this member's database.
print_reclaim_hint() {
  printf 'To reclaim space, run this on every host: %s' "$(print_tool_command maintain)"
}

# Verdict "maintenance": Names another host that holds the cluster lock. It never warns, because a lock that was left
# behind expires.
report_maintenance_lock() {
  if ! fetch_lock_claims "${CONF[ADDRESS]}"; then
    record_not_checked maintenance "cannot read the cluster lock$(describe_refusal)" \
      "Try again when etcd accepts API requests."
  elif [[ -n ${LOCK_HOLDER} ]] && ! has_lock_holder_rebooted; then
    record_verdict maintenance ok "$(describe_lock_holder), or has left it behind"
  fi
}

# Verdict "disk-latency": Warns if more than half of the WAL fsyncs since etcd started took over 32 ms, or more than 1%
# took over 512 ms. A warning requires at least 50 or 20 such fsyncs, respectively.
# Requires: read_etcd_metrics.
# Globals: METRIC_VALUES
report_disk_latency() {
  local total slow stalled hint
  if ! parse_number total "${ETCD_METRICS[fsyncs]-}" || ! parse_number slow "${ETCD_METRICS[slow_fsyncs]-}" \
    || ! parse_number stalled "${ETCD_METRICS[stalled_fsyncs]-}"; then
    record_missing_metric disk-latency
    return 0
  fi
  METRIC_VALUES[wal_fsyncs_total]=${total}
  METRIC_VALUES[wal_slow_fsyncs_total]=${slow}
  hint="Slow writes cause request timeouts and leader elections. Give ${LOCAL_WAL_DIR} an SSD that nothing else uses."
  if ((stalled >= MIN_STALLED_FSYNCS && stalled > total / 100)); then
    record_verdict disk-latency warning \
      "the disk is slow: ${stalled} of ${total} WAL fsyncs since etcd started took over 512 ms" "${hint}"
  elif ((slow >= MIN_SLOW_FSYNCS && slow > total / 2)); then
    record_verdict disk-latency warning \
      "the disk is slow: ${slow} of ${total} WAL fsyncs since etcd started took over 32 ms" "${hint}"
  fi
  pass_check_by_default disk-latency "${slow} of ${total} WAL fsyncs since etcd started took over 32 ms"
}
