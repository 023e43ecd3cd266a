// Answers those who follow the changes of partitions here: from memory, from the log, or when something comes. Invariants:
// only what can be read is told, in the order of decrees and never from before the position that was asked for; a follower that
// waits is answered when the server stops; who is far behind takes turns with his like. docs/internals/clients.md, "Change feeds".

import { Semaphore } from "../../../../src/base/async.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err } from "../../../../src/base/errors.ts";
import { type PartitionId, type TableId, tableOf } from "../../../../src/base/ids.ts";
import type { Metrics } from "../../../../src/observe/metrics.ts";
import type { IncomingCall, RpcServer } from "../../../../src/rpc/contract.ts";
import type { LogPosition } from "../../../../src/schema/log_position.ts";
import {
  type AskedPlace,
  Changes,
  type ReachedPlace,
} from "../../../../src/schema/messages/changes_rpc.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import { threadMemory } from "../../../../src/runtime/thread_memory.ts";
import { oldestPosition, positionOf, readAgain, readChanges } from "../../copies/changes.ts";
import type { ShardHost, ShardService } from "../../service.ts";
import { type FeedMutation, feedMutation } from "./feed_mutation.ts";
import { search } from "./found.ts";
import { lagsOf, type Subscriber, type SubscriptionLag, Subscriptions } from "./subscriptions.ts";
import { Tail } from "./tail.ts";
import type { LeaseGate } from "../../link/control_link.ts";
import type { Replica } from "../../replica.ts";

/** Starts the desk of a shard. */
export function startFeeds(host: ShardHost): ShardService {
  const desk = new FeedDesk(host);
  desk.register(host.server);
  return desk;
}

/** What the desk needs of its shard. */
export interface FeedHost extends Pick<ShardHost, "clock" | "logger" | "drivers"> {
  /** Only while it holds a primary knows what is newest. */
  readonly lease: Pick<LeaseGate, "covers">;
  readonly tables: { nameOf(table: TableId): string | undefined };
}

/** Since the start, and now. */
export interface FeedCounters {
  readonly waiting: number;
  readonly changes: number;
  readonly logBytes: number;
  readonly lags: readonly SubscriptionLag[];
}

type Request = RequestOf<typeof Changes>;
type Call = IncomingCall<ResponseOf<typeof Changes>>;

/** Bounds of what one answer may cost, whatever was asked for. */
const ANSWER_BYTES_MAX = 4 * 1024 * 1024;
const WAIT_MS_MAX = 60_000;
/** So much log is looked at for one answer, and at one time. */
const LOOKED_BYTES_MAX = 8 * 1024 * 1024;
const READ_BYTES = 1024 * 1024;
const READ_MUTATIONS = 10_000;
/** So many read old log at the same time. */
const READERS_MAX = 2;
/** So often it is looked whether everything is still at its end; then who asks has to come again. */
const ROUNDS_MAX = 10;
/** So often it is looked whether those who wait may still read. */
const RIGHTS_MS = 500;
/** An unused end of a partition is forgotten after so long. */
const IDLE_MS = 10_000;

/** Recent mutations, and the changes of responses that are being assembled. */
const memory = threadMemory.accounts.feeds;

/** A request on its way. */
class Follower {
  /** By place. */
  readonly reached: ReachedPlace[] = [];
  /** Where it waits, by place; none if it does not. */
  tails: readonly (Tail<Follower> | undefined)[] = [];
  /** Bytes of changes found, and of log looked at. */
  bytes = 0;
  looked = 0;
  readonly bytesMax: number;
  /** Absent: it reads for itself. */
  readonly subscriber: Subscriber | undefined;

  constructor(readonly request: Request, readonly call: Call, readonly until: number) {
    this.bytesMax = Math.min(request.bytesMax, ANSWER_BYTES_MAX);
    const { subscription: name, subscriptionId: id } = request;
    this.subscriber = name === "" ? undefined : { name, id, who: call.who };
  }

  /** It has something to tell, or asked for places alone. */
  get isReady(): boolean {
    return this.request.places.some(({ at }) => at !== "behind") ||
      this.reached.some(({ state, changes, behind }) =>
        state !== "read" || changes.length > 0 || behind > 0
      );
  }

  /** Enough for one answer. */
  get isFull(): boolean {
    if (this.bytes > 0 && memory.isExceeded) return true;
    return this.bytes >= this.bytesMax || this.looked >= LOOKED_BYTES_MAX;
  }
}

interface Entry {
  readonly tail: Tail<Follower>;
  readonly unsubscribe: () => void;
  /** Since then others hear sooner of what is new. */
  readonly isLeader: boolean;
  /** Monotonic ms. */
  usedAt: number;
}

/** See the file comment. One per shard. */
export class FeedDesk implements ShardService {
  readonly #host: FeedHost;
  readonly #tails = new Map<Replica, Entry>();
  readonly #waiting = new Set<Follower>();
  readonly #readers = new Semaphore(READERS_MAX);
  readonly #subscriptions: Subscriptions;
  #rightsAt = 0;
  #changes = 0;
  #logBytes = 0;
  #isClosed = false;

  constructor(host: FeedHost) {
    this.#host = host;
    this.#subscriptions = new Subscriptions(host);
  }

  get counters(): FeedCounters {
    const { drivers, clock } = this.#host;
    const lags = [...lagsOf(drivers.values(), clock.now().wall)];
    return { waiting: this.#waiting.size, changes: this.#changes, logBytes: this.#logBytes, lags };
  }

  register(server: RpcServer): void {
    server.handle(Changes, (request, call) => this.#take(request, call));
    this.#subscriptions.register(server);
  }

  /** Time passes: answers who has waited long enough, and whose partition is served elsewhere now. */
  tick(): void {
    const { mono } = this.#host.clock.now();
    this.#subscriptions.tick();
    const isRightsTime = mono >= this.#rightsAt + RIGHTS_MS;
    if (isRightsTime) this.#rightsAt = mono;
    for (const follower of this.#waiting) {
      const isBlind = follower.tails.includes(undefined);
      const isOver = isBlind || mono >= follower.until || follower.call.isGone === true;
      if (isOver || (isRightsTime && this.#mustHear(follower))) this.#answer(follower);
    }
    for (const [driver, entry] of this.#tails) {
      const isHere = this.#host.drivers.get(driver.partition) === driver && isMember(driver) &&
        entry.isLeader === (driver.core.status === "primary");
      if (!entry.tail.isIdle) entry.usedAt = mono;
      if (!isHere || mono - entry.usedAt >= IDLE_MS) this.#forget(driver);
      else if (memory.isExceeded) entry.tail.forget();
    }
  }

  collect({ feeds }: Pick<Metrics, "feeds">): void {
    const { waiting, changes, logBytes, lags } = this.counters;
    feeds.subscribers.child().set(waiting);
    feeds.changes.child().value = changes;
    feeds.logReadBytes.child().value = logBytes;
    feeds.lagSeconds.clear();
    for (const { partition, name, seconds } of lags) {
      const table = this.#host.tables.nameOf(tableOf(partition)) ?? "unknown";
      feeds.lagSeconds.child(table, name).raise(seconds);
    }
  }

  /** Answers every follower: a server that stops waits for its requests. */
  stopServing(): void {
    this.#isClosed = true;
    this.#subscriptions.close();
    for (const follower of this.#waiting) this.#answer(follower);
    for (const driver of this.#tails.keys()) this.#forget(driver);
  }

  #take(request: Request, call: Call): void {
    const { mono } = this.#host.clock.now();
    const until = Math.min(mono + Math.min(request.waitMs, WAIT_MS_MAX), call.deadline);
    const follower = new Follower(request, call, until);
    const refusal = this.#refusalOf(follower);
    if (refusal !== undefined) return call.fail(refusal.error, refusal.detail);
    this.#serve(follower).catch((error) => {
      this.#host.logger.warn("Cannot read the changes of a partition", { error: String(error) });
      call.fail(Err.INTERNAL, "The log cannot be read; see the server's log");
    }).finally(() => memory.usedBytes -= follower.bytes);
  }

  /** Why a request is not answered, as rights are now. */
  #refusalOf({ request, call, subscriber }: Follower) {
    for (const { partition } of request.places) {
      const driver = this.#host.drivers.get(partition);
      const refusal = driver?.guard.forbids(call.who, Changes.rights) ??
        (driver && subscriber && this.#subscriptions.refusal(driver, subscriber));
      if (refusal !== undefined && refusal !== "ended") return refusal;
    }
    return undefined;
  }

  /** Whether one that waits may not read any more, or its subscription has ended. */
  #mustHear(follower: Follower): boolean {
    return this.#refusalOf(follower) !== undefined ||
      follower.request.places.some(({ partition }) => this.#hasEnded(follower, partition));
  }

  #hasEnded({ subscriber }: Follower, partition: PartitionId): boolean {
    const driver = this.#host.drivers.get(partition);
    return driver !== undefined && subscriber !== undefined &&
      this.#subscriptions.refusal(driver, subscriber) === "ended";
  }

  async #serve(follower: Follower): Promise<void> {
    let places: readonly AskedPlace[] = follower.request.places;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      for (const [i, place] of places.entries()) {
        // A follower whose place is not kept any more must not go on as if it were.
        const hasEnded = place.at === "behind" && this.#hasEnded(follower, place.partition);
        follower.reached[i] = hasEnded
          ? unread(place, "changed")
          : this.#fromTail(follower, place) ?? await this.#look(follower, place);
      }
      // What was looked at first may be behind again.
      places = places.map((place, i) => {
        const { after, taken } = follower.reached[i]!;
        return { ...place, after, taken };
      });
      if (round === 0) this.#keepPlaces(follower);
      if (follower.isReady || this.#isClosed) break;
      if (this.#wait(follower)) return;
    }
    this.#reply(follower);
  }

  /** @returns False if something came while the others were looked at. */
  #wait(follower: Follower): boolean {
    const tails = follower.reached.map(({ partition }) => this.#tailOf(partition));
    const isThere = tails.every((tail, i) => {
      return tail === undefined || tail.place.decree === follower.reached[i]!.after.decree;
    });
    if (!isThere) return false;
    this.#waiting.add(follower);
    follower.tails = tails;
    for (const tail of tails) tail?.enter(follower, follower.request.filter);
    return true;
  }

  /** Who asks on behalf of a subscription has taken what was before. */
  #keepPlaces({ request: { places }, reached, subscriber }: Follower): void {
    if (subscriber === undefined) return;
    for (const [i, { partition, after, at, taken }] of places.entries()) {
      const driver = this.#host.drivers.get(partition);
      const isRead = at === "behind" && taken === 0 && reached[i]!.state === "read";
      if (driver !== undefined && isRead) this.#subscriptions.move(driver, subscriber, after);
    }
  }

  /** Out of what is decoded already. */
  #fromTail(follower: Follower, { partition, at, after, taken }: AskedPlace) {
    const tail = at === "behind" && taken === 0 ? this.#tailOf(partition) : undefined;
    const mutations = tail?.behind(after);
    if (mutations === undefined) return undefined;
    return this.#read(follower, tail!.driver, after, mutations, 0);
  }

  async #look(follower: Follower, asked: AskedPlace): Promise<ReachedPlace> {
    const { partition, at, after, taken } = asked;
    const driver = this.#host.drivers.get(partition);
    if (driver === undefined || !isMember(driver)) return unread(asked, "away");
    if (at === "newest") return await this.#newest(driver, asked);
    if (at === "oldest") return await this.#oldest(driver, asked);
    if (follower.isFull) return this.#read(follower, driver, after, [], taken);
    const { core } = driver;
    // Committed, and not to be read yet.
    if (after.decree > core.applied && after.decree <= core.committed) {
      return unread(asked, "ahead");
    }
    const limits = {
      bytesMax: READ_BYTES,
      mutationsMax: READ_MUTATIONS,
      until: core.applied,
    };
    const first = Math.min(after.decree + (taken > 0 ? 0 : 1), core.applied);
    const isCached = core.timestampOf?.(first) !== undefined;
    const look = () => taken > 0 ? readAgain(driver, after) : readChanges(driver, after, limits);
    const read = isCached ? await look() : await this.#readers.run(look);
    if (read.kind === "otherHistory") return unread(asked, "changed");
    // Soon it can be told.
    if (read.kind === "coming") return unread(asked, "ahead");
    if (read.kind !== "mutations") return unread(asked, read.kind);
    if (!isCached) this.#logBytes += read.bytes;
    return this.#read(follower, driver, after, read.mutations.map(feedMutation), taken);
  }

  /** What passes of the mutations behind `after`, as much as fits into the answer. */
  #read(
    follower: Follower,
    driver: Replica,
    after: LogPosition,
    mutations: readonly FeedMutation[],
    taken: number,
  ): ReachedPlace {
    const state = { ...stateOf(driver), after, taken };
    const load = mutations.findIndex(({ isLoad }) => isLoad);
    if (load === 0) return { ...state, state: "loaded" };
    const behind = driver.core.applied - after.decree;
    if (follower.isFull) return { ...state, behind };
    const { filter, wantsOld } = follower.request;
    const own = load < 0 ? mutations : mutations.slice(0, load);
    const { found, looked } = search(own, filter, taken, follower.bytesMax - follower.bytes);
    if (looked === 0) return { ...state, behind };
    this.#changes += found.count;
    follower.bytes += found.bytes;
    memory.usedBytes += found.bytes;
    for (let i = 0; i < looked; i++) follower.looked += own[i]!.bytes;
    const { decree, timestampUs } = own[looked - 1]!;
    return {
      ...state,
      after: { decree, timestampUs },
      taken: 0,
      behind: driver.core.applied - decree,
      changes: found.encoded(wantsOld),
    };
  }

  /** Only who leads knows what is newest. */
  async #newest(driver: Replica, asked: AskedPlace): Promise<ReachedPlace> {
    const { core } = driver;
    const isSure = core.status === "primary" && core.readable && this.#host.lease.covers(core);
    const after = isSure ? await positionOf(driver, core.applied) : undefined;
    return after === undefined ? unread(asked, "away") : { ...stateOf(driver), after };
  }

  async #oldest(driver: Replica, asked: AskedPlace): Promise<ReachedPlace> {
    const oldest = await oldestPosition(driver);
    if (oldest === undefined) return unread(asked, "gone");
    const { decree, timestampUs, isFirst = false } = oldest;
    return { ...stateOf(driver), after: { decree, timestampUs }, isFirst };
  }

  // ---- those who wait ---------------------------------------------------------------------------------------------

  /** The end of a partition, up to now; `undefined` if it is not here, or its last timestamp is not in memory. */
  #tailOf(partition: PartitionId): Tail<Follower> | undefined {
    const driver = this.#host.drivers.get(partition);
    if (driver === undefined || !isMember(driver) || this.#isClosed) return undefined;
    const known = this.#tails.get(driver);
    if (known !== undefined) {
      known.usedAt = this.#host.clock.now().mono;
      if (known.tail.advance()) return known.tail;
      this.#forget(driver);
    }
    const { core, store } = driver;
    const decree = core.applied;
    const isBase = decree === store.base.decree;
    const timestampUs = isBase ? store.base.timestampUs : core.timestampOf?.(decree);
    return timestampUs === undefined ? undefined : this.#open(driver, { decree, timestampUs });
  }

  #open(driver: Replica, place: LogPosition): Tail<Follower> {
    const tail = new Tail<Follower>(driver, place, (followers) => {
      for (const follower of followers) this.#answer(follower);
    });
    const unsubscribe = driver.onApplied(() => {
      if (driver.core.applied > tail.place.decree && !tail.advance()) this.#forget(driver);
    });
    const isLeader = driver.core.status === "primary";
    this.#tails.set(driver, { tail, unsubscribe, isLeader, usedAt: this.#host.clock.now().mono });
    return tail;
  }

  #forget(driver: Replica): void {
    const { tail, unsubscribe } = this.#tails.get(driver)!;
    this.#tails.delete(driver);
    unsubscribe();
    tail.forget();
    for (const follower of tail.waiters) this.#answer(follower);
  }

  /** A waiting follower hears how far everything is, and what was found for it. */
  #answer(follower: Follower): void {
    if (!this.#waiting.delete(follower)) return;
    for (const [i, tail] of follower.tails.entries()) {
      if (tail === undefined) continue;
      const found = tail.leave(follower);
      this.#changes += found?.count ?? 0;
      const changes = found?.encoded(follower.request.wantsOld) ?? EMPTY;
      follower.reached[i] = { ...stateOf(tail.driver), after: tail.place, changes };
    }
    this.#reply(follower);
  }

  /** Rights may have been taken away while it waited. */
  #reply(follower: Follower): void {
    const { call, reached } = follower;
    const refusal = this.#refusalOf(follower);
    if (refusal === undefined) call.reply({ places: reached });
    else call.fail(refusal.error, refusal.detail);
  }
}

/** Whether a replica has what its partition committed, and its table lets it tell. */
function isMember({ core, guard }: Replica): boolean {
  const { status } = core;
  return (status === "primary" || status === "secondary") && guard.denies("read") === undefined;
}

/** Of a place that was read, all but how far. */
function stateOf({ partition, core, guard }: Replica) {
  return {
    partition,
    state: "read" as const,
    taken: 0,
    count: guard.count,
    isLeader: core.status === "primary",
    behind: 0,
    isFirst: false,
    changes: EMPTY,
  };
}

function unread(
  { partition, after, taken }: AskedPlace,
  state: ReachedPlace["state"],
): ReachedPlace {
  const rest = { count: 0, isLeader: false, behind: 0, isFirst: false, changes: EMPTY };
  return { partition, state, after, taken, ...rest };
}
