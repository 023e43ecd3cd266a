// A table in several clusters, without replication and network: partitions that translate writes as primaries do, and streams
// between them whose messages are lost, refused or answered twice.

import assert from "node:assert/strict";
import {
  Adopter,
  type AdopterHost,
  isAdopting,
} from "../../../roles/replica/services/duplication/adopter.ts";
import { mergeOf } from "../../../roles/replica/services/duplication/dup_receiver.ts";
import { EMPTY, toHex, utf8 } from "../../../src/base/bytes.ts";
import { Err } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { compareVersions } from "../../../src/duplication/merge.ts";
import {
  haveCommon,
  type Heard,
  heardUntil,
  type Place,
  sourcesFor,
} from "../../../src/duplication/heard.ts";
import { DupStream, type StreamEffect, type StreamEvent } from "../../../src/duplication/stream.ts";
import {
  hasHadOld,
  hasLost,
  isAnother,
  RangeJudge,
  seenBySource,
} from "../../../src/duplication/target.ts";
import { rowNumbers, type StoredRow, sumOf, toRange } from "../../../src/duplication/walk.ts";
import type { MergeOp, WriteOp } from "../../../storage/rows/write_op.ts";
import { decode } from "../../../src/schema/codec/codec.ts";
import { type DupRole, isFellow, takesWrites } from "../../../src/schema/dup_records.ts";
import {
  encodeKey,
  isUserKey,
  partitionIndexOf,
  partitionIndexOfKey,
} from "../../../src/schema/key_format.ts";
import type { DupPosition, DupSource, SeenUntil } from "../../../src/schema/messages/dup_rpc.ts";
import { encodeIngest } from "../../../src/schema/ingest_body.ts";
import type { Mutation } from "../../../src/schema/mutation.ts";
import { type BodyOp, encodeBody } from "../../../src/schema/mutation_body.ts";
import {
  encodeValue,
  EPOCH_2016_SECONDS,
  isExpired,
  isTombstone,
  secondsSince2016,
  timestampUsOf,
} from "../../../src/schema/value_format.ts";
import {
  encodeRoleRow,
  readAhead,
  readFrom,
  readRole,
  readRoleRow,
  readRoleSince,
  ROLE_KEY,
} from "../../../storage/rows/dup_rows.ts";
import { StorageTranslator } from "../../../storage/rows/translate.ts";
import { mergeResult } from "../../../storage/rows/versions.ts";
import { MemoryEngine } from "../../sim/memory_engine.ts";
import { translateInto } from "../../support/batch_ops.ts";

const START_MS = (EPOCH_2016_SECONDS + 1_000_000) * 1000;
const HASH_KEYS = 12;

/** The time of everybody, ms; each cluster adds what its clock is off. */
export class Now {
  ms = 0;
}

/** One partition: its rows, and its log from some mutation on. */
export class Partition {
  readonly engine = new MemoryEngine();
  readonly translator = new StorageTranslator(this.engine);
  readonly log: Mutation[] = [];
  /** Mutations up to this one were given back. */
  collected = 0;
  /** Up to this mutation the log has rows of another partition, too, which was split from this one. */
  splitDecree = 0;
  /** Its own log begins behind this mutation. */
  bornAt = 0;
  #timestampUs = 0;
  #mayAdopt = false;
  #adopter: Adopter | undefined;

  constructor(readonly index: number, public count: number, readonly wall: () => number) {}

  get newest(): DupPosition {
    const { decree = 0, timestampUs = 0 } = this.log.at(-1) ?? {};
    return { decree, timestampUs };
  }

  run(...writes: WriteOp[]): { error: number; result: Uint8Array | undefined } {
    this.#timestampUs = Math.max(this.#timestampUs + 1, this.wall() * 1000);
    const ops: BodyOp[] = [];
    let last: { error: number; result: Uint8Array | undefined } = { error: 0, result: undefined };
    for (const op of writes) {
      last = translateInto(this.translator, op, this.#timestampUs, ops);
    }
    // What changes nothing leaves nothing in the log.
    if (ops.length === 0 && writes[0]?.kind !== "empty") return last;
    const body = encodeBody([], ops);
    const decree = this.log.length + 1;
    const timestampUs = this.#timestampUs;
    this.log.push({ ballot: 1, decree, lastCommitted: decree - 1, timestampUs, body });
    this.engine.writeNow(
      ops.map(({ key, value }) => value === undefined ? { key } : { key, value }),
    );
    return last;
  }

  /** Tables from outside are taken in: their rows are in no log. */
  async takeIn(rows: readonly StoredRow[], replace: boolean): Promise<void> {
    const decree = this.log.length + 1;
    const timestampUs = this.#timestampUs = Math.max(this.#timestampUs + 1, this.wall() * 1000);
    const body = encodeIngest({ load: decree, replace }, 0);
    this.log.push({ ballot: 1, decree, lastCommitted: decree - 1, timestampUs, body });
    const own = readRoleRow(this.engine)!;
    this.engine.writeNow(rows.map((row) => ({ ...row })));
    const loads = [...own.loads, rows[0] === undefined ? 0 : timestampUsOf(rows[0].value)];
    const takenUs = Math.max(timestampUs, readAhead(this.engine));
    const clearsUs = replace ? timestampUs : own.clearsUs;
    const value = encodeRoleRow({ ...own, loads, adopted: EMPTY, takenUs, clearsUs });
    this.engine.writeNow([{ key: ROLE_KEY, value }]);
    this.translator.reign();
  }

  /** Writes rows again that are in no log, as many as go into one mutation; or undoes a load, as far as can be now. */
  async adopt(): Promise<void> {
    if (!isAdopting(this.engine)) return;
    this.#mayAdopt = true;
    (this.#adopter ??= this.#makeAdopter()).tick();
    // Nothing of it waits for anything but promises.
    await new Promise((resolve) => setTimeout(resolve, 0));
  }

  #makeAdopter(): Adopter {
    const { engine, index: partition, count } = this;
    const guard = { ownsKey: () => true, count };
    const mayAdopt = () => this.#mayAdopt;
    const driver = {
      partition,
      engine,
      guard,
      core: { ingested: { load: 1 }, ballot: 1 },
      get isPrimary() {
        return mayAdopt();
      },
      propose: (op: WriteOp) => Promise.resolve(assert.equal(this.run(op).error, Err.OK)),
    };
    return new Adopter({
      clock: { now: () => ({ mono: 0, wall: this.wall() }) },
      drivers: new Map([[0, driver]]) as unknown as AdopterHost["drivers"],
      pause: () => {
        this.#mayAdopt = false;
        return Promise.resolve();
      },
    });
  }

  /** Another partition is in the place of this one, without anything that it had. */
  async lose(): Promise<void> {
    const rows = await this.engine.range({ gte: EMPTY }).next(1_000_000);
    this.engine.writeNow(rows.map(([key]) => ({ key })));
    this.log.length = this.collected = 0;
    this.translator.reign();
  }

  /** @returns What brings the partition back to how it is now, as a copy of its disk does */
  async copy(): Promise<() => Promise<void>> {
    const rows = await this.#all();
    const { length } = this.log;
    return async () => {
      const now = await this.#all();
      this.engine.writeNow(now.map(([key]) => ({ key })));
      this.engine.writeNow(rows.map(([key, value]) => ({ key, value })));
      this.log.length = length;
      this.collected = Math.min(this.collected, length);
      this.translator.reign();
    };
  }

  /** @returns The partition that gets the other half of the rows, with a log of its own. @param count Before the split */
  async split(count: number): Promise<Partition> {
    const child = new Partition(this.index + count, 2 * count, this.wall);
    this.count = 2 * count;
    this.#adopter = undefined;
    const rows = await this.#all();
    for (const half of [this, child]) {
      const isOwn = (key: Uint8Array) =>
        !isUserKey(key) || partitionIndexOfKey(key, 2 * count) === half.index;
      half.engine.writeNow(
        rows.map(([key, value]) => isOwn(key) ? { key, value } : { key }),
      );
    }
    child.log.push(...this.log);
    child.bornAt = child.collected = this.splitDecree = this.log.length;
    child.#timestampUs = this.#timestampUs;
    return child;
  }

  async #all(): Promise<[key: Uint8Array, value: Uint8Array][]> {
    const rows = await this.engine.range({ gte: EMPTY }).next(1_000_000);
    return rows.map(([key, value]) => [new Uint8Array(key), new Uint8Array(value)]);
  }

  async rows(after: Uint8Array, until: Uint8Array, count = 1_000_000): Promise<StoredRow[]> {
    const start = after.length === 0 ? { gte: new Uint8Array([0, 0]) } : { gt: after };
    const end = until.length === 0 ? { lt: new Uint8Array([0xff, 0xff]) } : { lte: until };
    const iterator = this.engine.range({ ...start, ...end });
    const rows = await iterator.next(count);
    await iterator.close();
    return rows.map(([key, value]) => ({ key, value }));
  }
}

/** A table in one cluster. */
export class Side {
  readonly partitions: Partition[];
  readonly streams: Stream[] = [];
  /** By key: the newest version that a client wrote here, or its tombstone. */
  readonly written = new Map<string, Uint8Array>();
  /** No line leads here, for so long that no message waits. */
  isAway = false;

  constructor(readonly id: number, count: number, readonly skewMs: number, now: Now) {
    const wall = () => START_MS + now.ms + skewMs;
    this.partitions = Array.from(
      { length: count },
      (_, index) => new Partition(index, count, wall),
    );
  }

  lead(role: Omit<DupRole, "self">): void {
    for (const partition of this.partitions) {
      partition.run({ kind: "role", role: { ...role, self: this.id } });
    }
  }

  /**
   * Sets or deletes some rows of a hash key, perhaps the same one twice.
   *
   * @param lifeSeconds Most rows end after so long at most, and none is deleted; 0 = none ends. With `Infinity`, no
   * row expires or is deleted.
   */
  write(chance: Prng, lifeSeconds = 0): number {
    const hashKey = utf8(`h${chance.below(HASH_KEYS)}`);
    const index = partitionIndexOf(hashKey, EMPTY, this.partitions.length);
    const writes = Array.from({ length: 1 + chance.below(3) }, (): WriteOp => {
      const key = encodeKey(hashKey, utf8(String(chance.below(3))));
      const isRemoved = lifeSeconds === 0 && chance.chance(0.4);
      if (isRemoved) return { kind: "remove", keys: [key], returnCount: false };
      const value = utf8(`${this.id}/${chance.below(1000)}`);
      const ends = lifeSeconds > 0 && lifeSeconds < Infinity && chance.chance(0.7);
      const life = ends ? 1 + chance.below(lifeSeconds) : 0;
      const expireTs = ends ? secondsSince2016(this.partitions[index]!.wall()) + life : 0;
      return { kind: "put", rows: [{ key, value, expireTs }] };
    });
    const { engine } = this.partitions[index]!;
    const { error } = this.partitions[index]!.run(...writes);
    for (const write of error === Err.OK ? writes : []) {
      const { rows = [], keys = [] } = write as { rows?: StoredRow[]; keys?: Uint8Array[] };
      for (const key of [...rows.map((row) => row.key), ...keys]) {
        const stored = engine.get(key);
        if (stored !== undefined) this.written.set(toHex(key), stored);
        else this.written.delete(toHex(key));
      }
    }
    return error;
  }

  /** A rule deletes a row that was read here, whatever other clusters have written since. */
  async prune(chance: Prng): Promise<void> {
    const partition = chance.pick(this.partitions);
    const nowSeconds = secondsSince2016(partition.wall());
    const rows = await partition.rows(EMPTY, EMPTY);
    const living = rows.filter(({ value }) => !isExpired(value, nowSeconds));
    if (living.length === 0) return;
    const { key, value } = chance.pick(living);
    const pass = { beganUs: 0, signature: 7, after: key, isOver: false, examined: 1 };
    const { error } = partition.run({
      kind: "amend",
      rows: [{ key, timestampUs: timestampUsOf(value), expireTs: undefined }],
      pass: { ...pass, removed: 0, changed: 0 },
    });
    if (error === Err.OK) this.written.set(toHex(key), partition.engine.get(key)!);
  }

  /** Every partition becomes two. The streams from here and to here have to be made anew. */
  async split(): Promise<void> {
    const count = this.partitions.length;
    for (const one of this.partitions.slice()) this.partitions.push(await one.split(count));
  }

  /** Takes a small set in, in one of its partitions. */
  async load(chance: Prng): Promise<void> {
    const partition = chance.pick(this.partitions);
    const madeUs = partition.wall() * 1000 - 1_000_000_000 - chance.below(1_000_000);
    const rows: StoredRow[] = [];
    for (let i = 0; i < HASH_KEYS; i++) {
      const hashKey = utf8(`h${i}`);
      const key = encodeKey(hashKey, utf8(String(chance.below(3))));
      const isOwn = partitionIndexOf(hashKey, EMPTY, this.partitions.length) === partition.index;
      if (!isOwn || chance.chance(0.3)) continue;
      rows.push({ key, value: encodeValue(utf8(`set ${madeUs}`), 0, madeUs) });
    }
    await partition.takeIn(rows, chance.chance(0.5));
  }

  /** What readers see. */
  async shown(): Promise<string> {
    const rows = (await Promise.all(this.partitions.map((one) => one.rows(EMPTY, EMPTY)))).flat();
    const nowSeconds = secondsSince2016(this.partitions[0]!.wall());
    const living = rows.filter(({ value }) => !isExpired(value, nowSeconds));
    return living.map(({ key, value }) => `${toHex(key)} ${toHex(value)}`).sort().join("\n");
  }

  /** What readers should see: of all that clients wrote the newest versions. */
  expected(...others: Side[]): string {
    const nowSeconds = secondsSince2016(this.partitions[0]!.wall());
    const newest = new Map(this.written);
    for (const [key, value] of others.flatMap(({ written }) => [...written])) {
      const here = newest.get(key);
      if (here === undefined || compareVersions(value, here) > 0) newest.set(key, value);
    }
    const living = [...newest].filter(([, value]) => !isExpired(value, nowSeconds));
    return living.map(([key, value]) => `${key} ${toHex(value)}`).sort().join("\n");
  }

  async tombstones(): Promise<number> {
    const rows = await Promise.all(this.partitions.map((one) => one.rows(EMPTY, EMPTY)));
    return rows.flat().filter(({ value }) => isTombstone(value)).length;
  }

  /** Forgets what cannot come back. */
  async forget(partition: Partition): Promise<void> {
    const others = this.#heard(partition);
    const wall = partition.wall();
    const rows = await partition.rows(EMPTY, EMPTY);
    const nowSeconds = secondsSince2016(wall);
    const gone = rows.filter(({ key, value }) =>
      isExpired(value, nowSeconds) && timestampUsOf(value) <= heardUntil(key, others)
    ).map(({ key, value }) => ({ key, versionUs: timestampUsOf(value) }));
    if (gone.length > 0) partition.run({ kind: "forget", rows: gone, nowSeconds });
  }

  #heard(partition: Partition): Heard[] {
    const mine = this.streams.filter(({ from }) => from === partition);
    return [...new Set(mine.map(({ target }) => target))].map((target) => {
      const to = mine.filter((stream) => stream.target === target);
      // As `Shipper.heard()`.
      const sources = to[0]!.sources().map((source) => {
        const { seenUs } = readFrom(partition.engine, source) ?? { seenUs: 0 };
        return { index: source.index, count: source.count, seenUs };
      });
      const place = { index: partition.index, count: this.partitions.length };
      const times = sourcesFor(place, sources)!.map(({ seenUs }) => seenUs);
      const from = [{ index: 0, count: 1, seenUs: Math.min(...times) }];
      const shippedUs = Math.min(...to.map((stream) => stream.shippedUs));
      return { from, to: to.map((stream) => stream.heard), shippedUs };
    });
  }

  /** As `Shipper.seenOf()`. */
  seenOf(partition: Partition, other: Place): SeenUntil[] {
    const place = { index: partition.index, count: this.partitions.length };
    const others = this.others.map(({ id: cluster }) => {
      const mine = this.streams.filter((one) =>
        one.from === partition && one.target.id === cluster
      );
      const heard = mine[0]!.sources().flatMap((source) => {
        const row = readFrom(partition.engine, source);
        return row === undefined ? [] : [{ ...row, index: source.index }];
      });
      const { begin } = mine[0]!.options;
      const known = heard.length === 0
        ? undefined
        : sourcesFor(place, heard)?.filter((one) => haveCommon(one, other));
      return { cluster, begin, heard: known };
    });
    const seen = others.flatMap(({ cluster, heard }) =>
      heard === undefined ? [] : [{ cluster, us: Math.min(...heard.map(({ seenUs }) => seenUs)) }]
    );
    const { self, masters } = readRole(partition.engine)!;
    if (masters.length > 1) return seen;
    const hasOld = hasHadOld(others, masters.includes(self));
    return [...seen, { cluster: 0, us: hasOld ? partition.newest.timestampUs : 0 }];
  }

  get others(): Side[] {
    return [...new Set(this.streams.map(({ target }) => target))];
  }

  /** Nothing that was written here is on its way to another cluster, nor will be before a switch. */
  isQuiet(partition: Partition, to: Side): boolean {
    const mine = this.streams.filter(({ from, target }) => from === partition && target === to);
    return !takesWrites(readRole(partition.engine)!) && mine.every(({ isThrough }) => isThrough);
  }
}

/** How messages fare. */
export interface Faults {
  /** Of requests, and of answers. */
  loss: number;
  /** Of requests that are refused. */
  refusals: number;
}

/** How two clusters came together. */
export interface LinkPlan {
  readonly begin: "rows" | "log";
  /** The target gets its first copy by this. */
  readonly isFirst?: boolean;
}

/** Drives the stream between two partitions. */
class Stream {
  core!: DupStream;
  readonly #waiting: (() => Promise<StreamEvent | undefined>)[] = [];
  readonly #count: number;
  /** What was in the log when it began. */
  #first = 0;
  isQuiet = false;

  constructor(
    readonly source: Side,
    readonly from: Partition,
    readonly target: Side,
    readonly to: Partition,
    readonly options: LinkPlan,
    readonly now: Now,
    readonly faults: Faults,
    readonly chance: Prng,
  ) {
    this.#count = source.partitions.length;
    this.takeOver();
  }

  /** Another primary leads the source: it knows nothing of what was sent. */
  takeOver(): void {
    const { begin } = this.options;
    const count = this.target.partitions.length;
    const { masters } = readRole(this.from.engine)!;
    const isRepeating = masters.length > 1 || this.source.others.length > 1;
    this.#first = this.from.log.length;
    const sinceUs = readRoleSince(this.from.engine);
    const { index, splitDecree: decree } = this.from;
    const kept = { index, count: this.#count, decree };
    const options = { self: this.source.id, index: this.to.index, count, begin, sinceUs, kept };
    this.core = new DupStream({ ...options, isRepeating, failMode: "slow" });
    this.#waiting.length = 0;
    this.isQuiet = false;
  }

  get name(): DupSource {
    return { cluster: this.source.id, table: 1, index: this.from.index, count: this.#count };
  }

  /** Sources of the other cluster that the source's partition may hear. */
  sources(): DupSource[] {
    const count = this.target.partitions.length;
    return this.target.partitions.map(({ index }) => ({
      cluster: this.target.id,
      table: 1,
      index,
      count,
    }));
  }

  get heard(): Heard["to"][number] {
    const { confirmed, state } = this.core.view(0);
    const count = this.target.partitions.length;
    const isBroken = this.target.isAway && confirmed !== undefined &&
      confirmed.decree < this.from.collected;
    const has = state === "following" ? confirmed?.timestampUs ?? 0 : 0;
    const confirmedUs = isFellow(readRole(this.from.engine)!, this.target.id) ? 0 : has;
    return { index: this.to.index, count, confirmedUs, isQuiet: this.isQuiet, isBroken };
  }

  get shippedUs(): number {
    const { confirmed, reachedUs } = this.core.view(0);
    const { bornAt, collected } = this.from;
    const isGone = confirmed !== undefined && Math.max(confirmed.decree, bornAt) < collected;
    return isGone ? Infinity : reachedUs;
  }

  get isThrough(): boolean {
    const { state, reached } = this.core.view(0);
    return state === "following" && reached >= this.#first;
  }

  get isDone(): boolean {
    const { state, reached } = this.core.view(this.from.wall());
    return state === "following" && reached === this.from.log.length;
  }

  /** One thing happens: time passes, or something that was asked for is answered. */
  async step(): Promise<void> {
    const next = this.chance.chance(0.3) ? undefined : this.#waiting.shift();
    const event = next === undefined
      ? { kind: "committed" as const, decree: this.from.log.length }
      : await next();
    if (event === undefined) return;
    const out: StreamEffect[] = [];
    this.core.step(event, this.now.ms, this.from.wall(), out);
    const core = this.core;
    for (const effect of out) {
      this.#waiting.push(async () => {
        const answer = await this.#perform(effect);
        return core === this.core ? answer : undefined;
      });
    }
  }

  #perform(effect: StreamEffect): Promise<StreamEvent> | StreamEvent {
    switch (effect.kind) {
      case "read": {
        const { after } = effect;
        const held = this.from.log[after.decree - 1];
        if (after.decree < this.from.collected) {
          return { kind: "lost", after, reason: "collected", isOther: false };
        }
        if (after.decree > 0 && held?.timestampUs !== after.timestampUs) {
          return { kind: "lost", after, reason: "other history", isOther: true };
        }
        const mutations = this.from.log.slice(
          after.decree,
          after.decree + 1 + this.chance.below(9),
        );
        return { kind: "mutations", mutations };
      }
      case "newest":
        return { kind: "newest", position: this.from.newest };
      case "readRange":
        return this.#readRange(effect.after);
      default:
        return this.#send(effect);
    }
  }

  async #readRange(after: Uint8Array): Promise<StreamEvent> {
    const heard = readFrom(this.from.engine, this.sources()[this.to.index]!);
    const role = readRole(this.from.engine)!;
    const { source, target } = this;
    const count = target.partitions.length;
    const ownUs = this.from.newest.timestampUs;
    const seen = seenBySource(
      role,
      ownUs,
      target.id,
      heard,
      source.seenOf(this.from, { index: this.to.index, count }),
    );
    const origin = isFellow(role, target.id) && !this.options.isFirst ? role.self : undefined;
    const all = await this.from.rows(after, EMPTY, 3);
    const until = all.length < 3 ? EMPTY : all.at(-1)!.key;
    const owned = all.filter(({ key }) => partitionIndexOfKey(key, count) === this.to.index);
    const nowSeconds = secondsSince2016(this.from.wall());
    return {
      kind: "range",
      range: toRange(owned, { after, until, seen, nowSeconds, ...origin && { origin } }),
    };
  }

  async #send(
    effect: Extract<StreamEffect, { kind: "ask" | "begin" | "ship" | "compare" }>,
  ): Promise<StreamEvent> {
    const { loss, refusals } = this.faults;
    const lost = { kind: "failed", error: Err.TIMEOUT, detail: "" } as const;
    if (this.chance.chance(loss) || this.source.isAway || this.target.isAway) return lost;
    if (this.chance.chance(refusals)) return { ...lost, error: Err.BUSY };
    if (effect.kind === "begin" && effect.isLost) this.#bringBack();
    const answer = await this.#receive(effect);
    return this.chance.chance(loss) ? lost : answer;
  }

  async #receive(
    effect: Extract<StreamEffect, { kind: "ask" | "begin" | "ship" | "compare" }>,
  ): Promise<StreamEvent> {
    const { to, name: source } = this;
    const seen = this.target.seenOf(to, source).filter(({ cluster }) => cluster !== source.cluster);
    const merge = (op: Partial<MergeOp> & Pick<MergeOp, "step">) => {
      const { error, result } = to.run(mergeOf({ source, seen, ...op }));
      if (error !== Err.OK) throw new Error(`Refused: ${error}`);
      return decode(mergeResult, result!, "merge");
    };
    const sinceUs = readRoleSince(this.from.engine);
    this.isQuiet = this.target.isQuiet(to, this.source);
    switch (effect.kind) {
      case "ask":
        return { kind: "stands", target: this.#stands(), committed: this.from.log.length };
      case "begin":
        merge({
          step: "begin",
          upTo: effect.at,
          isComparing: effect.isComparing,
          isLost: effect.isLost || isAnother(sinceUs, readFrom(to.engine, source)),
          sinceUs,
        });
        return { kind: "stands", target: this.#stands(), committed: this.from.log.length };
      case "ship": {
        const { state } = merge({ step: "ship", ...effect, kind: "merge" });
        return { kind: "shipped", state, target: this.#stands() };
      }
      case "compare": {
        const { range, step, walk, rows } = effect;
        const own = (await to.rows(range.after, range.until)).filter(({ key }) =>
          partitionIndexOfKey(key, this.#count) === this.from.index
        );
        const { until, nowSeconds, due: count } = range;
        const versions = rowNumbers(range.rows, walk);
        const sum = sumOf(versions.subarray(0, 8 * count));
        const isComplete = rows === range.rows;
        const rest = { count, sum, versions, until, seen: range.seen, nowSeconds };
        const question = { walk, step, rows, isComplete, ...rest };
        const from = readFrom(to.engine, source);
        const judge = new RangeJudge(question, {
          isFollower: !takesWrites(readRole(to.engine)!),
          walk: from?.walk ?? 0,
          walks: from?.walks ?? 0,
          keepsUs: from?.keepsUs ?? 0,
          source: { cluster: source.cluster, sinceUs: from?.sinceUs ?? 0 },
          saves: this.chance.chance(0.2),
        });
        let dropped = 0;
        for (let at = 0; at < own.length; at += 2) {
          const deleted = judge.add(own.slice(at, at + 2));
          dropped += deleted.length;
          if (deleted.length > 0) merge({ step: "compare", walk, rows: deleted });
        }
        const { verdict, compared } = judge;
        if (rows.length > 0 || compared !== undefined) {
          merge({ step: "compare", walk, rows, compared });
        }
        return { kind: "compared", ...verdict, dropped, target: this.#stands() };
      }
    }
  }

  /** The target has what was lost here. */
  #bringBack(): void {
    this.from.run(mergeOf({ step: "again", source: this.sources()[this.to.index]! }));
  }

  #stands() {
    const row = readFrom(this.to.engine, this.name);
    const heard = readFrom(this.from.engine, this.sources()[this.to.index]!);
    const { decree = 0, timestampUs = 0, isComparing = false, compared = EMPTY, walk = 0 } = row ??
      {};
    return {
      position: { decree, timestampUs },
      isKnown: row !== undefined && !row.isHalf,
      isComparing,
      compared,
      walk,
      wantsTime: this.target.others.length > 1,
      isNew: hasLost(readRoleSince(this.to.engine), heard),
    };
  }
}

/** Streams from each partition of one side to those of the other that have keys of it. */
export function connect(
  [source, target]: readonly [Side, Side],
  options: LinkPlan,
  now: Now,
  faults: Faults,
  chance: Prng,
): Stream[] {
  for (const from of source.partitions) {
    for (const to of target.partitions) {
      const place = { index: from.index, count: source.partitions.length };
      if (!haveCommon(place, { index: to.index, count: target.partitions.length })) continue;
      source.streams.push(new Stream(source, from, target, to, options, now, faults, chance));
    }
  }
  return source.streams;
}
