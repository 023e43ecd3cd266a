// A map that stays small: what was used longest ago is forgotten when all of it takes more memory than it may.

import { type CacheEntry, CacheShare } from "./cache_shares.ts";
import { MemoryAccount } from "./memory_budget.ts";
import { renewedMap } from "./renewed.ts";

/** Keys, wrappers and places in maps: about so many bytes for each entry, however small it is. */
const ENTRY_BYTES = 400;

interface Entry<V> extends CacheEntry {
  readonly value: V;
}

/** See the file comment. */
export class RecentMap<K, V> {
  #entries = new Map<K, Entry<V>>();
  readonly #share: CacheShare;

  /** @param memory A share of the budget, which several maps may have in common, or, outside of servers, a size in bytes. */
  constructor(memory: CacheShare | number) {
    this.#share = typeof memory === "number" ? new CacheShare(new MemoryAccount(memory)) : memory;
  }

  get size(): number {
    return this.#entries.size;
  }

  has(key: K): boolean {
    return this.#entries.has(key);
  }

  get(key: K): V | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#share.touch(entry);
    return entry.value;
  }

  /** @param bytes That the value takes, and nothing else keeps; what takes more than all may is not kept. */
  set(key: K, value: V, bytes: number): void {
    this.delete(key);
    const entry = { value, bytes: bytes + ENTRY_BYTES, evict: () => this.delete(key) };
    if (entry.bytes > this.#share.limitBytes) return;
    this.#entries.set(key, entry);
    this.#share.add(entry);
  }

  delete(key: K): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#entries = renewedMap(this.#entries);
    this.#share.remove(entry);
  }

  clear(): void {
    for (const key of this.#entries.keys()) this.delete(key);
  }
}
