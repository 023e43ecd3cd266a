// The rows of a range answer as one byte string inside the message: many rows cost one value of msgpack, and one
// copy at the receiver, instead of three each. All integers are unsigned 32-bit little-endian:
//
//   count
//   count x { key length x 4 + 2 (has expiry) + 1 (has value) | key | value length | value | expiry }
//
// A server writes rows into the block as it reads them, so that none of them lives as an object until the answer is
// complete: with 3000 rows as two arrays each a server collected garbage for twice as long, held 50 to 60 MB more and
// answered 0.7 times as many such reads. The reader gets rows that share one copy of the block, so they outlive
// the received frame. Page: docs/internals/wire-protocol.md, "Rows".

import { blocks } from "../../base/block_pool.ts";
import { copyWords, EMPTY, viewOf } from "../../base/bytes.ts";
import { getU32LE, putU32LE } from "../../base/integers.ts";
import { bytes, type Field, type Of, optional, SchemaError, struct, u32 } from "./field.ts";
import type { Unpacker } from "./pack.ts";
import { OFFSETS_PER_ROW, RowPage, type Rows } from "../row_page.ts";

/** One row of a range read. `value` is absent when only keys were asked for. */
export const row = struct({ key: bytes, value: optional(bytes), expireTs: optional(u32) });

export type Row = Of<typeof row>;

const HAS_VALUE = 1;
const HAS_EXPIRY = 2;
const COUNT_BYTES = 4;
/** Shortest row: the head of an empty key. Bounds what a count may promise. */
const ROW_BYTES_MIN = 4;
/** A row without its key and value at most. */
const ROW_HEADS_BYTES = 12;

/** Takes a row where it lies: its key, and its value, which is empty if there is none; `expireTs` -1 = it has none. */
export type RowVisitor = (
  bytes: Uint8Array,
  keyAt: number,
  keyEnd: number,
  valueAt: number,
  valueEnd: number,
  expireTs: number,
) => void;

/** See the file comment. Rows are added, and then it is read. */
export class RowBlock {
  /** Rows lie in pieces that are used again, one after the other, until the block is asked for. */
  #pieces: Uint8Array[] = [];
  readonly #lengths: number[] = [];
  #piece: Uint8Array = EMPTY;
  #pieceView: DataView | undefined;
  #used = 0;
  #whole: Uint8Array | undefined;
  #isMoved = false;
  #count = 0;
  #dataBytes = 0;
  #rows: readonly Row[] | undefined;

  static of(rows: Iterable<Row>): RowBlock {
    const block = new RowBlock();
    for (const { key, value, expireTs } of rows) block.add(key, value, expireTs);
    return block;
  }

  /** @throws {SchemaError} */
  static received(plain: unknown, path: string): RowBlock {
    if (!(plain instanceof Uint8Array)) {
      throw new SchemaError(`Field "${path}": expected a block of rows`);
    }
    const block = new RowBlock();
    block.#whole = new Uint8Array(plain);
    const rows = decodeRows(block.#whole, path);
    block.#rows = rows;
    block.#count = rows.length;
    for (const { key, value } of rows) block.#dataBytes += key.length + (value?.length ?? 0);
    return block;
  }

  /** Rows in it. */
  get count(): number {
    return this.#count;
  }

  /** Bytes of their keys and values. */
  get dataBytes(): number {
    return this.#dataBytes;
  }

  /** Copies a row behind the others. */
  add(key: Uint8Array, value: Uint8Array | undefined, expireTs?: number): void {
    let at = this.#startRow(key.length, value?.length, expireTs);
    const bytes = this.#piece;
    bytes.set(key, at);
    at += key.length;
    if (value !== undefined) {
      putU32LE(bytes, at, value.length);
      bytes.set(value, at + 4);
      at += 4 + value.length;
    }
    this.#endRow(at, expireTs);
  }

  /**
   * As {@link add}, for a row of the storage engine without the first bytes of its key and its value.
   *
   * @param valueAt `undefined` leaves the value out.
   */
  addFrom(
    rows: Rows,
    row: number,
    keyAt: number,
    valueAt: number | undefined,
    expireTs?: number,
  ): void {
    if (!(rows instanceof RowPage)) {
      const value = valueAt === undefined ? undefined : rows.value(row, valueAt);
      return this.add(rows.key(row, keyAt), value, expireTs);
    }
    const { offsets } = rows;
    const first = OFFSETS_PER_ROW * row;
    const valueBytes = valueAt === undefined ? undefined : rows.valueLength(row) - valueAt;
    let at = this.#startRow(rows.keyLength(row) - keyAt, valueBytes, expireTs);
    const target = this.#pieceView ??= viewOf(this.#piece);
    at = copyWords(rows.keyView, offsets[first]! + keyAt, offsets[first + 1]!, target, at);
    if (valueBytes !== undefined) {
      const end = offsets[first + 3]!;
      target.setUint32(at, valueBytes, true);
      at = copyWords(rows.valueView, end - valueBytes, end, target, at + 4);
    }
    this.#endRow(at, expireTs);
  }

  /** Makes room for a row, and writes its first word. @returns Where its key goes. */
  #startRow(
    keyBytes: number,
    valueBytes: number | undefined,
    expireTs: number | undefined,
  ): number {
    if (this.#whole !== undefined || this.#isMoved) {
      throw new Error("The rows of this block are complete");
    }
    const dataBytes = keyBytes + (valueBytes ?? 0);
    if (this.#used + ROW_HEADS_BYTES + dataBytes > this.#piece.length) {
      this.#endPiece();
      this.#piece = blocks.take(ROW_HEADS_BYTES + dataBytes);
      this.#pieceView = undefined;
    }
    const flags = (valueBytes === undefined ? 0 : HAS_VALUE) +
      (expireTs === undefined ? 0 : HAS_EXPIRY);
    putU32LE(this.#piece, this.#used, keyBytes * 4 + flags);
    this.#dataBytes += dataBytes;
    this.#count++;
    return this.#used + 4;
  }

  #endRow(at: number, expireTs: number | undefined): void {
    if (expireTs !== undefined) putU32LE(this.#piece, at, expireTs);
    this.#used = expireTs === undefined ? at : at + 4;
  }

  /** Turns the order of the rows around, which completes them. */
  reverse(): void {
    const whole = this.bytes();
    const turned = new Uint8Array(whole.length);
    putU32LE(turned, 0, this.#count);
    let to = whole.length;
    for (let at = COUNT_BYTES; at < whole.length;) {
      const next = rowEnd(whole, at);
      to -= next - at;
      turned.set(whole.subarray(at, next), to);
      at = next;
    }
    this.#whole = turned;
    this.#rows = undefined;
  }

  /** Bytes of the block. */
  get size(): number {
    if (this.#whole !== undefined) return this.#whole.length;
    return this.#lengths.reduce((sum, length) => sum + length, COUNT_BYTES + this.#used);
  }

  /** The block; no more rows can be added. */
  bytes(): Uint8Array {
    if (this.#whole === undefined) {
      const whole = new Uint8Array(this.size);
      this.moveTo(whole);
      this.#whole = whole;
    }
    return this.#whole;
  }

  /**
   * Writes the block over `target`, of its {@link size}, and is of no use afterwards: what rows lay in is used again.
   * A server sends its rows so, without an array for each answer.
   */
  moveTo(target: Uint8Array): void {
    if (this.#whole !== undefined) return target.set(this.#whole);
    putU32LE(target, 0, this.#count);
    let at = COUNT_BYTES;
    this.#leave((piece, length) => {
      target.set(piece.subarray(0, length), at);
      at += length;
    });
  }

  /** Shows every row where it lies, without an object for it. Afterwards as after {@link moveTo}. */
  drain(visit: RowVisitor): void {
    if (this.#whole !== undefined) return visitRows(this.#whole, COUNT_BYTES, visit);
    this.#leave((piece, length) => visitRows(piece.subarray(0, length), 0, visit));
  }

  /** Gives back what the rows lay in, after `take` has copied what is in it. */
  #leave(take: (piece: Uint8Array, length: number) => void): void {
    if (this.#isMoved) throw new Error("The rows of this block were moved");
    this.#endPiece();
    for (let i = 0; i < this.#pieces.length; i++) {
      const piece = this.#pieces[i]!;
      take(piece, this.#lengths[i]!);
      blocks.give(piece);
    }
    this.#pieces = [];
    this.#piece = EMPTY;
    this.#isMoved = true;
  }

  /** The rows, views of the block; no more can be added. */
  toArray(): readonly Row[] {
    return this.#rows ??= decodeRows(this.bytes(), "rows");
  }

  #endPiece(): void {
    if (this.#used > 0) {
      this.#pieces.push(this.#piece);
      this.#lengths.push(this.#used);
    }
    this.#used = 0;
  }
}

/** Rows of one answer. */
export const rowBlock: Field<RowBlock> = {
  examples: () => [RowBlock.of([])],
  code: (generator) => ({
    write: (rows) => `${rows}.moveTo(out.space(${rows}.size))`,
    read: `${generator.constant(readDirect)}(from)`,
  }),
  write: (rows) => rows.bytes(),
  read: (plain, path) => RowBlock.received(plain, path),
};

function readDirect(from: Unpacker): RowBlock {
  try {
    return RowBlock.received(from.bin(), "rows");
  } catch {
    // The general path reports what is wrong.
    return from.fail();
  }
}

/** @param bytes The rows are views of it. */
function decodeRows(bytes: Uint8Array, path: string): Row[] {
  const end = bytes.length;
  let at = COUNT_BYTES;
  const fail = (): never => {
    throw new SchemaError(`Field "${path}": the block of rows is truncated or has extra bytes`);
  };
  const count = end < COUNT_BYTES ? fail() : getU32LE(bytes, 0);
  if (count * ROW_BYTES_MIN > end) fail();
  const rows = new Array<Row>(count);
  for (let i = 0; i < count; i++) {
    if (at + 4 > end) fail();
    const head = getU32LE(bytes, at);
    const keyEnd = at + 4 + (head >>> 2);
    const key = bytes.subarray(at + 4, keyEnd);
    at = keyEnd;
    let value: Uint8Array | undefined;
    if ((head & HAS_VALUE) !== 0) {
      if (at + 4 > end) fail();
      const valueEnd = at + 4 + getU32LE(bytes, at);
      value = bytes.subarray(at + 4, valueEnd);
      at = valueEnd;
    }
    let expireTs: number | undefined;
    if ((head & HAS_EXPIRY) !== 0) {
      if (at + 4 > end) fail();
      expireTs = getU32LE(bytes, at);
      at += 4;
    }
    if (at > end) fail();
    rows[i] = { key, value, expireTs };
  }
  if (at !== end) fail();
  return rows;
}

/** Shows the rows from `at` on; the block is one of our own. */
function visitRows(bytes: Uint8Array, at: number, visit: RowVisitor): void {
  while (at < bytes.length) {
    const head = getU32LE(bytes, at);
    const keyAt = at + 4;
    const keyEnd = keyAt + (head >>> 2);
    const hasValue = (head & HAS_VALUE) !== 0;
    const valueAt = hasValue ? keyEnd + 4 : keyEnd;
    const valueEnd = hasValue ? valueAt + getU32LE(bytes, keyEnd) : keyEnd;
    const hasExpiry = (head & HAS_EXPIRY) !== 0;
    visit(bytes, keyAt, keyEnd, valueAt, valueEnd, hasExpiry ? getU32LE(bytes, valueEnd) : -1);
    at = hasExpiry ? valueEnd + 4 : valueEnd;
  }
}

/** Where the row that begins at `at` ends; the block is one of our own. */
function rowEnd(bytes: Uint8Array, at: number): number {
  const head = getU32LE(bytes, at);
  at += 4 + (head >>> 2);
  if ((head & HAS_VALUE) !== 0) at += 4 + getU32LE(bytes, at);
  return (head & HAS_EXPIRY) !== 0 ? at + 4 : at;
}
