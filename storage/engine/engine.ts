// The storage engine of one replica: an ordered map of byte strings with atomic batches, snapshots and one
// honest durability barrier. LevelDB stands behind it in production (level_engine.ts), a sorted map in
// tests and in the simulator (memory_engine.ts); both pass tests/conformance/engine_suite.ts.

import { utf8 } from "../../src/base/bytes.ts";
import { isNoSpace } from "../../src/base/files.ts";
import type { LiveRead } from "../../src/space/empty_spans.ts";
import type { RowWatchers } from "./row_watchers.ts";
import type { Entry, KnownRows, RowRange } from "../../src/schema/row_span.ts";
import type { RowPage, Rows } from "../../src/schema/row_page.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import type { Checkpoint, LevelVersion, TableRun } from "./checkpoint.ts";

export type { Entry };

/** A row passes if it is intact, belongs to the partition, has no cluster ID, and meets these times. */
export interface RowTest {
  readonly index: number;
  readonly count: number;
  /** It has not expired at this time, and is counted if it has not at the other. Both are seconds since 2016. */
  readonly liveAt: number;
  readonly countedAt: number;
  /** Its timestamp is at most this, in Unix microseconds. */
  readonly writtenBy: number;
}

/** The number of counted rows, and the key at which to continue, unless there are no more. */
export interface SkippedRows {
  readonly rows: number;
  readonly next: Uint8Array | undefined;
}

/** A range of keys. Absent bounds are open. */
export interface RangeOptions {
  readonly gte?: Uint8Array;
  readonly gt?: Uint8Array;
  readonly lt?: Uint8Array;
  readonly lte?: Uint8Array;
  /** From the high end to the low one. @default false */
  readonly reverse?: boolean;
  /** Leave values out: `next` then yields empty values. @default true */
  readonly values?: boolean;
  /** The engine may leave out rows that have expired. Only for ranges of user rows with their values. */
  readonly live?: LiveRead;
  /** Charged with the rows that are returned. @default The range counts as long, and bypasses the block cache */
  readonly budget?: RangeBudget | undefined;
}

/** The bytes that a request may read from ranges while it counts as short. docs/internals/storage.md, "Range reads". */
export interface RangeBudget {
  /** Infinity once the request counts as long. */
  readonly leftBytes: number;
  /** Lifts the limit. @throws {EngineError} `deferred` if the request has to start again when it is its turn. */
  extend(): void;
  /** Charges bytes, and calls {@link extend} if fewer are left. */
  spend(bytes: number): void;
}

/** What a row costs a budget besides its key and value: about the memory of its objects. */
export const BUDGET_ROW_BYTES = 256;

/** Whether a request has a budget, and has stayed within it so far. */
export function isShort(budget: RangeBudget | undefined): boolean {
  return budget !== undefined && budget.leftBytes < Infinity;
}

/** A memtable or a batch that open iterators keep in memory. All of them refer to the same object. */
export interface PinnedBuffer {
  /** An estimate. It is 0 for a memtable until that is flushed, because the database accounts for it so long. */
  readonly allocatedBytes: number;
}

/** Reads a range as of the moment of its creation, whatever is written meanwhile. Close it always. */
export interface EngineIterator {
  readonly pinned?: readonly PinnedBuffer[] | undefined;
  /**
   * Up to `count` next entries; fewer at the end, or when `bytesMax` bytes of keys and values are
   * reached (at least one entry while there is one; up to 64 KiB more than asked for); none when exhausted.
   */
  next(count: number, bytesMax?: number): Promise<Entry[]>;
  /** As `next`, without an object for each row if they come from one page of the database. */
  nextRows?(count: number, bytesMax?: number): Promise<Rows>;
  /** Makes `next` continue at a key within the range, or at the row that follows it. No call of `next` may be running. */
  seek(key: Uint8Array): void;
  close(): Promise<void>;
}

/** The iterator of an empty range. */
export const NO_ROWS: EngineIterator = {
  next: () => Promise.resolve([]),
  seek: () => {},
  close: () => Promise.resolve(),
};

/** Rows as of one moment, by key. Close it always, and soon: with the published addon, writes wait for it. */
export interface EngineSnapshot {
  get(key: Uint8Array): Uint8Array | undefined;
  close(): void;
}

/** Rows that stay in memory until they are given back. */
export interface LoadedRows {
  /** The same object for all loads that share these bytes. */
  readonly identity: object;
  readonly bytes: number;
  readonly release: () => void;
}

/** Ranges in memory, as reads see them now. */
export interface RowMemory {
  /** What is here of the rows that are wanted. */
  find(wanted: RowRange): KnownRows;
  /**
   * Reads rows, so that `find` knows them. It continues up to `aheadRows` in total, but for about `aheadBytes` at most.
   *
   * @returns Their bytes, and what gives them back.
   * @throws {EngineError}
   */
  load(
    wanted: RowRange,
    aheadRows?: number,
    aheadBytes?: number,
    budget?: RangeBudget,
  ): Promise<LoadedRows>;
  /** A collection is new: no row begins with these bytes of a raw key, but for those that are written from now on. */
  begin(from: Uint8Array): void;
}

/** Limits, observes and stops a manual compaction. */
export interface CompactionControl {
  /** Only the levels above this one need to be merged into it. */
  readonly intoLevel?: number;
  /** Stops it, keeping the files that it has completed. The compaction then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /** Receives how many bytes of the range's SST files have been rewritten. */
  readonly progress?: (doneBytes: number, totalBytes: number) => void;
}

/** What can be read from the files of a database without opening it. */
export type ClosedDatabase = Pick<Database, "get" | "tableFiles" | "damage" | "isUnsealed">;

/** See the file comment. All methods but `close` may throw an {@link EngineError}. */
export interface Engine {
  /** Value of `key` as of the last completed write; `undefined` if absent. Synchronous: 400-500 k/s warm. */
  get(key: Uint8Array): Uint8Array | undefined;
  /**
   * Whether `get` would probably wait for the disk, and the event loop with it: {@link fetch} first.
   *
   * @param key Absent: of any row.
   */
  isCold(key?: Uint8Array): boolean;
  /**
   * Reads rows beside the event loop, so that `get` finds them in memory. It does not fail: `get` says what is wrong with
   * a row.
   */
  fetch(keys: readonly Uint8Array[]): Promise<void>;
  /**
   * Applies all operations in order, or none; writes happen in the order of their calls. Not durable against
   * power loss until `flush`. The batch must not change until the promise settles.
   */
  write(ops: WriteBatch): Promise<void>;
  /** A snapshot of a range, with exactly what was applied before the call. It flushes nothing. */
  range(options: RangeOptions): EngineIterator;
  /**
   * Reads a range synchronously from the caches of the database, counting as a {@link RangeBudget} does.
   *
   * @returns `undefined` if that would need the disk, or exceed the budget.
   */
  cachedPages?(range: RowRange, budgetBytes: number): RowPage[] | undefined;
  /** Passes over user rows that pass a test, several times faster than a range. It may stop early. */
  skipRows?(from: Uint8Array, test: RowTest): Promise<SkippedRows>;
  /** As of now. Only inside of {@link ReplicaEngine.exclusive} if operations are applied. */
  snapshot(): EngineSnapshot;
  /**
   * Returns when everything written before the call survives power loss. For LevelDB this forces a memtable
   * flush: its `sync` option covers only the current log file and is no barrier (docs/internals/replication.md, §15).
   */
  flush(): Promise<void>;
  /** Rewrites [start, end) to give back the space of deleted rows. */
  compact(start: Uint8Array, end: Uint8Array, control?: CompactionControl): Promise<void>;
  /** Approximate bytes on disk of [start, end). */
  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number>;
  /** Waits for running operations, then releases everything. Idempotent. */
  close(): Promise<void>;
}

/** The work of a database. All fields but the backlog are totals since its replica was opened. */
export interface EngineActivity {
  /** Bytes of SST files that are due for compaction now. */
  readonly backlogBytes: number;
  /** Bytes of the keys and values that were written to it. */
  readonly inputBytes: number;
  /** Bytes that flushes and compactions have written. */
  readonly tableBytes: number;
  /** Block cache lookups of gets. The published addon does not count them, so both stay 0. */
  readonly cacheHits: number;
  readonly cacheMisses: number;
  /** The time for which writes have waited because the database did not keep up, in ms. */
  readonly stalledMs: number;
}

/** The activity of a database that has never been open. */
export const NO_ACTIVITY: EngineActivity = {
  backlogBytes: 0,
  inputBytes: 0,
  tableBytes: 0,
  cacheHits: 0,
  cacheMisses: 0,
  stalledMs: 0,
};

/** An engine together with its files, as maintenance, backups and splits need it. */
export interface Database extends Engine {
  /** The corruption that a read has found; once there is some, it stays. */
  readonly damage: string | undefined;
  /** Its rows were written without checksums, so bulk-loaded tables, which have them, do not fit. */
  readonly isUnsealed: boolean;
  /** Reads its counters, without opening an idle database. Simulated engines have none. */
  activity?(): EngineActivity;
  /** Creates its files if there are none yet, for code that reads them directly. */
  makeFiles(): Promise<void>;
  /**
   * Links all that has been flushed into a directory, while writes and compactions continue. A later call adds only new files.
   *
   * @param linked The names in `dir`, which is updated. A caller that keeps it saves the listing of thousands of files.
   */
  checkpoint(dir: string, linked?: Set<string>): Promise<Checkpoint>;
  /** The SST files now, which may be compacted at any time. */
  version(): Promise<LevelVersion>;
  /** The paths of the table files in use now. */
  tableFiles(): string[];
  /**
   * Time passes; about once a second. The engine hands the disk what the kernel would soon write in one burst; nothing
   * becomes durable by it. It never rejects.
   *
   * @param now Monotonic ms.
   * @returns `undefined`: no such write is due.
   */
  tick(now: number): Promise<unknown> | undefined;
}

/** A database that can be closed while it is idle. */
export interface ClosableDatabase extends Database {
  /** Its manifest is too long, and only reopening the database renews it. */
  readonly needsReopening: boolean;
  /**
   * A reader that stays valid after `close`, until the database is written again; `undefined` while a write is not flushed,
   * or an operation, iterator or snapshot is open.
   */
  closedReader(): ClosedDatabase | undefined;
}

/** The operations on an engine's files with which copies and bulk loads become databases. */
export interface FileFormat {
  /** Reads without blocking the event loop. It returns fewer bytes at the end of the file, possibly in a block of the pool. */
  read(path: string, offset: number, length: number): Promise<Uint8Array>;
  /** Verifies every block of an SST file, and returns what is corrupt in it, if anything. */
  corruptionOf(path: string): Promise<string | undefined>;
  /** Makes `to` a durable database of the complete database in `from`. */
  install(from: string, to: string): Promise<void>;
  /** Runs the long compactions that a later `join` would need. */
  makeShallow(old: Database): Promise<void>;
  /** Does most of the work of a `join` into `to` while writes continue. */
  prepareJoin(old: Database, to: string): Promise<void>;
  /** Makes `to` a durable database of a bulk load's files, above the flushed rows of `old`. */
  join(old: Database | undefined, part: { dir: string; run: TableRun }, to: string): Promise<void>;
}

/** The database of a serving replica, with its buffers (write_behind.ts). */
export interface ReplicaEngine extends Database {
  /** Ranges that are known in memory as reads see them. */
  readonly kept: RowMemory;
  readonly watchers: RowWatchers;
  /** An engine in memory has none. Its learners copy rows, and it ingests nothing. */
  readonly format?: FileFormat | undefined;
  /** The paths of SST files whose reads have failed with an I/O error. The service that checks them takes them out. */
  readonly unreadableFiles?: Set<string> | undefined;
  /** Why nothing reaches stable storage any more; it stays. What is applied all the same is readable, in memory. */
  readonly failure: EngineError | undefined;
  /**
   * Applies all operations in order, or none: reads see them when it returns, or when its promise resolves if they
   * have to wait. They may reach stable storage much later than with `write`, and keys and values must not change
   * until then. One replica has one apply outstanding at a time.
   */
  apply(ops: WriteBatch): Promise<void> | undefined;
  /**
   * Runs `take`, now or soon, in a turn in which a snapshot holds exactly what was applied: applies that come
   * meanwhile wait for it. Runs it also if the engine has failed, or waits for room on a full disk: then there is
   * no snapshot.
   */
  exclusive(take: () => void): void;
  /** Operations that wait for room on a full disk are refused, now and from now on. */
  stopWaiting(): void;
}

/**
 * Why an engine call failed, as far as a caller reacts differently. `noSpace`: what was written before is as good
 * as it was, but the database may refuse everything until it is opened anew. `noFile`: it could not have one more
 * file, and goes on as it was; trying again may help. `skipped`: said at the end of a range that went past damaged
 * blocks: what it gave before lacks their rows. `deferred`: see {@link RangeBudget.extend}.
 */
export type EngineErrorKind =
  | "corruption"
  | "skipped"
  | "deferred"
  | "noSpace"
  | "noFile"
  | "io"
  | "closed"
  | "locked"
  | "other";

/** A failed engine call. */
export class EngineError extends Error {
  override readonly name = "EngineError";
  readonly kind: EngineErrorKind;

  constructor(kind: EngineErrorKind, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.kind = kind;
  }
}

/** The error of a database that is closed. */
export function closedError(): EngineError {
  return new EngineError("closed", "The database is closed");
}

/** Whether an engine call failed because its disk is full. */
export function isEngineFull(error: unknown): boolean {
  return error instanceof EngineError && error.kind === "noSpace";
}

/** Whether an engine call failed because there may be no more files, on the disk or open ones. */
export function isOutOfFiles(error: unknown): boolean {
  return error instanceof EngineError && error.kind === "noFile";
}

/** Whether an engine or a file had no room, on the disk or for an open file: nothing is lost, and it is tried again. */
export function isShortOfRoom(error: unknown): boolean {
  return isNoSpace(error) || isEngineFull(error) || isOutOfFiles(error);
}

/** Whether a background task failed because its engine was closed or replaced, or for lack of space, which has its own alerts. */
export function isClosedOrFull(error: unknown): boolean {
  return isShortOfRoom(error) || (error instanceof EngineError && error.kind === "closed");
}

/** Keys at and above this are the replica's own; user keys always sort below (a hash key is < 65535 bytes long). */
export const META_KEY_PREFIX = new Uint8Array([0xff, 0xff]);

/** The key of the data version, whose value is one byte. */
export const FORMAT_KEY: Uint8Array = new Uint8Array([...META_KEY_PREFIX, ...utf8("format")]);
