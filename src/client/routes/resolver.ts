// Keeps the routes of one table fresh: asks meta when an operation found them missing or wrong, and every few seconds
// of use whose the name is, which nothing else would tell: servers go on serving a table that was renamed. Invariant: at
// most one query (and during a meta outage one probe) is in flight per table, however many operations wait for it, and queries keep a distance, so that a
// broken server does not turn into a storm at meta. docs/internals/clients.md, "Routes".

import { realTime } from "../../base/real_time.ts";
import { sleep } from "../../base/async.ts";
import type { Clock, Now } from "../../base/clock.ts";
import { ClusterTime, hasStepped, logClockEvents } from "../../base/cluster_time.ts";
import { adviceOf, Err, isRetryable, StoreError } from "../../base/errors.ts";
import { NAME_LEASE_MS, QueryConfig, TIME_UNDECIDED } from "../../schema/messages/meta_rpc.ts";
import { hasOldServer, tooOld } from "../../schema/cluster_version.ts";
import { isSamePolicy } from "../../schema/redis_policy.ts";
import type { MetaClient } from "./meta_client.ts";
import type { ClientLog } from "../options.ts";
import type { RequestOf } from "../../schema/messages/rpc.ts";
import { type RouteAnswer, type RouteMap, updateRoutes } from "./route_map.ts";

/** Least distance between the end of a query and the next one, ms. */
const GAP_MS = 40;
/** A query may try this long, over all meta servers. */
const QUERY_MS = 2000;

/** Who waits to hear whose the name is waits so long: without an answer the known routes are the best guess, ms. */
const CONFIRM_MS = 300;

/** For how long, and how often, a query is repeated while the leader decides the cluster time, in ms. */
const UNDECIDED_MS = 2000;
const UNDECIDED_PAUSE_MS = 100;
/** Pause between two attempts to confirm a name while no meta leader responds, ms. */
const AWAY_GAP_MS = 250;

/** Meta says that the name is no table's now: it is being taken from one, or another one is being made. */
const BETWEEN_TABLES: ReadonlySet<number> = new Set([Err.BUSY_DROPPING, Err.BUSY_CREATING]);

/** A timer takes no more. */
const TIMER_MS_MAX = 0x7fffffff;

interface RouteOutcome {
  readonly code: number;
  readonly detail: string;
}

const NO_ANSWER: RouteOutcome = {
  code: Err.TIMEOUT,
  detail: "No meta server returned the table's routes within the deadline",
};

/** Hears how a refresh ended: 0, or an error code and what was said. */
export type RouteListener = (code: number, detail: string) => void;

/** See the file comment. */
export class Resolver {
  readonly table: string;
  readonly meta: MetaClient;
  readonly #clock: Clock;
  readonly #log: ClientLog;
  #map: RouteMap | undefined;
  /** Meta has said that the table has lost the name: silence of meta does not bring {@link #map} back into use. */
  #isLost = false;
  /** Of the cluster that the table was in before. */
  #former: RouteMap | undefined;
  /** As of when {@link #map} is, by the leader of meta that told it. */
  #asOf: RouteAnswer["asOf"];
  #version = 0;
  #revision = 0;
  #listeners: RouteListener[] = [];
  /** They wait for the name alone. */
  #nameListeners: RouteListener[] = [];
  #isAsking = false;
  #askedAt = -Infinity;
  /** When the question was asked whose answer the name rests on, monotonic ms. */
  #confirmedAt = -Infinity;
  /** Of the cluster that has the table. */
  readonly #time: ClusterTime;
  /** The clocks when the last completed query was sent. */
  #queriedAt: Now | undefined;
  #isMetaAway = false;
  #isProbing = false;

  constructor(table: string, meta: MetaClient, clock: Clock, log: ClientLog) {
    this.table = table;
    this.meta = meta;
    this.#clock = clock;
    this.#log = log;
    this.#time = new ClusterTime({ onEvent: logClockEvents(log) });
  }

  /** The cluster time as far as it is known, and otherwise the system clock. */
  now(): Now {
    return this.#time.read(this.#clock.now());
  }

  /** Whether {@link now} is current. If not, the next operation asks meta, as it does when the name has to be confirmed. */
  knowsTime(): boolean {
    const now = this.#clock.now();
    // The machine may have been suspended, and then the monotonic clock is behind.
    if (this.#time.isKnown && hasStepped(now, this.#queriedAt ?? now)) {
      this.#confirmedAt = -Infinity;
    }
    return now.mono - this.#confirmedAt < NAME_LEASE_MS;
  }

  /** The newest picture, if any; none after meta has said that the table has lost the name. */
  get map(): RouteMap | undefined {
    return this.#isLost ? undefined : this.#map;
  }

  /**
   * The picture for a read that began when the table had moved so many times: it goes on where it began, as long as that
   * cluster answers. The newest one if that was longer ago.
   */
  mapFor(moves: number): RouteMap | undefined {
    return this.#former?.moves === moves ? this.#former : this.map;
  }

  /** Whether the last query found no meta leader. */
  get isMetaAway(): boolean {
    return this.#isMetaAway;
  }

  /** Grows with every answer of meta; 0 = none yet. */
  get version(): number {
    return this.#version;
  }

  /** The table's revision in the last response that resolved its name; 0 = unknown. Writes carry it. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * Whether the name is still known to be this table's at `now`, monotonic ms. Who goes on using it never has to wait
   * for that: meta is asked again in time.
   */
  isCurrent(now: number): boolean {
    const age = now - this.#confirmedAt;
    if (age < NAME_LEASE_MS / 2 || this.#isProbing) return true;
    if (age >= NAME_LEASE_MS) return false;
    if (this.#isAsking || this.#map === undefined) return true;
    void (this.#isMetaAway ? this.#probe(this.#map) : this.#confirm(this.#map, QUERY_MS));
    return true;
  }

  /** Asks whose the name is, after {@link isCurrent} said no, and tells the listener when the routes are right. */
  confirm(listener: RouteListener): void {
    this.#nameListeners.push(listener);
    if (!this.#isAsking) void this.#confirm(this.#map!, CONFIRM_MS);
  }

  /** Asks meta, or joins the question that is on its way, and tells the listener. */
  refresh(listener: RouteListener): void {
    this.#listeners.push(listener);
    if (!this.#isAsking) void this.#ask();
  }

  /**
   * The routes of an operation that has to know all of them. Without an answer of meta the known ones are the best
   * guess, as for every operation; while none are known, meta is asked again until the deadline.
   *
   * @param deadline Monotonic ms.
   * @param isFresh Asks although some are known.
   * @throws {StoreError} The refusal of meta; at the deadline its last failure, or TIMEOUT
   */
  async load(deadline: number, isFresh = false): Promise<RouteMap> {
    const isKnown = this.map !== undefined && !isFresh && this.knowsTime();
    if (isKnown && this.isCurrent(this.#clock.now().mono)) return this.map!;
    let last: RouteOutcome = NO_ANSWER;
    for (;;) {
      const outcome = await this.#refreshed(deadline - this.#clock.now().mono);
      const { code, detail } = outcome;
      const isForbidden = adviceOf(code) === "never";
      if (outcome === NO_ANSWER) this.#confirmedAt = this.#clock.now().mono;
      if (this.map !== undefined && !isForbidden) return this.map;
      // Meta is the first to know of a user: waiting does not help.
      if (isForbidden || code === Err.UNAUTHENTICATED) throw new StoreError(code, detail);
      if (outcome !== NO_ANSWER) last = outcome;
      if (this.#clock.now().mono >= deadline) {
        throw new StoreError(last.code, last.detail, { retryable: isRetryable(last.code, true) });
      }
    }
  }

  /** How the next refresh ends, or that it takes longer than `ms`. */
  #refreshed(ms: number): Promise<RouteOutcome> {
    return new Promise((resolve) => {
      const timer = realTime.setTimeout(
        () => resolve(NO_ANSWER),
        Math.max(0, Math.min(ms, TIMER_MS_MAX)),
      );
      this.refresh((code, detail) => {
        realTime.clearTimeout(timer);
        resolve({ code, detail });
      });
    });
  }

  async #ask(): Promise<void> {
    this.#isAsking = true;
    const gap = this.#askedAt + GAP_MS - this.#clock.now().mono;
    if (gap > 0) await sleep(gap);
    // Nothing is known about meta before the first query, and an operation without routes cannot wait long.
    const isFirst = this.#askedAt === -Infinity && this.meta.servers.addresses.length > 0;
    const isBrief = this.#isMetaAway || isFirst;
    let outcome = await this.#query([], isBrief ? CONFIRM_MS : QUERY_MS, isBrief);
    const isReplaced = this.#isMetaAway && await this.#askServers();
    // The servers know of no outage, so the leader may only be slow.
    if (isBrief && this.#isMetaAway && !isReplaced) outcome = await this.#query([], QUERY_MS);
    const { answer, askedAt, code, detail } = outcome;
    if (answer !== undefined) {
      this.#take(answer);
      this.#asOf = answer.asOf;
      this.#confirmedAt = askedAt;
    }
    this.#askedAt = this.#clock.now().mono;
    this.#isAsking = false;
    const listeners = [...this.#listeners, ...this.#nameListeners];
    this.#listeners = [];
    this.#nameListeners = [];
    for (const listener of listeners) listener(isReplaced ? Err.OK : code, detail);
  }

  /** Takes the routes from replica servers, which provide them during a meta outage. @returns Whether they did. */
  async #askServers(): Promise<boolean> {
    if (this.#isLost) return false;
    const map = this.#map;
    // Behind a proxy, the servers of other tables may belong to another cluster.
    const members = map && [...new Set(map.routes.flatMap((route) => route.members))];
    const sent = this.#clock.now();
    const found = await this.meta.servers.find({ table: this.table, tableId: 0 }, members);
    if (found === undefined) return false;
    const isMeant = map === undefined
      ? found.writesGoTo.length === 0
      : found.tableId === map.tableId && found.partitionCount >= map.partitionCount;
    if (!isMeant) return false;
    const { otherNamedAt, keepsOld } = map ?? {};
    const revision = Math.max(found.revision, this.#revision);
    this.#take({
      ...found,
      revision,
      otherNamedAt,
      keepsOld,
      store: "",
      asOf: undefined,
      time: undefined,
    });
    this.#asOf = undefined;
    // A time that the leader has told is more precise, because the servers may have waited for each other.
    if (!this.#time.isKnown) this.#hearTime(sent, found.time);
    return true;
  }

  #hearTime(sent: Now, time: number): void {
    this.#time.hear(this.#clock.now(), sent, time);
    this.#clock.onClusterTime?.(sent, time);
  }

  /** Makes the next picture of an answer. */
  #take(answer: RouteAnswer): void {
    const cluster = this.meta.clusterName ?? this.#map?.cluster ?? "";
    const next = { ...updateRoutes(this.#map, answer), cluster };
    this.meta.servers.learn(answer.nodes, { cluster, store: next.store });
    if (this.#map !== undefined && this.#map.moves !== next.moves) this.#former = this.#map;
    this.#map = next;
    this.#revision = answer.revision;
    this.#isLost = false;
    this.#version++;
  }

  /** Asks whose the name is, by the routes of one partition; for all of them if it is another table's, or none's. */
  async #confirm(map: RouteMap, timeoutMs: number): Promise<void> {
    this.#isAsking = true;
    const { answer, askedAt, code, detail } = await this.#query([0], timeoutMs, this.#isMetaAway);
    const isSame = answer === undefined ? isAway(code) : isSameTable(map, answer);
    if (!isSame) {
      // From here on nothing may use the routes of before, also if meta does not answer again: they lead to a table that
      // has lost the name.
      if (answer !== undefined) {
        this.#take(answer);
        this.#asOf = undefined;
      }
      this.#confirmedAt = -Infinity;
      return await this.#ask();
    }
    if (answer !== undefined) this.#renew(map, answer, askedAt);
    this.#isAsking = false;
    const listeners = this.#nameListeners;
    this.#nameListeners = [];
    for (const listener of listeners) listener(code, detail);
    if (this.#listeners.length > 0) void this.#ask();
  }

  /** Takes a response that confirms the table's name. Its settings may have changed. */
  #renew(map: RouteMap, answer: RouteAnswer, askedAt: number): void {
    const { revision, redisPolicy } = answer;
    this.#confirmedAt = askedAt;
    this.#revision = revision;
    if (!isSamePolicy(map.redisPolicy, redisPolicy)) {
      this.#map = { ...map, redisPolicy, colocation: redisPolicy.colocation };
    }
  }

  /** Looks for a leader that was away. No operation waits for this, and it runs beside other queries. */
  async #probe(map: RouteMap): Promise<void> {
    this.#isProbing = true;
    const { answer, askedAt } = await this.#query([0], QUERY_MS, true);
    this.#isProbing = false;
    if (answer === undefined || this.#map !== map) return;
    if (isSameTable(map, answer)) return this.#renew(map, answer, askedAt);
    // The old routes must not be used any more.
    this.#isLost = true;
    this.#confirmedAt = -Infinity;
    this.refresh(() => {});
  }

  /** Of a table with a thousand partitions only what has changed has to come again. */
  #known(indices: readonly number[]): RequestOf<typeof QueryConfig>["known"] {
    if (indices.length > 0 || this.#map === undefined || this.#asOf === undefined) return undefined;
    const { tableId, partitionCount } = this.#map;
    return { tableId, partitionCount, ...this.#asOf };
  }

  async #query(
    indices: number[],
    timeoutMs: number,
    asksOnce = false,
  ): Promise<RouteOutcome & { readonly answer?: RouteAnswer; readonly askedAt: number }> {
    let sent = this.#clock.now();
    const askedAt = sent.mono;
    try {
      const request = { table: this.table, indices, known: this.#known(indices) };
      const options = { timeoutMs, isRead: true, answers: BETWEEN_TABLES, asksOnce };
      let answer = await this.meta.call(QueryConfig, request, options);
      if (hasOldServer(answer.clusterVersion)) {
        throw new StoreError(Err.PROTOCOL_VERSION, tooOld("A server of the cluster"));
      }
      // If this clock has stepped together with the leader's, the cluster may be about to follow.
      while (answer.time === TIME_UNDECIDED && !this.#time.isConfirmed(sent)) {
        if (sent.mono - askedAt >= UNDECIDED_MS) break;
        await sleep(UNDECIDED_PAUSE_MS);
        sent = this.#clock.now();
        answer = await this.meta.call(QueryConfig, request, options);
      }
      if (answer.time !== undefined && answer.time !== TIME_UNDECIDED) {
        this.#hearTime(sent, answer.time);
      }
      this.#isMetaAway = false;
      return { answer, askedAt, code: Err.OK, detail: "" };
    } catch (error) {
      const code = error instanceof StoreError ? error.code : Err.INTERNAL;
      const detail = error instanceof StoreError ? error.detail : String(error);
      // That is soon over, and asked until then.
      const level = BETWEEN_TABLES.has(code) || ((this.#isMetaAway || asksOnce) && isAway(code))
        ? "debug"
        : "warn";
      const retryAt = this.#clock.now().mono + (this.#isMetaAway ? AWAY_GAP_MS : 0);
      this.#isMetaAway = isAway(code) && code !== Err.UNAUTHENTICATED;
      this.#log(level, "Cannot get the routes of a table", { table: this.table, code, detail });
      if (!isAway(code)) this.#isLost = true;
      // The leader may be away for this client alone: with the next use it is asked again.
      this.#confirmedAt = isAway(code) ? retryAt - NAME_LEASE_MS / 2 : -Infinity;
      return { askedAt, code, detail };
    } finally {
      this.#queriedAt = sent;
    }
  }
}

function isSameTable({ store, tableId, partitionCount }: RouteMap, answer: RouteAnswer): boolean {
  return answer.tableId === tableId && answer.partitionCount === partitionCount &&
    (answer.store === store || answer.store === "" || store === "");
}

/** Whether a failure says nothing of the name: a leader that is away gives none away either. */
function isAway(code: number): boolean {
  return adviceOf(code) !== "never" && !BETWEEN_TABLES.has(code);
}
