// What one partition sends to one partition of another cluster, as a state machine: asks where the other one stands, ships
// what was committed behind that, and compares rows where the log does not help. `step` takes one event and pushes effects;
// at most one message is on its way, and one read. A driver performs them: roles/replica/services/duplication/shipper.ts, and the
// simulator. docs/internals/duplication.md, "A stream" and "Comparing".

import { latin } from "../base/bytes.ts";
import { backoffMs } from "../base/clock.ts";
import { adviceOf, Err, errorName } from "../base/errors.ts";
import { isUserKey, partitionIndexOfKey } from "../schema/key_format.ts";
import { ingestIn } from "../schema/ingest_body.ts";
import type { DupPosition } from "../schema/messages/dup_rpc.ts";
import type { Mutation } from "../schema/mutation.ts";
import { readBody } from "../schema/mutation_body.ts";
import { clusterIdOf } from "../schema/value_format.ts";
import {
  type Compared,
  type Range,
  type StoredRow,
  Walk,
  type WalkEffect,
  type WalkPlace,
} from "./walk.ts";

/** What the target says of itself. */
export interface TargetState extends WalkPlace {
  /** The last mutation that it has of this source. */
  readonly position: DupPosition;
  /** It has heard this source. */
  readonly isKnown: boolean;
  /** It keeps deletes until the source says that nothing older will come. */
  readonly wantsTime: boolean;
  /** Its partition is another one than that which was heard here: it has nothing of what was written before. */
  readonly isNew: boolean;
  /** Its position is that of a clone, and an operator has decided what becomes of the clone's rows. */
  readonly settles?: "discarding" | "merging" | undefined;
}

/** `ms`: how long the message was on its way, if that is known. */
export type StreamEvent =
  /** Everything up to `decree` is committed here. */
  | { readonly kind: "committed"; readonly decree: number }
  /** Answer to `ask` and `begin`. */
  | {
    readonly kind: "stands";
    readonly target: TargetState;
    /** Everything up to this decree is committed here by now. */
    readonly committed: number;
  }
  /** Answer to `ship`. */
  | {
    readonly kind: "shipped";
    readonly state: "taken" | "elsewhere" | "changed";
    readonly target: TargetState;
    readonly ms?: number;
  }
  /** Answer to `compare`. */
  | ({ readonly kind: "compared" } & Compared & {
    readonly target: TargetState;
    readonly ms?: number;
  })
  /** A message had no answer, or an error. */
  | {
    readonly kind: "failed";
    readonly error: number;
    readonly detail: string;
    readonly ms?: number;
  }
  /** Answer to `read`: what was committed behind the position, in order. */
  | { readonly kind: "mutations"; readonly mutations: readonly Mutation[] }
  /** Answer to `read`: the log does not reach back so far, or holds another history. */
  | {
    readonly kind: "lost";
    readonly after: DupPosition;
    readonly reason: string;
    readonly isOther: boolean;
  }
  /** Answer to `newest`. */
  | { readonly kind: "newest"; readonly position: DupPosition }
  /** Answer to `readRange`. */
  | { readonly kind: "range"; readonly range: Range }
  | { readonly kind: "tick" };

export type StreamEffect =
  | { readonly kind: "ask" }
  /** Read what was committed behind a position. */
  | { readonly kind: "read"; readonly after: DupPosition }
  /** Tell the newest position whose mutation is applied. */
  | { readonly kind: "newest" }
  /** The target shall forget where it stood: it gets what follows this position, and compares its rows or has them. */
  | {
    readonly kind: "begin";
    readonly at: DupPosition;
    readonly isComparing: boolean;
    /** The position of the target is of a history that was lost here. */
    readonly isLost: boolean;
  }
  /** What was committed between two positions: one row for each key. */
  | {
    readonly kind: "ship";
    readonly after: DupPosition;
    readonly upTo: DupPosition;
    readonly rows: readonly StoredRow[];
  }
  | WalkEffect;

/** What a stream is made for. */
export interface StreamOptions {
  /** Id of the own cluster: what has another origin is its business. */
  readonly self: number;
  /** The target's partition, and how many there are. */
  readonly index: number;
  readonly count: number;
  /** The other side holds what was written before (src/schema/dup_records.ts). */
  readonly begin: "rows" | "log";
  /** With `log`: behind which mutation that is. @default before the first */
  readonly startsAt?: DupPosition;
  readonly failMode: "slow" | "skip";
  /** When the table came to live in several clusters, microseconds. */
  readonly sinceUs: number;
  /** When the link was created, or the partition by a later split, Unix ms. The rows of a first copy are at least that old. @default `sinceUs` */
  readonly createdAt?: number;
  /** The {@link StreamView.incompleteSince} that an earlier stream or primary has left, if its comparison is unfinished. */
  readonly incompleteSince?: number | undefined;
  /** Comparisons go on until nothing is found: the target gets rows from others, too, and a delete may meet one too late. */
  readonly isRepeating: boolean;
  /**
   * What the source has kept since it was split: the log up to this mutation has rows of others, too, and those partitions
   * tell of them. Absent = it never was.
   */
  readonly kept?: { readonly index: number; readonly count: number; readonly decree: number };
}

/** What people hear of a stream. */
export interface StreamView {
  readonly state: "asking" | "following" | "comparing" | "refused";
  readonly detail: string;
  /** The target has everything up to here that is for it. */
  readonly reached: number;
  /** The target has all deletes up to here, microseconds: while rows are compared it may have none of them. */
  readonly reachedUs: number;
  /** The log is needed from behind here on. */
  readonly confirmed: DupPosition | undefined;
  /** Age of the oldest write that is not confirmed, ms; 0 = none is missing there. */
  readonly lagMs: number;
  /** While rows are compared: since when the target may lack rows that no log will bring, Unix ms. */
  readonly incompleteSince: number | undefined;
  readonly lagBytes: number;
  readonly retries: number;
  readonly skipped: number;
  /** How often the log had been lost. */
  readonly breaks: number;
  /** Of the comparison that runs or was the last: rows that differed. */
  readonly differing: number;
  /** Comparisons that came to their end. */
  readonly walks: number;
}

/** What a row costs beyond its bytes. */
const ROW_BYTES = 32;
/** So much log that is nothing for the target is worth a message, so that it can go. */
const PASSED_BYTES = 256 * 1024;
/** The target is asked so often whether it waits for something, although there is nothing to send. */
const ASK_MS = 10_000;
/** Least time between two batches without rows, for a target that waits for a position. */
const EMPTY_MS = 5000;
/** Comparisons after one that found something. */
const REPEATS_MAX = 3;
const RETRY_MIN_MS = 50;
const RETRY_MAX_MS = 10_000;
/** With fail mode `skip`: rows that were refused so often, for so long, are left out. */
const SKIP_TRIES = 10;
const SKIP_MS = 60_000;

const NOWHERE: DupPosition = { decree: 0, timestampUs: 0 };

/** What was committed behind a position, one row for each key. */
class Batch {
  readonly rows = new Map<string, StoredRow>();
  bytes = 0;
  /** Of log that had nothing for the target. */
  passed = 0;
  /** Of its oldest write, microseconds; 0 = it has none. */
  oldestUs = 0;
  upTo: DupPosition;

  constructor(readonly after: DupPosition) {
    this.upTo = after;
  }
}

/** See the file comment. */
export class DupStream {
  readonly #options: StreamOptions;
  readonly #walk = new Walk();
  /** Where the target stands; `undefined` = it has to be asked. */
  #confirmed: DupPosition | undefined;
  /** Gathers what comes behind that, or behind what is on its way. */
  #next = new Batch(NOWHERE);
  #sent: Batch | undefined;
  #isReading = false;
  /** A message is on its way; its answer is `void` if the stream has begun anew since. */
  #sending: "no" | "yes" | "void" = "no";
  /** The last message was a batch from the log. */
  #hasJustShipped = false;
  readonly #size = new MessageSize();
  /** Of rows, in the message that is on its way. */
  #sentBytes = 0;
  /** The target is told to begin anew, as soon as it is known where. */
  #beginning: "no" | "unknown" | Extract<StreamEffect, { kind: "begin" }> = "no";
  #committed = 0;
  /** Since when something committed has not been read, Unix ms. */
  #behindSince = 0;
  /** Messages without an answer, since the last one that brought the target on. */
  #failures = 0;
  #retryAt = 0;
  /** How often the oldest mutation was refused for what it holds, and since when. */
  #refusals = 0;
  #refusedSince = 0;
  #isRefused = false;
  #detail = "";
  #retries = 0;
  #skipped = 0;
  #breaks = 0;
  /** The target waits for a position, whatever is before it. */
  #isAwaited = false;
  #heardAt = 0;
  /** When the last batch without rows left. */
  #emptyAt = -Infinity;
  #repeats = 0;
  /** The log was not only given back: it is of another history. */
  #hasLost = false;
  /** See {@link StreamView.incompleteSince}. */
  #incompleteSince: number | undefined;

  constructor(options: StreamOptions) {
    this.#options = options;
  }

  /** @param wall Unix ms. @param committed What is committed here by now, if the stream may not have heard of it. */
  view(wall: number, committed = this.#committed): StreamView {
    const { decree: reached, timestampUs: reachedUs } = this.#reached;
    const incompleteSince = this.#incompleteSince;
    const logMs = reached >= committed ? 0 : Math.max(1, wall - this.#oldestMs(wall));
    return {
      incompleteSince,
      state: this.#state,
      detail: this.#detail,
      reached,
      reachedUs: this.#walk.isRunning ? 0 : reachedUs,
      confirmed: this.#confirmed,
      lagMs: incompleteSince === undefined ? logMs : Math.max(1, logMs, wall - incompleteSince),
      lagBytes: (this.#sent?.bytes ?? 0) + this.#next.bytes,
      retries: this.#retries,
      skipped: this.#skipped,
      breaks: this.#breaks,
      differing: this.#walk.differing,
      walks: this.#walk.ended,
    };
  }

  get #state(): StreamView["state"] {
    if (this.#isRefused) return "refused";
    if (this.#confirmed === undefined) return "asking";
    return this.#walk.isRunning ? "comparing" : "following";
  }

  /** What is not for the target needs no confirmation. */
  get #reached(): DupPosition {
    if (this.#confirmed === undefined) return NOWHERE;
    const isWaiting = this.#sent !== undefined || this.#next.rows.size > 0;
    return isWaiting ? this.#confirmed : this.#next.upTo;
  }

  get #createdAt(): number {
    return this.#options.createdAt ?? this.#options.sinceUs / 1000;
  }

  #oldestMs(wall: number): number {
    const oldestUs = this.#sent?.oldestUs || this.#next.oldestUs;
    return oldestUs > 0 ? oldestUs / 1000 : this.#behindSince || wall;
  }

  /** @param now Monotonic ms. @param wall Unix ms. */
  step(event: StreamEvent, now: number, wall: number, out: StreamEffect[]): void {
    const ms = "ms" in event ? event.ms : undefined;
    if (ms !== undefined && this.#sentBytes > 0) {
      this.#size.learn(this.#sentBytes, ms, event.kind !== "failed");
    }
    switch (event.kind) {
      case "committed":
        if (event.decree > this.#committed) this.#behindSince ||= wall;
        this.#committed = Math.max(this.#committed, event.decree);
        break;
      case "stands":
        this.#committed = Math.max(this.#committed, event.committed);
        if (this.#takeAnswer()) this.#onStands(event.target, out);
        break;
      case "shipped":
        if (this.#takeAnswer()) this.#onShipped(event, out);
        break;
      case "compared":
        if (!this.#takeAnswer()) break;
        this.#failures = 0;
        this.#walk.answered(event);
        if (!this.#walk.isRunning) this.#onWalked();
        break;
      case "failed":
        if (this.#takeAnswer()) this.#onFailed(event, now);
        break;
      case "mutations":
        this.#isReading = false;
        if (this.#confirmed === undefined) break;
        if (!this.#gather(event.mutations)) {
          this.#break("Rows were bulk-loaded and are not in the log", out);
        } else if (!this.#isBehind) this.#behindSince = 0;
        break;
      case "lost":
        this.#isReading = false;
        // Read for a place that has been left?
        if (this.#confirmed === undefined || event.after !== this.#next.upTo) break;
        this.#hasLost = event.isOther;
        this.#break(event.reason, out);
        break;
      case "newest":
        if (this.#beginning !== "unknown") break;
        this.#beginning = {
          kind: "begin",
          at: event.position,
          isComparing: true,
          isLost: this.#hasLost,
        };
        this.#hasLost = false;
        break;
      case "range":
        this.#walk.read(event.range);
        break;
      case "tick":
        break;
    }
    this.#goOn(now, out);
  }

  /** @returns Whether the answer is to something that still counts. */
  #takeAnswer(): boolean {
    const counts = this.#sending === "yes";
    this.#sending = "no";
    return counts;
  }

  #send(effect: StreamEffect, out: StreamEffect[]): void {
    this.#sending = "yes";
    this.#hasJustShipped = effect.kind === "ship";
    this.#sentBytes = "rows" in effect ? bytesOf(effect.rows) : 0;
    out.push(effect);
  }

  get #isBehind(): boolean {
    return this.#next.upTo.decree < this.#committed;
  }

  /** Whatever can be done now. */
  #goOn(now: number, out: StreamEffect[]): void {
    if (this.#confirmed === undefined) {
      if (this.#sending !== "no" || this.#beginning === "unknown" || now < this.#retryAt) return;
      const begin = this.#beginning;
      this.#beginning = "no";
      return this.#send(begin === "no" ? { kind: "ask" } : begin, out);
    }
    const next = this.#next;
    if (!this.#isReading && this.#isBehind && next.bytes < this.#batchBytes) {
      this.#isReading = true;
      out.push({ kind: "read", after: next.upTo });
    }
    if (this.#sending !== "no") return;
    // Two that wait for each other would go on for ever, as fast as they can.
    const isAwaited = this.#isAwaited && now >= this.#emptyAt + EMPTY_MS;
    const isWorth = next.passed >= (isAwaited ? 1 : PASSED_BYTES);
    // A full batch goes first, so that the log is not lost. Otherwise the two take turns, because under steady writes there
    // is always something to ship.
    if (next.bytes >= this.#batchBytes) return this.#ship(now, out);
    const ships = next.rows.size > 0 || isWorth;
    const effect = this.#walk.next(this.#size.bytes);
    if (effect?.kind === "readRange") out.push(effect);
    if (effect?.kind === "compare" && (!ships || this.#hasJustShipped)) this.#send(effect, out);
    else if (ships) this.#ship(now, out);
    else if (effect === undefined && !this.#isBehind && now >= this.#heardAt + ASK_MS) {
      this.#heardAt = now;
      this.#send({ kind: "ask" }, out);
    }
  }

  /** After a refusal each mutation goes alone, so that one does not hold up what others bring. */
  get #batchBytes(): number {
    return this.#refusals > 0 ? 1 : this.#size.bytes;
  }

  #ship(now: number, out: StreamEffect[]): void {
    const batch = this.#next;
    let rows = [...batch.rows.values()];
    const isHopeless = this.#refusals >= SKIP_TRIES && now - this.#refusedSince >= SKIP_MS;
    if (this.#options.failMode === "skip" && isHopeless) {
      this.#skipped += rows.length;
      rows = [];
    }
    if (rows.length === 0) this.#emptyAt = now;
    this.#sent = batch;
    this.#next = new Batch(batch.upTo);
    this.#send({ kind: "ship", after: batch.after, upTo: batch.upTo, rows }, out);
  }

  #onStands(target: TargetState, out: StreamEffect[]): void {
    this.#isRefused = this.#refusals > 0;
    if (target.settles !== undefined) {
      this.#hasLost = target.settles === "merging";
      return this.#break("A clone has written to the target", out);
    }
    if (target.isKnown && target.position.decree > this.#committed) {
      this.#hasLost = true;
      return this.#break("The target is ahead of this partition's log", out);
    }
    if (target.isKnown) return this.#follow(target);
    const hasRows = this.#options.begin === "log" && this.#breaks === 0 && !target.isNew;
    const isLost = false;
    const { startsAt: at = NOWHERE } = this.#options;
    if (hasRows) this.#beginning = { kind: "begin", at, isComparing: false, isLost };
    else this.#compare("", out);
  }

  #onWalked(): void {
    const isDone = !this.#options.isRepeating || this.#walk.differing === 0;
    if (isDone || this.#repeats === REPEATS_MAX) {
      this.#repeats = 0;
      this.#incompleteSince = undefined;
      return;
    }
    this.#repeats++;
    const at = this.#confirmed!;
    this.#beginAnew();
    this.#beginning = { kind: "begin", at, isComparing: true, isLost: false };
  }

  #follow(target: TargetState): void {
    this.#isAwaited = target.wantsTime;
    if (!this.#isRefused) this.#detail = "";
    const { decree, timestampUs } = target.position;
    const isWhereItWas = this.#sent === undefined && this.#confirmed?.decree === decree &&
      this.#confirmed.timestampUs === timestampUs;
    this.#confirmed = target.position;
    if (decree >= this.#committed) this.#behindSince = 0;
    // What was read behind that need not be read again.
    if (!isWhereItWas) this.#next = new Batch(target.position);
    this.#sent = undefined;
    this.#walk.resume(target);
    this.#incompleteSince = this.#walk.isRunning
      ? this.#incompleteSince ?? this.#options.incompleteSince ?? this.#createdAt
      : undefined;
  }

  #onShipped(
    { state, target }: Extract<StreamEvent, { kind: "shipped" }>,
    out: StreamEffect[],
  ): void {
    const sent = this.#sent!;
    this.#isAwaited = target.wantsTime;
    if (state === "changed") {
      this.#hasLost = true;
      return this.#break("The target's history has diverged", out);
    }
    this.#failures = 0;
    if (state === "elsewhere") return target.isKnown ? this.#follow(target) : this.#beginAnew();
    this.#sent = undefined;
    this.#refusals = 0;
    this.#isRefused = false;
    this.#detail = "";
    this.#confirmed = sent.upTo;
    this.#walk.heard(target);
  }

  /** The target has to say again where it stands. */
  #beginAnew(): void {
    const oldestUs = this.#sent?.oldestUs || this.#next.oldestUs;
    // What was read and not confirmed is behind until the other cluster says otherwise.
    if (oldestUs > 0) this.#behindSince = Math.min(this.#behindSince || Infinity, oldestUs / 1000);
    if (this.#sending === "yes") this.#sending = "void";
    this.#beginning = "no";
    this.#confirmed = undefined;
    this.#sent = undefined;
    this.#next = new Batch(NOWHERE);
    this.#walk.stop();
  }

  /** What the target needs is in no log any more. */
  #break(reason: string, out: StreamEffect[]): void {
    this.#breaks++;
    this.#compare(reason, out);
  }

  #compare(reason: string, out: StreamEffect[]): void {
    const confirmedMs = (this.#confirmed?.timestampUs ?? 0) / 1000;
    this.#incompleteSince ??= this.#options.incompleteSince ??
      Math.max(confirmedMs, this.#createdAt);
    this.#beginAnew();
    this.#detail = reason;
    this.#beginning = "unknown";
    out.push({ kind: "newest" });
  }

  #onFailed({ error, detail }: Extract<StreamEvent, { kind: "failed" }>, now: number): void {
    this.#retries++;
    this.#failures++;
    this.#detail = `${errorName(error)}${detail === "" ? "" : `: ${detail}`}`;
    this.#isRefused = adviceOf(error) === "never" || error === Err.UNAUTHENTICATED;
    const isContent = error === Err.INVALID_DATA || error === Err.INVALID_ARGUMENT;
    if (this.#sent !== undefined && isContent && this.#refusals++ === 0) this.#refusedSince = now;
    const doubled = Math.min(10, Math.max(this.#failures, this.#refusals));
    this.#retryAt = now + backoffMs(doubled, RETRY_MIN_MS, RETRY_MAX_MS);
    this.#beginAnew();
  }

  /** @returns False if there is a mutation whose rows are elsewhere. */
  #gather(mutations: readonly Mutation[]): boolean {
    const batch = this.#next;
    for (const { decree, timestampUs, body } of mutations) {
      // Read for a batch that was given up.
      if (decree !== batch.upTo.decree + 1) continue;
      if (batch.bytes >= this.#batchBytes) break;
      const before = batch.bytes;
      const isOwn = decree > (this.#options.kept?.decree ?? 0);
      const put = (key: Uint8Array, value: Uint8Array) => {
        if (isOwn || this.#isKept(key)) this.#add(batch, key, value);
      };
      // Rows of tables from outside come behind it, written again, since others have to hear of them.
      const isAgain = timestampUs > this.#options.sinceUs && ingestIn(body) !== undefined;
      if (!readBody(body, { put }) && !isAgain) return false;
      batch.upTo = { decree, timestampUs };
      if (batch.bytes === before) batch.passed += body.length + ROW_BYTES;
      else batch.oldestUs ||= timestampUs;
    }
    return true;
  }

  #isKept(key: Uint8Array): boolean {
    const { index, count } = this.#options.kept!;
    return partitionIndexOfKey(key, count) === index;
  }

  #add(batch: Batch, key: Uint8Array, value: Uint8Array): void {
    const { self, index, count } = this.#options;
    if (!isUserKey(key) || clusterIdOf(value) !== self) return;
    if (partitionIndexOfKey(key, count) !== index) return;
    const name = latin(key);
    const known = batch.rows.get(name);
    if (known !== undefined) {
      // Of several versions the last one counts.
      batch.rows.delete(name);
      batch.bytes -= known.key.length + known.value.length + ROW_BYTES;
    }
    batch.rows.set(name, { key, value });
    batch.bytes += key.length + value.length + ROW_BYTES;
  }
}

function bytesOf(rows: readonly StoredRow[]): number {
  return rows.reduce((sum, { key, value }) => sum + key.length + value.length + ROW_BYTES, 0);
}

const BYTES_MAX = 1024 * 1024;
const BYTES_MIN = 8 * 1024;
/** A message should be answered within this time, ms. It is given up after 10 s. */
const GOOD_MS = 2000;
/** So much smaller is the next one at least. */
const SHRINK_MIN = 1 / 8;

/**
 * How large messages with rows are: so that each arrives long before its time is over, however narrow the line is, and however
 * many streams share it. One that comes too late is sent again, and a line that is full of those carries nothing on.
 */
export class MessageSize {
  #bytes = BYTES_MAX;

  /** Of the next one, at most. */
  get bytes(): number {
    return this.#bytes;
  }

  /** A message of so many bytes was answered after so long, or failed: a quick refusal says nothing of the line. */
  learn(bytes: number, ms: number, isAnswered: boolean): void {
    if (ms > GOOD_MS) {
      const part = Math.max(SHRINK_MIN, GOOD_MS / ms);
      this.#bytes = Math.max(BYTES_MIN, Math.floor(this.#bytes * part));
    } else if (isAnswered && ms < GOOD_MS / 2 && bytes >= this.#bytes / 2) {
      this.#bytes = Math.min(BYTES_MAX, 2 * this.#bytes);
    }
  }
}
