// The rules for rows at work: for a compaction that was asked for, the primary reads all rows of a partition once and
// proposes what the rules make of them as `amend` writes, which every replica applies like any other. Invariants: a pass
// concerns rows as they were when it began; how far it is stands among the replica's own rows, in the same mutation as
// its changes, so that the next primary goes on there. docs/operate/tables.md, "Compaction rules".

import { EMPTY } from "../../../../src/base/bytes.ts";
import { isTimeInDoubt, type Now } from "../../../../src/base/clock.ts";
import {
  type Ballot,
  formatPartition,
  type PartitionId,
  type TableId,
  tableOf,
} from "../../../../src/base/ids.ts";
import { background, reportFailure } from "../../../../src/observe/background.ts";
import type { Amendment } from "../../../../storage/rows/write_op.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { type RulePass, rulePass } from "../../../../src/schema/rule_pass.ts";
import { timestampUsOf } from "../../../../src/schema/value_format.ts";
import { type Engine, isClosedOrFull } from "../../../../storage/engine/engine.ts";
import { readRulePass } from "../../../../storage/rows/apply.ts";
import { verdictOn } from "../../../../storage/rows/rule_verdict.ts";
import { KEY_OVERHEAD_BYTES, RowBudget, WALK_WRITE_BYTES, type WalkOptions } from "./row_walk.ts";
import { isWriteFailure, type Replica } from "../../replica.ts";

/** A pass that this server leads. */
interface Walk {
  readonly driver: Replica;
  readonly engine: Engine;
  readonly ballot: Ballot;
  /** As every member has it. */
  pass: RulePass;
  /** Where the next step begins, and rows looked at: ahead of `pass` while nothing was to be changed. */
  after: Uint8Array;
  examined: number;
  /** When `pass` was written, monotonic ms. */
  writtenAt: number;
  /** A write is in flight. */
  isWriting: boolean;
}

/** Time between two looks for passes that another primary has begun. */
const LOOK_MS = 1000;
/** After so long a pass says how far it is, also if it has changed nothing. */
const NOTE_MS = 10_000;
/** Meta that says nothing for so long is not waited for, nor is a primary that begins nothing. */
const PATIENCE_MS = 10_000;
/** The first answer of meta may have been on its way when the rules were set; the second one was asked for later. */
const TOLD_MIN = 2;

/** What a shard hears of meta about tables. */
export interface TableNews {
  /** How often a table was described. */
  timesTold(table: TableId): number;
  /** Asks for a new description. */
  ask(): void;
}

/** The rules as a compaction of one replica sees them. */
export class RuleRequest {
  readonly partition: PartitionId;
  /** Start of the last pass before. */
  readonly before: number;
  /** How often meta had described the table. */
  readonly told: number;
  /** When it was asked for, Unix ms. */
  readonly askedAt: number;
  /** Until when the next step is waited for, monotonic ms. */
  until: number;
  /** Whether this server knows the rules as they were when the compaction was asked for. */
  isInformed = false;
  isAsked = false;
  /** Of the pass that runs, or ran, for it. */
  pass: RulePass | undefined;
  /** Whether the compaction may go on. */
  isSettled = false;
  /** Whether the table has rules. */
  hasRules = false;

  constructor(partition: PartitionId, before: number, told: number, now: Now) {
    this.partition = partition;
    this.before = before;
    this.told = told;
    this.askedAt = now.wall;
    this.until = now.mono + PATIENCE_MS;
  }

  /** For people; `undefined` = there are no rules. */
  get standing(): string | undefined {
    if (!this.hasRules) return undefined;
    if (this.pass === undefined) return this.isSettled ? "rules have not run" : "waiting for rules";
    const { examined, removed, changed } = this.pass;
    return `rules: ${examined} read, ${removed} deleted, ${changed} given a new TTL`;
  }
}

/** What the rules have done on the primaries of a shard since its start. */
interface RuleCounters {
  examined: number;
  removed: number;
  changed: number;
}

/** See the file comment. */
export class RulePasses {
  readonly counters: RuleCounters = { examined: 0, removed: 0, changed: 0 };
  readonly #options: WalkOptions;
  readonly #news: TableNews;
  readonly #budget: RowBudget;
  /** Those that are not settled. */
  readonly #requests = new Set<RuleRequest>();
  readonly #walks = new Map<PartitionId, Walk>();
  #lookAt = 0;
  #step: Promise<void> | undefined;
  #closed = false;

  constructor(options: WalkOptions, news: TableNews) {
    this.#options = options;
    this.#news = news;
    this.#budget = new RowBudget(options);
  }

  /** A replica is to be compacted: its primary begins a pass, unless one is under way. @returns `undefined` if none ever runs */
  request(partition: PartitionId): RuleRequest | undefined {
    const { rowsPerSecond, drivers, clock } = this.#options;
    if (rowsPerSecond === 0) return undefined;
    const driver = drivers.get(partition);
    const before = driver === undefined ? 0 : passOf(driver)?.beganUs ?? 0;
    const told = this.#news.timesTold(tableOf(partition));
    const request = new RuleRequest(partition, before, told, clock.now());
    this.#requests.add(request);
    return request;
  }

  /** Does what the rate allows, in the background. Call it every 20 to 100 ms. */
  tick(): void {
    const { rowsPerSecond, clock, mayWrite } = this.#options;
    if (rowsPerSecond === 0 || this.#closed) return;
    const now = clock.now();
    this.#budget.earn(now.mono);
    let isUninformed = false;
    for (const request of this.#requests) {
      this.#advance(request, now);
      isUninformed ||= !request.isInformed;
      if (request.isSettled) this.#requests.delete(request);
    }
    if (isUninformed) this.#news.ask();
    if (!mayWrite()) return;
    if (now.mono >= this.#lookAt) this.#look(now);
    this.#goOn();
  }

  /** Takes the next step if the budget allows it: after a tick, a step, or the answer to a write. */
  #goOn(): void {
    const { clock, mayWrite } = this.#options;
    const { rows } = this.#budget;
    if (this.#step !== undefined || rows === 0 || this.#closed || !mayWrite()) return;
    const now = clock.now();
    // Rules delete rows by their remaining TTL.
    if (isTimeInDoubt(now)) return;
    const walk = this.#next();
    if (walk === undefined) return;
    this.#step = this.#take(walk, rows, now).catch((error) => {
      const partition = formatPartition(walk.driver.partition);
      reportFailure("rule_pass", error, [isClosedOrFull], { partition });
      this.#walks.delete(walk.driver.partition);
    }).finally(() => {
      this.#step = undefined;
      this.#goOn();
    });
  }

  /** Begins nothing more; resolves when nothing runs. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#step;
  }

  #advance(request: RuleRequest, now: Now): void {
    const driver = this.#options.drivers.get(request.partition);
    if (!request.isInformed) {
      const times = this.#news.timesTold(tableOf(request.partition)) - request.told;
      if (times < TOLD_MIN && now.mono < request.until) return;
      request.isInformed = true;
      request.until = now.mono + PATIENCE_MS;
      request.hasRules = hasRules(driver);
    }
    if (!hasRules(driver)) return void (request.isSettled = true);
    const pass = passOf(driver);
    if (pass === null) return void (request.isSettled = true);
    const isOurs = pass?.signature === signatureOf(driver) &&
      (!pass.isOver || pass.beganUs !== request.before);
    if (isOurs) request.pass = pass;
    if (request.pass !== undefined) request.isSettled = !isOurs || pass.isOver;
    else if (now.mono >= request.until) {
      request.isSettled = true;
      // At a time of the table's variables the primary may have been so early that its pass was over before.
      const isRecent = pass !== undefined && pass.beganUs / 1000 > request.askedAt - PATIENCE_MS;
      if (isRecent && !driver.core.readable) request.pass = pass;
    } else if (pass?.isOver !== false && !request.isAsked) this.#begin(driver, request);
  }

  /** Takes up what another primary has left, or this one has begun. */
  #look(now: Now): void {
    this.#lookAt = now.mono + LOOK_MS;
    for (const driver of this.#options.drivers.values()) {
      if (!hasRules(driver) || !driver.core.readable || this.#walks.has(driver.partition)) continue;
      const pass = passOf(driver);
      if (pass?.isOver === false) this.#walk(driver, pass, now);
    }
  }

  #walk(driver: Replica, pass: RulePass, now: Now): void {
    const { after, examined } = pass;
    const { engine, core: { ballot } } = driver;
    if (engine === undefined) return;
    const state = { pass, after, examined, writtenAt: now.mono, isWriting: false };
    this.#walks.set(driver.partition, { driver, engine, ballot, ...state });
  }

  /** The next look finds it in the replica's own row. */
  #begin(driver: Replica, request: RuleRequest): void {
    if (!driver.isPrimary) return;
    const none = { after: EMPTY, isOver: false, examined: 0, removed: 0, changed: 0 };
    request.isAsked = true;
    void amend(driver, { beganUs: 0, signature: signatureOf(driver), ...none }, [], 0).then(
      (pass) => {
        request.isAsked = pass !== undefined;
        this.#lookAt = 0;
      },
    );
  }

  /** The walk in turn that has no write on its way. */
  #next(): Walk | undefined {
    for (const [partition, walk] of this.#walks) {
      const { driver, engine, ballot } = walk;
      const isOurs = driver.core.readable && driver.engine === engine &&
        driver.core.ballot === ballot;
      if (!isOurs) this.#walks.delete(partition);
      else if (!walk.isWriting) {
        this.#walks.delete(partition);
        this.#walks.set(partition, walk);
        return walk;
      }
    }
    return undefined;
  }

  async #take(walk: Walk, rowsMax: number, now: Now): Promise<void> {
    const { driver, engine, pass } = walk;
    const { rowRules, compaction, redis } = driver.guard.envs;
    const isStopped = rowRules.signature !== pass.signature || compaction.disabled;
    const after = walk.after.length === 0 ? undefined : walk.after;
    const rows: Amendment[] = [];
    let bytes = 0;
    const visit = (key: Uint8Array, stored: Uint8Array): boolean => {
      this.counters.examined++;
      walk.examined++;
      walk.after = key;
      const timestampUs = timestampUsOf(stored);
      if (timestampUs >= pass.beganUs || !driver.guard.ownsKey(key)) return true;
      const verdict = verdictOn(rowRules.operations, key, stored, now.wall, redis);
      if (verdict === undefined) return true;
      const expireTs = verdict === "remove" ? undefined : verdict;
      rows.push({ key, timestampUs, expireTs });
      bytes += key.length + KEY_OVERHEAD_BYTES + (expireTs === undefined ? 0 : stored.length);
      return bytes < WALK_WRITE_BYTES;
    };
    const isOver = isStopped ||
      await this.#budget.step(engine, after, rowsMax, visit) === undefined;
    const isQuiet = rows.length === 0 && !isOver && now.mono - walk.writtenAt < NOTE_MS;
    if (isQuiet || driver.closed || this.#closed) return;
    walk.isWriting = true;
    const next = { ...pass, after: walk.after, examined: walk.examined, isOver };
    void amend(driver, next, rows, bytes).then((written) => {
      if (this.#walks.get(driver.partition) !== walk) return;
      // After a write that failed the next look goes on from the replica's own row.
      if (written === undefined || written.isOver) this.#walks.delete(driver.partition);
      if (written === undefined) return;
      this.counters.removed += written.removed - pass.removed;
      this.counters.changed += written.changed - pass.changed;
      walk.pass = written;
      walk.writtenAt = now.mono;
      walk.isWriting = false;
      this.#goOn();
    });
  }
}

/** @returns The pass as it was written; `undefined` if it was not, or the outcome is unknown. */
function amend(
  driver: Replica,
  pass: RulePass,
  rows: readonly Amendment[],
  bytes: number,
): Promise<RulePass | undefined> {
  return background("rule_pass", async () => {
    const { result } = await driver.propose({ kind: "amend", rows, pass }, bytes);
    return result && decode(rulePass, result, "rulePass");
  }, [isWriteFailure]);
}

/** 0 = there are none, or another cluster applies them and sends what follows. */
function signatureOf({ guard }: Replica): number {
  return guard.writesGoTo.length === 0 ? guard.envs.rowRules.signature : 0;
}

function hasRules(driver: Replica | undefined): driver is Replica {
  return driver !== undefined && signatureOf(driver) !== 0;
}

/** How far the rules have come, as the replica has it; `null` = that cannot be read. */
function passOf({ engine }: Replica): RulePass | undefined | null {
  try {
    return engine && readRulePass(engine);
  } catch {
    // The search for damage finds it, and the replica is learned again.
    return null;
  }
}
