// Drives a paged evaluation over a snapshot of some keys. docs/internals/redis-gateway.md.

import { threadMemory } from "../../../runtime/thread_memory.ts";
import { threadScheduler } from "../../../runtime/scheduler.ts";
import type { CommandContext } from "../../evaluator/view/context.ts";
import { contextIn } from "../../evaluator/view/database_context.ts";
import { loaded, type Work } from "../../evaluator/view/paging.ts";
import { SnapshotPager } from "../../evaluator/evaluation/snapshot_pager.ts";
import type { Keyspace, SnapshotRows } from "../host.ts";
import type { PageSource } from "../streamed_reply.ts";
import { memoryOf } from "../../evaluator/view/evaluation_memory.ts";

/** The open snapshots of this thread whose commands sort. They divide the memory that a script may use. */
const sorting = new Set<Snapshot>();

/** As {@link Keyspace.snapshot}. @returns `undefined` if the keyspace has no snapshots. */
export async function trySnapshot(
  keyspace: Keyspace,
  keys: readonly Uint8Array[],
  withOthers: boolean,
): Promise<SnapshotRows | undefined> {
  return await keyspace.snapshot?.(keys, withOthers);
}

/** It must be closed. */
export class Snapshot implements PageSource {
  /** Shows the keys of the keyspace's database. */
  readonly context: CommandContext;
  readonly #rows: SnapshotRows;
  readonly #pager: SnapshotPager;

  constructor({ number }: Keyspace, rows: SnapshotRows, pageRows: number) {
    this.#rows = rows;
    const { context } = this.#pager = new SnapshotPager({
      memory: memoryOf(threadMemory),
      rules: rows.rules,
      nowMs: rows.nowMs,
      isWhole: true,
      seed: crypto.getRandomValues(new Uint32Array(2)).join(),
      pageRows,
      sortBytes: () => threadMemory.scriptBytesMax / sorting.add(this).size,
    });
    this.context = number === undefined ? context : contextIn(number, context);
  }

  /** Call it after each page. It also lets other clients be served. @throws {StoreError} */
  async load(): Promise<void> {
    await this.#rows.load(this.#pager);
    if (threadScheduler.leftMs("background") < 0) await threadScheduler.yield();
  }

  /** Runs a function that reads a bounded number of rows. @throws {StoreError | Refusal} */
  read<T>(read: (context: CommandContext) => T): Promise<T> {
    return this.finish(loaded(this.context, () => read(this.context)));
  }

  /** Runs a computation to its end, and loads the rows that it needs. @throws {StoreError | Refusal} */
  async finish<T>(work: Work<T>): Promise<T> {
    for (;; await this.load()) {
      const step = work.next();
      if (step.done === true) return step.value;
    }
  }

  close(): void {
    sorting.delete(this);
    this.#rows.close();
  }
}
