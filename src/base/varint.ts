// Unsigned little-endian base-128 integers (LEB128), as LevelDB, Protocol Buffers and our own formats use them.

/** A read position in a byte array. */
export interface Cursor {
  at: number;
}

/** The encoded size of a safe, non-negative integer. */
export function varintSize(value: number): number {
  let size = 1;
  for (; value >= 0x80; value = Math.floor(value / 0x80)) size++;
  return size;
}

/** Writes an integer at an offset, and returns the offset after it. */
export function putVarint(bytes: Uint8Array, at: number, value: number): number {
  for (; value >= 0x80; value = Math.floor(value / 0x80)) bytes[at++] = (value & 0x7f) | 0x80;
  bytes[at++] = value;
  return at;
}

/** Encodes integers one after the other. */
export function encodeVarints(...values: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(values.reduce((sum, value) => sum + varintSize(value), 0));
  values.reduce((at, value) => putVarint(bytes, at, value), 0);
  return bytes;
}

/**
 * Reads an integer of up to 64 bits and advances the cursor. A value above 2^53 is rounded.
 *
 * @returns -1 if the bytes end first, or if the integer is longer.
 */
export function tryVarint(bytes: Uint8Array, cursor: Cursor): number {
  // The loop computes in floating point, which makes its result slow to use as an offset.
  if (cursor.at < bytes.length && bytes[cursor.at]! < 0x80) return bytes[cursor.at++]!;
  let value = 0;
  for (let scale = 1; scale < 2 ** 64; scale *= 0x80) {
    const byte = bytes[cursor.at++];
    if (byte === undefined) break;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return value;
  }
  return -1;
}

/** Like {@link tryVarint}. @throws {RangeError} If there is no complete integer. */
export function varint(bytes: Uint8Array, cursor: Cursor): number {
  const value = tryVarint(bytes, cursor);
  if (value < 0) throw new RangeError("an unterminated varint");
  return value;
}
