// The interface to one open LevelDB database, which both addons implement. It knows nothing of replicas or their write buffers.
// docs/internals/storage.md, "The two addons".

import type { RowPage } from "../../src/schema/row_page.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";
import type {
  CompactionControl,
  EngineActivity,
  RangeOptions,
  RowTest,
  SkippedRows,
} from "../engine/engine.ts";
import type { EngineLease } from "../engine/engine_memory.ts";
import type { LevelVersion } from "./level_manifest.ts";

/** The sizes and the state with which a database is opened. */
export interface BackendOptions {
  /** The size at which a memtable is flushed. */
  readonly writeBufferBytes: number;
  /** The block cache that the database brings. If it is `undefined`, the memory budget provides the cache. */
  readonly cacheBytes: number | undefined;
  /** The size of an SST file. Larger files make compactions burstier: the P99 of sets was 12 ms with 4 MiB, and 33 with 8. */
  readonly tableBytes: number;
  /** The descriptors that the database brings for SST files. */
  readonly openFilesMax: number;
  /** Whether blocks are compressed with Snappy. */
  readonly compression: boolean;
  /** The growth after which the manifest is renewed. */
  readonly manifestBytesMax: number;
  /** The files have been checked before, or there are none. */
  readonly isInUse: boolean;
  readonly createIfMissing: boolean;
  /** Names its data directory. Each one has its own share of the engine's threads. */
  readonly disk: string;
  /** Receives the paths of the SST files whose reads have failed with an I/O error. */
  readonly unreadableFiles: Set<string> | undefined;
  /** The database's part of the memory budget, which replaces the first two sizes and is released on close. */
  readonly memory: EngineLease | undefined;
}

/** Reads a range as of its creation. Only one call may run at a time, except for `close`. */
export interface Cursor {
  /** Returns up to so many rows, and fewer if they are large. An empty page means the end. */
  page(rowsMax: number): Promise<RowPage>;
  /**
   * As `page`, but returns `undefined` and stays in place if the page would exceed a budget. It may not follow a call of `page`,
   * or the end. It returns without a promise if the caches have the page. The published addon cannot bound a page, and lacks it.
   */
  shortPage?(rowsMax: number, budgetBytes: number): RowPage | Promise<RowPage | undefined>;
  /** The next page is known to be empty. */
  readonly hasEnded?: boolean;
  seek(key: Uint8Array): void;
  close(): Promise<void> | void;
}

/** Reads rows by key as of its creation. */
export interface BackendSnapshot {
  get(key: Uint8Array): Uint8Array | undefined;
  close(): void;
}

/** The SST files at one time. If `release` is present, they are not deleted until it is called. */
export interface PinnedVersion {
  readonly version: LevelVersion;
  readonly release?: () => void;
}

/** The counters and the health of a database. */
export interface BackendStatus extends Omit<EngineActivity, "inputBytes"> {
  /** Its manifest is too long, and only reopening the database renews it. */
  readonly needsReopening: boolean;
}

/**
 * Values are returned as they are stored, including their row checksums. Errors are `EngineError`s or have a code (level_errors.ts).
 * No method may be called after `close`, which needs all writes to have settled and all cursors and snapshots to be closed.
 */
export interface Backend {
  /** A corruption that background work has found. */
  readonly damage: string | undefined;
  get(key: Uint8Array): Uint8Array | undefined;
  /** Reads in another thread. */
  getMany(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]>;
  cursor(range: RangeOptions): Cursor;
  /** The published addon lacks it. */
  skipRows?(from: Uint8Array, test: RowTest): Promise<SkippedRows>;
  snapshot(): BackendSnapshot;
  /** Applies a batch atomically, but not durably. Only one write may run at a time. */
  write(batch: WriteBatch, addsChecksums: boolean): Promise<void>;
  /** Makes all completed writes durable. */
  flush(): Promise<void>;
  /** Rewrites the SST files that overlap a range, both bounds included. */
  compact(start: Uint8Array, end: Uint8Array, control: CompactionControl): Promise<void>;
  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number>;
  /** Returns the paths of the SST files in use. */
  tableFiles(): string[];
  pin(): PinnedVersion;
  status(): BackendStatus;
  /** Returns one of LevelDB's reports for people. */
  report(name: "stats" | "sstables"): string;
  /** Runs about once a second, and never rejects. @param now Monotonic ms. */
  tick(now: number): Promise<unknown> | undefined;
  /** Stops compactions and keeps all completed writes, unless the database has failed. */
  close(): Promise<void>;
}

/** The bytes after which a cursor's page ends. */
export const PAGE_BYTES = 128 * 1024;

/** LevelDB compacts level 0 from this many files on, and level 1 above this size. Each further level may be ten times larger. */
const LEVEL_0_FILES = 4;
const LEVEL_1_BYTES = 10 * 1024 * 1024;
const LEVEL_MAX = 6;

/** Returns the bytes that are due for compaction. */
export function backlogOf(level0Files: number, levelBytes: ArrayLike<number>): number {
  let bytes = level0Files >= LEVEL_0_FILES ? levelBytes[0]! : 0;
  for (let level = 1; level < LEVEL_MAX; level++) {
    bytes += Math.max(0, (levelBytes[level] ?? 0) - LEVEL_1_BYTES * 10 ** (level - 1));
  }
  return bytes;
}
