// One partition of a set: its rows, sorted, each key once, as tables that LevelDB makes (docs/internals/storage.md, "Sets").

import { toHex } from "../../../src/base/bytes.ts";
import { crc32 } from "../../../src/base/crc.ts";
import type { BulkPartRef, BulkSet, BulkTable } from "../../../src/schema/bulk_records.ts";
import { decodeKey } from "../../../src/schema/key_format.ts";
import { EPOCH_2016_SECONDS, expireTsOf } from "../../../src/schema/value_format.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import {
  type LevelTable,
  sequenceOf,
  tableFileName,
} from "../../../storage/leveldb/level_manifest.ts";
import { writeTables } from "../../../storage/leveldb/run_writer.ts";
import { bulkPartText, bulkSetText } from "../../../storage/objects/bulk_set.ts";
import { VERSION } from "../../process/version.ts";
import { jsonBytes, jsonText } from "../../rows/json_values.ts";
import { type ExpirySummary, RowEnds } from "./row_ends.ts";
import { compareRows, u32 } from "./row_order.ts";
import { linesBefore, type Share } from "./shares.ts";
import { rowLength, type RowStream, withSortedRows } from "./sorted_rows.ts";
import { HEAD_BYTES, type RowOrigin, type SpillBlock } from "./spill.ts";
import type { BodyOp } from "../../../src/schema/mutation_body.ts";

/** What to do about rows with the same key: refuse them, or keep the one with the largest version. */
export type Duplicates = "refuse" | "newest";

/** A partition to be made. */
export interface PartPlan {
  /** Of the set; the part gets a folder in it. */
  readonly dir: string;
  readonly set: string;
  readonly index: number;
  readonly blocks: readonly SpillBlock[];
  /** Rows count up from the next one. */
  readonly sequence: number;
  readonly duplicates: Duplicates;
  /** Held in memory while sorting. */
  readonly pieceBytes: number;
  /** Where rows came from, by number. */
  readonly shares: readonly NamedShare[];
}

/** A share, and what the numbers of its records count. */
export interface NamedShare extends Share {
  readonly unit: "line" | "row";
}

/** Where a record stands, for people. */
export async function placeOf(share: NamedShare, number: number): Promise<string> {
  const before = share.unit === "line" ? await linesBefore(share) : 0;
  return `"${share.path}", ${share.unit} ${before + number}`;
}

/** Bytes and rows that LevelDB takes at a time. */
const BATCH_BYTES = 1024 * 1024;
const BATCH_ROWS = 1000;

/** A finished partition. */
export interface MadePart {
  readonly ref: BulkPartRef;
  readonly expiry: ExpirySummary;
}

/** How the rows of a partition become tables. */
interface TablePlan extends Pick<PartPlan, "blocks" | "sequence" | "duplicates" | "pieceBytes"> {
  /** Describes where a row came from, for error messages. */
  readonly locate: (origin: RowOrigin) => string | Promise<string>;
  /** How the user asks to keep the newest of duplicate rows. */
  readonly newestOption: string;
}

/** @throws {Error} If a key is there twice, with both places */
export async function makePart(plan: PartPlan, onRows: (rows: number) => void): Promise<MadePart> {
  const dir = `${plan.dir}/${plan.index}`;
  const { tables, expiry } = await makeTables(dir, {
    ...plan,
    locate: ({ file, row }) => placeOf(plan.shares[file]!, row),
    newestOption: "--duplicates newest",
  }, onRows);
  const { text, ref } = partManifest(plan.set, plan.index, tables);
  await diskFiles.writeFileAtomic(`${dir}/part.json`, text);
  return { ref, expiry };
}

/** Sorts the rows of a partition into tables in the new directory `dir`. @throws {Error} If a key is ambiguous */
export async function makeTables(
  dir: string,
  plan: TablePlan,
  onRows: (rows: number) => void,
): Promise<{ readonly tables: BulkTable[]; readonly expiry: ExpirySummary }> {
  diskFiles.makeDir(dir);
  const ends = new RowEnds();
  const made = plan.blocks.length === 0 ? [] : await withSortedRows(
    dir,
    plan.blocks,
    plan.pieceBytes,
    (rows) => writeTables(dir, plan.sequence, batchesOf(rows, plan, ends, onRows)),
  );
  return { tables: made.map((table) => describe(dir, table)), expiry: ends.summary };
}

/** The contents of `part.json`, and the dataset's reference to it. */
export function partManifest(
  set: string,
  index: number,
  tables: readonly BulkTable[],
): ReturnType<typeof bulkPartText> {
  return bulkPartText({
    set,
    index,
    rows: sum(tables, "rows"),
    bytes: sum(tables, "bytes"),
    tables,
  });
}

/** The contents of `set.json`, for parts whose sequence numbers count from `madeAt` in microseconds. */
export function setManifest(
  { id, madeAt, table }: Pick<BulkSet, "id" | "madeAt" | "table">,
  made: readonly MadePart[],
): Uint8Array {
  const ends = new RowEnds();
  for (const { expiry } of made) ends.addAll(expiry);
  const parts = made.map(({ ref }) => ref);
  return bulkSetText({
    id,
    madeAt,
    writer: VERSION,
    parts,
    firstSequence: madeAt * 1000 + 1,
    lastSequence: madeAt * 1000 + Math.max(...parts.map((part) => part.rows)),
    table,
    ...ends.summary,
  });
}

function sum(tables: readonly BulkTable[], field: "rows" | "bytes"): number {
  return tables.reduce((all, table) => all + table[field], 0);
}

function describe(dir: string, { number, bytes, smallest, largest }: LevelTable): BulkTable {
  const name = tableFileName(number);
  // Rows were written in the order of their keys: each has the next sequence.
  const rows = sequenceOf(largest) - sequenceOf(smallest) + 1;
  const keys = { smallest: toHex(smallest), largest: toHex(largest) };
  return { name, bytes, rows, crc32: fileCrc32(`${dir}/${name}`), ...keys };
}

/** CRC-32 of a whole file. */
export function fileCrc32(path: string): number {
  const file = diskFiles.open(path, "read");
  try {
    const window = new Uint8Array(BATCH_BYTES);
    let sum = 0;
    for (let at = 0;;) {
      const count = file.read(window, at);
      if (count === 0) return sum;
      sum = crc32(window.subarray(0, count), sum);
      at += count;
    }
  } finally {
    file.close();
  }
}

/** A row where it lies. */
interface Placed {
  readonly bytes: Uint8Array;
  readonly start: number;
}

async function* batchesOf(
  rows: RowStream,
  plan: TablePlan,
  ends: RowEnds,
  onRows: (rows: number) => void,
): AsyncGenerator<BodyOp[], void> {
  let ops: BodyOp[] = [];
  let size = 0;
  let last: Placed | undefined;
  /** A row with the key and version of `last`, which is an error unless a newer row follows. */
  let tie: Placed | undefined;
  const take = ({ bytes, start }: Placed) => {
    const valueAt = start + HEAD_BYTES + u32(bytes, start);
    const value = bytes.subarray(valueAt, valueAt + u32(bytes, start + 4));
    ops.push({ key: bytes.subarray(start + HEAD_BYTES, valueAt), value });
    const expireTs = expireTsOf(value);
    ends.add(expireTs === 0 ? 0 : expireTs + EPOCH_2016_SECONDS);
  };
  while (rows.next()) {
    const { bytes, start } = rows;
    const row = { bytes, start };
    // Discarded rows count too, because a batch keeps the buffers around its rows in memory.
    size += rowLength(bytes, start);
    if (last !== undefined && compareRows(last.bytes, last.start, bytes, start) === 0) {
      if (plan.duplicates === "refuse") throw await duplicateError(last, row, plan);
      const order = originOf(row).version - originOf(last).version;
      if (order > 0) [last, tie] = [row, undefined];
      else if (order === 0) tie = row;
      continue;
    }
    if (tie !== undefined) break;
    if (last !== undefined) take(last);
    last = row;
    if (ops.length < BATCH_ROWS && size < BATCH_BYTES) continue;
    onRows(ops.length);
    yield ops;
    ops = [];
    size = 0;
  }
  if (tie !== undefined) throw await duplicateError(last!, tie, plan);
  if (last !== undefined) take(last);
  onRows(ops.length);
  yield ops;
}

async function duplicateError(
  one: Placed,
  other: Placed,
  { duplicates, locate, newestOption }: TablePlan,
): Promise<Error> {
  const [a, b] = [originOf(one), originOf(other)];
  const { bytes, start } = one;
  const from = start + HEAD_BYTES;
  const { hashKey, sortKey } = decodeKey(bytes.subarray(from, from + u32(bytes, start)))!;
  const [hash, sort] = [hashKey, sortKey].map((part) => jsonText(jsonBytes(part)));
  const places = [a, b].map(locate);
  const [first, second] = (await Promise.all(places)).sort();
  const why = duplicates === "refuse"
    ? `${newestOption} keeps the row with the largest value in the "version" column`
    : `both have version ${a.version}`;
  return new Error(`${first} and ${second} have the same key (${hash}, ${sort}): ${why}`);
}

function originOf({ bytes, start }: Placed): RowOrigin {
  const version = new DataView(bytes.buffer, bytes.byteOffset + start + 16).getFloat64(0, true);
  return { file: u32(bytes, start + 8), row: u32(bytes, start + 12), version };
}
