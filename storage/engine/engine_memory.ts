// Keeps the memtables of one thread within their share of the memory budget. A memtable takes memory only as it fills, so each
// may be large (which lowers write amplification), and the largest is flushed whenever their sum exceeds the share.
// docs/internals/memory.md.

import { Semaphore } from "../../src/base/async.ts";
import type { MemoryAccount } from "../../src/base/memory_budget.ts";
import type { PinnedBuffer } from "./engine.ts";

const MIB = 1024 * 1024;

/** A larger memtable would take too long to flush. */
export const MEMTABLE_BYTES_MAX = 64 * MIB;
const MEMTABLE_BYTES_MIN = 4 * MIB;
const CACHE_BYTES_MAX = 64 * MIB;
const CACHE_BYTES_MIN = 64 * 1024;
/** The first databases of a thread are sized as if it had at least so many. */
const DATABASES_MIN = 8;
/** Rows that are being read in the background may take this much, relative to the share of the block caches. */
const FETCH_PART = 1 / 4;
/** More flushes at a time would only queue for a thread. */
const FLUSHES_MAX = 4;

/** What one open database holds of the budget. */
export interface EngineLease {
  readonly writeBufferBytes: number;
  /** The block cache that the operator has set for each database. */
  readonly cacheBytes: number | undefined;
  /** Sets a block cache aside for a database that cannot share one. Every call returns the same size. */
  reserveCache(): number;
  /**
   * @param flush Frees at least one memtable.
   * @param measure For a database with its own block cache, returns what that and the memtables hold together.
   */
  attach(flush: () => Promise<void>, measure?: () => number): void;
  /** Resolves when the database may take another batch; `undefined` if it may now. */
  admit(): Promise<void> | undefined;
  /** Reports the memory of the memtables, and the part of it that is being flushed. */
  resize(bytes: number, flushingBytes: number): void;
  /** Reports that a memtable of this size takes no more writes. */
  rotate(bytes: number): void;
  /** The memtables that a new iterator keeps in memory. */
  pinned(): readonly PinnedBuffer[];
  /** Runs a background read of about so many bytes, as soon as those of all databases leave room for it. */
  fetching<T>(bytes: number, read: () => Promise<T>): Promise<T>;
  /** The database is closed. */
  release(): void;
}

interface Memtable {
  bytes: number;
  /** A flush was forced, and is running or has freed nothing. */
  forced: "running" | "spent" | undefined;
  flush?: () => Promise<void>;
  measure?: (() => number) | undefined;
  /** The memtable that takes writes, and its predecessor until that is flushed. */
  active: { allocatedBytes: number };
  previous?: PinnedBuffer | undefined;
}

/** Sizes that the operator has set; 0 or absent lets the budget decide. */
export interface FixedSizes {
  readonly writeBufferBytes?: number;
  readonly cacheBytes?: number;
}

/**
 * The largest automatic memtable on a disk of this size; 0 = the size is not known. Two of them must fit into the 5% of
 * a full disk that are still free, or they could never be flushed and their logs never be deleted.
 */
export function memtableBytesOn(diskBytes: number): number {
  return diskBytes === 0 ? MEMTABLE_BYTES_MAX : clamp(diskBytes / 64, MIB / 4, MEMTABLE_BYTES_MAX);
}

/** See the file comment. */
export class EngineMemory {
  /** Number of memtables that were flushed to stay within the share. */
  forcedFlushes = 0;
  readonly #memtables: MemoryAccount;
  readonly #caches: MemoryAccount;
  readonly #open = new Set<Memtable>();
  #flushes = 0;
  #flushingBytes = 0;
  #waiting: (() => void)[] = [];
  /** Created with the first lease, when the budget has been configured. */
  #fetches: Semaphore | undefined;

  constructor(accounts: { memtables: MemoryAccount; block_cache: MemoryAccount }) {
    this.#memtables = accounts.memtables;
    this.#caches = accounts.block_cache;
    this.#memtables.measure = () => this.#measure().memtables;
    this.#caches.measure = () => this.#measure().caches;
  }

  /** The published addon reports only the sum of both, of which the memtables are taken to hold what was written to them. */
  #measure(): { memtables: number; caches: number } {
    // What the account has besides the open memtables is kept by snapshots.
    const held = { memtables: this.#memtables.usedBytes, caches: 0 };
    for (const { bytes, measure } of this.#open) {
      const total = measure?.() ?? bytes;
      held.memtables -= Math.max(0, bytes - total);
      held.caches += Math.max(0, total - bytes);
    }
    return held;
  }

  get openDatabases(): number {
    return this.#open.size;
  }

  /** @param databases How many databases the thread is expected to hold, including this one. */
  lease(databases: number, fixed: FixedSizes = {}, diskBytes = 0): EngineLease {
    const writeBufferBytes = fixed.writeBufferBytes ||
      Math.min(
        clamp(this.#memtables.limitBytes / 4, MEMTABLE_BYTES_MIN, MEMTABLE_BYTES_MAX),
        memtableBytesOn(diskBytes),
      );
    const table: Memtable = { bytes: 0, forced: undefined, active: { allocatedBytes: 0 } };
    const fetches = this.#fetches ??= new Semaphore(FETCH_PART * this.#caches.limitBytes);
    let cacheBytes = 0;
    this.#open.add(table);
    return {
      writeBufferBytes,
      cacheBytes: fixed.cacheBytes || undefined,
      reserveCache: () => {
        if (cacheBytes > 0) return cacheBytes;
        cacheBytes = fixed.cacheBytes || this.#cacheGrant(databases);
        this.#caches.usedBytes += cacheBytes;
        return cacheBytes;
      },
      attach: (flush, measure) => void Object.assign(table, { flush, measure }),
      admit: () => this.#admit(),
      resize: (bytes, flushingBytes) => {
        if (!this.#open.has(table)) return;
        if (flushingBytes === 0) table.previous = undefined;
        if (table.forced === "spent") table.forced = undefined;
        this.#resize(table, bytes);
        this.#relieve();
      },
      rotate: (bytes) => {
        table.active.allocatedBytes = bytes;
        [table.previous, table.active] = [table.active, { allocatedBytes: 0 }];
      },
      pinned: () => table.previous ? [table.active, table.previous] : [table.active],
      fetching: (bytes, read) => fetches.run(read, bytes),
      release: () => {
        if (!this.#open.delete(table)) return;
        this.#caches.usedBytes -= cacheBytes;
        this.#resize(table, 0);
        this.#relieve();
      },
    };
  }

  /** The databases that are not open yet share at most half of what is left, so that later tables also get a cache. */
  #cacheGrant(databases: number): number {
    const { limitBytes, usedBytes } = this.#caches;
    const unopened = Math.max(1, databases - this.#open.size + 1);
    const fair = (limitBytes - usedBytes) / (unopened + Math.max(databases, DATABASES_MIN));
    return clamp(fair, CACHE_BYTES_MIN, CACHE_BYTES_MAX);
  }

  #admit(): Promise<void> | undefined {
    // Without a running flush, nothing would end the wait.
    if (!this.#memtables.isExhausted || this.#flushes === 0) return undefined;
    return new Promise((resume) => this.#waiting.push(resume));
  }

  #resize(table: Memtable, bytes: number): void {
    this.#memtables.usedBytes += bytes - table.bytes;
    table.bytes = bytes;
  }

  #relieve(): void {
    const account = this.#memtables;
    while (
      this.#flushes < FLUSHES_MAX && account.usedBytes - this.#flushingBytes > account.limitBytes
    ) {
      const largest = this.#largest();
      if (largest === undefined) break;
      this.forcedFlushes++;
      void this.#flush(largest, largest.flush!);
    }
    if (this.#waiting.length === 0 || (account.isExhausted && this.#flushes > 0)) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resume of waiting) resume();
  }

  #largest(): Memtable | undefined {
    let largest: Memtable | undefined;
    for (const table of this.#open) {
      const isIdle = table.flush !== undefined && table.forced === undefined;
      if (isIdle && table.bytes > (largest?.bytes ?? 0)) largest = table;
    }
    return largest;
  }

  /** The database reports a failed flush itself, with its next write. */
  async #flush(table: Memtable, flush: () => Promise<void>): Promise<void> {
    const { bytes } = table;
    table.forced = "running";
    this.#flushes++;
    this.#flushingBytes += bytes;
    await flush().catch(() => {});
    this.#flushes--;
    this.#flushingBytes -= bytes;
    table.forced = table.bytes === bytes ? "spent" : undefined;
    this.#relieve();
  }
}

function clamp(bytes: number, min: number, max: number): number {
  return Math.floor(Math.min(max, Math.max(min, bytes)));
}
