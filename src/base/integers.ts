// Integers in byte strings, big-endian (BE: the bytes sort as the numbers do) or little-endian (LE). No function here creates
// a DataView: a small Uint8Array lives in V8's heap, and reading its `buffer` moves it out, which costs a microsecond.

import { assert } from "./assert.ts";

const TWO_32 = 0x1_0000_0000;
/** The largest upper half of a safe integer. */
const HIGH_MAX = 0x1f_ffff;

/** Eight bytes for converting a number. A function writes them and reads them back before it calls anything else. */
export const scratch: Uint8Array = new Uint8Array(8);
/** A view of {@link scratch}. */
export const scratchView: DataView = new DataView(scratch.buffer);

/** Reads 4 bytes, signed. */
export function getI32BE(bytes: Uint8Array, at: number): number {
  return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
}

/** Reads 4 bytes, unsigned. */
export function getU32BE(bytes: Uint8Array, at: number): number {
  return getI32BE(bytes, at) >>> 0;
}

/** Writes the lowest 32 bits of a number. */
export function putU32BE(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** The unsigned number of the 8 bytes at a place. */
export function getBigU64BE(bytes: Uint8Array, at: number): bigint {
  scratchView.setUint32(0, getU32BE(bytes, at));
  scratchView.setUint32(4, getU32BE(bytes, at + 4));
  return scratchView.getBigUint64(0);
}

/** Writes the lowest 64 bits of a number. */
export function putBigU64BE(bytes: Uint8Array, at: number, value: bigint): void {
  scratchView.setBigUint64(0, value);
  putU32BE(bytes, at, scratchView.getUint32(0));
  putU32BE(bytes, at + 4, scratchView.getUint32(4));
}

/** Reads 8 bytes, unsigned. Returns NaN if the value exceeds the safe integers. */
export function getU64BE(bytes: Uint8Array, at: number): number {
  const high = getU32BE(bytes, at);
  return high > HIGH_MAX ? NaN : high * TWO_32 + getU32BE(bytes, at + 4);
}

/** Writes an unsigned safe integer as 8 bytes. */
export function putU64BE(bytes: Uint8Array, at: number, value: number): void {
  assert(Number.isSafeInteger(value) && value >= 0, "Not an unsigned safe integer", { value });
  putU32BE(bytes, at, Math.floor(value / TWO_32));
  putU32BE(bytes, at + 4, value >>> 0);
}

/** Reads 4 bytes, signed. */
export function getI32LE(bytes: Uint8Array, at: number): number {
  return bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
}

/** Reads 4 bytes, unsigned. */
export function getU32LE(bytes: Uint8Array, at: number): number {
  return getI32LE(bytes, at) >>> 0;
}

/** Writes the lowest 32 bits of a number, signed or not. */
export function putU32LE(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

/** Reads 8 bytes, unsigned. Returns NaN if the value exceeds the safe integers. */
export function getU64LE(bytes: Uint8Array, at: number): number {
  const high = getU32LE(bytes, at + 4);
  return high > HIGH_MAX ? NaN : high * TWO_32 + getU32LE(bytes, at);
}

/** Writes an unsigned safe integer as 8 bytes. */
export function putU64LE(bytes: Uint8Array, at: number, value: number): void {
  assert(Number.isSafeInteger(value) && value >= 0, "Not an unsigned safe integer", { value });
  putU32LE(bytes, at, value >>> 0);
  putU32LE(bytes, at + 4, Math.floor(value / TWO_32));
}
