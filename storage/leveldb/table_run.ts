// A run: LevelDB tables that were made elsewhere, sorted, not overlapping, each key once, for a database to take in
// (joined_tables.ts). Invariant: what `inspectRun` has passed hides no row and is hidden by none: the order of all keys,
// the place of each row and its checksum are proven row by row, because LevelDB looks at none of them.
// docs/internals/storage.md, "Bulk-load ingestion".

import { compareBytes, EMPTY, fromHex, toHex } from "../../src/base/bytes.ts";
import { isUserKey } from "../../src/schema/key_format.ts";
import type { RunTable, TableRun } from "../engine/checkpoint.ts";
import { readPages } from "../fs/broken_pages.ts";
import { threadScheduler } from "../../src/runtime/scheduler.ts";
import { diskFiles } from "../fs/disk_files.ts";
import { type LevelTable, TAG_BYTES } from "./level_manifest.ts";
import { isTableDamage, tableCheck } from "./level_tables.ts";
import { versionsInTable } from "./level_versions.ts";
import { RowCheck } from "./row_checksum.ts";

/** A table cannot be taken in. */
export class RunProblem extends Error {
  override readonly name = "RunProblem";
}

type RowListener = (key: Uint8Array, stored: Uint8Array) => void;

/** Rows between two looks whether other work wants a turn. */
const ROWS_AT_ONCE = 2000;
/** Blocks of rows are read apart from the ends of a table. */
const ROW_PIECE_BYTES = 256 * 1024;

/**
 * Reads every row of a run.
 *
 * @param names Of the tables in `dir`, in the order of their keys.
 * @param owns Whether a row belongs where the run shall go.
 * @param onRow Sees every intact row in key order.
 * @yields Rows read so far, now and then.
 * @throws {RunProblem} What is wrong, with the name of the table.
 */
export function* inspectRun(
  dir: string,
  names: readonly string[],
  owns: (key: Uint8Array) => boolean,
  onRow?: RowListener,
): Generator<number, TableRun> {
  const check = new RowCheck(true);
  const tables: RunTable[] = [];
  let rows = 0;
  let firstSequence = Infinity;
  let lastSequence = 0;
  let before: Uint8Array | undefined;
  for (const name of names) {
    const fail = (what: string): never => {
      throw new RunProblem(`Table ${name}: ${what}`);
    };
    const bytes = checkEnds(`${dir}/${name}`, fail);
    let first: Uint8Array | undefined;
    let last = EMPTY;
    for (const { key, sequence, stored } of versionsInTable(`${dir}/${name}`, EMPTY, fail)) {
      if (before !== undefined && compareBytes(before, key) >= 0) fail("its keys are out of order");
      if (stored === undefined) fail("it contains a tombstone");
      if (!isUserKey(key)) fail("a key is not a valid row key");
      if (!owns(key)) fail("a row belongs to another partition");
      let opened: Uint8Array | undefined;
      try {
        opened = check.open(key, stored);
      } catch (error) {
        fail((error as Error).message);
      }
      onRow?.(key, opened!);
      before = key;
      last = internalKey(key, sequence);
      first ??= last;
      firstSequence = Math.min(firstSequence, sequence);
      lastSequence = Math.max(lastSequence, sequence);
      if (++rows % ROWS_AT_ONCE === 0) yield rows;
    }
    if (first === undefined) return fail("it has no row");
    tables.push({ name, bytes, smallest: toHex(first), largest: toHex(last) });
  }
  return { tables, rows, firstSequence: rows === 0 ? 0 : firstSequence, lastSequence };
}

/** As {@link inspectRun}, with turns for others in between. */
export async function inspectSlowly(
  dir: string,
  names: readonly string[],
  owns: (key: Uint8Array) => boolean,
  onRows: (rows: number) => void = () => {},
  onRow?: RowListener,
): Promise<TableRun> {
  const steps = inspectRun(dir, names, owns, onRow);
  for (let step = steps.next();; step = steps.next()) {
    if (step.done) return step.value;
    onRows(step.value);
    await threadScheduler.yield();
  }
}

/** Index, filter and footer of a table: LevelDB ends the process at some damages there. @returns Its size */
function checkEnds(path: string, fail: (what: string) => never): number {
  if (!diskFiles.exists(path)) return fail("it is missing");
  const file = diskFiles.open(path, "read");
  try {
    const size = file.size();
    const check = tableCheck(size, ROW_PIECE_BYTES, 0);
    for (let step = check.next(); !step.done;) {
      const { offset, length } = step.value;
      step = check.next(readPages(file, offset, length));
    }
    return size;
  } catch (error) {
    if (!isTableDamage(error)) throw error;
    return fail(error.message);
  } finally {
    file.close();
  }
}

/** A user's key, then sequence and type "value" in 8 bytes, little-endian. */
function internalKey(key: Uint8Array, sequence: number): Uint8Array {
  const bytes = new Uint8Array(key.length + TAG_BYTES);
  bytes.set(key);
  bytes[key.length] = 1;
  for (let at = key.length + 1, rest = sequence; rest > 0; at++) {
    bytes[at] = rest % 256;
    rest = Math.floor(rest / 256);
  }
  return bytes;
}

/** The tables of a run as a manifest describes them, under new numbers. */
export function describeRun(run: TableRun, firstNumber: number): LevelTable[] {
  return run.tables.map(({ bytes, smallest, largest }, i) => ({
    level: 0,
    number: firstNumber + i,
    bytes,
    smallest: fromHex(smallest)!,
    largest: fromHex(largest)!,
  }));
}
