# Every alert fires for the node "sick", and none for the node "well".
rule_files:
  - alerts.yml
tests:
  - interval: 1m
    input_series:
      - { series: 'up{instance="sick", job="shanghai"}', values: 0x20 }
      - { series: 'up{instance="well", job="shanghai"}', values: 1x20 }
      - { series: 'shanghai_cluster_nodes{instance="sick", state="dead"}', values: 1x20 }
      - { series: 'shanghai_cluster_nodes{instance="well", state="dead"}', values: 0x20 }
      - { series: 'shanghai_ranges_leaderless{instance="sick"}', values: 2x20 }
      - { series: 'shanghai_ranges_leaderless{instance="well"}', values: 0 0 1 0x17 }
      - { series: 'shanghai_statements_total{instance="sick", served="refused"}', values: 0+5x20 }
      - { series: 'shanghai_statements_total{instance="well", served="refused"}', values: 7x20 }
      - { series: 'shanghai_ranges_damaged{instance="sick"}', values: 1x20 }
      - { series: 'shanghai_ranges_damaged{instance="well"}', values: 0x20 }
      - { series: 'shanghai_disk_available_bytes{instance="sick"}', values: 9x20 }
      - { series: 'shanghai_disk_available_bytes{instance="well"}', values: 11x20 }
      - { series: 'shanghai_disk_used_bytes{instance="sick"}', values: 91x20 }
      - { series: 'shanghai_disk_used_bytes{instance="well"}', values: 89x20 }
      - { series: 'shanghai_node_slow{instance="sick"}', values: 1x20 }
      - { series: 'shanghai_node_slow{instance="well"}', values: 0x20 }
      - { series: 'shanghai_replica_lag_seconds{instance="sick"}', values: 11x20 }
      - { series: 'shanghai_replica_lag_seconds{instance="well"}', values: 0.3x20 }
      - { series: 'shanghai_log_fsync_duration_seconds_bucket{instance="sick", le="0.01"}', values: 0+90x20 }
      - { series: 'shanghai_log_fsync_duration_seconds_bucket{instance="well", le="0.01"}', values: 0+100x20 }
      - { series: 'shanghai_log_fsync_duration_seconds_bucket{instance="sick", le="1"}', values: 0+100x20 }
      - { series: 'shanghai_log_fsync_duration_seconds_bucket{instance="well", le="1"}', values: 0+100x20 }
      - { series: 'shanghai_log_fsync_duration_seconds_bucket{instance="sick", le="+Inf"}', values: 0+100x20 }
      - { series: 'shanghai_log_fsync_duration_seconds_bucket{instance="well", le="+Inf"}', values: 0+100x20 }
      - { series: 'shanghai_storage_write_stall_seconds_total{instance="sick"}', values: 0+10x20 }
      - { series: 'shanghai_storage_write_stall_seconds_total{instance="well"}', values: 0+1x20 }
      - { series: 'shanghai_vector_indexes_behind{instance="sick"}', values: 1x20 }
      - { series: 'shanghai_vector_indexes_behind{instance="well"}', values: 0x10 1x9 }
      - { series: 'shanghai_sessions{instance="sick"}', values: 95x20 }
      - { series: 'shanghai_sessions{instance="well"}', values: 50x20 }
      - { series: 'shanghai_sessions_max{instance="sick"}', values: 100x20 }
      - { series: 'shanghai_sessions_max{instance="well"}', values: 100x20 }
      - { series: 'shanghai_provisional_writes_waiting{instance="sick"}', values: 3x20 }
      - { series: 'shanghai_provisional_writes_waiting{instance="well"}', values: 0x15 3x4 }
      - { series: 'shanghai_clock_offset_seconds{instance="sick"}', values: -3600x20 }
      - { series: 'shanghai_clock_offset_seconds{instance="well"}', values: 0.01x20 }
      - { series: 'shanghai_service_stalled{instance="sick", service="expiry"}', values: 1x20 }
      - { series: 'shanghai_service_stalled{instance="well", service="expiry"}', values: 0x18 1 }
      - { series: 'shanghai_backup_age_seconds{instance="sick"}', values: 100000x20 }
      - { series: 'shanghai_backup_age_seconds{instance="well"}', values: 60x20 }
      - { series: 'shanghai_feed_lag_seconds{instance="sick", name="a"}', values: 4000x20 }
      - { series: 'shanghai_feed_lag_seconds{instance="well", name="b"}', values: 2x20 }
      - { series: 'shanghai_backup_chains_broken_total{instance="sick"}', values: 0x10 1x9 }
      - { series: 'shanghai_backup_chains_broken_total{instance="well"}', values: 1x20 }
      - { series: 'shanghai_replicas_replaced_total{instance="sick"}', values: 0x10 2x9 }
      - { series: 'shanghai_replicas_replaced_total{instance="well"}', values: 1x20 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - { labels: '{instance="sick"}', value: 19 }
    alert_rule_test:
      - alertname: ShanghaiPeerMissing
        eval_time: 3m
        exp_alerts:
          - exp_labels: { instance: sick, state: dead, severity: warning }
            exp_annotations: { summary: sick sees a dead node., runbook: "docs/guides/runbook.md#a-node-is-down" }
      # An election is no reason to wake anyone.
      - alertname: ShanghaiRangeWithoutLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: { instance: sick, severity: critical }
            exp_annotations: { summary: sick has ranges without a leader., runbook: "docs/guides/runbook.md#quorum-is-lost" }
