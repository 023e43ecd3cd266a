// Gives back the space of expired and deleted rows. The primary proposes expired rows and orphaned members as `sweep` writes,
// which every replica applies like any other, and every replica compacts where it has applied many deletes. What to look at
// is decided in src/space; this service schedules the steps of a shard. Invariant: nothing here decides that a row goes. The
// translator checks each row again when the write is formed, so a renewed or locked row stays.
// docs/internals/storage.md, "Reclamation".

import { latin } from "../../../../src/base/bytes.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import { isClosedOrFull } from "../../../../storage/engine/engine.ts";
import type { Metrics } from "../../../../src/observe/metrics.ts";
import type { WriteOp } from "../../../../storage/rows/write_op.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { multiRemoveResult } from "../../../../src/schema/messages/client_rpc.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { ROW_OVERHEAD_BYTES } from "../../../../src/space/deleted_spans.ts";
import type { QueueMemory } from "../../../../src/space/expiry_queue.ts";
import { type Backlog, nextEffort, stepsOf } from "../../../../src/space/sweep_effort.ts";
import { diskSpaceOf } from "../../../../storage/fs/disk_space.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import type { RecentTombstone } from "../../../../storage/rows/versions.ts";
import type { RemoteCommands } from "../../../server/remote_commands.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { AutoCompaction, type AutoCompactionOptions } from "../space/auto_compaction.ts";
import { ReplicaSpace } from "../space/replica_space.ts";
import {
  checkQueue,
  type Findings,
  scanOrphans,
  scanRange,
  type Step,
} from "../space/sweep_steps.ts";
import {
  KEY_OVERHEAD_BYTES,
  RowBudget,
  WALK_WRITE_BYTES,
  walkIn,
  type WalkOptions,
} from "./row_walk.ts";
import { background, reportFailure } from "../../../../src/observe/background.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";
import { deletionClock } from "../../../../src/base/clock.ts";

/** A survey runs this many times faster than `sweep-rows-per-second`. */
const SURVEY_SPEED = 10;
/** Rows that a write did not delete, because it failed or they were locked, are checked again after this time. */
const RETRY_SECONDS = 2;
/** A replica is left alone for this long after an error. */
const ERROR_PAUSE_MS = 10_000;

/** Since the start of the shard. */
interface SweepCounters {
  examined: number;
  deleted: number;
  /** Surveys of a whole replica. */
  passes: number;
  compactions: number;
}

/** What a replica could give back. */
export interface Reclaimable {
  readonly expiredBytes: number;
  readonly deletedBytes: number;
  /** For how long urgent sweeps or a compaction have waited. */
  readonly lagSeconds: number;
}

/** Decides how long deleted and expired rows must be kept for other clusters. */
export interface Retention {
  /** By key, the time in microseconds up to which versions may be removed; `undefined` = the table is not duplicated. */
  heldBack(driver: Replica): ((key: Uint8Array) => number) | undefined;
  /** Receives versions that have to stay for now. */
  onHeldBack(driver: Replica, rows: RecentTombstone[]): void;
}

/** Has the primary continue a large Redis command that changes a key in place. */
export type ResumeEdit = (partition: PartitionId, hashKey: Uint8Array) => Promise<void>;

interface SweeperOptions extends WalkOptions, Pick<AutoCompactionOptions, "freeBytes"> {
  readonly retention?: Retention;
  readonly resumeEdit?: ResumeEdit;
}

/** Starts the one of a shard. */
export function startSweeper(
  host: ShardHost,
  retention: Retention,
  resumeEdit: ResumeEdit,
): ShardService {
  const { disks } = host;
  const freeBytes = (partition: PartitionId) => {
    const dir = disks.dirOf(partition);
    const space = dir === undefined ? undefined : diskSpaceOf(dir);
    // A total of 0 means that nothing is known.
    return space?.totalBytes ? space.freeBytes : Infinity;
  };
  return new Sweeper({
    ...walkIn(host, host.settings.expiry.sweepRowsPerSecond, host.paces?.sweeps),
    clock: deletionClock(host.clock),
    freeBytes,
    retention,
    resumeEdit,
  });
}

/** See the file comment. */
export class Sweeper implements ShardService {
  readonly commands: RemoteCommands = {
    sweeper: {
      brief: "Show how many rows the TTL sweeper has examined and deleted",
      run: () => JSON.stringify(this.counters),
    },
  };
  readonly counters: SweepCounters = { examined: 0, deleted: 0, passes: 0, compactions: 0 };
  readonly #options: SweeperOptions;
  /** `undefined` if expired rows are never deleted. */
  readonly #memory: QueueMemory | undefined;
  readonly #budget: RowBudget;
  readonly #compaction: AutoCompaction;
  readonly #spaces = new Map<PartitionId, ReplicaSpace>();
  /** Replicas that may have work, in the order of their turns. */
  readonly #active = new Set<ReplicaSpace>();
  /** After an error: until when, monotonic ms. */
  readonly #paused = new WeakMap<ReplicaSpace, number>();
  /** Steps in progress, each with its reading part. */
  readonly #steps = new Map<Promise<void>, Promise<Findings>>();
  #effort = 1;
  #backlog: Backlog = { bytes: 0, lagSeconds: 0 };
  #refreshedAt = -1;
  #turns = 0;
  #isClosed = false;

  constructor(options: SweeperOptions, queueBytes = threadMemory.caches.expiryQueues.limitBytes) {
    const { rowsPerSecond, clock } = this.#options = options;
    this.#memory = rowsPerSecond === 0 ? undefined : { bytes: 0, bytesMax: queueBytes };
    this.#budget = new RowBudget(options);
    this.#compaction = new AutoCompaction({
      clock,
      freeBytes: options.freeBytes,
      compacted: () => this.counters.compactions++,
      failed: (space, error) => this.#failed("compact_deleted_rows", space, error),
    });
    // A batch that is applied unobserved would cancel its replica's survey mark.
    for (const partition of options.drivers.keys()) this.spaceOf(partition);
  }

  /** Starts what is due, in the background. Call it every 20 to 100 ms. */
  tick(): void {
    if (this.#isClosed) return;
    const { mono, wall } = this.#options.clock.now();
    threadMemory.caches.expiryQueues.report(this.#memory?.bytes ?? 0);
    this.#budget.earn(mono);
    const now = secondsSince2016(wall);
    if (now !== this.#refreshedAt) this.#refresh(now, mono);
    this.#startSteps();
  }

  /** What is known about a replica; `undefined` if it is not open. */
  spaceOf(partition: PartitionId): ReplicaSpace | undefined {
    const driver = this.#options.drivers.get(partition);
    const known = this.#spaces.get(partition);
    if (known?.driver === driver && known?.isCurrent !== false) return known;
    known?.close();
    this.#spaces.delete(partition);
    if (driver?.engine === undefined) return undefined;
    const space = new ReplicaSpace(driver, this.#options.clock, this.#memory);
    this.#spaces.set(partition, space);
    space.refresh(this.#now());
    return space;
  }

  /** Has the primary scan all of its rows that may have expired, as fast as it can. */
  hurry(partition: PartitionId): void {
    const space = this.spaceOf(partition);
    space?.refresh(this.#now());
    if (space?.isLeading !== true) return;
    space.ranges.force();
    this.#active.add(space);
  }

  /** False if `sweep-rows-per-second` is 0. */
  get isEnabled(): boolean {
    return this.#memory !== undefined;
  }

  /** Estimates, from the sizes of rows before compression. Only a primary knows its expired bytes. */
  reclaimable(partition: PartitionId): Reclaimable {
    const space = this.spaceOf(partition);
    if (space === undefined) return { expiredBytes: 0, deletedBytes: 0, lagSeconds: 0 };
    const { bytes, lagSeconds } = space.backlog(this.#now());
    const waited = this.#compaction.lagSeconds(space, this.#options.clock.now().mono);
    return {
      expiredBytes: bytes,
      deletedBytes: space.deleted.bytes,
      lagSeconds: Math.max(lagSeconds, waited),
    };
  }

  collect({ engine }: Pick<Metrics, "engine">): void {
    engine.sweepExamined.child().value = this.counters.examined;
    engine.sweepDeleted.child().value = this.counters.deleted;
  }

  /** Begins nothing more; resolves when nothing reads an engine. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([Promise.allSettled(this.#steps.values()), this.#compaction.close()]);
  }

  #now(): number {
    return secondsSince2016(this.#options.clock.now().wall);
  }

  /** Once a second, because expiry times are whole seconds. */
  #refresh(now: number, mono: number): void {
    const { drivers } = this.#options;
    this.#refreshedAt = now;
    for (const partition of this.#spaces.keys()) {
      if (!drivers.has(partition)) this.spaceOf(partition);
    }
    const backlog = { bytes: 0, lagSeconds: 0 };
    const flow = { written: 0, deleted: 0 };
    for (const partition of drivers.keys()) {
      const space = this.spaceOf(partition);
      if (space === undefined) continue;
      space.refresh(now);
      space.takeFlow(flow);
      if ((this.#paused.get(space) ?? 0) > mono) continue;
      this.#compaction.consider(space, mono);
      if (this.#memory === undefined || !hasWork(space, now)) continue;
      this.#active.add(space);
      const { bytes, lagSeconds } = space.backlog(now);
      if (lagSeconds > 0) backlog.bytes += bytes;
      backlog.lagSeconds = Math.max(backlog.lagSeconds, lagSeconds);
    }
    this.#effort = nextEffort(this.#effort, this.#backlog, backlog, flow);
    this.#backlog = backlog;
  }

  #startSteps(): void {
    if (this.#isClosed || this.#active.size === 0 || !this.#options.mayWrite()) return;
    const now = this.#now();
    for (const space of [...this.#active]) {
      if (this.#steps.size >= stepsOf(this.#effort).count) return;
      const { core, engine } = space.driver;
      const isReady = engine === space.engine && (!space.isLeading || core.readable);
      space.notePending(now);
      if (!isReady || !hasWork(space, now)) {
        this.#active.delete(space);
        continue;
      }
      const finding = this.#find(space, now);
      if (finding === undefined) continue;
      this.#active.delete(space);
      this.#active.add(space);
      const step = this.#take(space, finding).then((goesOn) => {
        this.#steps.delete(step);
        if (goesOn) this.#startSteps();
      });
      this.#steps.set(step, finding);
    }
  }

  /** Starts the reading part of a step. The three sources take turns to come first, so that none starves. */
  #find(space: ReplicaSpace, now: number): Promise<Findings> | undefined {
    const stepOf = (rows: number): Step => ({
      space,
      size: { rows, bytes: rows * 1024 },
      now: () => this.#now(),
      heardUntil: () => this.#options.retention?.heldBack(space.driver),
    });
    const { rows } = stepsOf(this.#effort);
    const sources = [
      () => space.queue.nextAt <= now ? checkQueue(stepOf(rows)) : undefined,
      () => space.orphans.length > 0 ? scanOrphans(stepOf(rows)) : undefined,
      () => this.#scan(space, now, stepOf),
    ];
    // Not in a fixed rotation, which could fall into step with that of the replicas.
    const first = Math.floor((this.#turns++ * Math.SQRT2) % 1 * sources.length);
    for (let i = 0; i < sources.length; i++) {
      const finding = sources[(first + i) % sources.length]!();
      if (finding !== undefined) return finding;
    }
    return undefined;
  }

  #scan(
    space: ReplicaSpace,
    now: number,
    stepOf: (rows: number) => Step,
  ): Promise<Findings> | undefined {
    const { ranges } = space;
    const allowed = this.#budget.rows;
    const order = ranges.begin(now, allowed > 0);
    if (order === undefined) return undefined;
    const cost = { urgent: 0, survey: 1 / SURVEY_SPEED, background: 1 }[order.kind];
    // A scan reads a row more cheaply than a lookup does, and deletes only some.
    const rowsMax = 2 * stepsOf(this.#effort).rows;
    const rows = cost === 0 ? rowsMax : Math.min(allowed / cost, rowsMax);
    const wasKnown = ranges.isKnown;
    return scanRange(stepOf(Math.ceil(rows)), order).then((found) => {
      for (const [, stored] of found.examined) this.#budget.spend(stored, cost);
      if (!wasKnown && ranges.isKnown) this.counters.passes++;
      return found;
    });
  }

  /** @returns Whether the next step may start at once. After one that found no row it waits for a tick. */
  async #take(space: ReplicaSpace, finding: Promise<Findings>): Promise<boolean> {
    try {
      const { examined, sweep, forget, heldBack, edited } = await finding;
      this.counters.examined += examined.length;
      if (!space.isCurrent || this.#isClosed) return false;
      if (heldBack.length > 0) this.#options.retention?.onHeldBack(space.driver, heldBack);
      const writes = [
        ...inWrites(sweep).map((rows) => this.#delete(space, "sweep", rows)),
        ...inWrites(forget).map((rows) => this.#delete(space, "forget", rows)),
        ...edited.map((hashKey) => this.#options.resumeEdit?.(space.driver.partition, hashKey)),
      ];
      // The next scan of this replica need not wait for the writes.
      if (writes.length > 0) this.#startSteps();
      await Promise.all(writes);
      return examined.length > 0;
    } catch (error) {
      this.#failed("sweep_expired_rows", space, error);
      return false;
    }
  }

  /** Proposes one write. If it does not delete all of its rows, they are checked again later. */
  async #delete(
    space: ReplicaSpace,
    kind: "sweep" | "forget",
    rows: RecentTombstone[],
  ): Promise<void> {
    const nowSeconds = this.#now();
    const op: WriteOp = kind === "sweep"
      ? { kind, keys: rows.map(({ key }) => key), nowSeconds }
      : { kind, rows, nowSeconds };
    const bytes = rows.reduce((sum, { key }) => sum + key.length + KEY_OVERHEAD_BYTES, 0);
    const written = await background("sweep", () => space.driver.propose(op, bytes), [
      isWriteFailure,
    ]);
    // Otherwise a partition that takes no writes would be scanned over and over at full speed.
    if (written === undefined) this.#pause(space, RETRY_SECONDS * 1000);
    const { count = 0 } = written?.result ? decode(multiRemoveResult, written.result, "sweep") : {};
    this.counters.deleted += count;
    if (count >= rows.length || !space.isCurrent) return;
    const now = this.#now();
    for (const { key } of rows) {
      const bytes = key.length + ROW_OVERHEAD_BYTES;
      space.track({ key: latin(key), at: now + RETRY_SECONDS, bytes }, now);
    }
  }

  #failed(task: string, space: ReplicaSpace, error: unknown): void {
    // An engine that was closed or replaced meanwhile is no fault.
    if (space.driver.engine !== space.engine) return;
    const partition = formatPartition(space.driver.partition);
    reportFailure(task, error, [isClosedOrFull], { partition });
    this.#pause(space, ERROR_PAUSE_MS);
  }

  #pause(space: ReplicaSpace, ms: number): void {
    this.#paused.set(space, this.#options.clock.now().mono + ms);
    this.#active.delete(space);
  }
}

function hasWork({ queue, orphans, ranges }: ReplicaSpace, now: number): boolean {
  return queue.nextAt <= now || orphans.length > 0 || ranges.hasWork(now);
}

/** Divides rows into writes of a size that does not hold up those of clients. */
function inWrites(rows: readonly RecentTombstone[]): RecentTombstone[][] {
  const writes: RecentTombstone[][] = [];
  let bytes = Infinity;
  for (const row of rows) {
    if (bytes >= WALK_WRITE_BYTES) {
      writes.push([]);
      bytes = 0;
    }
    writes.at(-1)!.push(row);
    bytes += row.key.length + KEY_OVERHEAD_BYTES;
  }
  return writes;
}
