// What one replica knows about its reclaimable space. It observes every applied batch: all replicas note deletes, and the
// primary also notes rows that expire and orphaned members. A survey rebuilds it after a restart or a failover, unless
// there is nothing to find (survey_mark.ts).
// Invariant: a row is noted only once the engine has it, so a scan or a lookup that follows the note finds the row.
// docs/internals/storage.md, "Reclamation".

import { getU32BE } from "../../../../src/base/integers.ts";
import { latin } from "../../../../src/base/bytes.ts";
import type { Clock } from "../../../../src/base/clock.ts";
import { REMOVED } from "../../../../src/schema/body_ops.ts";
import { isTombstone, secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { DeletedSpans, ROW_OVERHEAD_BYTES } from "../../../../src/space/deleted_spans.ts";
import {
  type ExpiringRow,
  ExpiryQueue,
  type QueueMemory,
} from "../../../../src/space/expiry_queue.ts";
import { ExpiryRanges } from "../../../../src/space/expiry_ranges.ts";
import { type Backlog, type Flow, weightOf } from "../../../../src/space/sweep_effort.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import { DeletedRows } from "./deleted_rows.ts";
import { isEdited, isMember, type Orphans, orphansOf } from "./orphan_members.ts";
import { SurveyMark } from "./survey_mark.ts";
import type { Replica } from "../../replica.ts";
import type { WriteBatch } from "../../../../src/schema/write_batch.ts";

/** Keys of one hash key to scan for orphans. */
export interface OrphanScan {
  readonly head: string;
  /** Where it continues. */
  readonly start: string;
  readonly rows: number;
  /** Seconds since 2016. */
  readonly since: number;
}

/** A version that another cluster may still need is checked again after this time. */
export const HELD_BACK_SECONDS = 60;

/** An edit that has taken no step for this long is resumed, because its gateway may have failed. */
const STALLED_EDIT_SECONDS = 3;
/** A primary that stays inactive this long, as that of a dropped table does, stops tracking expiry. */
const INACTIVE_SECONDS = 30;
/** Beyond this, orphans are left to range scans. */
const ORPHAN_SCANS_MAX = 4096;
/** Partitions with collections are surveyed this often, for orphans that arrived after their head was deleted. */
const SURVEY_SECONDS = 24 * 3600;
/** A smaller replica is surveyed in seconds, and gets no mark. */
const MARKED_BYTES_MIN = 4 * 1024 * 1024;
/** A restart may forget deleted rows that take up to this part of a replica. */
const FORGOTTEN_PART = 0.01;

/** The bytes of a key that is kept as one character per byte. */
export function keyBytes(key: string): Uint8Array {
  const bytes = new Uint8Array(key.length);
  for (let i = 0; i < key.length; i++) bytes[i] = key.charCodeAt(i);
  return bytes;
}

/** See the file comment. It belongs to one engine of one replica. */
export class ReplicaSpace {
  readonly driver: Replica;
  readonly engine: Engine;
  readonly deleted = new DeletedSpans();
  readonly queue: ExpiryQueue;
  readonly orphans: OrphanScan[] = [];
  ranges: ExpiryRanges;
  /** Whether this replica tracks expiry, because it is the primary. */
  isLeading = false;
  /** Whether all rows have been read once since the engine was opened, or its mark made that unnecessary. */
  isSurveyed: boolean;
  /** Whether a row with a TTL, or a member of a collection, has been seen. */
  hasTtl = false;
  hasMembers = false;
  readonly #clock: Clock;
  readonly #sweeps: boolean;
  #removesOrphans = false;
  readonly #flow: Flow = { written: 0, deleted: 0 };
  #ledAt = 0;
  #surveyAt = Infinity;
  /** Notes of the last batch, which the engine may not have yet. */
  #pending: { decree: number; rows: ExpiringRow[]; orphans: Orphans[] } | undefined;
  readonly #unsubscribe: () => void;
  readonly #deletedRows: DeletedRows;
  readonly #mark: SurveyMark;

  /** @param memory For the expiry queue; `undefined` if expired rows are never deleted. */
  constructor(driver: Replica, clock: Clock, memory: QueueMemory | undefined) {
    this.driver = driver;
    this.engine = driver.store.engine;
    this.#clock = clock;
    this.#mark = new SurveyMark(this.engine, driver.core.committed);
    this.isSurveyed = this.#mark.isSet;
    this.ranges = new ExpiryRanges(!this.isSurveyed);
    this.#deletedRows = new DeletedRows(this.engine, this.deleted);
    this.#sweeps = memory !== undefined;
    this.queue = new ExpiryQueue(memory ?? { bytes: 0, bytesMax: 0 });
    this.#unsubscribe = driver.onBatch((ops, decree) => this.#observe(ops, decree));
  }

  /** Stops watching the replica's writes, and frees the queue. */
  close(): void {
    this.#unsubscribe();
    this.release();
  }

  /** False once the replica is closed or has another engine. */
  get isCurrent(): boolean {
    return !this.driver.closed && this.driver.store.engine === this.engine;
  }

  /** Whether orphans are deleted here. In a duplicated table, only a cluster that takes writes does that. */
  get removesOrphans(): boolean {
    return this.#removesOrphans;
  }

  /** Follows changes of the replica's role and of its table. Call it once a second. */
  refresh(now: number): void {
    const { core, guard, skipped } = this.driver;
    this.#deletedRows.nextSecond();
    if (
      this.driver.engine === this.engine && core.applied === core.committed &&
      !this.driver.store.isScarce
    ) {
      this.#mark.update(core.applied, this.#deservesMark);
    }
    this.notePending(now);
    for (const rows of skipped.splice(0)) if (this.isLeading) this.ranges.addSkipped(rows, now);
    if (core.status === "primary") this.#ledAt = now;
    // A primary is inactive for a moment whenever its group changes, and misses no batch meanwhile.
    const isPaused = this.isLeading && core.status === "inactive" &&
      now - this.#ledAt < INACTIVE_SECONDS;
    const isLeading = this.#sweeps && (core.status === "primary" || isPaused);
    const removesOrphans = isLeading && guard.envs.hasCollections && guard.writesGoTo.length === 0;
    const isSame = isLeading === this.isLeading && removesOrphans === this.#removesOrphans;
    if (isSame && !(removesOrphans && this.hasMembers && now >= this.#surveyAt)) return;
    this.isLeading = isLeading;
    this.#removesOrphans = removesOrphans;
    this.#surveyAt = now + SURVEY_SECONDS;
    if (!isLeading) this.release();
    this.ranges = new ExpiryRanges(!this.isSurveyed || (isLeading && !this.isPermanent));
  }

  /** Whether no row can expire or become an orphan. */
  get isPermanent(): boolean {
    return this.isSurveyed && !this.hasTtl && !this.hasMembers;
  }

  get #deservesMark(): boolean {
    const { bytes } = this.driver;
    return this.isPermanent && (this.#mark.isSet || bytes >= MARKED_BYTES_MIN) &&
      this.deleted.bytes <= FORGOTTEN_PART * bytes;
  }

  /** Has a row checked at its time: from the queue if that has space, else by a scan of its range. */
  track(row: ExpiringRow, now: number): void {
    if (!this.isLeading) return;
    if (row.bytes === 0 || !this.queue.add(row, now)) this.ranges.add(row, now);
  }

  /** Notes the last batch if the engine has it by now. */
  notePending(now: number): void {
    if (this.#pending !== undefined && this.driver.core.applied >= this.#pending.decree) {
      this.#note(now);
    }
  }

  backlog(now: number): Backlog {
    if (!this.isLeading) return { bytes: 0, lagSeconds: 0 };
    const { bytes, lagSeconds } = this.ranges.backlog(now);
    const orphanRows = this.orphans.reduce((sum, { rows }) => sum + rows, 0);
    const since = Math.min(this.queue.nextAt, this.orphans[0]?.since ?? Infinity);
    return {
      bytes: bytes + this.queue.dueBytes(now) +
        Math.round(orphanRows * this.#deletedRows.averageBytes),
      lagSeconds: Math.max(lagSeconds, now - since),
    };
  }

  /** Adds what a primary with TTLs or collections has applied since the last call. */
  takeFlow(total: Flow): void {
    if (this.isLeading && !this.isPermanent) {
      total.written += this.#flow.written;
      total.deleted += this.#flow.deleted;
    }
    this.#flow.written = this.#flow.deleted = 0;
  }

  /** Frees the memory that only a primary needs. */
  release(): void {
    this.isLeading = false;
    this.queue.clear();
    this.orphans.length = 0;
    this.#pending = undefined;
  }

  #note(now: number): void {
    const { rows, orphans } = this.#pending!;
    this.#pending = undefined;
    for (const row of rows) this.track(row, now);
    for (const { head, rows, liveRows } of orphans) {
      if (rows > 0 && 4 * rows >= liveRows && this.orphans.length < ORPHAN_SCANS_MAX) {
        this.orphans.push({ head, start: head, rows: rows + liveRows, since: now });
        continue;
      }
      this.ranges.add({ key: head, at: now, bytes: rows * this.#deletedRows.averageBytes }, now);
    }
  }

  #observe(ops: WriteBatch, decree: number): void {
    if (!this.isCurrent) return;
    const { wall, mono } = this.#clock.now();
    const now = secondsSince2016(wall);
    // A replica has one apply outstanding at a time, so the engine has the batch before this one.
    if (this.#pending !== undefined) this.#note(now);
    const rows: ExpiringRow[] = [];
    for (let i = 0; i < ops.count; i++) {
      const op = ops.at(i);
      const { bytes: body, keyAt, keyLength, valueLength: length } = op;
      const hashKeyLength = (body[keyAt]! << 8) | body[keyAt + 1]!;
      // The replica's own rows.
      if (hashKeyLength === 0xffff) continue;
      const at = length === REMOVED ? 0 : getU32BE(body, op.valueAt);
      const isMarked = !this.hasMembers && body[keyAt + 2 + hashKeyLength] === 0xff;
      this.hasTtl ||= at > 0;
      if (length === REMOVED) this.#flow.deleted += weightOf(this.#deletedRows.averageBytes);
      else this.#flow.written += weightOf(keyLength + length);
      if (this.#removesOrphans && keyLength === 2 + hashKeyLength && length !== REMOVED) {
        const edit = editedHead(op.key(), op.value()!, now);
        if (edit !== undefined) rows.push(edit);
      }
      if (length !== REMOVED && !isMarked && (at === 0 || !this.isLeading)) continue;
      const key = op.key();
      this.hasMembers ||= isMarked && isMember(key);
      if (length === REMOVED) this.#deletedRows.add(key, mono);
      else if (at > 0 && this.isLeading) {
        rows.push(expiringRow(key, op.value()!, now));
      }
    }
    const orphans = this.#removesOrphans && this.hasMembers ? this.#orphansOf(ops) : [];
    if (rows.length > 0 || orphans.length > 0) this.#pending = { decree, rows, orphans };
    this.#mark.stamp(ops, decree, this.#deservesMark);
  }

  #orphansOf(ops: WriteBatch): Orphans[] {
    try {
      return orphansOf(ops, this.engine);
    } catch {
      // A head is unreadable. The survey meets it too and reports the error.
      this.#surveyAt = 0;
      return [];
    }
  }
}

/** When to check a row again, if it is the head of a Redis key with an unfinished edit. */
export function editedHead(
  key: Uint8Array,
  stored: Uint8Array,
  now: number,
): ExpiringRow | undefined {
  if (!isEdited(key, stored)) return undefined;
  return {
    key: latin(key),
    at: now + STALLED_EDIT_SECONDS,
    bytes: key.length + ROW_OVERHEAD_BYTES,
  };
}

/** When to check a row that has an expiry time. */
export function expiringRow(key: Uint8Array, stored: Uint8Array, now: number): ExpiringRow {
  // Duplication removes recent tombstones by itself (forgetter.ts); a background scan finds those it leaves.
  if (isTombstone(stored)) return { key: latin(key), at: now + HELD_BACK_SECONDS, bytes: 0 };
  const bytes = key.length + stored.length + ROW_OVERHEAD_BYTES;
  return { key: latin(key), at: Math.max(now, getU32BE(stored, 0)), bytes };
}
