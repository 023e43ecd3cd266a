// A database of the built addon. The addon has the mechanisms, and this class decides when to flush, when writes wait, and
// which failures last. All waiting happens in promises, so it holds no thread. docs/internals/storage.md, "The built addon".

import { assert } from "../../../../src/base/assert.ts";
import { slab } from "../../../../src/base/byte_slab.ts";
import { fromUtf8, utf8 } from "../../../../src/base/bytes.ts";
import type { WriteBatch } from "../../../../src/schema/write_batch.ts";
import {
  type CompactionControl,
  EngineError,
  type RangeOptions,
  type RowTest,
  type SkippedRows,
} from "../../../engine/engine.ts";
import {
  type Backend,
  type BackendOptions,
  type BackendSnapshot,
  type BackendStatus,
  backlogOf,
  type Cursor,
  type PinnedVersion,
} from "../../backend.ts";
import { engineError, fileErrorKind, noteUnreadable } from "../../level_errors.ts";
import { tableFileName, versionOf } from "../../level_manifest.ts";
import { measure, native, newHandle } from "./binding.ts";
import { type CompactedDatabase, Compactions, LEVEL_0_FILES_MAX } from "./compactions.ts";
import { PackedCursor } from "./packed_cursor.ts";
import { contribute } from "./shared_caches.ts";

/** The index cache that a database outside of a memory budget brings. Tools and restores mostly read in key order. */
const OWN_INDEX_BYTES = 8 * 1024 * 1024;

/** Opens a database. @param damage A corruption that is already known. */
export async function openBuilt(
  dir: string,
  options: BackendOptions,
  damage: string | undefined,
): Promise<Backend> {
  const { tableBytes, compression, disk, cacheBytes } = options;
  const handle = newHandle();
  try {
    await native.open(
      handle,
      utf8(dir),
      utf8(disk),
      tableBytes,
      compression,
      cacheBytes !== 0,
    );
  } catch (error) {
    await native.close(handle);
    throw error;
  }
  return new BuiltBackend(handle, dir, options, damage);
}

class BuiltBackend implements Backend, CompactedDatabase {
  readonly handle: number;
  damage: string | undefined;
  /** Why the database refuses writes until it is reopened. */
  failure: EngineError | undefined;
  readonly #dir: string;
  readonly #options: BackendOptions;
  readonly #compactions: Compactions;
  readonly #snapshots = new Set<number>();
  #inserting: Promise<unknown> | undefined;
  #flushing: Promise<void> | undefined;
  #deleting: Promise<unknown> | undefined;
  /** The number of completed writes, and how many of them are in the frozen memtable or older, and in SST files. */
  #writes = 0;
  #frozenWrites = 0;
  #durableWrites = 0;
  #stalledMs = 0;
  #stalledAt: number | undefined;
  #isClosing = false;

  constructor(handle: number, dir: string, options: BackendOptions, damage: string | undefined) {
    this.handle = handle;
    this.damage = damage;
    this.#dir = dir;
    this.#options = options;
    const { memory, cacheBytes: blockBytes = 0, openFilesMax: descriptors } = options;
    contribute(this, { blockBytes, indexBytes: memory ? 0 : OWN_INDEX_BYTES, descriptors });
    memory?.attach(() => this.#flushing ?? this.flush());
    this.#compactions = new Compactions(this, options.manifestBytesMax);
    this.#compactions.startDue();
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return viewOf(native.get(this.handle, key));
  }

  async getMany(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    const values = await native.getMany(this.handle, keys.map((key) => slab.copy(key)));
    return keys.map((_, i) => viewOf(values[i]));
  }

  cursor(range: RangeOptions): Cursor {
    const snapshot = this.#hold();
    return new PackedCursor(snapshot, range, () => this.#release(snapshot));
  }

  async skipRows(from: Uint8Array, test: RowTest): Promise<SkippedRows> {
    const { index, count, liveAt, countedAt, writtenBy } = test;
    const [rows, next] = await native.skipRows(
      this.handle,
      from,
      index,
      count,
      liveAt,
      countedAt,
      writtenBy,
    );
    return { rows: new Float64Array(rows)[0]!, next: viewOf(next) };
  }

  snapshot(): BackendSnapshot {
    const snapshot = this.#hold();
    return {
      get: (key) => viewOf(native.getAt(snapshot, key)),
      close: () => this.#release(snapshot),
    };
  }

  pin(): PinnedVersion {
    const snapshot = this.#hold();
    const version = versionOf(new Uint8Array(native.describe(snapshot)));
    return { version, release: () => this.#release(snapshot) };
  }

  #hold(): number {
    assert(!this.#isClosing, "A snapshot is taken of a database that is closing");
    const snapshot = newHandle();
    native.snapshot(this.handle, snapshot);
    this.#snapshots.add(snapshot);
    return snapshot;
  }

  #release(snapshot: number): void {
    if (this.#snapshots.delete(snapshot)) native.release(snapshot);
  }

  async write(batch: WriteBatch, addsChecksums: boolean): Promise<void> {
    const isIdle = this.#inserting === undefined && this.#stalledAt === undefined;
    assert(isIdle && !this.#isClosing, "A write overlaps another one, or the closing");
    const obstacle = this.#obstacle();
    if (obstacle !== undefined) await this.#stall(obstacle);
    if (batch.count === 0) return;
    const runs: Uint8Array[] = [];
    batch.forEachRun((run) => runs.push(run));
    await (this.#inserting = native.write(this.handle, runs, addsChecksums));
    this.#inserting = undefined;
    this.#writes++;
    this.#account();
  }

  /** Starts the flush of a full memtable. @returns What the next write must wait for. */
  #obstacle(): Promise<void> | undefined {
    if (this.failure !== undefined) throw this.failure;
    const { activeBytes, frozenBytes, level0Files } = measure(this.handle);
    if (activeBytes > this.#options.writeBufferBytes) {
      const flushing = this.#flushOldest();
      if (frozenBytes > 0) return flushing;
    }
    if (level0Files >= LEVEL_0_FILES_MAX) return this.#compactions.startDue();
    return this.#options.memory?.admit();
  }

  async #stall(obstacle: Promise<void> | undefined): Promise<void> {
    this.#stalledAt = performance.now();
    try {
      for (; obstacle !== undefined; obstacle = this.#obstacle()) await obstacle;
    } finally {
      this.#stalledMs += performance.now() - this.#stalledAt;
      this.#stalledAt = undefined;
    }
  }

  async flush(): Promise<void> {
    if (this.#writes === 0 && !this.#isClosing) await this.#syncOpening();
    for (const writes = this.#writes;; await (this.#inserting ?? this.#flushOldest())) {
      if (this.failure !== undefined) throw this.failure;
      if (this.#durableWrites >= writes) return void this.tick();
    }
  }

  /** Opening renames CURRENT without a sync, and the rows that it has recovered from LevelDB's log depend on that. */
  async #syncOpening(): Promise<void> {
    try {
      using directory = await Deno.open(this.#dir);
      await directory.sync();
    } catch (cause) {
      throw new EngineError(fileErrorKind(cause), `Cannot flush "${this.#dir}": ${cause}`, {
        cause,
      });
    }
  }

  /** Flushes the frozen memtable, or else the active one. The failure of the result may be ignored. */
  #flushOldest(): Promise<void> {
    if (this.#flushing !== undefined) return this.#flushing;
    if (this.#frozenWrites === this.#durableWrites) {
      assert(this.#inserting === undefined, "A memtable is frozen during a write");
      this.#options.memory?.rotate(measure(this.handle).activeBytes);
      native.freeze(this.handle);
      this.#frozenWrites = this.#writes;
    }
    const flushing = this.#flushing = native.flush(this.handle).then(() => {
      this.#flushing = undefined;
      this.#durableWrites = this.#frozenWrites;
      this.#account();
      this.#compactions.startDue();
    }, (error) => {
      this.#flushing = undefined;
      throw this.failed(`Cannot flush "${this.#dir}"`, error);
    });
    flushing.catch(() => {
      // The next write or flush that needs this memtable retries, or reports the recorded failure.
    });
    return flushing;
  }

  /** A step that could not read or create a file has changed nothing, and may be retried. Every other failure lasts. */
  failed(what: string, cause: unknown): EngineError {
    let error = engineError(what, cause);
    if (error.kind === "corruption") this.damage ??= error.message;
    if (noteUnreadable(this.#options.unreadableFiles, this.#dir, error)) return error;
    const { lacksLog, isManifestBroken } = measure(this.handle);
    if (error.kind === "noFile" || (error.kind === "noSpace" && lacksLog)) {
      // With the kind `noSpace`, the replica is reopened when the shortage has ended.
      error = new EngineError(isManifestBroken ? "noSpace" : "noFile", error.message, { cause });
      if (!isManifestBroken) return error;
    }
    this.failure ??= error;
    this.#account();
    return error;
  }

  /** The memtables of a failed database are written off, because flushing the others would not free them. */
  #account(): void {
    const { activeBytes, frozenBytes } = measure(this.handle);
    if (this.failure !== undefined) this.#options.memory?.resize(0, 0);
    else this.#options.memory?.resize(activeBytes + frozenBytes, frozenBytes);
  }

  async compact(start: Uint8Array, end: Uint8Array, control: CompactionControl): Promise<void> {
    await this.flush();
    await this.#compactions.compact(start, end, control);
    await this.tick();
  }

  async approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    const [bytes] = await native.approximateSize(this.handle, start, end);
    return new Float64Array(bytes)[0]!;
  }

  tableFiles(): string[] {
    const numbers = new Float64Array(native.fileNumbers(this.handle));
    return Array.from(numbers, (number) => `${this.#dir}/${tableFileName(number)}`);
  }

  status(): BackendStatus {
    const { level0Files, levelBytes, writtenBytes, cacheHits, cacheMisses } = measure(this.handle);
    const now = performance.now();
    return {
      backlogBytes: backlogOf(level0Files, levelBytes),
      tableBytes: writtenBytes,
      cacheHits,
      cacheMisses,
      stalledMs: this.#stalledMs + (now - (this.#stalledAt ?? now)),
      needsReopening: false,
    };
  }

  report(name: string): string {
    return fromUtf8(new Uint8Array(native.property(this.handle, utf8(`leveldb.${name}`))));
  }

  /** Starts the compactions that ranges have asked for, and deletes the files that closed snapshots had kept. */
  tick(): Promise<unknown> | undefined {
    if (this.#isClosing) return undefined;
    this.#compactions.startDue();
    if (measure(this.handle).obsoleteFiles === 0) return undefined;
    return this.#deleting ??= native.deleteObsoleteFiles(this.handle)
      .finally(() => this.#deleting = undefined);
  }

  async close(): Promise<void> {
    assert(!this.#isClosing && this.#inserting === undefined, "A database is closed while in use");
    this.#isClosing = true;
    // If this flush fails, the result is that of a crash.
    await Promise.allSettled([this.#compactions.stop(), this.flush(), this.#deleting]);
    this.failure ??= new EngineError("closed", "The database is closed");
    await Promise.allSettled([this.#flushing]);
    for (const snapshot of this.#snapshots) this.#release(snapshot);
    await native.close(this.handle);
    contribute(this, undefined);
  }
}

function viewOf(buffer: ArrayBuffer | undefined): Uint8Array | undefined {
  return buffer === undefined ? undefined : new Uint8Array(buffer);
}
