// An engine that knows a hash of the users' rows as reads see them, so that the judge can compare contents after
// every apply. It stands in front of everything else.

import { isDupRow } from "../../storage/rows/dup_rows.ts";
import { isLockRow } from "../../storage/rows/transaction_rows.ts";
import { compareBytes } from "../../src/base/bytes.ts";
import {
  type Engine,
  type EngineIterator,
  type EngineSnapshot,
  META_KEY_PREFIX,
  type RangeOptions,
  type RowMemory,
} from "../../storage/engine/engine.ts";
import { FilelessEngine } from "./memory_engine.ts";
import { keyBytes, keyText, rowHash } from "./model_rows.ts";
import type { BodyOp } from "../../src/schema/mutation_body.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

/** Whether a row belongs to its partition: of the replica's own rows those of duplications and transactions do. */
export function isOfPartition(key: Uint8Array): boolean {
  return compareBytes(key, META_KEY_PREFIX) < 0 || isDupRow(key) || isLockRow(key);
}

/** See the file comment. */
export class HashedEngine extends FilelessEngine implements Engine {
  readonly kept?: RowMemory;
  readonly #inner: Engine;
  /** Hash of every row, by its key. */
  readonly #hashes = new Map<string, number>();
  #hash = 0;

  /** @param content What the engine holds. */
  constructor(inner: Engine, content: readonly BodyOp[]) {
    super();
    this.#inner = inner;
    if (inner.kept !== undefined) this.kept = inner.kept;
    this.#note(content);
  }

  /** Order-independent hash of the rows. */
  get contentHash(): number {
    return this.#hash >>> 0;
  }

  /** The same of those rows that belong to a partition. */
  hashOf(owns: (key: Uint8Array) => boolean): number {
    let hash = 0;
    for (const [key, row] of this.#hashes) if (owns(keyBytes(key))) hash ^= row;
    return hash >>> 0;
  }

  get watchers() {
    return this.#inner.watchers;
  }

  get failure() {
    return this.#inner.failure;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#inner.get(key);
  }
  override isCold(key?: Uint8Array): boolean {
    return this.#inner.isCold(key);
  }
  override async fetch(keys: readonly Uint8Array[]): Promise<void> {
    await this.#inner.fetch(keys);
  }
  async write(ops: WriteBatch): Promise<void> {
    await this.#inner.write(ops);
    this.#note(ops);
  }
  apply(ops: WriteBatch): Promise<void> | undefined {
    const waiting = this.#inner.apply(ops);
    if (waiting === undefined) return this.#note(ops);
    return waiting.then(() => this.#note(ops));
  }
  exclusive(take: () => void): void {
    this.#inner.exclusive(take);
  }
  range(options: RangeOptions): EngineIterator {
    return this.#inner.range(options);
  }
  snapshot(): EngineSnapshot {
    return this.#inner.snapshot();
  }
  flush(): Promise<void> {
    return this.#inner.flush();
  }
  compact(start: Uint8Array, end: Uint8Array): Promise<void> {
    return this.#inner.compact(start, end);
  }
  approximateSize(start: Uint8Array, end: Uint8Array): Promise<number> {
    return this.#inner.approximateSize(start, end);
  }
  close(): Promise<void> {
    return this.#inner.close();
  }

  #note(ops: Iterable<BodyOp>): undefined {
    for (const op of ops) {
      if (!isOfPartition(op.key)) continue;
      const key = keyText(op.key);
      this.#hash ^= this.#hashes.get(key) ?? 0;
      if (op.value !== undefined) {
        const hash = rowHash(key, op.value);
        this.#hashes.set(key, hash);
        this.#hash ^= hash;
      } else this.#hashes.delete(key);
    }
  }
}
