// The storage engine over LevelDB. Reads are synchronous (400-500 k/s warm, an awaited get makes 25 k/s), and rows that
// must come from the disk are fetched before (cold_reads.ts). Invariant: writes reach LevelDB in the order of their calls,
// and `flush` returns only when LevelDB has proven that the memtable became a synced table: docs/internals/storage.md,
// "Engine".

import { EMPTY, plainBytes } from "../../src/base/bytes.ts";
import { FORMAT_KEY } from "../rows/apply.ts";
import {
  type ClosableDatabase,
  type ClosedDatabase,
  closedError,
  type EngineActivity,
  EngineError,
  type EngineIterator,
  type EngineSnapshot,
  type Entry,
  META_KEY_PREFIX,
  type PinnedBuffer,
  type RangeOptions,
} from "../engine/engine.ts";
import type { EngineLease } from "../engine/engine_memory.ts";
import { threadScheduler } from "../../src/runtime/scheduler.ts";
import { ClosedLevel } from "./closed_level.ts";
import { ColdReads } from "./cold_reads.ts";
import { renewedSet } from "../../src/base/renewed.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { removeLeftovers } from "./leftovers.ts";
import { readActivity } from "./level_activity.ts";
import { engineError, openError } from "./level_errors.ts";
import { forgetNotes, logFilesOf, manifestBytes, whyLogStayed, writeError } from "./level_files.ts";
import { type DatabaseGuard, guardDatabase } from "./addon/database_guard.ts";
import { ClassicLevel, isBuiltAddon } from "./addon/level_library.ts";
import { LevelMoment } from "./level_moment.ts";
import { RowCheck, RowSeal } from "./row_checksum.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

type Db = ClassicLevel<Uint8Array, Uint8Array>;

/** A native batch, and the most memory that it holds until it is garbage collected. */
interface Batch {
  readonly native: ReturnType<Db["batch"]>;
  bytes: number;
}
type DbIterator = ReturnType<typeof makeIterator>;
type DbSnapshot = ReturnType<Db["snapshot"]>;

/** Memory and layout of one LevelDB. */
export interface LevelOptions {
  /** Bytes of the memtable; up to two are held. @default 4 MiB */
  readonly writeBufferBytes?: number;
  /** Bytes of the cache of uncompressed blocks. @default 8 MiB */
  readonly cacheBytes?: number;
  /**
   * Size of a table file. Larger ones are fewer to keep open, and make compactions come in larger bursts: with 8 MiB
   * P99 of a set was 33 ms in a burst, with 4 MiB 12. LevelDB maps the first 1000 of a process. @default 4 MiB
   */
  readonly tableBytes?: number;
  /** Table files kept open. A get from 1.2 GB took 30 us while half of its tables were not, 4 since. @default 1024 */
  readonly openFilesMax?: number;
  /** Compress blocks with Snappy. @default true */
  readonly compression?: boolean;
  /** What LevelDB notes of its tables, in a file that is begun anew when it is opened, may be so long. @default 16 MiB */
  readonly manifestBytesMax?: number;
  /** Its tables are those of an open database, or there are none yet: damage is not looked for. @default false */
  readonly isInUse?: boolean | undefined;
  /** Make the directory if it holds no database. @default true */
  readonly createIfMissing?: boolean;
  /** Its part of the memory budget, which replaces the two sizes above and is released on close. @default none */
  readonly memory?: EngineLease;
}

/** What the addon takes 32 bits for: of 4 GiB it would cache nothing. */
export const CACHE_BYTES_MAX = 2 ** 32 - 1;

/** No user key and no meta key touches [LOWEST, LOWEST], so compacting it rewrites no table. */
const LOWEST = new Uint8Array([0x00]);

/** A key that never exists; deleting it asks LevelDB whether it still accepts writes. */
const PROBE = new Uint8Array([...META_KEY_PREFIX, 0x00]);

/** Bytes after which one native read returns; bounds what an iterator holds in memory. */
const NATIVE_CHUNK_BYTES = 128 * 1024;

/** Of one row of a native read, beside its bytes. */
const ROOM_BYTES = 64;

const seal = new RowSeal();

/** An option of the built addon. Only `flush` makes rows durable, and replicas apply their own logs again after a crash. */
const WITHOUT_LOG = isBuiltAddon ? { writeLog: false } : {};

const VIEWS = { keyEncoding: "view", valueEncoding: "view" } as const;

/**
 * Opens or creates the database in `dir`.
 *
 * @throws {EngineError} `locked` if another process or engine has it open, `corruption` if its files do not
 * fit together, `noSpace` and `noFile` for want of room, `io` for anything else the file system refused.
 */
export async function openLevelEngine(
  dir: string,
  options: LevelOptions = {},
): Promise<ClosableDatabase> {
  const { memory, manifestBytesMax = 16 * 1024 * 1024 } = options;
  const { db, guard } = await openDb(dir, options).catch((error) => {
    memory?.release();
    throw error;
  });
  try {
    return new LevelEngine(db, dir, hasChecksums(db), manifestBytesMax, memory, guard);
  } catch (error) {
    memory?.release();
    await db.close();
    throw engineError(`Cannot read the data version in "${dir}"`, error);
  }
}

/**
 * Whether the rows have checksums. The row of the data version tells: it has one itself, or is a single byte as
 * servers wrote it that knew of none. A new database gets them.
 */
function hasChecksums(db: Db): boolean {
  return db.getSync(FORMAT_KEY)?.length !== 1;
}

async function openDb(
  dir: string,
  options: LevelOptions,
): Promise<{ readonly db: Db; readonly guard: DatabaseGuard }> {
  const guard = await guardDatabase(dir, options.isInUse === true);
  const sizes = options.memory ?? options;
  const db: Db = new ClassicLevel<Uint8Array, Uint8Array>(dir, {
    ...VIEWS,
    writeBufferSize: sizes.writeBufferBytes ?? 4 * 1024 * 1024,
    cacheSize: Math.min(sizes.cacheBytes ?? 8 * 1024 * 1024, CACHE_BYTES_MAX),
    maxFileSize: options.tableBytes ?? 4 * 1024 * 1024,
    maxOpenFiles: options.openFilesMax ?? 1024,
    compression: options.compression ?? true,
    createIfMissing: options.createIfMissing ?? true,
    ...WITHOUT_LOG,
  });
  try {
    await db.open().catch((error) => {
      if (openError(dir, error).kind === "noSpace" && removeLeftovers(dir)) return db.open();
      throw error;
    });
  } catch (error) {
    throw openError(dir, error);
  }
  return { db, guard };
}

/**
 * What LevelDB tells of its files: statistics by level, and the tables with their key ranges.
 *
 * @throws {EngineError} As {@link openLevelEngine}.
 */
export async function describeLevel(
  dir: string,
): Promise<{ readonly stats: string; readonly tables: string }> {
  const { db, guard } = await openDb(dir, { createIfMissing: false });
  try {
    return { stats: db.getProperty("leveldb.stats"), tables: db.getProperty("leveldb.sstables") };
  } finally {
    await db.close();
    await guard.close();
  }
}

/** Rows that are copied into a batch in one turn: 0.4 ms. */
const PIECE_ROWS = 500;
/**
 * A larger batch has larger pieces. Clients can add thousands of rows per turn, so with fixed pieces the backlog would grow until
 * their writes stall for hundreds of turns.
 */
const PIECES_MAX = 8;
/** The limit of a piece of large rows, as growth of the batch's memory. */
const PIECE_BYTES = 2 * 1024 * 1024;

/** What a row takes in a memtable besides its key and value: a skip list node, lengths, sequence and checksum. */
const MEMTABLE_ROW_BYTES = 40;

/**
 * LevelDB's block cache has 16 shards, and each keeps its newest block however large it is. A database with rows above
 * this part of the cache would exceed its size, so it stops filling the cache.
 */
const CACHED_ROW_PART = 1 / 16;
const UNCACHED = { fillCache: false } as const;

class LevelEngine implements ClosableDatabase {
  readonly #db: Db;
  readonly #dir: string;
  readonly #manifestBytesMax: number;
  readonly #check: RowCheck;
  readonly #moment: LevelMoment<DbSnapshot>;
  readonly #cold: ColdReads;
  readonly #guard: DatabaseGuard;
  readonly #tableFiles = (): string[] => this.tableFiles();
  /** End of the chain of writes; never rejects. */
  #tail: Promise<void> = Promise.resolve();
  /** Batches since the database was opened, which empties its log, and how many of them are known to be in SST files. */
  #batches = 0;
  #flushedBatches = 0;
  readonly #iterators = new Set<LevelIterator>();
  /** Operations that must end before the native database may be freed. */
  #running = new Set<Promise<unknown>>();
  #closing: Promise<void> | undefined;
  readonly #memory: EngineLease | undefined;
  /** Memtable bytes of the rows that were added to batches since the last write. */
  #addedBytes = 0;
  #inputBytes = 0;
  readonly #cachedRowBytesMax: number;
  #fillsCache = true;
  /** The expected size of a fetched row: a decaying maximum, which starts high because nothing is known yet. */
  #fetchedRowBytes = 256 * 1024;

  constructor(
    db: Db,
    dir: string,
    hasChecksums: boolean,
    manifestBytesMax: number,
    memory: EngineLease | undefined,
    guard: DatabaseGuard,
  ) {
    this.#guard = guard;
    this.#memory = memory;
    this.#cachedRowBytesMax = CACHED_ROW_PART * (memory?.cacheBytes ?? Infinity);
    // It fails only on a closed database. LevelDB reports a failed flush with the next write.
    memory?.attach(
      () => this.#flushMemtable().catch(() => {}),
      () => db.status === "open" ? Number(db.getProperty("leveldb.approximate-memory-usage")) : 0,
    );
    this.#db = db;
    this.#dir = dir;
    this.#manifestBytesMax = manifestBytesMax;
    this.#check = new RowCheck(hasChecksums);
    this.#moment = new LevelMoment<DbSnapshot>(db);
    this.#cold = new ColdReads(
      (keys) => {
        const read = () => this.#fetchRows(keys);
        return memory?.fetching(keys.length * this.#fetchedRowBytes, read) ?? read();
      },
      (key) => void this.#timed(key),
    );
  }

  get damage(): string | undefined {
    return this.#check.damage ?? this.#guard.damage;
  }

  get isUnsealed(): boolean {
    return !this.#check.hasChecksums;
  }

  get isWordy(): boolean {
    return manifestBytes(this.#dir) > this.#manifestBytesMax;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    try {
      const fetched = this.#closing === undefined ? this.#cold.take(key) : undefined;
      if (fetched !== undefined) return this.#check.open(key, fetched.stored);
      const stored = this.#cold.isTimed() ? this.#timed(key) : this.#lookUp(key);
      return this.#check.open(key, stored);
    } catch (error) {
      throw this.#check.failed("Cannot read a row", error);
    }
  }

  async #fetchRows(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    const options = { fillCache: this.#fillsCache };
    const rows = await this.#native("Cannot fetch rows", () => this.#db.getMany(keys, options));
    for (const row of rows) threadMemory.allocated(row?.length ?? 0);
    const largest = Math.max(...rows.map((row) => row?.length ?? 0));
    this.#fetchedRowBytes = Math.max(largest, Math.floor(0.75 * this.#fetchedRowBytes));
    if (largest > this.#cachedRowBytesMax) this.#fillsCache = false;
    return rows;
  }

  #lookUp(key: Uint8Array): Uint8Array | undefined {
    const stored = this.#fillsCache ? this.#db.getSync(key) : this.#db.getSync(key, UNCACHED);
    if (stored === undefined) return undefined;
    if (stored.length > this.#cachedRowBytesMax) this.#fillsCache = false;
    threadMemory.allocated(stored.length);
    return stored;
  }

  /** Of a row that was not fetched before. */
  #timed(key: Uint8Array): Uint8Array | undefined {
    const startedAt = performance.now();
    const stored = this.#lookUp(key);
    this.#cold.note(performance.now() - startedAt);
    return stored;
  }

  isCold(): boolean {
    return this.#cold.areLikely;
  }

  async fetch(keys: readonly Uint8Array[]): Promise<void> {
    if (this.#closing !== undefined) return;
    await this.#cold.fetch(keys);
  }

  write(ops: WriteBatch): Promise<void> {
    if (this.#closing !== undefined) return Promise.reject(closedError());
    let written: Promise<void>;
    try {
      // A chained batch copies into native memory at once and makes 460 k rows/s where an array batch makes
      // 330 k (rows of 100 B, batches of 100).
      const batch = this.#newBatch();
      try {
        for (const op of ops) this.#add(batch, op);
      } catch (error) {
        this.#release(batch);
        throw error;
      }
      // LevelDB's worker threads may overtake each other: one write at a time.
      written = this.#tail.then(() => this.#write(batch));
    } catch (error) {
      return Promise.reject(engineError("Cannot write a batch", error));
    }
    return this.#queued(written);
  }

  /** Copies the rows in pieces: 100,000 at once take 75 ms. */
  apply(ops: WriteBatch): Promise<void> {
    if (this.#closing !== undefined) return Promise.reject(closedError());
    const before = this.#tail;
    const write = async () => {
      const batch = this.#newBatch();
      try {
        const pieceRows = Math.max(PIECE_ROWS, Math.ceil(ops.count / PIECES_MAX));
        let [rows, pieceFrom] = [0, 0];
        for (const op of ops) {
          if (++rows % pieceRows === 0 || batch.bytes - pieceFrom > PIECE_BYTES) {
            pieceFrom = batch.bytes;
            await threadScheduler.yield();
          }
          this.#add(batch, op);
        }
      } catch (error) {
        this.#release(batch);
        throw error;
      }
      await before;
      await this.#write(batch);
    };
    const written = write();
    return this.#queued(written);
  }

  /** Makes a write the end of the chain. */
  #queued(written: Promise<void>): Promise<void> {
    this.#batches++;
    this.#tail = written.catch(() => {});
    return this.#track(written.catch((error) => {
      throw this.#check.failed("Cannot write a batch", writeError(this.#dir, error));
    }));
  }

  async #write(batch: Batch): Promise<void> {
    const added = this.#addedBytes;
    this.#addedBytes = 0;
    try {
      const backlog = this.#guard.beforeWrite?.(added, this.#tableFiles);
      if (backlog !== undefined) await backlog;
      const admitted = this.#memory?.admit();
      if (admitted !== undefined) await admitted;
      await this.#moment.write(() => batch.native.write());
      this.#memory?.wrote(added);
    } finally {
      this.#release(batch);
      this.#cold.changed();
    }
  }

  #release({ native, bytes }: Batch): void {
    this.#guard.abandon?.(bytes);
    // Closing only removes the batch from a list of its database.
    native.close().catch(() => {});
  }

  #newBatch(): Batch {
    return { native: this.#db.batch(), bytes: 0 };
  }

  #add(batch: Batch, op: BodyOp): void {
    const { key } = op;
    const bytes = key.length + (op.value === undefined ? 0 : op.value.length);
    this.#inputBytes += bytes;
    this.#addedBytes += bytes + MEMTABLE_ROW_BYTES;
    // The batch's memory doubles as it grows.
    batch.bytes += 2 * bytes;
    if (op.value === undefined) {
      batch.native.del(key);
      return;
    }
    batch.native.put(key, this.#check.hasChecksums ? seal.close(key, op.value) : op.value);
    seal.release();
  }

  exclusive(take: () => void): void {
    take();
  }

  range(options: RangeOptions): EngineIterator {
    this.#assertOpen();
    try {
      const native = this.#moment.read((now) => makeIterator(this.#db, options, now));
      return new LevelIterator(
        native,
        this.#check,
        this.#guard,
        this.#iterators,
        this.#memory?.pinned(),
      );
    } catch (error) {
      throw engineError("Cannot open a range", error);
    }
  }

  snapshot(): EngineSnapshot {
    this.#assertOpen();
    return { get: (key) => this.get(key), close: this.#moment.hold() };
  }

  tick(now: number): Promise<unknown> | undefined {
    this.#cold.tick();
    if (this.#closing !== undefined) return undefined;
    return this.#guard.tick?.(now, this.#tableFiles);
  }

  activity(): EngineActivity {
    const isOpen = this.#db.status === "open";
    return readActivity((name) => isOpen ? this.#db.getProperty(name) : "", this.#inputBytes);
  }

  makeFiles(): Promise<void> {
    return Promise.resolve();
  }

  tableFiles(): string[] {
    this.#assertOpen();
    // One line per table: " 5:1234['first' @ 7 : 1 .. 'last' @ 9 : 1]", with line ends in keys written as codes.
    const lines = this.#db.getProperty("leveldb.sstables").matchAll(/^ (\d+):\d+\[/gm);
    return [...lines].map(([, number]) => `${this.#dir}/${number!.padStart(6, "0")}.ldb`);
  }

  async flush(retries: number = 3): Promise<void> {
    this.#assertOpen();
    // The probe below counts as flushed, because it changes no row.
    const batches = this.#batches + 1;
    await this.#tail;
    const before = logFilesOf(this.#dir);
    // compactRange on a range without tables switches the memtable, waits until it is a table, syncs table,
    // manifest and directory, and finds nothing to compact. It reports no errors, so both are proven apart:
    // a log file leaves the directory only after the manifest names the table made of it, and after a failed
    // background job LevelDB refuses every later write.
    await (this.#memory?.flushing(() => this.#flushMemtable()) ?? this.#flushMemtable());
    await this.write(WriteBatch.from([{ key: PROBE }]));
    const after = logFilesOf(this.#dir);
    const kept = before.find((name) => after.includes(name));
    if (before.length === 0 || kept !== undefined) {
      const kind = whyLogStayed(this.#dir);
      // A shortage of file descriptors may have ended already, and must not count as a disk failure.
      if (kind === "io" && retries > 0) return await this.flush(retries - 1);
      const what = `Cannot flush "${this.#dir}": log file "${kept ?? ""}" was not removed`;
      throw new EngineError(kind, what);
    }
    this.#flushedBatches = batches;
    forgetNotes(this.#dir);
  }

  closedReader(): ClosedDatabase | undefined {
    const isInUse = this.#running.size > 0 || this.#iterators.size > 0 || this.#moment.isHeld;
    if (isInUse || this.#flushedBatches !== this.#batches) return undefined;
    return new ClosedLevel(this.#dir, this.#check, this.#guard);
  }

  #flushMemtable(): Promise<void> {
    return this.#native("Cannot flush", () => this.#db.compactRange(LOWEST, LOWEST));
  }

  async compact(start: Uint8Array, end: Uint8Array): Promise<void> {
    // compactRange never rewrites a file of the deepest level unless a file above overlaps it, and a memtable that overlaps
    // nothing is flushed straight to such a level, with its deleted rows. So the memtable is flushed first, and the
    // next one is made to span the range.
    await (this.#memory?.flushing(() => this.#flushMemtable()) ?? this.#flushMemtable());
    await this.#native("Cannot compact", () => this.#rewrite([start, end]));
    await this.#guard.update?.(this.#tableFiles);
    await this.#native("Cannot compact", () => this.#db.compactRange(start, end));
    // The space is free only when the links are gone.
    await this.#guard.update?.(this.#tableFiles);
    // compactRange reports no error, but the next write does. Other failures are left to the next real write.
    await this.#rewrite([PROBE]).catch((error) => this.#check.failed("Cannot compact", error));
  }

  /** Writes keys again as they are, present or absent, between two other writes. */
  #rewrite(keys: Uint8Array[]): Promise<void> {
    const written = this.#tail.then(async () => {
      // Corruption is recorded here, because an idle replica has no next write that would report it.
      const values = await this.#db.getMany(keys)
        .catch((error) => void this.#check.failed("Cannot compact", error));
      if (values === undefined) return;
      const ops = keys.map((key, i) => {
        const value = values[i];
        return value === undefined
          ? { key, type: "del" as const }
          : { key, value, type: "put" as const };
      });
      await this.#moment.write(() => this.#db.batch(ops));
    });
    this.#tail = written.catch(() => {});
    return written;
  }

  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    return this.#native("Cannot estimate a size", () => this.#db.approximateSize(start, end));
  }

  close(): Promise<void> {
    this.#closing ??= (async () => {
      this.#moment.end();
      await Promise.allSettled([this.#tail, ...this.#running]);
      try {
        // Without LevelDB's log, the memtable would be lost. If this flush fails, the result is that of a crash.
        if (isBuiltAddon && this.#flushedBatches !== this.#batches) {
          await this.#db.compactRange(LOWEST, LOWEST);
        }
        await this.#db.close();
      } catch (error) {
        throw engineError("Cannot close the database", error);
      } finally {
        this.#memory?.release();
      }
      await this.#guard.close();
    })();
    return this.#closing;
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) throw closedError();
  }

  async #native<T>(what: string, run: () => Promise<T>): Promise<T> {
    this.#assertOpen();
    try {
      return await this.#track(run());
    } catch (error) {
      throw this.#check.failed(what, error);
    }
  }

  #track<T>(promise: Promise<T>): Promise<T> {
    this.#running.add(promise);
    const done = (): void => {
      this.#running.delete(promise);
      this.#running = renewedSet(this.#running);
    };
    promise.then(done, done);
    return promise;
  }
}

class LevelIterator implements EngineIterator {
  readonly #iterator: DbIterator;
  readonly #check: RowCheck;
  readonly #guard: DatabaseGuard;
  readonly #open: Set<LevelIterator>;
  /** Bytes of the last native read and room for its rows: the published addon keeps them until this is collected. */
  #heldBytes = 0;

  /** @param open The open iterators of the database, to which this one belongs until it is closed. */
  constructor(
    iterator: DbIterator,
    check: RowCheck,
    guard: DatabaseGuard,
    open: Set<LevelIterator>,
    readonly pinned: readonly PinnedBuffer[] | undefined,
  ) {
    this.#open = open.add(this);
    this.#iterator = iterator;
    this.#check = check;
    this.#guard = guard;
  }

  async next(count: number, bytesMax = Infinity): Promise<Entry[]> {
    let entries: Entry[] = [];
    let bytes = 0;
    try {
      // One native read ends early at NATIVE_CHUNK_BYTES; only an empty one means the end.
      while (entries.length < count && bytes < bytesMax) {
        const wanted = count - entries.length;
        const part = await this.#iterator.nextv(wanted) as Entry[];
        const before = bytes;
        for (let i = 0; i < part.length; i++) {
          const [key, value] = part[i]!;
          // Without values LevelDB yields undefined. Its Buffers would slow down every function that loops over bytes.
          part[i] = [plainBytes(key), this.#check.open(key, value) ?? EMPTY];
          bytes += key.length + (value?.length ?? 0);
        }
        if (part.length === 0) break;
        // A scan without values discards them, which produces garbage without any network traffic.
        threadMemory.allocated(bytes - before);
        this.#heldBytes = bytes - before + wanted * ROOM_BYTES;
        entries = entries.length === 0 ? part : [...entries, ...part];
      }
    } catch (error) {
      const failure = this.#check.failed("Cannot read a range", error);
      // The published addon steps over corrupt blocks, and reports that only at the end of the range.
      if (isBuiltAddon || failure === error || failure.kind !== "corruption") throw failure;
      throw new EngineError("skipped", failure.message, { cause: error });
    }
    return entries;
  }

  seek(key: Uint8Array): void {
    this.#iterator.seek(key);
  }

  async close(): Promise<void> {
    this.#open.delete(this);
    await this.#iterator.close();
    this.#guard.abandon?.(this.#heldBytes);
    this.#heldBytes = 0;
  }
}

function makeIterator(db: Db, options: RangeOptions, snapshot: DbSnapshot) {
  return db.iterator<Uint8Array, Uint8Array>({
    ...VIEWS,
    ...(options.gte === undefined ? {} : { gte: options.gte }),
    ...(options.gt === undefined ? {} : { gt: options.gt }),
    ...(options.lt === undefined ? {} : { lt: options.lt }),
    ...(options.lte === undefined ? {} : { lte: options.lte }),
    snapshot,
    reverse: options.reverse ?? false,
    values: options.values ?? true,
    highWaterMarkBytes: NATIVE_CHUNK_BYTES,
  });
}
