// Parses and verifies the blocks of an SST file without LevelDB, for scrubs, backups and offline tools.
// docs/internals/storage.md, "Corruption detection".

import { blocks } from "../../src/base/block_pool.ts";
import { type Cursor, varint } from "../../src/base/varint.ts";
import { crc32c } from "./file_checksum.ts";
import { maskedCrc } from "./level_manifest.ts";

/** The last bytes of a table: two handles, padding, and LevelDB's magic number. */
export const FOOTER_BYTES = 48;
export const MAGIC = [0x57, 0xfb, 0x80, 0x8b, 0x24, 0x75, 0x47, 0xdb];
/** Behind each block: how it is compressed, and the masked CRC-32C of block and that byte. */
export const TRAILER_BYTES = 5;
const SNAPPY = 1;
/** Bytes of rows that a synchronous check reads at a time. */
export const BLOCK_READ_BYTES = 256 * 1024;

/** Where a block stands in its table. */
export interface Handle {
  readonly offset: number;
  readonly size: number;
}

/** A block that is not what was written. */
export class Damage extends Error {
  override readonly name = "Damage";
}

/** Whether a check failed because of what is in the table, and not because it could not be read. */
export function isTableDamage(error: unknown): error is Error {
  return error instanceof Damage || error instanceof RangeError;
}

/** Checks a table file that is in memory, and returns what is corrupt in it, if anything. */
export function corruptionIn(table: Uint8Array): string | undefined {
  try {
    const check = tableCheck(table.length, BLOCK_READ_BYTES);
    for (let step = check.next(); !step.done;) {
      const { offset, length } = step.value;
      step = check.next(table.subarray(offset, offset + length));
    }
    return undefined;
  } catch (error) {
    if (isTableDamage(error)) return error.message;
    throw error;
  }
}

/**
 * Verifies a file without blocking on the disk, and yields the size of each piece that it has read.
 *
 * @throws {Damage | RangeError} Or an error of the file system.
 */
export async function* verifyTable(path: string, pieceBytes: number): AsyncGenerator<number, void> {
  using file = await Deno.open(path);
  const check = tableCheck((await file.stat()).size, pieceBytes);
  for (let step = check.next(); !step.done;) {
    const { offset, length, isRows } = step.value;
    const buffer = isRows ? blocks.take(length) : new Uint8Array(length);
    file.seekSync(offset, Deno.SeekMode.Start);
    let filled = 0;
    while (filled < length) {
      const read = await file.read(buffer.subarray(filled, length));
      if (read === null) break;
      filled += read;
    }
    step = check.next(buffer.subarray(0, filled));
    if (isRows) blocks.give(buffer);
    yield length;
  }
}

/** A piece of a table file that a check wants to see. */
export interface TablePiece {
  readonly offset: number;
  readonly length: number;
  /** It consists of blocks of rows, whose bytes the check does not keep. */
  readonly isRows: boolean;
}

/**
 * A whole check of one table, for a reader with a pace of its own: each piece that is yielded is
 * answered with its bytes.
 *
 * @param size Bytes of the file.
 * @param pieceBytes Blocks of rows are asked for in pieces of about so many bytes.
 * @param rowBytesMax Bytes of rows to check.
 * @returns Bytes of rows checked.
 */
export function* tableCheck(
  size: number,
  pieceBytes: number,
  rowBytesMax = Infinity,
): Generator<TablePiece, number, Uint8Array> {
  function* read(
    offset: number,
    length: number,
    isRows = false,
  ): Generator<TablePiece, Uint8Array, Uint8Array> {
    if (offset < 0 || length < 0 || offset + length > size) {
      throw new Damage(`a block of ${length} bytes at ${offset}, in a file of ${size}`);
    }
    const bytes = yield { offset, length, isRows };
    if (bytes.length !== length) throw new Damage(`the file ends at ${offset + bytes.length}`);
    return bytes;
  }
  if (size < FOOTER_BYTES) throw new Damage(`${size} bytes are too few`);
  const footer = yield* read(size - FOOTER_BYTES, FOOTER_BYTES);
  if (MAGIC.some((byte, i) => footer[40 + i] !== byte)) throw new Damage("no magic number");
  const cursor = { at: 0 };
  const content = function* (handle: Handle) {
    return contentOf(yield* read(handle.offset, handle.size + TRAILER_BYTES), handle.offset);
  };
  // A damaged filter would hide rows.
  for (const filter of handlesIn(yield* content(handleAt(footer, cursor)))) yield* content(filter);
  const index = yield* content(handleAt(footer, cursor));
  let checked = 0;
  for (const piece of piecesOf(handlesIn(index), pieceBytes)) {
    const first = piece[0]!.offset;
    const last = piece.at(-1)!;
    if (checked + last.offset + last.size - first > rowBytesMax) break;
    const bytes = yield* read(first, last.offset + last.size + TRAILER_BYTES - first, true);
    for (const { offset, size } of piece) {
      checkBlock(bytes.subarray(offset - first, offset - first + size + TRAILER_BYTES), offset);
      checked += size;
    }
  }
  return checked;
}

/** Blocks that follow each other, together about `pieceBytes` long. */
function* piecesOf(handles: Iterable<Handle>, pieceBytes: number): Generator<Handle[], void> {
  let piece: Handle[] = [];
  let bytes = 0;
  for (const handle of handles) {
    const before = piece.at(-1);
    const follows = before === undefined ||
      before.offset + before.size + TRAILER_BYTES === handle.offset;
    if (piece.length > 0 && (!follows || bytes + handle.size > pieceBytes)) {
      yield piece;
      piece = [];
      bytes = 0;
    }
    piece.push(handle);
    bytes += handle.size + TRAILER_BYTES;
  }
  if (piece.length > 0) yield piece;
}

/** @param block With its trailer. @throws {Damage} If it is not what its checksum says. */
function checkBlock(block: Uint8Array, offset: number): void {
  const size = block.length - TRAILER_BYTES;
  const crc = crc32c(block.subarray(0, size + 1));
  const stored = new DataView(block.buffer, block.byteOffset).getUint32(size + 1, true);
  if (maskedCrc(crc) !== stored) throw new Damage(`wrong checksum of the block at ${offset}`);
}

/** Content of a block with its trailer. @throws {Damage} */
export function contentOf(block: Uint8Array, offset: number): Uint8Array {
  checkBlock(block, offset);
  const content = block.subarray(0, block.length - TRAILER_BYTES);
  return block[content.length] === SNAPPY ? unsnappy(content) : content;
}

/** Handles of the blocks of rows, from the index block; `last`: a key at or behind the block's last one, with its tag. */
export function* handlesIn(index: Uint8Array): Generator<Handle & { last: Uint8Array }, void> {
  const restarts = new DataView(index.buffer, index.byteOffset).getUint32(index.length - 4, true);
  const end = index.length - 4 - 4 * restarts;
  const cursor = { at: 0 };
  while (cursor.at < end) {
    varint(index, cursor);
    const keyBytes = varint(index, cursor);
    const valueBytes = varint(index, cursor);
    const last = index.subarray(cursor.at, cursor.at += keyBytes);
    const next = cursor.at + valueBytes;
    yield { ...handleAt(index, cursor), last };
    cursor.at = next;
  }
}

export function handleAt(bytes: Uint8Array, cursor: Cursor): Handle {
  const offset = varint(bytes, cursor);
  return { offset, size: varint(bytes, cursor) };
}

/** Decompresses a block in Snappy's raw format. @throws {Damage} If it is none. */
function unsnappy(packed: Uint8Array): Uint8Array {
  const cursor = { at: 0 };
  const out = new Uint8Array(varint(packed, cursor));
  let to = 0;
  const need = (ok: boolean) => {
    if (!ok) throw new Damage("a compressed block that cannot be read");
  };
  const little = (count: number): number => {
    let value = 0;
    for (let i = 0; i < count; i++) value += packed[cursor.at++]! * 256 ** i;
    return value;
  };
  while (cursor.at < packed.length) {
    const tag = packed[cursor.at++]!;
    if ((tag & 3) === 0) {
      const short = tag >>> 2;
      const length = 1 + (short < 60 ? short : little(short - 59));
      need(cursor.at + length <= packed.length && to + length <= out.length);
      out.set(packed.subarray(cursor.at, cursor.at + length), to);
      cursor.at += length;
      to += length;
      continue;
    }
    const length = (tag & 3) === 1 ? 4 + ((tag >>> 2) & 7) : 1 + (tag >>> 2);
    const back = (tag & 3) === 1 ? ((tag >>> 5) << 8) + little(1) : little((tag & 3) === 2 ? 2 : 4);
    need(back > 0 && back <= to && to + length <= out.length);
    for (let i = 0; i < length; i++, to++) out[to] = out[to - back]!;
  }
  need(to === out.length);
  return out;
}
