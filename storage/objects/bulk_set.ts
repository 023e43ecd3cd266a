// A set: rows as finished tables, in a folder or a store, for a bulk load. Invariants: without `set.json` there is no set;
// what is read here names only files of the set, and its tables are in order and do not overlap, as far as they say.
// Whether the tables are what they say, their reader proves (storage/leveldb). docs/internals/storage.md, "Sets".

import { compareBytes, fromHex } from "../../src/base/bytes.ts";
import {
  BULK_VERSION,
  type BulkPart,
  type BulkPartRef,
  type BulkSet,
  type BulkTable,
} from "../../src/schema/bulk_records.ts";
import { USER_KEYS_END } from "../../src/schema/key_format.ts";
import { DATA_VERSION } from "../../src/schema/value_format.ts";
import { StoreProblem } from "./object_store.ts";
import { readRecord, recordText, sha256Hex } from "./record_text.ts";

/** Its existence is the set. */
export const SET_FILE = "set.json";
/** Behind the key of a row in an internal key. */
const TAG_BYTES = 8;
const TABLE_NAME = /^\d{6,16}\.ldb$/;

/** Name of a file of a part, from the folder of the set on. */
export function partFile(index: number, name = "part.json"): string {
  return `${index}/${name}`;
}

/** Reads a file of a set as a whole, by its name from the folder of the set on. */
export type ReadSetFile = (name: string) => Promise<Uint8Array>;

/** A part's text, and how the set names it. */
export function bulkPartText(
  part: Omit<BulkPart, "version" | "requires">,
): { readonly text: Uint8Array; readonly ref: BulkPartRef } {
  const whole: BulkPart = { version: BULK_VERSION, requires: [], ...part };
  const text = recordText(whole);
  return { text, ref: { rows: part.rows, bytes: part.bytes, sha256: sha256Hex(text) } };
}

/** The text of {@link SET_FILE}, which is written last. */
export function bulkSetText(
  set: Omit<BulkSet, "version" | "requires" | "dataVersion" | "rows" | "bytes">,
): Uint8Array {
  const head = { version: BULK_VERSION, requires: [], dataVersion: DATA_VERSION };
  const whole: BulkSet = { ...head, ...set, ...sumOf(set.parts) };
  return recordText(whole);
}

/** What a set says of itself. @throws {StoreProblem} `absent`: it is none; `wrong`: it cannot be used. */
export async function readBulkSet(read: ReadSetFile): Promise<BulkSet> {
  const set = readRecord<BulkSet>(await read(SET_FILE), SET_FILE);
  const { rows, bytes } = sumOf(set.parts);
  if (set.dataVersion !== DATA_VERSION) {
    throw wrong(SET_FILE, `has values of version ${set.dataVersion}, expected ${DATA_VERSION}`);
  }
  if (set.parts.length === 0) throw wrong(SET_FILE, "lists no parts");
  if (rows !== set.rows || bytes !== set.bytes) throw wrong(SET_FILE, "has inconsistent totals");
  return set;
}

/** Rows of a set that have expired for sure. @param now Unix seconds */
export function expiredRows({ rows, endless, lastEnd, ends }: BulkSet, now: number): number {
  if (lastEnd > 0 && lastEnd <= now) return Math.max(0, rows - endless);
  const known = (ends ?? []).filter(([end]) => end <= now);
  // Of rows with the same key all are counted, and one is there: it may live.
  return Math.min(rows - 1, known.reduce((sum, [, count]) => sum + count, 0));
}

/** What a part says of itself, after {@link readBulkSet}. @throws {StoreProblem} */
export async function readBulkPart(
  read: ReadSetFile,
  set: BulkSet,
  index: number,
): Promise<BulkPart> {
  const name = partFile(index);
  const ref = set.parts[index];
  if (ref === undefined) throw wrong(name, `is not one of the dataset's ${set.parts.length} parts`);
  const text = await read(name);
  if (sha256Hex(text) !== ref.sha256) throw wrong(name, "does not match the dataset's manifest");
  const part = readRecord<BulkPart>(text, name);
  if (part.set !== set.id || part.index !== index) throw wrong(name, "belongs to another part");
  const { rows, bytes } = sumOf(part.tables);
  if (rows !== ref.rows || bytes !== ref.bytes) throw wrong(name, "has inconsistent totals");
  const problem = tablesProblem(part.tables);
  if (problem !== undefined) throw wrong(name, problem);
  return part;
}

function sumOf(
  parts: readonly { readonly rows: number; readonly bytes: number }[],
): { rows: number; bytes: number } {
  let [rows, bytes] = [0, 0];
  for (const part of parts) {
    rows += part.rows;
    bytes += part.bytes;
  }
  return { rows, bytes };
}

/** What is wrong with tables that would hide rows, or are no files of the set. */
function tablesProblem(tables: readonly BulkTable[]): string | undefined {
  const names = new Set<string>();
  let before: Uint8Array | undefined;
  for (const { name, rows, smallest, largest } of tables) {
    if (!TABLE_NAME.test(name) || names.has(name)) {
      return "lists an invalid SST file name " +
        `${JSON.stringify(name)}`;
    }
    names.add(name);
    const [first, last] = [keyOf(smallest), keyOf(largest)];
    if (first === undefined || last === undefined || rows < 1) {
      return `has no key range for ${name}`;
    }
    if (compareBytes(first, last) > 0) return `has the keys of ${name} in the wrong order`;
    if (before !== undefined && compareBytes(before, first) >= 0) {
      return `lists ${name} after an SST file with larger keys`;
    }
    if (compareBytes(last, USER_KEYS_END) >= 0) return `has invalid row keys in ${name}`;
    before = last;
  }
  return undefined;
}

/** The row's key of an internal key. */
function keyOf(internal: string): Uint8Array | undefined {
  return fromHex(internal)?.subarray(0, -TAG_BYTES);
}

function wrong(name: string, what: string): StoreProblem {
  return new StoreProblem("wrong", `"${name}" ${what}`);
}
