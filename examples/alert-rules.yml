# Prometheus alert rules for the metrics of etcd, bundlegen-health and "bundlegen status".
# See: bundlegen help routine-care/metrics
groups:
  - name: etcd
    rules:
      - alert: EtcdMemberDown
        expr: up{job="etcd"} == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "etcd on {{ $labels.instance }} does not respond. Run bundlegen-health there."
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job="etcd"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "etcd on {{ $labels.instance }} has no leader. Run bundlegen-health there."
      # A rolling restart of five members can cause up to five elections.
      - alert: EtcdFrequentElections
        expr: increase(etcd_server_leader_changes_seen_total{job="etcd"}[1h]) > 6
        labels: {severity: warning}
        annotations:
          summary: "etcd on {{ $labels.instance }} keeps seeing new leaders. Check the disks and the network."
  # These rules assume that the health timer runs hourly.
  - name: bundlegen
    rules:
      - alert: EtcdMemberNotServing
        expr: bundlegen_health_member_serves == 0
        labels: {severity: critical}
        annotations:
          summary: "etcd on {{ $labels.host }} is not serving requests. Run bundlegen-health there."
      - alert: EtcdDataReplaced
        expr: bundlegen_health_data_replaced == 1
        labels: {severity: critical}
        annotations:
          summary: "etcd on {{ $labels.host }} serves from a deleted file. Do not restart it. Run bundlegen-health there."
      - alert: EtcdHealthCheckFailed
        expr: bundlegen_health_checks_failed > 0
        labels: {severity: critical}
        annotations:
          summary: "A health check failed on {{ $labels.host }}. Run bundlegen-health there."
      - alert: EtcdHealthCheckWarning
        expr: bundlegen_health_checks_warned > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "A health check warns on {{ $labels.host }}. Run bundlegen-health there."
      - alert: EtcdDatabaseNearQuota
        expr: bundlegen_health_database_bytes / bundlegen_health_quota_bytes >= 0.8
        labels: {severity: warning}
        annotations:
          summary: "The database on {{ $labels.host }} is at {{ $value | humanizePercentage }} of its quota."
      - alert: EtcdDatabaseFragmented
        expr: >-
          bundlegen_health_database_bytes - bundlegen_health_database_in_use_bytes >= 100 * 2^20
          and bundlegen_health_database_in_use_bytes / bundlegen_health_database_bytes <= 0.55
        for: 2h
        labels: {severity: info}
        annotations:
          summary: "{{ $value | humanize1024 }}B of the database on {{ $labels.host }} can be reclaimed."
      - alert: EtcdDataDiskNearlyFull
        expr: bundlegen_health_data_disk_free_bytes < bundlegen_health_database_bytes + 256 * 2^20
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanize1024 }}B is free for etcd on {{ $labels.host }}."
      - alert: EtcdDiskSlow
        expr: >-
          increase(bundlegen_health_wal_slow_fsyncs_total[3h]) / increase(bundlegen_health_wal_fsyncs_total[3h]) > 0.1
          and increase(bundlegen_health_wal_slow_fsyncs_total[3h]) >= 50
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the WAL fsyncs on {{ $labels.host }} take over 32 ms."
      # The metrics are up to an hour old, so a frequent schedule needs that margin.
      - alert: EtcdSnapshotTooOld
        expr: time() - bundlegen_health_snapshot_deadline_seconds > 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.host }} has no recent snapshot. Run journalctl -u bundlegen-snapshot there."
      - alert: EtcdCertificateExpiresSoon
        expr: bundlegen_health_certificate_not_after_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate on {{ $labels.host }} expires within 30 days. Run bundlegen-health there."
      - alert: EtcdStoreCertificateExpiresSoon
        expr: bundlegen_store_certificate_not_after_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.cluster }} expires within 30 days. Run bundlegen status."
      - alert: EtcdChangeStepMissing
        expr: bundlegen_store_missing_steps > 0
        labels: {severity: warning}
        annotations:
          summary: "A change to {{ $labels.cluster }} is unfinished on a control plane. Run bundlegen status."
      - alert: EtcdStoreFilesMissing
        expr: bundlegen_store_missing_files > 0
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.cluster }} lacks keys or other files. Run bundlegen status."
      - alert: EtcdHealthMetricsStale
        expr: time() - node_textfile_mtime_seconds{file=~".*bundlegen.*"} > 3 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The health metrics of {{ $labels.instance }} are stale. Check bundlegen-health.timer."
