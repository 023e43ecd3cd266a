// Numbers in byte strings, the highest byte first, so that their bytes sort as they do. No function here makes a DataView:
// a small Uint8Array lives in V8's heap, and a look at its `buffer` moves it out, which costs a microsecond.

const number = new DataView(new ArrayBuffer(8));

/** The unsigned number of the 4 bytes at a place. */
export function getU32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>>
    0;
}

/** Writes the lowest 32 bits of a number. */
export function putU32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** The unsigned number of the 8 bytes at a place. */
export function getBigU64(bytes: Uint8Array, at: number): bigint {
  number.setUint32(0, getU32(bytes, at));
  number.setUint32(4, getU32(bytes, at + 4));
  return number.getBigUint64(0);
}

/** Writes the lowest 64 bits of a number. */
export function putBigU64(bytes: Uint8Array, at: number, value: bigint): void {
  number.setBigUint64(0, value);
  putU32(bytes, at, number.getUint32(0));
  putU32(bytes, at + 4, number.getUint32(4));
}
