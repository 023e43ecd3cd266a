// Keeps the databases of one thread within their shares of the memory budget. LevelDB fixes the size of a memtable and
// of a block cache when a database is opened, and shares neither between databases. A memtable takes memory only as it
// fills, so each may be large (which lowers write amplification), and the largest is flushed whenever their sum exceeds
// the share. A block cache cannot shrink, so each database is granted a part of what is left when it opens.

import { Semaphore } from "../../src/base/async.ts";
import type { MemoryAccount } from "../../src/base/memory_budget.ts";
import type { PinnedBuffer } from "./engine.ts";

const MIB = 1024 * 1024;

/** A larger memtable would occupy LevelDB's only background thread for too long when it is flushed. */
export const MEMTABLE_BYTES_MAX = 64 * MIB;
const MEMTABLE_BYTES_MIN = 4 * MIB;
const CACHE_BYTES_MAX = 64 * MIB;
const CACHE_BYTES_MIN = 64 * 1024;
/** The first databases of a thread are sized as if it had at least so many. */
const DATABASES_MIN = 8;
/** Rows that are being read in the background may take this much, relative to the share of the block caches. */
const FETCH_PART = 1 / 4;
/** More flushes at a time would only queue for the background thread. */
const FLUSHES_MAX = 4;

/** What one open database holds of the budget. */
export interface EngineLease {
  readonly writeBufferBytes: number;
  readonly cacheBytes: number;
  /**
   * Starts the accounting of the memtable.
   *
   * @param flush Turns the memtable into a table, and never rejects.
   * @param measure Returns the memory that the memtables and the block cache hold together.
   */
  attach(flush: () => Promise<void>, measure?: () => number): void;
  /** Resolves when the database may take another batch; `undefined` if it may now. */
  admit(): Promise<void> | undefined;
  /** The memtable has grown. */
  wrote(bytes: number): void;
  /** The memtables that a new iterator keeps in memory. */
  pinned(): readonly PinnedBuffer[];
  /** Runs a flush that the database was asked for, and accounts for it. */
  flushing(flush: () => Promise<void>): Promise<void>;
  /** Runs a background read of about so many bytes, as soon as those of all databases leave room for it. */
  fetching<T>(bytes: number, read: () => Promise<T>): Promise<T>;
  /** The database is closed. */
  release(): void;
}

interface Memtable {
  /** An upper bound: LevelDB does not report when it flushes a full memtable by itself. */
  bytes: number;
  /** The part of `bytes` that running flushes are about to free. */
  flushingBytes: number;
  flush: (() => Promise<void>) | undefined;
  measure?: (() => number) | undefined;
  /** The memtable that takes writes, what was written to it, and its predecessor. */
  active: { allocatedBytes: number };
  activeBytes: number;
  previous?: PinnedBuffer;
}

/** Records that LevelDB starts a new memtable. */
function rotate(table: Memtable): void {
  table.active.allocatedBytes = table.activeBytes;
  table.previous = table.active;
  table.active = { allocatedBytes: 0 };
  table.activeBytes = 0;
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

  /** LevelDB reports only the sum of both, of which the memtables are taken to hold what was written to them. */
  #measure(): { memtables: number; caches: number } {
    // What the account has besides the open memtables is kept by snapshots.
    const held = { memtables: this.#memtables.usedBytes, caches: 0 };
    for (const { bytes, measure } of this.#open) {
      const total = measure?.() ?? 0;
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
    const cacheBytes = fixed.cacheBytes || this.#cacheGrant(databases);
    const table: Memtable = {
      bytes: 0,
      flushingBytes: 0,
      flush: undefined,
      active: { allocatedBytes: 0 },
      activeBytes: 0,
    };
    const fetches = this.#fetches ??= new Semaphore(FETCH_PART * this.#caches.limitBytes);
    this.#caches.usedBytes += cacheBytes;
    this.#open.add(table);
    return {
      writeBufferBytes,
      cacheBytes,
      attach: (flush, measure) => void Object.assign(table, { flush, measure }),
      admit: () => this.#admit(),
      wrote: (bytes) => {
        if (!this.#open.has(table)) return;
        if (table.activeBytes > writeBufferBytes) rotate(table);
        table.activeBytes += bytes;
        // LevelDB holds at most the active memtable and the one that is being flushed.
        this.#resize(table, Math.min(table.bytes + bytes, Math.max(2 * writeBufferBytes, bytes)));
        this.#relieve();
      },
      pinned: () => table.flushingBytes > 0 ? [table.active, table.previous!] : [table.active],
      flushing: (flush) => this.#flush(table, flush),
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
    const unopened = Math.max(1, databases - this.#open.size);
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
      const isIdle = table.flush !== undefined && table.flushingBytes === 0;
      if (isIdle && table.bytes > (largest?.bytes ?? 0)) largest = table;
    }
    return largest;
  }

  /** After a failed flush the bytes are written off too: the database refuses all writes until it is reopened. */
  async #flush(table: Memtable, flush: () => Promise<void>): Promise<void> {
    const bytes = Math.max(0, table.bytes - table.flushingBytes);
    rotate(table);
    this.#flushes++;
    this.#flushingBytes += bytes;
    table.flushingBytes += bytes;
    try {
      await flush();
    } finally {
      this.#flushes--;
      this.#flushingBytes -= bytes;
      table.flushingBytes -= bytes;
      this.#resize(table, Math.max(0, table.bytes - bytes));
      this.#relieve();
    }
  }
}

function clamp(bytes: number, min: number, max: number): number {
  return Math.floor(Math.min(max, Math.max(min, bytes)));
}
