// Rows as commands on data structures see them (src/redis/evaluator/command.ts): the newest version of each, whether it is in the
// database, in a mutation on its way, or pushed by a command before. Ranges come from memory (kept_ranges.ts); what is not
// there is asked for, and the command is evaluated again when it is. Invariant: a command is evaluated in one turn.

import { ByteSlab } from "../../src/base/byte_slab.ts";
import { compareBytes, concatBytes, EMPTY, equalBytes, latin } from "../../src/base/bytes.ts";
import { Prng } from "../../src/base/prng.ts";
import { RowsMissing } from "../../src/replication/io.ts";
import { decodeKey, encodeKey, placingPart } from "../../src/schema/key_format.ts";
import {
  EPOCH_2016_SECONDS,
  expireTsOf,
  isExpired,
  timestampUsOf,
  userDataOf,
  VALUE_HEADER_BYTES,
} from "../../src/schema/value_format.ts";
import {
  BYTES_PER_STEP,
  checkRows,
  type CommandCall,
  type Evaluate,
  type KeyView,
  Refusal,
  type Row,
  ROWS_READ_MAX,
  type Scene,
  STEPS_PER_ROW,
  type StoredRow,
  type StructureRules,
  TOGETHER_MAX,
} from "../../src/redis/evaluator/command.ts";
import { generationOf } from "../../src/redis/evaluator/heads.ts";
import { encodeReply, type Reply } from "../../src/redis/evaluator/reply.ts";
import type { RowMemory, WantedRows } from "../engine/engine.ts";
import { expiryMsOf } from "./expiring_rows.ts";

/** What each row costs a range that was changed before by the same request. */
const STEPS_PER_CHANGE = 3;
/** After so many the event loop has its turn before the next request. */
const LONG_STEPS = 200_000;

/** Lookups of rows that are fetched together; a script may look for a row again and again. */
const LACKING_MAX = 4096;

/** What a sort key of a member begins with, up to its generation. */
const GENERATION_BYTES = 9;
/** Generations are named by the moment, in so many parts of a microsecond. */
const GENERATIONS_PER_US = 4096n;
const EPOCH_US = BigInt(EPOCH_2016_SECONDS) * 1_000_000n;

/** Raw keys: a large command looks at some ten thousand. */
const slab = new ByteSlab();

/** Of a range without rows. */
const NOTHING: Pick<RowMemory, "find"> = { find: () => ({ rows: [], edge: undefined }) };

/** Where a scene's rows are. */
export interface SceneRows {
  /** The newest stored bytes of a row, expired or not. */
  stored(key: Uint8Array): Uint8Array | undefined;
  /** The same of a row that was not there before this mutation. */
  storedNow(key: Uint8Array): Uint8Array | undefined;
  /** Whether {@link stored} would probably wait for the disk. */
  isCold(key: Uint8Array): boolean;
  /** What is newer than the database, the newest first; `null` = deleted. */
  within(
    from: Uint8Array,
    to: Uint8Array,
    take: (key: Uint8Array, value: Uint8Array | null) => void,
  ): void;
  readonly memory: RowMemory | undefined;
  /** @param expireTs Seconds since 2016; 0 = never */
  put(key: Uint8Array, userData: Uint8Array, expireTs: number): void;
  remove(key: Uint8Array): void;
  /** Forgets what was put and removed since {@link mark}. */
  undo(mark: number): void;
  /** Where {@link undo} goes back to. */
  mark(): number;
}

/** What chance decides for a request: the same however often it begins, so that it wants the rows that were read for it. */
export interface Draw {
  seed?: string;
}

/** The commands of a request are too much together: none is done. */
export class TooMuchWork extends Error {
  override readonly name = "TooMuchWork";
}

/** See the file comment. */
export class StructureScene implements Scene {
  readonly nowMs: number;
  readonly rules: StructureRules;
  readonly isWhole: boolean;
  readonly mayPublish: boolean;
  readonly #rows: SceneRows;
  readonly #evaluate: Evaluate;
  /** Raw keys of the heads that may be touched. */
  readonly #keys: readonly Uint8Array[];
  /** Their names, and what decides where they live; made when another key than the first one needs them. */
  #names: ReadonlySet<string> | undefined;
  #place: Uint8Array | undefined;
  readonly #want: (rows: WantedRows) => void;
  readonly #mustFetch: (key: Uint8Array) => boolean;
  /** How often a row was missing that has to be fetched: commands went on without it, to find out what else they need. */
  #lacking = 0;
  /** Of the first key: most requests have no other. */
  #first: KeyView | undefined;
  readonly #views = new Map<string, KeyView>();
  readonly #timestampUs: number;
  readonly #nowSeconds: number;
  readonly #generation: { newest: bigint };
  readonly #draw: Draw;
  /**
   * Generations that were named here: the database has nothing of them, and another evaluation names others. With what the raw
   * keys of their members begin with, if there are some.
   */
  readonly #born = new Map<bigint, Uint8Array | undefined>();
  #prng: Prng | undefined;
  #endsAt = Infinity;
  #changedBytes = 0;
  /** Those of the commands before the one that runs. */
  #changedBefore = 0;
  #steps = 0;
  /** Rows that were put and removed, also in vain: each range looks at all of them. */
  #changes = 0;

  /** @param keys Raw keys of the heads that may be touched. */
  constructor(options: {
    readonly evaluate: Evaluate;
    readonly rows: SceneRows;
    readonly rules: StructureRules;
    readonly isWhole: boolean;
    readonly timestampUs: number;
    readonly keys: readonly Uint8Array[];
    readonly want: (rows: WantedRows) => void;
    /** See StructureOp. */
    readonly mustFetch?: ((key: Uint8Array) => boolean) | undefined;
    /** The newest generation that this replica has named. */
    readonly generation: { newest: bigint };
    readonly draw: Draw;
    /** @default false */
    readonly mayPublish?: boolean;
  }) {
    this.#evaluate = options.evaluate;
    this.#rows = options.rows;
    this.rules = options.rules;
    this.isWhole = options.isWhole;
    this.mayPublish = options.mayPublish === true;
    this.#timestampUs = options.timestampUs;
    this.nowMs = Math.floor(options.timestampUs / 1000);
    this.#nowSeconds = Math.floor(this.nowMs / 1000) - EPOCH_2016_SECONDS;
    this.#keys = options.keys;
    this.#want = options.want;
    this.#mustFetch = options.mustFetch ?? (() => false);
    this.#generation = options.generation;
    this.#draw = options.draw;
  }

  /**
   * Evaluates commands one after the other. One alone that does too much is answered with an error.
   *
   * @throws {RowsMissing | TooMuchWork} Nothing is left behind then.
   */
  run(commands: readonly CommandCall[]): Reply[] {
    const start = this.#rows.mark();
    let answerBytes = 0;
    try {
      const replies = commands.map((call) =>
        this.attempt(() => {
          this.#changedBefore = this.#changedBytes;
          const reply = this.#evaluate(this, call);
          const bytes = answerBytesOf(reply);
          if (bytes > TOGETHER_MAX.answerBytes) {
            return {
              kind: "error",
              text: `ERR the answer is longer than ${TOGETHER_MAX.answerBytes} bytes`,
            };
          }
          if ((answerBytes += bytes) <= TOGETHER_MAX.answerBytes) return reply;
          throw new TooMuchWork(
            `The answers are longer than ${TOGETHER_MAX.answerBytes} bytes together`,
          );
        })
      );
      if (this.#lacking > 0) throw new RowsMissing();
      for (const from of this.#born.values()) {
        if (from !== undefined) this.#rows.memory?.begin(from);
      }
      return replies;
    } catch (error) {
      this.#rows.undo(start);
      // Whatever came of commands that lacked rows means nothing.
      if (this.#lacking > 0) throw error instanceof RowsMissing ? error : new RowsMissing();
      if (!(error instanceof TooMuchWork) || commands.length > 1) throw error;
      return [{ kind: "error", text: `ERR ${error.message}` }];
    }
  }

  pay(steps: number): void {
    if ((this.#steps += steps) > TOGETHER_MAX.steps) {
      throw new TooMuchWork("More than a second of work: do less at once");
    }
  }

  /** Others have waited for it. */
  get isLong(): boolean {
    return this.#steps > LONG_STEPS;
  }

  attempt(work: () => Reply): Reply {
    const mark = this.#rows.mark();
    const changed = this.#changedBytes;
    const reply = work();
    if (reply.kind === "error" && reply.isDone !== true) {
      this.#rows.undo(mark);
      this.#changedBytes = changed;
    }
    return reply;
  }

  /** Of the rows that were put and removed. */
  get changedBytes(): number {
    return this.#changedBytes;
  }

  /** When the first of the rows ends that were looked at, seconds since 2016. */
  get endsAt(): number {
    return this.#endsAt;
  }

  /** When the head of a key was written, microseconds; 0 = there is none. */
  versionOf(key: Uint8Array): number {
    const stored = this.#rows.stored(key);
    if (stored === undefined || this.#isOver(stored)) return 0;
    const expiresAtMs = expiryMsOf(key, stored);
    return expiresAtMs !== 0 && expiresAtMs <= this.nowMs ? 0 : timestampUsOf(stored);
  }

  view(hashKey: Uint8Array): KeyView {
    if (isHeadOf(this.#keys[0]!, hashKey)) return this.#first ??= this.#viewOf(hashKey);
    const name = latin(hashKey);
    let view = this.#views.get(name);
    if (view !== undefined) return view;
    if (!this.#isHere(hashKey)) {
      throw new Refusal(
        "CROSSSLOT the key does not live where the named ones do: see docs/develop/redis.md",
      );
    }
    this.#views.set(name, view = this.#viewOf(hashKey));
    return view;
  }

  /** Whether a key was named, or lives with the first one: scripts make names of keys by themselves. */
  #isHere(hashKey: Uint8Array): boolean {
    if (this.isWhole) return true;
    this.#place ??= placingPart(decodeKey(this.#keys[0]!)!.hashKey);
    if (equalBytes(placingPart(hashKey), this.#place)) return true;
    this.#names ??= new Set(this.#keys.map(latin));
    return this.#names.has(latin(encodeKey(hashKey, EMPTY, slab)));
  }

  nextGeneration(): bigint {
    const now = (BigInt(this.#timestampUs) - EPOCH_US) * GENERATIONS_PER_US;
    const { newest } = this.#generation;
    const generation = now > newest ? now : newest + 1n;
    this.#born.set(generation, undefined);
    return this.#generation.newest = generation;
  }

  chance(): number {
    // Many requests have the same moment, reads of one millisecond too, and each its own chance.
    this.#draw.seed ??= `${this.#timestampUs} ${++this.#generation.newest}`;
    this.#prng ??= new Prng(this.#draw.seed);
    return this.#prng.float();
  }

  #viewOf(hashKey: Uint8Array): KeyView {
    const rows = this.#rows;
    // Most rows that are written were looked up just before. Sort keys never change.
    let last: Uint8Array | undefined;
    let lastKey = EMPTY;
    let headKey: Uint8Array | undefined;
    const rawKey = (sortKey: Uint8Array): Uint8Array => {
      if (sortKey.length === 0) return headKey ??= encodeKey(hashKey, EMPTY, slab);
      if (sortKey === last) return lastKey;
      last = sortKey;
      return lastKey = encodeKey(hashKey, sortKey, slab);
    };
    return {
      get: (sortKey): StoredRow | undefined => {
        const key = rawKey(sortKey);
        const isNew = this.#isNew(sortKey);
        // Heads were fetched before: everything depends on them.
        if (!isNew && sortKey.length > 0 && rows.isCold(key) && this.#mustFetch(key)) {
          if (++this.#lacking >= LACKING_MAX) throw new RowsMissing();
          return undefined;
        }
        const stored = isNew ? rows.storedNow(key) : rows.stored(key);
        if (stored === undefined || this.#isOver(stored)) return undefined;
        return { value: userDataOf(stored), expireTs: expireTsOf(stored) };
      },
      range: (from, to, reverse, count, having) => {
        const [low, high] = [encodeKey(hashKey, from, slab), encodeKey(hashKey, to, slab)];
        const memory = this.#isNew(from) ? NOTHING : this.#rows.memory;
        const found = this.#range(memory, {
          from: low,
          to: high,
          reverse,
          count: Math.min(count, ROWS_READ_MAX),
        }, having);
        checkRows(found.length);
        const at = 2 + hashKey.length;
        let bytes = 0;
        const made = found.map(([key, stored]) => {
          bytes += stored.length - VALUE_HEADER_BYTES;
          return new FoundRow(key, stored, at);
        });
        this.pay(bytes / BYTES_PER_STEP);
        return made;
      },
      put: (sortKey, value, expireTs) => {
        const key = rawKey(sortKey);
        this.#change(key.length + value.length);
        if (this.#born.size > 0) this.#noteBorn(key, sortKey);
        rows.put(key, value, expireTs);
      },
      remove: (sortKey) => {
        const key = rawKey(sortKey);
        this.#change(key.length);
        rows.remove(key);
      },
    };
  }

  /** Whether a member is of a collection that this request has made. */
  #isNew(sortKey: Uint8Array): boolean {
    return this.#born.size > 0 && this.#born.has(generationOf(sortKey) ?? 0n);
  }

  #noteBorn(key: Uint8Array, sortKey: Uint8Array): void {
    const generation = generationOf(sortKey);
    if (generation === undefined || !this.#born.has(generation)) return;
    const length = key.length - sortKey.length + GENERATION_BYTES;
    if (this.#born.get(generation) === undefined) this.#born.set(generation, key.slice(0, length));
  }

  #isOver(stored: Uint8Array): boolean {
    const end = expireTsOf(stored);
    if (end > 0 && end < this.#endsAt) this.#endsAt = end;
    return isExpired(stored, this.#nowSeconds);
  }

  #change(bytes: number): void {
    this.#changes++;
    this.#changedBytes += bytes;
    if (this.#changedBytes <= TOGETHER_MAX.changedBytes) return;
    const text = `more than ${TOGETHER_MAX.changedBytes} bytes would be written at once`;
    const isAlone = this.#changedBytes - this.#changedBefore > TOGETHER_MAX.changedBytes;
    throw isAlone ? new Refusal(`ERR ${text}`) : new TooMuchWork(text);
  }

  #range(
    memory: Pick<RowMemory, "find"> | undefined,
    { from, to, reverse, count }: WantedRows,
    having?: Uint8Array,
  ): (readonly [Uint8Array, Uint8Array])[] {
    if (compareBytes(from, to) >= 0) return [];
    if (memory === undefined) throw new Refusal("ERR this server reads no ranges");
    this.pay(this.#changes * STEPS_PER_CHANGE);
    const changed: Changed[] = [];
    this.#rows.within(from, to, (key, value) => changed.push([key, value]));
    if (changed.length > 1) {
      // The newest change of a row stays before the others.
      changed.sort(([a], [b]) => reverse ? compareBytes(b, a) : compareBytes(a, b));
    }
    let [looked, passed] = [0, 0];
    const isLeftOut = (stored: Uint8Array) => {
      if (having === undefined || hasValue(stored, having)) return this.#isOver(stored);
      looked++;
      passed += stored.length - VALUE_HEADER_BYTES;
      return true;
    };
    const found = new MergedRows(changed, reverse, isLeftOut);
    let [low, high] = [from, to];
    // Rows may be over, or deleted: twice as many are looked at each time.
    for (let page = count;; page *= 2) {
      const { rows, edge } = memory.find({ from: low, to: high, reverse, count: page });
      found.add(rows, count);
      const last = edge ?? (rows.length === page ? rows.at(-1)![0] : undefined);
      found.addChanged(last);
      if (found.rows.length >= count || last === undefined) {
        this.pay(looked * STEPS_PER_ROW + passed / BYTES_PER_STEP);
        return found.rows.length > count ? found.rows.slice(0, count) : found.rows;
      }
      if (reverse) high = last;
      else low = edge ?? nextAfter(last);
      if (edge === undefined) continue;
      const left = { reverse, count: count - found.rows.length + changed.length };
      this.#want({ from: low, to: high, ...left });
      throw new RowsMissing();
    }
  }
}

/**
 * A row of a range. Its parts are cut out when they are looked at: of 10,000 members one is drawn, and a rank is found by
 * counting.
 */
class FoundRow implements Row {
  readonly #key: Uint8Array;
  readonly #stored: Uint8Array;
  readonly #sortKeyAt: number;
  #sortKey: Uint8Array | undefined;
  #value: Uint8Array | undefined;

  constructor(key: Uint8Array, stored: Uint8Array, sortKeyAt: number) {
    this.#key = key;
    this.#stored = stored;
    this.#sortKeyAt = sortKeyAt;
  }

  get sortKey(): Uint8Array {
    return this.#sortKey ??= this.#key.subarray(this.#sortKeyAt);
  }

  get value(): Uint8Array {
    const isEmpty = this.#stored.length === VALUE_HEADER_BYTES;
    return this.#value ??= isEmpty ? EMPTY : userDataOf(this.#stored);
  }
}

/** Whether a stored row has this value. Values of a list mostly differ at their ends, as numbers that count do. */
function hasValue(stored: Uint8Array, value: Uint8Array): boolean {
  if (stored.length !== VALUE_HEADER_BYTES + value.length) return false;
  for (let i = value.length - 1; i >= 0; i--) {
    if (value[i] !== stored[VALUE_HEADER_BYTES + i]) return false;
  }
  return true;
}

/** Whether a raw key is that of the head of a hash key. */
function isHeadOf(raw: Uint8Array, hashKey: Uint8Array): boolean {
  const { length } = hashKey;
  if (raw.length !== length + 2 || raw[0] !== length >>> 8 || raw[1] !== (length & 0xff)) {
    return false;
  }
  for (let i = 0; i < length; i++) if (raw[i + 2] !== hashKey[i]) return false;
  return true;
}

/** A row and what it is now; `null` = deleted. */
type Changed = readonly [Uint8Array, Uint8Array | null];

/** Rows of the database in their order, with those in their places that are newer. */
class MergedRows {
  readonly rows: (readonly [Uint8Array, Uint8Array])[] = [];
  readonly #changed: readonly Changed[];
  readonly #reverse: boolean;
  readonly #isLeftOut: (stored: Uint8Array) => boolean;
  /** So many changes are merged. */
  #merged = 0;

  /** @param changed In the order of the rows; of several on one row the first counts. */
  constructor(
    changed: readonly Changed[],
    reverse: boolean,
    isLeftOut: (stored: Uint8Array) => boolean,
  ) {
    this.#changed = changed;
    this.#reverse = reverse;
    this.#isLeftOut = isLeftOut;
  }

  /** Adds rows until there are so many. */
  add(rows: readonly (readonly [Uint8Array, Uint8Array])[], count: number): void {
    for (let at = 0; at < rows.length && this.rows.length < count;) {
      // Up to the next change nothing is compared.
      const next = this.#changed[this.#merged];
      const end = next === undefined ? rows.length : this.#placeOf(rows, next[0], at);
      for (; at < end && this.rows.length < count; at++) {
        if (!this.#isLeftOut(rows[at]![1])) this.rows.push(rows[at]!);
      }
      if (at < rows.length && this.rows.length < count && this.addChanged(rows[at]![0])) at++;
    }
  }

  /** The first row from a place on that is not before a key. */
  #placeOf(
    rows: readonly (readonly [Uint8Array, Uint8Array])[],
    key: Uint8Array,
    from: number,
  ): number {
    let [low, high] = [from, rows.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const order = compareBytes(rows[middle]![0], key);
      if (this.#reverse ? order > 0 : order < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Adds what was changed up to a key, or to the end. @returns Whether the row of that key was */
  addChanged(until: Uint8Array | undefined): boolean {
    const changed = this.#changed;
    while (this.#merged < changed.length) {
      const [key, value] = changed[this.#merged]!;
      const order = until === undefined ? -1 : compareBytes(key, until) * (this.#reverse ? -1 : 1);
      if (order > 0) return false;
      do this.#merged++; while (
        this.#merged < changed.length && equalBytes(changed[this.#merged]![0], key)
      );
      if (value !== null && !this.#isLeftOut(value)) this.rows.push([key, value]);
      if (order === 0) return true;
    }
    return false;
  }
}

/** The smallest key above this one. */
function nextAfter(key: Uint8Array): Uint8Array {
  return concatBytes([key, NOTHING_MORE]);
}

const NOTHING_MORE = new Uint8Array(1);

/** What the long parts of an answer take. */
function answerBytesOf(reply: Reply): number {
  if (reply.kind === "bytes") return reply.value.length + 8;
  if (!("items" in reply)) return 8;
  let bytes = 8;
  for (const item of reply.items) bytes += answerBytesOf(item);
  return bytes;
}

/** Longer answers to writes are not remembered for repetitions. */
const REMEMBERED_BYTES_MAX = 16 * 1024;

const FORGOTTEN = encodeReply({
  kind: "error",
  text: "UNKNOWN the command was done, and its answer was too long to be kept",
});

/** Answers to all commands as they travel, and what of them is remembered for a repetition of the write. */
export function encodeAnswers(replies: readonly Reply[]): {
  readonly result: Uint8Array;
  readonly remembered: Uint8Array;
} {
  const result = encodeReply({ kind: "array", items: replies });
  return { result, remembered: result.length > REMEMBERED_BYTES_MAX ? FORGOTTEN : result };
}
