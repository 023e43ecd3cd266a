// Gives the space of expired rows back: on the primary, a few rows per tick are read in key order, and those that
// are expired are proposed as one `sweep` write, which every replica applies like any other. Invariants: the
// translator looks at each row again when the write is formed, so a row that was overwritten meanwhile stays; one
// step and one sweep are under way at most; busy partitions are left alone. docs/develop/ttl.md, "Expiry".

import { EMPTY, equalBytes } from "../../../src/base/bytes.ts";
import type { Now } from "../../../src/base/clock.ts";
import { formatPartition, type PartitionId } from "../../../src/base/ids.ts";
import { multiRemoveResult } from "../../../src/schema/messages/client_rpc.ts";
import { decode } from "../../../src/schema/codec/codec.ts";
import {
  decodeKey,
  encodeKey,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../src/schema/key_format.ts";
import type { WriteOp } from "../../../src/replication/writes/write_op.ts";
import {
  expireTsOf,
  isExpired,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../../src/schema/value_format.ts";
import { generationOf, isLeftOver } from "../../../src/structures/heads.ts";
import type { Metrics } from "../../../src/observe/metrics.ts";
import type { Engine } from "../../../storage/engine/engine.ts";
import type { RecentTombstone } from "../../../storage/rows/versions.ts";
import type { RemoteCommands } from "../../server/remote_commands.ts";
import { Pieces } from "../driver/long_work.ts";
import type { ReplicaDriver } from "../driver/replica_driver.ts";
import type { WriteCall } from "../driver/write_calls.ts";
import type { ShardHost, ShardService } from "../service.ts";
import {
  KEY_OVERHEAD_BYTES,
  RowBudget,
  rowsBehind,
  WALK_ANSWER_MS,
  WALK_WRITE_BYTES,
  walkIn,
  type WalkOptions,
} from "./row_walk.ts";

/** A walk over all rows of one partition. */
interface Pass {
  readonly engine: Engine;
  /** Rows after this key come next; `undefined` = from the beginning. */
  after: Uint8Array | undefined;
  /** What was applied when it began: as long as nothing is since, the rows are those it saw. */
  applied: number;
  /** Earliest expiry it saw, seconds since 2016; Infinity = no row ever expires. */
  expiresAt: number;
  /** When the next pass may begin, monotonic ms. */
  restUntil: number;
  /** Until when the answer to the last sweep is waited for, monotonic ms; 0 = none is. */
  waitUntil: number;
  /** Deleted since the last compaction, and from which key on. */
  uncompacted: number;
  compactFrom: Uint8Array;
}

/** Mutations on their way from which on a partition counts as busy. */
const BUSY_MUTATIONS = 8;
/** Pause of a partition after a pass, and again while nothing was written to it and none of its rows has expired. */
const PASS_PAUSE_MS = 60_000;
/** Pause before rows whose deletion failed are looked at again. */
const RETRY_MS = 1000;
/** Partitions looked at in one tick: with 256 idle ones, all of them each time were an eighth of what a server did. */
const LOOKS_MAX = 8;
/** Part of the rate that a member of an ended structure takes: tables that live from deleting leave many. */
const LEFT_OVER_COST = 0.1;
/** Deleted rows worth rewriting their range. */
const COMPACT_ROWS = 5000;

/** Since the start of the shard. */
interface SweepCounters {
  examined: number;
  deleted: number;
  passes: number;
  compactions: number;
}

/** Starts the one of a shard. */
export function startSweeper(host: ShardHost): ShardService {
  return new Sweeper(walkIn(host, host.settings.expiry.sweepRowsPerSecond));
}

/** See the file comment. */
export class Sweeper implements ShardService {
  readonly commands: RemoteCommands = {
    sweeper: {
      brief: "Rows examined and deleted in the search for expired ones",
      run: () => JSON.stringify(this.counters),
    },
  };
  readonly counters: SweepCounters = { examined: 0, deleted: 0, passes: 0, compactions: 0 };
  /**
   * For tables that live in several clusters: until when a version must stay there, microseconds, by key. `undefined` = the
   * table is of this cluster alone.
   */
  heldBack: (driver: ReplicaDriver) => ((key: Uint8Array) => number) | undefined = () => undefined;
  /** Hears of versions that have ended and must stay for others. */
  onHeldBack: (driver: ReplicaDriver, rows: RecentTombstone[]) => void = () => {};
  readonly #options: WalkOptions;
  readonly #passes = new Map<PartitionId, Pass>();
  /** The partitions of this round that are still to be looked at. */
  #round: Iterator<PartitionId>;
  #last: PartitionId = 0;
  readonly #budget: RowBudget;
  #step: Promise<void> | undefined;
  #closed = false;

  constructor(options: WalkOptions) {
    this.#options = options;
    this.#budget = new RowBudget(options.rowsPerSecond, options.clock.now().mono);
    this.#round = options.drivers.keys();
  }

  /** Does what the rate allows, in the background. Call it every 20 to 100 ms. */
  tick(): void {
    const { rowsPerSecond, clock, mayWrite } = this.#options;
    if (rowsPerSecond === 0 || this.#closed) return;
    const now = clock.now();
    this.#budget.earn(now.mono);
    if (this.#step !== undefined || !mayWrite()) return;
    const { rows } = this.#budget;
    if (rows === 0) return;
    const driver = this.#next(now);
    if (driver === undefined) return;
    this.#last = driver.partition;
    this.#step = this.#take(driver, rows, now).catch((error) => {
      // An engine that was closed or replaced meanwhile; a broken one shows with the next write.
      const partition = formatPartition(driver.partition);
      this.#options.logger.debug("Sweep given up", { partition, error: String(error) });
      this.#passes.delete(driver.partition);
    }).finally(() => this.#step = undefined);
  }

  collect({ engine }: Pick<Metrics, "engine">): void {
    engine.sweepExamined.child().value = this.counters.examined;
    engine.sweepDeleted.child().value = this.counters.deleted;
  }

  /** Begins nothing more; resolves when nothing runs. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#step;
  }

  /** The next partition in turn that is led here, has rows left in its pass, and is not busy. */
  #next(now: Now): ReplicaDriver | undefined {
    const { drivers } = this.#options;
    for (let looks = Math.min(LOOKS_MAX, drivers.size); looks > 0; looks--) {
      const driver = drivers.get(this.#nextInRound());
      if (driver !== undefined && this.#isDue(driver, now)) return driver;
    }
    // The others will be looked at; until then it goes on with the one that is known to have work.
    const last = drivers.get(this.#last);
    return last !== undefined && this.#isDue(last, now) ? last : undefined;
  }

  /** 0, which is no partition, if there is none. */
  #nextInRound(): PartitionId {
    const { drivers } = this.#options;
    const next = this.#round.next();
    if (next.done !== true) return next.value;
    for (const partition of this.#passes.keys()) {
      if (!drivers.has(partition)) this.#passes.delete(partition);
    }
    this.#round = drivers.keys();
    return this.#round.next().value ?? 0;
  }

  #isDue(driver: ReplicaDriver, now: Now): boolean {
    const { core, engine, partition } = driver;
    const pass = this.#passes.get(partition);
    if (!core.readable || engine === undefined || (pass !== undefined && pass.engine !== engine)) {
      this.#passes.delete(partition);
      return false;
    }
    if (pass !== undefined && Math.max(pass.restUntil, pass.waitUntil) > now.mono) return false;
    const { maxPrepared, applied } = core.report();
    if (pass !== undefined && isSameAsSeen(pass, applied, now)) {
      pass.restUntil = now.mono + PASS_PAUSE_MS;
      return false;
    }
    return maxPrepared - applied < BUSY_MUTATIONS;
  }

  async #take(driver: ReplicaDriver, rows: number, now: Now): Promise<void> {
    let pass = this.#passes.get(driver.partition);
    if (pass === undefined) {
      pass = newPass(driver.engine!);
      this.#passes.set(driver.partition, pass);
    }
    if (pass.uncompacted >= COMPACT_ROWS) return await this.#compact(pass);
    const { after } = pass;
    if (after === undefined) {
      pass.applied = driver.core.report().applied;
      pass.expiresAt = Infinity;
    }
    const entries = await rowsBehind(pass.engine, after, rows);
    if (entries.length === 0) return this.#endPass(pass, now);
    const nowSeconds = secondsSince2016(now.wall);
    const keys: Uint8Array[] = [];
    const versions: number[] = [];
    const heardUntil = this.heldBack(driver);
    const members = driver.guard.envs.hasCollections && driver.guard.writesGoTo.length === 0
      ? new LeftOvers(pass.engine, nowSeconds)
      : undefined;
    /** Of a table that lives in several clusters: they are deleted, and not forgotten. */
    const leftOver: Uint8Array[] = [];
    const waiting: RecentTombstone[] = [];
    let bytes = 0;
    const pieces = new Pieces(() => this.#options.clock.now().mono);
    for (const [key, stored] of entries) {
      const pause = pieces.pause();
      if (pause !== undefined) await pause;
      const isLeftOver = members?.has(key) === true;
      this.#budget.spend(stored, isLeftOver ? LEFT_OVER_COST : 1);
      this.counters.examined++;
      pass.after = key;
      const expireTs = expireTsOf(stored);
      if (expireTs > 0 && expireTs < pass.expiresAt) pass.expiresAt = expireTs;
      // A write for a row of the other half would be refused.
      const isGone = isLeftOver || isExpired(stored, nowSeconds);
      if (!isGone || !driver.guard.ownsKey(key)) continue;
      bytes += key.length + KEY_OVERHEAD_BYTES;
      if (heardUntil !== undefined && !isExpired(stored, nowSeconds)) leftOver.push(key);
      else if (heardUntil === undefined || timestampUsOf(stored) <= heardUntil(key)) {
        keys.push(key);
        versions.push(timestampUsOf(stored));
      } else waiting.push({ key: key.slice(), versionUs: timestampUsOf(stored) });
      if (bytes >= WALK_WRITE_BYTES) break;
    }
    if (driver.closed || this.#closed) return;
    if (waiting.length > 0) this.onHeldBack(driver, waiting);
    if (leftOver.length > 0) {
      const token = { reply: () => {}, fail: () => {} };
      const op: WriteOp = { kind: "sweep", keys: leftOver, nowSeconds };
      const head = { session: 0, sequence: 0, answeredBelow: 0 };
      this.#options.submit(driver, { token, op, ...head, bytes });
    }
    if (keys.length > 0) {
      pass.waitUntil = now.mono + WALK_ANSWER_MS;
      const op: WriteOp = heardUntil === undefined ? { kind: "sweep", keys, nowSeconds } : {
        kind: "forget",
        rows: keys.map((key, i) => ({ key, versionUs: versions[i]! })),
        nowSeconds,
      };
      this.#propose(driver, pass, { op, bytes }, after);
    }
  }

  #propose(
    driver: ReplicaDriver,
    pass: Pass,
    { op, bytes }: { op: WriteOp; bytes: number },
    from: Uint8Array | undefined,
  ): void {
    const end = pass.after;
    const token: Pick<WriteCall, "reply" | "fail"> = {
      reply: ({ result }) => {
        pass.waitUntil = 0;
        if (result === undefined) return;
        const { count } = decode(multiRemoveResult, result, "multiRemoveResult");
        this.counters.deleted += count;
        pass.uncompacted += count;
      },
      // The rows may still be there, as when the group changes: the pass looks again, unless it has gone on.
      fail: () => {
        if (pass.after !== end) return;
        pass.after = from;
        pass.waitUntil = this.#options.clock.now().mono + RETRY_MS;
      },
    };
    const head = { session: 0, sequence: 0, answeredBelow: 0 };
    this.#options.submit(driver, { token, op, ...head, bytes });
  }

  #endPass(pass: Pass, now: Now): void {
    this.counters.passes++;
    pass.after = undefined;
    pass.uncompacted = 0;
    pass.compactFrom = USER_KEYS_START;
    pass.restUntil = now.mono + PASS_PAUSE_MS;
  }

  /** One stretch at a time: rewriting everything at once would hold up the engine, and the end of the server. */
  async #compact(pass: Pass): Promise<void> {
    const start = pass.compactFrom;
    const end = pass.after ?? USER_KEYS_END;
    pass.uncompacted = 0;
    pass.compactFrom = end;
    this.counters.compactions++;
    await pass.engine.compact(start, end);
  }
}

function newPass(engine: Engine): Pass {
  return {
    engine,
    after: undefined,
    applied: 0,
    expiresAt: Infinity,
    restUntil: 0,
    waitUntil: 0,
    uncompacted: 0,
    compactFrom: USER_KEYS_START,
  };
}

/** Members of structures that have ended (docs/internals/redis-format.md). Rows come in key order, so a head is read once. */
class LeftOvers {
  readonly #engine: Engine;
  readonly #nowSeconds: number;
  #hashKey: Uint8Array | undefined;
  #head: Uint8Array | undefined;

  constructor(engine: Engine, nowSeconds: number) {
    this.#engine = engine;
    this.#nowSeconds = nowSeconds;
  }

  has(key: Uint8Array): boolean {
    const { hashKey, sortKey } = decodeKey(key)!;
    if (hashKey.length === 0 || generationOf(sortKey) === undefined) return false;
    if (this.#hashKey === undefined || !equalBytes(this.#hashKey, hashKey)) {
      const stored = this.#engine.get(encodeKey(hashKey, EMPTY));
      const lives = stored !== undefined && !isExpired(stored, this.#nowSeconds);
      this.#head = lives ? userDataOf(stored) : undefined;
      this.#hashKey = hashKey;
    }
    return isLeftOver(sortKey, this.#head);
  }
}

/** Whether another pass would find what the last one found, and nothing to delete. */
function isSameAsSeen(pass: Pass, applied: number, { wall }: Now): boolean {
  const isOver = pass.after === undefined && pass.restUntil > 0;
  return isOver && applied === pass.applied && pass.expiresAt > secondsSince2016(wall);
}
