// The rows of a chunked string. A chunk is stored without its leading and trailing zeros, and not at all if it has only zeros.
// docs/internals/redis-format.md, "Chunked strings".

import { getU32BE, putU32BE } from "../../../base/integers.ts";
import type { Row } from "./rows.ts";
import { restOf } from "./heads.ts";

/** Changing it changes the storage format. */
export const CHUNK_BYTES: number = 8 * 1024;
const NAME_BYTES = 4;
const OFFSET_BYTES = 2;

/** Consecutive bytes of a string. The bytes between segments are zeros. */
export interface Segment {
  readonly at: number;
  readonly bytes: Uint8Array;
}

export function endOf({ at, bytes }: Segment): number {
  return at + bytes.length;
}

/** The number of the chunk that holds a byte. */
export function chunkAt(offset: number): number {
  return Math.floor(offset / CHUNK_BYTES);
}

/** The end of a chunk's sort key. */
export function chunkName(chunk: number): Uint8Array {
  const name = new Uint8Array(NAME_BYTES);
  putU32BE(name, 0, chunk);
  return name;
}

/** A segment without its leading and trailing zeros, as a view. It may be empty. */
export function trimZeros({ at, bytes }: Segment): Segment {
  let [start, end] = [0, bytes.length];
  while (start < end && bytes[start] === 0) start++;
  while (start < end && bytes[end - 1] === 0) end--;
  return { at: at + start, bytes: bytes.subarray(start, end) };
}

/** The row value for a segment within one chunk; `undefined` if it needs no row. */
export function encodeChunk(segment: Segment): Uint8Array | undefined {
  const { at, bytes } = trimZeros(segment);
  if (bytes.length === 0) return undefined;
  const offset = at % CHUNK_BYTES;
  const value = new Uint8Array(OFFSET_BYTES + bytes.length);
  value.set([offset >> 8, offset]);
  value.set(bytes, OFFSET_BYTES);
  return value;
}

export function decodeChunk(chunk: number, value: Uint8Array): Segment {
  const at = chunk * CHUNK_BYTES + ((value[0]! << 8) | value[1]!);
  return { at, bytes: value.subarray(OFFSET_BYTES) };
}

export function segmentOf({ sortKey, value }: Row): Segment {
  return decodeChunk(getU32BE(restOf(sortKey), 0), value);
}

export function isValidChunk({ sortKey, value }: Row): boolean {
  return restOf(sortKey).length === NAME_BYTES && value.length > OFFSET_BYTES &&
    endOf(decodeChunk(0, value)) <= CHUNK_BYTES;
}

/** The part of a segment from `from` up to `to`, as a view. It may be empty. */
export function clip({ at, bytes }: Segment, from: number, to: number): Segment {
  const start = Math.max(at, from);
  return { at: start, bytes: bytes.subarray(start - at, Math.max(0, to - at)) };
}

/** Divides a segment at the chunk boundaries. */
export function splitIntoChunks(segment: Segment): Segment[] {
  const parts: Segment[] = [];
  for (let { at } = segment; at < endOf(segment); at = endOf(parts.at(-1)!)) {
    parts.push(clip(segment, at, (chunkAt(at) + 1) * CHUNK_BYTES));
  }
  return parts;
}

/** A copy of the bytes from `from` up to `to`. Where segments overlap, the later one counts. */
export function assemble(segments: Iterable<Segment>, from: number, to: number): Uint8Array {
  const result = new Uint8Array(to - from);
  for (const segment of segments) {
    const { at, bytes } = clip(segment, from, to);
    if (bytes.length > 0) result.set(bytes, at - from);
  }
  return result;
}

/** The number of bits that are set. On 10 MB, counting by words was four times as fast as a table lookup per byte. */
export function countOnes(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const tail = bytes.length & ~3;
  let ones = 0;
  for (let at = 0; at < tail; at += 4) ones += onesInWord(view.getInt32(at, true));
  for (let at = tail; at < bytes.length; at++) ones += onesInWord(bytes[at]!);
  return ones;
}

function onesInWord(word: number): number {
  const pairs = word - ((word >>> 1) & 0x5555_5555);
  const nibbles = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}
