// A list of byte strings as one, each behind its length. A message with thousands of rows is then copied in one piece.

import { EMPTY } from "../base/bytes.ts";
import { OutBuffer } from "../base/out_buffer.ts";
import { putVarint, varint, varintSize } from "../base/varint.ts";

/** Below this length, a loop is faster than creating a view for `set`. */
const LOOPED_BYTES_MAX = 48;

export class BytesPacker extends OutBuffer {
  /** Appends the end of a string from an offset on. */
  add(source: Uint8Array, from = 0): void {
    const length = source.length - from;
    this.reserve(varintSize(length) + length);
    const { bytes } = this;
    const at = putVarint(bytes, this.end, length);
    if (length > LOOPED_BYTES_MAX) bytes.set(source.subarray(from), at);
    else for (let i = 0; i < length; i++) bytes[at + i] = source[from + i]!;
    this.end = at + length;
  }
}

/** @returns Views of `packed`. */
export function unpackBytes(packed: Uint8Array): Uint8Array[] {
  const all: Uint8Array[] = [];
  for (const cursor = { at: 0 }; cursor.at < packed.length;) {
    const length = varint(packed, cursor);
    all.push(length === 0 ? EMPTY : packed.subarray(cursor.at, cursor.at += length));
  }
  return all;
}
