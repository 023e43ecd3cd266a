// What operators and the meta leader ask replica servers about their load. Codes 150-159. Every shard answers
// for its own partitions, at its own port. Pages: docs/reference/monitoring.md, "Load statistics".

import {
  bool,
  bytes,
  choice,
  f64,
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
import { replicaStatus } from "../types.ts";

/** Sums for one replica stored here, since it came or the process started, and what it is now. */
export const partitionLoad = struct({
  partition: u53,
  status: replicaStatus,
  ballot: u53,
  committed: u53,
  applied: u53,
  durable: u53,
  lastPrepared: u53,
  /** Approximate bytes of the engine. */
  bytes: u53,
  /** Requests by operation, in the order of `operations`. */
  requests: list(u53, 64),
  /** Bytes of requests of writes, and of answers to reads. */
  writeBytes: u53,
  readBytes: u53,
  /** Units of 4 KiB, each request at least one. */
  writeUnits: u53,
  readUnits: u53,
  /** Requests answered with an error. */
  errors: u53,
});
export type PartitionLoad = Of<typeof partitionLoad>;

/** The operations that each request counter of Apache Pegasus counts. */
export const COUNTED_OPERATIONS = {
  get: ["get"],
  multi_get: ["multi_get"],
  batch_get: ["batch_get"],
  scan: ["get_scanner", "scan"],
  put: ["put", "expire"],
  multi_put: ["multi_put", "batch_put"],
  remove: ["remove"],
  multi_remove: ["multi_remove"],
  incr: ["incr"],
  check_and_set: ["check_and_set"],
  check_and_mutate: ["check_and_mutate"],
} as const;

/** A replica's requests of some operations. @param all The `operations` of its load report. */
export function requestCount(
  { requests }: PartitionLoad,
  all: readonly string[],
  operations: readonly string[],
): number {
  return operations.reduce((sum, name) => sum + (requests[all.indexOf(name)] ?? 0), 0);
}

/** How long requests of one operation on one table took: how many up to each bound. */
export const tableLatency = struct({
  tableId: u32,
  operation: str,
  counts: list(u53, 64),
});

/** The work of a shard since it started. Latencies are counts for the `bounds` of its load report. */
const shardWork = struct({
  reads: list(u53, 64),
  writes: list(u53, 64),
  /** Syncs of the shared log. */
  syncs: list(u53, 64),
  /** The fields of `EngineActivity`, summed over its replicas. */
  backlogBytes: u53,
  inputBytes: u53,
  tableBytes: u53,
  cacheHits: u53,
  cacheMisses: u53,
  stalledMs: u53,
});
export type ShardWork = Of<typeof shardWork>;

/** The open connections of a Redis gateway, and its commands and error replies so far. */
export const gatewayLoad = struct({ address: str, connections: u32, commands: u53, errors: u53 });
export type GatewayLoad = Of<typeof gatewayLoad>;

export const ReplicaLoad = defineRpc({
  code: 150,
  name: "replica_load",
  access: "user",
  audited: false, // Meta asks every second.
  request: {},
  response: {
    /** Sender's monotonic clock, ms: rates are differences of two answers of one incarnation. */
    at: u53,
    incarnation: u53,
    shard: u16,
    /** Names of the operations counted. */
    operations: list(str, 64),
    partitions: list(partitionLoad, 65_536),
    /** Upper bounds in seconds; counts have one more, above all of them. */
    bounds: list(f64, 64),
    latencies: list(tableLatency, 100_000),
    /** Of the process, and of the heap of this shard. */
    residentBytes: u53,
    heapBytes: u53,
    /** Processor time of the process, ms. */
    cpuMs: u53,
    /** Of the shared log; a failed one is lost until a restart. */
    logBytes: withDefault(u53, 0),
    logFailed: withDefault(bool, false),
    /** A disk of this shard has no room: writes are refused. */
    diskFull: withDefault(bool, false),
    work: optional(shardWork),
    /** Present if the shard serves Redis clients. */
    gateway: optional(gatewayLoad),
  },
  direct: { response: "generated" },
});

/** Finds the hash key that a partition is asked for most, in two steps (docs/operate/monitoring.md, "Hot keys"). */
export const DetectHotkey = defineRpc({
  code: 151,
  name: "detect_hotkey",
  access: "admin",
  changes: ({ action }) => action !== "query",
  request: {
    partition: u53,
    kind: choice("read", "write"),
    action: choice("start", "stop", "query"),
  },
  response: {
    /** `failed`: there was none, or too few requests, until the time was over. */
    state: choice("stopped", "coarse", "fine", "finished", "failed"),
    /** Rows counted in the present step. */
    captured: u53,
    /** The key, once it is found. */
    hashKey: optional(bytes),
    /** Its share of the partition's rows while it was watched, 0 to 1. */
    share: f64,
  },
});

/** A stretch of a request's time (src/observe/trace/stage.ts). */
const requestStage = struct({ name: str, from: f64, ms: f64, cause: str });

/** A request that was kept, with what it waited for. */
export const requestTrace = struct({
  /** When it came in, Unix ms. */
  at: u53,
  /** Name of the RPC; "pause": none, the server stood still. */
  operation: str,
  partition: u53,
  /** From the socket read that brought it to its answer. */
  ms: f64,
  /** One of `Err`, 0 = done. */
  error: u16,
  /** How many were read; 0 = it was no read. */
  rows: u53,
  /** Of the row, or of the first of several; absent: it names none, or the caller may not read the table. */
  hashKey: optional(bytes),
  sortKey: optional(bytes),
  /** Address and name of who sent it; "" for those who may not read the table. */
  client: str,
  user: str,
  /** Name of the trace that it belongs to, as hexadecimal digits; "" = none. */
  trace: str,
  /** False: it was kept as one of many. */
  isSlow: bool,
  stages: list(requestStage, 64),
});
export type RequestTrace = Of<typeof requestTrace>;

/** The latest requests that took long, and others that were kept (docs/operate/tracing.md). */
export const SlowRequests = defineRpc({
  code: 152,
  name: "slow_requests",
  access: "user",
  also: "Shows keys only for tables that the caller may read",
  audited: false,
  request: {
    /** At most so many, the newest. */
    countMax: u32,
    /** Only of this table; 0 = of all. */
    tableId: u32,
    /** Only those that took so long, ms. */
    msMin: f64,
    /** Also those that are not slow. */
    all: bool,
    /** Only of this trace; "" = of any. */
    trace: str,
  },
  response: {
    /** Newest first. */
    requests: list(requestTrace, 10_000),
    /** Slow ones that were counted and not kept, because there were too many in a second. */
    missed: u53,
  },
});
