// Compacts the key spans in which replicas have deleted many bytes. Every replica does this for itself, whatever its role.
// Invariant: one compaction per shard at a time, which bounds the disk space and bandwidth that they take.
// docs/internals/storage.md, "Reclamation".

import type { Clock } from "../../../../src/base/clock.ts";
import type { PartitionId } from "../../../../src/base/ids.ts";
import { closedError } from "../../../../storage/engine/engine.ts";
import { keyBytes, type ReplicaSpace } from "./replica_space.ts";

/** A compaction writes its output before it deletes its input: the replica's files at most, and never more than this. */
const WORKING_BYTES_MAX = 128 * 1024 * 1024;
const WORKING_BYTES_MIN = 8 * 1024 * 1024;
/** On a nearly full disk only the live rows count, with this margin, because nothing else would free the space. */
const SCARCE_MARGIN_BYTES = 1024 * 1024;

/** What the compactions of a shard work with. */
export interface AutoCompactionOptions {
  readonly clock: Clock;
  /** Free space on the disk of a replica. @default Unlimited */
  readonly freeBytes?: ((partition: PartitionId) => number) | undefined;
  readonly compacted: () => void;
  readonly failed: (space: ReplicaSpace, error: unknown) => void;
}

/** See the file comment. */
export class AutoCompaction {
  readonly #options: AutoCompactionOptions;
  /** Replicas in the order of their turns, with the monotonic ms since which they have waited. */
  readonly #waiting = new Map<ReplicaSpace, number>();
  #running: Promise<void> | undefined;
  readonly #closing = new AbortController();

  constructor(options: AutoCompactionOptions) {
    this.#options = options;
  }

  /** Queues a replica if it may have a span worth compacting. */
  consider(space: ReplicaSpace, mono: number): void {
    if (
      this.#closing.signal.aborted || this.#waiting.has(space) ||
      !space.deleted.isWorthPlanning(mono)
    ) return;
    if (!this.#fits(space)) return;
    this.#waiting.set(space, mono);
    this.#running ??= this.#run().finally(() => this.#running = undefined);
  }

  /** A database that runs out of space in a compaction refuses writes until it is reopened. */
  #fits({ driver: { partition, bytes, store }, deleted }: ReplicaSpace): boolean {
    const output = store.isScarce
      ? SCARCE_MARGIN_BYTES + Math.max(0, bytes - deleted.bytes)
      : WORKING_BYTES_MIN + bytes;
    const freeBytes = this.#options.freeBytes?.(partition) ?? Infinity;
    return freeBytes >= Math.min(WORKING_BYTES_MAX, output);
  }

  /** For how long a replica has waited for its compaction to end. */
  lagSeconds(space: ReplicaSpace, mono: number): number {
    return (mono - (this.#waiting.get(space) ?? mono)) / 1000;
  }

  /** Starts nothing more; resolves when nothing runs. */
  async close(): Promise<void> {
    this.#closing.abort(closedError());
    await this.#running;
  }

  async #run(): Promise<void> {
    for (const space of this.#waiting.keys()) {
      if (this.#closing.signal.aborted) return;
      try {
        if (space.driver.engine === space.engine && this.#fits(space)) await this.#compact(space);
      } catch (error) {
        this.#options.failed(space, error);
      }
      this.#waiting.delete(space);
    }
  }

  async #compact({ engine, deleted, driver }: ReplicaSpace): Promise<void> {
    const { clock, compacted } = this.#options;
    const outline = deleted.outline();
    const keys = outline.map(({ key }) => keyBytes(key));
    const gaps = await Promise.all(
      keys.slice(1).map((key, i) => engine.approximateSize(keys[i]!, key)),
    );
    const span = deleted.plan(outline, gaps, clock.now().mono);
    if (span === undefined) return;
    const [start, end] = [keyBytes(span.start), keyBytes(span.end)];
    await engine.compact(start, end, { signal: this.#closing.signal });
    deleted.compacted(span, await engine.approximateSize(start, end), clock.now().mono);
    compacted();
    if (!driver.closed) driver.measure();
  }
}
