// Checksums. CRC-32 (IEEE, as in zlib) guards frames and log blocks, formats that are ours alone; the
// runtime's native version takes 40 ns for 150 B and 1.4 µs for 64 KB. CRC-64/NVME is the partition hash
// of the original (docs/reference/data-operations.md) and is computed in two 32-bit halves: a BigInt loop is 25 times slower.

import process from "node:process";
import { crc32 as native } from "node:zlib";

/**
 * Deno before 2.6 mistakes seeds from 2^31 on, once V8 has optimized the call: half of all sums that go on from others were
 * wrong.
 */
const SEED_END = /^2\.[0-5]\./.test(process.versions.deno ?? "") ? 2 ** 31 : 2 ** 32;

/** CRC-32 (IEEE) of `bytes`, continued from `seed`; unsigned. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return seed < SEED_END ? native(bytes, seed) : crc32Below(2 ** 31, bytes, seed);
}

/** The same without a native seed from `end` on: byte by byte until the sum is below, which takes one or two. */
export function crc32Below(end: number, bytes: Uint8Array, seed: number): number {
  let sum = seed;
  let i = 0;
  while (sum >= end && i < bytes.length) {
    let low = (~sum ^ bytes[i++]!) & 0xff;
    for (let bit = 0; bit < 8; bit++) low = low & 1 ? (low >>> 1) ^ 0xedb88320 : low >>> 1;
    sum = ~(low ^ (~sum >>> 8)) >>> 0;
  }
  return i === bytes.length ? sum : native(bytes.subarray(i), sum);
}

/** Checksums of single bytes, in halves. */
interface Tables64 {
  readonly high: Uint32Array;
  readonly low: Uint32Array;
}

/** @param polyHigh The polynomial in reverse order of its bits, in halves. */
function tables64(polyHigh: number, polyLow: number): Tables64 {
  const tables = { high: new Uint32Array(256), low: new Uint32Array(256) };
  for (let i = 0; i < 256; i++) {
    let high = 0;
    let low = i;
    for (let bit = 0; bit < 8; bit++) {
      const carry = low & 1;
      low = ((low >>> 1) | (high << 31)) >>> 0;
      high >>>= 1;
      if (carry !== 0) {
        high = (high ^ polyHigh) >>> 0;
        low = (low ^ polyLow) >>> 0;
      }
    }
    tables.high[i] = high;
    tables.low[i] = low;
  }
  return tables;
}

const { high: TABLE_HIGH, low: TABLE_LOW } = tables64(0x9a6c9329, 0xac4bc9b5);
const REDIS = tables64(0x95ac9329, 0xac4bc9b5);

/** The checksum that Redis puts behind what DUMP gives (Jones' polynomial, from 0 and without an end), unsigned. `before` is that of the preceding bytes. */
export function redisCrc64(bytes: Uint8Array, before = 0n): bigint {
  const { high: tableHigh, low: tableLow } = REDIS;
  let high = Number(before >> 32n);
  let low = Number(BigInt.asUintN(32, before));
  for (let i = 0; i < bytes.length; i++) {
    const index = (low ^ bytes[i]!) & 0xff;
    low = (((low >>> 8) | (high << 24)) ^ tableLow[index]!) >>> 0;
    high = ((high >>> 8) ^ tableHigh[index]!) >>> 0;
  }
  return (BigInt(high) << 32n) | BigInt(low);
}

/** CRC-64/NVME of `bytes` as an unsigned 64-bit integer. The hash of no bytes is 0. */
export function crc64(bytes: Uint8Array): bigint {
  const { high, low } = crc64Halves(bytes, 0, bytes.length);
  return (BigInt(high) << 32n) | BigInt(low);
}

/** CRC-64/NVME of `bytes[start .. end)` modulo `divisor`, without BigInt. Bounds: 1 <= divisor <= 2^20. */
export function crc64Mod(
  bytes: Uint8Array,
  divisor: number,
  start = 0,
  end = bytes.length,
): number {
  const { high, low } = crc64Halves(bytes, start, end);
  if ((divisor & (divisor - 1)) === 0) return low & (divisor - 1);
  // (high * 2^32 + low) mod n, every product below 2^53 because the remainders are below 2^20.
  return (((high % divisor) * (0x1_0000_0000 % divisor)) + (low % divisor)) % divisor;
}

function crc64Halves(
  bytes: Uint8Array,
  start: number,
  end: number,
): { high: number; low: number } {
  let high = 0xffffffff;
  let low = 0xffffffff;
  for (let i = start; i < end; i++) {
    const index = (low ^ bytes[i]!) & 0xff;
    low = (((low >>> 8) | (high << 24)) ^ TABLE_LOW[index]!) >>> 0;
    high = ((high >>> 8) ^ TABLE_HIGH[index]!) >>> 0;
  }
  return { high: ~high >>> 0, low: ~low >>> 0 };
}

/** Tables for slicing by eight: entry `256 * k + b` is the checksum of byte b with k zero bytes after it. */
function slicedTables(polynomial: number): Int32Array {
  const tables = new Int32Array(8 * 256);
  for (let i = 0; i < 256; i++) {
    let crc = i;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ polynomial : crc >>> 1;
    tables[i] = crc;
  }
  for (let i = 256; i < tables.length; i++) {
    tables[i] = tables[tables[i - 256]! & 0xff]! ^ (tables[i - 256]! >>> 8);
  }
  return tables;
}

const TABLES_32 = slicedTables(0xedb88320);
const TABLES_32C = slicedTables(0x82f63b78);

function slicedCrc(
  t: Int32Array,
  view: DataView,
  start: number,
  end: number,
  seed: number,
): number {
  let crc = ~seed;
  let i = start;
  for (; i + 8 <= end; i += 8) {
    const low = crc ^ view.getInt32(i, true);
    const high = view.getInt32(i + 4, true);
    crc = t[0x300 + (high & 0xff)]! ^ t[0x200 + ((high >>> 8) & 0xff)]! ^
      t[0x100 + ((high >>> 16) & 0xff)]! ^ t[high >>> 24]! ^
      t[0x700 + (low & 0xff)]! ^ t[0x600 + ((low >>> 8) & 0xff)]! ^
      t[0x500 + ((low >>> 16) & 0xff)]! ^ t[0x400 + (low >>> 24)]!;
  }
  for (; i < end; i++) crc = t[(crc ^ view.getUint8(i)) & 0xff]! ^ (crc >>> 8);
  return ~crc;
}

/** From this length on, the native checksum is worth the view that it needs. */
const NATIVE_BYTES_MIN = 160;

/** {@link crc32} of a part of a buffer, as a signed number, which needs no allocation. */
export function crc32Within(view: DataView, start: number, end: number, seed: number): number {
  if (end - start < NATIVE_BYTES_MIN) return slicedCrc(TABLES_32, view, start, end, seed);
  return crc32(new Uint8Array(view.buffer, view.byteOffset + start, end - start), seed >>> 0) | 0;
}

/** CRC-32C (Castagnoli) of `bytes`, unsigned: what LevelDB's own files carry. */
export function crc32c(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return slicedCrc(TABLES_32C, view, 0, bytes.length, 0) >>> 0;
}

/** CRC-32C of one byte more. Begin with -1; the checksum of what was taken so far is `~crc >>> 0`. */
export function nextCrc32c(crc: number, byte: number): number {
  return TABLES_32C[(crc ^ byte) & 0xff]! ^ (crc >>> 8);
}
