// Settings of replica servers. settings.ts joins all groups and explains names; the group of replication
// has exactly the fields of ReplicaSettings and is handed to the core as it is.

import { stopTimeout } from "./common_settings.ts";
import {
  bool,
  bytes,
  choice,
  directories,
  duration,
  hostPort,
  hostPorts,
  int,
  labels,
  orAuto,
  path,
} from "./field.ts";
import { group } from "./group.ts";
import { bytesOrAuto } from "./memory_settings.ts";

/** Addresses and directories. */
export const REPLICA_SERVER = group("Replica server", ["replica"], {
  listen: hostPort({
    default: "127.0.0.1:34801",
    doc: "Address to listen on; port 0 picks a free port",
  }),
  advertise: hostPort({
    default: "",
    optional: true,
    doc: "Address that other servers and clients use for this server, and its name in the " +
      "cluster; keep it the same across restarts. Defaults to listen, and port 0 means the " +
      "listening port",
  }),
  labels: labels({
    names: ["zone", "rack", "host"],
    doc: "Location of this server, used to spread a partition's replicas across failure " +
      "domains; host defaults to the host in the server's address",
  }),
  meta: hostPorts({
    default: ["127.0.0.1:34601"],
    doc: "Addresses of all meta servers",
  }),
  dataDir: directories({
    default: "data/replica",
    doc: "Directory for table data and private logs; separate several with commas, one per disk",
  }),
  dataDirReserveBytes: bytes({
    default: "512MiB",
    min: "0B",
    max: "64TiB",
    doc: "Free space below which a data directory gets no new replicas; capped at 10% of the " +
      "disk size",
  }),
  writeStopFreeBytes: bytes({
    default: "256MiB",
    min: "0B",
    max: "64TiB",
    doc: "Free space on a data or log disk below which writes are rejected; capped at 5% of " +
      "the disk size, or a third if a replica is that large. Reads and deletes are still served",
  }),
  logDir: path({
    default: "",
    doc: "Directory for the shared logs, preferably on a dedicated disk; if empty, they are in " +
      "the first data-dir",
  }),
  shards: int({
    default: 0,
    min: 0,
    max: 64,
    doc: "Number of threads that serve partitions, each with its own port, log and databases; " +
      "it may change between restarts. 0 means one per 4 cores, at most 8",
  }),
  shardPort: int({
    default: 0,
    min: 0,
    max: 65_535,
    doc: "Port of the second shard; further shards use the following ports, and the first uses " +
      "the listen port. 0 picks free ports",
  }),
  stopTimeoutMs: stopTimeout("1m", "; the next start then replays the logs"),
});

/** The worker half of failure detection and config sync. */
export const CONTACT = group("Meta server connection", ["replica"], {
  beaconTimeoutMs: duration({
    default: "700ms",
    min: "10ms",
    max: "1m",
    doc: "Timeout for a heartbeat, after which the next meta server is tried",
  }),
  leaseSafetyMs: duration({
    default: "250ms",
    min: "1ms",
    max: "1m",
    doc: "Safety margin at the end of the lease that is never used, to allow for clock drift",
  }),
  serveWithoutMeta: bool({
    default: true,
    doc: "Keep serving while no meta server leads, provided that most replica servers confirm " +
      "the outage. If false, the server stops serving when its lease expires",
  }),
  configSyncIntervalMs: duration({
    default: "10s",
    min: "50ms",
    max: "10m",
    doc: "Interval between configuration syncs, which compare the stored replicas with the " +
      "meta server's view",
  }),
  absentCloseMs: duration({
    default: "10m",
    min: "1s",
    max: "7d",
    doc: "Time after which an inactive replica that the meta server does not list is closed; " +
      "its data is kept",
  }),
  handOverMs: duration({
    default: "5s",
    min: "0",
    max: "10s",
    doc: "Time that a stopping server waits for other servers to take over its primaries; 0 " +
      "disables the handover",
  }),
});

/** Limits and intervals of the replication core. */
export const REPLICATION = group("Replication", ["replica"], {
  inflightMutationsMax: int({
    default: 64,
    min: 1,
    max: 10_000,
    doc: "Maximum number of uncommitted mutations per partition",
  }),
  inflightBytesMax: bytes({
    default: "2MiB",
    min: "1KiB",
    max: "1GiB",
    doc: "Maximum size of the in-flight mutations per partition; above it, writes wait",
  }),
  mutationBytesMax: bytes({
    default: "1MiB",
    min: "1KiB",
    max: "8MiB",
    doc: "Size at which a batch of writes is sent as one mutation",
  }),
  queuedWritesMax: int({
    default: 10_000,
    min: 1,
    max: 1_000_000,
    reload: true,
    doc: "Maximum number of queued writes per partition; further writes get BUSY",
  }),
  cacheMutationsMax: int({
    default: 2000,
    min: 1,
    max: 1_000_000,
    reload: true,
    doc: "Maximum number of committed mutations cached in memory for learners",
  }),
  cacheBytesMax: bytes({
    default: "4MiB",
    min: "64KiB",
    max: "1GiB",
    reload: true,
    doc: "Maximum size of the committed mutations cached in memory for learners, per " +
      "partition; at most a quarter is used unless a learner lags",
  }),
  prepareTimeoutMs: duration({
    default: "3s",
    min: "20ms",
    max: "1m",
    reload: true,
    doc: "Time after which a secondary that has not acknowledged a mutation is removed",
  }),
  learnerPrepareTimeoutMs: duration({
    default: "5s",
    min: "20ms",
    max: "10m",
    reload: true,
    doc: "Time after which a learner that has not acknowledged a mutation is removed",
  }),
  excludedLagMaxMs: duration({
    default: "2s",
    min: "0s",
    max: "1m",
    doc: "Time in which an excluded server should be able to catch up; writes are throttled " +
      "if it falls further behind. 0 never throttles them",
  }),
  prepareResendMs: duration({
    default: "500ms",
    min: "5ms",
    max: "1m",
    reload: true,
    doc: "Time without a response after which the primary asks a member which mutations it is " +
      "missing",
  }),
  groupCheckIntervalMs: duration({
    default: "10s",
    min: "20ms",
    max: "10m",
    reload: true,
    doc: "Interval at which a primary sends the configuration to its replica group",
  }),
  idleCommitMs: duration({
    default: "1s",
    min: "10ms",
    max: "1m",
    doc: "Time without writes after which secondaries are notified of the last commit",
  }),
  reconfigureResendMs: duration({
    default: "1s",
    min: "10ms",
    max: "1m",
    doc: "Retry interval for a reconfiguration request that the meta server has not responded to",
  }),
  learnRetryMs: duration({
    default: "1s",
    min: "10ms",
    max: "1m",
    doc: "Retry interval for a learner",
  }),
  copyBytesPerSecond: bytes({
    default: "64MiB",
    min: "0B",
    max: "64GiB",
    reload: true,
    doc: "Rate limit for the replica copies that a server sends, and separately for those that " +
      "it receives; 0B means unlimited",
  }),
  checkpointIntervalMs: duration({
    default: "1m",
    min: "100ms",
    max: "1d",
    reload: true,
    doc: "Maximum interval between checkpoints, which make applied writes durable in the " +
      "storage engine",
  }),
  checkpointDecrees: int({
    default: 100_000,
    min: 1,
    reload: true,
    doc: "Number of mutations that triggers an early checkpoint",
  }),
  splitPauseMs: duration({
    default: "500ms",
    min: "10ms",
    max: "1m",
    reload: true,
    doc: "Maximum time for which a partition pauses writes during a split",
  }),
  minReplicaCount: int({
    default: 0,
    min: 0,
    max: 5,
    clusterWide: true,
    doc: "Minimum number of live members needed to accept a write; 0 means a majority of the " +
      "table's replica count",
  }),
  sessionsMax: int({
    default: 10_000,
    min: 1,
    max: 1_000_000,
    clusterWide: true,
    doc: "Maximum number of client sessions that each partition keeps for exactly-once writes",
  }),
  sessionResultsMax: int({
    default: 32_768,
    min: 1,
    max: 1_000_000,
    clusterWide: true,
    doc: "Maximum number of write results that each partition keeps for exactly-once writes",
  }),
});

/** The two write-ahead logs (docs/internals/log-format.md). */
export const LOGS = group("Write-ahead logs", ["replica"], {
  fsync: choice(["group", "none"], {
    default: "group",
    doc: "Log sync mode; group acknowledges a write only once it would survive a power loss, " +
      "and none skips the sync and is only for benchmark comparisons",
  }),
  sharedLogSegmentBytes: bytes({
    default: "64MiB",
    min: "64KiB",
    max: "1GiB",
    doc: "Size of a shared log segment",
  }),
  privateLogSegmentBytes: bytes({
    default: "32MiB",
    min: "64KiB",
    max: "1GiB",
    doc: "Size of a private log segment",
  }),
  replayLogBytesMax: bytesOrAuto({
    min: "1MiB",
    max: "1TiB",
    doc: "Maximum amount of log to replay at a restart, over all replicas; above it, the " +
      "replicas that have logged the most take a checkpoint. auto depends on memory-limit " +
      "and is at most 1 GiB per shard",
  }),
  privateLogSyncIntervalMs: duration({
    default: "1s",
    min: "10ms",
    max: "1m",
    doc: "Interval between private log syncs; a log is synced only if that frees a shared log " +
      "segment or 64 KiB are pending",
  }),
  privateLogReserveBytes: bytes({
    default: "64MiB",
    min: "0B",
    max: "64GiB",
    doc: "Maximum amount of private log that one replica retains for learners, beyond what " +
      "recovery needs; retention-bytes limits the sum",
  }),
  privateLogReserveAgeMs: duration({
    default: "5m",
    min: "1s",
    max: "3650d",
    doc: "Age beyond which a replica retains no more of that log than the size of its data",
  }),
});

/** LevelDB, one per replica (docs/internals/storage.md). */
export const ENGINE = group("Storage engine", ["replica"], {
  writeBufferBytes: bytesOrAuto({
    min: "64KiB",
    max: "1GiB",
    doc: "Memtable size per replica; auto is 4 to 64 MiB, depending on memory-limit. The " +
      "largest memtables are flushed early when their sum exceeds the memory budget",
  }),
  cacheBytes: bytesOrAuto({
    min: "64KiB",
    max: "64GiB",
    doc: "Block cache that each open replica adds to the server's shared cache; auto uses a " +
      "share of memory-limit instead",
  }),
  tableBytes: bytes({
    default: "4MiB",
    min: "1MiB",
    max: "1GiB",
    doc: "Size of an SST file; existing files keep their size until they are compacted",
  }),
  openFilesMax: int({
    default: 1024,
    min: 16,
    max: 100_000,
    doc: "Open SST files that each open replica adds to the server's budget, which is at most a " +
      "quarter of the process's limit; other files are reopened when they are read",
  }),
  databasesKeptOpen: orAuto(int({
    default: 128,
    min: 0,
    max: 100_000,
    doc: "While a shard has more LevelDB databases open than this, it closes those that have not " +
      "been used for 30 s; they reopen on demand. auto closes them only if file descriptors " +
      "or memory are short",
  })),
  compression: bool({ default: true, doc: "Compress blocks with Snappy" }),
}, "engine");

/** Replica directories that were moved aside. */
export const ASIDE = group("Removed and quarantined replicas", ["replica"], {
  garbageKeepMs: orAuto(duration({
    default: "1d",
    min: "0",
    max: "3650d",
    reload: true,
    doc: "Retention time for the directory of a replica that is no longer needed; auto is the " +
      "value of retention",
  })),
  damagedKeepMs: duration({
    default: "7d",
    min: "0",
    max: "3650d",
    reload: true,
    doc: "Retention time for the directory of a corrupt replica",
  }),
});

/** The search for damaged data. */
export const SCRUB = group("Scrubbing", ["replica"], {
  bytesPerSecond: bytes({
    default: "8MiB",
    min: "0B",
    max: "64GiB",
    doc: "Rate at which the scrubber reads SST files to detect corruption, per server; 0B " +
      "disables scrubbing",
  }),
  intervalMs: duration({
    default: "1d",
    min: "100ms",
    max: "365d",
    doc: "Interval between the starts of two scrub passes",
  }),
}, "scrub");

/** What backups may use of a replica server (docs/operate/backup-restore.md). */
export const BACKUP_SOURCE = group("Backup uploads", ["replica"], {
  backupBytesPerSecond: bytes({
    default: "64MiB",
    min: "64KiB",
    max: "64GiB",
    doc: "Rate limit for uploading backups, and for downloading backups and bulk loads, per server",
  }),
  backupLogBytesMax: orAuto(bytes({
    default: "1GiB",
    min: "1MiB",
    max: "1TiB",
    doc: "Maximum private log that each replica retains for backups and the log archive; above " +
      "it, they start over. auto is 1GiB, or for a backup the size of the replica if that is more",
  })),
  archiveIntervalMs: duration({
    default: "10s",
    min: "100ms",
    max: "1h",
    doc: "Interval at which the writes to tables with the backup.archive setting are uploaded " +
      "to their repository",
  }),
});

/** Tables that live in other clusters, too (docs/internals/duplication.md). */
export const DUPLICATION = group("Duplication", ["replica"], {
  dupLogBytesMax: bytes({
    default: "4GiB",
    min: "1MiB",
    max: "1TiB",
    doc: "Maximum private log that each replica retains for a peer cluster that has not " +
      "received it; above it, the clusters resynchronize by comparing rows",
  }),
  dupBytesPerSecond: bytes({
    default: "0B",
    min: "0B",
    max: "64GiB",
    doc: "Rate limit for data sent to peer clusters, after compression, per server; 0 means " +
      "unlimited",
  }),
});

/** Deletion of expired rows. */
export const EXPIRY = group("Expired rows", ["replica"], {
  sweepRowsPerSecond: int({
    default: 1000,
    min: 0,
    max: 1_000_000,
    doc: "Rate at which the background sweep checks rows for expiry, over all primaries of the " +
      "server; a row of several KiB counts as several rows. 0 disables the sweep",
  }),
});

/** What a split leaves behind. */
export const SPLITS = group("Splits", ["replica"], {
  splitRemoveRowsPerSecond: orAuto(int({
    default: 20_000,
    min: 0,
    max: 10_000_000,
    doc: "Rate at which rows are scanned after a split to delete those of the other half, per " +
      "server; a row of several KiB counts as several rows. auto scans 32 MiB per second, " +
      "and 0 disables the cleanup",
  })),
});

/** Rules of tables for their rows. */
export const ROW_RULES = group("Compaction rules", ["replica"], {
  ruleRowsPerSecond: int({
    default: 10_000,
    min: 0,
    max: 10_000_000,
    doc: "Rate at which rows are scanned for compaction rules, over all primaries of the " +
      "server; a row of several KiB counts as several rows. 0 disables the rules",
  }),
});

/** What requests waited for (docs/operate/tracing.md). */
export const TRACES = group("Request tracing", ["replica"], {
  slowRequestMs: duration({
    default: "100ms",
    min: "0",
    max: "1h",
    reload: true,
    doc: "Latency from which a request is traced as slow (see slow_requests in the shell), " +
      "unless its table sets replica.slow_query_threshold; 0 disables this threshold",
  }),
  traceOneIn: int({
    default: 0,
    min: 0,
    max: 1_000_000_000,
    reload: true,
    doc: "Also trace one in N requests that are not slow; 0 disables sampling",
  }),
});

/** Resolves `backup-log-bytes-max`. A backup keeps each replica's log until all are uploaded, which takes hours on a full server. */
export function backupLogBytes(setting: number | "auto", replicaBytes: number = 0): number {
  return setting === "auto" ? Math.max(2 ** 30, replicaBytes) : setting;
}
