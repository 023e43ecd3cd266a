// Bytes of keys and texts without an allocation each: an operation needs several, and TextEncoder.encode costs 700 ns in
// Deno where writing into a slab costs 130 (2 busy cores). Only for what lives as long as an operation: a view that an
// application kept would hold a whole slab (base/byte_slab.ts).

import { ByteSlab, SHARE_MAX } from "../../base/byte_slab.ts";
import { encodeKey } from "../../schema/key_format.ts";
import { bytesOf, checkText, type Data, toHashKey } from "../options.ts";

const encoder = new TextEncoder();

/** A text of ASCII is copied character by character up to this length: the encoder takes 170 ns to begin. */
const SHORT = 48;

/** A row's key in its three forms; the last two are views into the first. */
export interface RowKeyBytes {
  readonly raw: Uint8Array;
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
}

/** See the file comment. */
export class KeySlab {
  readonly #slab = new ByteSlab();

  /** Bytes of a key or value; bytes are passed through. @throws {StoreError} INVALID_ARGUMENT */
  bytes(data: Data, argument = "value"): Uint8Array {
    if (typeof data !== "string" || data.length * 3 > SHARE_MAX) return bytesOf(argument, data);
    const at = this.#slab.reserve(data.length * 3);
    return this.#slab.take(putData(this.#slab.bytes, at, data, argument) - at);
  }

  /** The key of a row. @throws {StoreError} If a part is too long, or neither bytes nor text */
  rowKey(hashKey: Data, sortKey: Data): RowKeyBytes {
    const bound = 2 + boundOf(hashKey, "hashKey") + boundOf(sortKey, "sortKey");
    if (bound > SHARE_MAX) {
      const hash = toHashKey(hashKey);
      const raw = encodeKey(hash, bytesOf("sortKey", sortKey));
      return views(raw, 2 + hash.length);
    }
    const start = this.#slab.reserve(bound);
    const { bytes } = this.#slab;
    const end = putRowKey(bytes, start, hashKey, sortKey);
    return views(this.#slab.take(end - start), 2 + ((bytes[start]! << 8) | bytes[start + 1]!));
  }
}

/**
 * Writes the key of a row to a place of other bytes that has room for it: two bytes, and three for every character.
 *
 * @returns Where it ends.
 * @throws {StoreError} INVALID_ARGUMENT if a text has half of a character
 */
function putRowKey(target: Uint8Array, at: number, hashKey: Data, sortKey: Data): number {
  const middle = putData(target, at + 2, hashKey, "hashKey");
  const length = middle - at - 2;
  target[at] = length >>> 8;
  target[at + 1] = length & 0xff;
  return putData(target, middle, sortKey, "sortKey");
}

/** @returns Where it ends. */
function putData(target: Uint8Array, at: number, data: Data, argument: string): number {
  if (typeof data !== "string") {
    target.set(data, at);
    return at + data.length;
  }
  const { length } = data;
  if (length <= SHORT) {
    let i = 0;
    for (; i < length; i++) {
      const code = data.charCodeAt(i);
      if (code > 0x7f) break;
      target[at + i] = code;
    }
    if (i === length) return at + length;
  }
  const { written } = encoder.encodeInto(data, target.subarray(at));
  checkText(argument, data, written);
  return at + written;
}

function views(raw: Uint8Array, middle: number): RowKeyBytes {
  return { raw, hashKey: raw.subarray(2, middle), sortKey: raw.subarray(middle) };
}

/** Most bytes of the data. @throws {StoreError} INVALID_ARGUMENT if it is no data */
function boundOf(data: Data, argument: string): number {
  if (typeof data === "string") return data.length * 3;
  if (data instanceof Uint8Array) return data.length;
  return bytesOf(argument, data).length;
}
