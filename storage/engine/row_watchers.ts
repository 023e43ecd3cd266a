// Notifies those who wait for changes to the rows of one database, such as Redis clients that are blocked on a key.

import { REMOVED } from "../../src/schema/body_ops.ts";
import { hashOfGroup } from "../../src/schema/key_format.ts";
import type { WriteBatch } from "../../src/schema/write_batch.ts";

/** Is notified of every mutation at the time when reads can see it. A bulk load or a snapshot opens a new engine instead. */
export interface RowObserver {
  applied(batch: WriteBatch): void;
}

interface Watcher {
  readonly key: Uint8Array;
  readonly wake: () => void;
  readonly isEarly: boolean;
}

/** A callback may read the rows, and may watch them again at once. */
export class RowWatchers {
  observer: RowObserver | undefined;
  /** By the hash of the hash key. */
  readonly #watchers = new Map<number, Set<Watcher>>();

  /**
   * Calls back once when one of the rows is written, or may have been.
   *
   * @param isEarly Also calls back when a put of one of them has been evaluated, before it is committed.
   * @returns A function that cancels the watch.
   */
  watch(keys: readonly Uint8Array[], changed: () => void, isEarly = false): () => void {
    const cancel = (): void => {
      for (const [hash, watcher] of own) {
        const group = this.#watchers.get(hash);
        if (group?.delete(watcher) === true && group.size === 0) this.#watchers.delete(hash);
      }
    };
    let isWoken = false;
    const wake = (): void => {
      if (isWoken) return;
      isWoken = true;
      cancel();
      changed();
    };
    const own = keys.map((key): [number, Watcher] => [hashOfGroup(key), { key, wake, isEarly }]);
    for (const [hash, watcher] of own) {
      this.#watchers.set(hash, (this.#watchers.get(hash) ?? new Set()).add(watcher));
    }
    return cancel;
  }

  /** Reports that the primary has evaluated the operations from position `first` on. */
  evaluated(batch: WriteBatch, first: number): void {
    this.#wake(batch, first, false);
  }

  /** Reports that reads see a batch. */
  applied(batch: WriteBatch): void {
    this.observer?.applied(batch);
    this.#wake(batch, 0, true);
  }

  /** Reports that any row may have changed. */
  replaced(): void {
    for (const watcher of [...this.#watchers.values()].flatMap((group) => [...group])) {
      watcher.wake();
    }
  }

  #wake(batch: WriteBatch, first: number, isApplied: boolean): void {
    for (let i = first; i < batch.count && this.#watchers.size > 0; i++) {
      const op = batch.at(i);
      const group = this.#watchers.get(hashOfGroup(op.bytes, op.keyAt, op.keyLength));
      if (group === undefined || (!isApplied && op.valueLength === REMOVED)) continue;
      const due = [...group].filter(({ key, isEarly }) => (isApplied || isEarly) && op.hasKey(key));
      for (const { wake } of due) wake();
    }
  }
}
