// Manual compaction: removes the expired rows of a replica and rewrites all of its table files. Invariants: one engine of the
// shard at a time, so that reads of the others keep their disk; a replica that is closed or replaced meanwhile is skipped; a
// table's compaction rules have run before its files are rewritten, so that every member frees the space of what they delete.

import { Err, messageOf, StoreError } from "../../../../src/base/errors.ts";
import {
  formatPartition,
  type PartitionId,
  type TableId,
  tableOf,
} from "../../../../src/base/ids.ts";
import type { Logger } from "../../../../src/observe/logger.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../../../../src/schema/key_format.ts";
import type { CompactionRule } from "../../../../src/schema/table_envs.ts";
import type { Engine } from "../../../../storage/engine/engine.ts";
import { chosenReplicas, WHICH } from "../../chosen_replicas.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { untilSwept } from "../space/manual_sweep.ts";
import { walkIn } from "./row_walk.ts";
import { RulePasses, type RuleRequest } from "./rule_passes.ts";
import { Sweeper } from "./sweeper.ts";
import { deletionClock } from "../../../../src/base/clock.ts";

/** What is compacted: open replicas by partition. */
export interface Compactable {
  readonly engine: Engine | undefined;
  /** Updates the size that the replica reports. */
  measure?(): void;
}

/** Removes expired rows before a replica is compacted. */
interface Expiry {
  /** The replica was queued. */
  start(partition: PartitionId): void;
  /** It is the replica's turn; resolves when its files may be rewritten. */
  finish(partition: PartitionId, signal: AbortSignal): Promise<void>;
}

/** How far one replica is. */
interface Job {
  readonly partition: PartitionId;
  state: "queued" | "running" | "finished" | "failed" | "skipped";
  bytesBefore: number;
  bytesAfter: number;
  ms: number;
  /** What it waits for; absent if the table has no rules. */
  readonly rules: RuleRequest | undefined;
  /** What they had done when it went on. */
  standing: string | undefined;
  /** The progress while it runs, or the reason why it failed. */
  detail?: string;
}

/** Starts the compactions of a shard: operators ask for them, and variables of tables do. */
export function startCompactions(host: ShardHost): ShardService {
  const { clock, logger, drivers, tables, settings: { rowRules } } = host;
  const rules = new RulePasses(walkIn(host, rowRules.ruleRowsPerSecond, host.paces?.rules), {
    timesTold: (table) => tables.timesTold(table),
    ask: () => host.requestConfigSync(),
  });
  const compactor = new Compactor(drivers, logger, rules, expiryOf(host));
  const timer = new CompactionTimer(wallTime(clock.now().wall));
  const startDue = () => {
    const { wall } = clock.now();
    if (!timer.isLookDue(wall)) return;
    const due = new Set(timer.due(tables.compactionRules(), wallTime(wall)));
    if (due.size === 0) return;
    const queued = compactor.start(
      [...drivers.keys()].filter((partition) => due.has(tableOf(partition))),
    );
    logger.info("Compaction triggered by a table setting", { tables: [...due].join(), queued });
  };
  return {
    commands: {
      compact: {
        args: WHICH,
        brief: "Compact replicas to reclaim space",
        run: (words) => `${compactor.start(compactable(host, words))} replicas queued`,
      },
      compaction: {
        brief: "Print the progress of manual compactions",
        run: () => compactor.report(),
      },
    },
    tick() {
      rules.tick();
      compactor.cancel(
        "cancelled by manual_compact.disabled",
        (partition) => tables.forbidsCompaction(tableOf(partition)),
      );
      compactor.tick();
      startDue();
    },
    collect({ engine }) {
      engine.ruleExamined.child().value = rules.counters.examined;
      engine.ruleDeleted.child().value = rules.counters.removed;
      engine.ruleChanged.child().value = rules.counters.changed;
    },
    close() {
      compactor.cancel("the server is stopping", () => true);
      return rules.close();
    },
  };
}

function expiryOf(host: ShardHost): Expiry {
  const sweeper = host.find(Sweeper);
  return {
    start: (partition) => sweeper.hurry(partition),
    async finish(partition, signal) {
      const space = sweeper.spaceOf(partition);
      if (space !== undefined && sweeper.isEnabled) {
        await untilSwept(space, {
          clock: deletionClock(host.clock),
          pause: (ms) => host.pause(ms),
        }, signal);
      }
      space?.deleted.forget();
    },
  };
}

/** Chosen partitions. @throws {StoreError} If a table that was named must not be compacted */
function compactable({ drivers, tables }: ShardHost, words: readonly string[]): PartitionId[] {
  const all = chosenReplicas(drivers, words).map(({ partition }) => partition);
  const forbidden = all.find((partition) => tables.forbidsCompaction(tableOf(partition)));
  if (forbidden !== undefined && words.length > 0) {
    const name = tables.of(forbidden)?.name;
    throw new StoreError(
      Err.OPERATION_DISABLED,
      `Table "${name}" has manual_compact.disabled=true`,
    );
  }
  return all.filter((partition) => !tables.forbidsCompaction(tableOf(partition)));
}

/** See the file comment. */
export class Compactor {
  readonly #replicas: ReadonlyMap<PartitionId, Compactable>;
  readonly #logger: Logger;
  readonly #rules: Pick<RulePasses, "request"> | undefined;
  readonly #expiry: Expiry | undefined;
  readonly #jobs = new Map<PartitionId, Job>();
  #isRunning = false;
  #cancellation = new AbortController();

  constructor(
    replicas: ReadonlyMap<PartitionId, Compactable>,
    logger: Logger,
    rules?: Pick<RulePasses, "request">,
    expiry?: Expiry,
  ) {
    this.#replicas = replicas;
    this.#logger = logger;
    this.#rules = rules;
    this.#expiry = expiry;
  }

  /** Queues replicas, but for those that wait or run already. @returns How many */
  start(partitions: Iterable<PartitionId>): number {
    let queued = 0;
    for (const partition of partitions) {
      const state = this.#jobs.get(partition)?.state;
      if (state === "queued" || state === "running") continue;
      // At the end of the order again.
      this.#jobs.delete(partition);
      this.#jobs.set(partition, {
        partition,
        state: "queued",
        bytesBefore: 0,
        bytesAfter: 0,
        ms: 0,
        rules: this.#rules?.request(partition),
        standing: undefined,
      });
      this.#expiry?.start(partition);
      queued++;
    }
    this.tick();
    return queued;
  }

  /** Drops the queued compactions of some replicas, and stops the running one. */
  cancel(reason: string, matches: (partition: PartitionId) => boolean): void {
    for (const job of this.#jobs.values()) {
      if ((job.state !== "queued" && job.state !== "running") || !matches(job.partition)) continue;
      if (job.state === "running") this.#cancellation.abort(new Error(reason));
      else [job.state, job.detail] = ["failed", reason];
    }
  }

  /** Goes on with what has waited for rules. Call it every 20 to 100 ms. */
  tick(): void {
    if (!this.#isRunning && this.#next() !== undefined) void this.#run();
  }

  /** One line per replica that was ever asked for since the start of the process. */
  report(): string {
    return [...this.#jobs.values()].map((job) => {
      const { partition, state, bytesBefore, bytesAfter, ms } = job;
      const sizes = `${bytesBefore} -> ${bytesAfter} bytes in ${ms} ms`;
      const rules = job.standing ?? job.rules?.standing;
      const details = [state === "finished" ? sizes : job.detail, rules];
      const text = details.filter((detail) => detail !== undefined).join("; ");
      return `${formatPartition(partition)} ${state} ${text}`.trimEnd();
    }).join("\n");
  }

  #next(): Job | undefined {
    for (const job of this.#jobs.values()) {
      if (job.state === "queued" && job.rules?.isSettled !== false) return job;
    }
    return undefined;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (;;) {
      const job = this.#next();
      if (job === undefined) break;
      await this.#compact(job);
    }
    this.#isRunning = false;
  }

  async #compact(job: Job): Promise<void> {
    job.standing = job.rules?.standing;
    const engine = this.#replicas.get(job.partition)?.engine;
    if (engine === undefined) {
      job.state = "skipped";
      return;
    }
    job.state = "running";
    const { signal } = this.#cancellation = new AbortController();
    const progress = (doneBytes: number, totalBytes: number): void => {
      job.detail = `${doneBytes} of ${totalBytes} bytes`;
    };
    const began = performance.now();
    try {
      // What is still in memory has no size on disk yet.
      await engine.flush();
      job.bytesBefore = await engine.approximateSize(USER_KEYS_START, USER_KEYS_END);
      await this.#expiry?.finish(job.partition, signal);
      await engine.compact(USER_KEYS_START, USER_KEYS_END, { signal, progress });
      job.bytesAfter = await engine.approximateSize(USER_KEYS_START, USER_KEYS_END);
      job.ms = Math.round(performance.now() - began);
      job.state = "finished";
      this.#replicas.get(job.partition)?.measure?.();
    } catch (error) {
      // Closed under our feet, or a failing disk, which the next write will tell its caller.
      job.state = "failed";
      job.detail = messageOf(error);
      if (signal.aborted) return;
      const partition = formatPartition(job.partition);
      this.#logger.warn("Compaction failed", { partition, error: String(error) });
    }
  }
}

/** Wall clock ms, and minutes after midnight in the server's time zone. */
interface WallTime {
  readonly ms: number;
  readonly minuteOfDay: number;
}

const LOOK_MS = 5000;

/** Reads a wall clock as people do. */
export function wallTime(ms: number): WallTime {
  const date = new Date(ms);
  return { ms, minuteOfDay: 60 * date.getHours() + date.getMinutes() };
}

/**
 * Compaction triggered by a table settings: once at a given time, or daily. Pure: it is asked from time to time and says which
 * tables are due. A time that lay before the start of the process has passed: it is not known whether it was obeyed, and a
 * restart must not rewrite everything again. docs/reference/table-settings.md, "Table variables".
 */
export class CompactionTimer {
  #looked: WallTime;
  readonly #begun: number;
  /** What was obeyed last, Unix seconds by table. */
  readonly #obeyed = new Map<TableId, number>();

  constructor(now: WallTime) {
    this.#looked = now;
    this.#begun = now.ms;
  }

  /** Whether it is worth asking again: times are told by the minute. A clock that was set back counts. */
  isLookDue(ms: number): boolean {
    return Math.abs(ms - this.#looked.ms) >= LOOK_MS;
  }

  /** Tables whose time has come since the last question. */
  due(tables: Iterable<readonly [TableId, CompactionRule]>, now: WallTime): TableId[] {
    const before = this.#looked;
    this.#looked = now;
    const due: TableId[] = [];
    for (const [table, { disabled, onceAt, minutes }] of tables) {
      const isOnce = onceAt * 1000 > this.#begun && onceAt * 1000 <= now.ms &&
        this.#obeyed.get(table) !== onceAt;
      // A disabled one is not made up for later.
      if (isOnce) this.#obeyed.set(table, onceAt);
      const isDaily = minutes.some((minute) => hasCome(minute, before, now));
      if (!disabled && (isOnce || isDaily)) due.push(table);
    }
    return due;
  }
}

/** Whether a minute of the day began after `before`, up to `now`, which is less than a day later. */
function hasCome(minute: number, before: WallTime, now: WallTime): boolean {
  if (now.minuteOfDay === before.minuteOfDay) return false;
  const since = (minute - before.minuteOfDay + 1440) % 1440;
  return since > 0 && since <= (now.minuteOfDay - before.minuteOfDay + 1440) % 1440;
}
