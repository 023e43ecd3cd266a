// Row keys as the engine stores them: u16 big-endian hash key length | hash key | sort key. Keys order as
// plain bytes, so first by the LENGTH of the hash key. The partition hash is CRC-64/NVME of the hash key or the tag
// in it, or of the sort key if the hash key is empty; a hash key with a slot is placed by that. Invariant: a user key starts with a length below 0xffff, so keys
// from ff ff on are free for the replica's own rows. Vectors and reasons: docs/internals/data-encoding.md, "Encodings".

import { assert } from "../base/assert.ts";
import type { ByteSlab } from "../base/byte_slab.ts";
import { compareBytes, hashBytes } from "../base/bytes.ts";
import { crc64Mod } from "../base/crc.ts";
import { putU32BE } from "../base/integers.ts";
import { partitionOfSlot, slotOf } from "./key_slots.ts";

/** Longest hash key: the length 0xffff is reserved. */
export const HASH_KEY_BYTES_MAX = 65534;

/** Lowest raw key of a row (empty hash key, empty sort key). */
export const USER_KEYS_START: Uint8Array = new Uint8Array([0x00, 0x00]);

/** First key above all rows. */
export const USER_KEYS_END: Uint8Array = new Uint8Array([0xff, 0xff]);

/** The two parts of a row's key. */
export interface RowKey {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
}

/**
 * Joins hash key and sort key into a raw key.
 *
 * @param hashKey At most {@link HASH_KEY_BYTES_MAX} bytes; the border has checked that.
 * @param slab Where the bytes come from; absent = a fresh array.
 * @throws {AssertionError} If the hash key is longer.
 */
export function encodeKey(
  hashKey: Uint8Array,
  sortKey: Uint8Array,
  slab?: ByteSlab,
): Uint8Array {
  const length = hashKey.length;
  assert(length <= HASH_KEY_BYTES_MAX, "Hash key is too long", { length, max: HASH_KEY_BYTES_MAX });
  const bytes = 2 + length + sortKey.length;
  const raw = slab === undefined ? new Uint8Array(bytes) : slab.take(bytes);
  putKey(raw, 0, hashKey, sortKey);
  return raw;
}

/** Writes what {@link encodeKey} makes to a place of other bytes. @returns Where it ends */
export function putKey(
  target: Uint8Array,
  at: number,
  hashKey: Uint8Array,
  sortKey: Uint8Array,
): number {
  const { length } = hashKey;
  target[at] = length >>> 8;
  target[at + 1] = length & 0xff;
  target.set(hashKey, at + 2);
  if (sortKey.length > 0) target.set(sortKey, at + 2 + length);
  return at + 2 + length + sortKey.length;
}

/** Whether a raw key can name a row. A peer's keys are checked with this before they reach the engine. */
export function isUserKey(raw: Uint8Array): boolean {
  if (raw.length < 2) return false;
  const length = (raw[0]! << 8) | raw[1]!;
  return length <= HASH_KEY_BYTES_MAX && 2 + length <= raw.length;
}

/** Splits a raw key into views; `undefined` if it does not name a row. */
export function decodeKey(raw: Uint8Array): RowKey | undefined {
  if (!isUserKey(raw)) return undefined;
  const end = 2 + ((raw[0]! << 8) | raw[1]!);
  return { hashKey: raw.subarray(2, end), sortKey: raw.subarray(end) };
}

/** The hash key of a raw key as a view; `undefined` if the key does not name a row. */
export function hashKeyOf(raw: Uint8Array): Uint8Array | undefined {
  return isUserKey(raw) ? raw.subarray(2, 2 + ((raw[0]! << 8) | raw[1]!)) : undefined;
}

/**
 * The smallest byte string above everything that starts with `prefix`: trailing ff bytes are dropped and
 * the last remaining byte grows by one. Empty if there is none (no bytes, or only ff): unbounded.
 */
export function nextKey(prefix: Uint8Array): Uint8Array {
  let end = prefix.length;
  while (end > 0 && prefix[end - 1] === 0xff) end--;
  const next = new Uint8Array(end);
  next.set(prefix.subarray(0, end));
  if (end > 0) next[end - 1] = next[end - 1]! + 1;
  return next;
}

/** The end (exclusive) of the rows of a hash key. */
export function nextHashKey(hashKey: Uint8Array): Uint8Array {
  return nextKey(encodeKey(hashKey, new Uint8Array(0)));
}

const MARK = 0xff;
const OPEN = 0x7b;
const CLOSE = 0x7d;
/** Mark, brace, and where the tag stands in what follows: u16 place, u16 length. */
const TAG_HEAD_BYTES = 6;

/**
 * The hash key of a name that is placed by a part of itself, so that all names with the same part are in one partition.
 *
 * @param start Where the part begins; a "{" stands before it, and a "}" at `end`.
 */
export function taggedHashKey(
  name: Uint8Array,
  start: number,
  end: number,
  slab?: ByteSlab,
): Uint8Array {
  const bytes = TAG_HEAD_BYTES + name.length;
  const hashKey = slab === undefined ? new Uint8Array(bytes) : slab.take(bytes);
  hashKey[0] = MARK;
  hashKey[1] = OPEN;
  putU32BE(hashKey, 2, start << 16 | (end - start) & 0xffff);
  hashKey.set(name, TAG_HEAD_BYTES);
  return hashKey;
}

/**
 * The hash key of a name that is placed by its slot: a tag that begins at 0, where none can, has the slot for its length.
 *
 * @param slab Where the bytes come from; absent = a fresh array.
 */
export function slottedHashKey(name: Uint8Array, slab?: ByteSlab): Uint8Array {
  const bytes = TAG_HEAD_BYTES + name.length;
  const hashKey = slab === undefined ? new Uint8Array(bytes) : slab.take(bytes);
  putSlotted(hashKey, 0, name);
  return hashKey;
}

/** The raw key of a {@link slottedHashKey} with the empty sort key; `undefined` if the name is too long. */
export function slottedHeadKey(name: Uint8Array, slab: ByteSlab): Uint8Array | undefined {
  const length = TAG_HEAD_BYTES + name.length;
  if (length > HASH_KEY_BYTES_MAX) return undefined;
  const raw = slab.take(2 + length);
  raw[0] = length >>> 8;
  raw[1] = length & 0xff;
  putSlotted(raw, 2, name);
  return raw;
}

/** @param target It contains zeros. */
function putSlotted(target: Uint8Array, at: number, name: Uint8Array): void {
  const slot = slotOf(name);
  target[at] = MARK;
  target[at + 1] = OPEN;
  target[at + 4] = slot >>> 8;
  target[at + 5] = slot & 0xff;
  target.set(name, at + TAG_HEAD_BYTES);
}

/** The slot of a {@link slottedHashKey}, or of the one that is `bytes[at .. end)`; `undefined` if it is none. */
export function slotOfHashKey(
  bytes: Uint8Array,
  at = 0,
  end: number = bytes.length,
): number | undefined {
  if (end - at < TAG_HEAD_BYTES || bytes[at] !== MARK || bytes[at + 1] !== OPEN) return undefined;
  if (bytes[at + 2] !== 0 || bytes[at + 3] !== 0) return undefined;
  const slot = (bytes[at + 4]! << 8) | bytes[at + 5]!;
  // A user's own key may begin like one.
  return slotOf(bytes, at + TAG_HEAD_BYTES, end) === slot ? slot : undefined;
}

/** The name of a {@link taggedHashKey} or {@link slottedHashKey}; `undefined` if it is neither. */
export function taggedName(hashKey: Uint8Array): Uint8Array | undefined {
  return placingPart(hashKey) === hashKey ? undefined : hashKey.subarray(TAG_HEAD_BYTES);
}

/** What of a hash key decides its partition: all of it, or the tag or slot in it. Equal parts are in one partition. */
export function placingPart(hashKey: Uint8Array): Uint8Array {
  if (hashKey[0] !== MARK || hashKey[1] !== OPEN || hashKey.length < TAG_HEAD_BYTES) {
    return hashKey;
  }
  if (slotOfHashKey(hashKey) !== undefined) return hashKey.subarray(4, TAG_HEAD_BYTES);
  const start = TAG_HEAD_BYTES + ((hashKey[2]! << 8) | hashKey[3]!);
  const end = start + ((hashKey[4]! << 8) | hashKey[5]!);
  // A user's own key may begin like one.
  const isTagged = start > TAG_HEAD_BYTES && end > start && hashKey[start - 1] === OPEN &&
    hashKey[end] === CLOSE;
  return isTagged ? hashKey.subarray(start, end) : hashKey;
}

/**
 * The partition of a row: hash modulo count, as unsigned 64-bit integers. The count need not be a power of two.
 *
 * @param partitionCount Bounds: 1 .. 65536.
 */
export function partitionIndexOf(
  hashKey: Uint8Array,
  sortKey: Uint8Array,
  partitionCount: number,
): number {
  return hashKey.length > 0
    ? partitionOfHashKey(hashKey, partitionCount)
    : crc64Mod(sortKey, partitionCount);
}

function partitionOfHashKey(hashKey: Uint8Array, partitionCount: number): number {
  if (hashKey[0] !== MARK) return crc64Mod(hashKey, partitionCount);
  const slot = slotOfHashKey(hashKey);
  return slot === undefined
    ? crc64Mod(placingPart(hashKey), partitionCount)
    : partitionOfSlot(slot, partitionCount);
}

/** {@link partitionIndexOf} of a raw key; `undefined` if the key does not name a row. */
export function partitionIndexOfKey(raw: Uint8Array, partitionCount: number): number | undefined {
  const { length } = raw;
  const end = 2 + ((raw[0]! << 8) | raw[1]!);
  if (length < 2 || end > length || end > 2 + HASH_KEY_BYTES_MAX) return undefined;
  if (end === 2) return crc64Mod(raw, partitionCount, 2, length);
  if (raw[2] !== MARK) return crc64Mod(raw, partitionCount, 2, end);
  const slot = slotOfHashKey(raw, 2, end);
  return slot === undefined
    ? partitionOfHashKey(raw.subarray(2, end), partitionCount)
    : partitionOfSlot(slot, partitionCount);
}

/** Whether a raw key belongs to partition `index` of `count`; 0 = the count is not known yet. */
export function ownsKey(raw: Uint8Array, index: number, count: number): boolean {
  if (count <= 1) return true;
  const own = partitionIndexOfKey(raw, count);
  return own === undefined || own === index;
}

const HASH_SEED = 0x811c9dc5;

/** Hash of the hash key in front of a raw key that begins at a place: rows of one hash key have the same. */
export function hashOfGroup(
  bytes: Uint8Array,
  at = 0,
  keyLength: number = bytes.length - at,
): number {
  const length = (bytes[at]! << 8) | bytes[at + 1]!;
  return hashBytes(bytes, at + 2, Math.min(length, keyLength - 2), HASH_SEED);
}

/** Whether a raw key has the empty sort key, as the head of a Redis key does. */
export function isHeadKey(raw: Uint8Array): boolean {
  return raw.length === 2 + ((raw[0]! << 8) | raw[1]!);
}

/** Whether all raw keys from `from` up to but excluding `to` have the hash key of `from`. */
export function isWithinHashKey(from: Uint8Array, to: Uint8Array): boolean {
  const length = from.length < 2 ? Infinity : 2 + ((from[0]! << 8) | from[1]!);
  if (length > Math.min(from.length, 2 + HASH_KEY_BYTES_MAX)) return false;
  let same = 0;
  while (same < length && same < to.length && from[same] === to[same]) same++;
  return same === length || compareBytes(to, nextHashKey(from.subarray(2, length))) <= 0;
}
