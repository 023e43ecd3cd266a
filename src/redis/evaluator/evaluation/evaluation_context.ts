// Runs the Redis commands of one request: it enforces their limits, undoes those that fail, and assigns generations.
//
// Evaluation is synchronous, so it cannot wait for a row. A read of a row that is not loaded is a miss: the source records it, and the
// command continues as if the row were absent, to discover what else it needs. An evaluation with any miss is undone entirely, and its
// caller repeats it when the source has loaded the rows.

import { slab } from "../../../base/byte_slab.ts";
import { EMPTY, equalBytes, latin, startsWithBytes } from "../../../base/bytes.ts";
import { Prng } from "../../../base/prng.ts";
import {
  decodeKey,
  encodeKey,
  HASH_KEY_BYTES_MAX,
  placingPart,
} from "../../../schema/key_format.ts";
import {
  EPOCH_2016_SECONDS,
  expireTsOf,
  hasPassed,
  isExpired,
  userDataOf,
} from "../../../schema/value_format.ts";
import type { CommandCall } from "../values/arguments.ts";
import {
  ATOMIC,
  type CommandContext,
  type Evaluate,
  type KeyView,
  type Mode,
  type StructureRules,
  type WrittenKey,
} from "../view/context.ts";
import { NIL, Refusal, refusal, type Reply, replyBytesOf } from "../values/reply.ts";
import { BASE_LIMITS, type Limits, STEPS_PER_ROW, TooLarge } from "../values/limits.ts";
import type { StoredRow } from "../formats/rows.ts";
import { generationOf, isRequestRow } from "../formats/heads.ts";
import type { EvaluationMemory } from "../view/evaluation_memory.ts";
import type { RowPage } from "../../../schema/row_page.ts";
import type { RowRange } from "../../../schema/row_span.ts";
import { ListingsNeeded, wantedListing } from "../commands/scripts/listings.ts";
import { HashKeyView, type RawRows } from "../view/key_view.ts";
import type { RowSource } from "../view/row_source.ts";
import { KeyBusy } from "../formats/marks.ts";
import { assert } from "../../../base/assert.ts";

/** What each earlier change of the request adds to the cost of a key listing, or of a range that contains it. */
const STEPS_PER_CHANGE = 3;
/** The cost of a write between two reads of its range. Repeated LREM commands move the same elements, and every version is logged. */
const STEPS_PER_UPDATE = 30;
/** Rewrites of shorter values are not tracked. Those of the counts in a rank index must be. */
const REWRITE_BYTES_MIN = 128;
/** Sorting and merging this many changes takes about as long as {@link LONG_STEPS}. */
const LONG_CHANGES = 10_000;
/** So does writing this many rows, which costs almost no steps. */
const LONG_WRITES = 5000;
/** After this many steps the event loop runs before the next request. */
const LONG_STEPS = 200_000;
/** A request, or a command of a pipeline, needs the permission of {@link Pacing} to exceed this many steps. */
const UNPACED_STEPS_MAX = 50_000;
/** The clock is read after this many steps, and after this many changes. */
const CHECK_STEPS = 10_000;
const CHECK_CHANGES = 1024;
/** The time that is set aside for logging each change, which follows the evaluation without a pause. */
const MS_PER_CHANGE = 0.0005;
/** What a row takes in a mutation besides its key and value. */
const CHANGE_OVERHEAD_BYTES = 24;
/** Lookups of missing rows in one evaluation. A script may poll a row in a loop. */
const MISSES_MAX = 4096;
/** On a replica, commands go on past missing ranges until there are this many misses. The ranges are loaded in one turn. */
export const RANGE_MISSES_MAX = 256;
/** In this many loads, a command asks only for ranges that it certainly needs. A list search takes up to five. */
const EXACT_ROUNDS = 4;
/** The limit of lookups in a cross-partition transaction, where each further evaluation costs a round of requests. */
const TRANSACTION_MISSES_MAX = 100_000;

/** A pipeline stops once its replies and changes have so many bytes. */
const PIPELINE_BYTES = { replies: 64 * 1024, changes: 1024 * 1024 };
/** Only the first commands of a pipeline wait for missing rows, because each wait evaluates all of them again. */
const PIPELINE_WAITING_MAX = 16;

/** The prefix of a member's sort key, including its generation. */
const GENERATION_BYTES = 9;
/** A generation is a timestamp in this fraction of a microsecond. */
const GENERATIONS_PER_US = 4096n;
const EPOCH_US = BigInt(EPOCH_2016_SECONDS) * 1_000_000n;

/** The random seed of a request. It outlives an evaluation, so that the next one needs the same rows. */
export interface Draw {
  seed?: string;
}

/** What a server knows about a request across its evaluations. */
export interface Pacing {
  /** The number of times that ranges have been loaded for it. */
  readonly rounds: number;
  /** The number of rows that can be loaded before its client gives up. @default any */
  readonly loadableRows?: number;
  /** Whether a long evaluation may continue now. */
  mayRunLong(): boolean;
}

/** Where a request is evaluated, which determines the keys that it may use. */
export type Scope =
  /** A replica evaluates it. It may use its declared keys, and the keys that are colocated with the first one. */
  | {
    readonly kind: "partition";
    /** The raw keys of the declared heads. */
    readonly keys: readonly Uint8Array[];
    /** If a command needs another key, the client retries the request as a transaction. Otherwise that command gets an error. */
    readonly mayLeave: boolean;
  }
  /** A client evaluates it over fetched rows. It may use any key, and fails as a whole if one command exceeds a limit. */
  | { readonly kind: "transaction" };

export interface ContextOptions {
  readonly memory: EvaluationMemory;
  readonly rules: StructureRules;
  readonly isWhole: boolean;
  readonly mayPublish: boolean;
  readonly timestampUs: number;
  /** The time for TTLs and stream IDs, in Unix ms. @default that of `timestampUs` */
  readonly nowMs?: number;
  readonly scope: Scope;
  /** The newest generation that has been assigned. */
  readonly generation: { newest: bigint };
  readonly draw: Draw;
  /** Asked once when the evaluation turns out to be long. A refusal ends it as missing rows do. @default it continues */
  readonly pacing?: Pacing | undefined;
  /** Takes the raw key of a request for reorganization. The result true ends the evaluation with {@link KeyBusy}. */
  readonly onRequest?: ((key: Uint8Array) => boolean) | undefined;
}

/** The commands of a request exceed a limit together, so none is executed. */
export class TooMuchWork extends Error {
  override readonly name = "TooMuchWork";
}

/**
 * None of the commands is executed, because they need a cross-partition transaction: a script or SORT uses a key that may be in
 * another partition, or they read, write or return too much for one request. See `mayLeave`.
 */
export class OtherPartition extends Error {
  override readonly name = "OtherPartition";
}

/** A read has to wait for the lock that a transaction holds on a key. */
export class KeyLocked extends Error {
  override readonly name = "KeyLocked";

  /** @param key The raw key of its head. */
  constructor(readonly key: Uint8Array) {
    super();
  }
}

/** Aborts an evaluation that cannot continue without its missing rows. */
const ROWS_MISSING = new Error("Rows have to be loaded first");

/** The context of one evaluation of a request. Every read creates one, so it allocates its maps only when they are needed. */
export class EvaluationContext implements CommandContext, RawRows {
  readonly mode: Mode = ATOMIC;
  readonly memory: EvaluationMemory;
  readonly limits: Limits;
  readonly nowMs: number;
  readonly rules: StructureRules;
  readonly isWhole: boolean;
  readonly isFetched: boolean;
  readonly mayPublish: boolean;
  /** The work that has been charged so far. */
  steps = 0;
  /** The size of the rows that were put and removed. */
  changedBytes = 0;
  readonly #source: RowSource;
  readonly #options: ContextOptions;
  readonly #scope: Scope;
  /** The raw key of the first declared head; in a pipeline, that of the current command. */
  #firstKey: Uint8Array | undefined;
  #firstView: KeyView | undefined;
  #views: Map<string, KeyView> | undefined;
  #declared: ReadonlySet<string> | undefined;
  /** Generations assigned by this evaluation, which have no committed rows, with the raw prefix of their members if any. */
  #created: Map<bigint, Uint8Array | undefined> | undefined;
  /** The prefix in {@link #created} that was used last. Comparing it is cheaper than a lookup by `bigint`. */
  #lastPrefix: Uint8Array | undefined;
  #prng: Prng | undefined;
  /** Lookups of rows that are not loaded. The commands continue without them, to find out what else they need. */
  #misses = 0;
  #expectedRanges = 0;
  /** The size of the reply that was bounded last. */
  #replyBytes = 0;
  /** {@link changedBytes} before the current command. */
  #changedBefore = 0;
  /** Puts and removes, including those that were undone. */
  changes = 0;
  /** The savepoint of the innermost command or attempt that is running. */
  #savepoint = 0;
  /** The raw keys of the long values that were written. */
  #longValues: Uint8Array[] | undefined;
  /** Uncommitted changes that were merged into ranges, including those of other requests. */
  #mergedChanges = 0;
  /** The steps beyond which the evaluation asks {@link Pacing}; `Infinity` once it has permission. */
  #pacedFrom = UNPACED_STEPS_MAX;
  readonly #startedMs: number;
  readonly #nowSeconds: number;
  /** Whether it has exceeded a base limit, so that the time limit applies. */
  #isTimed = false;
  /** The steps beyond which the limits are checked again. */
  #checkedUntil = CHECK_STEPS;

  constructor(source: RowSource, options: ContextOptions) {
    this.#source = source;
    this.#options = options;
    const scope = this.#scope = options.scope;
    if (scope.kind === "partition") this.#firstKey = scope.keys[0];
    this.memory = options.memory;
    this.limits = limitsIn(options);
    this.#startedMs = this.memory.now();
    this.rules = options.rules;
    this.isWhole = options.isWhole || scope.kind === "transaction" || scope.mayLeave;
    this.isFetched = scope.kind === "transaction";
    this.mayPublish = options.mayPublish;
    this.nowMs = options.nowMs ?? Math.floor(options.timestampUs / 1000);
    this.#nowSeconds = Math.floor(this.nowMs / 1000) - EPOCH_2016_SECONDS;
  }

  /**
   * Evaluates commands in order. On a replica, a single command that exceeds a limit gets an error reply.
   *
   * @returns `undefined` if rows have to be loaded first.
   * @throws {TooMuchWork | OtherPartition | ListingsNeeded}
   */
  run(calls: readonly CommandCall[], evaluate: Evaluate): Reply[] | undefined {
    const isTransaction = this.#scope.kind === "transaction";
    const start = this.#source.mark();
    try {
      const replies = Array<Reply>(calls.length);
      for (let i = 0, total = 0; i < calls.length; i++) {
        const mark = this.#savepoint = this.#source.mark();
        this.#changedBefore = this.changedBytes;
        const evaluated = this.#evaluateOne(evaluate, calls[i]!);
        const reply = isTransaction ? evaluated : this.#boundedReply(evaluated, total);
        const most = isTransaction ? this.limits.replyBytes : this.#replyBytesMax;
        if ((total += isTransaction ? replyBytesOf(reply) : this.#replyBytes) > most) {
          throw new TooMuchWork(`the replies are longer than ${most} bytes in total`);
        }
        replies[i] = this.#undoIfFailed(reply, mark, this.#changedBefore);
        this.#source.release?.(mark, start);
      }
      if (this.#misses > 0) throw ROWS_MISSING;
      // The other commands must not commit without a script that the gateway is going to run again.
      if (calls.length > 1 && replies.some(wantedListing)) {
        if (isTransaction) throw new ListingsNeeded(replies.map(wantedListing));
        if (this.#mayLeave) throw new OtherPartition();
      }
      this.#cacheNewCollections();
      return replies;
    } catch (error) {
      this.#source.undo(start);
      // A command that ran without its rows may have failed for that reason alone.
      if (this.#misses > 0) return undefined;
      if (!(error instanceof TooMuchWork) || calls.length > 1 || isTransaction) throw error;
      return [{ kind: "error", text: `ERR ${error.message}` }];
    }
  }

  /** A command that lacks rows may fail in any way, but the next ones go on, so that their ranges are loaded together. */
  #evaluateOne(evaluate: Evaluate, call: CommandCall): Reply {
    const misses = this.#misses;
    try {
      return evaluate(this, call);
    } catch (error) {
      if (this.#misses === misses || this.#misses >= RANGE_MISSES_MAX) throw error;
      return NIL;
    }
  }

  /**
   * Evaluates the first of some independent commands, at most `count`. It stops before one that would have to wait for a lock or
   * for a reply from the gateway, or that lacks the budget which it would have alone.
   *
   * @returns `undefined` if rows have to be loaded first.
   */
  runPipeline(
    calls: readonly CommandCall[],
    count: number,
    evaluate: Evaluate,
  ): Reply[] | undefined {
    const scope = this.#scope;
    assert(scope.kind === "partition", "A pipeline is evaluated by a replica");
    const start = this.#source.mark();
    const replies: Reply[] = [];
    const { replies: bytesMax, changes } = PIPELINE_BYTES;
    for (let i = 0, bytes = 0; i < count; i++) {
      if (bytes >= bytesMax || this.changedBytes >= changes || this.isLong) break;
      const mayWait = i < PIPELINE_WAITING_MAX;
      if (!mayWait && this.#misses > 0) break;
      this.#firstKey = scope.keys[i];
      this.#firstView = this.#views = undefined;
      this.#pacedFrom = Math.max(this.#pacedFrom, this.steps + UNPACED_STEPS_MAX);
      const reply = this.#runNext(calls[i]!, evaluate, i);
      if (reply !== undefined) {
        replies[i] = reply;
        bytes += this.#replyBytes;
        continue;
      }
      // While rows are missing, the other commands find out what they need.
      if (this.#misses === 0 || this.#misses >= MISSES_MAX || !mayWait) {
        if (!mayWait) this.#misses = 0;
        break;
      }
    }
    if (this.#misses > 0) return void this.#source.undo(start);
    this.#cacheNewCollections();
    return replies;
  }

  /** Tells the range cache that the new collections have no committed rows, so that reading them needs no load. */
  #cacheNewCollections(): void {
    this.#created?.forEach((prefix) => prefix && this.#source.view.base.kept?.begin?.(prefix));
  }

  /** Evaluates one command of a pipeline. @returns `undefined` if it was not executed. */
  #runNext(call: CommandCall, evaluate: Evaluate, index: number): Reply | undefined {
    const mark = this.#savepoint = this.#source.mark();
    const changedBytes = this.#changedBefore = this.changedBytes;
    let reply: Reply | undefined;
    try {
      reply = this.#boundedReply(evaluate(this, call), 0);
    } catch (error) {
      if (error instanceof TooMuchWork) {
        reply = index === 0 ? refusal(`ERR ${error.message}`) : undefined;
      } else if (
        this.#misses === 0 &&
        !(error instanceof KeyLocked || error instanceof KeyBusy || error instanceof OtherPartition)
      ) throw error;
    }
    if (reply !== undefined && this.#misses === 0 && wantedListing(reply) === undefined) {
      return this.#undoIfFailed(reply, mark, changedBytes);
    }
    // Its writes stay until the whole pipeline is undone. Otherwise each of several scripts would pop the same job, and one
    // evaluation would discover the rows of only one job.
    if (this.#misses > 0 && index < PIPELINE_WAITING_MAX) return undefined;
    this.#source.undo(mark);
    this.changedBytes = changedBytes;
    return undefined;
  }

  /** A replica's replies are logged with its changes, so large changes leave less room for them. */
  get #replyBytesMax(): number {
    if (this.changedBytes <= BASE_LIMITS.changedBytes) return BASE_LIMITS.replyBytes;
    return Math.max(0, this.limits.changedBytes - this.#loggedBytes);
  }

  get #loggedBytes(): number {
    return this.changedBytes + this.changes * CHANGE_OVERHEAD_BYTES;
  }

  /** @param earlier The size of the replies to the earlier commands. */
  #boundedReply(reply: Reply, earlier: number): Reply {
    const bytes = replyBytesOf(reply);
    const total = earlier + bytes;
    // The replies of a transaction stay in the gateway.
    const fitsTransaction = total <= this.limits.replyBytes && this.#mayLeave;
    if (total > this.#replyBytesMax && fitsTransaction) throw new OtherPartition();
    const isTooLong = bytes > BASE_LIMITS.replyBytes;
    this.#replyBytes = isTooLong ? replyBytesOf(TOO_LONG) : bytes;
    return isTooLong ? TOO_LONG : reply;
  }

  attempt(work: () => Reply): Reply {
    const outer = this.#savepoint;
    const mark = this.#savepoint = this.#source.mark();
    const { changedBytes } = this;
    try {
      return this.#undoIfFailed(work(), mark, changedBytes);
    } finally {
      this.#source.release?.(mark, this.#savepoint = outer);
    }
  }

  #undoIfFailed(reply: Reply, mark: number, changedBytes: number): Reply {
    // An error that a script has returned keeps its writes, unless it makes the gateway run the script again.
    if (reply.kind === "error" && (reply.isDone !== true || wantedListing(reply) !== undefined)) {
      this.#source.undo(mark);
      this.changedBytes = changedBytes;
    }
    return reply;
  }

  pay(steps: number): void {
    if ((this.steps += steps) > this.#checkedUntil) {
      this.#checkedUntil = this.steps + CHECK_STEPS;
      this.#checkTime(this.steps > BASE_LIMITS.steps);
    }
    this.pace(this.steps);
  }

  hasTime(): boolean {
    const ms = this.memory.now() - this.#startedMs + this.changes * MS_PER_CHANGE;
    return ms < this.limits.ms && this.steps <= this.limits.steps;
  }

  /** @param exceedsBase Whether the evaluation has just exceeded a base limit. @throws {TooMuchWork} */
  #checkTime(exceedsBase: boolean): void {
    if (!(this.#isTimed ||= exceedsBase) || this.hasTime()) return;
    const { ms } = this.limits;
    const time = ms === 0 || ms === 1000 ? "a second" : `${ms} ms`;
    throw new TooMuchWork(`The request needs over ${time}: split it up`);
  }

  /** Aborts an evaluation that reaches `steps` if that makes it long and the server defers long work. It is repeated later. */
  pace(steps: number): void {
    if (steps <= this.#pacedFrom) return;
    if (this.#options.pacing?.mayRunLong() === false) {
      // No further command is evaluated to find out what else is missing.
      this.#misses = MISSES_MAX;
      throw ROWS_MISSING;
    }
    this.#pacedFrom = Infinity;
  }

  /** Whether other requests were delayed noticeably. */
  get isLong(): boolean {
    return this.steps > LONG_STEPS || this.#mergedChanges > LONG_CHANGES ||
      this.changes > LONG_WRITES;
  }

  view(hashKey: Uint8Array): KeyView {
    const first = this.#firstKey;
    if (first !== undefined && isHeadOf(first, hashKey)) {
      return this.#firstView ??= new HashKeyView(this, hashKey, first);
    }
    const name = latin(hashKey);
    let view = this.#views?.get(name);
    if (view !== undefined) return view;
    if (hashKey.length > HASH_KEY_BYTES_MAX) {
      throw new Refusal(`ERR the key is longer than ${HASH_KEY_BYTES_MAX} bytes`);
    }
    const headKey = encodeKey(hashKey, EMPTY, slab);
    if (!this.#mayUse(hashKey, headKey)) {
      if (this.#mayLeave) throw new OtherPartition();
      throw new Refusal(
        "CROSSSLOT the key is not in the partition of the declared keys: see docs/develop/redis.md",
      );
    }
    (this.#views ??= new Map()).set(name, view = new HashKeyView(this, hashKey, headKey));
    return view;
  }

  /** Whether a key is declared, or colocated with the first one: scripts compute key names. */
  #mayUse(hashKey: Uint8Array, headKey: Uint8Array): boolean {
    const scope = this.#scope;
    if (this.#options.isWhole || scope.kind === "transaction") return true;
    return equalBytes(placingPart(hashKey), placingPart(decodeKey(this.#firstKey!)!.hashKey)) ||
      (this.#declared ??= new Set(scope.keys.map(latin))).has(latin(headKey));
  }

  get #mayLeave(): boolean {
    return this.#scope.kind === "partition" && this.#scope.mayLeave;
  }

  database(): undefined {
    return undefined;
  }

  writtenKeys(): readonly WrittenKey[] {
    if (this.#source.writtenKeys === undefined) return [];
    const keys = this.#source.writtenKeys();
    if (keys === undefined) this.#miss();
    this.pay(this.changes * STEPS_PER_CHANGE);
    return keys ?? [];
  }

  nextGeneration(): bigint {
    const { timestampUs, generation } = this.#options;
    const now = (BigInt(timestampUs) - EPOCH_US) * GENERATIONS_PER_US;
    generation.newest = now > generation.newest ? now : generation.newest + 1n;
    (this.#created ??= new Map()).set(generation.newest, undefined);
    return generation.newest;
  }

  chance(): number {
    const { timestampUs, generation, draw } = this.#options;
    // Many requests have the same timestamp, and each needs its own seed.
    draw.seed ??= `${timestampUs} ${++generation.newest}`;
    return (this.#prng ??= new Prng(draw.seed)).float();
  }

  lacksRows(): boolean {
    return this.#misses > 0;
  }

  readRow(key: Uint8Array, sortKey: Uint8Array): StoredRow | undefined {
    if (isRequestRow(sortKey) && this.#options.onRequest !== undefined) {
      if (this.#options.onRequest(key)) throw new KeyBusy();
      return undefined;
    }
    const source = this.#source;
    const isNew = this.isNew(sortKey);
    if (!isNew && source.mustLoad(key)) {
      this.#miss();
      return undefined;
    }
    const stored = isNew ? source.view.batches[0]?.get(key) ?? undefined : source.get(key);
    if (stored === undefined || this.isExpired(stored)) return undefined;
    return { value: userDataOf(stored), expireTs: expireTsOf(stored) };
  }

  writeRow(
    key: Uint8Array,
    sortKey: Uint8Array,
    value: Uint8Array | undefined,
    expireTs = 0,
  ): void {
    if (value !== undefined && value.length >= REWRITE_BYTES_MIN) {
      (this.#longValues ??= []).push(key);
      // The command and the source each copy the value, and a transaction may rewrite it hundreds of times.
      this.memory.budget?.allocated(value.length);
    }
    this.#countChange(key.length + (value?.length ?? 0));
    if (value === undefined) return this.#source.remove(key);
    if (this.#created !== undefined) this.#notePrefix(this.#created, key, sortKey);
    this.#source.put(key, value, expireTs);
  }

  #countChange(bytes: number): void {
    this.changes++;
    this.changedBytes += bytes;
    if (this.changes % CHECK_CHANGES === 0) this.#checkTime(false);
    if (this.changedBytes <= BASE_LIMITS.changedBytes || this.#scope.kind !== "partition") return;
    const most = this.limits.changedBytes;
    const isTooLarge = this.#loggedBytes > most;
    if (isTooLarge || this.changedBytes - bytes <= BASE_LIMITS.changedBytes) {
      // A mutation holds every version of a row, whereas a cross-partition transaction commits only the last one.
      const keys = this.#longValues ?? [];
      const hasRewrites = new Set(keys.map(latin)).size < keys.length;
      if (hasRewrites && this.#mayLeave) throw new OtherPartition();
    }
    if (!isTooLarge) return void (this.#isTimed = true);
    const text = `more than ${most} bytes would be written at once`;
    const isAlone = this.#changedBefore === 0 || this.changedBytes - this.#changedBefore > most;
    throw isAlone ? new TooLarge(`ERR ${text}`) : new TooMuchWork(text);
  }

  /** Records the raw prefix of a new collection when its first member is written. */
  #notePrefix(
    created: Map<bigint, Uint8Array | undefined>,
    key: Uint8Array,
    sortKey: Uint8Array,
  ): void {
    if (this.#lastPrefix !== undefined && startsWithBytes(key, this.#lastPrefix)) return;
    const generation = generationOf(sortKey);
    if (generation === undefined || !created.has(generation)) return;
    const length = key.length - sortKey.length + GENERATION_BYTES;
    created.set(generation, this.#lastPrefix = created.get(generation) ?? key.slice(0, length));
  }

  readRange(
    range: RowRange,
    sortKey: Uint8Array,
    isRanked: boolean,
  ): ReturnType<RawRows["readRange"]> {
    const { view } = this.#source;
    const isNew = this.isNew(sortKey);
    if (!isNew && view.base.kept === undefined) {
      throw new Refusal("ERR this server cannot read ranges");
    }
    const found = view.range(range, {
      isNew,
      isRepeated: isRanked,
      isExpired: (stored) => this.isExpired(stored),
      onUpdate: (changes) => this.pay(changes * STEPS_PER_UPDATE),
      onMerge: (rows, changes) => {
        this.#mergedChanges += changes;
        this.pace(this.steps + rows * STEPS_PER_ROW);
        // The changes of other requests take time too, but must not make this one exceed its limit.
        this.pay(Math.min(changes, this.changes) * STEPS_PER_CHANGE + (isRanked ? rows : 0));
      },
    });
    if (found.rows.length > BASE_LIMITS.rows) this.#checkTime(this.limits.rows > BASE_LIMITS.rows);
    return found;
  }

  readPages(range: RowRange, isRanked: boolean): readonly RowPage[] | undefined {
    const pages = this.#source.pages?.(range);
    if (pages === undefined) return undefined;
    let rows = 0;
    for (const page of pages) {
      for (let row = 0; row < page.length; row++) {
        if (hasPassed(page.expireTs(row), this.#nowSeconds)) return undefined;
      }
      rows += page.length;
    }
    this.pace(this.steps + rows * STEPS_PER_ROW);
    if (isRanked) this.pay(rows);
    return pages;
  }

  expectRanges(count: number): void {
    this.#expectedRanges = count;
  }

  missRange(range: RowRange): void {
    this.#source.want(range);
    this.#miss();
    // A transaction goes on, so that one round of requests serves the ranges of all its keys.
    if (this.#scope.kind === "transaction") return;
    // So does a command that keeps needing another range, twice as far in each round.
    const rounds = this.#options.pacing?.rounds ?? 0;
    const allowed = Math.max(this.#expectedRanges, 2 ** (rounds - EXACT_ROUNDS));
    if (this.#misses < Math.min(RANGE_MISSES_MAX, allowed)) return;
    throw ROWS_MISSING;
  }

  #miss(): void {
    const most = this.#scope.kind === "transaction" ? TRANSACTION_MISSES_MAX : MISSES_MAX;
    if (++this.#misses >= most) throw ROWS_MISSING;
  }

  /** Whether a member belongs to a collection that this evaluation has created. */
  isNew(sortKey: Uint8Array): boolean {
    return this.#created !== undefined && this.#created.has(generationOf(sortKey) ?? 0n);
  }

  isExpired(stored: Uint8Array): boolean {
    return isExpired(stored, this.#nowSeconds);
  }
}

/** A request with more rows than its primary can hold, or load in time, becomes a transaction, which reads them page by page. */
function limitsIn({ memory: { limits }, scope, pacing }: ContextOptions): Limits {
  if (limits === BASE_LIMITS || scope.kind !== "partition" || !scope.mayLeave) return limits;
  const { readBytes, changedBytes, replyBytes, steps, scriptSteps, ms } = limits;
  const rows = Math.min(limits.rows, Math.max(BASE_LIMITS.rows, pacing?.loadableRows ?? Infinity));
  const beyondRows = leavePartition;
  return { rows, readBytes, changedBytes, replyBytes, steps, scriptSteps, ms, beyondRows };
}

const leavePartition = (): Error => new OtherPartition();

/** Whether a raw key is that of the head of a hash key. */
function isHeadOf(raw: Uint8Array, hashKey: Uint8Array): boolean {
  const { length } = hashKey;
  if (raw.length !== length + 2 || raw[0] !== length >>> 8 || raw[1] !== (length & 0xff)) {
    return false;
  }
  for (let i = 0; i < length; i++) if (raw[i + 2] !== hashKey[i]) return false;
  return true;
}

/** The reply to a command whose own reply is too long. */
export const TOO_LONG = refusal(`ERR the reply is longer than ${BASE_LIMITS.replyBytes} bytes`);
