// Settings that both kinds of servers read: the process, failure detection, the network. settings.ts joins
// all groups and explains names.

import { bool, bytes, choice, duration, int, orAuto, path, text } from "./field.ts";
import { BOTH, EVERY, group } from "./group.ts";
import { bytesOrAuto } from "./memory_settings.ts";

/** Data that no table needs any more (docs/reference/disk-space.md, "Retention"). */
export const RETENTION = group("Retention", BOTH, {
  retentionMs: duration({
    default: "1d",
    min: "1s",
    max: "3650d",
    notFor: "meta",
    doc: "Age limit for old log, and for the replicas of dropped tables after their recall period",
  }),
  retentionBytes: bytes({
    default: "16GiB",
    min: "0B",
    max: "1024TiB",
    doc: "Size limit per server for the same data. Dropped tables that can still be recalled " +
      "are subject to it only on a nearly full disk",
  }),
});

/** What every process has. */
export const PROCESS = group("Process", EVERY, {
  cluster: text({
    default: "onebox",
    pattern: /^[0-9A-Za-z._-]{1,64}$/,
    expected: "1 to 64 letters, digits, dots, dashes or underscores",
    clusterWide: true,
    notFor: "proxy",
    doc: "Cluster name; servers and clients of other clusters are rejected",
  }),
  logLevel: choice(["debug", "info", "warn", "error"], {
    default: "info",
    reload: true,
    doc: "Minimum severity of logged messages",
  }),
  logFormat: choice(["text", "json"], {
    default: "text",
    doc: "Format of log lines and of the startup line that reports the address on stdout",
  }),
  logFile: path({
    default: "",
    doc: "File to append the log to; if empty, the log goes to stderr",
  }),
  logFileBytesMax: bytes({
    default: "64MiB",
    min: "1KiB",
    max: "1TiB",
    doc: "Size at which the log file is rotated to FILE.1, FILE.2 and so on",
  }),
  logFilesMax: int({
    default: 10,
    min: 0,
    max: 1000,
    doc: "Number of rotated log files to keep; the oldest is deleted first",
  }),
  http: text({
    default: "127.0.0.1:0",
    pattern: /^(none|(\[[0-9a-fA-F:.]+\]|[^\s:,[\]]+):\d{1,5})$/,
    expected: "HOST:PORT or none",
    doc: "HTTP address for health checks, metrics and settings (docs/reference/http.md); port " +
      "0 picks a free port, which is logged and reported to the meta server",
  }),
  adminTokenFile: path({
    default: "",
    doc: "File that contains the token for changes and profiling over HTTP; if empty, those " +
      "endpoints are disabled",
  }),
  httpTrustRemote: bool({
    default: false,
    doc: "Unless authentication is required, let other machines use the dashboard and the admin " +
      "API without the admin token; for a container whose ports are published on loopback",
  }),
  thrift: bool({
    default: false,
    doc: "Also serve Apache Pegasus clients on the same port (docs/develop/pegasus-clients.md)",
  }),
  dialMap: path({
    default: "",
    doc: "JSON file that maps server addresses to the addresses to connect to instead, for " +
      "tests with proxies",
  }),
});

/** What backups need of every server (docs/operate/backup-restore.md). */
export const BACKUP = group("Backup", BOTH, {
  stores: path({
    default: "",
    doc: "TOML file that defines the backup repositories (docs/operate/backup-restore.md); it " +
      "must be the same on all servers. If empty, those of add_backup_store are used",
  }),
  root: path({
    default: "/mnt/pegasus-backup",
    doc: "The only directory, with its subdirectories, that add_backup_store may name; it " +
      "does not restrict the backup-stores file",
  }),
}, "backup");

/** How servers reach other clusters that have tables of this one (docs/internals/duplication.md). */
export const PEERS = group("Peer clusters", BOTH, {
  dir: path({
    default: "",
    doc: "Directory with credentials for peer clusters: NAME.password holds the password that " +
      "this cluster logs in with, and NAME.pem holds the peer's CA certificate. If empty, " +
      "no credentials are used",
  }),
}, "peer");

/** How long a server may take to stop. @param then What follows for this kind of server. */
export function stopTimeout(byDefault: string, then: string) {
  return duration({
    default: byDefault,
    min: "1s",
    max: "1h",
    reload: true,
    doc: "Timeout for a graceful shutdown, after which the server exits with code 1" + then +
      ". A supervisor's kill timeout must be longer",
  });
}

/** The contract between beacons, the lease and the verdict (docs/internals/meta.md, "Failure detector"). */
export const DETECTOR = group("Failure detection", BOTH, {
  beaconIntervalMs: duration({
    default: "1s",
    min: "10ms",
    max: "1m",
    clusterWide: true,
    doc: "Maximum interval between a replica server's heartbeats; it sends at least five per lease",
  }),
  leaseMs: orAuto(duration({
    default: "5s",
    min: "50ms",
    max: "5m",
    clusterWide: true,
    doc: "How long a replica server may serve after sending its last acknowledged heartbeat; " +
      "the meta server rejects servers whose lease is not shorter than its grace period. " +
      "auto is 2500ms, or 5s if grace is set, beacon-interval or lease-safety is raised, or " +
      "serve-without-meta is off",
  })),
  graceMs: orAuto(duration({
    default: "6s",
    min: "60ms",
    max: "6m",
    clusterWide: true,
    doc: "Time without a heartbeat after which the meta server declares a server dead; must be " +
      "longer than the lease. auto is 3s, or 6s while any server may hold a lease above 2500ms",
  })),
});

/** Limits and timers of connections; the fields of RpcSettings. */
export const RPC = group("Network", EVERY, {
  frameBytesMax: bytes({
    default: "64MiB",
    min: "64KiB",
    max: "256MiB",
    clusterWide: true,
    doc: "Maximum size of a message, sent or received",
  }),
  inflightMax: int({
    default: 10_000,
    min: 1,
    max: 1_000_000,
    doc: "Maximum number of outstanding requests per connection; further requests get BUSY",
  }),
  inflightBytesMax: bytesOrAuto({
    min: "16MiB",
    max: "64GiB",
    doc: "Maximum total size of the requests in progress on all connections; further requests " +
      "get BUSY. auto is a share of memory-limit",
  }),
  sendBufferBytesMax: bytes({
    default: "16MiB",
    min: "64KiB",
    max: "1GiB",
    doc: "Amount of unsent data on a connection above which reading from it is paused",
  }),
  connectTimeoutMs: duration({
    default: "2s",
    min: "10ms",
    max: "1m",
    doc: "Timeout for establishing a connection",
  }),
  frameTimeoutMs: duration({
    default: "10s",
    min: "10ms",
    max: "10m",
    doc: "Timeout for receiving the rest of a partly received message, or its next 1 MiB",
  }),
  keepAliveMs: duration({
    default: "10s",
    min: "100ms",
    max: "10m",
    doc: "Idle time after which a connection is probed; it is closed after twice this time " +
      "without traffic",
  }),
  answerProbeMs: duration({
    default: "1s",
    min: "50ms",
    max: "10m",
    doc: "Time scale for detecting an unresponsive connection while a response is outstanding: " +
      "it is probed after a quarter of this time, replaced by a responsive connection after " +
      "half of it, and closed after three times this time",
  }),
  reconnectMinMs: duration({
    default: "20ms",
    min: "1ms",
    max: "1m",
    doc: "Initial reconnect delay; it doubles with each attempt",
  }),
  reconnectMaxMs: duration({
    default: "300ms",
    min: "1ms",
    max: "10m",
    doc: "Maximum reconnect delay",
  }),
  connectionsMax: int({
    default: 10_000,
    min: 1,
    max: 1_000_000,
    doc:
      "Maximum number of incoming connections; meta and replica servers accept a tenth more, in which servers and administrators displace clients",
  }),
}, "rpc");
