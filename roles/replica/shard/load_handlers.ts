// What a shard tells of its load: sums of requests by partition, and latencies by table.
// Asked by the meta leader (roles/meta/watch/collector.ts) and by the shell. List: docs/reference/monitoring.md, "Load statistics".

import nodeProcess from "node:process";
import type { Clock } from "../../../src/base/clock.ts";
import { type PartitionId, tableOf } from "../../../src/base/ids.ts";
import { type HistogramSeries, SECONDS } from "../../../src/observe/metric.ts";
import type { RpcServer } from "../../../src/rpc/contract.ts";
import {
  type GatewayLoad,
  type PartitionLoad,
  ReplicaLoad,
  type ShardWork,
} from "../../../src/schema/messages/load_rpc.ts";
import { isWriteOperation } from "../../../src/schema/messages/registry.ts";
import type { ResponseOf } from "../../../src/schema/messages/rpc.ts";
import type { ReplicaReport } from "../../../src/schema/types.ts";
import {
  OPERATIONS,
  PartitionCounts,
  type RequestMetrics,
  type TableName,
} from "../../server/request_metrics.ts";
import type { EngineWatch } from "./engine_watch.ts";

/** What is told is taken from here. */
export interface LoadSource {
  readonly clock: Clock;
  readonly incarnation: number;
  readonly shard: number;
  readonly requests: RequestMetrics;
  /** Whether the partition's replica is open here. */
  readonly holds: (partition: PartitionId) => boolean;
  readonly reports: () => readonly ReplicaReport[];
  readonly tableName: TableName;
  /** The shared log. */
  readonly log: { readonly bytes: number; readonly poisoned: boolean };
  /** Whether a disk has no room for writes. */
  readonly isFull: () => boolean;
  /** The latencies of the shared log's syncs. */
  readonly syncs: Pick<HistogramSeries, "counts">;
  readonly engines: Pick<EngineWatch, "sample">;
  readonly gateway: () => GatewayLoad | undefined;
}

/** Registers the handler. */
export function registerLoad(server: RpcServer, source: LoadSource): void {
  source.requests.holds = source.holds;
  server.handle(ReplicaLoad, (_request, call) => call.reply(loadOf(source)));
}

function loadOf(source: LoadSource): ResponseOf<typeof ReplicaLoad> {
  const { clock, incarnation, shard, requests, reports, tableName, log, isFull } = source;
  requests.tablesChanged();
  const stored = reports();
  requests.keepOnly(new Set(stored.map(({ partition }) => partition)));
  const { rss, heapUsed } = Deno.memoryUsage();
  const { user, system } = nodeProcess.cpuUsage();
  return {
    at: Math.floor(clock.now().mono),
    incarnation,
    shard,
    operations: [...OPERATIONS],
    partitions: stored.map((report) => loadOfReplica(report, requests)),
    bounds: [...SECONDS],
    latencies: latenciesOf(
      requests,
      new Set(stored.map(({ partition }) => tableOf(partition))),
      tableName,
    ),
    residentBytes: rss,
    heapBytes: heapUsed,
    cpuMs: Math.round((user + system) / 1000),
    logBytes: log.bytes,
    logFailed: log.poisoned,
    diskFull: isFull(),
    work: workOf(source, stored),
    gateway: source.gateway(),
  };
}

function workOf(
  { requests, syncs, engines }: LoadSource,
  stored: readonly ReplicaReport[],
): ShardWork {
  const [reads, writes]: [number[], number[]] = [[], []];
  for (const { operation, counts } of requests.latencies()) {
    const sums = isWriteOperation(operation) ? writes : reads;
    for (let i = 0; i < counts.length; i++) sums[i] = (sums[i] ?? 0) + counts[i]!;
  }
  return { reads, writes, syncs: [...syncs.counts], ...engines.sample(stored) };
}

const NOTHING = new PartitionCounts();

function loadOfReplica(report: ReplicaReport, requests: RequestMetrics): PartitionLoad {
  const counts = requests.countsOf(report.partition) ?? NOTHING;
  const { partition, status, ballot, committed, applied, durable, lastPrepared, bytes } = report;
  const { writeBytes, readBytes, writeUnits, readUnits, errors } = counts;
  return {
    partition,
    status,
    ballot,
    committed,
    applied,
    durable,
    lastPrepared,
    bytes,
    writeBytes,
    readBytes,
    writeUnits,
    readUnits,
    errors,
    requests: [...counts.requests],
  };
}

/** By table id: names can change between two answers. */
function latenciesOf(
  requests: RequestMetrics,
  tableIds: ReadonlySet<number>,
  tableName: TableName,
): ResponseOf<typeof ReplicaLoad>["latencies"] {
  const idOf = new Map([...tableIds].map((tableId) => [tableName(tableId), tableId]));
  const latencies = [];
  for (const { operation, table, counts } of requests.latencies()) {
    const tableId = idOf.get(table);
    if (tableId !== undefined) latencies.push({ tableId, operation, counts: [...counts] });
  }
  return latencies;
}
