// Divides the memory for the small caches of a thread. Each kind has a part of its own, because the entries of some are visible to
// clients: a flood of scripts must not evict the cursor of a scan. docs/reference/memory.md, "Memory budget".

import { renewedSet } from "./renewed.ts";

const MIB = 1024 * 1024;

/** The part of the budget that a share draws from. */
interface Account {
  readonly limitBytes: number;
  usedBytes: number;
}

/** An entry that its share can evict. */
export interface CacheEntry {
  readonly bytes: number;
  /** Removes it from its cache, which calls {@link CacheShare.remove}. */
  readonly evict: () => void;
}

/** The memory of all caches of one kind. A cache either hands its entries over, or reports its size and evicts by itself. */
export class CacheShare {
  readonly #account: Account;
  readonly #part: number;
  readonly #bytesMax: number;
  readonly #bytesMin: number;
  /** The least recently used comes first. */
  #entries = new Set<CacheEntry>();
  #usedBytes = 0;

  /** @param part Of the account's limit. @param bytesMax More would not be useful, however much memory there is. */
  constructor(account: Account, part = 1, bytesMax = Infinity, bytesMin = 0) {
    this.#bytesMin = bytesMin;
    this.#account = account;
    this.#part = part;
    this.#bytesMax = bytesMax;
  }

  get limitBytes(): number {
    return Math.min(
      this.#bytesMax,
      Math.max(this.#bytesMin, this.#part * this.#account.limitBytes),
    );
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  get isExceeded(): boolean {
    return this.#usedBytes > this.limitBytes;
  }

  /** Accounts for memory that was taken or, if negative, released. */
  charge(bytes: number): void {
    this.#usedBytes += bytes;
    this.#account.usedBytes += bytes;
  }

  /** Sets the size of a cache that has the share to itself. */
  report(bytes: number): void {
    this.charge(bytes - this.#usedBytes);
  }

  /** Adds an entry, and evicts the least recently used ones that no longer fit. */
  add(entry: CacheEntry): void {
    this.#entries.add(entry);
    this.charge(entry.bytes);
    if (!this.isExceeded) return;
    // Finding the oldest entry steps over all that were deleted before it, so a large cache evicts several at once.
    let count = this.#entries.size >> 8;
    for (const oldest of this.#entries) {
      if (count-- <= 0 && !this.isExceeded) break;
      oldest.evict();
    }
  }

  touch(entry: CacheEntry): void {
    this.#entries.delete(entry);
    this.#entries.add(entry);
  }

  remove(entry: CacheEntry): void {
    if (!this.#entries.delete(entry)) return;
    this.charge(-entry.bytes);
    this.#entries = renewedSet(this.#entries);
  }
}

/** Creates the shares of a budget from its cache accounts. */
export function divideCaches(
  { scripts, caches, key_tables: keyTables }: Record<"scripts" | "caches" | "key_tables", Account>,
) {
  return {
    compiledScripts: new CacheShare(scripts, 1, 192 * MIB),
    rowRanges: new CacheShare(caches, 0.25, 8 * MIB),
    /** The largest script must fit, or EVALSHA could never run it. */
    loadedScripts: new CacheShare(caches, 0.25, 64 * MIB, 2.5 * MIB),
    receivedScripts: new CacheShare(caches, 0.1, 64 * MIB),
    sharedScripts: new CacheShare(caches, 0.025, 64 * MIB, 1.25 * MIB),
    trackedKeys: new CacheShare(caches, 0.15),
    fetchedRows: new CacheShare(caches, 0.05, 16 * MIB),
    scanCursors: new CacheShare(caches, 0.04, 64 * MIB),
    /** The longest member name must fit. */
    openCursors: new CacheShare(caches, 0.05, 64 * MIB, 1.25 * MIB),
    usedCursors: new CacheShare(caches, 0.01, 4 * MIB),
    scannedKeys: new CacheShare(caches, 0.05, 16 * MIB),
    streamNodes: new CacheShare(caches, 0.025, 4 * MIB),
    /** A meta server has none of the others. */
    adminResults: new CacheShare(caches, 1, 64 * MIB),
    expiryQueues: new CacheShare(keyTables, 0.5, 8 * MIB),
    /** The keys that one connection may WATCH must fit. */
    absentKeys: new CacheShare(keyTables, 0.3, 32 * MIB, 2 * MIB),
    tombstones: new CacheShare(keyTables, 0.1, 24 * MIB),
    /** These two have fixed limits, and only report their size. */
    keyAges: new CacheShare(keyTables, 0.05),
    readHolds: new CacheShare(keyTables, 0.05),
  } as const;
}

/** The shares of one budget, by kind of cache. */
export type CacheShares = ReturnType<typeof divideCaches>;
