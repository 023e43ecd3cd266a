// The versions of rows in the files of a LevelDB, as far as they can still be read, without LevelDB: part of
// level_rescue.ts. Invariant: a block counts only if its checksum is right, or it is reported.

import { basename } from "node:path";
import { getU64LE } from "../../src/base/integers.ts";
import { compareBytes, EMPTY, fromUtf8, toHex } from "../../src/base/bytes.ts";
import { nextCrc32c } from "../../src/base/crc.ts";
import { type FileHandle, FilesError } from "../../src/base/files.ts";
import { readPages } from "../fs/broken_pages.ts";
import { diskFiles } from "../fs/disk_files.ts";
import { varint } from "../../src/base/varint.ts";
import { maskedCrc, recordsOf, sequenceOf, TAG_BYTES, userKey } from "./level_manifest.ts";
import {
  contentOf,
  Damage,
  FOOTER_BYTES,
  type Handle,
  handleAt,
  handlesIn,
  isTableDamage,
  MAGIC,
  TRAILER_BYTES,
} from "./level_tables.ts";

/** What became of a row at one moment. */
export interface Version {
  readonly key: Uint8Array;
  /** Larger = later. */
  readonly sequence: number;
  /** As LevelDB has it; `undefined` = removed. */
  readonly stored: Uint8Array | undefined;
}

/** Hears of a place that cannot be read, in words that are the same each time. */
export type Report = (place: string) => void;

/** The block that names the filter of a table has this key, or nothing in it. */
const FILTER_NAME = "filter.leveldb.BuiltinBloomFilter2";
/** An empty block: one restart, and their number. */
const EMPTY_BLOCK_BYTES = 8;

/** Versions in a table from a key on, in the order of their keys, the newest of a key first. */
export function* versionsInTable(
  path: string,
  from: Uint8Array,
  report: Report,
  read: typeof readPages = readBytes,
): Generator<Version, void> {
  const name = basename(path);
  const file = opened(path);
  if (file === undefined) return report(`SST file ${name}: it is missing`);
  try {
    const table = new TableFile(file, read, (reason) => report(`Table ${name}: ${reason}`));
    for (const block of table.blocks(from)) {
      try {
        for (const version of versionsIn(block)) {
          if (compareBytes(version.key, from) >= 0) yield version;
        }
      } catch (error) {
        if (!isTableDamage(error)) throw error;
        report(`SST file ${name}: a block has a valid checksum but invalid content`);
      }
    }
  } finally {
    file.close();
  }
}

function readBytes(file: FileHandle, offset: number, size: number): Uint8Array {
  const bytes = new Uint8Array(size);
  file.read(bytes, offset);
  return bytes;
}

function opened(path: string): FileHandle | undefined {
  try {
    return diskFiles.open(path, "read");
  } catch (error) {
    if (error instanceof FilesError && error.kind === "notFound") return undefined;
    throw error;
  }
}

class TableFile {
  readonly #file: FileHandle;
  readonly #readFile: typeof readPages;
  readonly #size: number;
  readonly #report: Report;

  constructor(file: FileHandle, read: typeof readPages, report: Report) {
    this.#readFile = read;
    this.#file = file;
    this.#size = file.size();
    this.#report = report;
  }

  /** The blocks of rows that are whole, without those that end before a key. */
  *blocks(from: Uint8Array): Generator<Uint8Array, void> {
    const handles = this.#index();
    if (typeof handles === "string") return yield* this.#blocksInRow(handles);
    let before = "the first";
    for (const handle of handles) {
      const last = userKey(handle.last);
      const name = toHex(last);
      if (compareBytes(last, from) >= 0) {
        const block = this.#content(handle, ` (rows from ${before} to ${name})`);
        if (block !== undefined) yield block;
      }
      before = name;
    }
  }

  /** @returns The handles of its blocks, or what is wrong with the index. */
  #index(): (Handle & { last: Uint8Array })[] | string {
    try {
      const footer = this.#read({ offset: this.#size - FOOTER_BYTES, size: FOOTER_BYTES });
      if (MAGIC.some((byte, i) => footer[40 + i] !== byte)) throw new Damage("no magic number");
      const cursor = { at: 0 };
      handleAt(footer, cursor);
      const { offset, size } = handleAt(footer, cursor);
      return [
        ...handlesIn(contentOf(this.#read({ offset, size: size + TRAILER_BYTES }), offset)),
      ];
    } catch (error) {
      if (!isTableDamage(error)) throw error;
      return error.message;
    }
  }

  #content({ offset, size }: Handle, where: string): Uint8Array | undefined {
    try {
      return contentOf(this.#read({ offset, size: size + TRAILER_BYTES }), offset);
    } catch (error) {
      if (!isTableDamage(error)) throw error;
      this.#report(error.message + where);
      return undefined;
    }
  }

  /**
   * Blocks follow each other from the start of the file on, and each ends where its checksum is right. Behind those of
   * rows come a filter, the block that names it, and the index: there nothing is missing.
   *
   * @param reason Why that is not looked up.
   */
  *#blocksInRow(reason: string): Generator<Uint8Array, void> {
    const table = this.#read({ offset: 0, size: this.#size });
    let held: Uint8Array | undefined;
    let start = 0;
    for (let end = endOfBlock(table, 0); end > 0; end = endOfBlock(table, start)) {
      const block = contentOf(table.subarray(start, end), start);
      const isEmpty = block.length === EMPTY_BLOCK_BYTES;
      if (isEmpty || fromUtf8(block.subarray(3, 3 + FILTER_NAME.length)) === FILTER_NAME) {
        if (isEmpty && held !== undefined) yield held;
        return;
      }
      if (held !== undefined) yield held;
      held = block;
      start = end;
    }
    if (held !== undefined) yield held;
    this.#report(`no index (${reason}), and nothing can be found after byte ${start}`);
  }

  #read({ offset, size }: Handle): Uint8Array {
    if (offset < 0 || offset + size > this.#size) throw new Damage(`no block at ${offset}`);
    return this.#readFile(this.#file, offset, size);
  }
}

/** @returns Where the trailer of the block at `start` ends, or -1. */
function endOfBlock(table: Uint8Array, start: number): number {
  const view = new DataView(table.buffer);
  let crc = -1;
  for (let at = start; at + TRAILER_BYTES <= table.length; at++) {
    const type = table[at]!;
    crc = nextCrc32c(crc, type);
    // Compressed or not.
    if (type <= 1 && maskedCrc(~crc >>> 0) === view.getUint32(at + 1, true)) {
      return at + TRAILER_BYTES;
    }
  }
  return -1;
}

/** @throws {Damage | RangeError} */
function* versionsIn(block: Uint8Array): Generator<Version, void> {
  const view = new DataView(block.buffer, block.byteOffset, block.length);
  const end = block.length - 4 - 4 * view.getUint32(block.length - 4, true);
  const cursor = { at: 0 };
  let before = EMPTY;
  while (cursor.at < end) {
    const shared = varint(block, cursor);
    const own = varint(block, cursor);
    const length = varint(block, cursor);
    const valueAt = cursor.at + own;
    const tagAt = shared + own - TAG_BYTES;
    if (shared > before.length || valueAt + length > end || tagAt < 0) throw new Damage("no row");
    const key = new Uint8Array(shared + own);
    key.set(before.subarray(0, shared));
    key.set(block.subarray(cursor.at, valueAt), shared);
    cursor.at = valueAt + length;
    before = key;
    yield {
      key: key.subarray(0, tagAt),
      sequence: sequenceOf(key),
      stored: key[tagAt] === 1 ? block.subarray(valueAt, cursor.at) : undefined,
    };
  }
}

/** Versions in a write-ahead log of LevelDB, in the same order. */
export function versionsInLog(path: string, report: Report): Version[] {
  const versions: Version[] = [];
  const name = basename(path);
  const file = diskFiles.open(path, "read");
  const log = readPages(file, 0, file.size());
  file.close();
  for (const batch of recordsOf(log, (at) => report(`Log ${name}: wrong checksum at ${at}`))) {
    let sequence = getU64LE(batch, 0);
    // Behind it their number, in 4 bytes.
    const cursor = { at: 12 };
    const part = () => {
      const length = varint(batch, cursor);
      return batch.subarray(cursor.at, cursor.at += length);
    };
    while (cursor.at < batch.length) {
      const isValue = batch[cursor.at++] === 1;
      versions.push({ key: part(), sequence: sequence++, stored: isValue ? part() : undefined });
    }
  }
  return versions.sort((a, b) => compareBytes(a.key, b.key) || b.sequence - a.sequence);
}
