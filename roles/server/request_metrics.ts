// Counts and times every request of a server: data operations by operation, table and partition, everything else
// by RPC, errors by name. Invariants: labels come from declarations and from tables this server serves, never
// from what a client sends, so no client can make series; counting allocates nothing after the first request of
// its kind. Page: docs/reference/metrics.md, "Requests".

import { errorName } from "../../src/base/errors.ts";
import { type PartitionId, tableOf } from "../../src/base/ids.ts";
import type { CounterSeries, HistogramSeries } from "../../src/observe/metric.ts";
import type { Metrics } from "../../src/observe/metrics.ts";
import type { CallObserver } from "../../src/rpc/options.ts";
import * as clientRpc from "../../src/schema/messages/client_rpc.ts";
import { isWriteOperation, rpcName } from "../../src/schema/messages/registry.ts";
import type { AnyRpc } from "../../src/schema/messages/rpc.ts";

/** Name of a table that this server knows. */
export type TableName = (tableId: number) => string | undefined;

const UNKNOWN_TABLE = "unknown";
/** Requests that were under way when their table left have been answered after so long, ms. */
const ANSWERED_MS = 600_000;

/** Data operations, whose requests name a partition first, have the codes from here on. */
const CODE_FIRST = 100;
const SLOTS = 50;
/** Operations that use no capacity units. */
const FREE: ReadonlySet<number> = new Set([
  clientRpc.OpenSession.code,
  clientRpc.ClearScanner.code,
]);

/** A capacity unit: a request is billed by the bytes that it moves, and at least one unit. */
const UNIT_BYTES = 4096;

function unitsOf(bytes: number): number {
  return bytes <= UNIT_BYTES ? 1 : Math.ceil(bytes / UNIT_BYTES);
}

/** A tag carries the units of a write, for its answer decides whether they count. */
const UNIT_BITS = 10;
const UNIT_MASK = (1 << UNIT_BITS) - 1;
/** Above its 32 bits, a tag has the number of further operations in the request. */
const TAG_END = 2 ** 32;

function operationsOf(tag: number): number {
  return 1 + Math.floor(tag / TAG_END);
}

/** Names of the data operations by slot, "" where there is none. */
export const OPERATIONS: readonly string[] = Array.from({ length: SLOTS }, (_, slot) => {
  const name = rpcName(CODE_FIRST + slot);
  return name.startsWith("rpc_") || CODE_FIRST + slot >= 150 ? "" : name;
});

/** What one partition was asked since it is here. */
export class PartitionCounts {
  /** By slot of {@link OPERATIONS}. */
  readonly requests: number[] = new Array(SLOTS).fill(0);
  writeBytes = 0;
  readBytes = 0;
  writeUnits = 0;
  readUnits = 0;
  errors = 0;

  /** Begins anew. */
  clear(): void {
    this.requests.fill(0);
    this.writeBytes = this.readBytes = 0;
    this.writeUnits = this.readUnits = 0;
    this.errors = 0;
  }
}

/** One partition, with the kinds of its operations. */
interface Place {
  readonly tableId: number;
  readonly counts: PartitionCounts;
  /** Number of the kind by slot; -1 = not asked yet. */
  readonly kinds: number[];
}

/** What a tag stands for: one operation on one partition, or one other RPC. */
interface Kind {
  readonly rpc: AnyRpc;
  readonly seconds: HistogramSeries;
  /** Absent for RPCs that are no data operation. */
  readonly data: DataKind | undefined;
}

interface DataKind {
  readonly requestBytes: CounterSeries;
  readonly responseBytes: CounterSeries;
  /** Absent: free. */
  readonly units: CounterSeries | undefined;
  readonly isWrite: boolean;
  readonly counts: PartitionCounts;
}

/** Sees the keys of requests while a search for hot ones runs. */
export interface KeyWatch {
  /** No search runs: nothing is called. */
  readonly isIdle: boolean;
  see(partition: PartitionId, rpc: AnyRpc, request: unknown, isWrite: boolean): void;
}

/** See the file comment. */
export class RequestMetrics implements CallObserver {
  /** Where names of tables come from; before, every table is "unknown". */
  tableName: TableName = () => undefined;
  /** Which partitions are here; requests for others are counted without their partition. */
  holds: (partition: PartitionId) => boolean = () => true;
  watch: KeyWatch | undefined;
  readonly #metrics: Metrics["requests"];
  readonly #now: () => number;
  readonly #kinds: Kind[] = [];
  /** Places in {@link #kinds} that nothing counts to any more, and since when; oldest first. */
  readonly #retired: { readonly index: number; readonly at: number }[] = [];
  readonly #places = new Map<PartitionId, Place>();
  /** Kinds of the RPCs that are no data operation, by code. */
  readonly #rpcs = new Map<number, number>();
  /** Names under which the kinds of a table were made. */
  readonly #names = new Map<number, string>();
  /** Requests for what is not here: one place, whatever a client makes up. */
  readonly #nowhere = newPlace(0);

  /** @param now Monotonic ms. */
  constructor(metrics: Metrics["requests"], now: () => number = () => performance.now()) {
    this.#metrics = metrics;
    this.#now = now;
  }

  /** Sums of a partition; `undefined` if it was never asked. */
  countsOf(partition: PartitionId): PartitionCounts | undefined {
    return this.#places.get(partition)?.counts;
  }

  /** Forgets all other partitions: they left, and if one comes back, it counts from zero. */
  keepOnly(partitions: ReadonlySet<PartitionId>): void {
    for (const [partition, place] of this.#places) {
      if (partitions.has(partition)) continue;
      this.#retire(place);
      this.#places.delete(partition);
    }
  }

  /** How long data operations took, by table name and operation. */
  *latencies(): Generator<{ operation: string; table: string; counts: readonly number[] }> {
    for (const { values: [operation, table], series } of this.#metrics.operationSeconds.entries()) {
      yield { operation: operation!, table: table!, counts: series.counts };
    }
  }

  /** Series go with the last replica of their table that is open here, and with the name of one that was renamed. */
  tablesChanged(): void {
    const served = new Set<string>();
    for (const [partition, place] of this.#places) {
      const name = this.tableName(place.tableId);
      const isServed = name !== undefined && this.holds(partition);
      if (isServed) served.add(name);
      if (!isServed || this.#names.get(place.tableId) !== name) this.#retire(place);
    }
    const gone = new Set<string>();
    for (const [tableId, name] of this.#names) {
      if (served.has(name) && this.tableName(tableId) === name) continue;
      this.#names.delete(tableId);
      if (!served.has(name)) gone.add(name);
    }
    if (gone.size === 0) return;
    const { operationSeconds, operationRequestBytes, operationResponseBytes } = this.#metrics;
    for (const family of [operationSeconds, operationRequestBytes, operationResponseBytes]) {
      family.keep(([, table]) => !gone.has(table!));
    }
    this.#metrics.capacityUnits.keep(([, table]) => !gone.has(table!));
  }

  #retire({ kinds }: Place): void {
    const at = this.#now();
    for (const [slot, index] of kinds.entries()) {
      if (index >= 0) this.#retired.push({ index, at });
      kinds[slot] = -1;
    }
  }

  /** With `answered` and `took` 72 ns, 20 of them because partitions are counted, too. */
  started(rpc: AnyRpc, request: unknown, bytes: number): number {
    const slot = rpc.code - CODE_FIRST;
    if (slot < 0 || slot >= SLOTS) {
      return (this.#rpcs.get(rpc.code) ?? this.#addRpc(rpc)) << UNIT_BITS;
    }
    const { partition } = request as { readonly partition: PartitionId };
    const place = this.#places.get(partition) ?? this.#placeOf(partition);
    const index = this.#operationOf(rpc, place);
    const data = this.#kinds[index]!.data!;
    data.requestBytes.value += bytes;
    const operations = Math.max(1, rpc.operations?.(request) ?? 1);
    place.counts.requests[slot]! += operations;
    const watch = this.watch;
    if (watch !== undefined && !watch.isIdle) watch.see(partition, rpc, request, data.isWrite);
    const tag = (operations - 1) * TAG_END + (index << UNIT_BITS);
    if (!data.isWrite) return tag;
    place.counts.writeBytes += bytes;
    return tag + Math.min(UNIT_MASK, unitsOf(bytes));
  }

  answered(tag: number, error: number, bytes: number): void {
    const { data, rpc } = this.#kinds[tag >>> UNIT_BITS]!;
    if (error !== 0) {
      this.#metrics.errors.child(rpc.name, errorName(error)).add();
      if (data !== undefined) data.counts.errors++;
      return;
    }
    if (data === undefined) return;
    data.responseBytes.value += bytes;
    const { units, counts } = data;
    if (units === undefined) return;
    const amount = Math.max(operationsOf(tag), data.isWrite ? tag & UNIT_MASK : unitsOf(bytes));
    units.value += amount;
    if (data.isWrite) {
      counts.writeUnits += amount;
      return;
    }
    counts.readUnits += amount;
    counts.readBytes += bytes;
  }

  took(tag: number, ms: number): void {
    this.#kinds[tag >>> UNIT_BITS]!.seconds.record(ms / 1000, operationsOf(tag));
  }

  refused(rpcCode: number, error: number): void {
    // A code that is not declared is the client's invention.
    const name = rpcName(rpcCode);
    const label = name === `rpc_${rpcCode}` ? "unknown" : name;
    this.#metrics.errors.child(label, errorName(error)).add();
  }

  #addRpc(rpc: AnyRpc): number {
    const seconds = this.#metrics.rpcSeconds.child(rpc.name);
    const index = this.#kinds.push({ rpc, seconds, data: undefined }) - 1;
    this.#rpcs.set(rpc.code, index);
    return index;
  }

  #placeOf(partition: PartitionId): Place {
    const tableId = tableOf(partition);
    if (this.tableName(tableId) === undefined || !this.holds(partition)) return this.#nowhere;
    const place = newPlace(tableId);
    this.#places.set(partition, place);
    return place;
  }

  /** Number of the kind of a data operation. */
  #operationOf(rpc: AnyRpc, place: Place): number {
    const slot = rpc.code - CODE_FIRST;
    const index = place.kinds[slot]!;
    return index >= 0 ? index : place.kinds[slot] = this.#addOperation(rpc, place);
  }

  #addOperation(rpc: AnyRpc, { tableId, counts }: Place): number {
    const name = this.tableName(tableId);
    const labels = [rpc.name, name ?? UNKNOWN_TABLE] as const;
    const isWrite = isWriteOperation(rpc.name);
    const units = FREE.has(rpc.code)
      ? undefined
      : this.#metrics.capacityUnits.child(isWrite ? "write" : "read", labels[1]);
    const [oldest] = this.#retired;
    const isFree = oldest !== undefined && this.#now() - oldest.at >= ANSWERED_MS;
    const index = isFree ? this.#retired.shift()!.index : this.#kinds.length;
    this.#kinds[index] = {
      rpc,
      seconds: this.#metrics.operationSeconds.child(...labels),
      data: {
        requestBytes: this.#metrics.operationRequestBytes.child(...labels),
        responseBytes: this.#metrics.operationResponseBytes.child(...labels),
        units,
        isWrite,
        counts,
      },
    };
    if (name !== undefined) this.#names.set(tableId, name);
    return index;
  }
}

function newPlace(tableId: number): Place {
  return { tableId, counts: new PartitionCounts(), kinds: new Array(SLOTS).fill(-1) };
}
