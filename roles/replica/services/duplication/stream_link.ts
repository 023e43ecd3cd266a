// Runs one stream to another cluster: reads log and rows of a partition led here, and sends messages to the partition there.
// Invariant: every read and every message ends in an event, whatever becomes of it. The core decides:
// src/duplication/stream.ts.

import type { BytePace } from "../../../../src/base/byte_pace.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { machineWall } from "../../../../src/base/clock.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { isTransient, reportFailure } from "../../../../src/observe/background.ts";
import type { Place } from "../../../../src/duplication/heard.ts";
import { differingRows } from "../../../../src/duplication/look.ts";
import {
  DupStream,
  type StreamEffect,
  type StreamEvent,
  type StreamOptions,
  type StreamView,
  type TargetState,
} from "../../../../src/duplication/stream.ts";
import { hasLost, isAnother, seenBySource } from "../../../../src/duplication/target.ts";
import {
  divideRange,
  type Range,
  rowNumbers,
  type StoredRow,
  sumOf,
  toRange,
} from "../../../../src/duplication/walk.ts";
import { isFellow } from "../../../../src/schema/dup_records.ts";
import {
  partitionIndexOfKey,
  USER_KEYS_END,
  USER_KEYS_START,
} from "../../../../src/schema/key_format.ts";
import {
  type DifferingRow,
  DupAsk,
  DupCompare,
  type DupPosition,
  DupShip,
  type DupSource,
  LOOK,
  type SeenUntil,
  type TargetRecord,
} from "../../../../src/schema/messages/dup_rpc.ts";
import type { ResponseOf, Rpc } from "../../../../src/schema/messages/rpc.ts";
import { secondsSince2016 } from "../../../../src/schema/value_format.ts";
import { readApplied, readAppliedTimestamp } from "../../../../storage/rows/apply.ts";
import {
  type FromRow,
  readRole,
  readRoleRow,
  readRoleSince,
} from "../../../../storage/rows/dup_rows.ts";
import { isUnlogged } from "../../../../storage/rows/versions.ts";
import { readChanges } from "../../copies/changes.ts";
import type { ShardHost } from "../../service.ts";
import type { CloneGuard } from "./clone_guard.ts";
import type { PeerPartitions } from "./peer_table.ts";
import { packRows } from "./row_packing.ts";
import type { Replica } from "../../replica.ts";

/** What a stream runs between. */
export interface LinkOptions extends Pick<ShardHost, "clock" | "pause"> {
  readonly driver: Replica;
  readonly source: DupSource;
  readonly peer: PeerPartitions;
  /** Id of the other cluster. */
  readonly to: number;
  /** That one gets its first copy from here. */
  readonly isFirst: boolean;
  readonly stream: StreamOptions;
  /** Absent if this cluster accepts no writes, or the target reports no positions. */
  readonly guard?: CloneGuard | undefined;
  /** What has been heard here of the partition there, which is the source of another stream. */
  readonly heard: () => FromRow | undefined;
  /** What has been seen of other clusters. */
  readonly seen: () => readonly SeenUntil[];
  /** Of what all streams send together. */
  readonly pace: BytePace;
  readonly counters: DupCounters;
  /** The streams of the shard that are comparing rows, which share the messages in flight. */
  readonly comparing?: Set<StreamLink>;
  /** The target shall compare all its rows with those here. @throws {StoreError} */
  readonly bringBack: () => Promise<void>;
  /** Writes an empty mutation, so that others hear how late it is here. */
  readonly beat: () => void;
}

/** Sums of a shard since its start. */
export interface DupCounters {
  rows: number;
  /** Of rows, as they are and as they were sent. */
  rawBytes: number;
  packedBytes: number;
  retries: number;
  skipped: number;
  /** Streams whose log was lost: rows were compared instead. */
  breaks: number;
  /** Rows of other clusters that were newer than what was here, and that were not. */
  won: number;
  lost: number;
}

const LOG_READ = { bytesMax: 1024 * 1024, mutationsMax: 1000 };
/** Reading ranges takes this part of the time at most, so that clients hardly notice. */
const WALK_SHARE = 1 / 4;
/** The same during a copy, whose rate is limited by the pace. */
const COPY_SHARE = 1 / 2;
/** Messages of a copy in flight, per stream and per shard. Every stream may have one. */
const [STREAM_MESSAGES_MAX, SHARD_MESSAGES_MAX] = [4, 16];
/** Rows that are looked at together: most ranges are equal, and cost a message each. */
const LOOK_ROWS = 10_000;
const LOOK_BYTES = 1024 * 1024;
/** Of a message without rows. */
const MESSAGE_BYTES = 200;
const RETRY_MS = 200;
/** A log that cannot be read for this long counts as lost, and rows are compared instead. */
const UNREADABLE_MS = 30_000;
const WAITS_FOR_LOAD =
  "The comparison waits until the rows of a bulk load are in the log, or removed";
/** Least time between two empty mutations. */
const BEAT_MS = 5000;

/** How long the message of an effect was on its way, ms; without the wait for room on the line. */
interface Way {
  ms?: number;
}

/** See the file comment. */
export class StreamLink {
  /** Its cluster writes nothing, and everything that it ever wrote is here. */
  isQuiet = false;
  roundTripMs = 0;
  /** When the last comparison ended, Unix ms; 0 = none has. */
  comparedAt = 0;
  readonly #options: LinkOptions;
  readonly #core: DupStream;
  readonly #queue: StreamEvent[] = [];
  /** What was committed when it began: what was written here before a change of role is below. */
  readonly #first: number;
  #isStepping = false;
  #beatAt = 0;
  /** When the next range may be read, monotonic ms. The round trip of the previous one counts toward the pause. */
  #readRangeAt = 0;
  #isClosed = false;
  /** When the target partition first logged a role, as it last reported. A recreated partition has another time. */
  #targetSinceUs = 0;
  /** The target is waiting for its initial copy from here. `isFirst` is lost if the duplication is removed and added again. */
  #wantsAll = false;
  /** The next range of the walk has rows of a load that no log has yet. */
  #waitsForLoad = false;
  #takesAhead = false;
  /** The number of messages that the current range was read for. */
  #messages = 1;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#core = new DupStream(options.stream);
    this.#first = options.driver.core.committed;
  }

  get target(): Place {
    const { index, count } = this.#options.stream;
    return { index, count };
  }

  /** The source's own count: of the rows that are looked at. */
  get ownCount(): number {
    return this.#options.source.count;
  }

  get view(): StreamView {
    const { clock, driver, peer: { skipped = 0 } } = this.#options;
    const own = this.#core.view(clock.now().wall, driver.core.committed);
    const view = skipped === 0 ? own : { ...own, skipped: own.skipped + skipped };
    return this.#waitsForLoad && view.detail === "" ? { ...view, detail: WAITS_FOR_LOAD } : view;
  }

  /** The cluster that wrote here last has nothing more to send. */
  get isThrough(): boolean {
    const { state, reached } = this.view;
    return state === "following" && reached >= this.#first;
  }

  /** Time passes, and perhaps something was committed. */
  tick(): void {
    this.#take({ kind: "committed", decree: this.#options.driver.core.committed });
  }

  close(): void {
    this.#isClosed = true;
    this.#options.comparing?.delete(this);
  }

  /**
   * Rows between two keys that the target has not like that, although nothing of them is on its way.
   *
   * @param end Empty = up to the last row. `until` says how far it came.
   * @throws {StoreError}
   */
  async look(
    after: Uint8Array,
    end: Uint8Array,
  ): Promise<{ until: Uint8Array; rows: number; differing: DifferingRow[] }> {
    await this.#pauseBeforeRange();
    const { confirmed, state, detail } = this.view;
    if (confirmed === undefined || state !== "following") {
      const why = detail === "" ? "" : `: ${detail}`;
      throw new StoreError(Err.INVALID_STATE, `The remote cluster is not a follower yet${why}`);
    }
    const range = await this.#readRows(after, end, LOOK_ROWS, LOOK_BYTES);
    const question = { kind: "compare" as const, walk: LOOK, range, rows: [] };
    const rest = { until: range.until, rows: range.living };
    const { isEqual } = await this.#judged({ ...question, step: "sum" });
    if (isEqual) return { ...rest, differing: [] };
    const seen = await this.#judged({ ...question, step: "versions" });
    const differing = differingRows(range, seen, {
      self: this.#options.stream.self,
      confirmedUs: confirmed.timestampUs,
      seenUs: (cluster) => this.#seenUs(cluster),
      find: (key) => this.#engine.get(key),
      disowns: this.#options.guard?.disowns === true,
    });
    return { ...rest, differing };
  }

  /** What was written here or there, or before clusters had ids, has been here. */
  #seenUs(cluster: number): number {
    const { stream: { self }, to, seen } = this.#options;
    if ([0, self, to].includes(cluster)) return Infinity;
    return seen().find((one) => one.cluster === cluster)?.us ?? 0;
  }

  #take(event: StreamEvent): void {
    this.#queue.push(event);
    if (this.#isStepping) return;
    this.#isStepping = true;
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      if (this.#isClosed) break;
      const out: StreamEffect[] = [];
      const { mono, wall } = this.#options.clock.now();
      const before = this.#core.view(wall);
      this.#core.step(next, mono, wall, out);
      this.#count(before, this.#core.view(wall), wall);
      for (const effect of out) void this.#perform(effect);
    }
    this.#isStepping = false;
  }

  #count(before: StreamView, after: StreamView, wall: number): void {
    const { counters, comparing } = this.#options;
    if (after.state === "comparing") comparing?.add(this);
    else comparing?.delete(this);
    counters.retries += after.retries - before.retries;
    counters.skipped += after.skipped - before.skipped;
    counters.breaks += after.breaks - before.breaks;
    if (after.walks > before.walks) this.comparedAt = Math.floor(wall);
  }

  async #perform(effect: StreamEffect): Promise<void> {
    const { clock, pause } = this.#options;
    const since = clock.now().mono;
    for (;;) {
      const way: Way = {};
      try {
        const event = { ...await this.#eventOf(effect, way), ...way };
        this.#take(event);
        // Under load the next batch need not wait for the beat.
        if (event.kind === "shipped") this.tick();
        return;
      } catch (error) {
        const event = failureOf(effect, error, clock.now().mono - since);
        if (event !== undefined) return this.#take({ ...event, ...way });
        // The engine is being replaced, the disk has failed briefly, or bulk-loaded rows are not in the log yet.
        await pause(RETRY_MS);
        if (this.#isClosed) return;
      }
    }
  }

  #eventOf(effect: StreamEffect, way: Way): Promise<StreamEvent> | StreamEvent {
    switch (effect.kind) {
      case "read":
        return this.#read(effect.after);
      case "newest": {
        const engine = this.#engine;
        const position = {
          decree: readApplied(engine),
          timestampUs: readAppliedTimestamp(engine),
        };
        return { kind: "newest", position };
      }
      case "readRange":
        return this.#readRange(effect);
      case "ask":
        return this.#ask("no", { decree: 0, timestampUs: 0 }, false);
      case "begin":
        return this.#ask(effect.isComparing ? "rows" : "log", effect.at, effect.isLost);
      case "ship":
        return this.#ship(effect, way);
      case "compare":
        return this.#compare(effect, way);
    }
  }

  /** @throws {StoreError} While it is replaced */
  get #engine() {
    const { engine } = this.#options.driver;
    if (engine === undefined) throw new StoreError(Err.INVALID_STATE);
    return engine;
  }

  async #read(after: Extract<StreamEffect, { kind: "read" }>["after"]): Promise<StreamEvent> {
    const { driver, pause } = this.#options;
    let changes = await readChanges(driver, after, LOG_READ);
    while (changes.kind === "coming" && !this.#isClosed) {
      await pause(RETRY_MS);
      changes = await readChanges(driver, after, LOG_READ);
    }
    switch (changes.kind) {
      case "mutations":
        return { kind: "mutations", mutations: changes.mutations };
      case "coming":
      case "ahead":
        return { kind: "mutations", mutations: [] };
      case "gone":
        return {
          kind: "lost",
          after,
          reason: "The log no longer reaches back to that position",
          isOther: false,
        };
      case "otherHistory":
        return {
          kind: "lost",
          after,
          reason: "The partition's history has diverged",
          isOther: true,
        };
    }
  }

  async #ask(
    begin: "no" | "log" | "rows",
    at: { decree: number; timestampUs: number },
    isLost: boolean,
  ): Promise<StreamEvent> {
    // Before the target forgets how far it was: afterwards it is not known what was lost.
    if (isLost) await this.#bringBack();
    const way: Way = {};
    const sinceUs = readRoleSince(this.#engine);
    const { target } = await this.#call(way, DupAsk, { begin, at, isLost, sinceUs });
    this.roundTripMs = Math.round(way.ms!);
    const settles = await this.#options.guard?.check(target, begin === "no" ? undefined : at);
    const { committed } = this.#options.driver.core;
    return { kind: "stands", target: { ...this.#heard(target), settles }, committed };
  }

  /** Of what was written and is lost here the target has some. */
  async #bringBack(): Promise<void> {
    const { bringBack, pause } = this.#options;
    while (!this.#isClosed) {
      try {
        return await bringBack();
      } catch (error) {
        reportFailure("dup_bring_back", error, [isTransient, Err.DISK_INSUFFICIENT]);
        await pause(RETRY_MS);
      }
    }
  }

  async #ship(effect: Extract<StreamEffect, { kind: "ship" }>, way: Way): Promise<StreamEvent> {
    const { driver, source } = this.#options;
    const { after, upTo, rows } = effect;
    const packed = packRows(rows);
    await this.#room(packed.rows.length);
    // The target would take everything up to here for seen, also of the half that is another partition's since a split.
    if (driver.guard.count !== source.count) throw new StoreError(Err.INVALID_STATE);
    const { state, target } = await this.#call(way, DupShip, { after, upTo, ...packed });
    this.roundTripMs = Math.round(way.ms!);
    if (state === "taken") {
      const { counters } = this.#options;
      counters.rows += rows.length;
      counters.rawBytes += packed.size;
      counters.packedBytes += packed.rows.length;
    }
    await this.#checkHistory(target, upTo);
    return { kind: "shipped", state, target: this.#heard(target) };
  }

  async #compare(
    effect: Extract<StreamEffect, { kind: "compare" }>,
    way: Way,
  ): Promise<StreamEvent> {
    // A target of Apache Pegasus never takes rows ahead, and after a failure none are sent before the next response.
    this.#takesAhead = false;
    const isDivided = this.#messages > 1 && effect.rows === effect.range.rows;
    const { target, takesAhead = false, ...found } =
      await (isDivided ? this.#copy(effect, way) : this.#judged(effect, way));
    this.#takesAhead = takesAhead;
    await this.#checkHistory(target);
    return { kind: "compared", ...found, target: this.#heard(target) };
  }

  /** Sends a range as concurrent messages. Only one whose predecessors are all confirmed may record progress or end the walk. */
  async #copy(
    effect: Extract<StreamEffect, { kind: "compare" }>,
    way: Way,
  ): Promise<ResponseOf<typeof DupCompare>> {
    const send = (range: Range, isAhead: boolean): Promise<ResponseOf<typeof DupCompare>> =>
      this.#judged({ ...effect, range, rows: range.rows }, way, isAhead);
    const parts = divideRange(effect.range, this.#messages);
    const last = effect.range.until.length === 0 ? parts.pop() : undefined;
    // The pauses spread the compression over several iterations of the event loop.
    const sent = parts.map((part, i) => this.#options.pause(i).then(() => send(part, i > 0)));
    await Promise.allSettled(sent);
    const responses = await Promise.all(sent);
    const interrupted = responses.find(({ target }) =>
      target.walk !== effect.walk || !target.isComparing
    );
    if (interrupted !== undefined) return interrupted;
    if (last !== undefined) responses.push(await send(last, false));
    return {
      ...responses.at(-1)!,
      hasNone: responses.every(({ hasNone }) => hasNone),
      dropped: responses.reduce((sum, { dropped }) => sum + dropped, 0),
    };
  }

  async #judged(
    effect: Extract<StreamEffect, { kind: "compare" }>,
    way: Way = {},
    isAhead = false,
  ) {
    const { walk, step, range, rows } = effect;
    const { after, until, seen, nowSeconds } = range;
    // A comparison that only looks is told of no deletes.
    const count = walk === LOOK ? range.living : range.due;
    const numbers = step === "rows" ? EMPTY : rowNumbers(range.rows, walk);
    const question = {
      walk,
      step: isAhead ? "ahead" as const : step,
      after,
      until,
      seen: [...seen],
      nowSeconds,
      count,
      sum: sumOf(numbers.subarray(0, 8 * count)),
      versions: step === "versions" ? numbers : EMPTY,
      isComplete: rows === range.rows,
      isOwn: false,
      ...packRows(rows),
    };
    await this.#room(question.rows.length + question.versions.length);
    return await this.#call(way, DupCompare, question);
  }

  /** @throws {StoreError} If a clone has moved the target. The stream then asks again, unless it was stopped. */
  async #checkHistory(target: TargetRecord, sent?: DupPosition): Promise<void> {
    if (await this.#options.guard?.check(target, sent) === undefined) return;
    throw new StoreError(Err.TRY_AGAIN, "A clone is still writing to the other cluster");
  }

  #heard(target: TargetRecord): TargetState {
    this.isQuiet = target.isQuiet;
    this.#wantsAll = target.wantsAll;
    const { mono } = this.#options.clock.now();
    // Under load the next batch tells the time.
    const isIdle = this.view.reached >= this.#options.driver.core.committed;
    if (target.wantsTime && isIdle && mono >= this.#beatAt) {
      this.#beatAt = mono + BEAT_MS;
      this.#options.beat();
    }
    this.#targetSinceUs = target.sinceUs;
    return { ...target, isNew: hasLost(target.sinceUs, this.#options.heard()) };
  }

  /** Waits until so many bytes may be sent. */
  async #room(bytes: number): Promise<void> {
    const { clock, pace, pause } = this.#options;
    const ms = pace.take(bytes + MESSAGE_BYTES, machineWall(clock.now()));
    if (ms > 0) await pause(ms);
  }

  /** Sends a request to the target, and records its latency in `way` whether it succeeds or not. */
  async #call<Q, A>(
    way: Way,
    rpc: Rpc<Q, A>,
    fields: Omit<Q, "partition" | "source" | "to" | "ownCount">,
  ): Promise<A> {
    const { clock, peer, source, to, stream: { index, count: ownCount } } = this.#options;
    const request = { ...fields, source, to, ownCount };
    const since = clock.now().mono;
    try {
      return await peer.call(index, rpc, (partition) => ({ ...request, partition }) as Q);
    } finally {
      way.ms = clock.now().mono - since;
    }
  }

  async #readRange(
    { after, rowsMax, bytesMax, isCopy }: Extract<StreamEffect, { kind: "readRange" }>,
  ): Promise<StreamEvent> {
    await this.#pauseBeforeRange();
    const own = readRoleRow(this.#engine);
    const fair = Math.ceil(SHARD_MESSAGES_MAX / (this.#options.comparing?.size || 1));
    const count = this.#messages = isCopy && this.#takesAhead
      ? Math.min(STREAM_MESSAGES_MAX, fair)
      : 1;
    const share = isCopy ? COPY_SHARE : WALK_SHARE;
    const range = await this.#readRows(after, EMPTY, count * rowsMax, count * bytesMax, share);
    // A forced switch removes such rows here, and a target that had got them would keep them.
    this.#waitsForLoad = own !== undefined && range.origin === undefined &&
      range.rows.some(({ value }) => isUnlogged(value, own));
    if (this.#waitsForLoad) throw new StoreError(Err.TRY_AGAIN, WAITS_FOR_LOAD);
    return { kind: "range", range };
  }

  #pauseBeforeRange(): Promise<void> {
    const { clock, pause } = this.#options;
    return pause(Math.max(0, this.#readRangeAt - clock.now().mono));
  }

  /** Rows for the target among the next ones behind a key, or among all up to another one. */
  async #readRows(
    after: Uint8Array,
    end: Uint8Array,
    rowsMax: number,
    bytesMax: number,
    timeShare = WALK_SHARE,
  ): Promise<Range> {
    const { driver, clock, to, isFirst, source: { count: ownCount } } = this.#options;
    const { index, count } = this.#options.stream;
    const engine = this.#engine;
    const since = clock.now().mono;
    const role = readRole(engine);
    if (role === undefined) throw new StoreError(Err.INVALID_STATE);
    const known = this.#options.heard();
    // What was heard of another partition says nothing of this one's rows.
    const heard = known && isAnother(this.#targetSinceUs, known) ? { ...known, seenUs: 0 } : known;
    // After a forced switch, the master may lack rows that only this follower can give to a new or recreated partition.
    const sendsAll = isFirst || this.#wantsAll || hasLost(this.#targetSinceUs, known);
    const origin = isFellow(role, to) && !sendsAll ? role.self : undefined;
    const ownUs = readAppliedTimestamp(engine);
    const seen = seenBySource(role, ownUs, to, heard, this.#options.seen());
    const nowSeconds = secondsSince2016(clock.now().wall);
    const start = after.length === 0 ? { gte: USER_KEYS_START } : { gt: after };
    const stop = end.length > 0 ? { lte: end } : { lt: USER_KEYS_END };
    const iterator = engine.range({ ...start, ...stop });
    const rows: StoredRow[] = [];
    let until: Uint8Array = EMPTY;
    try {
      const entries = await iterator.next(rowsMax, bytesMax);
      // Fewer than asked for: the end, or so many bytes.
      if (entries.length > 0) until = new Uint8Array(entries.at(-1)![0]);
      const isLast = entries.length === 0 || (await iterator.next(1)).length === 0;
      if (isLast) until = end;
      for (const [key, value] of entries) {
        if (!driver.guard.ownsKey(key) || partitionIndexOfKey(key, count) !== index) continue;
        rows.push({ key, value });
      }
    } finally {
      await iterator.close();
    }
    // Half of the rows have become another partition's: the target would take them for deleted.
    if (driver.guard.count !== ownCount) throw new StoreError(Err.INVALID_STATE);
    this.#readRangeAt = since + (clock.now().mono - since) / timeShare;
    return toRange(rows, { after, until, seen, nowSeconds, ...origin && { origin } });
  }
}

/** The event for an effect that has failed `ms` after its first attempt, or `undefined` if it is retried. */
function failureOf(effect: StreamEffect, error: unknown, ms: number): StreamEvent | undefined {
  const detail = error instanceof StoreError ? error.detail : String(error);
  switch (effect.kind) {
    case "newest":
    case "readRange":
      return undefined;
    case "read":
      if (ms < UNREADABLE_MS) return undefined;
      return {
        kind: "lost",
        after: effect.after,
        reason: `The log cannot be read: ${detail}`,
        isOther: false,
      };
    default:
      return {
        kind: "failed",
        error: error instanceof StoreError ? error.code : Err.INTERNAL,
        detail,
      };
  }
}
