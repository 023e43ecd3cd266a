// A LevelDB database, on either addon (backend.ts). This layer orders writes, verifies row checksums, prefetches cold rows and
// closes in a safe order. Gets are synchronous, because they reach 400,000 per second where awaited ones reach 25,000.
// docs/internals/storage.md, "Engine".

import { assert } from "../../src/base/assert.ts";
import { renewedSet } from "../../src/base/renewed.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import { isWithinHashKey } from "../../src/schema/key_format.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import {
  BUDGET_ROW_BYTES,
  type ClosableDatabase,
  type ClosedDatabase,
  closedError,
  type CompactionControl,
  type EngineActivity,
  type EngineIterator,
  type EngineSnapshot,
  type Entry,
  FORMAT_KEY,
  isShort,
  NO_ACTIVITY,
  type PinnedBuffer,
  type RangeBudget,
  type RangeOptions,
  type RowTest,
  type SkippedRows,
} from "../engine/engine.ts";
import { RestoredVersions } from "../engine/restore_time.ts";
import { openBackend } from "./addon/level_library.ts";
import { entriesOf, EntryRows, RowPage, type Rows } from "../../src/schema/row_page.ts";
import type { RowRange } from "../../src/schema/row_span.ts";
import type { Backend, BackendOptions, Cursor, PinnedVersion } from "./backend.ts";
import { ClosedLevel } from "./closed_level.ts";
import { ColdReads } from "./cold_reads.ts";
import { checkpointOf, linkTables } from "./frozen_tables.ts";
import { removeLeftovers } from "./leftovers.ts";
import { engineError, noteUnreadable, openError } from "./level_errors.ts";
import { RowCheck } from "./row_checksum.ts";
import type { Checkpoint, LevelVersion } from "../engine/checkpoint.ts";

const MIB = 1024 * 1024;

/** The options of a database, all of which have defaults. */
export type LevelOptions = { [Name in keyof BackendOptions]?: BackendOptions[Name] | undefined };

/** Opens the backend of a {@link LevelEngine}, with the defaults of its options. */
export async function openLevelBackend(dir: string, given: LevelOptions): Promise<Backend> {
  const { memory } = given;
  const options: BackendOptions = {
    writeBufferBytes: (memory ?? given).writeBufferBytes ?? 4 * MIB,
    cacheBytes: memory === undefined ? given.cacheBytes ?? 8 * MIB : memory.cacheBytes,
    tableBytes: given.tableBytes ?? 4 * MIB,
    openFilesMax: given.openFilesMax ?? 1024,
    compression: given.compression ?? true,
    manifestBytesMax: given.manifestBytesMax ?? 4 * MIB,
    isInUse: given.isInUse ?? false,
    createIfMissing: given.createIfMissing ?? true,
    disk: given.disk ?? "",
    unreadableFiles: given.unreadableFiles,
    memory,
  };
  try {
    return await openBackend(dir, options).catch((error) => {
      if (openError(dir, error).kind !== "noSpace" || !removeLeftovers(dir)) throw error;
      return openBackend(dir, options);
    });
  } catch (error) {
    memory?.release();
    throw openError(dir, error);
  }
}

/**
 * Opens or creates the database in `dir`.
 *
 * @throws {EngineError} `locked` if it is open elsewhere, `corruption` if its files do not fit together, `noSpace` or `noFile`
 * in a shortage, and `io` for any other error of the file system.
 */
export async function openLevelEngine(
  dir: string,
  options: LevelOptions = {},
): Promise<ClosableDatabase> {
  const backend = await openLevelBackend(dir, options);
  try {
    // Servers that wrote no row checksums stored the data version as a single byte. A new database gets checksums.
    const check = new RowCheck(
      backend.get(FORMAT_KEY)?.length !== 1,
      (error) => noteUnreadable(options.unreadableFiles, dir, error),
    );
    check.restored = RestoredVersions.of({ get: (key) => check.open(key, backend.get(key)) });
    return new LevelEngine(backend, dir, check, options.memory);
  } catch (error) {
    options.memory?.release();
    await backend.close();
    throw engineError(`Cannot read the data version in "${dir}"`, error);
  }
}

/** Returns LevelDB's statistics by level, and its files with their key ranges. @throws {EngineError} */
export async function describeLevel(
  dir: string,
): Promise<{ readonly stats: string; readonly tables: string }> {
  const backend = await openLevelBackend(dir, { createIfMissing: false });
  try {
    return { stats: backend.report("stats"), tables: backend.report("sstables") };
  } finally {
    await backend.close();
  }
}

/** The binding passes at most 512 entries on the event loop, including overwritten and deleted ones. */
const CACHED_PAGE_ROWS = 256;
const SHORT_PAGE_ROWS_MIN = 16;

/** So much of one hash key is read through the block cache for a request, even after it has become long. */
const CACHED_BYTES_MAX = 1024 * 1024;

function entriesOfAll(pages: readonly RowPage[]): Entry[] {
  return pages.length === 1 ? entriesOf(pages[0]!) : pages.flatMap((page) => entriesOf(page));
}

/** An iterator or a snapshot. */
interface Reader {
  close(): Promise<void> | void;
}

/** An open database. */
export class LevelEngine implements ClosableDatabase {
  readonly #backend: Backend;
  readonly #dir: string;
  readonly #check: RowCheck;
  readonly #memory: BackendOptions["memory"];
  readonly #cold: ColdReads;
  readonly #readers = new Set<Reader>();
  /** The operations that must settle before the backend is closed. */
  #running = new Set<Promise<unknown>>();
  /** Stops manual compactions when the database closes. */
  readonly #compactions = new Set<AbortController>();
  /** The last write, while it is pending. It never rejects. */
  #tail: Promise<void> | undefined;
  /** The batches since the database was opened, and how many of them are known to be in SST files. */
  #batches = 0;
  #flushedBatches = 0;
  #inputBytes = 0;
  /** The expected size of a fetched row: a decaying maximum, which starts high because nothing is known yet. */
  #fetchedRowBytes = 256 * 1024;

  #closing: Promise<void> | undefined;

  constructor(backend: Backend, dir: string, check: RowCheck, memory: BackendOptions["memory"]) {
    this.#backend = backend;
    this.#dir = dir;
    this.#check = check;
    this.#memory = memory;
    this.#cold = new ColdReads(
      (keys) => {
        const read = (): Promise<(Uint8Array | undefined)[]> => this.#fetchRows(keys);
        return memory?.fetching(keys.length * this.#fetchedRowBytes, read) ?? read();
      },
      (key) => void this.#timed(key),
    );
  }

  /** The backend, for a new operation. */
  get #open(): Backend {
    if (this.#closing !== undefined) throw closedError();
    return this.#backend;
  }

  get damage(): string | undefined {
    return this.#check.damage ?? this.#backend.damage;
  }

  get isUnsealed(): boolean {
    return !this.#check.hasChecksums;
  }

  get needsReopening(): boolean {
    return this.#closing === undefined && this.#backend.status().needsReopening;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    const backend = this.#open;
    const fetched = this.#cold.take(key);
    if (fetched !== undefined) return this.#check.open(key, fetched.stored);
    return this.#cold.isTimed() ? this.#timed(key) : this.#lookUp(backend, key);
  }

  #lookUp(source: Pick<Backend, "get">, key: Uint8Array): Uint8Array | undefined {
    try {
      const stored = source.get(key);
      if (stored !== undefined) threadMemory.allocated(stored.length);
      return this.#check.open(key, stored);
    } catch (error) {
      throw this.#check.failed("Cannot read a row", error);
    }
  }

  #timed(key: Uint8Array): Uint8Array | undefined {
    const startedAt = performance.now();
    const value = this.#lookUp(this.#open, key);
    this.#cold.note(performance.now() - startedAt);
    return value;
  }

  isCold(): boolean {
    return this.#cold.areLikely;
  }

  fetch(keys: readonly Uint8Array[]): Promise<void> {
    return this.#closing === undefined ? this.#cold.fetch(keys) : Promise.resolve();
  }

  async #fetchRows(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    const rows = await this.#run("Cannot fetch rows", (backend) => backend.getMany(keys));
    this.#fetchedRowBytes = Math.floor(0.75 * this.#fetchedRowBytes);
    for (const row of rows) {
      threadMemory.allocated(row?.length ?? 0);
      this.#fetchedRowBytes = Math.max(this.#fetchedRowBytes, row?.length ?? 0);
    }
    return rows;
  }

  write(batch: WriteBatch): Promise<void> {
    const written = this.#run("Cannot write a batch", async (backend) => {
      this.#batches++;
      this.#inputBytes += batch.bytes;
      if (this.#tail !== undefined) await this.#tail;
      try {
        const { restored, hasChecksums } = this.#check;
        await backend.write(restored?.toDisk(batch) ?? batch, hasChecksums);
      } finally {
        this.#cold.changed();
      }
    });
    const settled = (): void => {
      if (this.#tail === tail) this.#tail = undefined;
    };
    const tail = this.#tail = written.then(settled, settled);
    return written;
  }

  range(options: RangeOptions): EngineIterator {
    return this.#iterator(options);
  }

  #iterator(options: RangeOptions): LevelIterator {
    try {
      const [cursor, pinned] = [this.#open.cursor(options), this.#memory?.pinned()];
      return new LevelIterator(cursor, this.#check, options, this.#readers, pinned);
    } catch (error) {
      throw engineError("Cannot open a range", error);
    }
  }

  cachedPages({ from, to, reverse, count }: RowRange, budgetBytes: number): RowPage[] | undefined {
    return this.#iterator({ gte: from, lt: to, reverse }).readCached(count, budgetBytes);
  }

  skipRows(from: Uint8Array, test: RowTest): Promise<SkippedRows> {
    return this.#run(
      "Cannot read a range",
      async (backend) => await backend.skipRows?.(from, test) ?? { rows: 0, next: from },
    );
  }

  snapshot(): EngineSnapshot {
    const source = this.#open.snapshot();
    const snapshot: EngineSnapshot = {
      get: (key) => {
        if (!this.#readers.has(snapshot)) throw closedError();
        return this.#lookUp(source, key);
      },
      close: () => void (this.#readers.delete(snapshot) && source.close()),
    };
    this.#readers.add(snapshot);
    return snapshot;
  }

  tick(now: number): Promise<unknown> | undefined {
    this.#cold.tick();
    return this.#closing === undefined ? this.#backend.tick(now) : undefined;
  }

  activity(): EngineActivity {
    const status = this.#closing === undefined ? this.#backend.status() : NO_ACTIVITY;
    return { ...status, inputBytes: this.#inputBytes };
  }

  makeFiles(): Promise<void> {
    return Promise.resolve();
  }

  async checkpoint(dir: string, linked?: Set<string>): Promise<Checkpoint> {
    const backend = this.#open;
    // If the database is closed meanwhile, its manifest lists the files.
    const pin = (): PinnedVersion | undefined =>
      this.#closing === undefined ? backend.pin() : undefined;
    return checkpointOf(dir, await linkTables(this.#dir, dir, linked, pin), this.#check);
  }

  version(): Promise<LevelVersion> {
    const { version, release } = this.#open.pin();
    release?.();
    return Promise.resolve(version);
  }

  tableFiles(): string[] {
    return this.#open.tableFiles();
  }

  flush(): Promise<void> {
    return this.#run("Cannot flush", async (backend) => {
      const batches = this.#batches;
      await this.#tail;
      await backend.flush();
      this.#flushedBatches = Math.max(this.#flushedBatches, batches);
      this.#check.restored ??= RestoredVersions.of({ get: (key) => this.#lookUp(backend, key) });
    });
  }

  async compact(
    start: Uint8Array,
    end: Uint8Array,
    control: CompactionControl = {},
  ): Promise<void> {
    const closing = new AbortController();
    const signal = AbortSignal.any([closing.signal, ...control.signal ? [control.signal] : []]);
    this.#compactions.add(closing);
    try {
      await this.#run("Cannot compact", async (backend) => {
        await this.#tail;
        await backend.compact(start, end, { ...control, signal });
      });
    } catch (error) {
      throw signal.aborted ? signal.reason : error;
    } finally {
      this.#compactions.delete(closing);
    }
  }

  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    return this.#run("Cannot estimate a size", (backend) => backend.approximateSize(start, end));
  }

  closedReader(): ClosedDatabase | undefined {
    const isInUse = this.#running.size > 0 || this.#readers.size > 0;
    if (isInUse || this.#flushedBatches !== this.#batches) return undefined;
    return new ClosedLevel(this.#dir, this.#check, this.#backend);
  }

  close(): Promise<void> {
    return this.#closing ??= this.#close();
  }

  async #close(): Promise<void> {
    for (const compaction of this.#compactions) compaction.abort(closedError());
    await Promise.allSettled([...this.#running, ...[...this.#readers].map((one) => one.close())]);
    assert(this.#running.size + this.#readers.size === 0, "A database was used while it closed");
    try {
      await this.#backend.close();
    } catch (error) {
      throw engineError("Cannot close the database", error);
    } finally {
      this.#memory?.release();
    }
  }

  async #run<T>(what: string, operation: (backend: Backend) => Promise<T>): Promise<T> {
    const running = operation(this.#open);
    this.#running.add(running);
    try {
      return await running;
    } catch (error) {
      throw this.#check.failed(what, error);
    } finally {
      this.#running.delete(running);
      this.#running = renewedSet(this.#running);
    }
  }
}

class LevelIterator implements EngineIterator {
  readonly #cursor: Cursor;
  readonly #check: RowCheck;
  readonly #hasValues: boolean;
  readonly #budget: RangeBudget | undefined;
  readonly #readers: Set<Reader>;
  /** While it is positive, a long read tries the block cache first, which needs no thread. */
  #cachedBytes: number;
  #closing: Promise<void> | undefined;

  /** @param readers Those of the database, to which this one belongs until it is closed. */
  constructor(
    cursor: Cursor,
    check: RowCheck,
    { values = true, budget, gte, lt }: RangeOptions,
    readers: Set<Reader>,
    readonly pinned: readonly PinnedBuffer[] | undefined,
  ) {
    this.#cursor = cursor;
    this.#check = check;
    this.#hasValues = values;
    this.#budget = budget;
    this.#cachedBytes = budget && gte && lt && isWithinHashKey(gte, lt) ? CACHED_BYTES_MAX : 0;
    this.#readers = readers.add(this);
  }

  async next(count: number, bytesMax: number = Infinity): Promise<Entry[]> {
    return entriesOfAll(await this.#nextPages(count, bytesMax));
  }

  async nextRows(count: number, bytesMax: number = Infinity): Promise<Rows> {
    const pages = await this.#nextPages(count, bytesMax);
    return pages.length === 1 ? pages[0]! : new EntryRows(entriesOfAll(pages));
  }

  async #nextPages(count: number, bytesMax: number): Promise<RowPage[]> {
    const [cursor, budget] = [this.#cursor, this.#budget];
    const pages: RowPage[] = [];
    try {
      for (let bytes = 0; count > 0 && bytes < bytesMax;) {
        if (this.#closing !== undefined) throw closedError();
        if (cursor.hasEnded === true) break;
        const page = await this.#read(count);
        if (page === undefined) {
          if (isShort(budget)) budget!.extend();
          else this.#cachedBytes = 0;
          continue;
        }
        if (page.length === 0) {
          break;
        }
        const pageBytes = this.#verify(page);
        pages.push(page);
        count -= page.length;
        bytes += pageBytes;
        this.#cachedBytes -= pageBytes;
        budget?.spend(pageBytes + BUDGET_ROW_BYTES * page.length);
      }
    } catch (error) {
      throw this.#check.failed("Cannot read a range", error);
    }
    return pages;
  }

  /** @returns `undefined` if the page is too large for the budget, or for the block cache. */
  #read(count: number): RowPage | Promise<RowPage | undefined> | undefined {
    const [cursor, budget] = [this.#cursor, this.#budget];
    if (isShort(budget)) {
      // A refused page has been read in vain, so half of the budget is left for the keys and values.
      const rows = Math.floor(budget!.leftBytes / (2 * BUDGET_ROW_BYTES));
      return cursor.shortPage?.(
        Math.min(count, Math.max(rows, SHORT_PAGE_ROWS_MIN)),
        budget!.leftBytes,
      );
    }
    if (this.#cachedBytes <= 0) return cursor.page(count);
    return cursor.shortPage?.(Math.min(count, CACHED_PAGE_ROWS), CACHED_BYTES_MAX);
  }

  /** Reads the first rows without waiting, and closes the iterator. @returns `undefined` unless all are cached and within the budget. */
  readCached(count: number, budgetBytes: number): RowPage[] | undefined {
    const pages: RowPage[] = [];
    try {
      while (count > 0 && this.#cursor.hasEnded !== true) {
        if (budgetBytes <= 0) return undefined;
        const page = this.#cursor.shortPage?.(Math.min(count, CACHED_PAGE_ROWS), budgetBytes);
        // A thread now reads the page into the cache. The caller's next read reports any error.
        if (!(page instanceof RowPage)) return void page?.catch(() => {});
        budgetBytes -= this.#verify(page) + BUDGET_ROW_BYTES * page.length;
        count -= page.length;
        pages.push(page);
      }
      return pages;
    } catch (error) {
      throw this.#check.failed("Cannot read a range", error);
    } finally {
      this.close().catch(() => {});
    }
  }

  /** @returns The bytes of the page as it was stored. */
  #verify(page: RowPage): number {
    const bytes = page.dataBytes;
    // A scan without values discards them, which produces garbage without any network traffic.
    threadMemory.allocated(bytes);
    if (this.#hasValues) this.#check.openPage(page);
    return bytes;
  }

  seek(key: Uint8Array): void {
    this.#cursor.seek(key);
  }

  close(): Promise<void> {
    return this.#closing ??= Promise.resolve(this.#cursor.close())
      .finally(() => this.#readers.delete(this));
  }
}
