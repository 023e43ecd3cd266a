// A named subscription as its client sees it: where it stands in each partition is asked of the primaries, and put together.
// Invariant: a place that some partition has forgotten is a loss, not a new beginning; only a half that was born meanwhile
// has none, and is followed from there on.

import type { MetaCallOptions } from "../routes/meta_client.ts";
import { EMPTY } from "../../base/bytes.ts";
import { adviceOf, Err, hasCode, StoreError } from "../../base/errors.ts";
import { NOT_BEGUN, SUBSCRIPTION_NAME } from "../../schema/log_hold.ts";
import { LOG_BEGIN } from "../../schema/log_position.ts";
import { Subscription, SubscriptionTable } from "../../schema/messages/changes_rpc.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import { Call, type SameTable, type TableState } from "../calls/call.ts";
import type { Executor } from "../calls/execute.ts";
import type { RouteMap } from "../routes/route_map.ts";
import type { IndexOf } from "./lines.ts";
import type { FeedPlace } from "./position.ts";

const SPEC = {
  rpc: Subscription,
  result: ({ state, after, count, id, isFirst }: ResponseOf<typeof Subscription>) => {
    const { decree, timestampUs } = after;
    return { state, after: { decree, timestampUs }, count, id, isFirst };
  },
};
const TIMEOUT_MS = 30_000;
const ADOPT_MS = 2000;

type Told = Omit<ReturnType<typeof SPEC.result>, "id"> & { readonly index: number };

/** See the file comment. */
export class NamedSubscription {
  readonly #executor: Executor;
  readonly #state: TableState;
  readonly #name: string;
  /** Where the one hash key is that is followed; absent = all are. */
  readonly #indexOf: IndexOf | undefined;
  /** The table as it was met first: another one may get the name. */
  #home: SameTable | undefined;
  #id = 0;

  constructor(
    executor: Executor,
    state: TableState,
    name: string,
    indexOf?: IndexOf,
  ) {
    this.#executor = executor;
    this.#state = state;
    this.#name = name;
    this.#indexOf = indexOf;
  }

  /** Its generation: it begins anew after it was ended, and who follows the former one hears of that. 0 = not known. */
  get id(): number {
    return this.#id;
  }

  /** As requests for changes name it. @param hasBegun False: rows are still coming, and it stands nowhere yet */
  nameWhile(hasBegun: boolean): string {
    return hasBegun ? this.#name : this.#name + NOT_BEGUN;
  }

  /**
   * Where it stands. The next {@link keep} begins a new generation, so that a late request of an earlier run cannot move the
   * position past changes that this run has yet to deliver.
   *
   * @param hasBegun False: where its incomplete initial scan began
   * @returns `undefined` if there is none of this name, or the reason why it is lost
   */
  async places(hasBegun = true): Promise<readonly FeedPlace[] | "gone" | "changed" | undefined> {
    const all = await this.#acrossSplits(() => this.#all("look", hasBegun));
    const { count, otherNamedAt = 0 } = all;
    const told = this.#indexOf === undefined ? all.told : lastHolder(all.told);
    const lost = told.find(({ state }) => state === "gone" || state === "changed");
    if (lost !== undefined) return lost.state as "gone" | "changed";
    const known = told.filter(({ state }) => state === "here");
    if (known.length === 0) return undefined;
    const id = commonId(known);
    this.#id = Math.max(nextId(this.#executor.wall()), ...known.map((one) => one.id + 1));
    // Its program may have followed the table that had the name meanwhile, and have begun anew there; but not if it has taken
    // changes of this one since.
    const isFormer = known.every(({ after }) => after.timestampUs < otherNamedAt * 1000);
    if (isFormer && begunAt(id) < otherNamedAt) return "changed";
    if (this.#indexOf === undefined) return placesOf(told, count) ?? "gone";
    // The partition may have passed the hash key on to a child since.
    const holder = known[0]!;
    const own = countsUpTo(holder.count).find((one) => this.#indexOf!(one) === holder.index);
    return [placeOf(holder, own ?? holder.count)];
  }

  /** Tells the meta leader that it begins in this table. @returns False if it stands in a table that had the name before */
  async mayBegin(): Promise<boolean> {
    return !await this.#record("begin", { timeoutMs: TIMEOUT_MS });
  }

  /** Tells the meta leader that it stands in this table. The next run repeats that, so a meta outage stops no consumer. */
  async adopt(): Promise<void> {
    await this.#record("adopt", { timeoutMs: ADOPT_MS, asksOnce: true }).catch(() => {});
  }

  async #record(
    step: RequestOf<typeof SubscriptionTable>["step"],
    options: MetaCallOptions,
  ): Promise<boolean> {
    const { name: table, resolver } = this.#state;
    const request = { table, tableId: this.#home!.tableId, name: this.#name, step };
    try {
      const response = await resolver.meta.call(SubscriptionTable, request, {
        ...options,
        isRead: true,
      });
      return response.isElsewhere;
    } catch (error) {
      // A leader or proxy that speaks only protocol 1 keeps no such records.
      if (hasCode(error, Err.HANDLER_NOT_FOUND)) return false;
      throw error;
    }
  }

  /** It stands there from now on, wherever it was not further. @param hasBegun See {@link nameWhile} */
  async keep(places: readonly FeedPlace[], hasBegun = true): Promise<void> {
    this.#id ||= nextId(this.#executor.wall());
    await this.#acrossSplits(() => this.#keepOnce(places, hasBegun));
  }

  async #keepOnce(places: readonly FeedPlace[], hasBegun: boolean): Promise<void> {
    const map = await this.#map();
    const name = this.nameWhile(hasBegun);
    const told = await Promise.all(places.map(({ index, decree, timestampUs, taken }) => {
      return this.#ask(map, index, name, "set", { decree, timestampUs }, taken);
    }));
    await this.#keepHalves(places);
    // Another program may have begun under the name at the same time.
    this.#id = commonId(told);
  }

  /** Halves that partitions have given away since these places are followed later, from their first change on. */
  async #keepHalves(places: readonly FeedPlace[]): Promise<void> {
    const map = await this.#map();
    const { partitionCount: count } = map;
    const own = this.#indexOf === undefined
      ? Array.from({ length: count }, (_, index) => index)
      : [this.#indexOf(count)];
    const halves = own.filter((one) => !places.some(({ index }) => index === one));
    const name = this.nameWhile(false);
    await Promise.all(halves.map((index) => this.#ask(map, index, name, "set", LOG_BEGIN)));
  }

  /** Its follower will not come back. @throws {StoreError} Of unknown outcome, or refused by every partition */
  async end(): Promise<void> {
    // The one that is there now: if a request comes late, the next one may have begun.
    const { told } = await this.#acrossSplits(() => this.#all("look"));
    this.#id = commonId(told.filter(({ id }) => id !== 0));
    await this.#acrossSplits(() => this.#endOnce()).catch((error: unknown) => {
      const isRefused = error instanceof StoreError && error.outcome === "not done";
      // Every partition refuses what is never allowed; of another error the others know nothing, and may have ended it.
      if (!isRefused || adviceOf(error.code) === "never") throw error;
      throw new StoreError(Err.OUTCOME_UNKNOWN, error.detail, { cause: error });
    });
    await this.#record("forget", { timeoutMs: TIMEOUT_MS }).catch((error: StoreError) => {
      throw new StoreError(Err.OUTCOME_UNKNOWN, error.detail, { cause: error });
    });
  }

  async #endOnce(): Promise<void> {
    await Promise.all([this.#all("end"), this.#all("end", false)]);
    // A half that was cut before its parent heard of the end has it from there.
    await this.#all("end", false);
  }

  /** Begins a step anew that has met a split: some partitions have done it by then, and doing it twice changes nothing. */
  async #acrossSplits<T>(step: () => Promise<T>): Promise<T> {
    const deadline = this.#executor.now() + TIMEOUT_MS;
    for (;;) {
      try {
        return await step();
      } catch (error) {
        const { map } = this.#state.resolver;
        const isSplit = error instanceof StoreError &&
          error.code === Err.PARENT_PARTITION_MISUSED &&
          map?.tableId === this.#home?.tableId && map?.moves === this.#home?.moves;
        if (!isSplit || this.#executor.now() >= deadline) throw error;
      }
    }
  }

  async #map(): Promise<RouteMap> {
    const map = await this.#state.resolver.load(this.#executor.now() + TIMEOUT_MS, true);
    this.#home ??= map;
    return map;
  }

  async #all(step: "look" | "end", hasBegun = true) {
    const map = await this.#map();
    const { partitionCount: count, otherNamedAt } = map;
    const own = this.#indexOf === undefined
      ? Array.from({ length: count }, (_, index) => index)
      : [...new Set(countsUpTo(count).map(this.#indexOf))];
    const name = this.nameWhile(hasBegun);
    const asked = own.map((index) => this.#ask(map, index, name, step, LOG_BEGIN));
    return { told: await Promise.all(asked), count, otherNamedAt };
  }

  async #ask(
    { moves, tableId, partitionCount, term = 0 }: RouteMap,
    index: number,
    name: string,
    step: RequestOf<typeof Subscription>["step"],
    after: RequestOf<typeof Subscription>["after"],
    taken = 0,
  ): Promise<Told & { readonly id: number }> {
    const { decree, timestampUs } = after;
    const request = {
      partition: 0,
      name,
      step,
      after: { decree, timestampUs },
      count: partitionCount,
      taken,
      id: this.#id,
      term,
    };
    const pin = { moves, tableId, partitionCount, index };
    const timing = {
      kind: "read" as const,
      startedAt: this.#executor.now(),
      timeoutMs: TIMEOUT_MS,
    };
    const target = { hashKey: EMPTY, sortKey: EMPTY, pin };
    const call = new Call(this.#state, SPEC, request, target, timing);
    return { ...await this.#executor.run(call), index };
  }
}

/** An id is a time in units of so many ms, and 16 random bits: the later one of two is the larger one. */
const ID_MS = 16;

/** @param wall Unix ms. */
function nextId(wall: number): number {
  const [random] = crypto.getRandomValues(new Uint16Array(1)) as unknown as [number];
  return Math.floor(wall / ID_MS) * 0x1_0000 + random;
}

/** When a generation began, Unix ms; far too early for an ID that was stored without a time. */
function begunAt(id: number): number {
  return Math.floor(id / 0x1_0000) * ID_MS;
}

/** The generation that all partitions name; 0 = they do not agree, or are older than generations. */
function commonId(told: readonly { readonly id: number }[]): number {
  const [first = { id: 0 }] = told;
  return told.every(({ id }) => id === first.id) ? first.id : 0;
}

/** The partition counts that a table may have had, from the current one downward. */
function countsUpTo(count: number): number[] {
  return count % 2 === 0 ? [count, ...countsUpTo(count / 2)] : [count];
}

/** Of the partitions that have had one hash key, newest first, the one that has the subscription's position, if any. */
function lastHolder<T extends Told>(told: readonly T[]): T[] {
  const holders = told.filter(({ state }) => state !== "unknown" && state !== "unborn");
  const holder = holders.find(({ isFirst }) => !isFirst) ?? holders.at(-1);
  return holder === undefined ? [] : [holder];
}

/**
 * The partitions as they were when the subscription was followed last. What they say of their count does not matter: each
 * answers at another moment, and halves are born in between.
 *
 * @param count Partitions of the table now.
 * @returns `undefined` if one has forgotten the subscription that was not born since
 */
export function placesOf(told: readonly Told[], count: number): readonly FeedPlace[] | undefined {
  const strange = new Map(
    told.filter(({ state, isFirst }) => state === "unknown" || state === "unborn" || isFirst)
      .map(({ index, state }) => [index, state]),
  );
  const places = told.filter(({ state }) => state === "here").flatMap((one) => {
    const { index, isFirst } = one;
    // A child that is still at its first mutation follows its parent, which may have changes from before the split.
    if (isFirst && !strange.delete(index)) return [];
    // Halves that know nothing of it were given away after this place.
    let whole = count;
    for (let half = count / 2; Number.isInteger(half) && index < half; half /= 2) {
      const others = [];
      for (let other = index + half; other < count; other += whole) others.push(other);
      if (!others.every((other) => strange.has(other))) break;
      for (const other of others) strange.delete(other);
      whole = half;
    }
    return placeOf(one, whole);
  });
  return [...strange.values()].some((state) => state === "unknown") ? undefined : places;
}

function placeOf({ index, after }: Told, count: number): FeedPlace {
  return { index, count, ...after, taken: 0 };
}

/** @throws {StoreError} INVALID_ARGUMENT */
export function checkSubscriptionName(name: string): void {
  if (typeof name === "string" && SUBSCRIPTION_NAME.test(name)) return;
  const text = `The name of a subscription is ${JSON.stringify(name)}: expected 1 to 64 letters, ` +
    `digits, "_", "-" or "."`;
  throw new StoreError(Err.INVALID_ARGUMENT, text);
}
