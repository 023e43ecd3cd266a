// Rows of range reads, from the block that the engine filled straight into what leaves on the socket: nothing is made
// for a row. One of 24 + 100 bytes takes 55 ns (tests/bench/thrift_bench.ts).

import { putU32BE } from "../base/integers.ts";
import type { OutBuffer } from "../base/out_buffer.ts";
import type { RowBlock } from "../schema/codec/row_block.ts";
import { type ThriftWriter, Type } from "./binary.ts";

/** Most bytes of a row beside its keys and value: four heads of fields with lengths, and the end. */
const ROW_HEADS_BYTES = 29;
/** So many bytes one by one take as long as the view that `set` needs, 29 ns. */
const SHORT_BYTES = 48;

/** Field `id`, a list of key_value: the key as it is, the value, and the expiry of rows that tell it. */
export function writeRows(to: ThriftWriter, id: number, rows: RowBlock): void {
  const out = begin(to, id, rows);
  if (rows.count === 0) return;
  let at = out.end;
  const target = out.bytes;
  rows.drain((bytes, keyAt, keyEnd, valueAt, valueEnd, expireTs) => {
    at = putBlob(target, at, 1, bytes, keyAt, keyEnd);
    at = putBlob(target, at, 2, bytes, valueAt, valueEnd);
    if (expireTs >= 0) {
      at = putHead(target, at, Type.I32, 3, expireTs);
    }
    target[at++] = Type.STOP;
  });
  out.end = at;
}

/** Field `id`, a list of full_data: rows whose key is the raw one, which is told in its parts. */
export function writeFullRows(to: ThriftWriter, id: number, rows: RowBlock): void {
  const out = begin(to, id, rows);
  if (rows.count === 0) return;
  let at = out.end;
  const target = out.bytes;
  rows.drain((bytes, keyAt, keyEnd, valueAt, valueEnd) => {
    const hashKeyEnd = keyAt + 2 + ((bytes[keyAt]! << 8) | bytes[keyAt + 1]!);
    at = putBlob(target, at, 1, bytes, keyAt + 2, hashKeyEnd);
    at = putBlob(target, at, 2, bytes, hashKeyEnd, keyEnd);
    at = putBlob(target, at, 3, bytes, valueAt, valueEnd);
    target[at++] = Type.STOP;
  });
  out.end = at;
}

/** The head of the list, with room for all of its rows. */
function begin(to: ThriftWriter, id: number, rows: RowBlock): OutBuffer {
  to.field(Type.LIST, id);
  to.list(Type.STRUCT, rows.count);
  to.out.reserve(rows.count * ROW_HEADS_BYTES + rows.dataBytes);
  return to.out;
}

/** A field whose value begins with, or is, 32 bits. */
function putHead(target: Uint8Array, at: number, type: number, id: number, value: number): number {
  target[at] = type;
  target[at + 1] = 0;
  target[at + 2] = id;
  putU32BE(target, at + 3, value);
  return at + 7;
}

function putBlob(
  target: Uint8Array,
  at: number,
  id: number,
  bytes: Uint8Array,
  from: number,
  end: number,
): number {
  at = putHead(target, at, Type.STRUCT, id, end - from);
  if (end - from > SHORT_BYTES) {
    target.set(bytes.subarray(from, end), at);
    return at + end - from;
  }
  while (from < end) target[at++] = bytes[from++]!;
  return at;
}
