// Removes tombstones as soon as no cluster can send anything older: those that were written lately are remembered, so that no
// search is needed for them. What is more than that, or was written under another primary, the sweeper finds; what it has to
// leave is remembered here too, so that others are asked how late it is there. Invariant: the translator looks at each of
// them again. docs/internals/duplication.md, "Conflict resolution".

import type { PartitionId } from "../../../../src/base/ids.ts";
import { type Heard, heardUntil } from "../../../../src/duplication/heard.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import type { RecentTombstone } from "../../../../storage/rows/versions.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { ROW_OBJECT_BYTES } from "../../../../src/base/memory_budget.ts";
import { KEY_OVERHEAD_BYTES, type WalkOptions } from "../maintenance/row_walk.ts";
import { background } from "../../../../src/observe/background.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import { despiteReadErrors } from "../../unreadable_rows.ts";

/** What it needs of its shard. */
export type ForgetOptions =
  & Pick<WalkOptions, "clock" | "drivers">
  & {
    /** What is known of the other clusters of a table; `undefined` = there are none, or nothing is known yet. */
    readonly heard: (driver: Replica) => readonly Heard[] | undefined;
  };

const memory = threadMemory.caches.tombstones;
/** In one write. */
const ROWS_MAX = 1000;

/** See the file comment. One per shard. */
export class Forgetter {
  readonly #options: ForgetOptions;
  readonly #recent = new Map<PartitionId, RecentTombstone[]>();
  #count = 0;
  #bytes = 0;

  constructor(options: ForgetOptions) {
    this.#options = options;
  }

  /** How many wait. */
  get waiting(): number {
    return this.#count;
  }

  /** Whether tombstones of a partition wait for others, and not for the own clock. */
  waitsFor(partition: PartitionId): boolean {
    const first = this.#recent.get(partition)?.[0];
    return first !== undefined && first.versionUs <= this.#options.clock.now().wall * 1000;
  }

  /** Versions of a partition were found that have to wait: they are remembered if no others are. */
  found(partition: PartitionId, rows: RecentTombstone[]): void {
    if ((this.#recent.get(partition)?.length ?? 0) > 0) return;
    const waiting = this.#admit(rows).sort((a, b) => a.versionUs - b.versionUs);
    this.#recent.set(partition, waiting);
  }

  /** Time passes. */
  tick(): void {
    const { drivers } = this.#options;
    for (const [partition, waiting] of this.#recent) {
      if (drivers.get(partition)?.core.status === "primary") continue;
      for (const row of waiting) this.#charge(row, -1);
      this.#recent.delete(partition);
    }
    for (const driver of drivers.values()) {
      this.#remember(driver);
      if (this.#recent.has(driver.partition)) despiteReadErrors(() => this.#forget(driver));
    }
  }

  /** Returns the tombstones that fit into memory. The sweeper finds the others. */
  #admit(rows: readonly RecentTombstone[]): RecentTombstone[] {
    let count = 0;
    while (count < rows.length && this.#bytes < memory.limitBytes) this.#charge(rows[count++]!, 1);
    return rows.slice(0, count);
  }

  #charge({ key }: RecentTombstone, sign: 1 | -1): void {
    this.#count += sign;
    memory.report(this.#bytes += sign * (ROW_OBJECT_BYTES + key.length));
  }

  #remember({ versions, partition }: Replica): void {
    if (versions === undefined || versions.recent.length === 0) return;
    const fresh = this.#admit(versions.recent);
    versions.recent = [];
    const waiting = this.#recent.get(partition);
    if (waiting === undefined) this.#recent.set(partition, fresh);
    else for (const one of fresh) waiting.push(one);
  }

  #forget(driver: Replica): void {
    const waiting = this.#recent.get(driver.partition);
    if (waiting === undefined || waiting.length === 0 || !driver.isPrimary) return;
    const others = this.#options.heard(driver);
    if (others === undefined) return;
    const { wall } = this.#options.clock.now();
    const rows: RecentTombstone[] = [];
    let bytes = 0;
    // They were written in order: behind the first one that has to wait there is hardly one that has not.
    for (const one of waiting) {
      const isOver = one.versionUs <= wall * 1000 && one.versionUs <= heardUntil(one.key, others);
      if (!isOver || rows.length === ROWS_MAX) break;
      rows.push(one);
      bytes += one.key.length + KEY_OVERHEAD_BYTES;
    }
    if (rows.length === 0) return;
    waiting.splice(0, rows.length);
    for (const row of rows) this.#charge(row, -1);
    // The other half's rows are removed anyway after a split, and the sweeper finds what is refused.
    const own = rows.filter(({ key }) => driver.guard.ownsKey(key));
    const op = { kind: "forget" as const, rows: own, nowSeconds: secondsSince2016(wall) };
    void background("forget_tombstones", () => driver.propose(op, bytes), [isWriteFailure]);
  }
}
