// Compares a table with that of a cluster which speaks the protocol of Apache Pegasus, row by row, partition by partition of
// the other one. Both are written meanwhile: what differs is looked at again, and counts if it still does.

import { compareBytes, EMPTY, equalBytes } from "../../src/base/bytes.ts";
import type { Table } from "../../src/client/mod.ts";
import { haveCommon } from "../../src/duplication/heard.ts";
import type { OriginalCluster, OriginalRow } from "../../src/thrift/clusters/original_cluster.ts";
import { decodeKey, encodeKey, partitionIndexOfKey } from "../../src/schema/key_format.ts";
import { secondsSince2016 } from "../../src/schema/value_format.ts";
import { batchesOf, type OnWait, patiently, pause } from "./original_copy.ts";

/** The two tables. */
export interface ComparisonOptions {
  readonly source: OriginalCluster;
  /** Name of the table there. */
  readonly name: string;
  readonly target: Table;
  /** How many partitions it has. */
  readonly targetCount: () => Promise<number>;
  readonly isWanted: (index: number) => boolean;
  readonly signal: AbortSignal;
  readonly onProgress: (rows: number) => void;
  readonly onWait: OnWait;
}

/** A row that the two do not have alike. */
export interface DifferingRow {
  readonly key: Uint8Array;
  /** `missing`: it is only there. `extra`: it is only here. `other`: the value or the end differs. */
  readonly kind: "missing" | "extra" | "other";
}

const BATCH_ROWS = 1000;
/** Looks at what differs, and the pause before each, ms: what was written there last is on its way. */
const LOOKS = 4;
const LOOK_MS = 3000;
/** More differing rows than this are no matter of what is on its way. */
const DIFFERING_MAX = 10_000;
/** Rows that are looked at again at the same time. */
const LOOK_WIDTH = 32;
/** A life is told in whole seconds. */
const END_SLACK = 2;

/** Partitions of the two tables. */
interface Counts {
  readonly there: number;
  readonly here: number;
}

interface Compared {
  readonly rows: number;
  /** At most {@link DIFFERING_MAX}. */
  readonly differing: readonly DifferingRow[];
}

/** @returns Rows that were compared, and those that differ. @throws {StoreError} */
export async function compareTables(options: ComparisonOptions): Promise<Compared> {
  const { source, name, targetCount, signal } = options;
  const ask = async () => ({ there: await source.partitionCount(name), here: await targetCount() });
  let counts = await ask();
  let { rows, differing } = await compareAll(options, counts);
  while (!signal.aborted) {
    const now = await ask();
    if (now.there === counts.there && now.here === counts.here) break;
    // Half of the rows of a table that was split meanwhile are elsewhere.
    counts = now;
    ({ rows, differing } = await compareAll(options, counts));
  }
  for (let look = 1; look < LOOKS && differing.length > 0 && !signal.aborted; look++) {
    await pause(LOOK_MS, signal);
    differing = await differingStill(options, differing);
  }
  return { rows, differing };
}

async function compareAll(options: ComparisonOptions, counts: Counts): Promise<Compared> {
  const { isWanted, signal, onProgress } = options;
  let rows = 0;
  const differing: DifferingRow[] = [];
  for (let index = 0; index < counts.there && !signal.aborted; index++) {
    if (!isWanted(index)) continue;
    for await (const [there, here] of pairsOf(options, index, counts)) {
      if (signal.aborted || differing.length >= DIFFERING_MAX) break;
      rows++;
      const kind = differenceOf(there, here);
      if (kind !== undefined) differing.push({ key: (there ?? here)!.key.slice(), kind });
      if (rows % BATCH_ROWS === 0) onProgress(rows);
    }
  }
  return { rows, differing };
}

async function differingStill(
  options: ComparisonOptions,
  rows: readonly DifferingRow[],
): Promise<DifferingRow[]> {
  const count = await options.source.partitionCount(options.name);
  const still: DifferingRow[] = [];
  for (let at = 0; at < rows.length && !options.signal.aborted; at += LOOK_WIDTH) {
    const looks = rows.slice(at, at + LOOK_WIDTH).map(async ({ key }) => {
      return { key, kind: await lookAgain(options, partitionIndexOfKey(key, count)!, key) };
    });
    for (const { key, kind } of await Promise.all(looks)) {
      if (kind !== undefined) still.push({ key, kind });
    }
  }
  return still;
}

function differenceOf(
  there: OriginalRow | undefined,
  here: OriginalRow | undefined,
  endSlack = 0,
): DifferingRow["kind"] | undefined {
  if (here === undefined) return there === undefined ? undefined : "missing";
  if (there === undefined) return "extra";
  const isSame = equalBytes(there.value, here.value) &&
    (there.expireTs === 0) === (here.expireTs === 0) &&
    Math.abs(there.expireTs - here.expireTs) <= endSlack;
  return isSame ? undefined : "other";
}

async function lookAgain(
  { source, name, target, signal, onWait }: ComparisonOptions,
  index: number,
  key: Uint8Array,
): Promise<DifferingRow["kind"] | undefined> {
  const there = await patiently(signal, () => source.row(name, index, key), onWait);
  const { hashKey, sortKey } = decodeKey(key)!;
  const [value, ttl] = await Promise.all([
    target.get(hashKey, sortKey),
    target.ttl(hashKey, sortKey),
  ]);
  const end = (ttl ?? -1) < 0 ? 0 : secondsSince2016(Date.now()) + ttl!;
  const here = value === undefined ? undefined : { key, value, expireTs: end };
  return differenceOf(there, here, END_SLACK);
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
  const here = merged(places.map((place) => rowsHere(options.target, place, isOwn)));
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

/** Rows of several partitions in the order of their keys. */
async function* merged(parts: readonly Rows[]): Rows {
  const heads = await Promise.all(parts.map(async (part) => (await part.next()).value));
  for (;;) {
    let first = -1;
    heads.forEach((head, i) => {
      if (!head) return;
      if (first < 0 || compareBytes(head.key, (heads[first] as OriginalRow).key) < 0) first = i;
    });
    if (first < 0) return;
    yield heads[first] as OriginalRow;
    heads[first] = (await parts[first]!.next()).value;
  }
}
