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
import { MEMORY } from "./memory_metrics.ts";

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
    doc: "Time from reading a data operation off the socket to its answer",
  }),
  operationRequestBytes: counter({
    name: "pegasus_operation_request_bytes_total",
    labels: ["operation", "table"],
    doc: "Bytes of the requests of data operations",
  }),
  operationResponseBytes: counter({
    name: "pegasus_operation_response_bytes_total",
    labels: ["operation", "table"],
    doc: "Bytes of the answers to data operations",
  }),
  capacityUnits: counter({
    name: "pegasus_capacity_units_total",
    labels: ["kind", "table"],
    doc:
      "Units of 4 KiB that answered reads returned and answered writes carried, at least one each",
  }),
  rpcSeconds: histogram({
    name: "pegasus_rpc_seconds",
    labels: ["rpc"],
    doc: "Time from reading any other request off the socket to its answer",
  }),
  errors: counter({
    name: "pegasus_request_errors_total",
    labels: ["rpc", "error"],
    doc: "Requests answered with an error, by the error's name; TIMEOUT: not answered in time",
  }),
  throttled: counter({
    name: "pegasus_throttled_requests_total",
    labels: ["kind", "verdict"],
    doc: "Reads and writes above a limit of their table: made to wait (delay) or refused (reject)",
  }),
  throttledWaiting: gauge({
    name: "pegasus_throttled_waiting_requests",
    doc: "Requests that wait now because of a limit of their table",
  }),
  abnormalReads: counter({
    name: "pegasus_abnormal_reads_total",
    doc: "Reads that took longer or returned more than their table's marks; the log has samples",
  }),
  connections: gauge({
    name: "pegasus_connections",
    doc: "Connections accepted that stand now",
  }),
};

/** Replicas of this server. */
const REPLICATION = {
  replicas: gauge({
    name: "pegasus_replicas",
    labels: ["status"],
    doc: "Replicas stored here by status",
  }),
  uncommittedDecrees: gauge({
    name: "pegasus_replica_uncommitted_decrees",
    labels: ["table"],
    doc: "Prepared and not known committed: the sum over the replicas of a table",
  }),
  unappliedDecrees: gauge({
    name: "pegasus_replica_unapplied_decrees",
    labels: ["table"],
    doc: "Committed and not yet in the engine: the sum over the replicas of a table",
  }),
  undurableDecrees: gauge({
    name: "pegasus_replica_undurable_decrees",
    labels: ["table"],
    doc: "In the engine and only durable through the logs: the sum over the replicas of a table",
  }),
  events: counter({
    name: "pegasus_replica_events_total",
    labels: ["event"],
    doc:
      "What happened inside replicas, by name; among others ballot, reconcile, learn (it began), " +
      "learned, gap, reconfigure (a member was removed), condemned (the replica is damaged)",
  }),
  learnBytes: counter({
    name: "pegasus_replica_learn_bytes_total",
    doc: "Bytes of images and logs received from primaries",
  }),
  applySeconds: histogram({
    name: "pegasus_replica_apply_seconds",
    doc: "Time to write one batch of committed rows into the database",
  }),
  applyRows: histogram({
    name: "pegasus_replica_apply_rows",
    bounds: COUNTS,
    doc: "Rows in one such batch",
  }),
};

/** Logs. */
const LOG = {
  syncSeconds: histogram({
    name: "pegasus_log_sync_seconds",
    doc: "Time to write and sync one group of records of the shared log",
  }),
  groupRecords: histogram({
    name: "pegasus_log_group_records",
    bounds: COUNTS,
    doc: "Records in one group: how many prepares share a sync",
  }),
  groupBytes: histogram({
    name: "pegasus_log_group_bytes",
    bounds: BYTES,
    doc: "Bytes of one group",
  }),
  sharedBytes: gauge({
    name: "pegasus_log_shared_bytes",
    doc: "Bytes of all segments of the shared log",
  }),
  failed: gauge({
    name: "pegasus_log_failed",
    doc: "1 after a write or sync of the shared log failed: the shard is lost until a restart",
  }),
  disksFull: gauge({
    name: "pegasus_disks_full",
    together: "max",
    doc: "Directories of data and logs without room for writes, on the disk or for an open file: " +
      "writes are refused until there is some",
  }),
  waiting: gauge({
    name: "pegasus_log_waiting_records",
    doc: "Records appended and not yet durable",
  }),
};

/** Engines. */
const ENGINE = {
  bytes: gauge({
    name: "pegasus_engine_bytes",
    labels: ["table"],
    doc: "Approximate bytes of the engines, as of their last checkpoints",
  }),
  liveBytes: gauge({
    name: "pegasus_live_bytes",
    labels: ["table"],
    doc: "Bytes of table files that are not known to be reclaimable",
  }),
  reclaimableBytes: gauge({
    name: "pegasus_reclaimable_bytes",
    labels: ["table"],
    doc: "Estimated bytes of expired and deleted rows in table files",
  }),
  privateLogBytes: gauge({
    name: "pegasus_log_private_bytes",
    labels: ["table"],
    doc: "Bytes of the private logs of replicas",
  }),
  reclaimLagSeconds: gauge({
    name: "pegasus_reclaim_lag_seconds",
    labels: ["table"],
    together: "max",
    doc: "How long the deletion of expired rows or the compaction of deleted rows has been overdue",
  }),
  scrubbedBytes: counter({
    name: "pegasus_scrub_bytes_total",
    doc: "Bytes of tables read in the search for damage",
  }),
  scrubPasses: counter({
    name: "pegasus_scrub_passes_total",
    doc: "Passes over all tables in the search for damage",
  }),
  damaged: gauge({
    name: "pegasus_engine_damaged",
    doc: "Replicas known to be damaged that serve on, because they are the last copy",
  }),
  mmapEnabled: gauge({
    name: "pegasus_engine_mmap_enabled",
    together: "max",
    doc: "1 if LevelDB's memory mapping could not be turned off, which slows reads beyond memory",
  }),
  sweepExamined: counter({
    name: "pegasus_sweep_examined_rows_total",
    doc: "Rows looked at in the search for expired ones",
  }),
  sweepDeleted: counter({
    name: "pegasus_sweep_deleted_rows_total",
    doc: "Expired rows deleted on the primaries here",
  }),
  ruleExamined: counter({
    name: "pegasus_rule_examined_rows_total",
    doc: "Rows that compactions looked at for the rules of their tables",
  }),
  ruleDeleted: counter({
    name: "pegasus_rule_deleted_rows_total",
    doc: "Rows deleted by rules, on the primaries here",
  }),
  ruleChanged: counter({
    name: "pegasus_rule_changed_rows_total",
    doc: "Rows given another end by rules, on the primaries here",
  }),
};

/** The archive of backups. */
const ARCHIVE = {
  lagSeconds: gauge({
    name: "pegasus_archive_lag_seconds",
    labels: ["table"],
    together: "max",
    doc: "For how long committed writes have been missing in the archive, on the primaries here",
  }),
  bytes: counter({ name: "pegasus_archive_bytes_total", doc: "Bytes written to archives" }),
  failures: counter({
    name: "pegasus_archive_failures_total",
    doc: "Times that a store did not take what was to be archived",
  }),
};

/** Who follows the changes of tables. */
const FEEDS = {
  subscribers: gauge({
    name: "pegasus_feed_subscribers",
    doc: "Requests for changes that wait for some",
  }),
  lagSeconds: gauge({
    name: "pegasus_feed_lag_seconds",
    labels: ["table", "name"],
    together: "max",
    doc:
      "Age of the oldest write that a named subscription has not taken; an idle one is up to 10 s " +
      "behind",
  }),
  changes: counter({
    name: "pegasus_feed_matches_total",
    doc: "Changes told, each as often as a follower heard of it",
  }),
  logReadBytes: counter({
    name: "pegasus_feed_log_read_bytes_total",
    doc: "Log read from disk for those who are behind",
  }),
};

/** Tables that live in several clusters, by the name of the other one. */
const DUPLICATION = {
  lagSeconds: gauge({
    name: "pegasus_dup_lag_seconds",
    labels: ["table", "cluster"],
    together: "max",
    doc:
      "Age of the oldest committed write that the other cluster has not confirmed; grows while " +
      "nothing answers",
  }),
  lagBytes: gauge({
    name: "pegasus_dup_lag_bytes",
    labels: ["table", "cluster"],
    doc: "Bytes of rows that are read and not confirmed",
  }),
  logKeptBytes: gauge({
    name: "pegasus_dup_log_kept_bytes",
    labels: ["table", "cluster"],
    doc: "Private log of the primaries here that is kept for another cluster",
  }),
  logKeptRatio: gauge({
    name: "pegasus_dup_log_kept_ratio",
    labels: ["table", "cluster"],
    together: "max",
    doc:
      "Its share of what may be kept, of the replica with the most; at 1 rows are compared instead",
  }),
  state: gauge({
    name: "pegasus_dup_state",
    labels: ["table", "cluster", "state"],
    doc: "Partitions led here whose stream is in this state",
  }),
  differingRows: gauge({
    name: "pegasus_dup_differing_rows",
    labels: ["table", "cluster"],
    doc: "Rows that differed in the comparison that runs, or was the last",
  }),
  roundTripSeconds: gauge({
    name: "pegasus_dup_round_trip_seconds",
    labels: ["cluster"],
    together: "max",
    doc: "Time until another cluster had taken the last batch",
  }),
  tombstones: gauge({
    name: "pegasus_dup_tombstones",
    doc: "Deletes that are remembered until no other cluster can send anything older",
  }),
  takenRows: counter({
    name: "pegasus_dup_taken_rows_total",
    doc: "Rows that clusters of Apache Pegasus sent, copied ones included",
    labels: ["table", "cluster"],
  }),
  takenLagSeconds: gauge({
    name: "pegasus_dup_taken_lag_seconds",
    doc: "Age of the newest write in the last message of a cluster of Apache Pegasus when it came",
    labels: ["table", "cluster"],
  }),
  refusedWrites: counter({
    name: "pegasus_dup_refused_total",
    doc: "Messages of clusters of Apache Pegasus that were refused, and will come again",
    labels: ["table", "cluster"],
  }),
  asideWrites: counter({
    name: "pegasus_dup_aside_total",
    doc: "Writes of clusters of Apache Pegasus that can never be taken and were put aside",
    labels: ["table", "cluster"],
  }),
  shippedRows: counter({ name: "pegasus_dup_rows_total", doc: "Rows shipped to other clusters" }),
  shippedBytes: counter({
    name: "pegasus_dup_shipped_bytes_total",
    labels: ["state"],
    doc: "Bytes shipped to other clusters, raw and as they were sent (packed)",
  }),
  retries: counter({
    name: "pegasus_dup_retries_total",
    doc: "Messages to other clusters that had no answer, or were refused",
  }),
  skipped: counter({
    name: "pegasus_dup_skipped_total",
    doc: "Rows left out because another cluster refused them, with fail mode skip",
  }),
  breaks: counter({
    name: "pegasus_dup_breaks_total",
    doc: "Times that a stream lacked log, and compared rows instead",
  }),
  conflicts: counter({
    name: "pegasus_dup_merged_total",
    labels: ["winner"],
    doc: "Rows that came from other clusters: remote = they were newer, local = what is here was",
  }),
};

/** Data directories. */
const DISK = {
  totalBytes: gauge({
    name: "pegasus_disk_total_bytes",
    labels: ["disk"],
    doc: "Size of the disk of a data directory, by the directory's tag; log: the disk of log-dir",
  }),
  freeBytes: gauge({
    name: "pegasus_disk_free_bytes",
    labels: ["disk"],
    doc: "What is free of it",
  }),
  state: gauge({
    name: "pegasus_disk_state",
    labels: ["disk", "state"],
    doc: "1 for the state that holds: good, low (no room for new replicas), bad (not used)",
  }),
};

/** Contact with meta. */
const LEASE = {
  remainingSeconds: gauge({
    name: "pegasus_lease_remaining_seconds",
    doc: "How long this server may go on serving without another beacon; 0 = it must not serve",
  }),
  contact: gauge({
    name: "pegasus_meta_contact",
    labels: ["state"],
    doc: "1 for the state that holds: disconnected, connecting, connected",
  }),
};

/** Meta servers. */
const META = {
  role: gauge({
    name: "pegasus_meta_role",
    labels: ["role"],
    doc: "1 for the role of this meta server: standby, loading, leading",
  }),
  nodes: gauge({
    name: "pegasus_meta_nodes",
    labels: ["state"],
    doc: "Replica servers the leader knows, alive and dead",
  }),
  servers: gauge({
    name: "pegasus_meta_servers",
    labels: ["state"],
    doc: "Meta servers of the cluster, alive and dead, as reported by the leader",
  }),
  partitions: gauge({
    name: "pegasus_meta_partitions",
    labels: ["table", "health"],
    doc: "Partitions by health: healthy, degraded (writable, a member is missing), unwritable " +
      "(not more than half of the members, with more than two wanted), unreadable (no primary)",
  }),
  dupMaster: gauge({
    name: "pegasus_dup_master",
    labels: ["table"],
    doc:
      "Of a table that lives in several clusters, one of which takes its writes: 1 = this one, as " +
      "far as it has heard",
  }),
  availability: gauge({
    name: "pegasus_availability_ratio",
    labels: ["window"],
    doc:
      "Share of the probes that wrote and read their row, in the last minute, hour and day; absent " +
      "without the probe table (docs/operate/monitoring.md)",
  }),
  probes: counter({
    name: "pegasus_probes_total",
    labels: ["result"],
    doc: "Probes of a partition of the probe table: ok, failed",
  }),
  hotPartitions: gauge({
    name: "pegasus_hot_partitions",
    labels: ["table", "kind"],
    doc: "Partitions that are asked for much more than the others of their table",
  }),
  backupAge: gauge({
    name: "pegasus_backup_age_seconds",
    labels: ["policy"],
    doc:
      "Since the moment that the newest good backup of a policy holds, or since the policy began",
  }),
  backupInterval: gauge({
    name: "pegasus_backup_interval_seconds",
    labels: ["policy"],
    doc: "How often the policy makes a backup",
  }),
  backupsRunning: gauge({
    name: "pegasus_backups_running",
    doc: "Backups that are being made",
  }),
  backups: counter({
    name: "pegasus_backups_total",
    labels: ["policy", "result"],
    doc:
      "Backups that ended, by result: done, failed, cancelled, and damaged for what its policy verified; policy is empty if an operator began it",
  }),
  pendingActions: gauge({
    name: "pegasus_meta_pending_actions",
    doc: "Partitions that are on their way to another configuration",
  }),
  events: counter({
    name: "pegasus_meta_events_total",
    labels: ["event"],
    doc:
      "What happened in meta, by name; among others nodeDead, nodeLeft (it ended and had said so), " +
      "config (one was stored), cureGivenUp, noCandidate (no server can lead a partition), " +
      "foreignServer (it holds data of another store), oldStore (it knows more than meta's store)",
  }),
};

/** The process. */
const PROCESS = {
  info: gauge({
    name: "pegasus_build_info",
    labels: ["version", "role", "cluster", "deno", "commit"],
    doc: "Always 1; the labels say what runs",
  }),
  startTime: gauge({
    name: "process_start_time_seconds",
    doc: "Unix time of the start of the process",
  }),
  certificateEnd: gauge({
    name: "pegasus_certificate_expiration_timestamp_seconds",
    labels: ["setting"],
    doc: "Unix time at which a certificate ends, by the setting that names it: tls-cert, tls-ca",
  }),
  revocationsDue: gauge({
    name: "pegasus_revocation_list_next_update_timestamp_seconds",
    doc:
      "Unix time by which a list in tls-crl should be replaced by a newer one; 0 = there is none",
  }),
  cpuSeconds: counter({
    name: "process_cpu_seconds_total",
    doc: "Processor time used by the process",
  }),
  residentBytes: gauge({
    name: "process_resident_memory_bytes",
    doc: "Resident memory",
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
    doc: "Buffers outside the JavaScript heap",
  }),
  loopDelaySeconds: histogram({
    name: "pegasus_event_loop_delay_seconds",
    bounds: DELAYS,
    doc: "How late a timer fires: for so long nothing else was done",
  }),
  longestTurnSeconds: gauge({
    name: "pegasus_longest_turn_seconds",
    labels: ["work"],
    together: "max",
    doc:
      "Longest time for which work of a kind held a thread without a pause, in the last minute; all else waited",
  }),
};

/** Bulk loads. */
const LOADS = {
  bytes: counter({
    name: "pegasus_bulk_load_bytes_total",
    doc: "Bytes of sets copied from stores",
  }),
  rows: counter({
    name: "pegasus_bulk_load_rows_total",
    doc: "Rows of sets taken in by the replicas here",
  }),
  holdSeconds: histogram({
    name: "pegasus_bulk_load_hold_seconds",
    doc:
      "Time in which a replica exchanged its database for one with the rows of a set; writes waited",
  }),
};

/** A front for Redis clients. */
const REDIS = {
  commands: counter({
    name: "pegasus_redis_commands_total",
    labels: ["command"],
    doc: "Commands of Redis clients, by name",
  }),
  errors: counter({
    name: "pegasus_redis_errors_total",
    labels: ["error"],
    doc: "Answers to them that are errors, by their first word",
  }),
  seconds: histogram({
    name: "pegasus_redis_seconds",
    doc: "Time from the beginning of commands that came together to the answers of all of them",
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
