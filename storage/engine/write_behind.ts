// Committed rows are visible at once and reach the database a little later, many mutations in one batch: a write
// to LevelDB costs two thread hops whatever its size, and no write waits for them any more: with 32 writers of 100-byte
// rows 0.37 context switches per set and server instead of 0.87, 178 us of CPU in all processes instead of 211, and
// 8.7 k set/s instead of 7.5 k (2 cores, others at work). Invariants: a read
// sees everything applied before it, in the newest version; batches reach the database in the order of their
// applies and each is atomic; what waits in memory is bounded, then applies wait; once the database has refused
// something nothing is written any more, and what is applied stays in memory and is read all the same. What waits here
// is in the logs: docs/internals/storage.md, "Engine".

import type { MemoryAccount } from "../../src/base/memory_budget.ts";
import { spread } from "../../src/base/prng.ts";
import {
  closedError,
  type CompactionControl,
  type Database,
  type EngineActivity,
  EngineError,
  type EngineIterator,
  type EngineSnapshot,
  type FileFormat,
  isOutOfFiles,
  isShortOfRoom,
  NO_ACTIVITY,
  NO_ROWS,
  type RangeOptions,
  type ReplicaEngine,
} from "./engine.ts";
import { boundsOf, MergingIterator } from "./iterators.ts";
import { HASH_SEED } from "./recent_rows.ts";
import { evictRanges, RowCache } from "./row_cache.ts";
import { RowWatchers } from "./row_watchers.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";
import type { RowPage } from "../../src/schema/row_page.ts";
import type { RowRange } from "../../src/schema/row_span.ts";
import { ReadView } from "../../src/schema/read_view.ts";
import { compareBytes } from "../../src/base/bytes.ts";
import { EmptySpans } from "../../src/space/empty_spans.ts";
import type { Checkpoint, LevelVersion } from "./checkpoint.ts";

/** Bounds of what waits for the database. */
export interface WriteBehindOptions {
  /** A batch is written when it holds so many bytes of keys and values. @default 256 KiB */
  readonly batchBytes?: number;
  /** A batch is written when its oldest row has waited so long, ms (see {@link batchMsOf}). @default 1000 */
  readonly batchMs?: number;
  /** While so many bytes wait, applies wait too. @default 4 MiB */
  readonly waitingBytesMax?: number;
  /** Shared by the databases of a thread. Above its limit batches leave at once, and then applies wait. @default none */
  readonly memory?: MemoryAccount;
  /** Runs something later. @returns What calls it off. @default The runtime's timer */
  readonly later?: (run: () => void, ms: number) => () => void;
  /** Monotonic milliseconds, which time write stalls. @default performance.now */
  readonly now?: () => number;
  /**
   * The disk: a batch for which there is no room waits until there is, readable by key all the while, and applies
   * wait behind it. Snapshots that need it written are refused meanwhile: their readers hold a turn of others, and the
   * room may never come. @default A full disk is a failure like any other
   */
  readonly room?: {
    /** It refused a batch. */
    refused(error: unknown): void;
    readonly isFull: boolean;
    /** Sets space aside on a disk that is still full. @returns False if there is not enough */
    reserve?(bytes: number): boolean;
  };
  /** The set to which the database adds; see {@link ReplicaEngine.unreadableFiles}. */
  readonly unreadableFiles?: Set<string>;
  readonly format?: FileFormat;
  /** Sees every batch the database has taken. */
  readonly written?: (rows: number, ms: number) => void;
}

/** Waits of the databases of one process, ms. */
const BATCH_MS_MIN = 500;
const BATCH_MS_MAX = 1000;

/**
 * How long rows wait in the database that is opened as the n-th: in each for another time, for batches of several
 * databases that leave in the same turn of the event loop hold it up for longer than all of them one by one. With
 * 100 ms for all, 457 of 1913 looks at event loops found a delay above 10 ms under multi_set of 100 rows, where now 31 of
 * 1989 do. 100 to 200 ms would cost 5 % of the sets per second, in more batches.
 */
export function batchMsOf(n: number): number {
  return BATCH_MS_MIN + spread(n) * (BATCH_MS_MAX - BATCH_MS_MIN);
}

/** Pause between two looks whether a full disk has room again, ms. */
const ROOM_LOOK_MS = 100;

/** The memory of an operation in a batch and its index, besides its encoding. */
const OP_BYTES = 32;

/** A caller that waits until a batch is in the database. */
interface Waiter {
  readonly batch: WriteBatch;
  readonly done: () => void;
  readonly failed: (error: unknown) => void;
  /** A read does not wait for free space on a full disk. */
  readonly isRead: boolean;
}

/** A caller that waits for its turn to apply. */
interface Held {
  readonly ops: WriteBatch;
  readonly done: () => void;
  readonly failed: (error: unknown) => void;
}

/** See the file comment. */
export class WriteBehindEngine implements ReplicaEngine {
  readonly #engine: Database;
  readonly kept: RowCache = new RowCache({
    get: (key) => this.#engine.get(key),
    range: (options) => this.range(options),
  });
  readonly watchers: RowWatchers = new RowWatchers();
  readonly unreadableFiles: Set<string> | undefined;
  readonly format: FileFormat | undefined;
  readonly #empty = new EmptySpans();
  readonly #batchBytes: number;
  readonly #batchMs: number;
  readonly #waitingBytesMax: number;
  readonly #later: (run: () => void, ms: number) => () => void;
  readonly #now: () => number;
  readonly #written: ((rows: number, ms: number) => void) | undefined;
  readonly #room: WriteBehindOptions["room"];
  readonly #memory: MemoryAccount | undefined;
  /** What this database has added to `#memory`. */
  #accountedBytes = 0;
  /** Takes new rows. */
  #active = new WriteBatch(HASH_SEED);
  /** On its way to the database; older than `#active`. */
  #leaving: WriteBatch | undefined;
  /** Both batches over the database. */
  #view = new ReadView([this.#active], this.kept);
  #waiters: Waiter[] = [];
  /** Calls the planned batch off. */
  #cancel: (() => void) | undefined;
  /** Set while a batch waits for room; calls the next look off. */
  #cancelLook: (() => void) | undefined;
  /** Nothing waits for room any more. */
  #hasGivenUp = false;
  /** Applies that wait for room, or for the end of `exclusive`, in order. */
  #held: Held[] = [];
  #exclusive = 0;
  /** The start of the current write stall, and the ms that `activity` adds to it, or else to the database's stalls. */
  #stalledAt: number | undefined;
  #stalledMs = 0;
  /** Running writes that bypass the buffer. */
  #loads = 0;
  #failure: EngineError | undefined;
  #closing: Promise<void> | undefined;

  /** @param engine Belongs to this object from now on. */
  constructor(engine: Database, options: WriteBehindOptions = {}) {
    this.#engine = engine;
    this.#batchBytes = options.batchBytes ?? 256 * 1024;
    this.#batchMs = options.batchMs ?? 1000;
    this.#waitingBytesMax = options.waitingBytesMax ?? 4 * 1024 * 1024;
    this.#later = options.later ?? later;
    this.#now = options.now ?? (() => performance.now());
    this.#written = options.written;
    this.unreadableFiles = options.unreadableFiles;
    this.format = options.format;
    this.#room = options.room;
    this.#memory = options.memory;
  }

  isCold(key?: Uint8Array): boolean {
    if (!this.#engine.isCold()) return false;
    if (key === undefined) return true;
    return !this.#view.isChanged(key) &&
      !this.kept.has(key);
  }

  async fetch(keys: readonly Uint8Array[]): Promise<void> {
    await this.#engine.fetch(keys);
  }

  get(key: Uint8Array): Uint8Array | undefined {
    if (this.#closing !== undefined) throw closedError();
    return this.#view.get(key);
  }

  apply(ops: WriteBatch): Promise<void> | undefined {
    if (this.#closing !== undefined) return Promise.reject(closedError());
    if (this.#exclusive > 0 || this.#held.length > 0 || this.#isFull) {
      if (this.#stalledAt === undefined) {
        this.#stalledAt = this.#now();
        this.#stalledMs += this.#databaseStalledMs;
      }
      return new Promise((done, failed) => this.#held.push({ ops, done, failed }));
    }
    this.#take(ops);
    return undefined;
  }

  async write(ops: WriteBatch): Promise<void> {
    if (this.#closing !== undefined) throw closedError();
    if (this.#failure !== undefined) throw this.#failure;
    // With nothing before it, a batch goes straight to the database, which copies it: images are loaded so.
    if (this.#isEmpty && this.#held.length === 0) return await this.#load(ops);
    await this.apply(ops);
    await this.#settled();
  }

  /** Reads may see the old rows until it resolves, and any of the new ones afterwards. */
  async #load(batch: WriteBatch): Promise<void> {
    this.#loads++;
    this.#empty.apply(batch);
    try {
      await this.#watch(this.#engine.write(batch));
    } finally {
      this.#loads--;
      this.kept.invalidate(batch);
      this.watchers.applied(batch);
    }
  }

  range(options: RangeOptions): EngineIterator {
    if (this.#closing !== undefined) throw closedError();
    const [start, end] = boundsOf(options);
    const { reverse = false, values = true, live, budget } = options;
    const range = end && { start, end, reverse };
    const left = range && this.#empty.skip(range, live);
    if (left !== undefined && left !== range) {
      if (compareBytes(left.start, left.end) >= 0) return NO_ROWS;
      // A reverse range first seeks forward from its bound, so an inclusive bound on a row saves the tombstones after that row.
      const lte = left.end.at(-1) === 0 ? left.end.subarray(0, -1) : left.end;
      const upper = compareBytes(lte, end!) < 0 ? { lte } : { lt: end! };
      options = { gte: left.start, ...upper, reverse, values, budget };
    }
    const stored = this.#engine.range(options);
    const probe = range && this.#loads === 0 ? this.#empty.probe(range, live) : undefined;
    // The database may already have the batch that is being written. Merging it again changes nothing.
    return new MergingIterator(stored, this.#view, options, probe);
  }

  /** A range that has a span or buffered changes is left to the spans, which merge them once for many reads. */
  cachedPages(range: RowRange, budgetBytes: number): RowPage[] | undefined {
    if (this.#closing !== undefined) throw closedError();
    const isBuffered = this.#view.cursor(range.from, range.to).key !== undefined;
    if (isBuffered || this.kept.hasSpanAt(range)) return undefined;
    const pages = this.#engine.cachedPages?.(range, budgetBytes);
    if (pages !== undefined) this.kept.keepIfSmall(range, pages);
    return pages;
  }

  snapshot(): EngineSnapshot {
    if (this.#isEmpty) return this.#engine.snapshot();
    if (this.#failure !== undefined) return this.#hold();
    throw new EngineError("other", "Rows are still buffered: take snapshots in exclusive()");
  }

  exclusive(take: () => void): void {
    if (this.#isEmpty && this.#exclusive === 0) return take();
    this.#exclusive++;
    const run = () => {
      this.#exclusive--;
      take();
      this.#release();
    };
    this.#settled(true).then(run, run);
  }

  async flush(): Promise<void> {
    await this.#settled();
    await this.#watch(this.#engine.flush());
  }

  async compact(start: Uint8Array, end: Uint8Array, control?: CompactionControl): Promise<void> {
    await this.#settled();
    await this.#engine.compact(start, end, control);
  }

  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    return this.#engine.approximateSize(start, end);
  }

  get failure(): EngineError | undefined {
    return this.#failure;
  }

  get damage(): string | undefined {
    // A lack of space or an I/O error says nothing about its rows.
    const isIntact = isShortOfRoom(this.#failure) || this.#failure?.kind === "io";
    return this.#engine.damage ?? (isIntact ? undefined : this.#failure?.message);
  }

  async makeFiles(): Promise<void> {
    await this.#engine.makeFiles();
  }

  tick(now: number): Promise<unknown> | undefined {
    evictRanges();
    this.#empty.tick(now);
    return this.#engine.tick(now);
  }

  activity(): EngineActivity {
    const current = this.#stalledAt === undefined ? 0 : this.#now() - this.#stalledAt;
    const activity = this.#engine.activity?.() ?? NO_ACTIVITY;
    // While applies wait, the database's own stalls are not counted a second time.
    const databaseMs = this.#stalledAt === undefined ? activity.stalledMs : 0;
    return { ...activity, stalledMs: this.#stalledMs + current + databaseMs };
  }

  checkpoint(dir: string, linked?: Set<string>): Promise<Checkpoint> {
    return this.#engine.checkpoint(dir, linked);
  }

  version(): Promise<LevelVersion> {
    return this.#engine.version();
  }

  tableFiles(): string[] {
    return this.#engine.tableFiles();
  }

  get isUnsealed(): boolean {
    return this.#engine.isUnsealed;
  }

  stopWaiting(): void {
    this.#giveUp(fullError());
  }

  close(): Promise<void> {
    this.#closing ??= (async () => {
      this.#giveUp(closedError());
      this.kept.forget();
      this.watchers.replaced();
      try {
        await this.#settled();
      } catch {
        // What did not reach the database is in the logs.
      }
      this.#cancel?.();
      for (const { failed } of this.#held.splice(0)) failed(closedError());
      this.#account(0);
      await this.#engine.close();
    })();
    return this.#closing;
  }

  get #databaseStalledMs(): number {
    return this.#engine.activity?.().stalledMs ?? 0;
  }

  get #isEmpty(): boolean {
    return this.#leaving === undefined && this.#active.count === 0;
  }

  get #waitingBytes(): number {
    return memoryOf(this.#active) + memoryOf(this.#leaving);
  }

  /** What comes after a failure is little: the driver looks for one all the time, and writes end. */
  get #isFull(): boolean {
    if (this.#failure !== undefined) return false;
    // Only the end of an own batch lets held applies go.
    const isShort = this.#leaving !== undefined && this.#memory?.isExceeded === true;
    return isShort || this.#waitingBytes >= this.#waitingBytesMax;
  }

  get #isBatchDue(): boolean {
    return memoryOf(this.#active) >= this.#batchBytes || this.#memory?.isExceeded === true;
  }

  #account(bytes: number): void {
    if (this.#memory !== undefined) this.#memory.usedBytes += bytes - this.#accountedBytes;
    this.#accountedBytes = bytes;
  }

  /** The rows as they are now, when nothing of them reaches the database any more: applies wait. */
  #hold(): EngineSnapshot {
    let isHeld = true;
    this.#exclusive++;
    return {
      get: (key) => this.get(key),
      close: () => {
        if (isHeld) this.#exclusive--;
        isHeld = false;
        this.#release();
      },
    };
  }

  /** A database that refuses to write once does so for ever, unless it only lacks room. */
  async #watch(writing: Promise<void>): Promise<void> {
    try {
      await writing;
    } catch (error) {
      if (!isShortOfRoom(error)) this.#fail(error);
      throw error;
    }
  }

  #take(ops: WriteBatch): void {
    this.#active.append(ops);
    this.#account(allocatedBy(this.#active) + allocatedBy(this.#leaving));
    this.kept.apply(ops);
    this.#empty.apply(ops);
    this.watchers.applied(ops);
    if (this.#leaving !== undefined || this.#failure !== undefined) return;
    if (this.#isBatchDue) this.#startBatch();
    else this.#planBatch();
  }

  #planBatch(): void {
    this.#cancel ??= this.#later(() => this.#startBatch(), this.#batchMs);
  }

  /**
   * Resolves when what waits now is in the database, before anything applied later can be.
   *
   * @param isRead It does not wait for room.
   */
  #settled(isRead = false): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (this.#isEmpty) return Promise.resolve();
    if (isRead && this.#cancelLook !== undefined) return Promise.reject(fullError());
    const batch = this.#active.count > 0 ? this.#active : this.#leaving!;
    const settled = new Promise<void>((done, failed) => {
      this.#waiters.push({ batch, done, failed, isRead });
    });
    this.#startBatch();
    return settled;
  }

  #startBatch(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    const batch = this.#active;
    if (this.#leaving !== undefined || batch.count === 0) return;
    this.#leaving = batch;
    this.#active = new WriteBatch(HASH_SEED);
    this.#view = new ReadView([this.#active, batch], this.kept);
    this.#writeBatch(batch, (error) => this.#onRefused(batch, error, isShortOfRoom(error)));
  }

  #writeBatch(batch: WriteBatch, failed: (error: unknown) => void): void {
    const startedAt = this.#written === undefined ? 0 : performance.now();
    const newest = batch.newest();
    this.#engine.write(newest).then(() => {
      this.#written?.(newest.count, performance.now() - startedAt);
      // A flush has failed meanwhile: ranges may be made of these rows.
      if (this.#failure !== undefined) return;
      this.#leaving = undefined;
      this.#view = new ReadView([this.#active], this.kept);
      for (const { done } of this.#takeWaiters((waiter) => waiter.batch === batch)) done();
      batch.release();
      this.#account(allocatedBy(this.#active) + allocatedBy(this.#leaving));
      // A microtask later, so that the waiting callers find the database as it was promised.
      queueMicrotask(() => this.#onBatch());
    }, failed);
  }

  /**
   * Once there is room the batch is tried once more: a database that still refuses must be opened anew, unless it says
   * that it lacks nothing but an open file.
   */
  #onRefused(batch: WriteBatch, error: unknown, mayWait: boolean): void {
    const room = this.#room;
    if (room === undefined || !mayWait) return this.#fail(error);
    room.refused(error);
    this.#awaitRoom(batch, true);
  }

  /**
   * @param mayRetryEarly Whether to retry once as soon as the batch itself fits. That succeeds if only the database's log was
   *   refused, and then allows the checkpoint without which the disk might stay full.
   */
  #awaitRoom(batch: WriteBatch, mayRetryEarly: boolean): void {
    const room = this.#room!;
    if (this.#hasGivenUp) return this.#fail(fullError());
    const look = () => {
      this.#cancelLook = undefined;
      if (!room.isFull) {
        return this.#writeBatch(batch, (again) => {
          this.#onRefused(batch, again, isOutOfFiles(again));
        });
      }
      // The rows are written to the database's log, and again to a table file.
      if (mayRetryEarly && room.reserve?.(2 * memoryOf(batch)) === true) {
        return this.#writeBatch(batch, (again) => {
          if (isShortOfRoom(again)) this.#awaitRoom(batch, false);
          else this.#fail(again);
        });
      }
      this.#cancelLook = this.#later(look, ROOM_LOOK_MS);
    };
    this.#cancelLook = this.#later(look, ROOM_LOOK_MS);
    for (const { failed } of this.#takeWaiters(({ isRead }) => isRead)) failed(fullError());
  }

  #takeWaiters(matches: (waiter: Waiter) => boolean): Waiter[] {
    const taken = this.#waiters.filter(matches);
    this.#waiters = this.#waiters.filter((waiter) => !matches(waiter));
    return taken;
  }

  /** Refuses what waits for room, now and from now on: it is in the logs. */
  #giveUp(reason: EngineError): void {
    this.#hasGivenUp = true;
    if (this.#cancelLook === undefined) return;
    this.#cancelLook();
    this.#cancelLook = undefined;
    this.#fail(reason);
  }

  #onBatch(): void {
    this.#release();
    if (this.#active.count === 0) return;
    if (this.#isBatchDue || this.#waiters.some(({ batch }) => batch === this.#active)) {
      this.#startBatch();
    } else this.#planBatch();
  }

  /** Applies what was held, as far as there is room. */
  #release(): void {
    while (this.#held.length > 0 && this.#exclusive === 0 && !this.#isFull) {
      const { ops, done } = this.#held.shift()!;
      this.#take(ops);
      done();
    }
    if (this.#stalledAt !== undefined && this.#held.length === 0) {
      this.#stalledMs += this.#now() - this.#stalledAt - this.#databaseStalledMs;
      this.#stalledAt = undefined;
    }
  }

  /** The rows that wait stay readable: they are committed. So are those that are still to be applied. */
  #fail(cause: unknown): void {
    this.#failure ??= cause instanceof EngineError
      ? cause
      : new EngineError("other", `Cannot write a batch: ${String(cause)}`, { cause });
    this.#cancel?.();
    for (const { failed } of this.#waiters.splice(0)) failed(this.#failure);
    this.#release();
  }
}

function memoryOf(batch: WriteBatch | undefined): number {
  return batch === undefined ? 0 : batch.bytes + OP_BYTES * batch.count;
}

function allocatedBy(batch: WriteBatch | undefined): number {
  return batch === undefined ? 0 : batch.allocatedBytes + OP_BYTES * batch.count;
}

function later(run: () => void, ms: number): () => void {
  const timer = setTimeout(run, ms);
  return () => clearTimeout(timer);
}

function fullError(): EngineError {
  return new EngineError("noSpace", "Buffered rows are waiting for free disk space");
}
