# Prometheus alerting rules for a pegasus cluster. docs/operate/troubleshooting.md explains each alert and how to respond.
# One Prometheus may watch several clusters: every rule is evaluated per job, so give each cluster a job of its own.
# page: an operator must act now. ticket: an operator must act soon.

groups:
  - name: pegasus
    rules:
      # A dead server exports nothing, so a job counts as a cluster for a day after its last sample.
      - alert: PegasusNobodyServes
        expr: >-
          group by (job) (last_over_time(pegasus_lease_remaining_seconds[1d]))
          unless on (job) pegasus_lease_remaining_seconds > 0
        for: 30s
        labels: { severity: page }
        annotations: { summary: "No replica server has a lease, so all requests fail" }
      - alert: PegasusMetaOutage
        expr: max by (job) (pegasus_meta_outage) == 1
        for: 1m
        labels: { severity: page }
        annotations: {
          summary: "No meta server leads; the cluster serves, but cannot replace a failed server",
        }
      - alert: PegasusPartitionsUnreadable
        expr: sum by (job, table) (pegasus_meta_partitions{health="unreadable"}) > 0
        for: 30s
        labels: { severity: page }
        annotations: {
          summary: "{{ $value }} partitions of table {{ $labels.table }} have no primary",
        }
      - alert: PegasusPartitionsUnwritable
        expr: sum by (job, table) (pegasus_meta_partitions{health="unwritable"}) > 0
        for: 30s
        labels: { severity: page }
        annotations: {
          summary: "{{ $value }} partitions of table {{ $labels.table }} cannot accept writes",
        }
      - alert: PegasusPartitionsDegraded
        expr: sum by (job, table) (pegasus_meta_partitions{health="degraded"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $value }} partitions of table {{ $labels.table }} are under-replicated",
        }
      - alert: PegasusNotAvailable
        expr: pegasus_availability_ratio{window="minute"} < 1
        for: 2m
        labels: { severity: page }
        annotations: { summary: "The probe success ratio over the last minute is {{ $value }}" }
      - alert: PegasusServerDead
        expr: max by (job) (pegasus_meta_nodes{state="dead"}) > 0
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "{{ $value }} replica servers are dead" }
      # increase() extrapolates, so three events yield slightly more than 3.
      - alert: PegasusServerFlaps
        expr: sum by (job) (increase(pegasus_meta_events_total{event="nodeDead"}[15m])) > 3.5
        labels: { severity: ticket }
        annotations: { summary: "Replica servers died more than three times in 15 minutes" }
      - alert: PegasusServerExcluded
        expr: max by (job, node, cause) (pegasus_meta_degraded_nodes{state="excluded",cause!="operator"}) > 0
        for: 30s
        labels: { severity: ticket }
        annotations: {
          summary: "Server {{ $labels.node }} is excluded ({{ $labels.cause }}); its partitions may be under-replicated",
        }
      - alert: PegasusServerSuspected
        expr: max by (job, node) (pegasus_meta_degraded_nodes{state="suspected"}) > 0
        for: 5m
        labels: { severity: ticket }
        annotations: { summary: "Server {{ $labels.node }} is much slower than its peers" }
      - alert: PegasusNoMetaLeader
        expr: >-
          group by (job) (last_over_time(pegasus_meta_role{role="leading"}[1d]))
          unless on (job) pegasus_meta_role{role="leading"} == 1
          or absent(last_over_time(pegasus_meta_role{role="leading"}[1d]))
        for: 30s
        labels: { severity: page }
        annotations: { summary: "There is no meta leader" }
      - alert: PegasusTargetDown
        expr: up{component=~"meta|replica|proxy|redis"} == 0
        for: 2m
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} does not respond to scrapes" }
      - alert: PegasusMetaServerDead
        expr: max by (job) (pegasus_meta_servers{state="dead"}) > 0
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "{{ $value }} meta servers are dead" }
      - alert: PegasusStoreRefuses
        expr: sum by (job) (increase(pegasus_meta_events_total{event="storeRefused"}[15m])) > 0
        labels: { severity: ticket }
        annotations: { summary: "The metadata store is rejecting writes" }
      # Uses node exporter metrics from the ZooKeeper hosts.
      - alert: PegasusStoreDiskNearlyFull
        expr: >-
          node_filesystem_avail_bytes{mountpoint=~"/|/var|/var/lib|/var/lib/zookeeper.*"}
          / node_filesystem_size_bytes < 0.1
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.mountpoint }} on {{ $labels.instance }} has less than 10% free space; ZooKeeper exits when its disk is full",
        }
      - alert: PegasusNoContact
        expr: >-
          pegasus_meta_contact{state="connected"} == 0
          unless on (job, instance) pegasus_meta_outage == 1
        for: 30s
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} cannot reach the meta leader and is not serving",
        }
      - alert: PegasusLeaseShort
        expr: pegasus_lease_remaining_seconds < 1
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "The lease of {{ $labels.instance }} expires in {{ $value }} s" }
      - alert: PegasusForeignServer
        expr: sum by (job) (increase(pegasus_meta_events_total{event=~"foreignServer|oldStore"}[1h])) > 0
        labels: { severity: ticket }
        annotations: {
          summary: "The meta leader rejected servers whose data belongs to another metadata store or is newer than its own",
        }
      - alert: PegasusDiskFull
        expr: pegasus_disks_full > 0
        labels: { severity: page }
        annotations: {
          summary: "{{ $labels.instance }} is rejecting writes because it is out of disk space or file descriptors",
        }
      - alert: PegasusDiskNearlyFull
        expr: pegasus_disk_free_bytes / pegasus_disk_total_bytes < 0.1
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "Disk {{ $labels.disk }} on {{ $labels.instance }} has less than 10% free space",
        }
      - alert: PegasusLogFillsDisk
        expr: >-
          pegasus_log_held_bytes > on (job, instance) group_left
          min by (job, instance) (pegasus_disk_free_bytes)
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.holder }} of table {{ $labels.table }} retains {{ $value | humanize1024 }}B of log on {{ $labels.instance }}, more than is free on its fullest disk",
        }
      - alert: PegasusReclamationBehind
        expr: pegasus_reclaim_lag_seconds > 600
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} is reclaiming the disk space of table {{ $labels.table }} too slowly",
        }
      - alert: PegasusWriteStalls
        expr: sum by (job, instance) (rate(pegasus_engine_write_stall_seconds_total[2m])) > 0.25
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "Writes on {{ $labels.instance }} wait because its storage engine does not keep up",
        }
      - alert: PegasusDiskBad
        expr: pegasus_disk_state{state="bad"} > 0
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} is running without failed disk {{ $labels.disk }}",
        }
      - alert: PegasusLogFailed
        expr: pegasus_log_failed > 0
        labels: { severity: page }
        annotations: { summary: "The shared log of {{ $labels.instance }} has failed" }
      - alert: PegasusReplicaCondemned
        expr: increase(pegasus_replica_events_total{event="condemned"}[15m]) > 0
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} quarantined {{ $value }} corrupt replicas" }
      - alert: PegasusReplicaCopyRestarted
        expr: increase(pegasus_replica_events_total{event="copyRestarted"}[15m]) > 0
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} restarted {{ $value }} replica copies" }
      - alert: PegasusLastCopyDamaged
        expr: pegasus_engine_damaged > 0
        labels: { severity: page }
        annotations: {
          summary: "{{ $labels.instance }} has corrupt data and no other replica to repair it from",
        }
      - alert: PegasusClockOffset
        expr: abs(pegasus_clock_offset_seconds) > 0.5
        for: 1m
        labels: { severity: ticket }
        annotations: {
          summary: "The clock of {{ $labels.instance }} differs from the cluster time by {{ $value }} s",
        }
      - alert: PegasusClusterTimeStepped
        expr: max by (job) (pegasus_clock_deletion_lag_seconds) > 0
        labels: { severity: page }
        annotations: {
          summary: "The cluster time stepped forward by {{ $value | humanizeDuration }}; deletions are delayed",
        }
      - alert: PegasusCertificateEnds
        expr: pegasus_certificate_expiration_timestamp_seconds - time() < 30 * 24 * 60 * 60
        labels: { severity: ticket }
        annotations: {
          summary: "The {{ $labels.setting }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
        }
      - alert: PegasusRevocationListOld
        expr: 0 < pegasus_revocation_list_next_update_timestamp_seconds < time()
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} has an outdated certificate revocation list in tls-crl",
        }
      - alert: PegasusCureStuck
        expr: sum by (job) (increase(pegasus_meta_events_total{event=~"noCandidate|cureGivenUp"}[15m])) > 0
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "The meta leader cannot repair some partitions" }
      - alert: PegasusSlowLog
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(pegasus_log_sync_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "The P99 log sync latency of {{ $labels.instance }} is {{ $value }} s",
        }
      # A stall is a single sample, however long it lasts, so no percentile shows it. Stalls during startup are ignored.
      - alert: PegasusStandsStill
        expr: >-
          increase(pegasus_event_loop_delay_seconds_count[5m])
          - ignoring(le) increase(pegasus_event_loop_delay_seconds_bucket{le=~"1|1.0"}[5m]) > 0
          and time() - process_start_time_seconds > 360
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} stalled for more than 1 s" }
      - alert: PegasusRedisOverLimit
        expr: increase(pegasus_redis_over_limit_total[10m]) > 0
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} refused a Redis script or transaction that exceeds a limit; a job queue may be stuck",
        }
      - alert: PegasusOverloaded
        expr: sum by (job, instance) (rate(pegasus_request_errors_total{error=~"BUSY|CAPACITY_EXCEEDED"}[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} is rejecting {{ $value }} requests/s because its queues are full",
        }
      - alert: PegasusTaskFails
        expr: sum by (job, instance, task) (rate(pegasus_background_errors_total[5m])) > 0
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "The background task {{ $labels.task }} keeps failing on {{ $labels.instance }}",
        }
      - alert: PegasusMemoryHigh
        expr: process_resident_memory_bytes / pegasus_memory_limit_bytes > 0.95
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit",
        }
      - alert: PegasusShedsForMemory
        expr: sum by (job, instance) (rate(pegasus_shed_requests_total{reason=~"request_memory|response_memory"}[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} is rejecting {{ $value }} requests/s because it is low on memory",
        }
      - alert: PegasusBackupOld
        expr: pegasus_backup_age_seconds > 3 * pegasus_backup_interval_seconds
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "The newest backup of policy {{ $labels.policy }} is {{ $value | humanizeDuration }} old",
        }
      - alert: PegasusBackupPolicyFailing
        expr: min by (job, policy) (pegasus_backup_policy_healthy) == 0
        for: 15m
        labels: { severity: ticket }
        annotations: { summary: "Backup policy {{ $labels.policy }} does not protect its tables" }
      - alert: PegasusArchiveLags
        expr: max by (job, table) (pegasus_archive_lag_seconds) > 5 * 60
        for: 5m
        labels: { severity: page }
        annotations: {
          summary: "The log archive of table {{ $labels.table }} is {{ $value | humanizeDuration }} behind",
        }
      - alert: PegasusRepositoryForeign
        expr: max by (job, repository) (pegasus_backup_repository_foreign) == 1
        for: 1m
        labels: { severity: page }
        annotations: {
          summary: "Another cluster writes to repository {{ $labels.repository }}, so this one makes no backups there",
        }
      - alert: PegasusDupLags
        expr: max by (job, table, cluster) (pegasus_dup_lag_seconds) > 10
        for: 2m
        labels: { severity: ticket }
        annotations: {
          summary: "Replication of table {{ $labels.table }} to {{ $labels.cluster }} lags by {{ $value }} s",
        }
      - alert: PegasusDupLogFills
        expr: max by (job, table, cluster) (pegasus_dup_log_kept_ratio) > 0.5
        labels: { severity: page }
        annotations: {
          summary: "The log of table {{ $labels.table }} retained for {{ $labels.cluster }} exceeds half of its limit",
        }
      - alert: PegasusDupRefused
        expr: sum by (job, table, cluster) (pegasus_dup_state{state="refused"}) > 0
        for: 2m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.cluster }} is rejecting replicated rows of table {{ $labels.table }}",
        }
      - alert: PegasusDupDiverged
        expr: max by (job, table) (pegasus_dup_diverged) > 0
        labels: { severity: page }
        annotations: {
          summary: "Replication of table {{ $labels.table }} has stopped, because a clone has written to its follower",
        }
      # The one rule that compares clusters.
      - alert: PegasusTwoMasters
        expr: sum by (table, origin) (pegasus_dup_master) > 1
        for: 1m
        labels: { severity: page }
        annotations: { summary: "Two clusters accept writes for table {{ $labels.table }}" }
      - alert: PegasusDupConflicts
        expr: sum by (job) (rate(pegasus_dup_merged_total{winner="local"}[10m])) > 1
        for: 15m
        labels: { severity: ticket }
        annotations: {
          summary: "Two clusters are writing the same rows; {{ $value }} writes/s are superseded by newer ones",
        }
      - alert: PegasusSubscriberAway
        expr: max by (job, table, name) (pegasus_feed_lag_seconds) > 60 * 60
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "Subscription {{ $labels.name }} of table {{ $labels.table }} is {{ $value | humanizeDuration }} behind; its log is retained only up to a limit",
        }
