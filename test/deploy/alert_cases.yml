# Cases for deploy/prometheus/alerts.yml: promtool test rules test/deploy/alert_cases.yml
# Each series has one value per minute. A case lists all alerts that fire, so it also shows that no other does.
rule_files: [../../deploy/prometheus/alerts.yml]
evaluation_interval: 30s

tests:
  - name: a healthy cluster, in which a store is restarted
    interval: 1m
    input_series:
      - { series: 'up{job="skerry-store",instance="s1"}', values: 1+0x30 }
      - { series: 'up{job="other",instance="x"}', values: 0+0x30 }
      - { series: 'skerry_placement_is_leader{instance="p1"}', values: 0+0x30 }
      - { series: 'skerry_placement_is_leader{instance="p2"}', values: 1+0x30 }
      - { series: 'skerry_placement_session_up{instance="s1"}', values: 1+0x30 }
      - { series: 'skerry_disk_free_bytes{instance="s1"}', values: 20+0x30 }
      - { series: 'skerry_disk_total_bytes{instance="s1"}', values: 100+0x30 }
      - { series: 'skerry_disk_full{instance="s1"}', values: 0+0x30 }
      - { series: 'skerry_disk_stalled{instance="s1"}', values: 0+0x30 }
      - { series: 'skerry_raftlog_sync_seconds_sum{instance="s1"}', values: 0+30x30 }
      - { series: 'skerry_raftlog_sync_seconds_count{instance="s1"}', values: 0+10000x30 }
      - { series: 'skerry_clock_jumps_total{instance="s1"}', values: 1+0x30 }
      - { series: 'skerry_clock_error_seconds{instance="s1"}', values: 0.5+0x30 }
      - { series: 'skerry_clock_verified{instance="s1"}', values: 1+0x30 }
      - { series: 'skerry_shards_time_ahead{instance="s1"}', values: 0+0x30 }
      - { series: 'skerry_placement_quarantined_replicas{instance="p1"}', values: 0+0x30 }
      - { series: 'skerry_placement_inconsistent_shards{instance="p1"}', values: 0+0x30 }
      - { series: 'skerry_placement_shards_without_leader{instance="p1"}', values: 0+0x30 }
      - { series: 'skerry_placement_shards_under_replicated{instance="p1"}', values: 0+0x13 4+0x4 0+0x11 }
      - { series: 'skerry_placement_shards_blocked{instance="p1"}', values: 0+0x30 }
      - { series: 'skerry_placement_backups_failed{instance="p1"}', values: 0+0x30 }
      - { series: 'skerry_placement_backup_age_seconds{instance="p1",destination="s3://b"}', values: 86400+60x30 }
      - { series: 'skerry_placement_archive_lag_seconds{instance="p1",destination="s3://b"}', values: 20+0x30 }
      - { series: 'skerry_placement_mirror_lag_seconds{instance="p1",keyspace="orders"}', values: 2+0x30 }
      - { series: 'skerry_placement_mirror_incomplete{instance="p1",keyspace="orders"}', values: 0+0x30 }
      - { series: 'skerry_placement_keyspace_quota_used_bytes{instance="p1",keyspace="orders"}', values: 70+0x30 }
      - { series: 'skerry_placement_keyspace_quota_bytes{instance="p1",keyspace="orders"}', values: 100+0x30 }
      - {
          series: 'skerry_keyspace_limit_rejections_total{instance="s1",keyspace="orders",limit="rate"}',
          values: 5+0x30,
        }
      - { series: 'skerry_certificate_overdue{instance="s1"}', values: 0+0x30 }
      - { series: 'skerry_busy_rejections_total{instance="s1"}', values: 5+0x30 }
      - { series: 'skerry_event_loop_lag_seconds{instance="s1",quantile="0.99"}', values: 0.02+0x30 }
      - { series: 'skerry_event_loop_lag_seconds{instance="s1",quantile="1"}', values: 0.6+0x30 }
      - { series: 'skerry_read_seconds_bucket{instance="s1",le="0.016"}', values: 0+6000x30 }
      - { series: 'skerry_read_seconds_bucket{instance="s1",le="1.024"}', values: 0+6000x30 }
      - { series: 'skerry_read_seconds_bucket{instance="s1",le="+Inf"}', values: 0+6000x30 }
      - { series: 'skerry_read_seconds_count{instance="s1"}', values: 0+6000x30 }
      - { series: 'skerry_write_seconds_bucket{instance="s1",le="0.016"}', values: 0+6000x30 }
      - { series: 'skerry_write_seconds_bucket{instance="s1",le="1.024"}', values: 0+6000x30 }
      - { series: 'skerry_write_seconds_bucket{instance="s1",le="+Inf"}', values: 0+6000x30 }
      - { series: 'skerry_write_seconds_count{instance="s1"}', values: 0+6000x30 }
      - { series: 'skerry_lock_wait_seconds_sum{instance="s1"}', values: 0+60x30 }
      - { series: 'skerry_conflicts_total{instance="s1"}', values: 0+1200x30 }
      - { series: 'skerry_writes_total{instance="s1"}', values: 0+6000x30 }
      - { series: 'skerry_request_errors_total{instance="s1",error="permissionDenied"}', values: 0+600x30 }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: [] }

  - name: SkerryServerDown
    interval: 1m
    input_series:
      - { series: 'up{job="skerry-store",instance="s1"}', values: 0+0x30 }
    promql_expr_test:
      - { expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 30s, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="SkerryServerDown"}', value: 1 }] }

  - name: SkerryPlacementLeaderMissing
    interval: 1m
    input_series:
      - { series: 'skerry_placement_is_leader{instance="p1"}', values: 0+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0s, exp_samples: [] }
      - {
          expr: *firing,
          eval_time: 1m,
          exp_samples: [{ labels: '{alertname="SkerryPlacementLeaderMissing"}', value: 1 }],
        }

  - name: SkerryStoreWithoutPlacement
    interval: 1m
    input_series:
      - { series: 'skerry_placement_session_up{instance="s1"}', values: 0+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - {
          expr: *firing,
          eval_time: 3m,
          exp_samples: [{ labels: '{alertname="SkerryStoreWithoutPlacement"}', value: 1 }],
        }

  - name: dead bytes do not fill a disk
    interval: 1m
    input_series:
      - { series: 'skerry_disk_free_bytes{instance="s1"}', values: 10+0x30 }
      - { series: 'skerry_disk_dead_bytes{instance="s1"}', values: 30+0x30 }
      - { series: 'skerry_disk_reserved_bytes{instance="s1"}', values: 5+0x30 }
      - { series: 'skerry_disk_total_bytes{instance="s1"}', values: 100+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }

  - name: reserved bytes do
    interval: 1m
    input_series:
      - { series: 'skerry_disk_free_bytes{instance="s1"}', values: 20+0x30 }
      - { series: 'skerry_disk_dead_bytes{instance="s1"}', values: 0+0x30 }
      - { series: 'skerry_disk_reserved_bytes{instance="s1"}', values: 10+0x30 }
      - { series: 'skerry_disk_total_bytes{instance="s1"}', values: 100+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [{ labels: '{alertname="SkerryDiskFilling"}', value: 1 }] }

  - name: SkerryDiskFilling
    interval: 1m
    input_series:
      - { series: 'skerry_disk_free_bytes{instance="s1"}', values: 10+0x30 }
      - { series: 'skerry_disk_total_bytes{instance="s1"}', values: 100+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 11m, exp_samples: [{ labels: '{alertname="SkerryDiskFilling"}', value: 1 }] }

  - name: SkerryDiskFull
    interval: 1m
    input_series:
      - { series: 'skerry_disk_full{instance="s1"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="SkerryDiskFull"}', value: 1 }] }

  - name: SkerryDiskStalled
    interval: 1m
    input_series:
      - { series: 'skerry_disk_stalled{instance="s1"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0s, exp_samples: [] }
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="SkerryDiskStalled"}', value: 1 }] }

  - name: SkerryStoreSlow
    interval: 1m
    input_series:
      - { series: 'skerry_placement_store_slow{instance="p1",store="2",cause="network"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 30s, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="SkerryStoreSlow"}', value: 1 }] }
    alert_rule_test:
      - alertname: SkerryStoreSlow
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, store: '2', cause: network }
            exp_annotations: { summary: store 2 is marked as slow; the cause is network }

  - name: SkerryDiskSlow
    interval: 1m
    input_series:
      - { series: 'skerry_raftlog_sync_seconds_sum{instance="s1"}', values: 0+30x30 }
      - { series: 'skerry_raftlog_sync_seconds_count{instance="s1"}', values: 0+100x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 8m, exp_samples: [{ labels: '{alertname="SkerryDiskSlow"}', value: 1 }] }
    alert_rule_test:
      - alertname: SkerryDiskSlow
        eval_time: 8m
        exp_alerts:
          - exp_labels: { instance: s1, severity: warning }
            exp_annotations: { summary: 'a sync on s1 takes 300ms' }

  - name: SkerryClockJumped
    interval: 1m
    input_series:
      - { series: 'skerry_clock_jumps_total{instance="s1"}', values: 0 0 1+0x28 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 3m, exp_samples: [{ labels: '{alertname="SkerryClockJumped"}', value: 1 }] }

  - name: SkerryClockWrong
    interval: 1m
    input_series:
      - { series: 'skerry_clock_error_seconds{instance="s1"}', values: -3+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 30s, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="SkerryClockWrong"}', value: 1 }] }

  - name: SkerryClockUnverified
    interval: 1m
    input_series:
      - { series: 'skerry_clock_verified{instance="s1"}', values: 0+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 30s, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="SkerryClockUnverified"}', value: 1 }] }

  - name: SkerryShardTimeAhead
    interval: 1m
    input_series:
      - { series: 'skerry_shards_time_ahead{instance="s1"}', values: 2+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 30s, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="SkerryShardTimeAhead"}', value: 1 }] }

  - name: SkerryReplicasQuarantined
    interval: 1m
    input_series:
      - { series: 'skerry_placement_quarantined_replicas{instance="p1"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="SkerryReplicasQuarantined"}', value: 1 }] }

  - name: SkerryShardsInconsistent
    interval: 1m
    input_series:
      - { series: 'skerry_placement_inconsistent_shards{instance="p1"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="SkerryShardsInconsistent"}', value: 1 }] }

  - name: SkerryShardsWithoutLeader
    interval: 1m
    input_series:
      - { series: 'skerry_placement_shards_without_leader{instance="p1"}', values: 4+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0s, exp_samples: [] }
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="SkerryShardsWithoutLeader"}', value: 1 }] }

  - name: SkerryShardsUnderReplicated
    interval: 1m
    input_series:
      - { series: 'skerry_placement_shards_under_replicated{instance="p1"}', values: 4+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - {
          expr: *firing,
          eval_time: 11m,
          exp_samples: [{ labels: '{alertname="SkerryShardsUnderReplicated"}', value: 1 }],
        }

  - name: SkerryRepairBlocked
    interval: 1m
    input_series:
      - { series: 'skerry_placement_shards_blocked{instance="p1"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 14m, exp_samples: [] }
      - { expr: *firing, eval_time: 16m, exp_samples: [{ labels: '{alertname="SkerryRepairBlocked"}', value: 1 }] }

  - name: SkerryBackupFailed
    interval: 1m
    input_series:
      - { series: 'skerry_placement_backups_failed{instance="p1"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="SkerryBackupFailed"}', value: 1 }] }

  - name: SkerryBackupOverdue
    interval: 1m
    input_series:
      - { series: 'skerry_placement_backup_age_seconds{instance="p1",destination="s3://b"}', values: 93500+60x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - { expr: *firing, eval_time: 3m, exp_samples: [{ labels: '{alertname="SkerryBackupOverdue"}', value: 1 }] }

  - name: SkerryArchiveLagging
    interval: 1m
    input_series:
      - { series: 'skerry_placement_archive_lag_seconds{instance="p1",destination="s3://b"}', values: 400+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="SkerryArchiveLagging"}', value: 1 }] }

  - name: SkerryMirrorLagging
    interval: 1m
    input_series:
      - { series: 'skerry_placement_mirror_lag_seconds{instance="p1",keyspace="orders"}', values: 2+60x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m, exp_samples: [] }
      - { expr: *firing, eval_time: 4m, exp_samples: [{ labels: '{alertname="SkerryMirrorLagging"}', value: 1 }] }

  - name: SkerryStandbyIncomplete
    interval: 1m
    input_series:
      - { series: 'skerry_placement_mirror_incomplete{instance="p1",keyspace="orders"}', values: 1+0x70 }
    promql_expr_test:
      - { expr: *firing, eval_time: 59m, exp_samples: [] }
      - { expr: *firing, eval_time: 61m, exp_samples: [{ labels: '{alertname="SkerryStandbyIncomplete"}', value: 1 }] }

  - name: SkerryKeyspaceFrozen
    interval: 1m
    input_series:
      - { series: 'skerry_placement_keyspace_frozen{instance="p1",keyspace="orders"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 0m, exp_samples: [] }
      - { expr: *firing, eval_time: 2m, exp_samples: [{ labels: '{alertname="SkerryKeyspaceFrozen"}', value: 1 }] }

  - name: SkerryKeyspaceNearQuota
    interval: 1m
    input_series:
      - { series: 'skerry_placement_keyspace_quota_used_bytes{instance="p1",keyspace="orders"}', values: 85+0x30 }
      - { series: 'skerry_placement_keyspace_quota_bytes{instance="p1",keyspace="orders"}', values: 100+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="SkerryKeyspaceNearQuota"}', value: 1 }] }

  - name: SkerryKeyspaceAtQuota
    interval: 1m
    input_series:
      - { series: 'skerry_placement_keyspace_quota_used_bytes{instance="p1",keyspace="orders"}', values: 100+0x30 }
      - { series: 'skerry_placement_keyspace_quota_bytes{instance="p1",keyspace="orders"}', values: 100+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="SkerryKeyspaceAtQuota"}', value: 1 }] }

  - name: SkerryKeyspaceThrottled
    interval: 1m
    input_series:
      - {
          series: 'skerry_keyspace_limit_rejections_total{instance="s1",keyspace="orders",limit="rate"}',
          values: 0+60x30,
        }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="SkerryKeyspaceThrottled"}', value: 1 }] }

  - name: SkerryCertificateOverdue
    interval: 1m
    input_series:
      - { series: 'skerry_certificate_overdue{instance="s1"}', values: 1+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [{ labels: '{alertname="SkerryCertificateOverdue"}', value: 1 }] }

  - name: SkerryBusy
    interval: 1m
    input_series:
      - { series: 'skerry_busy_rejections_total{instance="s1"}', values: 0+60x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="SkerryBusy"}', value: 1 }] }

  - name: SkerryGatewayBusy
    interval: 1m
    input_series:
      - {
          series: 'skerry_gateway_calls_total{instance="s1",method="Put",outcome="CLIENT_OVERLOADED"}',
          values: 0+60x30,
        }
      - { series: 'skerry_gateway_calls_total{instance="s2",method="Put",outcome="OK"}', values: 0+60x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="SkerryGatewayBusy"}', value: 1 }] }

  - name: SkerryMemoryNearBudget
    interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{instance="s1"}', values: 950+0x30 }
      - { series: 'skerry_memory_account_max_bytes{instance="s1",account="total"}', values: 1000+0x30 }
      - { series: 'process_resident_memory_bytes{instance="s2"}', values: 800+0x30 }
      - { series: 'skerry_memory_account_max_bytes{instance="s2",account="total"}', values: 1000+0x30 }
      - { series: 'skerry_memory_account_max_bytes{instance="s2",account="requests"}', values: 100+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="SkerryMemoryNearBudget"}', value: 1 }] }

  - name: SkerryRequestMemoryFull
    interval: 1m
    input_series:
      - { series: 'skerry_memory_refusals_total{instance="s1"}', values: 0+60x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="SkerryRequestMemoryFull"}', value: 1 }] }

  - name: SkerryEventLoopStalls
    interval: 1m
    input_series:
      - { series: 'skerry_event_loop_lag_seconds{instance="s1",quantile="0.99"}', values: 0.6+0x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="SkerryEventLoopStalls"}', value: 1 }] }

  - name: SkerryReadsSlow
    interval: 1m
    input_series:
      - { series: 'skerry_read_seconds_bucket{instance="s1",le="0.016"}', values: 0+600x30 }
      - { series: 'skerry_read_seconds_bucket{instance="s1",le="1.024"}', values: 0+6000x30 }
      - { series: 'skerry_read_seconds_bucket{instance="s1",le="+Inf"}', values: 0+6000x30 }
      - { series: 'skerry_read_seconds_count{instance="s1"}', values: 0+6000x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="SkerryReadsSlow"}', value: 1 }] }

  - name: SkerryWritesSlow
    interval: 1m
    input_series:
      - { series: 'skerry_write_seconds_bucket{instance="s1",le="0.016"}', values: 0+600x30 }
      - { series: 'skerry_write_seconds_bucket{instance="s1",le="1.024"}', values: 0+6000x30 }
      - { series: 'skerry_write_seconds_bucket{instance="s1",le="+Inf"}', values: 0+6000x30 }
      - { series: 'skerry_write_seconds_count{instance="s1"}', values: 0+6000x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="SkerryWritesSlow"}', value: 1 }] }

  - name: SkerryLockWaits
    interval: 1m
    input_series:
      - { series: 'skerry_lock_wait_seconds_sum{instance="s1"}', values: 0+1200x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 14m, exp_samples: [{ labels: '{alertname="SkerryLockWaits"}', value: 1 }] }
    alert_rule_test:
      - alertname: SkerryLockWaits
        eval_time: 14m
        exp_alerts:
          - exp_labels: { instance: s1, severity: warning }
            exp_annotations: { summary: 'on average, 20 requests on s1 wait for a lock' }

  - name: SkerryConflicts
    interval: 1m
    input_series:
      - { series: 'skerry_conflicts_total{instance="s1"}', values: 0+4800x30 }
      - { series: 'skerry_writes_total{instance="s1"}', values: 0+6000x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="SkerryConflicts"}', value: 1 }] }
    alert_rule_test:
      - alertname: SkerryConflicts
        eval_time: 13m
        exp_alerts:
          - exp_labels: { instance: s1, severity: warning }
            exp_annotations: { summary: '80% of the writes on s1 conflict' }

  - name: SkerryRequestsTimingOut
    interval: 1m
    input_series:
      - { series: 'skerry_request_errors_total{instance="s1",error="undetermined"}', values: 0+600x30 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 8m, exp_samples: [{ labels: '{alertname="SkerryRequestsTimingOut"}', value: 1 }] }

  - name: SkerryStoreUnreachable
    interval: 1m
    input_series: [{ series: 'skerry_placement_store_failed_links{instance="p1",store="3"}', values: 2+0x30 }]
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="SkerryStoreUnreachable",alertstate="firing",severity="critical",store="3"}'
            value: 1

  - name: a healthy cluster does not hide the alerts of another one
    interval: 1m
    input_series:
      - { series: 'skerry_placement_is_leader{skerry_cluster="a",instance="p1"}', values: 1+0x30 }
      - { series: 'skerry_placement_is_leader{skerry_cluster="b",instance="p2"}', values: 0+0x30 }
      - { series: 'skerry_placement_mirror_lag_seconds{skerry_cluster="a",keyspace="k"}', values: 2+0x30 }
      - { series: 'skerry_placement_mirror_lag_seconds{skerry_cluster="b",keyspace="k"}', values: 90+0x30 }
    promql_expr_test:
      - expr: count by (alertname, skerry_cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="SkerryPlacementLeaderMissing",skerry_cluster="b"}', value: 1 }
          - { labels: '{alertname="SkerryMirrorLagging",skerry_cluster="b"}', value: 1 }
