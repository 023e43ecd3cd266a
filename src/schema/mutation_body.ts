// The body of a mutation: session records first, then physical operations. Written by hand because every
// write of every replica passes here. Layout (docs/internals/log-format.md, "Mutation body"):
//
//   varint n                                    number of session records
//   n x { varint session | varint sequence | varint answeredBelow | varint error | varint length + 1 (0 = no result) | result }
//   m x { varint keyLength * 2 + isPut | key | if isPut: varint valueLength | value }   until the end
//
// An empty body is an empty write. Values from before stand in a record of session 0 with sequence 2, if the table keeps them:
// its result is, for each operation, varint length + 1 (0 = none) | value. Fingerprints stand in another record of session 0 behind it: its result is the u32 of each
// record that follows. No client can open session 0, so versions that know no fingerprints pass the record over.

import { assert } from "../base/assert.ts";
import type { ByteSlab } from "../base/byte_slab.ts";
import { getU32LE, putU32LE } from "../base/integers.ts";
import { putVarint, tryVarint, varintSize } from "../base/varint.ts";
import { type BodyOp, OpCursor } from "./body_ops.ts";
import { WriteBatch } from "./write_batch.ts";

/**
 * The outcome of one exactly-once write; sequence 0 opens the session named by the mutation's decree, and its result is
 * the name of the user that the session belongs to.
 */
export interface SessionRecord {
  readonly session: number;
  readonly sequence: number;
  readonly answeredBelow: number;
  readonly error: number;
  readonly result: Uint8Array | undefined;
  /** What was asked for (storage/rows/fingerprint.ts); 0 = not known. */
  readonly fingerprint: number;
}

export type { BodyOp };

/** The usual bound of a session record with its fingerprint and a short result. The records of session 0 need as much. */
export const SESSION_RECORD_BYTES = 40;

/** Like {@link encodeBatch}, for decoded operations. */
export function encodeBody(
  sessions: readonly SessionRecord[],
  ops: readonly BodyOp[],
  room = 0,
): Uint8Array {
  const batch = WriteBatch.from(ops);
  for (const { old } of ops) batch.oldValues.push(old);
  const body = encodeBatch(sessions, batch, room);
  batch.release();
  return body;
}

/**
 * Encodes a body; empty if there is nothing to say.
 *
 * @param room Bytes left free in front of it, for the mutation's head.
 * @param slab Where the bytes come from if they cannot be those of the batch.
 */
export function encodeBatch(
  sessions: readonly SessionRecord[],
  batch: WriteBatch,
  room = 0,
  slab?: ByteSlab,
): Uint8Array {
  if (sessions.length === 0 && batch.count === 0) return new Uint8Array(room);
  const oldSize = sizeOfOld(batch);
  // Versions that know no values from before take the last record of session 0 for fingerprints.
  const hasPrints = (oldSize > 0 && sessions.length > 0) ||
    sessions.some(({ fingerprint }) => fingerprint !== 0);
  const records = sessions.length + (hasPrints ? 1 : 0) + (oldSize > 0 ? 1 : 0);
  let size = room + varintSize(records);
  if (oldSize > 0) size += 4 + varintSize(oldSize + 1) + oldSize;
  if (hasPrints) size += 4 + varintSize(4 * sessions.length + 1) + 4 * sessions.length;
  for (const s of sessions) {
    size += varintSize(s.session) + varintSize(s.sequence) + varintSize(s.answeredBelow) +
      varintSize(s.error) + varintSize(resultSize(s)) + (s.result?.length ?? 0);
  }
  const bytes = batch.withHeader(size, slab);
  let at = putVarint(bytes, room, records);
  if (oldSize > 0) at = putOld(bytes, at, batch, oldSize);
  if (hasPrints) at = putFingerprints(bytes, at, sessions);
  for (const s of sessions) {
    at = putVarint(bytes, at, s.session);
    at = putVarint(bytes, at, s.sequence);
    at = putVarint(bytes, at, s.answeredBelow);
    at = putVarint(bytes, at, s.error);
    at = putVarint(bytes, at, resultSize(s));
    if (s.result !== undefined) {
      bytes.set(s.result, at);
      at += s.result.length;
    }
  }
  assert(at === size, "Mutation body size is wrong", { at, size });
  return bytes;
}

/** Bytes of the values from before; 0 = there are none. */
function sizeOfOld(batch: WriteBatch): number {
  if (batch.oldValues.length === 0) return 0;
  let size = 0;
  let hasOld = false;
  for (let i = 0; i < batch.count; i++) {
    const old = batch.oldValues[i];
    if (old === undefined) size++;
    else {
      hasOld = true;
      size += varintSize(old.length + 1) + old.length;
    }
  }
  return hasOld ? size : 0;
}

function putOld(bytes: Uint8Array, start: number, batch: WriteBatch, size: number): number {
  bytes.set([0, OLD_SEQUENCE, 0, 0], start);
  let at = putVarint(bytes, start + 4, size + 1);
  for (let i = 0; i < batch.count; i++) {
    const old = batch.oldValues[i];
    at = putVarint(bytes, at, old === undefined ? 0 : old.length + 1);
    if (old === undefined) continue;
    bytes.set(old, at);
    at += old.length;
  }
  return at;
}

const OLD_SEQUENCE = 2;

/** Values from before a mutation, by operation, as views; empty if it has none. */
export function readOld(bytes: Uint8Array): (Uint8Array | undefined)[] {
  return bytes.length === 0 ? [] : new Cursor(bytes).old();
}

/** The record of session 0: sequence 1, so that it opens nothing. */
function putFingerprints(
  bytes: Uint8Array,
  start: number,
  sessions: readonly SessionRecord[],
): number {
  bytes[start] = 0;
  bytes[start + 1] = 1;
  bytes[start + 2] = 0;
  bytes[start + 3] = 0;
  let at = putVarint(bytes, start + 4, 4 * sessions.length + 1);
  for (let i = 0; i < sessions.length; i++, at += 4) {
    putU32LE(bytes, at, sessions[i]!.fingerprint);
  }
  return at;
}

/** Receives the parts of a body in order; keys and values are views into it. */
export interface BodyVisitor {
  session?(record: SessionRecord): void;
  put?(key: Uint8Array, value: Uint8Array): void;
  remove?(key: Uint8Array): void;
}

/**
 * Walks through a body. A visitor without `put` and `remove` reads only the session records at the front.
 *
 * @returns False if the bytes are not a whole body; the visitor may then have seen a part of it.
 */
export function readBody(bytes: Uint8Array, visitor: BodyVisitor): boolean {
  const op = opsOf(bytes, visitor);
  if (visitor.put === undefined && visitor.remove === undefined) return op.at <= bytes.length;
  while (op.next()) {
    const value = op.value();
    if (value === undefined) visitor.remove?.(op.key());
    else visitor.put?.(op.key(), value);
  }
  return op.isComplete;
}

/** Reads the session records of a body, and returns a cursor over its operations. If the records are corrupt, it never completes. */
export function opsOf(bytes: Uint8Array, visitor: BodyVisitor = {}): OpCursor {
  const cursor = new Cursor(bytes);
  cursor.sessions(visitor);
  return new OpCursor(bytes, (cursor.ok ? cursor.at : bytes.length + 1) | 0);
}

/** A position in the session records of a body. */
class Cursor {
  at = 0;
  ok = true;

  constructor(readonly bytes: Uint8Array) {}

  sessions(visitor: BodyVisitor): void {
    if (this.bytes.length === 0) return;
    let printsAt = 0;
    let printsEnd = 0;
    const count = this.#varint();
    for (let i = 0; i < count && this.ok; i++) {
      const session = this.#varint();
      const sequence = this.#varint();
      const answeredBelow = this.#varint();
      const error = this.#varint();
      const length = this.#varint();
      const start = length === 0 ? 0 : this.#skip(length - 1);
      if (!this.ok || visitor.session === undefined) continue;
      if (session === 0) {
        if (sequence === OLD_SEQUENCE) continue;
        printsAt = start;
        printsEnd = this.at;
        continue;
      }
      const result = length === 0 ? undefined : this.bytes.subarray(start, this.at);
      const fingerprint = printsAt + 4 <= printsEnd ? getU32LE(this.bytes, printsAt) : 0;
      printsAt += 4;
      visitor.session({ session, sequence, answeredBelow, error, result, fingerprint });
    }
  }

  /** The first record, if it has values from before. */
  old(): (Uint8Array | undefined)[] {
    const values: (Uint8Array | undefined)[] = [];
    const isOld = this.#varint() > 0 && this.#varint() === 0 && this.#varint() === OLD_SEQUENCE;
    if (!isOld) return values;
    this.#varint();
    this.#varint();
    const end = this.#varint() - 1 + this.at;
    while (this.ok && this.at < end) {
      const length = this.#varint() - 1;
      const start = length < 0 ? this.at : this.#skip(length);
      values.push(length < 0 ? undefined : this.bytes.subarray(start, this.at));
    }
    return this.ok ? values : [];
  }

  #varint(): number {
    const value = tryVarint(this.bytes, this);
    if (value >= 0 && Number.isSafeInteger(value)) return value;
    this.ok = false;
    return 0;
  }

  /** @returns Where the part begins that is passed over. */
  #skip(length: number): number {
    const start = this.at;
    this.at += length;
    if (this.at > this.bytes.length) this.ok = false;
    return start;
  }
}

function resultSize(record: SessionRecord): number {
  return record.result === undefined ? 0 : record.result.length + 1;
}
