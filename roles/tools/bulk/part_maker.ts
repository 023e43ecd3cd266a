// One partition of a set: its rows, sorted, each key once, as tables that LevelDB makes (docs/internals/storage.md, "Sets").

import { toHex } from "../../../src/base/bytes.ts";
import { crc32 } from "../../../src/base/crc.ts";
import type { BulkPartRef, BulkTable } from "../../../src/schema/bulk_records.ts";
import { decodeKey } from "../../../src/schema/key_format.ts";
import { diskFiles } from "../../../storage/fs/disk_files.ts";
import type { BatchOp } from "../../../storage/engine/engine.ts";
import {
  type LevelTable,
  sequenceOf,
  tableFileName,
} from "../../../storage/leveldb/level_manifest.ts";
import { writeTables } from "../../../storage/leveldb/run_writer.ts";
import { bulkPartText } from "../../../storage/objects/bulk_set.ts";
import { jsonBytes, jsonText } from "../../rows/json_values.ts";
import { compareRows, u32 } from "./row_order.ts";
import { linesBefore, type Share } from "./shares.ts";
import { type RowStream, withSortedRows } from "./sorted_rows.ts";
import { HEAD_BYTES, type RowOrigin, type SpillBlock } from "./spill.ts";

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

/** @throws {Error} If a key is there twice, with both places */
export async function makePart(
  plan: PartPlan,
  onRows: (rows: number) => void,
): Promise<BulkPartRef> {
  const dir = `${plan.dir}/${plan.index}`;
  diskFiles.makeDir(dir);
  const tables: BulkTable[] = [];
  if (plan.blocks.length > 0) {
    const made = await withSortedRows(
      dir,
      plan.blocks,
      plan.pieceBytes,
      (rows) => writeTables(dir, plan.sequence, batchesOf(rows, plan, onRows)),
    );
    for (const table of made) tables.push(describe(dir, table));
  }
  const [rows, bytes] = [sum(tables, "rows"), sum(tables, "bytes")];
  const { text, ref } = bulkPartText({ set: plan.set, index: plan.index, rows, bytes, tables });
  await diskFiles.writeFileAtomic(`${dir}/part.json`, text);
  return ref;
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
  plan: PartPlan,
  onRows: (rows: number) => void,
): AsyncGenerator<BatchOp[], void> {
  let ops: BatchOp[] = [];
  let size = 0;
  let last: Placed | undefined;
  const take = ({ bytes, start }: Placed) => {
    const value = start + HEAD_BYTES + u32(bytes, start);
    const end = value + u32(bytes, start + 4);
    ops.push({
      type: "put",
      key: bytes.subarray(start + HEAD_BYTES, value),
      value: bytes.subarray(value, end),
    });
    size += end - start;
  };
  while (rows.next()) {
    const { bytes, start } = rows;
    if (last !== undefined && compareRows(last.bytes, last.start, bytes, start) === 0) {
      last = await chosen(last, { bytes, start }, plan);
      continue;
    }
    if (last !== undefined) take(last);
    last = { bytes, start };
    if (ops.length < BATCH_ROWS && size < BATCH_BYTES) continue;
    onRows(ops.length);
    yield ops;
    ops = [];
    size = 0;
  }
  if (last !== undefined) take(last);
  onRows(ops.length);
  yield ops;
}

/** Which of two rows with the same key counts. @throws {Error} If that cannot be known */
async function chosen(
  one: Placed,
  other: Placed,
  { duplicates, shares }: PartPlan,
): Promise<Placed> {
  const [a, b] = [originOf(one), originOf(other)];
  if (duplicates === "newest" && a.version !== b.version) {
    return a.version > b.version ? one : other;
  }
  const { bytes, start } = one;
  const from = start + HEAD_BYTES;
  const { hashKey, sortKey } = decodeKey(bytes.subarray(from, from + u32(bytes, start)))!;
  const [hash, sort] = [hashKey, sortKey].map((part) => jsonText(jsonBytes(part)));
  const places = [a, b].map(({ file, row }) => placeOf(shares[file]!, row));
  const [first, second] = (await Promise.all(places)).sort();
  const why = duplicates === "refuse"
    ? '--duplicates newest keeps the row with the largest value in the "version" column'
    : `both have version ${a.version}`;
  throw new Error(`${first} and ${second} have the same key (${hash}, ${sort}): ${why}`);
}

function originOf({ bytes, start }: Placed): RowOrigin {
  const version = new DataView(bytes.buffer, bytes.byteOffset + start + 16).getFloat64(0, true);
  return { file: u32(bytes, start + 8), row: u32(bytes, start + 12), version };
}
