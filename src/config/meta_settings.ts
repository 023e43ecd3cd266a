// Settings of meta servers. settings.ts joins all groups and explains names.

import { stopTimeout } from "./common_settings.ts";
import { bool, choice, duration, hostPort, int, orAuto, path, text } from "./field.ts";
import { group } from "./group.ts";

/** Where the state of meta is: a setting of meta servers and of the onebox. */
export const COORDINATOR = text({
  default: "embedded",
  pattern: /^(embedded|zookeeper:\/\/[^/\s]+:\d+(\/[^/\s]+)+)$/,
  expected: '"embedded" or zookeeper://HOST:PORT,HOST:PORT/ROOT',
  doc: "Metadata store: embedded in data-dir, or ZooKeeper, which is required for more than " +
    "one meta server",
});

/** Addresses and directories. */
export const META_SERVER = group("Meta server", ["meta"], {
  listen: hostPort({
    default: "127.0.0.1:34601",
    doc: "Address to listen on; port 0 picks a free port, which is reported in the first line " +
      "on stdout",
  }),
  advertise: hostPort({
    default: "",
    optional: true,
    doc: "Address that other servers and clients use for this server, and its name; defaults " +
      "to listen, and port 0 means the listening port",
  }),
  dataDir: path({
    default: "data/meta",
    doc: "Directory for this server's state; it cannot be shared between processes",
  }),
  coordinator: COORDINATOR,
  zookeeperSessionMs: duration({
    default: "4s",
    min: "1s",
    max: "5m",
    doc: "ZooKeeper session timeout, within which an unreachable meta leader is replaced. " +
      "Meanwhile the replica servers serve " +
      "without a leader, which a second failure would interrupt",
  }),
  zookeeperAuthFile: path({
    default: "",
    doc: "File with USER:PASSWORD for ZooKeeper's digest authentication; only that user can " +
      "access the nodes that the meta server creates",
  }),
  zookeeperTlsCa: path({
    default: "",
    doc: "PEM file with the CA of the ZooKeeper servers; setting it enables TLS",
  }),
  zookeeperTlsCert: path({
    default: "",
    doc: "PEM file with the client certificate for ZooKeeper",
  }),
  zookeeperTlsKey: path({
    default: "",
    doc: "PEM file with the private key of the ZooKeeper client certificate",
  }),
  stopTimeoutMs: stopTimeout("15s", ""),
});

/** How meta makes backups (docs/operate/backup-restore.md). */
export const BACKUP_RUNS = group("Backup runs", ["meta"], {
  parallel: int({
    default: 2,
    min: 1,
    max: 64,
    doc: "Number of partitions that each replica server backs up concurrently",
  }),
  stallMs: duration({
    default: "2m",
    min: "1s",
    max: "1h",
    doc: "Time without progress after which a partition's backup is reassigned to another server",
  }),
  runMaxMs: orAuto(duration({
    default: "1d",
    min: "1m",
    max: "30d",
    doc:
      "Timeout for a whole backup; auto fails a backup only after a day without progress, or an hour without a consistent snapshot",
  })),
}, "backup");

/** Moments of archived tables (docs/internals/backup-format.md, "Restore points"). */
export const RESTORE_POINTS = group("Restore points", ["meta"], {
  restorePointIntervalMs: duration({
    default: "1m",
    min: "0",
    max: "1d",
    reload: true,
    doc: "Interval between automatic restore points while archived tables receive writes; with " +
      "0, only the restore_point command creates them",
  }),
});

/** What meta does to keep partitions healthy (docs/internals/meta.md). */
export const PLACEMENT = group("Placement", ["meta"], {
  failureCheckMs: duration({
    default: "250ms",
    min: "10ms",
    max: "1m",
    doc: "Interval between checks for dead servers",
  }),
  fastFailover: bool({
    default: true,
    doc: "Fail over immediately when the process of a replica server or the meta leader has " +
      "provably exited (docs/internals/meta.md); if off, failover waits for the timeout",
  }),
  cureIntervalMs: duration({
    default: "1s",
    min: "10ms",
    max: "10m",
    reload: true,
    doc: "Interval between checks for partitions that need repair",
  }),
  replicaAssignDelayMs: orAuto(duration({
    default: "30s",
    min: "0",
    max: "10d",
    reload: true,
    doc: "Time to wait for a lost secondary to return before it is replaced on another server; " +
      "auto is 30s, or 7m if the server is down, the replica has at least 64 MiB, and its partition " +
      "has two other members and accepts writes",
  })),
  proposalGiveUpMs: duration({
    default: "10s",
    min: "100ms",
    max: "1d",
    reload: true,
    doc: "Time after which a reconfiguration proposal that has had no effect is abandoned in " +
      "favor of another server",
  }),
  addSecondaryMax: int({
    default: 20,
    min: 0,
    max: 10_000,
    reload: true,
    doc: "Maximum number of replicas that one server receives concurrently, and separately that " +
      "it catches up from the log; 0 pauses " +
      "re-replication, except for partitions that are unwritable or have only one replica left",
  }),
  alivePercentMin: int({
    default: 50,
    min: 0,
    max: 100,
    reload: true,
    doc: "Minimum percentage of known servers that must be alive; below it, the cluster freezes",
  }),
  partitionCountMax: int({
    default: 1024,
    min: 1,
    max: 65_535,
    reload: true,
    doc: "Maximum partition count of a new table",
  }),
  dropReserveMs: duration({
    default: "7d",
    min: "0",
    max: "3650d",
    reload: true,
    doc: "Retention time for the data of a dropped table, unless the drop command specifies one",
  }),
  clockStepDelayMs: duration({
    default: "1h",
    min: "0",
    max: "30d",
    reload: true,
    doc: "Delay before expired rows, dropped tables and old backups are deleted, after the " +
      "clocks of most servers have stepped forward by more than a minute",
  }),
  storeBatch: int({
    default: 100,
    min: 1,
    max: 1000,
    doc: "Number of partitions written to the metadata store per batch when a table is created",
  }),
  unstableRestarts: int({
    default: 5,
    min: 0,
    max: 1000,
    reload: true,
    doc: "Number of consecutive restarts after which a server is considered unstable and gets " +
      "no new replicas; 0 disables the check",
  }),
  unstableWindowMs: duration({
    default: "10m",
    min: "1s",
    max: "1d",
    reload: true,
    doc: "Maximum time between restarts that count as consecutive; a server that has run this " +
      "long is stable again",
  }),
  degradedServers: choice(["exclude", "replace", "report", "off"], {
    default: "exclude",
    reload: true,
    doc:
      "Response to a server that is much slower than its peers: exclude it, exclude it without " +
      "lowering any replica count (replace), only report it, or do not probe " +
      "(docs/operate/degraded-servers.md)",
  }),
  degradedLatencyMs: duration({
    default: "20ms",
    min: "1ms",
    max: "1m",
    reload: true,
    doc: "Disk, event loop or network delay below which a server is never considered degraded",
  }),
  degradedWindowMs: duration({
    default: "10s",
    min: "1s",
    max: "1h",
    reload: true,
    doc: "Period over which servers are compared; one that is slow for 70 % of it is degraded",
  }),
  degradedRecoveryMs: duration({
    default: "30s",
    min: "1s",
    max: "1d",
    reload: true,
    doc: "How long an excluded server must be healthy before it is readmitted; doubles with " +
      "each relapse",
  }),
  garbageDelayMs: duration({
    default: "10m",
    min: "0",
    max: "365d",
    reload: true,
    doc: "How long a partition must be fully replicated before its leftover replicas on other " +
      "servers are garbage-collected",
  }),
  allowList: text({
    default: "",
    pattern: /^([^\s,]+:\d+(,[^\s,]+:\d+)*)?$/,
    expected: "HOST:PORT,HOST:PORT or nothing",
    reload: true,
    doc: "Replica servers that may join; if empty, all may. A server that has already joined " +
      "stays until the meta server restarts",
  }),
  functionLevel: choice(["stopped", "blind", "freezed", "steady", "lively"], {
    default: "steady",
    doc: "Initial function level of a meta leader, which limits what it changes automatically " +
      "(docs/operate/scaling.md)",
  }),
});

/** How the leader watches load and availability (docs/reference/monitoring.md, "Load statistics"). */
export const COLLECTOR = group("Load and availability", ["meta"], {
  loadIntervalMs: duration({
    default: "10s",
    min: "100ms",
    max: "10m",
    reload: true,
    doc: "Interval at which the meta leader collects load statistics from replica servers",
  }),
  hotspotScore: int({
    default: 3,
    min: 1,
    max: 1000,
    reload: true,
    doc: "Number of standard deviations by which a partition's request rate must exceed that " +
      "of the table's other partitions to be hot",
  }),
  hotspotRateMin: int({
    default: 100,
    min: 1,
    max: 1_000_000_000,
    reload: true,
    doc: "Minimum number of requests per second for a partition to be hot",
  }),
  hotspotLooks: int({
    default: 3,
    min: 1,
    max: 1000,
    reload: true,
    doc: "Number of consecutive load samples in which a partition must stand out to be hot",
  }),
  hotkeyAuto: bool({
    default: false,
    reload: true,
    doc: "Start hot key detection automatically when a partition becomes hot",
  }),
  probeTable: text({
    default: "__stat",
    pattern: /^[0-9A-Za-z._:-]{1,128}$/,
    expected: "a table name",
    reload: true,
    doc: "Table that availability probes write and read; no probes run unless it exists",
  }),
  probeIntervalMs: duration({
    default: "3s",
    min: "100ms",
    max: "10m",
    reload: true,
    doc: "Interval between probes of each partition of the probe table",
  }),
  probeTimeoutMs: duration({
    default: "1s",
    min: "10ms",
    max: "1m",
    reload: true,
    doc: "Timeout for an availability probe",
  }),
});
