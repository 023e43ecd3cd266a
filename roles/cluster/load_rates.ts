// What happened per second between two answers of replica_load, and how long requests took. Pure. Used by the collector of the
// meta leader and by the shell. A shard that started anew in between has no rates.

import { isWriteOperation } from "../../src/schema/messages/registry.ts";
import { AMOUNTS, type LoadAnswer, type PackedLoad } from "./packed_load.ts";

/** What happened per second. */
export interface Rates {
  /** By operation; only those that happened. */
  readonly operations: Map<string, number>;
  readUnits: number;
  writeUnits: number;
  readBytes: number;
  writeBytes: number;
  errors: number;
}

/** Nothing yet. */
export function noRates(): Rates {
  return {
    operations: new Map(),
    readUnits: 0,
    writeUnits: 0,
    readBytes: 0,
    writeBytes: 0,
    errors: 0,
  };
}

/** Adds `more` to `to`. */
export function addRates(to: Rates, more: Rates): void {
  for (const [operation, rate] of more.operations) {
    to.operations.set(operation, (to.operations.get(operation) ?? 0) + rate);
  }
  for (const name of AMOUNTS) to[name] += more[name];
}

/** Sum of the operations that write, or of the others. */
export function requestRate({ operations }: Rates, kind: "read" | "write"): number {
  let sum = 0;
  for (const [operation, rate] of operations) {
    if (isWriteOperation(operation) === (kind === "write")) sum += rate;
  }
  return sum;
}

/** Two answers of one shard; `before` absent, or of another start: no rates. */
export interface LoadPair {
  readonly before: PackedLoad | undefined;
  readonly after: LoadAnswer;
}

/** Seconds between two answers; 0 if they cannot be compared. */
export function secondsBetween({ before, after }: LoadPair): number {
  if (before === undefined || before.incarnation !== after.incarnation) return 0;
  return Math.max(0, (after.at - before.at) / 1000);
}

/** How long requests took between two answers: how many up to each bound, by table and operation. */
export interface Latencies {
  readonly bounds: readonly number[];
  readonly tables: ReadonlyMap<number, ReadonlyMap<string, readonly number[]>>;
}

/** {@link Latencies} that grow. */
export interface LatencySums extends Latencies {
  bounds: readonly number[];
  readonly tables: Map<number, Map<string, number[]>>;
}

/** Latencies over all shards of all servers, in one pass. */
export function latenciesOf(pairs: Iterable<LoadPair>): Latencies {
  const sums: LatencySums = { bounds: [], tables: new Map() };
  for (const pair of pairs) addLatencies(sums, pair);
  return sums;
}

/** Adds those of one shard. */
export function addLatencies(sums: LatencySums, pair: LoadPair): void {
  if (secondsBetween(pair) === 0) return;
  const { before, after } = pair;
  sums.bounds = after.bounds;
  const known = before!.tables();
  for (const [i, { tableId, operation, counts: now }] of after.latencies.entries()) {
    // A shard tells the latencies of its tables only, since its start: nothing to compare those of a table with
    // that it did not have before.
    if (!known.has(tableId)) continue;
    let table = sums.tables.get(tableId);
    if (table === undefined) sums.tables.set(tableId, table = new Map());
    const then = before!.counts(tableId, operation, i);
    addCounts(table, operation, now.map((count, i) => Math.max(0, count - (then?.[i] ?? 0))));
  }
}

function addCounts(to: Map<string, number[]>, operation: string, more: readonly number[]): void {
  const sum = to.get(operation);
  if (sum === undefined) to.set(operation, [...more]);
  else more.forEach((count, i) => sum[i] = (sum[i] ?? 0) + count);
}

/** Reads or writes of a table together; of all tables if none is named. */
export function countsOf(
  { bounds, tables }: Latencies,
  kind: "read" | "write",
  tableId?: number,
): LatencyCounts {
  const counts: number[] = [];
  const chosen = tableId === undefined ? tables.values() : [tables.get(tableId) ?? new Map()];
  for (const table of chosen) {
    for (const [operation, more] of table) {
      if (isWriteOperation(operation) !== (kind === "write")) continue;
      for (let i = 0; i < more.length; i++) counts[i] = (counts[i] ?? 0) + more[i]!;
    }
  }
  return { bounds, counts };
}

/** How many up to each bound, and above all of them. */
export interface LatencyCounts {
  readonly bounds: readonly number[];
  readonly counts: readonly number[];
}

/** The percentile in ms, evenly spread within its bucket; above all bounds the highest; `null` without requests. */
export function percentileMs({ bounds, counts }: LatencyCounts, share: number): number | null {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return null;
  const wanted = total * share;
  let below = 0;
  for (let i = 0; i < bounds.length; i++) {
    const within = counts[i] ?? 0;
    if (within > 0 && below + within >= wanted) {
      const from = i === 0 ? 0 : bounds[i - 1]!;
      return 1000 * (from + (bounds[i]! - from) * (wanted - below) / within);
    }
    below += within;
  }
  return 1000 * bounds.at(-1)!;
}
