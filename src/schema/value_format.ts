// Row values as the engine stores them, version 1: u32 expireTs | u64 timetag | user data, big-endian. The
// timetag is timestampUs << 8 | clusterId << 1 | deleted; the last bit is set on tombstones only, which tables that live
// in several clusters have (docs/internals/duplication.md). Version 0 has no timetag, version 2 puts 0x82 in front; both are decoded for data that was imported. New replicas write
// version 1 only. Vectors: docs/internals/data-encoding.md, "Encodings".

import { assert } from "../base/assert.ts";
import { getU32BE, putU32BE } from "../base/integers.ts";
import type { ByteSlab } from "../base/byte_slab.ts";

/** The version new replicas write. */
export const DATA_VERSION = 1;

/** Bytes before the user data in version 1. */
export const VALUE_HEADER_BYTES = 12;

/** Unix seconds of 2016-01-01 00:00:00 UTC, where expiry times start. */
export const EPOCH_2016_SECONDS = 1_451_606_400;

/** Largest expiry time, seconds since 2016. */
export const EXPIRE_TS_MAX = 0xffff_ffff;

/** A stored value taken apart. `userData` is a view. */
export interface StoredValue {
  /** Seconds since 2016; 0 = never. */
  readonly expireTs: number;
  /** Unix microseconds of the write; 0 in version 0. */
  readonly timestampUs: number;
  readonly clusterId: number;
  readonly userData: Uint8Array;
}

/**
 * Encodes a row value.
 *
 * @param expireTs Seconds since 2016, 0 = never. Bounds: 0 .. 2^32-1.
 * @param timestampUs Unix microseconds of the mutation. Bounds: 0 .. 2^53-1.
 * @param clusterId Bounds: 0 .. 127; 0 without duplication.
 * @param slab Where the bytes come from; absent = a fresh array.
 */
export function encodeValue(
  userData: Uint8Array,
  expireTs: number,
  timestampUs: number,
  clusterId = 0,
  slab?: ByteSlab,
): Uint8Array {
  assert(clusterId >= 0 && clusterId <= 127, "Cluster id out of range", { clusterId });
  const length = VALUE_HEADER_BYTES + userData.length;
  const stored = slab === undefined ? new Uint8Array(length) : slab.take(length);
  putValue(stored, 0, userData, expireTs, timestampUs, clusterId);
  return stored;
}

/** Writes what {@link encodeValue} makes to a place of other bytes. @returns Where it ends */
export function putValue(
  target: Uint8Array,
  at: number,
  userData: Uint8Array,
  expireTs: number,
  timestampUs: number,
  clusterId = 0,
): number {
  // The 64-bit timetag in two halves: the low one holds the low 24 bits of the timestamp.
  putU32BE(target, at, expireTs);
  putU32BE(target, at + 4, Math.floor(timestampUs / 0x100_0000));
  putU32BE(target, at + 8, (timestampUs & 0xff_ffff) * 0x100 + clusterId * 2);
  target.set(userData, at + VALUE_HEADER_BYTES);
  return at + VALUE_HEADER_BYTES + userData.length;
}

/** Expiry of a version 1 value, seconds since 2016; 0 = never. */
export function expireTsOf(stored: Uint8Array): number {
  return getU32BE(stored, 0);
}

/** When a version 1 value was written, microseconds. */
export function timestampUsOf(stored: Uint8Array): number {
  return timestampUsAt(stored, 0);
}

/** As {@link timestampUsOf}, for a value that is a part of `bytes`. */
export function timestampUsAt(bytes: Uint8Array, start: number): number {
  return getU32BE(bytes, start + 4) * 0x100_0000 + (getU32BE(bytes, start + 8) >>> 8);
}

/** Where a version 1 value was written; 0 = before its cluster had an id. */
export function clusterIdOf(stored: Uint8Array): number {
  return stored[11]! >>> 1;
}

/** What applications compare two changes of a row by: the larger one is the newer. */
export function changeVersion(timestampUs: number, cluster: number, deleted: 0 | 1): bigint {
  return (BigInt(timestampUs) << 8n) | BigInt(2 * cluster + deleted);
}

/** In place of an expiry: over since ever, also by a clock that is wrong. */
const TOMBSTONE_EXPIRE_TS = 1;

/** What a delete leaves where others may still send what it deleted. {@link isExpired} takes it for no row. */
export function encodeTombstone(timestampUs: number, clusterId: number): Uint8Array {
  const stored = new Uint8Array(VALUE_HEADER_BYTES);
  putValue(
    stored,
    0,
    stored.subarray(VALUE_HEADER_BYTES),
    TOMBSTONE_EXPIRE_TS,
    timestampUs,
    clusterId,
  );
  stored[11]! |= 1;
  return stored;
}

/** Whether a version 1 value says that the row was deleted. */
export function isTombstone(stored: Uint8Array): boolean {
  return isTombstoneAt(stored, 0, stored.length);
}

/** As {@link isTombstone}, for a value that is a part of `bytes`. */
export function isTombstoneAt(bytes: Uint8Array, start: number, length: number): boolean {
  return length === VALUE_HEADER_BYTES && (bytes[start + 11]! & 1) !== 0;
}

/** User data of a version 1 value, as a view. */
export function userDataOf(stored: Uint8Array): Uint8Array {
  return stored.subarray(VALUE_HEADER_BYTES);
}

/** Whether a version 1 value is expired at `nowSeconds` (since 2016). */
export function isExpired(stored: Uint8Array, nowSeconds: number): boolean {
  return hasPassed(getU32BE(stored, 0), nowSeconds);
}

/** {@link isExpired} by the expiry time of a value. */
export function hasPassed(expireTs: number, nowSeconds: number): boolean {
  return expireTs > 0 && (expireTs <= nowSeconds || expireTs === TOMBSTONE_EXPIRE_TS);
}

/**
 * Takes a value of any known version apart.
 *
 * @param version What the replica's format row says; the marker of version 2 overrides it.
 * @returns `undefined` if the value is too short for its version.
 */
export function decodeValue(stored: Uint8Array, version: 0 | 1 | 2): StoredValue | undefined {
  // An expiry in 2085 starts with the same byte as the marker, so the position of the timetag decides.
  const tagged = stored[0] === 0x82 &&
    (version === 2 || (hasTimetag(stored, 1) && !(version === 1 && hasTimetag(stored, 0))));
  const at = tagged ? 1 : 0;
  const head = tagged || version > 0 ? at + VALUE_HEADER_BYTES : 4;
  if (stored.length < head) return undefined;
  const expireTs = getU32BE(stored, at);
  const userData = stored.subarray(head);
  if (head === 4) return { expireTs, timestampUs: 0, clusterId: 0, userData };
  return {
    expireTs,
    timestampUs: timestampUsOf(stored.subarray(at)),
    clusterId: (stored[at + 11]!) >>> 1,
    userData,
  };
}

/** Whether a version 1 header at this offset would have a write time between 2016 and 2100. */
function hasTimetag(stored: Uint8Array, at: number): boolean {
  if (stored.length < at + VALUE_HEADER_BYTES) return false;
  const seconds = timestampUsOf(stored.subarray(at)) / 1e6;
  return seconds >= EPOCH_2016_SECONDS && seconds < 4_102_444_800;
}

/** Whole seconds since 2016 of a Unix time in milliseconds; 0 before 2016. */
export function secondsSince2016(wallMs: number): number {
  return Math.max(0, Math.floor(wallMs / 1000) - EPOCH_2016_SECONDS);
}

/** The first whole second that is not before `wallMs`, Unix ms: what lives from then on has all of its life. */
export function nextSecondSince2016(wallMs: number): number {
  return secondsSince2016(Math.ceil(wallMs / 1000) * 1000);
}
