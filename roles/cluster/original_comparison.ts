// Compares a table with its source in an Apache Pegasus cluster, row by row. A scan finds the suspects. Because writes may be
// in transit, the caller chooses how they are checked again. Invariant: a comparison that finds no difference and was not
// interrupted has read every row of the wanted partitions.

import { inParallel, mergedByKey, sleep } from "../../src/base/async.ts";
import { compareBytes, EMPTY, equalBytes, latin } from "../../src/base/bytes.ts";
import { crc32 } from "../../src/base/crc.ts";
import type { Table } from "../../src/client/mod.ts";
import { haveCommon } from "../../src/duplication/heard.ts";
import type { OriginalRow } from "../../src/thrift/clusters/original_cluster.ts";
import { decodeKey, encodeKey, partitionIndexOfKey } from "../../src/schema/key_format.ts";
import { secondsSince2016 } from "../../src/schema/value_format.ts";
import { batchesOf, patiently, type TablePair } from "./original_copy.ts";
import { LONG_EXPIRED } from "./original_probes.ts";

/** A row that is not the same in both tables. */
export interface DifferingRow {
  readonly key: Uint8Array;
  /** "missing": only the source has it. "extra": only this cluster has it. "other": the value or expiry differs. */
  readonly kind: "missing" | "extra" | "other";
}

/** Returns those of the suspects that really differ. */
export type Recheck = (suspects: readonly DifferingRow[]) => Promise<readonly DifferingRow[]>;

export interface ComparisonOptions extends TablePair {
  /** Returns the ID and partition count of the table that has the name here. */
  readonly targetTable: () => Promise<{ readonly id: number; readonly count: number }>;
  readonly isWanted: (index: number) => boolean;
  /** The number of source partitions that are read in parallel. */
  readonly width: number;
  readonly recheck: Recheck;
  readonly onProgress: (rows: number) => void;
}

export interface Compared {
  readonly rows: number;
  readonly differing: readonly DifferingRow[];
  /** False after an interruption, or if it stopped at {@link SUSPECTS_MAX} differing rows. */
  readonly isComplete: boolean;
}

const BATCH_ROWS = 1000;
/** The number of suspects that are collected before they are checked again, which bounds memory. */
const SUSPECTS_MAX = 10_000;
/** The number of rows that are read again in parallel. */
const LOOK_WIDTH = 32;
const LIVE_ROUNDS = 3;
const ROUND_MS = 500;
/** Each cluster derives an expiry from default_ttl by its own clock and rounding. */
const EXPIRY_SLACK_SECONDS = 2;

/** The partition counts of the two tables. */
interface Counts {
  readonly there: number;
  readonly here: number;
}

/** @throws {StoreError} */
export async function compareTables(options: ComparisonOptions): Promise<Compared> {
  const { targetTable, signal } = options;
  const ask = async () => {
    const { id, count } = await targetTable();
    return { there: await sourceCount(options), here: count, id };
  };
  for (let counts = await ask();;) {
    const compared = await compareAll(options, counts);
    const now = await ask();
    // A split moves rows to partitions that were not read, and a restore gives the name to another table.
    const isSame = now.there === counts.there && now.here === counts.here && now.id === counts.id;
    if (signal.aborted || isSame) return compared;
    counts = now;
  }
}

/** Returns 0 after an interruption. */
async function sourceCount({ source, name, signal, onWait }: TablePair): Promise<number> {
  return await patiently(signal, () => source.partitionCount(name), onWait) ?? 0;
}

async function compareAll(options: ComparisonOptions, counts: Counts): Promise<Compared> {
  const { isWanted, width, recheck, onProgress } = options;
  const stop = new AbortController();
  const signal = AbortSignal.any([options.signal, stop.signal]);
  const indexes = Array.from({ length: counts.there }, (_, index) => index).filter(isWanted);
  const suspects: DifferingRow[] = [];
  const differing = new Map<string, DifferingRow>();
  let failure: unknown;
  let rows = 0;
  const flush = async () => {
    // The suspects of several partitions are at stake, so a failure must end the comparison.
    const found = await recheck(suspects.splice(0)).catch((error) =>
      void stop.abort(failure = error)
    );
    for (const row of found ?? []) differing.set(latin(row.key), row);
    if (differing.size >= SUSPECTS_MAX) stop.abort();
  };
  const comparePartition = async (index: number) => {
    let read = 0;
    try {
      for await (const [there, here] of pairsOf({ ...options, signal }, index, counts)) {
        // The source's rows end early then, and the rest would look extra.
        if (signal.aborted) return;
        read++;
        if (++rows % BATCH_ROWS === 0) onProgress(rows);
        const kind = differenceOf(there, here);
        if (kind !== undefined) suspects.push({ key: (there ?? here)!.key.slice(), kind });
        if (suspects.length >= SUSPECTS_MAX) await flush();
      }
    } catch (error) {
      // The partition is read again after an outage of this cluster.
      rows -= read;
      throw error;
    }
  };
  try {
    await inParallel(
      indexes,
      width,
      (index) =>
        patiently(signal, () => comparePartition(index), options.onWait).catch((error) => {
          // The other partitions need not be read to their end.
          stop.abort();
          throw error;
        }),
    );
    const isComplete = !signal.aborted;
    if (suspects.length > 0 && isComplete) await flush();
    if (failure !== undefined) throw failure;
    return { rows, differing: [...differing.values()], isComplete };
  } finally {
    stop.abort();
  }
}

type Content = Pick<OriginalRow, "value" | "expireTs"> | undefined;

function differenceOf(there: Content, here: Content): DifferingRow["kind"] | undefined {
  if (there === undefined || here === undefined) {
    const { expireTs } = there ?? here ?? { expireTs: LONG_EXPIRED };
    // It expired between the two reads, or is about to.
    const soon = secondsSince2016(Date.now()) + EXPIRY_SLACK_SECONDS;
    if (expireTs !== 0 && expireTs <= soon) return undefined;
    return there === undefined ? "extra" : "missing";
  }
  const isSame = equalBytes(there.value, here.value) &&
    (there.expireTs === 0) === (here.expireTs === 0) &&
    Math.abs(there.expireTs - here.expireTs) <= EXPIRY_SLACK_SECONDS;
  return isSame ? undefined : "other";
}

/** Reads the rows again from the source, and from the target unless `sides` says otherwise. */
async function forEachRow<T extends { readonly key: Uint8Array }>(
  pair: TablePair,
  rows: readonly T[],
  visit: (row: T, there: Content, here: Content) => unknown,
  sides: "both" | "source" = "both",
): Promise<void> {
  const { source, name, target, signal, onWait } = pair;
  const count = await sourceCount(pair);
  await inParallel(rows, LOOK_WIDTH, async (row) => {
    if (signal.aborted) return;
    const index = partitionIndexOfKey(row.key, count)!;
    const there = await patiently(signal, () => source.row(name, index, row.key), onWait);
    const here = sides === "source"
      ? undefined
      : await patiently(signal, () => rowHere(target, row.key), onWait);
    if (!signal.aborted) await visit(row, there, here);
  });
}

async function rowHere(table: Table, key: Uint8Array): Promise<Content> {
  const { hashKey, sortKey } = decodeKey(key)!;
  if (hashKey.length > 0) {
    // Only a scan returns the expiry itself. An empty stop key would mean no limit.
    const range = { start: sortKey, stop: new Uint8Array([...sortKey, 0]), returnExpireTs: true };
    for await (const { value, expireTs = 0 } of table.scan(hashKey, range)) {
      return { value, expireTs };
    }
    return undefined;
  }
  const [value, ttl = -1] = await Promise.all([
    table.get(hashKey, sortKey),
    table.ttl(hashKey, sortKey),
  ]);
  return value && { value, expireTs: ttl < 0 ? 0 : secondsSince2016(Date.now()) + ttl };
}

/** Returns the rows that differ now. @throws {StoreError} */
export async function recheckOnce(
  pair: TablePair,
  rows: readonly DifferingRow[],
): Promise<DifferingRow[]> {
  const still: DifferingRow[] = [];
  await forEachRow(pair, rows, ({ key }, there, here) => {
    const kind = differenceOf(there, here);
    if (kind !== undefined) still.push({ key, kind });
  });
  return still;
}

/**
 * Checks rows of tables that are being written. A row does not count if it becomes equal, or if it
 * changes in both tables, which means that it is rewritten constantly and its writes do arrive.
 *
 * @param drain Waits for the writes that are in transit. @throws {StoreError}
 */
export async function recheckLive(
  pair: TablePair,
  rows: readonly DifferingRow[],
  drain: () => Promise<void>,
): Promise<DifferingRow[]> {
  const digest = (row: Content) => row && `${crc32(row.value)} ${row.expireTs}`;
  let suspects = rows.map((row) => ({ ...row, theres: new Set(), heres: new Set() }));
  for (let round = 0; round <= LIVE_ROUNDS && suspects.length > 0; round++) {
    if (round > 0) await Promise.all([drain(), sleep(ROUND_MS, pair.signal)]);
    const still: typeof suspects = [];
    await forEachRow(pair, suspects, (row, there, here) => {
      const kind = differenceOf(there, here);
      const changes = Math.min(
        row.theres.add(digest(there)).size,
        row.heres.add(digest(here)).size,
      );
      if (kind !== undefined && changes < 2) still.push({ ...row, kind });
    });
    suspects = still;
  }
  return suspects.map(({ key, kind }) => ({ key, kind }));
}

/**
 * Copies rows, or their absence, from a source that blocks writes. They count as new writes of the
 * source, so they win over its writes in transit and are not shipped back. @throws {StoreError}
 */
export async function repairRows(pair: TablePair, rows: readonly DifferingRow[]): Promise<void> {
  const { target, cluster, signal, onWait } = pair;
  const from = { cluster, us: Date.now() * 1000 };
  await forEachRow(pair, rows, ({ key }, there) => {
    const { value, expireTs } = there ?? { value: EMPTY, expireTs: LONG_EXPIRED };
    return patiently(signal, () => target.takeRows(from, [{ key, value, expireTs }]), onWait);
  }, "source");
}

type Rows = AsyncGenerator<OriginalRow, void>;

/** Rows of a partition there, in order, each with the one here. */
async function* pairsOf(
  options: ComparisonOptions,
  index: number,
  counts: Counts,
): AsyncGenerator<[OriginalRow | undefined, OriginalRow | undefined], void> {
  const part = { index, count: counts.there };
  const places = Array.from({ length: counts.here }, (_, i) => i)
    .filter((place) => haveCommon({ index: place, count: counts.here }, part));
  const isOwn = ({ key }: OriginalRow) => partitionIndexOfKey(key, counts.there) === index;
  const parts = places.map((place) => rowsHere(options.target, place, isOwn));
  const here: Rows = mergedByKey(parts, ({ key }) => key);
  const there = rowsThere(options, index, isOwn);
  let [a, b] = [(await there.next()).value, (await here.next()).value];
  while (a || b) {
    const order = !a ? 1 : !b ? -1 : compareBytes(a.key, b.key);
    yield [order <= 0 ? a || undefined : undefined, order >= 0 ? b || undefined : undefined];
    if (order <= 0) a = (await there.next()).value;
    if (order >= 0) b = (await here.next()).value;
  }
}

async function* rowsThere(
  { source, name, signal, onWait }: ComparisonOptions,
  index: number,
  isOwn: (row: OriginalRow) => boolean,
): Rows {
  const place = { name, index, after: EMPTY, batchRows: BATCH_ROWS };
  for await (const { rows } of batchesOf(source, place, signal, onWait)) {
    // Until a split ends, the older half tells the rows of both.
    for (const row of rows) if (isOwn(row)) yield row;
  }
}

async function* rowsHere(
  table: Table,
  place: number,
  isOwn: (row: OriginalRow) => boolean,
): Rows {
  for await (const row of table.fullScan({ partitions: [place], returnExpireTs: true })) {
    const { hashKey, sortKey, value, expireTs = 0 } = row;
    const one = { key: encodeKey(hashKey, sortKey), value, expireTs };
    if (isOwn(one)) yield one;
  }
}
