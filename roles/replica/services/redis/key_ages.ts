// How long keys have been unchanged. A gateway uses these ages to prove that reads of several partitions saw one snapshot.
// Invariant: an age is never too high. docs/internals/redis-gateway.md, "Reads".

import { type Clock, monoOf, type Now } from "../../../../src/base/clock.ts";
import type { Ballot } from "../../../../src/base/ids.ts";
import { decodeHead, hasFieldTtls } from "../../../../src/redis/evaluator/formats/heads.ts";
import { hashOfGroup } from "../../../../src/schema/key_format.ts";
import { expireTsOf, userDataOf } from "../../../../src/schema/value_format.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { expiryMsOf } from "../../../../storage/rows/redis/row_layout.ts";
import type { WriteBatch } from "../../../../src/schema/write_batch.ts";
import type { RowObserver, RowWatchers } from "../../../../storage/engine/row_watchers.ts";

/** A power of two. */
const SLOTS = 16_384;

/** When hash keys were last written, in monotonic ms, in constant memory. A time may be too late, which only causes another read. */
class WriteTimes {
  /** The hash of the key that was written last in each slot, and when. */
  readonly #hashes = new Int32Array(SLOTS);
  readonly #lastAt = new Float64Array(SLOTS).fill(-Infinity);
  /** The last write of any other key of the slot. With one time per slot, a large MGET would collide with unrelated writes. */
  readonly #othersAt = new Float64Array(SLOTS).fill(-Infinity);

  constructor() {
    threadMemory.caches.keyAges.report(this.#hashes.byteLength + 2 * this.#lastAt.byteLength);
  }

  set(hash: number, now: number): void {
    const slot = hash & (SLOTS - 1);
    if (this.#hashes[slot] !== (hash | 0)) this.#othersAt[slot] = this.#lastAt[slot]!;
    this.#hashes[slot] = hash;
    this.#lastAt[slot] = now;
  }

  get(hash: number): number {
    const slot = hash & (SLOTS - 1);
    return (this.#hashes[slot] === (hash | 0) ? this.#lastAt : this.#othersAt)[slot]!;
  }
}

/** The ages of all replicas of a shard. Writes pay nothing until a read has asked for ages of their replica. */
export class ShardAges {
  readonly #clock: Clock;
  #changedAt: WriteTimes | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Ages start at zero with each ballot, because another primary may have shown a write later than this replica applied it. */
  of(rows: RowWatchers, ballot: Ballot): KeyAges {
    const known = rows.observer;
    if (known instanceof KeyAges && known.ballot === ballot) return known;
    this.#changedAt ??= new WriteTimes();
    return rows.observer = new KeyAges(ballot, this.#clock, this.#changedAt);
  }
}

/** The ages of one primary's keys. */
export class KeyAges implements RowObserver {
  readonly #clock: Clock;
  readonly #changedAt: WriteTimes;
  /** Any key may have changed until this time. */
  readonly #knownSince: number;

  constructor(readonly ballot: Ballot, clock: Clock, changedAt: WriteTimes) {
    this.#clock = clock;
    this.#changedAt = changedAt;
    this.#knownSince = monoOf(clock);
  }

  applied(ops: WriteBatch): void {
    const [changedAt, now] = [this.#changedAt, monoOf(this.#clock)];
    for (let i = 0; i < ops.count; i++) {
      const op = ops.at(i);
      changedAt.set(hashOfGroup(op.bytes, op.keyAt, op.keyLength), now);
    }
  }

  /** The time since a key was last written or has expired, in ms. @param stored The row at `head`, even if it has expired */
  ageOf(head: Uint8Array, stored: Uint8Array | undefined, now: Now): number {
    const writtenAt = Math.max(this.#knownSince, this.#changedAt.get(hashOfGroup(head)));
    const ageMs = now.mono - writtenAt;
    return stored === undefined ? ageMs : Math.min(ageMs, sinceExpiry(head, stored, now.wall));
  }
}

/** A lower bound of the time since the key or one of its fields expired, in ms; `Infinity` if nothing has. */
function sinceExpiry(key: Uint8Array, stored: Uint8Array, wallMs: number): number {
  const expiresAtMs = expiryMsOf(key, stored);
  if (expiresAtMs !== 0 && expiresAtMs <= wallMs) return wallMs - expiresAtMs;
  if (!hasFieldTtls(stored)) return Infinity;
  const head = decodeHead(userDataOf(stored), expireTsOf(stored));
  const ttls = typeof head === "object" && head.type === "hash" ? head.fieldTtls : undefined;
  // The head has only the first and the last expiry time of the fields.
  return ttls === undefined || wallMs < ttls.firstMs ? Infinity : wallMs - ttls.lastMs;
}
