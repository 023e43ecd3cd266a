// The changes of a table as an async iterator: lines.ts decides which server to ask, this asks, waits and hands over. Invariants: what
// was handed over before the application came back for more is taken; nothing is asked for before what was read is taken,
// so that a slow application costs the servers nothing; an end is an error that says why. docs/develop/change-data-capture.md.

import { realTime } from "../../base/real_time.ts";
import { EMPTY } from "../../base/bytes.ts";
import { adviceOf, Err, StoreError } from "../../base/errors.ts";
import { decode } from "../../schema/codec/codec.ts";
import { decodeKey, partitionIndexOf } from "../../schema/key_format.ts";
import {
  type ChangedRows,
  changedRowsList,
  Changes,
  type FeedFilter,
  type ReachedPlace,
} from "../../schema/messages/changes_rpc.ts";
import {
  changeVersion,
  clusterIdOf,
  expireTsOf,
  isExpired,
  isTombstone,
  secondsSince2016,
  timestampUsOf,
  userDataOf,
} from "../../schema/value_format.ts";
import { abortable, toSignal } from "../abort.ts";
import { copyOf } from "../calls/call_specs.ts";
import type { Executor } from "../calls/execute.ts";
import type { TableState } from "../calls/call.ts";
import { invalidArgument } from "../failures.ts";
import { checkOptions, type NamesOf } from "../option_names.ts";
import {
  type Data,
  type KeyFilter,
  type TableRow,
  toGroupKey,
  toHashKey,
  toTimeoutMs,
  toUnixMs,
} from "../options.ts";
import type { RouteMap } from "../routes/route_map.ts";
import type { ZstdValues } from "../zstd_values.ts";
import { type Ask, type Line, Lines, type Loss } from "./lines.ts";
import { checkSubscriptionName, NamedSubscription } from "./subscription.ts";
import {
  decodePosition,
  encodePosition,
  type FeedPlace,
  type FeedPosition,
  storeMark,
} from "./position.ts";

/** Options of {@link Table.changes}. */
export interface ChangesOptions {
  /**
   * Where to start: "now" after the committed writes, "rows" with all existing rows, or the
   * `position` of a change to continue after it. @default "now"
   */
  readonly from?: string;
  /** Has no effect, because every position is resumable. */
  readonly resumable?: boolean;
  /** Selects the rows of this hash key. */
  readonly hashKey?: Data;
  /** Selects the hash keys that begin with this prefix. */
  readonly prefix?: Data;
  /** Includes the previous values. The table setting `changes.old_value` must be true. @default false */
  readonly old?: boolean;
  /** Includes the previous values for as long as the table records them. @internal */
  readonly oldIfRecorded?: boolean;
  /** Maximum interval between `progress` events in milliseconds. @default 1000 */
  readonly progressMs?: number;
  /**
   * Name of a subscription, whose position and log the servers retain, so `from` applies only the
   * first time. If another table has taken the name, only "rows" starts it again. A consumer that
   * starts ends the previous one of the same name.
   */
  readonly name?: string;
  /** Ends the iteration without an error, even while it waits for an unavailable partition. */
  readonly signal?: AbortSignal | undefined;
}

const CHANGES_OPTIONS: NamesOf<ChangesOptions> = {
  from: true,
  resumable: true,
  hashKey: true,
  prefix: true,
  old: true,
  oldIfRecorded: true,
  progressMs: true,
  name: true,
  signal: true,
};

/** Reads all rows of a table. */
interface Scans {
  scan(
    hashKey: Data,
    options: { readonly returnVersion: true; readonly stored: true },
  ): AsyncIterable<TableRow>;
  fullScan(
    options: {
      readonly returnVersion: true;
      readonly stored: true;
      readonly hashKeyFilter?: KeyFilter;
    },
  ): AsyncIterable<TableRow>;
}

/** The feed that options ask for; nothing is sent. @throws {StoreError} INVALID_ARGUMENT */
export function openFeed(
  table: Scans,
  options: ChangesOptions | undefined,
  executor: Executor,
  state: TableState,
  zstd: ZstdValues | undefined,
): ChangeFeed {
  checkOptions("changes", options, CHANGES_OPTIONS);
  const { from = "now", old = false, progressMs = PROGRESS_MS, name = "" } = options ?? {};
  if (options?.name !== undefined) checkSubscriptionName(name);
  if (typeof from !== "string") {
    throw invalidArgument("from", `is a ${typeof from}, expected "now", "rows" or a position`);
  }
  if (from !== "now" && from !== "rows") decodePosition(from);
  const filter = toFeedFilter(options ?? {});
  const { kind, key } = filter;
  // The changes that follow are those of stored rows.
  const asked = { returnVersion: true, stored: true } as const;
  const rows = () => {
    if (kind === "hashKey") return table.scan(key, asked);
    if (kind === "all") return table.fullScan(asked);
    return table.fullScan({ ...asked, hashKeyFilter: { type: "prefix", pattern: key } });
  };
  const needsOld = old === true;
  const wantsOld = needsOld || options?.oldIfRecorded === true;
  const how = { from, filter, name, wantsOld, needsOld, progressMs: toTimeoutMs(progressMs) };
  const signal = toSignal(options?.signal);
  return new ChangeFeed({ executor, state, zstd, rows, ...how, signal });
}

function toFeedFilter({ hashKey, prefix }: ChangesOptions): FeedFilter {
  if (hashKey !== undefined && prefix !== undefined) {
    const text = "hashKey and prefix are mutually exclusive";
    throw new StoreError(Err.INVALID_ARGUMENT, text);
  }
  if (hashKey !== undefined) return { kind: "hashKey", key: toGroupKey(hashKey) };
  if (prefix !== undefined) return { kind: "prefix", key: toHashKey(prefix) };
  return { kind: "all", key: EMPTY };
}

interface Placed {
  /** Changes behind this one come when it is given as `from`. */
  readonly position: string;
}

interface RowChange extends Placed {
  readonly hashKey: Uint8Array;
  readonly sortKey: Uint8Array;
  /** Larger = newer, for this row. */
  readonly version: bigint;
  /** Id of the cluster where it was written; 0 = this one, which has none. */
  readonly cluster: number;
  /** What was there before, if that was asked for and is known. */
  readonly old?: Uint8Array;
}

/** A row that was written, or with `row` one that was there in the beginning. */
export interface RowWritten<Kind extends "put" | "row" = "put" | "row"> extends RowChange {
  readonly kind: Kind;
  readonly value: Uint8Array;
  /** Unix ms at which the row ends; absent = never. */
  readonly expiresAt?: number;
  /** With the option `old`: the row had expired and was not removed yet, so no `expired` change reports it. */
  readonly replacesExpired?: true;
}

/** A row that is not there any more: it was deleted, or has ended and was removed. */
export interface RowRemoved<Kind extends "delete" | "expired" = "delete" | "expired">
  extends RowChange {
  readonly kind: Kind;
}

/** Nothing about a row: how far the feed is. `ready`: all rows there were have come, and what changed meanwhile. */
export interface FeedProgress<Kind extends "progress" | "ready" = "progress" | "ready">
  extends Placed {
  readonly kind: Kind;
  /** A partition does not answer at the moment: its changes come later. */
  readonly isLate?: true;
}

/** What a feed tells. */
export type Change =
  | RowWritten<"put">
  | RowWritten<"row">
  | RowRemoved<"delete">
  | RowRemoved<"expired">
  | FeedProgress<"progress">
  | FeedProgress<"ready">;

const PROGRESS_MS = 1000;
/** A server answers without news after so long. */
const WAIT_MS = 10_000;
/** So much longer it may take. */
const GRACE_MS = 5000;
/** Routes are looked at so often while servers are silent on purpose: one may be gone. */
const LOOK_MS = 3000;
const ANSWER_BYTES = 1024 * 1024;
const ROUTES_MS = 30_000;

const WHY: Readonly<Record<Loss | "otherTable", string>> = {
  gone: "the log no longer reaches back to it",
  changed: "it belongs to another history of the table, from before a restore or a data loss",
  loaded: "rows were bulk-loaded and are not in the log",
  otherTable: "it belongs to another table, or to a table in another cluster",
};

/** @param name Of the subscription; "" = it has none */
function lost(why: keyof typeof WHY, name: string): StoreError {
  const place = name === "" ? "its position" : `the position of subscription "${name}"`;
  const isEnded = name !== "" && why === "changed";
  const reason = isEnded
    ? `the subscription was removed, or another consumer has started with its name, or ${WHY.otherTable}, or ${
      WHY[why]
    }`
    : WHY[why];
  const first = name === "" ? "Begin" : "Call forget(), then begin";
  return new StoreError(
    Err.POSITION_LOST,
    `The feed cannot continue from ${place}: ${reason}. ${first} with from: "rows", and remove ` +
      "the rows that have not arrived when it is ready",
  );
}

/** What a feed works with. */
export interface FeedSource {
  readonly executor: Executor;
  readonly state: TableState;
  readonly zstd: ZstdValues | undefined;
  readonly filter: FeedFilter;
  readonly from: string;
  /** "" = it has none. */
  readonly name: string;
  readonly wantsOld: boolean;
  /** A table that does not record previous values ends the feed. */
  readonly needsOld: boolean;
  readonly progressMs: number;
  /** Ends every iteration. */
  readonly signal: AbortSignal | undefined;
  /** All rows that pass the filter, with their ends. */
  readonly rows: () => AsyncIterable<TableRow>;
}

interface Read {
  readonly lines: readonly Line[];
  readonly read: readonly { readonly line: Line; readonly place: ReachedPlace }[];
}

/** A change feed. Iterate it with `for await`; each iteration starts again at `from`. */
export class ChangeFeed implements AsyncIterable<Change> {
  readonly #source: FeedSource;

  /** @internal */
  constructor(source: FeedSource) {
    this.#source = source;
  }

  /** @throws {StoreError} POSITION_LOST if changes are missing */
  async *[Symbol.asyncIterator](): AsyncGenerator<Change, void> {
    const { executor, state, signal } = this.#source;
    let run: FeedRun | undefined;
    const wake = () => run?.wake();
    signal?.addEventListener("abort", wake);
    try {
      const map = await abortable(
        signal,
        () => state.resolver.load(executor.now() + ROUTES_MS, true),
      );
      run = new FeedRun(this.#source, map);
      yield* this.#all(run);
    } catch (error) {
      if (signal?.aborted !== true) throw error;
    } finally {
      signal?.removeEventListener("abort", wake);
    }
  }

  async *#all(run: FeedRun): AsyncGenerator<Change, void> {
    const { from } = this.#source;
    const position = from === "now" || from === "rows" ? undefined : decodePosition(from);
    // `from` applies only if the servers have no position under the name.
    if (await run.comesBack()) await run.keep();
    else {
      if (position !== undefined) run.goOn(position);
      const isResumed = position === undefined ? await run.resumesScan() : position.isScanning;
      if (position === undefined && !isResumed) await run.begin();
      await run.claim(from === "now" && !isResumed);
      if (isResumed || from === "rows") yield* run.rows(isResumed === true);
      else await run.keep();
    }
    yield* run.follow();
  }

  /**
   * Ends the named subscription, so that the servers stop retaining its log. A consumer that still
   * uses the name fails with POSITION_LOST, and `from` applies again. If the outcome is unknown,
   * call it again.
   */
  async forget(options?: { readonly signal?: AbortSignal | undefined }): Promise<void> {
    checkOptions("forget", options, { signal: true });
    const { executor, state, name } = this.#source;
    if (name === "") return;
    const end = () => new NamedSubscription(executor, state, name).end();
    await abortable(toSignal(options?.signal), end, true);
  }
}

/** One iteration. */
class FeedRun {
  readonly #source: FeedSource;
  readonly #store: number;
  readonly #tableId: number;
  #map: RouteMap;
  #lines: Lines;
  readonly #answers: Read[] = [];
  #failure: unknown;
  #wake: (() => void) | undefined;
  #isLooking = false;
  #lookedAt: number;
  /** The first one comes at once: an application that waits for it misses nothing from then on. */
  #progressAt = -Infinity;
  readonly #named: NamedSubscription | undefined;
  /** Where each partition was when all rows had come; undefined = not waited for. */
  #readyAt: readonly FeedPlace[] | undefined;
  /** The position of every event before `ready`. */
  #scanPosition = "";
  /** Servers respond without waiting for a change. */
  #isProbing = false;

  constructor(source: FeedSource, map: RouteMap) {
    this.#source = source;
    this.#map = map;
    this.#store = storeMark(map.store);
    this.#tableId = map.tableId;
    this.#lines = this.#now();
    this.#lookedAt = source.executor.now();
    this.#failure = this.#oldValueProblem(map);
    if (this.#failure !== undefined) throw this.#failure;
    const { executor, state, name } = source;
    if (name !== "") this.#named = new NamedSubscription(executor, state, name, this.#ownIndexOf);
  }

  /** Without the previous values, an update would look like an insert. */
  #oldValueProblem({ keepsOld }: RouteMap): StoreError | undefined {
    if (!this.#source.needsOld || keepsOld !== false) return undefined;
    const text = `Table "${this.#source.state.name}" does not record previous values. ` +
      "Enable that with: set_app_envs changes.old_value true";
    return new StoreError(Err.INVALID_ARGUMENT, text);
  }

  readonly #indexOf = (count: number): number =>
    partitionIndexOf(this.#source.filter.key, EMPTY, count);

  get #ownIndexOf() {
    return this.#source.filter.kind === "hashKey" ? this.#indexOf : undefined;
  }

  #now(): Lines {
    return Lines.now(this.#map.partitionCount, this.#ownIndexOf, this.#source.name !== "");
  }

  // ---- where to begin -------------------------------------------------------------------------------------------------

  /** Goes on where a subscription stands. @returns Whether there is one @throws {StoreError} POSITION_LOST */
  async comesBack(): Promise<boolean> {
    const isKnown = this.#adopt(await this.#named?.places());
    if (isKnown) await this.claim(false);
    return isKnown;
  }

  /** Records that a subscription stands in this table. @param skipsRows It begins without the existing rows @throws {StoreError} POSITION_LOST */
  async claim(skipsRows: boolean): Promise<void> {
    if (!skipsRows) await this.#named?.adopt();
    else if (await this.#named?.mayBegin() === false) throw this.#lost("otherTable");
  }

  /** Returns to where the subscription's interrupted initial scan began. @returns Whether there is one @throws {StoreError} POSITION_LOST */
  async resumesScan(): Promise<boolean> {
    return this.#adopt(await this.#named?.places(false));
  }

  #adopt(places: readonly FeedPlace[] | Loss | undefined): boolean {
    if (typeof places === "string") throw this.#lost(places);
    if (places !== undefined) this.#lines = Lines.from(places, this.#ownIndexOf, true);
    return places !== undefined;
  }

  /** A subscription stands where this feed does, whatever happens next. */
  async keep(): Promise<void> {
    await this.#named?.keep(this.#lines.places);
  }

  /** Finds out what is committed now. */
  async begin(): Promise<readonly FeedPlace[]> {
    this.#lines = this.#now();
    await this.#next(Infinity, () => this.#lines.arePlaced);
    return this.#lines.places;
  }

  /** @throws {StoreError} POSITION_LOST | INVALID_ARGUMENT */
  goOn({ store, tableId, places }: FeedPosition): void {
    const isOther = store !== 0 && this.#store !== 0 && store !== this.#store;
    if (isOther || tableId !== this.#tableId) throw this.#lost("otherTable");
    const indexOf = this.#ownIndexOf;
    const isWhole = indexOf === undefined
      ? Math.abs(places.reduce((sum, { count }) => sum + 1 / count, 0) - 1) < 1e-9
      : places.some(({ index, count }) => indexOf(count) === index);
    if (!isWhole) {
      const text = "The position belongs to a feed of one hash key and cannot be used for others";
      throw new StoreError(Err.INVALID_ARGUMENT, text);
    }
    this.#lines = Lines.from(places, indexOf, this.#source.name !== "");
  }

  /**
   * Delivers all rows, and prepares to follow from the current places. A resumed scan keeps the places of its first attempt, because
   * only the log since then has the deletions of the rows that the consumer has already received.
   */
  async *rows(isResumed: boolean): AsyncGenerator<Change, void> {
    const { places } = this.#lines;
    const { name, signal } = this.#source;
    const [store, tableId] = [this.#store, this.#tableId];
    const position = encodePosition({ store, tableId, places, isScanning: true });
    this.#scanPosition = position;
    await this.#named?.keep(places, false);
    if (isResumed) await this.#probe(places);
    for await (const stored of this.#source.rows()) {
      signal?.throwIfAborted();
      const { hashKey, sortKey, value, expireTs = 0, version = 0n, cluster = 0 } = stored;
      const end = expireTs === 0 ? {} : { expiresAt: toUnixMs(expireTs) };
      const row = { hashKey, sortKey, value, version, cluster, ...end };
      yield { kind: "row", ...row, position };
    }
    this.#readyAt = await this.begin();
    this.#lines = Lines.from(places, this.#ownIndexOf, name !== "");
  }

  /** Fails before a long scan if the log does not reach back to `places`. @throws {StoreError} POSITION_LOST */
  async #probe(places: readonly FeedPlace[]): Promise<void> {
    this.#isProbing = true;
    const open = new Set(places.map(({ index }) => index));
    const isEnough = (): boolean => !this.#lines.places.some(({ index }) => open.has(index));
    while (!isEnough()) {
      const response = await this.#next(Infinity, isEnough);
      for (const { index } of response?.lines ?? []) open.delete(index);
    }
    // Responses that are still in transit belong to the discarded lines.
    this.#lines = this.#now();
    this.#answers.length = 0;
    this.#isProbing = false;
  }

  // ---- following ------------------------------------------------------------------------------------------------------

  async *follow(): AsyncGenerator<Change, void> {
    for (;;) {
      const answer = await this.#next(this.#progressAt + this.#source.progressMs);
      for (const { line, place } of answer?.read ?? []) {
        if (place.changes.length > 0) yield* this.#changes(line, place);
        this.#lines.advance(line, place);
      }
      if (answer !== undefined) this.#lines.release(answer.lines);
      if (this.#isReady()) {
        this.#readyAt = undefined;
        await this.keep();
        yield this.#progress("ready");
      } else if (this.#isProgressDue()) yield this.#progress("progress");
    }
  }

  /** The changes of one partition, each with the place behind it. */
  *#changes(line: Line, { changes }: ReachedPlace): Generator<Change, void> {
    const placesWith = this.#lines.placesWith(line);
    for (const mutation of decode(changedRowsList, changes, "changes")) {
      for (const [i, change] of mutation.changes.entries()) {
        this.#source.signal?.throwIfAborted();
        if (!this.#lines.tells(line, change.key)) continue;
        const taken = i === mutation.changes.length - 1 ? 0 : change.at + 1;
        const position = this.#positionOf(() => placesWith(mutation, taken));
        yield this.#change(change, mutation.timestampUs, position);
        if (this.#isProgressDue()) yield this.#progress("progress", position);
      }
    }
  }

  #change(
    { key, value, old: stored }: ChangedRows["changes"][number],
    timestampUs: number,
    position: () => string,
  ): Change {
    const { hashKey, sortKey } = decodeKey(copyOf(key)!)!;
    // A tombstone was a deletion, which has been reported already.
    const old = stored === undefined || isTombstone(stored) ? undefined : stored;
    const hasEnded = old !== undefined && isExpired(old, secondsSince2016(timestampUs / 1000));
    const isGone = value === undefined || isTombstone(value);
    // A row that had ended was not there for who writes it anew.
    const before = old === undefined || (hasEnded && !isGone) ? {} : { old: this.#unpacked(old) };
    if (isGone) {
      const cluster = value === undefined ? 0 : clusterIdOf(value);
      const removedUs = value === undefined ? timestampUs : timestampUsOf(value);
      return {
        kind: hasEnded ? "expired" : "delete",
        hashKey,
        sortKey,
        version: changeVersion(removedUs, cluster, 1),
        cluster,
        ...before,
        get position() {
          return position();
        },
      };
    }
    const expireTs = expireTsOf(value);
    const cluster = clusterIdOf(value);
    return {
      kind: "put",
      hashKey,
      sortKey,
      value: this.#unpacked(value),
      ...(hasEnded ? { replacesExpired: true } : {}),
      version: changeVersion(timestampUsOf(value), cluster, 0),
      cluster,
      ...(expireTs === 0 ? {} : { expiresAt: toUnixMs(expireTs) }),
      ...before,
      get position() {
        return position();
      },
    };
  }

  #unpacked(stored: Uint8Array): Uint8Array {
    const value = copyOf(userDataOf(stored))!;
    return this.#source.zstd === undefined ? value : this.#source.zstd.unpack(value);
  }

  // ---- how far it is --------------------------------------------------------------------------------------------------

  /** Text only for who wants it: a table may have a thousand partitions. */
  #positionOf(places: () => readonly FeedPlace[]): () => string {
    if (this.#readyAt !== undefined) return () => this.#scanPosition;
    const [store, tableId] = [this.#store, this.#tableId];
    let text: string | undefined;
    return () => text ??= encodePosition({ store, tableId, places: places() });
  }

  #isProgressDue(): boolean {
    // As #next() is told: of a difference another moment might come out, and the loop would not wait.
    return this.#source.executor.now() >= this.#progressAt + this.#source.progressMs;
  }

  #progress<K extends FeedProgress["kind"]>(
    kind: K,
    position = this.#positionNow(),
  ): FeedProgress<K> {
    this.#progressAt = this.#source.executor.now();
    return {
      kind,
      get position() {
        return position();
      },
      ...this.#lines.isLate && { isLate: true },
    };
  }

  #positionNow(): () => string {
    const { places } = this.#lines;
    return this.#positionOf(() => places);
  }

  /** Whether everything has come that was committed when the last of all rows was read. */
  #isReady(): boolean {
    if (this.#readyAt === undefined) return false;
    const decrees = new Map(this.#lines.places.map(({ index, decree }) => [index, decree]));
    return this.#readyAt.every(({ index, decree }) => (decrees.get(index) ?? -1) >= decree);
  }

  // ---- asking ---------------------------------------------------------------------------------------------------------

  /** Ends the waiting: something has come, or the iteration is to end. */
  wake(): void {
    this.#wake?.();
  }

  /**
   * Asks the server that may be asked, and waits for an answer with something to read.
   *
   * @param until Monotonic ms.
   * @param isEnough Ends the waiting too.
   * @returns `undefined` if there was none
   */
  async #next(until: number, isEnough = () => false): Promise<Read | undefined> {
    const { executor, signal } = this.#source;
    for (;;) {
      signal?.throwIfAborted();
      const answer = this.#answers.shift();
      if (answer !== undefined) return answer;
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#lines.loss !== undefined) throw this.#lost(this.#lines.loss);
      const now = executor.now();
      if (isEnough()) return undefined;
      if (this.#lines.needsRoutes || now - this.#lookedAt >= LOOK_MS) this.#look(now);
      for (const ask of this.#lines.asks(this.#map, now)) this.#ask(ask);
      if (now >= until) return undefined;
      const wakeAt = Math.min(until, this.#lines.retryAt, this.#lookedAt + LOOK_MS);
      await this.#woken(Math.max(1, wakeAt - now));
    }
  }

  #lost(why: keyof typeof WHY): StoreError {
    return lost(why, this.#source.name);
  }

  #woken(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = realTime.setTimeout(resolve, ms);
      this.#wake = () => {
        realTime.clearTimeout(timer);
        resolve();
      };
    });
  }

  #ask(ask: Ask): void {
    const { executor, filter, wantsOld } = this.#source;
    const request = {
      places: [...ask.places],
      filter,
      wantsOld,
      bytesMax: ANSWER_BYTES,
      waitMs: ask.isUrgent || this.#isProbing ? 0 : WAIT_MS,
      subscription: this.#named?.nameWhile(this.#readyAt === undefined && !this.#isProbing) ?? "",
      subscriptionId: this.#named?.id ?? 0,
    };
    const lines = this.#lines;
    executor.once(ask.address, Changes, request, WAIT_MS + GRACE_MS, this.#map).then(
      ({ places }) => {
        if (lines !== this.#lines) return;
        const read = lines.answered(ask, places, this.#map, executor.now());
        if (read.length > 0) this.#answers.push({ lines: read.map(({ line }) => line), read });
      },
    ).catch((error: unknown) => {
      lines.failed(ask, executor.now());
      this.#failure ??= finalOf(error);
    }).finally(() => this.wake());
  }

  /** Asks meta who serves the partitions: a server that is gone says nothing. */
  #look(now: number): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.#lookedAt = now;
    const { resolver } = this.#source.state;
    resolver.refresh((code, detail) => {
      this.#isLooking = false;
      const { map } = resolver;
      // Meta is the first to know of a user.
      const isFinal = adviceOf(code) === "never" || code === Err.UNAUTHENTICATED;
      if (isFinal) this.#failure ??= new StoreError(code, detail);
      else if (map !== undefined) {
        const isOther = map.tableId !== this.#tableId || storeMark(map.store) !== this.#store;
        if (isOther) this.#failure ??= this.#lost("otherTable");
        this.#failure ??= this.#oldValueProblem(map);
        this.#map = map;
        this.#lines.needsRoutes = false;
        this.#lines.routed(map);
      }
      this.wake();
    });
  }
}

/** What ends a feed: an error that would meet every request. */
function finalOf(error: unknown): unknown {
  if (!(error instanceof StoreError)) return error;
  return adviceOf(error.code) === "never" ? error : undefined;
}
