// Encoding and decoding of the messages of a set and a get: directly (src/schema/codec/pack.ts) and the general way.
// Run: deno bench --allow-read --allow-env --allow-ffi tests/bench/codec_bench.ts

import { RowBlock } from "../../src/schema/codec/row_block.ts";
import { Get, Gets, MultiPut, Put, Scan } from "../../src/schema/messages/client_rpc.ts";
import { ReplicaLoad } from "../../src/schema/messages/load_rpc.ts";
import { ConfigSync } from "../../src/schema/messages/meta_rpc.ts";
import { decode, encodeShared } from "../../src/schema/codec/codec.ts";
import type { Field } from "../../src/schema/codec/field.ts";
import { LearnFetch, Prepare, PrepareAck } from "../../src/schema/messages/replica_rpc.ts";

const writeHead = {
  partition: 65539,
  session: 4711,
  sequence: 123456,
  answeredBelow: 123450,
  follows: 0,
  revision: 0,
};
const peerHead = { partition: 65539, from: "127.0.0.1:34801", incarnation: 17, ballot: 3 };
const key = new Uint8Array(24).fill(1);
const value = new Uint8Array(100).fill(7);

function general<T>({ write, read }: Field<T>): Field<T> {
  return { write, read };
}

function both<T>(name: string, field: Field<T>, message: T): void {
  for (const [way, codec] of [["direct", field], ["general", general(field)]] as const) {
    const bytes = new Uint8Array(encodeShared(codec, message));
    const options = { group: name, baseline: way === "general" };
    Deno.bench(`${name}: encode ${way}`, options, () => void encodeShared(codec, message));
    Deno.bench(`${name}: decode ${way}`, options, () => void decode(codec, bytes, name));
  }
}

both("put request", Put.request, { ...writeHead, key, value, expireTs: 0 });
both("put response", Put.response, { decree: 123456, result: undefined });
both("get request", Get.request, { partition: 65539, stale: false, key, stalenessMaxMs: 0 });
both("get response", Get.response, { value });
both("prepare", Prepare.request, {
  ...peerHead,
  role: "secondary",
  signature: 0,
  reconcileEnd: 100,
  mutation: new Uint8Array(400),
  committed: 123456,
});
both("prepare ack", PrepareAck.request, {
  ...peerHead,
  signature: 0,
  decree: 123456,
  error: 0,
  lastPrepared: 123456,
  committed: 123455,
  loggedUs: 900,
  diskUs: 700,
});
const rows = Array.from({ length: 100 }, () => ({ sortKey: key, value }));
both("multi_put of 100 rows", MultiPut.request, { ...writeHead, hashKey: key, rows, expireTs: 0 });
const block = RowBlock.of(rows.map(() => ({ key, value, expireTs: undefined })));
// A block that was not read yet can be written only once.
block.bytes();
both("scan response of 100 rows", Scan.response, { context: 4711, rows: block, count: 100 });
both("gets request", Gets.request, { gets: value });
both("learn_fetch response", LearnFetch.response, {
  ...{ rows: Array(256).fill(value), mutations: [], image: 1, decree: 123456 },
  ...{ done: false, checksum: 4711, timestampUs: 0 },
});

// What a server tells meta of 300 replicas, and what it hears in a cluster of a thousand servers.
const servers = Array.from({ length: 1000 }, (_, i) => `10.0.${i >> 8}.${i & 255}:34801`);
const replicas = servers.slice(0, 300).map((_, i) => ({
  partition: 65536 + i,
  status: "secondary" as const,
  ballot: 3,
  committed: 1234567,
  applied: 1234567,
  durable: 1234000,
  lastPrepared: 1234568,
  bytes: 12345678,
}));
const stats = {
  replicas: 300,
  primaries: 100,
  diskTotalBytes: 1e12,
  diskFreeBytes: 5e11,
  draining: false,
  disks: [],
};
both("config_sync request", ConfigSync.request, {
  ...ConfigSync.request.examples!("request")[0]!,
  node: servers[0]!,
  incarnation: 17,
  replicas: replicas.map((replica) => ({
    ...{ ...replica, maxPrepared: 1234568, disk: "d1", mutationBallot: 3, restarted: false },
    ...{ foreignRows: false, count: 0, splitProblem: "" },
  })),
  stats,
});
both("config_sync response", ConfigSync.response, {
  ...ConfigSync.response.examples!("response")[0]!,
  configs: replicas.map(({ partition }, i) => ({
    ...{ partition, ballot: 3, primary: servers[i]!, secondaries: servers.slice(i + 1, i + 3) },
    ...{ lastDrops: [], maxReplicaCount: 3, committedHint: 0, count: 0 },
  })),
  tables: [],
  garbage: [],
  nodes: servers.map((node) => ({ node, shardPorts: [34801], redisPorts: [] })),
  handOver: 0,
  spareHalves: [],
  clusters: [],
});
const counts = Array.from({ length: 20 }, (_, i) => i * 1000);
both("replica_load response", ReplicaLoad.response, {
  ...ReplicaLoad.response.examples!("response")[0]!,
  ...{ at: 123456789, incarnation: 17, shard: 0, residentBytes: 1e9, heapBytes: 1e8, cpuMs: 1e6 },
  ...{ logBytes: 1e9, logFailed: false, diskFull: false, operations: ["get", "put"] },
  partitions: replicas.map((replica) => ({
    ...{ ...replica, requests: [123456, 654321], writeBytes: 1e9, readBytes: 1e9 },
    ...{ writeUnits: 1e6, readUnits: 1e6, errors: 0 },
  })),
  bounds: counts.map((count) => count / 1e6),
  latencies: Array.from({ length: 200 }, (_, i) => ({
    ...{ tableId: 1 + (i >> 1), operation: i % 2 === 0 ? "get" : "put", counts },
  })),
});
