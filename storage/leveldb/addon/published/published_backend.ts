// The adapter of the published addon. That addon verifies no block, always writes LevelDB's log, and reports neither flushes
// nor the sizes of memtables, so this directory infers them. docs/internals/storage.md, "Workarounds for the published addon".

import { RowPage } from "../../../../src/schema/row_page.ts";
import { Semaphore } from "../../../../src/base/async.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { threadScheduler } from "../../../../src/runtime/scheduler.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";
import {
  type CompactionControl,
  EngineError,
  META_KEY_PREFIX,
  type RangeOptions,
} from "../../../engine/engine.ts";
import {
  type Backend,
  type BackendOptions,
  type BackendSnapshot,
  type BackendStatus,
  type Cursor,
  PAGE_BYTES,
  type PinnedVersion,
} from "../../backend.ts";
import { engineError, noteUnreadable, refusalToOpen } from "../../level_errors.ts";
import { readVersion, tableFileName } from "../../level_manifest.ts";
import { RowSeal } from "../../row_checksum.ts";
import { TableLinks } from "./compacted_files.ts";
import { ExternalMemory } from "./external_memory.ts";
import { readActivity } from "./level_activity.ts";
import { forgetNotes, logFilesOf, manifestBytes, whyLogStayed, writeError } from "./level_files.ts";
import { LevelMoment } from "./level_moment.ts";
import { ClassicLevel } from "./library.ts";
import { LogWriteBack } from "./log_write_back.ts";
import { MemtableEstimate } from "./memtable_estimate.ts";
import { findDamage, noteCleanClose, noteInterruption } from "./open_checks.ts";
import { readError } from "./read_errors.ts";

export { mappingError } from "./library.ts";

type Db = ClassicLevel<Uint8Array, Uint8Array>;

/** The addon takes 32 bits for the size, so with 4 GiB it would cache nothing. */
const CACHE_BYTES_MAX = 2 ** 32 - 1;
/** Each of the cache's 16 shards keeps its newest block however large it is, so a row above this part stops the caching. */
const CACHED_ROW_PART = 1 / 16;
const UNCACHED = { fillCache: false } as const;
/** No row has this key, so compacting it only flushes the memtable. */
const LOWEST = new Uint8Array([0x00]);
/** A key that never exists. Deleting it shows whether LevelDB still accepts writes. */
const PROBE = new Uint8Array([...META_KEY_PREFIX, 0x00]);
/** The memory of a row in a page, besides its bytes. */
const PAGE_ROW_BYTES = 64;
/** A batch is copied in pieces of 0.4 ms. A larger one has larger pieces, because clients add rows between any two of them. */
const PIECE_ROWS = 500;
const PIECES_MAX = 8;
const PIECE_BYTES = 1024 * 1024;

const seal = new RowSeal();
/** Closed iterators and written batches hold native memory until they are collected. */
const garbage = new ExternalMemory();
/** Each waiting flush holds one of the runtime's 32 pool threads, which reads need too. */
const flushes = new Semaphore(8);

/** Verifies the parts of a database whose corruption would abort the process, and opens it. */
export async function openPublished(dir: string, options: BackendOptions): Promise<Backend> {
  const damage = options.isInUse
    ? undefined
    : await findDamage(dir, noteInterruption(dir) ? Infinity : undefined);
  if (damage !== undefined) throw refusalToOpen(dir, damage);
  const links = new TableLinks(dir);
  await links.open();
  const cacheBytes = options.memory?.reserveCache() ?? options.cacheBytes ?? 0;
  const db: Db = new ClassicLevel<Uint8Array, Uint8Array>(dir, {
    keyEncoding: "view",
    valueEncoding: "view",
    writeBufferSize: options.writeBufferBytes,
    cacheSize: Math.min(cacheBytes, CACHE_BYTES_MAX),
    maxFileSize: options.tableBytes,
    maxOpenFiles: options.openFilesMax,
    compression: options.compression,
    createIfMissing: false,
  });
  await db.open();
  return new PublishedBackend(db, dir, options, links);
}

class PublishedBackend implements Backend {
  readonly #db: Db;
  readonly #dir: string;
  readonly #options: BackendOptions;
  readonly #links: TableLinks;
  readonly #log: LogWriteBack;
  readonly #snapshots: LevelMoment<ReturnType<Db["snapshot"]>>;
  readonly #memtables: MemtableEstimate;
  /** The probes and rewrites of this class must not overlap the caller's writes. */
  readonly #writes = new Semaphore(1);
  readonly #tableFiles = (): string[] => this.tableFiles();
  readonly #cachedRowBytesMax: number;
  readonly #manifestBytesMax: number;
  #fillsCache = true;
  #needsReopening = false;
  #damage: string | undefined;

  constructor(db: Db, dir: string, options: BackendOptions, links: TableLinks) {
    const { memory } = options;
    this.#db = db;
    this.#dir = dir;
    this.#options = options;
    this.#links = links;
    this.#log = new LogWriteBack(dir);
    this.#snapshots = new LevelMoment<ReturnType<Db["snapshot"]>>(db);
    this.#memtables = new MemtableEstimate(memory);
    this.#cachedRowBytesMax = CACHED_ROW_PART * (memory?.reserveCache() ?? Infinity);
    this.#manifestBytesMax = manifestBytes(dir) + options.manifestBytesMax;
    memory?.attach(
      () => this.#flushMemtable(),
      () => db.status === "open" ? Number(this.report("approximate-memory-usage")) : 0,
    );
  }

  get damage(): string | undefined {
    return this.#damage ?? this.#links.damage;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    try {
      return this.#sized(
        this.#fillsCache ? this.#db.getSync(key) : this.#db.getSync(key, UNCACHED),
      );
    } catch (error) {
      throw this.#readError(error);
    }
  }

  #readError(error: unknown): unknown {
    return readError(this.#dir, error, () => {
      for (const path of this.tableFiles()) this.#options.unreadableFiles?.add(path);
    });
  }

  async getMany(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    const rows = await this.#db.getMany(keys, { fillCache: this.#fillsCache })
      .catch((error) => Promise.reject(this.#readError(error)));
    return rows.map((row) => this.#sized(row));
  }

  #sized(row: Uint8Array | undefined): Uint8Array | undefined {
    if (row !== undefined && row.length > this.#cachedRowBytesMax) this.#fillsCache = false;
    return row;
  }

  cursor({ gte, gt, lt, lte, reverse = false, values = true }: RangeOptions): Cursor {
    // A reverse range first seeks forward from its bound, so an inclusive one saves the tombstones after its row.
    if (reverse && lte === undefined && lt?.at(-1) === 0) {
      [lt, lte] = [undefined, lt.subarray(0, -1)];
    }
    const bounds = { ...gte && { gte }, ...gt && { gt }, ...lt && { lt }, ...lte && { lte } };
    const iterator = this.#snapshots.read((snapshot) =>
      this.#db.iterator({ ...bounds, snapshot, reverse, values, highWaterMarkBytes: PAGE_BYTES })
    );
    let heldBytes = 0;
    return {
      page: async (rowsMax): Promise<RowPage> => {
        const rows = await iterator.nextv(rowsMax).catch((cause) => {
          const error = this.#recorded("Cannot read a range", cause);
          // The addon steps over corrupt and unreadable blocks, and reports that only at the end of the range.
          const hasSkipped = error.kind === "corruption" || error.kind === "io";
          throw hasSkipped ? new EngineError("skipped", error.message) : error;
        });
        if (rows.length > 0) heldBytes = rowsMax * PAGE_ROW_BYTES;
        const page = RowPage.of(rows.map(([key, value = EMPTY]) => [key, value]));
        heldBytes += page.keys.length;
        return page;
      },
      seek: (key) => iterator.seek(key),
      close: () => iterator.close().then(() => garbage.abandon(heldBytes)),
    };
  }

  /** Writes wait until it is closed. */
  snapshot(): BackendSnapshot {
    return { get: (key) => this.get(key), close: this.#snapshots.hold() };
  }

  async write(ops: WriteBatch, addsChecksums: boolean): Promise<void> {
    const batch = this.#db.batch();
    const pieceRows = Math.max(PIECE_ROWS, Math.ceil(ops.count / PIECES_MAX));
    let [rows, bytes, pieceFrom] = [0, 0, 0];
    try {
      for (const { key, value } of ops) {
        if (++rows % pieceRows === 0 || bytes - pieceFrom > PIECE_BYTES) {
          pieceFrom = bytes;
          await threadScheduler.yield();
        }
        bytes += key.length + (value?.length ?? 0);
        if (value === undefined) batch.del(key);
        else batch.put(key, addsChecksums ? seal.close(key, value) : value);
        seal.release();
      }
      this.#log.add(bytes);
      await this.#links.beforeWrite(this.#tableFiles);
      await this.#options.memory?.admit();
      await this.#writes.run(() => this.#snapshots.write(() => batch.write()));
      this.#memtables.wrote(rows, bytes);
    } catch (error) {
      throw writeError(this.#dir, error);
    } finally {
      // The batch's memory has doubled as it grew. Closing only removes it from a list of its database.
      garbage.abandon(2 * bytes);
      batch.close().catch(() => {});
    }
  }

  /**
   * The addon reports no result, so it is inferred: a log file is deleted only after the manifest lists the SST file that was
   * made of it, and after a failed background job LevelDB refuses every write.
   */
  async flush(retries: number = 3): Promise<void> {
    const before = logFilesOf(this.#dir);
    await this.#flushMemtable();
    await this.write(WriteBatch.from([{ key: PROBE }]), false);
    const after = logFilesOf(this.#dir);
    const kept = before.find((name) => after.includes(name));
    if (before.length === 0 || kept !== undefined) {
      const kind = whyLogStayed(this.#dir);
      // A shortage of file descriptors may have ended already, and must not count as a disk failure.
      if (kind === "io" && retries > 0) return await this.flush(retries - 1);
      const what = `Cannot flush "${this.#dir}": log file "${kept ?? ""}" was not removed`;
      throw new EngineError(kind, what);
    }
    forgetNotes(this.#dir);
    this.#needsReopening = manifestBytes(this.#dir) > this.#manifestBytesMax;
  }

  #flushMemtable(): Promise<void> {
    return this.#memtables.flushing(() => flushes.run(() => this.#db.compactRange(LOWEST, LOWEST)));
  }

  /**
   * The addon never rewrites a file of the deepest level unless a file above overlaps it, so the memtable is flushed first, and
   * the next one is made to span the range. The compaction itself reports no progress and cannot be stopped.
   */
  async compact(start: Uint8Array, end: Uint8Array, { signal }: CompactionControl): Promise<void> {
    await this.#flushMemtable();
    await this.#rewrite([start, end]);
    await this.#links.update(this.#tableFiles);
    signal?.throwIfAborted();
    await this.#db.compactRange(start, end);
    // The space is free only when the links are gone.
    await this.#links.update(this.#tableFiles);
    // Only a write reveals corruption that the compaction has met. Other failures are left to the next real write.
    await this.#rewrite([PROBE]).catch((error) => this.#recorded("Cannot compact", error));
  }

  /** Writes keys again as they are, whether present or absent. */
  #rewrite(keys: Uint8Array[]): Promise<void> {
    return this.#writes.run(async () => {
      const values = await this.#db.getMany(keys)
        .catch((error) => void this.#recorded("Cannot compact", error));
      if (values === undefined) return;
      const ops = keys.map((key, i) => {
        const value = values[i];
        return value === undefined
          ? { key, type: "del" as const }
          : { key, value, type: "put" as const };
      });
      await this.#snapshots.write(() => this.#db.batch(ops));
    });
  }

  #recorded(what: string, cause: unknown): EngineError {
    const error = engineError(what, this.#readError(cause));
    noteUnreadable(this.#options.unreadableFiles, this.#dir, error);
    if (error.kind === "corruption") this.#damage ??= error.message;
    return error;
  }

  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    return this.#db.approximateSize(start, end);
  }

  tableFiles(): string[] {
    // Each file has a line such as " 5:1234['first' @ 7 : 1 .. 'last' @ 9 : 1]", in which line ends of keys are escaped.
    const lines = this.report("sstables").matchAll(/^ (\d+):\d+\[/gm);
    return [...lines].map(([, number]) => `${this.#dir}/${tableFileName(Number(number))}`);
  }

  pin(): PinnedVersion {
    return { version: readVersion(this.#dir) };
  }

  status(): BackendStatus {
    const uncounted = { cacheHits: 0, cacheMisses: 0, stalledMs: 0 };
    const activity = readActivity(this.report("stats"));
    return { ...activity, ...uncounted, needsReopening: this.#needsReopening };
  }

  report(name: string): string {
    return this.#db.getProperty(`leveldb.${name}`);
  }

  tick(now: number): Promise<unknown> | undefined {
    this.#links.poll(this.#tableFiles);
    return this.#log.look(now);
  }

  async close(): Promise<void> {
    await this.#db.close();
    noteCleanClose(this.#dir);
    await this.#links.close();
    await this.#log.write();
  }
}
