# If one Prometheus scrapes several clusters, give the targets of each a different skerry_cluster label.
groups:
  - name: skerry
    rules:
      # A critical alert affects clients or soon will. A warning can wait for working hours.
      - alert: SkerryServerDown
        expr: up{job=~"skerry-.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: '{{ $labels.instance }} is down or unreachable' }
      - alert: SkerryPlacementLeaderMissing
        expr: max by (skerry_cluster) (skerry_placement_is_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: 'placement has no leader, so repairs and balancing have stopped' }
      - alert: SkerryStoreWithoutPlacement
        expr: skerry_placement_session_up == 0
        for: 2m
        labels: { severity: warning }
        annotations: { summary: '{{ $labels.instance }} is not connected to the placement leader' }
      - alert: SkerryDiskFilling
        # Dead bytes return by themselves. A store of 0.6.0 or earlier has only the free bytes.
        expr: >-
          (skerry_disk_free_bytes + skerry_disk_dead_bytes - skerry_disk_reserved_bytes or skerry_disk_free_bytes)
          / skerry_disk_total_bytes < 0.15
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'the disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left' }
      - alert: SkerryDiskFull
        expr: skerry_disk_full == 1
        labels: { severity: critical }
        annotations:
          {
            summary: '{{ $labels.instance }} is transferring its leaders because its disk or its Raft log is nearly full',
          }
      - alert: SkerryDiskStalled
        expr: skerry_disk_stalled == 1
        for: 10s
        labels: { severity: critical }
        annotations: { summary: '{{ $labels.instance }} has a stalled disk and leads no shards' }
      - alert: SkerryDiskSlow
        expr: rate(skerry_raftlog_sync_seconds_sum[5m]) / rate(skerry_raftlog_sync_seconds_count[5m]) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: 'a sync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}' }
      - alert: SkerryStoreUnreachable
        expr: max by (skerry_cluster, store) (skerry_placement_store_failed_links) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          { summary: '{{ $value }} stores cannot reach store {{ $labels.store }}; run `skerry cluster health`' }
      # The delay covers a brief fault and the shortest stable period after it.
      - alert: SkerryStoreSlow
        expr: max by (skerry_cluster, store, cause) (skerry_placement_store_slow) == 1
        for: 1m
        labels: { severity: warning }
        annotations: { summary: 'store {{ $labels.store }} is marked as slow; the cause is {{ $labels.cause }}' }
      - alert: SkerryClockJumped
        expr: increase(skerry_clock_jumps_total[10m]) > 0
        labels: { severity: warning }
        annotations: { summary: 'the wall clock of {{ $labels.instance }} jumped' }
      - alert: SkerryClockWrong
        expr: abs(skerry_clock_error_seconds) > 2
        for: 1m
        labels: { severity: warning }
        annotations:
          { summary: 'the wall clock of {{ $labels.instance }} differs from the cluster time by {{ $value }} s' }
      - alert: SkerryClockUnverified
        expr: skerry_clock_verified == 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: '{{ $labels.instance }} cannot verify the time and rejects writes with an expiry' }
      - alert: SkerryShardTimeAhead
        expr: skerry_shards_time_ahead > 0
        for: 1m
        labels: { severity: critical }
        annotations: { summary: 'shards have a time in the future; run `skerry cluster repair-time`' }
      - alert: SkerryReplicasQuarantined
        expr: max by (skerry_cluster) (skerry_placement_quarantined_replicas) > 0
        for: 5m
        labels: { severity: warning }
        annotations: { summary: 'corrupt replicas are quarantined and waiting to be replaced' }
      - alert: SkerryShardsInconsistent
        expr: max by (skerry_cluster) (skerry_placement_inconsistent_shards) > 0
        labels: { severity: critical }
        annotations: { summary: 'replicas of a shard differ; run `skerry shard verify`' }
      - alert: SkerryShardsWithoutLeader
        expr: max by (skerry_cluster) (skerry_placement_shards_without_leader) > 0
        for: 30s
        labels: { severity: critical }
        annotations: { summary: '{{ $value }} shards have no leader, so their keys are unavailable' }
      # The delay covers the restart of a store.
      - alert: SkerryShardsUnderReplicated
        expr: max by (skerry_cluster) (skerry_placement_shards_under_replicated) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: '{{ $value }} shards have fewer healthy voters than required' }
      - alert: SkerryRepairBlocked
        expr: max by (skerry_cluster) (skerry_placement_shards_blocked) > 0
        for: 15m
        labels: { severity: critical }
        annotations: { summary: 'shards have waited for a repair for 15 minutes' }
      - alert: SkerryKeyspaceNearQuota
        expr: max by (skerry_cluster, keyspace) (skerry_placement_keyspace_quota_used_bytes / skerry_placement_keyspace_quota_bytes) >= 0.8 < 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: 'keyspace {{ $labels.keyspace }} uses {{ $value | humanizePercentage }} of its quota' }
      - alert: SkerryKeyspaceAtQuota
        expr: max by (skerry_cluster, keyspace) (skerry_placement_keyspace_quota_used_bytes / skerry_placement_keyspace_quota_bytes) >= 1
        labels: { severity: critical }
        annotations: { summary: 'keyspace {{ $labels.keyspace }} is at its quota and rejects writes that add data' }
      - alert: SkerryKeyspaceThrottled
        expr: sum by (skerry_cluster, keyspace) (rate(skerry_keyspace_limit_rejections_total{limit="rate"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'keyspace {{ $labels.keyspace }} is throttled by its rate limit' }
      - alert: SkerryBackupFailed
        expr: max by (skerry_cluster) (skerry_placement_backups_failed) > 0
        labels: { severity: warning }
        annotations: { summary: 'the last backup failed; run `skerry cluster health` for the cause' }
      # This threshold assumes a daily backup.
      - alert: SkerryBackupOverdue
        expr: min by (skerry_cluster, destination) (skerry_placement_backup_age_seconds) > 26 * 3600
        labels: { severity: warning }
        annotations: { summary: 'no backup to {{ $labels.destination }} has succeeded for 26 hours' }
      - alert: SkerryArchiveLagging
        expr: min by (skerry_cluster, destination) (skerry_placement_archive_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations: { summary: 'the archive at {{ $labels.destination }} is {{ $value | humanizeDuration }} behind' }
      - alert: SkerryMirrorLagging
        expr: min by (skerry_cluster, keyspace) (skerry_placement_mirror_lag_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations: { summary: 'standby {{ $labels.keyspace }} is {{ $value | humanizeDuration }} behind its source' }
      - alert: SkerryStandbyIncomplete
        expr: min by (skerry_cluster, keyspace) (skerry_placement_mirror_incomplete) == 1
        for: 1h
        labels: { severity: warning }
        annotations: { summary: 'standby {{ $labels.keyspace }} cannot be promoted, because its copy is not complete' }
      - alert: SkerryKeyspaceFrozen
        expr: max by (skerry_cluster, keyspace) (skerry_placement_keyspace_frozen) == 1
        for: 1m
        labels: { severity: critical }
        annotations: { summary: 'keyspace {{ $labels.keyspace }} rejects writes: its switchover has not finished' }
      - alert: SkerryCertificateOverdue
        expr: skerry_certificate_overdue == 1
        labels: { severity: critical }
        annotations: { summary: 'the certificate of {{ $labels.instance }} expires soon and was not renewed' }
      - alert: SkerryBusy
        expr: rate(skerry_busy_rejections_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: '{{ $labels.instance }} is overloaded and rejects operations' }
      - alert: SkerryGatewayBusy
        expr: >-
          sum by (skerry_cluster, instance)
          (rate(skerry_gateway_calls_total{outcome=~"SERVER_BUSY|CLIENT_OVERLOADED"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'The gateway of {{ $labels.instance }} is overloaded and rejects calls' }
      - alert: SkerryMemoryNearBudget
        expr: >-
          process_resident_memory_bytes
          / ignoring (account) skerry_memory_account_max_bytes{account="total"} > 0.9
        for: 10m
        labels: { severity: warning }
        annotations: { summary: '{{ $labels.instance }} uses more than 90% of its memory budget' }
      - alert: SkerryRequestMemoryFull
        expr: rate(skerry_memory_refusals_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations: { summary: '{{ $labels.instance }} rejects large requests for lack of memory' }
      - alert: SkerryEventLoopStalls
        expr: skerry_event_loop_lag_seconds{quantile="0.99"} > 0.5
        for: 5m
        labels: { severity: warning }
        annotations: { summary: '{{ $labels.instance }} has event loop delays that can cause elections' }
      # Adjust the thresholds of the remaining rules to what the application needs. The latency rules ignore
      # a store with less than one request per second, whose percentiles depend on single requests.
      - alert: SkerryReadsSlow
        expr: >-
          histogram_quantile(0.99, rate(skerry_read_seconds_bucket[5m])) > 0.1
          and rate(skerry_read_seconds_count[5m]) > 1
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'reads on {{ $labels.instance }} are slow; run `skerry slow`' }
      - alert: SkerryWritesSlow
        expr: >-
          histogram_quantile(0.99, rate(skerry_write_seconds_bucket[5m])) > 0.5
          and rate(skerry_write_seconds_count[5m]) > 1
        for: 10m
        labels: { severity: warning }
        annotations: { summary: 'writes on {{ $labels.instance }} are slow; run `skerry slow`' }
      - alert: SkerryLockWaits
        expr: rate(skerry_lock_wait_seconds_sum[5m]) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          { summary: 'on average, {{ $value | humanize }} requests on {{ $labels.instance }} wait for a lock' }
      - alert: SkerryConflicts
        expr: >-
          rate(skerry_conflicts_total[5m]) / rate(skerry_writes_total[5m]) > 0.5
          and rate(skerry_conflicts_total[5m]) > 10
        for: 10m
        labels: { severity: warning }
        annotations: { summary: '{{ $value | humanizePercentage }} of the writes on {{ $labels.instance }} conflict' }
      - alert: SkerryRequestsTimingOut
        expr: sum without (error) (rate(skerry_request_errors_total{error=~"deadlineExceeded|undetermined"}[5m])) > 1
        for: 5m
        labels: { severity: critical }
        annotations: { summary: 'requests on {{ $labels.instance }} time out; run `skerry top`' }
