// Removes the rows of the other half from replicas of partitions that became two: each replica for itself, in its own
// engine, because reads do not show these rows any more. Invariants: nothing goes before meta has said that the other
// half is whole elsewhere; the replica counts as clean only when no start can apply an old write to such a row again.
// docs/internals/replication.md, "Split" (§18.5).

import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import { reportFailure } from "../../../../src/observe/background.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import { closedError, type Engine, isClosedOrFull } from "../../../../storage/engine/engine.ts";
import { decode, encode } from "../../../../src/schema/codec/codec.ts";
import { bytes, optional, struct, u32, u53 } from "../../../../src/schema/codec/field.ts";
import { metaKey } from "../../../../storage/rows/apply.ts";
import type { ShardCommand } from "../../link/control_link.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { RowBudget, walkIn, type WalkOptions } from "./row_walk.ts";
import type { Replica } from "../../replica.ts";
import { WriteBatch } from "../../../../src/schema/write_batch.ts";

/** A walk over all rows of one replica. */
interface Pass {
  readonly engine: Engine;
  /** Own count of the partition: after one more split other rows have to go. */
  readonly count: number;
  /** Rows after this key come next; `undefined` = from the beginning. */
  after: Uint8Array | undefined;
  isOver: boolean;
  removed: number;
  /** The bytes of the rows that were visited since the last compaction, and the first of their keys. */
  uncompacted: number;
  compactFrom: Uint8Array;
  /** The bytes of the rows that were visited since the progress was stored. */
  unsaved: number;
}

/** The row from which a pass resumes after a restart. */
const PROGRESS_KEY = metaKey("split");
const progressField = struct({
  count: u32,
  after: optional(bytes),
  removed: u53,
  uncompacted: u53,
  compactFrom: bytes,
});

/** Storing the progress costs a flush, so it happens after this many bytes and at shutdown. */
const SAVE_BYTES = 32 * 1024 * 1024;

const AUTO_KIB_PER_SECOND = 32 * 1024;

/** Each compaction also rewrites the upper levels and the files at its edges, so its range must be much larger than those. */
const COMPACT_BYTES = 256 * 1024 * 1024;
/** The upper levels grow with the replica, so the range is at least this part of it. */
const COMPACT_PART = 1 / 4;

/** Starts the removal of a shard. */
export function startForeignRows(host: ShardHost): ShardService {
  const rate = host.settings.splits.splitRemoveRowsPerSecond;
  const countsBytes = rate === "auto";
  const options = walkIn(host, countsBytes ? AUTO_KIB_PER_SECOND : rate, host.paces?.splitCleanups);
  return new ForeignRows({ ...options, countsBytes });
}

/** See the file comment. One per shard. */
class ForeignRows implements ShardService {
  readonly #options: WalkOptions;
  readonly #passes = new Map<PartitionId, Pass | undefined>();
  readonly #budget: RowBudget;
  #step: Promise<void> | undefined;
  #visited = 0;
  readonly #closing = new AbortController();

  constructor(options: WalkOptions) {
    this.#options = options;
    this.#budget = new RowBudget(options);
  }

  command(command: ShardCommand): void {
    if (command.kind !== "spareHalf" || this.#passes.has(command.partition)) return;
    this.#passes.set(command.partition, undefined);
  }

  /** Does what the rate allows, in the background. Call it every 20 to 100 ms. */
  tick(): void {
    const { rowsPerSecond, clock } = this.#options;
    if (rowsPerSecond === 0) return;
    this.#budget.earn(clock.now().mono);
    this.#startStep();
  }

  /** Steps follow each other while the budget lasts, because one per tick would be limited to 10 MB/s. */
  #startStep(): void {
    const { rows } = this.#budget;
    if (this.#step !== undefined || rows === 0 || this.#closing.signal.aborted) return;
    const driver = this.#next();
    if (driver === undefined) return;
    const visited = this.#visited;
    this.#step = this.#take(driver, rows).catch((error) => {
      // The next config sync resumes the pass.
      const partition = formatPartition(driver.partition);
      reportFailure("remove_foreign_rows", error, [isClosedOrFull], { partition });
      this.#passes.delete(driver.partition);
    }).finally(() => {
      this.#step = undefined;
      // A step that has visited no row waits for the next tick.
      if (this.#visited > visited) this.#startStep();
    });
  }

  /** Begins nothing more; resolves when nothing runs. */
  async close(): Promise<void> {
    this.#closing.abort(closedError());
    await this.#step;
    for (const [id, pass] of [...this.#passes]) {
      const driver = this.#options.drivers.get(id);
      if (!pass?.unsaved || driver === undefined || !isSame(pass, driver)) continue;
      await savePass(pass).catch((error) => {
        const partition = formatPartition(id);
        reportFailure("remove_foreign_rows", error, [isClosedOrFull], { partition });
      });
    }
  }

  /** The next member in turn. A busy one is not skipped, because under steady writes it would never finish. */
  #next(): Replica | undefined {
    for (const [partition, pass] of [...this.#passes]) {
      const driver = this.#options.drivers.get(partition);
      const isOurs = driver?.guard.hasForeignRows === true && driver.isMember &&
        (pass === undefined || isSame(pass, driver));
      this.#passes.delete(partition);
      if (!isOurs) continue;
      this.#passes.set(partition, pass);
      const { durable } = driver.core.report();
      // A start could apply earlier writes again.
      const waits = durable < (driver.core.splitDecree ?? 0);
      if (!waits) return driver;
    }
    return undefined;
  }

  async #take(driver: Replica, rows: number): Promise<void> {
    const { partition, guard } = driver;
    const pass = this.#passes.get(partition) ?? resumePass(driver.store.engine, guard.count);
    this.#passes.set(partition, pass);
    if (pass.uncompacted >= Math.max(COMPACT_BYTES, COMPACT_PART * driver.bytes)) {
      await this.#compact(pass);
    } else if (pass.isOver) await this.#finish(driver, pass);
    else {
      const foreign = new WriteBatch();
      const last = await this.#budget.step(pass.engine, pass.after, rows, (key, stored) => {
        this.#visited++;
        pass.uncompacted += key.length + stored.length;
        pass.unsaved += key.length + stored.length;
        if (!guard.ownsKey(key)) foreign.delete(key);
      });
      // After one more split its rows are others.
      if (!isSame(pass, driver)) return;
      pass.removed += foreign.count;
      pass.isOver = last === undefined;
      pass.after = last ?? pass.after;
      if (foreign.count > 0) await pass.engine.write(foreign);
      if (pass.unsaved >= SAVE_BYTES) await savePass(pass);
    }
  }

  async #compact(pass: Pass): Promise<void> {
    const start = pass.compactFrom;
    const end = pass.after ?? USER_KEYS_END;
    pass.uncompacted = 0;
    pass.compactFrom = end;
    await pass.engine.compact(start, end, { signal: this.#closing.signal });
  }

  async #finish(driver: Replica, pass: Pass): Promise<void> {
    await pass.engine.compact(pass.compactFrom, USER_KEYS_END, { signal: this.#closing.signal });
    await pass.engine.write(WriteBatch.from([{ key: PROGRESS_KEY, value: undefined }]));
    await pass.engine.flush();
    if (!isSame(pass, driver)) return;
    await driver.foreignRowsGone();
    this.#passes.delete(driver.partition);
    const { removed } = pass;
    const partition = formatPartition(driver.partition);
    this.#options.logger.info("Removed the rows that a split moved to another partition", {
      partition,
      removed,
    });
  }
}

/** Flushes the deletes first, because a power loss can keep a later batch and lose earlier ones. */
async function savePass(pass: Pass): Promise<void> {
  const value = encode(progressField, pass);
  pass.unsaved = 0;
  await pass.engine.flush();
  await pass.engine.write(WriteBatch.from([{ key: PROGRESS_KEY, value }]));
}

/** Continues the stored pass, unless that belongs to an earlier split. @throws {EngineError} */
function resumePass(engine: Engine, count: number): Pass {
  const stored = engine.get(PROGRESS_KEY);
  const progress = stored && decode(progressField, new Uint8Array(stored), "split cleanup");
  const start = {
    count,
    after: undefined,
    removed: 0,
    uncompacted: 0,
    compactFrom: USER_KEYS_START,
  };
  return { engine, isOver: false, unsaved: 0, ...(progress?.count === count ? progress : start) };
}

/**
 * Whether what a pass has seen still holds. Tables from outside are joined to the rows as they were when that began: what is
 * removed meanwhile would be back in the new engine.
 */
function isSame({ engine, count }: Pass, { store, guard, core }: Replica): boolean {
  return store.engine === engine && guard.count === count && core.takesIn !== true;
}
