# Alerts for Prometheus. docs/reference/alerts.md explains what to do about each. Tests compare them with the metrics of a
# server (test/repository/observability.test.ts) and check them with promtool (test/system/interop/promtool.system.ts).
groups:
  - name: proglog
    rules:
      - alert: ProglogDown
        expr: up{job=~".*proglog.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not responding"
      - alert: ProglogNotReady
        expr: proglog_ready == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
      - alert: ProglogNoLeader
        expr: sum by (job) (proglog_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no leader: appends are unavailable"
      - alert: ProglogCommitStalled
        expr: max by (job) (proglog_commit_stalled_seconds) > 3
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The leader of {{ $labels.job }} has committed nothing for {{ $value | humanizeDuration }}"
      - alert: ProglogEntriesStalled
        expr: increase(proglog_commit_stalls_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} stepped down as leader because replication stalled"
      # A rolling restart of five servers needs at most five.
      - alert: ProglogElectionsFrequent
        expr: max by (job) (increase(proglog_elections_total[5m])) >= 6
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has had {{ $value | humanize }} elections in five minutes"
      - alert: ProglogVoterUnheard
        # A new leader reports 0 for its first ten seconds, which must not restart the wait.
        expr: max by (job) (max_over_time(proglog_voters_unheard[1m])) > 0
        for: 6m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} voters of {{ $labels.job }} are not responding, so the cluster tolerates fewer failures"
      - alert: ProglogReplicaBehind
        expr: max by (job) (proglog_replication_lag_entries) > 10000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A server in {{ $labels.job }} is {{ $value }} entries behind and is not catching up"
      - alert: ProglogReplicaDamaged
        expr: proglog_damaged == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lost acknowledged entries and is not voting"
      - alert: ProglogArchiveBehind
        expr: max by (job) (proglog_archive_lag_seconds) > 60 + max by (job) (proglog_archive_interval_seconds)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.job }} is behind by {{ $value | humanizeDuration }}"
      # Every server with an archive exports its interval, and only a leader with one exports the lag.
      - alert: ProglogArchiveNotWritten
        expr: max by (job) (proglog_archive_interval_seconds) unless max by (job) (proglog_archive_lag_seconds)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has an archive, but no leader is writing to it"
      # By then, the leader has repaired what it can.
      - alert: ProglogArchiveDamaged
        expr: max by (job) (proglog_archive_damaged_objects) > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "The archive of {{ $labels.job }} has {{ $value }} missing or damaged objects"
      # A failing upload shows in the lag.
      - alert: ProglogArchiveMaintenanceFailing
        expr: max by (job, task) (proglog_archive_failing{task=~"maintenance|check|scrub|verify"}) > 0
        for: 25m
        labels:
          severity: warning
        annotations:
          summary: "The archive {{ $labels.task }} task of {{ $labels.job }} keeps failing"
      - alert: ProglogColdRecordsLost
        expr: proglog_tiering_lost_segments > 0
        labels:
          severity: critical
        annotations:
          summary: "The archive has lost records of {{ $value }} cold segments of {{ $labels.instance }}"
      - alert: ProglogFetchesFailing
        expr: rate(proglog_tiering_failed_fetches_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot fetch cold records from the archive"
      - alert: ProglogAboveLocalBytes
        expr: proglog_tiering_local_bytes > 1.5 * (proglog_tiering_limit_bytes > 0)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps much more than local-bytes on its disk"
      # In the last five minutes, the lag was never below its highest value of the five minutes before. After a change of the
      # leader, another server reports it.
      - alert: ProglogConsumerGroupBehind
        expr: >
          (
            min_over_time(max by (job, group, topic) (proglog_consumer_group_lag_records)[5m:1m])
            >= max_over_time(max by (job, group, topic) (proglog_consumer_group_lag_records)[5m:1m] offset 5m)
          ) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.group }}The consumer group {{ . }}{{ else }}A consumer group{{ end }} is {{ $value }} records behind{{ with $labels.topic }} in {{ . }}{{ end }} and is not catching up"
      # With the default of ten attempts, a record that always fails is a dead letter before this.
      - alert: ProglogConsumerStuck
        expr: max by (job, group, topic) (proglog_consumer_group_oldest_age_seconds) > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.group }}The consumer group {{ . }}{{ else }}A consumer group{{ end }} has been stuck on a record{{ with $labels.topic }} in {{ . }}{{ end }} for {{ $value | humanizeDuration }}"
      - alert: ProglogConsumerDeadLetters
        expr: max by (job, group, topic) (proglog_consumer_group_dead_records) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.group }}The consumer group {{ . }}{{ else }}A consumer group{{ end }} has {{ $value }} records in its dead-letter queue{{ with $labels.topic }} for {{ . }}{{ end }}"
      - alert: ProglogRetentionHeld
        expr: max by (job, group, topic) (proglog_retention_held_seconds) > 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.topic `A topic` }} keeps records beyond its retention for {{ with $labels.group }}the consumer group {{ . }}{{ else }}{{ if $labels.topic }}its first{{ else }}a{{ end }} consumer group{{ end }}; the oldest was appended {{ $value | humanizeDuration }} ago"
      - alert: ProglogConsumerStateDamaged
        expr: max by (job) (proglog_consumer_state_damaged) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The leader of {{ $labels.job }} cannot read consumer state, so consumers receive no records"
      # Twice the default timeout of Kafka's producers. A server that is behind can show one that has ended.
      - alert: ProglogTransactionOpen
        expr: min by (job) (proglog_transaction_oldest_age_seconds) > 120
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A transaction has been open for {{ $value | humanizeDuration }} and is blocking readers"
      # A new leader reports 0 until its first search for due rounds, which must not reset the alert.
      - alert: ProglogCompactionBehind
        expr: max by (job) (max_over_time(proglog_compaction_oldest_due_seconds[2m])) > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A partition has waited {{ $value | humanizeDuration }} for compaction, and keeps growing"
      # Each process counts only its own cancellations, so the second condition covers restarts and changing leaders.
      - alert: ProglogCompactionCancelled
        expr: >
          max by (job) (proglog_compaction_round_cancellations) >= 3
          or (
            changes(max by (job) (proglog_term)[30m:1m]) >= 3
            and max by (job) (max_over_time(proglog_compaction_oldest_due_seconds[2m])) > 1800
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A compaction round in {{ $labels.job }} keeps being cancelled before it finishes"
      # A repair or a download can bring erased content back for a few minutes.
      - alert: ProglogErasureOverdue
        expr: >
          max by (job) (max_over_time(proglog_log_oldest_pending_erasure_seconds[2m])) > 3600
          or max by (job) (max_over_time(proglog_archive_oldest_pending_erasure_seconds[2m])) > 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} still stores records that were erased {{ $value | humanizeDuration }} ago"
      # Peaks are short, and a single one above the limit kills the process.
      - alert: ProglogMemoryNearLimit
        expr: max_over_time(proglog_memory_used_bytes[5m]) / proglog_memory_limit_bytes > 0.9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its memory limit"
      - alert: ProglogServerErrors
        expr: >
          sum by (instance) (rate(proglog_calls_total{code=~"INTERNAL|UNKNOWN|DATA_LOSS|UNAVAILABLE|5.."}[5m]))
          / sum by (instance) (rate(proglog_calls_total{service!="grpc.health.v1.Health"}[5m])) > 0.01
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of calls to {{ $labels.instance }} are failing"
      - alert: ProglogAppendsSlow
        expr: >
          histogram_quantile(0.99, sum by (instance, le) (rate(proglog_append_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 append latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
      # Each block of the event loop can make one fsync look slow.
      - alert: ProglogFsyncSlow
        expr: >
          histogram_quantile(0.99, sum by (instance, le) (rate(proglog_log_fsync_duration_seconds_bucket[5m]))) > 0.25
          unless
          sum by (instance) (rate(proglog_event_loop_blocks_total[5m]))
          >= sum by (instance) (rate(proglog_log_fsync_duration_seconds_count[5m]))
          - sum by (instance) (rate(proglog_log_fsync_duration_seconds_bucket{le="0.25"}[5m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "An fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
      - alert: ProglogDiskHangs
        expr: proglog_log_write_wait_seconds > 10
        labels:
          severity: warning
        annotations:
          summary: "A write on {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for the disk"
      - alert: ProglogDiskFillsUp
        expr: >
          proglog_log_free_bytes < 2e9
          or predict_linear(proglog_log_free_bytes[1h], 4 * 3600) < 128 * 1024 * 1024
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is full or filling up; a full disk rejects appends"
      - alert: ProglogTotalRetentionDiffers
        expr: max by (job) (proglog_retention_total_bytes) != min by (job) (proglog_retention_total_bytes)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The servers of {{ $labels.job }} disagree on retention-total-bytes: a new leader may delete more records"
      - alert: ProglogAppendsRefused
        expr: sum by (instance) (rate(proglog_append_failures_total{code="RESOURCE_EXHAUSTED"}[5m])) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is rejecting appends: a disk is full, a backlog is too large, or too many appends are queued"
      - alert: ProglogTableNearlyFull
        expr: max by (job, table) (proglog_table_used_ratio{table!~"producers|transactional_ids"}) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.table }} table in {{ $labels.job }} is in use"
      # Clients retry after a short burst, so only a limit that is reached again and again counts.
      - alert: ProglogLimitReached
        expr: sum by (job, instance, limit) (increase(proglog_limit_reached_total[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps reaching its {{ $labels.limit }} limit"
      - alert: ProglogDamage
        expr: increase(proglog_log_scrub_damaged_ranges_total[1d]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found damaged data on its disk"
      - alert: ProglogMergeProofFailed
        expr: increase(proglog_log_merge_proofs_failed_total[1d]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has discarded a new segment or pack that lacked a live record"
      - alert: ProglogEventLoopSlow
        expr: proglog_event_loop_delay_seconds{statistic="p99"} > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The event loop of {{ $labels.instance }} is delayed by {{ $value | humanizeDuration }}"
      - alert: ProglogEventLoopBlocked
        expr: increase(proglog_event_loop_blocked_seconds_total[5m]) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The event loop of {{ $labels.instance }} was blocked for {{ $value | humanizeDuration }} in five minutes"
      - alert: ProglogFsyncRelaxed
        expr: proglog_fsync_relaxed == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs with --fsync relaxed, which can lose acknowledged records"
      - alert: ProglogLogLinesDropped
        expr: increase(proglog_log_lines_dropped_total[10m]) > 0
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} has dropped log lines"
      - alert: ProglogReloadFailed
        expr: >-
          increase(proglog_policy_reload_failures_total[15m]) > 0
          or increase(proglog_server_tls_reload_failures_total[15m]) > 0
          or increase(proglog_peer_tls_reload_failures_total[15m]) > 0
          or increase(proglog_kafka_users_reload_failures_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} failed to reload its certificates, Kafka users or ACL, and is still using the previous ones"
      - alert: ProglogJwtKeysStale
        expr: proglog_jwt_keys_reload_failed == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot refresh its JWT keys, so it misses new and withdrawn keys"
      - alert: ProglogCertificateEndsSoon
        expr: proglog_tls_certificate_not_after_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.kind }} of {{ $labels.files }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
      - alert: ProglogCertificateUntrusted
        expr: proglog_tls_certificate_untrusted > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects the certificate of {{ or $labels.server `a server` }}, so a restart can lock out a server"
      - alert: ProglogAccessDenied
        expr: sum by (instance) (rate(proglog_access_denied_total[5m])) > 1
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} is denying {{ $value | humanize }} calls per second"
