// The manifest of a LevelDB: which table files it consists of. A crash may leave tables behind that were never
// finished and belong to no database, and those must not count as damage. Reads what LevelDB would read, and writes one for a
// database that is made of tables. Page: docs/internals/storage.md.

import { readFileSync } from "node:fs";
import { concatBytes, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { encodeVarints, varint } from "../../src/base/varint.ts";
import { crc32c } from "./file_checksum.ts";
import type { LevelVersion } from "../engine/checkpoint.ts";

const BLOCK_BYTES = 32 * 1024;
/** Checksum, length and type in front of each piece of a record. */
const HEAD_BYTES = 7;
const FULL = 1;
const FIRST = 2;
const MIDDLE = 3;
const LAST = 4;

/** What stands in front of a field of a record. */
const TAG = {
  COMPARATOR: 1,
  LOG: 2,
  NEXT_FILE: 3,
  LAST_SEQUENCE: 4,
  COMPACTION: 5,
  OLD_TABLE: 6,
  NEW_TABLE: 7,
  PREVIOUS_LOG: 9,
} as const;

export type { LevelVersion };

/** What the manifest says of one table. */
export interface LevelTable {
  readonly level: number;
  readonly number: number;
  readonly bytes: number;
  /** Smallest and largest key, each with LevelDB's tag of 8 bytes. */
  readonly smallest: Uint8Array;
  readonly largest: Uint8Array;
}

/** Behind a key in an SST file or a manifest: a little-endian u64 of the sequence and one byte that is 1 for a value. */
export const TAG_BYTES = 8;

/** A key without its tag. */
export function userKey(internal: Uint8Array): Uint8Array {
  return internal.subarray(0, -TAG_BYTES);
}

/** The sequence in the tag of a key. */
export function sequenceOf(internal: Uint8Array): number {
  let sequence = 0;
  for (let at = internal.length - 1; at > internal.length - TAG_BYTES; at--) {
    sequence = sequence * 256 + internal[at]!;
  }
  return sequence;
}

/** Takes apart what {@link LevelVersion} has of a table. @throws {RangeError} */
export function readLevelTable(entry: Uint8Array): LevelTable {
  const cursor = { at: 0 };
  const [level, number, bytes] = [0, 0, 0].map(() => varint(entry, cursor)) as [
    number,
    number,
    number,
  ];
  const key = () => {
    const length = varint(entry, cursor);
    return entry.subarray(cursor.at, cursor.at += length);
  };
  return { level, number, bytes, smallest: key(), largest: key() };
}

/** The SST files of a version. @throws {RangeError} */
export function tablesOf({ tables }: LevelVersion): LevelTable[] {
  return [...tables.values()].map(readLevelTable);
}

/** The inverse of {@link readLevelTable}. */
export function levelTableEntry(table: LevelTable): Uint8Array {
  const parts = [encodeVarints(table.level, table.number, table.bytes)];
  for (const key of [table.smallest, table.largest]) parts.push(encodeVarints(key.length), key);
  return concatBytes(parts);
}

/** Name of the file of a table. */
export function tableFileName(number: number): string {
  return `${String(number).padStart(6, "0")}.ldb`;
}

/** An open database can replace its manifest between the two reads. */
function readManifest(dir: string, missing?: string): [name: string, bytes: Uint8Array] {
  const name = fromUtf8(readFileSync(`${dir}/CURRENT`)).trim();
  if (!name.startsWith("MANIFEST-")) throw new RangeError("CURRENT names no manifest");
  try {
    return [name, readFileSync(`${dir}/${name}`)];
  } catch (error) {
    if (name === missing) throw error;
    return readManifest(dir, name);
  }
}

/** Decodes a manifest record that describes a whole database. */
export function versionOf(record: Uint8Array): LevelVersion {
  const version: LevelVersion = { tables: new Map(), lastSequence: 0, nextFile: 0 };
  takeEdit(record, version);
  return version;
}

/** What the database in `dir` consists of now. @throws {Error} If its manifest cannot be read. */
export function readVersion(dir: string): LevelVersion {
  const [current, manifest] = readManifest(dir);
  const version: LevelVersion = { tables: new Map(), lastSequence: 0, nextFile: 0 };
  const damaged = (at: number) => {
    throw new RangeError(`Corruption at ${at}`);
  };
  for (const record of recordsOf(manifest, damaged)) {
    takeEdit(record, version);
  }
  // Every manifest has it, behind the tables that were there when it was begun.
  if (version.nextFile === 0) throw new RangeError(`${current} is truncated`);
  const highest = Math.max(0, ...version.tables.keys(), Number(/\d+$/.exec(current)?.[0] ?? 0));
  version.nextFile = Math.max(version.nextFile, highest + 1);
  return version;
}

/** The manifest of a database that consists of these tables and has no log. */
export function manifestOf(
  { tables, lastSequence, nextFile }: LevelVersion,
): { readonly name: string; readonly bytes: Uint8Array } {
  const comparator = utf8("leveldb.BytewiseComparator");
  const parts = [
    encodeVarints(TAG.COMPARATOR, comparator.length),
    comparator,
    encodeVarints(TAG.LOG, 0, TAG.PREVIOUS_LOG, 0),
    encodeVarints(TAG.NEXT_FILE, nextFile + 1, TAG.LAST_SEQUENCE, lastSequence),
  ];
  const tag = Uint8Array.of(TAG.NEW_TABLE);
  for (const table of tables.values()) parts.push(tag, table);
  const name = `MANIFEST-${String(nextFile).padStart(6, "0")}`;
  return { name, bytes: logOf(concatBytes(parts)) };
}

/** One record as a log in LevelDB's format. */
function logOf(record: Uint8Array): Uint8Array {
  const pieces: Uint8Array[] = [];
  for (let at = 0; at === 0 || at < record.length;) {
    const end = Math.min(record.length, at + BLOCK_BYTES - HEAD_BYTES);
    const [isFirst, isLast] = [at === 0, end === record.length];
    const type = isFirst && isLast ? FULL : isFirst ? FIRST : isLast ? LAST : MIDDLE;
    const piece = new Uint8Array(HEAD_BYTES + end - at);
    piece[6] = type;
    piece.set(record.subarray(at, end), HEAD_BYTES);
    const view = new DataView(piece.buffer);
    view.setUint32(0, maskedCrc(crc32c(piece.subarray(6))), true);
    view.setUint16(4, end - at, true);
    pieces.push(piece);
    at = end;
  }
  return concatBytes(pieces);
}

/** As LevelDB writes the CRC-32C of what it stores. */
export function maskedCrc(crc: number): number {
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;
}

/**
 * The records of a log in LevelDB's format: pieces in blocks of 32 KiB.
 *
 * @param onDamage Hears where a piece is not what was written; LevelDB goes on behind its block, and so does this.
 */
export function* recordsOf(
  log: Uint8Array,
  onDamage: (offset: number) => void,
): Generator<Uint8Array, void> {
  const view = new DataView(log.buffer, log.byteOffset);
  let pieces: Uint8Array[] | undefined;
  for (let at = 0; at + HEAD_BYTES <= log.length;) {
    const left = BLOCK_BYTES - at % BLOCK_BYTES;
    if (left < HEAD_BYTES) {
      at += left;
      continue;
    }
    const type = log[at + 6]!;
    const start = at + HEAD_BYTES;
    const end = start + view.getUint16(at + 4, true);
    // The end of what was written, perhaps in the middle of a record.
    if (type === 0 || end > log.length) return;
    if (maskedCrc(crc32c(log.subarray(at + 6, end))) !== view.getUint32(at, true)) {
      onDamage(at);
      pieces = undefined;
      at += left;
      continue;
    }
    if (type === FULL || type === FIRST) pieces = [];
    pieces?.push(log.subarray(start, end));
    if (pieces !== undefined && (type === FULL || type === LAST)) yield concatBytes(pieces);
    at = end;
  }
}

/** Takes over what one record of the manifest changes. @throws {RangeError} */
function takeEdit(edit: Uint8Array, version: LevelVersion): void {
  const cursor = { at: 0 };
  const skipText = () => {
    const length = varint(edit, cursor);
    cursor.at += length;
  };
  while (cursor.at < edit.length) {
    const tag = varint(edit, cursor);
    switch (tag) {
      case TAG.COMPARATOR:
        skipText();
        break;
      case TAG.LOG:
        version.log = varint(edit, cursor);
        break;
      case TAG.PREVIOUS_LOG:
        varint(edit, cursor);
        break;
      case TAG.NEXT_FILE:
        version.nextFile = varint(edit, cursor);
        break;
      case TAG.LAST_SEQUENCE:
        version.lastSequence = varint(edit, cursor);
        break;
      case TAG.COMPACTION:
        varint(edit, cursor);
        skipText();
        break;
      case TAG.OLD_TABLE:
        varint(edit, cursor);
        version.tables.delete(varint(edit, cursor));
        break;
      case TAG.NEW_TABLE: {
        const start = cursor.at;
        varint(edit, cursor);
        const number = varint(edit, cursor);
        varint(edit, cursor);
        skipText();
        skipText();
        version.tables.set(number, edit.subarray(start, cursor.at));
        break;
      }
      default:
        throw new RangeError(`Unknown tag ${tag} in a manifest`);
    }
  }
}
