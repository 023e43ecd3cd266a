# Alarms of a pegasus cluster for Prometheus. What each means and what to do: docs/operate/alerts.md, "Alerts".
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
        annotations: { summary: "No replica server has a lease: every request fails" }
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
          summary: "{{ $value }} partitions of table {{ $labels.table }} take no writes",
        }
      - alert: PegasusPartitionsDegraded
        expr: sum by (job, table) (pegasus_meta_partitions{health="degraded"}) > 0
        for: 15m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $value }} partitions of table {{ $labels.table }} lack a member",
        }
      - alert: PegasusNotAvailable
        expr: pegasus_availability_ratio{window="minute"} < 1
        for: 2m
        labels: { severity: page }
        annotations: { summary: "Only {{ $value }} of the probes of the last minute succeeded" }
      - alert: PegasusServerDead
        expr: max by (job) (pegasus_meta_nodes{state="dead"}) > 0
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "{{ $value }} replica servers are dead" }
      # increase() makes a little more than 3 of 3.
      - alert: PegasusServerFlaps
        expr: sum by (job) (increase(pegasus_meta_events_total{event="nodeDead"}[15m])) > 3.5
        labels: { severity: ticket }
        annotations: { summary: "Replica servers died more than three times in 15 minutes" }
      - alert: PegasusNoMetaLeader
        expr: >-
          group by (job) (last_over_time(pegasus_meta_role{role="leading"}[1d]))
          unless on (job) pegasus_meta_role{role="leading"} == 1
          or absent(last_over_time(pegasus_meta_role{role="leading"}[1d]))
        for: 30s
        labels: { severity: page }
        annotations: { summary: "No meta server leads" }
      - alert: PegasusMetaServerDead
        expr: max by (job) (pegasus_meta_servers{state="dead"}) > 0
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "{{ $value }} meta servers are dead" }
      - alert: PegasusStoreRefuses
        expr: sum by (job) (increase(pegasus_meta_events_total{event="storeRefused"}[15m])) > 0
        labels: { severity: ticket }
        annotations: { summary: "The store of meta does not accept changes" }
      # Of the node exporter, on the machines of ZooKeeper.
      - alert: PegasusStoreDiskNearlyFull
        expr: >-
          node_filesystem_avail_bytes{mountpoint=~"/|/var|/var/lib|/var/lib/zookeeper.*"}
          / node_filesystem_size_bytes < 0.1
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "Less than a tenth of {{ $labels.mountpoint }} of {{ $labels.instance }} is free: ZooKeeper ends when it is full",
        }
      - alert: PegasusNoContact
        expr: pegasus_meta_contact{state="connected"} == 0
        for: 30s
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} has no contact with meta and serves nothing",
        }
      - alert: PegasusLeaseShort
        expr: pegasus_lease_remaining_seconds < 2
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "The lease of {{ $labels.instance }} ends in {{ $value }} s" }
      - alert: PegasusForeignServer
        expr: sum by (job) (increase(pegasus_meta_events_total{event=~"foreignServer|oldStore"}[1h])) > 0
        labels: { severity: ticket }
        annotations: {
          summary: "Meta turned servers away that hold data of another store, or know more than its own",
        }
      - alert: PegasusDiskFull
        expr: pegasus_disks_full > 0
        labels: { severity: page }
        annotations: {
          summary: "{{ $labels.instance }} refuses writes: no room on a disk, or for open files",
        }
      - alert: PegasusDiskNearlyFull
        expr: pegasus_disk_free_bytes / pegasus_disk_total_bytes < 0.1
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "Less than a tenth of disk {{ $labels.disk }} of {{ $labels.instance }} is free",
        }
      - alert: PegasusReclamationBehind
        expr: pegasus_reclaim_lag_seconds > 600
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} frees the space of table {{ $labels.table }} too slowly",
        }
      - alert: PegasusDiskBad
        expr: pegasus_disk_state{state="bad"} > 0
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} goes on without disk {{ $labels.disk }}" }
      - alert: PegasusLogFailed
        expr: pegasus_log_failed > 0
        labels: { severity: page }
        annotations: { summary: "{{ $labels.instance }} lost its shared log" }
      - alert: PegasusReplicaCondemned
        expr: increase(pegasus_replica_events_total{event="condemned"}[15m]) > 0
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} gave {{ $value }} replicas up as damaged" }
      - alert: PegasusLastCopyDamaged
        expr: pegasus_engine_damaged > 0
        labels: { severity: page }
        annotations: {
          summary: "{{ $labels.instance }} has damaged data and no server to learn it from",
        }
      - alert: PegasusCertificateEnds
        expr: pegasus_certificate_expiration_timestamp_seconds - time() < 30 * 24 * 60 * 60
        labels: { severity: ticket }
        annotations: {
          summary: "The {{ $labels.setting }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}",
        }
      - alert: PegasusRevocationListOld
        expr: 0 < pegasus_revocation_list_next_update_timestamp_seconds < time()
        for: 10m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} has an old list of revoked certificates in tls-crl",
        }
      - alert: PegasusCureStuck
        expr: sum by (job) (increase(pegasus_meta_events_total{event=~"noCandidate|cureGivenUp"}[15m])) > 0
        for: 1m
        labels: { severity: ticket }
        annotations: { summary: "Meta does not get partitions healthy" }
      - alert: PegasusSlowLog
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(pegasus_log_sync_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} syncs its log in {{ $value }} s (p99)" }
      # A pause is one late turn, however long: it is lost in any percentile. Starts may take long.
      - alert: PegasusStandsStill
        expr: >-
          increase(pegasus_event_loop_delay_seconds_count[5m])
          - ignoring(le) increase(pegasus_event_loop_delay_seconds_bucket{le="2.5"}[5m]) > 0
          and time() - process_start_time_seconds > 360
        labels: { severity: ticket }
        annotations: { summary: "{{ $labels.instance }} did nothing for more than 2.5 s" }
      - alert: PegasusOverloaded
        expr: sum by (job, instance) (rate(pegasus_request_errors_total{error=~"BUSY|CAPACITY_EXCEEDED"}[5m])) > 1
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.instance }} refuses {{ $value }} requests/s: queues are full",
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
          summary: "{{ $labels.instance }} refuses {{ $value }} requests/s for lack of memory",
        }
      - alert: PegasusBackupOld
        expr: pegasus_backup_age_seconds > 3 * pegasus_backup_interval_seconds
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "The newest backup of policy {{ $labels.policy }} is {{ $value | humanizeDuration }} old",
        }
      - alert: PegasusDupLags
        expr: max by (job, table, cluster) (pegasus_dup_lag_seconds) > 10
        for: 2m
        labels: { severity: ticket }
        annotations: {
          summary: "Table {{ $labels.table }} is {{ $value }} s behind in {{ $labels.cluster }}",
        }
      - alert: PegasusDupLogFills
        expr: max by (job, table, cluster) (pegasus_dup_log_kept_ratio) > 0.5
        labels: { severity: page }
        annotations: {
          summary: "Half of the log that may be kept of table {{ $labels.table }} waits for {{ $labels.cluster }}",
        }
      - alert: PegasusDupRefused
        expr: sum by (job, table, cluster) (pegasus_dup_state{state="refused"}) > 0
        for: 2m
        labels: { severity: ticket }
        annotations: {
          summary: "{{ $labels.cluster }} does not take rows of table {{ $labels.table }}",
        }
      # The one rule that compares clusters.
      - alert: PegasusTwoMasters
        expr: sum by (table) (pegasus_dup_master) > 1
        for: 1m
        labels: { severity: page }
        annotations: { summary: "Two clusters take writes of table {{ $labels.table }}" }
      - alert: PegasusDupConflicts
        expr: sum by (job) (rate(pegasus_dup_merged_total{winner="local"}[10m])) > 1
        for: 15m
        labels: { severity: ticket }
        annotations: {
          summary: "Two clusters write the same rows: {{ $value }} writes/s lose against newer ones",
        }
      - alert: PegasusSubscriberAway
        expr: max by (job, table, name) (pegasus_feed_lag_seconds) > 60 * 60
        for: 5m
        labels: { severity: ticket }
        annotations: {
          summary: "Subscription {{ $labels.name }} of table {{ $labels.table }} is {{ $value | humanizeDuration }} behind: its log is kept up to a bound",
        }
