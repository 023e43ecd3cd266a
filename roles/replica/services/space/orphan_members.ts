// Orphans are the member rows of a Redis collection that was deleted, replaced, trimmed or has expired: those commands change
// only the head row. This module tells which hash keys a batch leaves orphans in, and whether a given row is one. Both are
// hints: the translator checks each row again. docs/internals/redis-format.md.

import { equalBytes, latin, startsWithBytes } from "../../../../src/base/bytes.ts";
import { decodeKey, encodeKey, isHeadKey } from "../../../../src/schema/key_format.ts";
import {
  expireTsOf,
  isExpired,
  isTombstoneAt,
  userDataOf,
} from "../../../../src/schema/value_format.ts";
import {
  decodeHead,
  generationOf,
  type Head,
  isPlainString,
  MEMBER_HEAD_BYTES,
  type StringHead,
} from "../../../../src/redis/evaluator/formats/heads.ts";
import { REMOVED } from "../../../../src/schema/body_ops.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import type { WriteBatch } from "../../../../src/schema/write_batch.ts";
import { isGarbage, isLeaseRow } from "../../../../src/redis/evaluator/formats/leases.ts";
import { markOf } from "../../../../src/redis/evaluator/formats/marks.ts";
import { CHUNK_BYTES } from "../../../../src/redis/evaluator/formats/chunks.ts";

/** A hash key that has orphans. */
export interface Orphans {
  /** The raw key of its head, one character per byte. */
  readonly head: string;
  /** About how many; 0 if that is not known. */
  readonly rows: number;
  /** Members that are still in use. */
  readonly liveRows: number;
}

type Collection = Exclude<Head, StringHead>;

/** What a batch does to one hash key. */
interface Change {
  readonly key: Uint8Array;
  readonly heads: (Collection | undefined)[];
  /** Member rows put, less those deleted. */
  memberRows: number;
  /** Its head was not read when the batch was formed, so it may not be in memory. */
  isBlind: boolean;
  /** The generation of a draft whose lease is removed. */
  endedDraft?: bigint | undefined;
}

/** Whether a row is the head of a key with an unfinished edit. */
export function isEdited(key: Uint8Array, stored: Uint8Array): boolean {
  return isHeadKey(key) && (markOf(userDataOf(stored))?.edit.length ?? 0) > 0;
}

/** Whether a raw key, which may be a part of `bytes`, has the form of a member row. */
export function isMember(bytes: Uint8Array, start = 0, length = bytes.length): boolean {
  const at = 2 + ((bytes[start]! << 8) | bytes[start + 1]!);
  return at > 2 && length >= at + MEMBER_HEAD_BYTES && bytes[start + at] === 0xff;
}

/** What a batch does to each hash key. It allocates nothing for a member row, of which one command may write 200,000. */
function changesOf(ops: WriteBatch): Map<string, Change> {
  const changes = new Map<string, Change>();
  let change: Change | undefined;
  for (let i = 0; i < ops.count; i++) {
    const op = ops.at(i);
    const { bytes: body, keyAt, keyLength, valueAt, valueLength } = op;
    const length = 2 + ((body[keyAt]! << 8) | body[keyAt + 1]!);
    const isHead = length > 2 && length === keyLength;
    if (!isHead && !isMember(body, keyAt, keyLength)) continue;
    // The rows of a collection mostly follow each other.
    if (change === undefined || !startsWithBytes(body, change.key, keyAt)) {
      const key = body.subarray(keyAt, keyAt + length);
      const name = latin(key);
      change = changes.get(name) ?? { key, heads: [], memberRows: 0, isBlind: false };
      changes.set(name, change);
    }
    const isLive = valueLength !== REMOVED && !isTombstoneAt(body, valueAt, valueLength);
    if (!isLive && keyLength === length + MEMBER_HEAD_BYTES) {
      const sortKey = body.subarray(keyAt + length, keyAt + keyLength);
      if (isLeaseRow(sortKey)) change.endedDraft = generationOf(sortKey);
    }
    if (!isHead) change.memberRows += isLive ? 1 : -1;
    else {
      const head = isLive ? collectionOf(op.value()) : undefined;
      if (change.heads.push(head) === 1) change.isBlind = isLive && head === undefined;
    }
  }
  return changes;
}

/** The hash keys in which a batch leaves orphans. Call it before the engine has the batch. @throws {EngineError} */
export function orphansOf(ops: WriteBatch, engine: Engine): Orphans[] {
  const found: Orphans[] = [];
  for (const [head, { key, heads, memberRows, isBlind, endedDraft }] of changesOf(ops)) {
    const liveRows = rowsOf(heads.at(-1));
    // A committed edit removes its input rows itself.
    if (endedDraft !== undefined && endedDraft !== heads.at(-1)?.unfinished?.id) {
      // A committed draft leaves the old value behind, and an abandoned one an unknown number of its own rows.
      const rows = heads.at(-1)?.generation === endedDraft
        ? rowsOf(collectionOf(engine.get(key)))
        : 1 + liveRows;
      if (rows > 0) found.push({ head, rows, liveRows });
      continue;
    }
    if (heads.length === 0) continue;
    if (isBlind && engine.isCold(key)) {
      found.push({ head, rows: 0, liveRows });
      continue;
    }
    const all = [collectionOf(engine.get(key)), ...heads];
    const rows = Math.max(0, rowsOf(all[0]) + memberRows - liveRows);
    const losesGroups = heads.some((after, i) =>
      groupsOf(all[i]).some((life) => !groupsOf(after).includes(life))
    );
    if (losesGroups || (rows > 0 && heads.some((after, i) => dropsMembers(all[i], after)))) {
      found.push({ head, rows: Math.max(1, rows), liveRows });
    }
  }
  return found;
}

function collectionOf(stored: Uint8Array | undefined): Collection | undefined {
  if (stored === undefined) return undefined;
  const head = decodeHead(userDataOf(stored), expireTsOf(stored));
  return typeof head === "string" || isPlainString(head) ? undefined : head;
}

function rowsOf(head: Collection | undefined): number {
  if (head === undefined) return 0;
  if (head.type === "list") return Number(head.next - head.first);
  if (head.type === "stream") return head.length;
  if (head.type === "string") return Math.min(head.ones, Math.ceil(head.length / CHUNK_BYTES));
  return head.type === "zset" ? 2 * head.members : head.members;
}

/** The IDs of the parts that a head can drop without changing its generation. */
function groupsOf(head: Collection | undefined): bigint[] {
  if (head !== undefined && "members" in head && head.rankIndex !== undefined) {
    return [head.rankIndex];
  }
  return head?.type === "stream" ? head.groups.map(({ life }) => life) : [];
}

function dropsMembers(before: Collection | undefined, after: Collection | undefined): boolean {
  if (before === undefined) return false;
  if (after?.generation !== before.generation) return true;
  return before.type === "list" && after.type === "list" &&
    (after.first > before.first || after.next < before.next);
}

/** Tells orphans from live members. It reads each head once if the rows come in key order. */
export class OrphanCheck {
  readonly #engine: Engine;
  readonly #nowSeconds: number;
  #hashKey: Uint8Array | undefined;
  /** Its head and leases, by sort key. */
  readonly #rows = new Map<string, Uint8Array | undefined>();

  constructor(engine: Engine, nowSeconds: number) {
    this.#engine = engine;
    this.#nowSeconds = nowSeconds;
  }

  /** @param key Of a member row. @throws {EngineError} */
  isOrphan(key: Uint8Array): boolean {
    const { hashKey, sortKey } = decodeKey(key)!;
    if (this.#hashKey === undefined || !equalBytes(this.#hashKey, hashKey)) {
      this.#rows.clear();
      this.#hashKey = hashKey;
    }
    return isGarbage(sortKey, (other) => {
      const name = latin(other);
      if (!this.#rows.has(name)) {
        const stored = this.#engine.get(encodeKey(hashKey, other));
        const isLive = stored !== undefined && !isExpired(stored, this.#nowSeconds);
        this.#rows.set(name, isLive ? userDataOf(stored) : undefined);
      }
      return this.#rows.get(name);
    });
  }
}
