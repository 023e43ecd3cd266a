// Versions for Redis keys that do not exist. A deleted key leaves nothing behind, so two reads that both find it absent cannot
// tell whether it existed in between. On request the primary gives an absent key a version, and revokes it when the key is
// written. The versions live in memory: one that is lost to a failover, a split or eviction reads as a change, which is safe.
// docs/internals/transactions.md, "Absent keys".

import { hashOfGroup, isHeadKey } from "../../src/schema/key_format.ts";
import { ABSENT_VERSION_MIN } from "../../src/schema/messages/transaction_records.ts";
import { isTombstone } from "../../src/schema/value_format.ts";
import type { CacheEntry } from "../../src/base/cache_shares.ts";
import { threadMemory } from "../../src/runtime/thread_memory.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

const memory = threadMemory.caches.absentKeys;

/** The version of one key. All partitions of a thread share the memory for these, and the least recently read one is evicted. */
class AbsentKey implements CacheEntry {
  /** The object, its version, and its slots in the table and in the share. */
  readonly bytes = 160;

  constructor(
    readonly table: Map<number, AbsentKey>,
    readonly hash: number,
    readonly version: number,
  ) {}

  evict(): void {
    this.table.delete(this.hash);
    memory.remove(this);
  }
}

/** The tracked keys of one partition. */
export class AbsentKeys {
  /** By the hash of the key. Keys with the same hash share a version, and a write to either revokes it. */
  readonly #versions = new Map<number, AbsentKey>();
  #newest = 0;

  /** Revokes all versions, because another primary may have written the keys. */
  reset(): void {
    for (const entry of this.#versions.values()) entry.evict();
  }

  /**
   * The version of a key that is absent from the applied rows. It stays the same until the key is written.
   *
   * @param isPending Whether an unapplied mutation creates the key. Its version is then revoked from the start.
   */
  versionOf(head: Uint8Array, wallMs: number, isPending: (key: Uint8Array) => boolean): number {
    const hash = hashOfGroup(head);
    const known = this.#versions.get(hash);
    if (known !== undefined) {
      memory.touch(known);
      return known.version;
    }
    // The clock makes a version differ from those that earlier primaries gave out.
    const version = Math.max(this.#newest + 1, ABSENT_VERSION_MIN + Math.floor(wallMs * 1000));
    this.#newest = version;
    if (isPending(head)) return version;
    const entry = new AbsentKey(this.#versions, hash, version);
    this.#versions.set(hash, entry);
    memory.add(entry);
    return version;
  }

  /** Whether no write has created the key since it was given this version. */
  isCurrent(head: Uint8Array, version: number): boolean {
    return this.#versions.get(hashOfGroup(head))?.version === version;
  }

  /** Revokes the versions of the keys that a write creates. @param first Index of its first operation. */
  written(batch: WriteBatch, first: number): void {
    if (this.#versions.size === 0) return;
    for (let i = first; i < batch.count; i++) {
      const op = batch.at(i);
      const hash = hashOfGroup(op.bytes, op.keyAt, op.keyLength);
      if (!this.#versions.has(hash)) continue;
      const value = op.value();
      if (value === undefined || !isHeadKey(op.key()) || isTombstone(value)) continue;
      this.#versions.get(hash)!.evict();
    }
  }
}
