// Every metric of the product, once. The handle is the only way to record, so a typo does not compile, and
// docs/reference/metrics.md is generated from here. Names say the subject first and the base unit last; labels have
// few values: operations, tables, errors, kinds of events - never keys, clients or partitions.

import {
  counter,
  type Declarations,
  gauge,
  histogram,
  type Live,
  MetricRegistry,
} from "./metric.ts";

/** Sizes of groups: 1 to 4096. */
const COUNTS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096];
/** Bytes of groups: 256 B to 16 MiB. */
const BYTES = [256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304, 16_777_216];
/** Delays of the event loop: fine from 5 to 100 ms, where a stall is told from a full turn. Seconds. */
const DELAYS = [
  ...[0.0005, 0.001, 0.0025, 0.005, 0.0075, 0.01, 0.015, 0.02, 0.025, 0.03, 0.04],
  ...[0.05, 0.075, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
];

/** Requests of clients, operators and servers. */
const REQUESTS = {
  operationSeconds: histogram({
    name: "pegasus_operation_seconds",
    labels: ["operation", "table"],
    doc: "Latency of data operations, from reading the request off the socket to sending the " +
      "response",
  }),
  operationRequestBytes: counter({
    name: "pegasus_operation_request_bytes_total",
    labels: ["operation", "table"],
    doc: "Request bytes of data operations",
  }),
  operationResponseBytes: counter({
    name: "pegasus_operation_response_bytes_total",
    labels: ["operation", "table"],
    doc: "Response bytes of data operations",
  }),
  capacityUnits: counter({
    name: "pegasus_capacity_units_total",
    labels: ["kind", "table"],
    doc: "Capacity units (4 KiB) returned by completed reads and carried by completed writes; " +
      "each request counts at least one",
  }),
  rpcSeconds: histogram({
    name: "pegasus_rpc_seconds",
    labels: ["rpc"],
    doc: "Latency of all other requests, from reading the request off the socket to sending " +
      "the response",
  }),
  errors: counter({
    name: "pegasus_request_errors_total",
    labels: ["rpc", "error"],
    doc: "Failed requests, by error name; TIMEOUT counts requests that got no response in time",
  }),
  throttled: counter({
    name: "pegasus_throttled_requests_total",
    labels: ["kind", "verdict"],
    doc: "Reads and writes that exceeded a table's rate limit, by verdict: delay or reject",
  }),
  throttledWaiting: gauge({
    name: "pegasus_throttled_waiting_requests",
    doc: "Requests currently delayed by a table's rate limit",
  }),
  abnormalReads: counter({
    name: "pegasus_abnormal_reads_total",
    doc: "Reads that exceeded their table's latency or size thresholds; samples are logged",
  }),
  connections: gauge({
    name: "pegasus_connections",
    doc: "Open incoming connections",
  }),
};

/** Replicas of this server. */
const REPLICATION = {
  replicas: gauge({
    name: "pegasus_replicas",
    labels: ["status"],
    doc: "Replicas on this server, by status",
  }),
  uncommittedDecrees: gauge({
    name: "pegasus_replica_uncommitted_decrees",
    labels: ["table"],
    doc:
      "Mutations that are prepared but not known to be committed, summed over a table's replicas",
  }),
  unappliedDecrees: gauge({
    name: "pegasus_replica_unapplied_decrees",
    labels: ["table"],
    doc: "Mutations that are committed but not yet applied to the storage engine, summed over " +
      "a table's replicas",
  }),
  undurableDecrees: gauge({
    name: "pegasus_replica_undurable_decrees",
    labels: ["table"],
    doc: "Mutations that are applied but durable only in the logs, summed over a table's replicas",
  }),
  events: counter({
    name: "pegasus_replica_events_total",
    labels: ["event"],
    doc: "Replica events, by name, including ballot, reconcile, learn (catch-up started), " +
      "copyRestarted (a snapshot is copied again), " +
      "learned, gap, reconfigure (a member was removed) and condemned (the replica is " +
      "corrupt)",
  }),
  learnBytes: counter({
    name: "pegasus_replica_learn_bytes_total",
    doc: "Bytes of snapshots and logs received from primaries during catch-up",
  }),
  applySeconds: histogram({
    name: "pegasus_replica_apply_seconds",
    doc: "Time to apply one batch of committed rows to the storage engine",
  }),
  applyRows: histogram({
    name: "pegasus_replica_apply_rows",
    bounds: COUNTS,
    doc: "Rows per batch applied to the storage engine",
  }),
};

/** Logs. */
const LOG = {
  syncSeconds: histogram({
    name: "pegasus_log_sync_seconds",
    doc: "Time to write and sync one group commit of the shared log",
  }),
  groupRecords: histogram({
    name: "pegasus_log_group_records",
    bounds: COUNTS,
    doc: "Records per group commit, that is, the number of prepares that share a sync",
  }),
  groupBytes: histogram({
    name: "pegasus_log_group_bytes",
    bounds: BYTES,
    doc: "Bytes per group commit",
  }),
  sharedBytes: gauge({
    name: "pegasus_log_shared_bytes",
    doc: "Total size of the shared log's segments",
  }),
  failed: gauge({
    name: "pegasus_log_failed",
    doc: "1 if a write or sync of the shared log has failed; the shard is unavailable until a " +
      "restart",
  }),
  disksFull: gauge({
    name: "pegasus_disks_full",
    together: "max",
    doc: "Data and log directories that are out of disk space or file descriptors; writes are " +
      "rejected until some are freed",
  }),
  waiting: gauge({
    name: "pegasus_log_waiting_records",
    doc: "Log records that are appended but not yet durable",
  }),
};

/** Engines. */
const ENGINE = {
  bytes: gauge({
    name: "pegasus_engine_bytes",
    labels: ["table"],
    doc: "Approximate size of the storage engines at their last checkpoints",
  }),
  liveBytes: gauge({
    name: "pegasus_live_bytes",
    labels: ["table"],
    doc: "Bytes in SST files that are not known to be reclaimable",
  }),
  reclaimableBytes: gauge({
    name: "pegasus_reclaimable_bytes",
    labels: ["table"],
    doc: "Estimated bytes of expired and deleted rows in SST files",
  }),
  privateLogBytes: gauge({
    name: "pegasus_log_private_bytes",
    labels: ["table"],
    doc: "Size of the replicas' private logs",
  }),
  heldLogBytes: gauge({
    name: "pegasus_log_held_bytes",
    labels: ["table", "holder"],
    doc: "Private log that a subscription, another cluster, a backup, a learner or changes.keep " +
      "retains; the holders of a table overlap",
  }),
  reclaimLagSeconds: gauge({
    name: "pegasus_reclaim_lag_seconds",
    labels: ["table"],
    together: "max",
    doc: "How long the deletion of expired rows or the compaction of deleted rows has been overdue",
  }),
  backlogBytes: gauge({
    name: "pegasus_engine_compaction_backlog_bytes",
    labels: ["table"],
    doc: "Bytes of SST files that are due for compaction",
  }),
  stallSeconds: counter({
    name: "pegasus_engine_write_stall_seconds_total",
    labels: ["table"],
    doc:
      "Time for which writes waited because the storage engine did not keep up, summed over replicas",
  }),
  inputBytes: counter({
    name: "pegasus_engine_input_bytes_total",
    doc: "Bytes of the keys and values that were written to the storage engines",
  }),
  writtenBytes: counter({
    name: "pegasus_engine_written_bytes_total",
    doc: "Bytes of the SST files that flushes and compactions have written",
  }),
  cacheLookups: counter({
    name: "pegasus_engine_cache_lookups_total",
    labels: ["result"],
    doc: "Block cache lookups of point reads: hit or miss",
  }),
  indexMisses: counter({
    name: "pegasus_engine_index_misses_total",
    doc:
      "Indexes of SST files that point reads had to load; it keeps growing if they do not fit in memory",
  }),
  openFiles: gauge({
    name: "pegasus_engine_open_files",
    doc: "SST files that the built storage engine keeps open",
  }),
  scrubbedBytes: counter({
    name: "pegasus_scrub_bytes_total",
    doc: "Bytes of SST files that the scrubber has checked for corruption",
  }),
  scrubPasses: counter({
    name: "pegasus_scrub_passes_total",
    doc: "Scrub passes over all SST files",
  }),
  damaged: gauge({
    name: "pegasus_engine_damaged",
    doc: "Corrupt replicas that keep serving because they are their partition's last replica",
  }),
  publishedAddon: gauge({
    name: "pegasus_engine_published_addon",
    together: "max",
    doc: '1 if the server lacks the built storage engine; "pegasus engine" builds it',
  }),
  mmapEnabled: gauge({
    name: "pegasus_engine_mmap_enabled",
    together: "max",
    doc: "1 if LevelDB's memory mapping could not be turned off, which slows reads beyond memory",
  }),
  sweepExamined: counter({
    name: "pegasus_sweep_examined_rows_total",
    doc: "Rows checked by the expiry sweep",
  }),
  sweepDeleted: counter({
    name: "pegasus_sweep_deleted_rows_total",
    doc: "Expired rows deleted by this server's primaries",
  }),
  ruleExamined: counter({
    name: "pegasus_rule_examined_rows_total",
    doc: "Rows checked against compaction rules",
  }),
  ruleDeleted: counter({
    name: "pegasus_rule_deleted_rows_total",
    doc: "Rows deleted by compaction rules on this server's primaries",
  }),
  ruleChanged: counter({
    name: "pegasus_rule_changed_rows_total",
    doc: "Rows whose TTL was changed by compaction rules on this server's primaries",
  }),
};

/** The archive of backups. */
const ARCHIVE = {
  lagSeconds: gauge({
    name: "pegasus_archive_lag_seconds",
    labels: ["table"],
    together: "max",
    doc: "Age of the oldest committed write that is not yet in the log archive, on this " +
      "server's primaries",
  }),
  bytes: counter({ name: "pegasus_archive_bytes_total", doc: "Bytes written to log archives" }),
  failures: counter({
    name: "pegasus_archive_failures_total",
    doc: "Failed uploads of archive data to a backup repository",
  }),
};

/** Who follows the changes of tables. */
const FEEDS = {
  subscribers: gauge({
    name: "pegasus_feed_subscribers",
    doc: "Change feed requests that are waiting for changes",
  }),
  lagSeconds: gauge({
    name: "pegasus_feed_lag_seconds",
    labels: ["table", "name"],
    together: "max",
    doc: "Age of the oldest write that a named subscription has not consumed; an idle " +
      "subscription shows up to 10 s",
  }),
  changes: counter({
    name: "pegasus_feed_matches_total",
    doc: "Changes delivered, counted once per consumer",
  }),
  logReadBytes: counter({
    name: "pegasus_feed_log_read_bytes_total",
    doc: "Bytes of log read from disk for lagging consumers",
  }),
};

/** Tables that live in several clusters, by the name of the other one. */
const DUPLICATION = {
  lagSeconds: gauge({
    name: "pegasus_dup_lag_seconds",
    labels: ["table", "cluster"],
    together: "max",
    doc: "Replication lag: the age of the oldest committed write that the peer cluster has not " +
      "acknowledged; it grows while the peer is unreachable",
  }),
  lagBytes: gauge({
    name: "pegasus_dup_lag_bytes",
    labels: ["table", "cluster"],
    doc: "Bytes of rows that have been read for duplication but not yet acknowledged",
  }),
  logKeptBytes: gauge({
    name: "pegasus_dup_log_kept_bytes",
    labels: ["table", "cluster"],
    doc: "Bytes of private log that this server's primaries retain for a peer cluster",
  }),
  logKeptRatio: gauge({
    name: "pegasus_dup_log_kept_ratio",
    labels: ["table", "cluster"],
    together: "max",
    doc: "Log retained for a peer cluster as a fraction of the limit, for the replica that " +
      "retains the most; at 1, the clusters resynchronize by comparing rows",
  }),
  state: gauge({
    name: "pegasus_dup_state",
    labels: ["table", "cluster", "state"],
    doc: "Primaries on this server, by the state of their duplication stream",
  }),
  differingRows: gauge({
    name: "pegasus_dup_differing_rows",
    labels: ["table", "cluster"],
    doc: "Rows that differed in the current or most recent comparison",
  }),
  roundTripSeconds: gauge({
    name: "pegasus_dup_round_trip_seconds",
    labels: ["cluster"],
    together: "max",
    doc: "Time that the peer cluster took to acknowledge the last batch",
  }),
  tombstones: gauge({
    name: "pegasus_dup_tombstones",
    doc: "Tombstones kept until no peer cluster can send an older write",
  }),
  takenRows: counter({
    name: "pegasus_dup_taken_rows_total",
    doc: "Rows received from Apache Pegasus clusters, including copied rows",
    labels: ["table", "cluster"],
  }),
  takenLagSeconds: gauge({
    name: "pegasus_dup_taken_lag_seconds",
    doc: "Age on arrival of the newest write in the last message from an Apache Pegasus cluster",
    labels: ["table", "cluster"],
  }),
  refusedWrites: counter({
    name: "pegasus_dup_refused_total",
    doc: "Messages from Apache Pegasus clusters that were rejected and will be resent",
    labels: ["table", "cluster"],
  }),
  asideWrites: counter({
    name: "pegasus_dup_aside_total",
    doc: "Writes from Apache Pegasus clusters that can never be applied and were quarantined",
    labels: ["table", "cluster"],
  }),
  shippedRows: counter({ name: "pegasus_dup_rows_total", doc: "Rows sent to peer clusters" }),
  shippedBytes: counter({
    name: "pegasus_dup_shipped_bytes_total",
    labels: ["state"],
    doc: "Bytes sent to peer clusters, before (raw) and after (packed) compression",
  }),
  retries: counter({
    name: "pegasus_dup_retries_total",
    doc: "Messages to peer clusters that got no response or were rejected",
  }),
  skipped: counter({
    name: "pegasus_dup_skipped_total",
    doc: "Rows skipped because a peer cluster rejected them, in fail mode skip",
  }),
  breaks: counter({
    name: "pegasus_dup_breaks_total",
    doc: "Times that a duplication stream lacked the log it needed and resynchronized by " +
      "comparing rows",
  }),
  conflicts: counter({
    name: "pegasus_dup_merged_total",
    labels: ["winner"],
    doc: "Rows received from peer clusters, by winner: remote if the received row was newer, " +
      "local if the stored row was",
  }),
};

/** Data directories. */
const DISK = {
  totalBytes: gauge({
    name: "pegasus_disk_total_bytes",
    labels: ["disk"],
    doc: "Size of a data directory's disk, by the directory's tag; the tag log denotes the " +
      "disk of log-dir",
  }),
  freeBytes: gauge({
    name: "pegasus_disk_free_bytes",
    labels: ["disk"],
    doc: "Free space on a data or log directory's disk",
  }),
  state: gauge({
    name: "pegasus_disk_state",
    labels: ["disk", "state"],
    doc: "1 for the disk's current state: good, low (too little space for new replicas) or bad " +
      "(not in use)",
  }),
};

/** The system clock and the cluster time. */
const CLOCK = {
  offsetSeconds: gauge({
    name: "pegasus_clock_offset_seconds",
    doc: "How far this process's system clock is ahead of the cluster time; beyond 0.5 s in " +
      "either direction, the clock is ignored",
  }),
  deletionLagSeconds: gauge({
    name: "pegasus_clock_deletion_lag_seconds",
    doc: "How far the time for irreversible deletions lags, after most clocks have stepped forward",
  }),
};

/** Contact with meta. */
const LEASE = {
  remainingSeconds: gauge({
    name: "pegasus_lease_remaining_seconds",
    doc: "Remaining time for which this server may serve without renewing its lease; at 0 it " +
      "must not serve",
  }),
  outage: gauge({
    name: "pegasus_meta_outage",
    doc: "1 while this server serves without a meta leader, because most replica servers confirm " +
      "that none is reachable",
  }),
  contact: gauge({
    name: "pegasus_meta_contact",
    labels: ["state"],
    doc: "1 for the current state of the meta server connection: disconnected, connecting or " +
      "connected",
  }),
};

/** Meta servers. */
const META = {
  role: gauge({
    name: "pegasus_meta_role",
    labels: ["role"],
    doc: "1 for this meta server's current role: standby, loading or leading",
  }),
  nodes: gauge({
    name: "pegasus_meta_nodes",
    labels: ["state"],
    doc: "Replica servers known to the meta leader, by state: alive or dead",
  }),
  degradedNodes: gauge({
    name: "pegasus_meta_degraded_nodes",
    labels: ["node", "state", "cause"],
    doc: "1 for each replica server that is suspected or excluded, with the cause: disk, cpu, " +
      "network, operator or unknown",
  }),
  servers: gauge({
    name: "pegasus_meta_servers",
    labels: ["state"],
    doc: "Meta servers as reported by the leader, by state: alive or dead",
  }),
  partitions: gauge({
    name: "pegasus_meta_partitions",
    labels: ["table", "health"],
    doc: "Partitions by health: healthy, degraded (writable, but a member is missing), " +
      "unwritable (at most half of the members are left, and the replica count is above " +
      "two) or unreadable (no primary)",
  }),
  dupMaster: gauge({
    name: "pegasus_dup_master",
    labels: ["table", "origin"],
    doc:
      "For a duplicated table with a single master: 1 if this cluster considers itself the master. " +
      "All copies of one table have the same `origin`",
  }),
  dupDiverged: gauge({
    name: "pegasus_dup_diverged",
    labels: ["table"],
    doc:
      "1 if a clone of this cluster has written to another cluster of the table, until `settle_dup` has finished",
  }),
  availability: gauge({
    name: "pegasus_availability_ratio",
    labels: ["window"],
    doc: "Fraction of write-and-read probes that succeeded in the last minute, hour and day; " +
      "absent without the probe table (docs/operate/monitoring.md)",
  }),
  probes: counter({
    name: "pegasus_probes_total",
    labels: ["result"],
    doc: "Availability probes, by result: ok or failed",
  }),
  hotPartitions: gauge({
    name: "pegasus_hot_partitions",
    labels: ["table", "kind"],
    doc: "Hot partitions, which receive far more requests than the others of their table",
  }),
  policyHealthy: gauge({
    name: "pegasus_backup_policy_healthy",
    labels: ["policy"],
    doc: "0 if an enabled policy's backups are overdue or corrupt, or its log archive is failing",
  }),
  repositoryForeign: gauge({
    name: "pegasus_backup_repository_foreign",
    labels: ["repository"],
    doc: "1 if this cluster cannot write to a repository because another cluster does",
  }),
  backupAge: gauge({
    name: "pegasus_backup_age_seconds",
    labels: ["policy"],
    doc: "Age of the data in a policy's newest successful backup, or the time since the policy " +
      "started if that is shorter",
  }),
  backupInterval: gauge({
    name: "pegasus_backup_interval_seconds",
    labels: ["policy"],
    doc: "Configured interval of the backup policy",
  }),
  backupsRunning: gauge({
    name: "pegasus_backups_running",
    doc: "Backups in progress",
  }),
  backups: counter({
    name: "pegasus_backups_total",
    labels: ["policy", "result"],
    doc: "Finished backups, by result: done, failed, cancelled, or damaged if the policy's " +
      "verification found corruption; the policy label is empty for manual backups",
  }),
  pendingActions: gauge({
    name: "pegasus_meta_pending_actions",
    doc: "Partitions with a reconfiguration in progress",
  }),
  events: counter({
    name: "pegasus_meta_events_total",
    labels: ["event"],
    doc: "Meta server events, by name, including nodeDead, nodeLeft (a server shut down " +
      "gracefully), config (a configuration was stored), cureGivenUp, noCandidate (no " +
      "server can become a partition's primary), foreignServer (a server holds data from " +
      "another metadata store) and oldStore (a server has newer state than the metadata " +
      "store)",
  }),
};

/** The process. */
const PROCESS = {
  info: gauge({
    name: "pegasus_build_info",
    labels: ["version", "role", "cluster", "deno", "commit"],
    doc: "Always 1; the labels identify the build, role and cluster",
  }),
  startTime: gauge({
    name: "process_start_time_seconds",
    doc: "Start time of the process, in Unix seconds",
  }),
  certificateEnd: gauge({
    name: "pegasus_certificate_expiration_timestamp_seconds",
    labels: ["setting"],
    doc: "Expiry time of a certificate in Unix seconds, by setting: tls-cert or tls-ca",
  }),
  revocationsDue: gauge({
    name: "pegasus_revocation_list_next_update_timestamp_seconds",
    doc: "Time at which a revocation list in tls-crl is due for an update, in Unix seconds; 0 " +
      "if there is none",
  }),
  cpuSeconds: counter({
    name: "process_cpu_seconds_total",
    doc: "CPU time used by the process",
  }),
  residentBytes: gauge({
    name: "process_resident_memory_bytes",
    doc: "Resident memory of the process",
  }),
  heapUsedBytes: gauge({
    name: "pegasus_heap_used_bytes",
    doc: "Used bytes of the JavaScript heap",
  }),
  heapTotalBytes: gauge({
    name: "pegasus_heap_allocated_bytes",
    doc: "Allocated bytes of the JavaScript heap",
  }),
  externalBytes: gauge({
    name: "pegasus_external_memory_bytes",
    doc: "Bytes of buffers outside the JavaScript heap",
  }),
  loopDelaySeconds: histogram({
    name: "pegasus_event_loop_delay_seconds",
    bounds: DELAYS,
    doc: "Event loop delay, measured as how late a timer fires",
  }),
  backgroundErrors: counter({
    name: "pegasus_background_errors_total",
    labels: ["task"],
    doc: "Unexpected errors in background tasks, by task; the log has the causes",
  }),
  longestTurnSeconds: gauge({
    name: "pegasus_longest_turn_seconds",
    labels: ["work"],
    together: "max",
    doc:
      "Longest time for which each kind of work blocked a thread's event loop in the last minute",
  }),
};

/** Bulk loads. */
const LOADS = {
  bytes: counter({
    name: "pegasus_bulk_load_bytes_total",
    doc: "Bytes of bulk-load datasets downloaded from repositories",
  }),
  rows: counter({
    name: "pegasus_bulk_load_rows_total",
    doc: "Rows of bulk-load datasets ingested by this server's replicas",
  }),
  holdSeconds: histogram({
    name: "pegasus_bulk_load_hold_seconds",
    doc: "Time for which a replica paused writes to switch to the database that contains the " +
      "bulk-loaded rows",
  }),
};

/** A front for Redis clients. */
const REDIS = {
  commands: counter({
    name: "pegasus_redis_commands_total",
    labels: ["command"],
    doc: "Redis commands, by name",
  }),
  errors: counter({
    name: "pegasus_redis_errors_total",
    labels: ["error"],
    doc: "Redis error replies, by error prefix",
  }),
  keyByKey: counter({
    name: "pegasus_redis_key_by_key_commands_total",
    labels: ["command"],
    doc: "Redis multi-key commands that ran without atomicity, because no transaction was possible",
  }),
  overLimit: counter({
    name: "pegasus_redis_over_limit_total",
    doc:
      "Redis scripts, transactions and commands that were refused because of the memory or time that they need",
  }),
  seconds: histogram({
    name: "pegasus_redis_seconds",
    doc: "Latency of a batch of pipelined Redis commands, from its start to its last reply",
  }),
  snapshots: gauge({
    name: "pegasus_redis_snapshots",
    doc: "Snapshots that a replica server keeps open for large Redis reads",
  }),
};

/** The memory budget and load shedding. */
const MEMORY = {
  limitBytes: gauge({
    name: "pegasus_memory_limit_bytes",
    together: "max",
    doc: "Memory limit of the process, configured with memory-limit or detected",
  }),
  budgetBytes: gauge({
    name: "pegasus_memory_budget_bytes",
    labels: ["consumer"],
    doc: "Memory budget of each consumer",
  }),
  usedBytes: gauge({
    name: "pegasus_memory_used_bytes",
    labels: ["consumer"],
    doc: "Memory used by each consumer; indexes includes the filters of SST files",
  }),
  forcedFlushes: counter({
    name: "pegasus_memory_forced_flushes_total",
    doc: "Memtables flushed early to stay within the memory budget",
  }),
  replayBytes: gauge({
    name: "pegasus_replay_log_bytes",
    doc: "Bytes of log written since the last checkpoints, which must be replayed after a crash",
  }),
  shed: counter({
    name: "pegasus_shed_requests_total",
    labels: ["reason"],
    doc: "Requests shed because of overload, by reason: queue_delay, socket_backlog, deadline, " +
      "request_memory or response_memory",
  }),
};

/** All metrics in the order of the documentation. */
export const METRICS = {
  requests: REQUESTS,
  replication: REPLICATION,
  log: LOG,
  engine: ENGINE,
  archive: ARCHIVE,
  feeds: FEEDS,
  duplication: DUPLICATION,
  loads: LOADS,
  redis: REDIS,
  disk: DISK,
  lease: LEASE,
  clock: CLOCK,
  meta: META,
  memory: MEMORY,
  process: PROCESS,
} as const satisfies Declarations;

/** The live metrics of a process. */
export type Metrics = Live<typeof METRICS>;

/** Makes the metrics of one process. */
export function openMetrics(): MetricRegistry<typeof METRICS> {
  return new MetricRegistry(METRICS);
}
