# Prometheus alert rules. They expect a scrape job named "shanghai" with every node's HTTP port.
# Test them with: promtool test rules alerts_test.yml
groups:
  - name: shanghai
    rules:
      - alert: ShanghaiNodeDown
        expr: up{job="shanghai"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/guides/runbook.md#a-node-is-down
      - alert: ShanghaiPeerMissing
        expr: shanghai_cluster_nodes{state=~"suspect|dead"} > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} sees a {{ $labels.state }} node."
          runbook: docs/guides/runbook.md#a-node-is-down
      - alert: ShanghaiRangeWithoutLeader
        expr: shanghai_ranges_leaderless > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has ranges without a leader."
          runbook: docs/guides/runbook.md#quorum-is-lost
      - alert: ShanghaiStatementsRefused
        expr: sum by (instance) (rate(shanghai_statements_total{served="refused"}[2m])) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot give statements the consistency that they ask for."
          runbook: docs/guides/runbook.md#quorum-is-lost
      - alert: ShanghaiReplicaDamaged
        expr: shanghai_ranges_damaged > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has a damaged replica."
          runbook: docs/guides/runbook.md#a-node-is-down
      - alert: ShanghaiDiskFilling
        expr: shanghai_disk_available_bytes / (shanghai_disk_available_bytes + shanghai_disk_used_bytes) < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has less than 10% of its disk free."
          runbook: docs/guides/runbook.md#a-disk-is-full
      - alert: ShanghaiNodeSlow
        expr: shanghai_node_slow == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A probe of {{ $labels.instance }} fails."
          runbook: docs/guides/runbook.md#a-statement-is-slow
      - alert: ShanghaiReplicaLag
        expr: shanghai_replica_lag_seconds > 10
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The replicas of {{ $labels.instance }} lag by more than 10 seconds."
          runbook: docs/guides/runbook.md#a-node-is-down
      - alert: ShanghaiSlowFsync
        expr: histogram_quantile(0.99, rate(shanghai_log_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow to sync."
          runbook: docs/guides/runbook.md#a-statement-is-slow
      - alert: ShanghaiWriteStalls
        expr: rate(shanghai_storage_write_stall_seconds_total[5m]) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Writes on {{ $labels.instance }} wait for compactions."
          runbook: docs/guides/runbook.md#a-statement-is-slow
      - alert: ShanghaiVectorIndexBehind
        expr: shanghai_vector_indexes_behind > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses a vector index whose queue is long or cannot be drained."
          runbook: docs/guides/runbook.md#a-statement-is-slow
      - alert: ShanghaiConnectionsNearLimit
        expr: shanghai_sessions / shanghai_sessions_max > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of max_connections."
          runbook: docs/guides/runbook.md#a-statement-is-slow
      - alert: ShanghaiProvisionalWritesWaiting
        expr: shanghai_provisional_writes_waiting > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} holds provisional writes that are not merged."
          runbook: docs/guides/runbook.md#quorum-is-lost
      - alert: ShanghaiClockOffset
        expr: abs(shanghai_clock_offset_seconds) > 0.5
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from cluster time."
          runbook: docs/guides/runbook.md#a-clock-is-wrong
      - alert: ShanghaiFeedStopped
        expr: topk by (kind, database, name) (1, shanghai_feed_broken == 1 or shanghai_feed_lag_seconds > 3600)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.name }} has stopped, or is an hour behind."
          runbook: docs/guides/runbook.md#a-slot-or-a-subscription-has-stopped
      - alert: ShanghaiBackupOld
        expr: topk(1, shanghai_backup_age_seconds) > 25 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The cluster has no backup from the last day."
          runbook: docs/guides/runbook.md#backups-fail-or-are-late
      - alert: ShanghaiBackupChainBroken
        expr: increase(shanghai_backup_chains_broken_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found a missing or damaged backup file."
          runbook: docs/guides/runbook.md#a-backup-chain-is-broken
      - alert: ShanghaiReplicasReplaced
        expr: increase(shanghai_replicas_replaced_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has replaced damaged replicas."
          runbook: docs/guides/runbook.md#data-is-damaged
      - alert: ShanghaiServiceStalled
        expr: shanghai_service_stalled == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The service {{ $labels.service }} makes no progress on {{ $labels.instance }}."
          runbook: docs/guides/runbook.md#background-work-is-stalled
