// Measurements that reveal degraded servers, and the exclusion of such servers. docs/internals/meta.md, "Degraded servers".

import {
  bool,
  bytes,
  choice,
  list,
  type Of,
  optional,
  str,
  struct,
  u16,
  u32,
  u53,
  withDefault,
} from "../codec/field.ts";
import { defineRpc } from "./rpc.ts";

/** The most peers that one server probes. */
export const PROBED_PEERS_MAX = 8;

/** An operation waits for an event loop about this many times, so that multiple of the lag is not the disk's or the link's. */
export const LAG_FACTOR = 3;

/** One replica server to another. Both directions carry more than one Ethernet frame, unlike a heartbeat. */
export const Probe = defineRpc({
  code: 240,
  name: "probe",
  access: "server",
  request: { padding: bytes },
  response: {
    incarnation: u53,
    padding: bytes,
    /** The longest recent lag of the responding shard's event loop. */
    lagMs: withDefault(u53, 0),
  },
});

/** Free space on a server's fullest disk. `full` refuses writes, and `scarce` is close to that. */
const diskSpaceLevel = choice("ample", "scarce", "full");
export type DiskSpaceLevel = Of<typeof diskSpaceLevel>;

/** What a replica server measured during one round. It is part of its heartbeats. */
export const healthReport = struct({
  /** Mean and longest delay of its timers. */
  lagMs: u32,
  worstLagMs: u32,
  /** Mean duration of a sync in its log directory; 0 if writes do not wait for syncs. */
  syncMs: u32,
  /** CPU time of the process per shard, in percent of one core. */
  cpuPercent: u32,
  /** Its setting `min-replica-count`. */
  minMembers: u16,
  links: list(
    struct({
      node: str,
      /** Mean round-trip time that neither distance nor the peer's shard explains. A failed probe counts as its timeout. */
      delayMs: u32,
      /** The longest of those times. */
      worstMs: u32,
      /** No probe succeeded. */
      isDown: bool,
    }),
    PROBED_PEERS_MAX,
  ),
  space: withDefault(diskSpaceLevel, "ample"),
  /** Names a data directory whose reads or syncs do not return, for people. */
  hungDisk: optional(str),
  /** Time since the first heartbeat of its process. */
  uptimeMs: optional(u53),
});
export type HealthReport = Of<typeof healthReport>;

/** What the meta leader asks a server to measure. */
export const probeOrder = struct({
  roundMs: u32,
  peers: list(str, PROBED_PEERS_MAX),
  /** One of its links was slow recently, so it should probe more often. */
  isAlert: bool,
});
export type ProbeOrder = Of<typeof probeOrder>;

/** The meta leader's assessment of a server that is suspected or excluded. */
export const degradation = struct({
  state: choice("suspected", "excluded"),
  cause: choice("disk", "cpu", "network", "operator", "unknown"),
  /** The measurements behind the state, for people. */
  evidence: str,
  /** What the leader has done and will do next, for people. */
  action: str,
});
export type Degradation = Of<typeof degradation>;

/** Excludes a server until it is readmitted, or readmits one that an operator or the leader excluded. */
export const ExcludeNode = defineRpc({
  code: 385,
  name: "exclude_node",
  access: "admin",
  request: { node: str, excluded: bool },
  response: {},
});
