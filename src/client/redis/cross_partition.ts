// Redis' commands on keys that live in several partitions: this client reads what they need, evaluates them, and stores what they
// change as a transaction, if everything is as it was read. Otherwise it begins again. docs/develop/transactions.md, "Redis".

import { assert } from "../../base/assert.ts";
import { sleep } from "../../base/async.ts";
import { EMPTY, latin, toHex, utf8 } from "../../base/bytes.ts";
import { Err, hasCode, StoreError } from "../../base/errors.ts";
import { threadEvaluations } from "../../runtime/long_evaluations.ts";
import {
  isSameVersion,
  REPORTS_EXISTENCE,
  SMALL_TRANSACTION_KEYS_MAX,
  type TransactionPart,
  versionOperand,
  WRITTEN_AT,
} from "../../schema/messages/transaction_records.ts";
import { EXPIRE_TS_MAX } from "../../schema/value_format.ts";
import {
  BeyondTransaction,
  type ChangedRow,
  checkKeys,
  evaluateFetched,
  type Evaluation,
  FetchedKey,
  FetchedRows,
} from "../../redis/evaluator/evaluation/fetched_rows.ts";
import type { WantedRows } from "../../redis/evaluator/commands/stored_rows.ts";
import type { CommandCall } from "../../redis/evaluator/values/arguments.ts";
import { Refusal, type Reply } from "../../redis/evaluator/values/reply.ts";
import type { StructureRules } from "../../redis/evaluator/view/context.ts";
import { isWriteCall, needsHead } from "../../redis/evaluator/commands/command_table.ts";
import type { TableState } from "../calls/call.ts";
import { memoryOf } from "../../redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../runtime/thread_memory.ts";
import { headKey, versionFrom } from "./structures.ts";
import { fetchRows, nextHoldMs, type RowQuery } from "./row_fetch.ts";
import { FIRST_ROWS } from "./row_pages.ts";
import { accessOf, onlyCountsKeys, type TableAccess } from "./table_access.ts";
import { recordsEvents } from "../../redis/evaluator/view/event_recorder.ts";
import { type TableCall, TableSet, type TableWatch } from "./table_set.ts";
import { extraTimeoutMs } from "../transactions/groups.ts";
import { forbidsLocks } from "../transactions/snapshot.ts";
import { nameOfKey, type TablePart } from "../transactions/steps.ts";
import type { Outcome, Timing, Transactor } from "../transactions/transactor.ts";
import { OPTIMISTIC_ATTEMPTS_MAX } from "../../txn/coordinator.ts";
import { type SnapshotClient, TableSnapshot } from "./table_snapshot.ts";
import { needsPaging } from "../../redis/evaluator/view/row_budget.ts";

/** What a server has said of its table, and of the rights of the user, counts so long, ms (docs/SECURITY.md). */
const FACTS_MS = 1000;
/** From this age on, one command renews them for all. */
const RENEWAL_MS = FACTS_MS / 4;

/** What commands need to know that read nothing. */
interface Facts {
  readonly rules: StructureRules;
  readonly nowMs: number;
  /** Monotonic ms. */
  readonly at: number;
  /** Whether the request needed the permission to read. */
  readonly mayRead: boolean;
  isRenewing: boolean;
}

/** A write with more keys than this does not ask for versions of absent keys, which would evict those that WATCH needs. */
const TRACKED_KEYS_MAX = 1000;

/** A conflict ends a paged read early, so its duration is unknown. The next attempt asks for the longest locks. */
const PAGED_WORK_MS = 5000;
const PAGED_TIMEOUT_MS = 25_000;
const PAGED_BYTES = 8 * 1024 * 1024;

/** An evaluation over so many bytes of rows waits for a turn. */
const LONG_READ_BYTES = 2 * 1024 * 1024;

const memory = memoryOf(threadMemory);
const LARGE_READ_BUSY = "Another request is using the memory for large reads";
const LARGE_READ_POLL_MS = 50;

/** Something else has changed what the commands depend on: they begin again. */
const CONFLICT = Symbol("conflict");
/** The user cannot lock the keys of a table that the commands only read. */
const FORBIDDEN = Symbol("forbidden");

/** Hash keys that the calls name. @throws {BeyondTransaction} */
function keysNamed(calls: readonly TableCall[], tables: TableSet): readonly Uint8Array[] {
  const keys = new Map<string, Uint8Array>();
  for (const call of calls) {
    for (const id of tables.idsOf(call)) {
      // This also refuses a key that is too long.
      keys.set(latin(headKey(id)), id);
      checkKeys(keys.size, memory.limits);
    }
  }
  return [...keys.values()];
}

/** No other command may commit before one that has to run page by page. @throws {BeyondTransaction} */
function withinBudget(reply: Reply): Reply {
  if (needsPaging(reply)) {
    throw new BeyondTransaction("A command exceeds its row budget", memory.limits);
  }
  return reply;
}

function argumentBytes(calls: readonly CommandCall[]): number {
  let bytes = 0;
  for (const { args } of calls) for (const { length } of args) bytes += length;
  return bytes;
}

/** 62 bits of chance below a first bit that those of servers, which are named by the time, do not have. */
function randomGeneration(): bigint {
  return 2n ** 63n | crypto.getRandomValues(new BigUint64Array(1))[0]! >> 2n;
}

function partOf(
  { tables }: Try,
  key: FetchedKey,
  rows: readonly ChangedRow[] = [],
): TablePart {
  const { table, hashKey } = tables.placeOf(key.hashKey);
  const { version } = key;
  const read = version === undefined
    ? []
    : [{ sortKey: EMPTY, version }, ...key.checkedWith(rows.map(({ sortKey }) => sortKey))];
  const part: TransactionPart = {
    hashKey,
    checks: read.map(({ sortKey, version }) => {
      return { sortKey, type: WRITTEN_AT, operand: versionOperand(version) };
    }),
    changes: rows.map(({ sortKey, row }) => ({
      kind: row === undefined ? "remove" : "put",
      sortKey,
      value: row?.value ?? EMPTY,
      // Members live as long as their head, whatever the table's default.
      expireTs: row === undefined ? 0 : row.expireTs || EXPIRE_TS_MAX,
      increment: 0n,
    })),
    reads: [],
  };
  return { table, part };
}

/** Commands with what they have read so far. */
interface Try extends Timing {
  /** Shared by all tries: how far large reads postpone the deadline, and whether one has needed several pages or lacked memory. */
  readonly extra: { ms: number; isPaged: boolean; needsMemory: boolean };
  readonly tables: TableSet;
  readonly calls: readonly TableCall[];
  /** Hash keys that they name. */
  readonly named: readonly Uint8Array[];
  readonly watched: readonly TableWatch[];
  readonly access: ReadonlyMap<TableState, TableAccess>;
  readonly rows: FetchedRows;
  readonly seed: string;
  readonly tries: number;
  /** Requests for rows. */
  reads: number;
  /** Shared by all tries. It is turned off if the rows that were read ahead may have exceeded a limit. */
  readonly readAhead: { isOn: boolean };
  /** Shared by all tries. While it is on, the keys are assumed to exist instead of being read, and the commit reports which do. */
  readonly assuming: { isOn: boolean };
  /** The number of keys, if the last read has found all of them as an earlier one did. */
  confirmedKeys: number;
  /** The keys are locked for these commands: what they read does not wait for that. */
  readonly isHeld: boolean;
  /** Whether keys are locked also in the tables that are only read. Otherwise they are read again while the others are locked. */
  readonly locksReads: boolean;
  /** For how long the next read asks the servers to delay writes to keys that cannot be locked. */
  holdMs: number | undefined;
  /** Without it, two reads cannot show that a key was absent in between, and only a commit can validate the keys. */
  readonly tracksAbsence: boolean;
}

/** The fields that {@link ApartCommands} sets for each try. */
type TryState = Pick<
  Try,
  | "seed"
  | "readAhead"
  | "assuming"
  | "confirmedKeys"
  | "rows"
  | "tries"
  | "isHeld"
  | "locksReads"
  | "holdMs"
  | "tracksAbsence"
  | "reads"
>;

function timingOf({ startedAt, deadline, triesOnce = false, extra, rows }: Try): Timing {
  const bytesMax = rows.memory.limits.changedBytes;
  return { startedAt, deadline: deadline + extra.ms, triesOnce, bytesMax };
}

function isWrite({ calls }: Pick<Try, "calls">): boolean {
  return calls.some(isWriteCall);
}

function mayLock({ locksReads, access }: Try, table: TableState): boolean {
  return locksReads || access.get(table)!.isWritten;
}

/** A stale read does not wait for the transaction's own lock. If it is too old, the check of the version finds out. */
function readModeOf(own: Try, table: TableState): RowQuery["mode"] {
  const stale = own.isHeld && mayLock(own, table);
  return {
    stale,
    existenceOnly: own.access.get(table)!.existenceOnly,
    holdMs: stale ? undefined : own.holdMs,
  };
}

/** Whether a write may have been refused because it locks keys of a table that it only reads. */
function forbidsReadLocks({ locksReads, access }: Try, error: unknown): boolean {
  return locksReads && access.size > 1 && error instanceof StoreError &&
    error.code === Err.ACL_DENY &&
    [...access.values()].some(({ isWritten }) => !isWritten);
}

/** Any hash key of a table, preferably one that the commands need anyway. A script may name none. */
function anyKeyOf({ named, tables }: Try, table: TableState): Uint8Array {
  return named.find((id) => tables.placeOf(id).table === table) ?? tables.idOf(EMPTY, table);
}

/** Whether a read may have failed because of its size, here or at the server. */
function mayBeLimit(error: unknown): boolean {
  return error instanceof BeyondTransaction || error instanceof Refusal ||
    (error instanceof StoreError && error.code === Err.INVALID_DATA);
}

/** What commands answer, and what they change. */
interface Evaluated {
  readonly replies: readonly Reply[];
  readonly changed: ReadonlyMap<FetchedKey, readonly ChangedRow[]>;
  /** Evaluates them again, on the current rows. */
  readonly evaluate: () => Evaluation;
}

/** See the file comment. */
export class ApartCommands {
  readonly #transactor: Transactor;
  readonly #facts = new WeakMap<TableState, Facts>();
  /** When a server last let the user write, monotonic ms. */
  readonly #wroteAt = new WeakMap<TableState, number>();
  /** By table and hash key: settles when the last commands of this client that name it are over. */
  readonly #turns = new Map<string, Promise<void>>();

  constructor(transactor: Transactor) {
    this.#transactor = transactor;
  }

  /**
   * Does all commands at one moment.
   *
   * @param watched Keys that must be as they were seen.
   * @param usualDeadline Monotonic ms. Large commands get more time.
   * @param triesOnce The first conflict fails the commands with CONFLICT.
   * @returns One reply each; `undefined`: one of the watched keys has changed, and nothing was done.
   * @throws {StoreError}
   */
  async run(
    table: TableState,
    calls: readonly TableCall[],
    watched: readonly TableWatch[],
    usualDeadline: number,
    triesOnce = false,
  ): Promise<readonly Reply[] | undefined> {
    const startedAt = this.#transactor.now();
    const tables = await TableSet.load(table, [...calls, ...watched], usualDeadline);
    try {
      const named = keysNamed(calls, tables);
      const seen = watched.map((one) => tables.idOf(one.key, one.table));
      const all = [...named, ...seen];
      const isLarge = all.length > SMALL_TRANSACTION_KEYS_MAX;
      const extraMs = extraTimeoutMs(isLarge ? all.length : 0, argumentBytes(calls));
      const timing = {
        startedAt,
        deadline: usualDeadline + extraMs,
        triesOnce,
        extra: { ms: 0, isPaged: false, needsMemory: false },
      };
      const same = {
        tables,
        calls,
        named,
        watched,
        access: accessOf(tables, calls, watched),
        ...timing,
      };
      if (triesOnce) return await this.#retry(same);
      return await this.#inTurn(tables, all, () => this.#retry(same));
    } catch (error) {
      if (!(error instanceof BeyondTransaction)) throw error;
      throw new StoreError(Err.INVALID_DATA, error.message, { cause: error });
    }
  }

  /** See {@link TableSnapshot.open}. */
  snapshot(
    client: Omit<SnapshotClient, "transactor">,
    keys: readonly Uint8Array[],
    covers: (index: number) => boolean,
  ): Promise<TableSnapshot> {
    return TableSnapshot.open({ ...client, transactor: this.#transactor }, keys, covers);
  }

  /** Tries until the commands meet no conflict. */
  async #retry(same: Omit<Try, keyof TryState>): Promise<readonly Reply[] | undefined> {
    const seed = toHex(crypto.getRandomValues(new Uint8Array(16)));
    const readAhead = { isOn: true };
    const isAlone = same.watched.length === 0 && same.tables.all.length === 1;
    const assuming = { isOn: isAlone && onlyCountsKeys(same.calls) };
    const isTracked = (same.named.length <= TRACKED_KEYS_MAX && !same.triesOnce) || !isWrite(same);
    let touched: readonly FetchedKey[] = [];
    let workMs = 0;
    let locksReads = true;
    let holdMs: number | undefined;
    for (let tries = 1;; tries++) {
      const rows = new FetchedRows(memory, readAhead.isOn);
      if (same.extra.needsMemory) await this.#awaitMemory(rows, same.deadline + same.extra.ms);
      // Another optimistic attempt at many keys would be expensive, and would probably conflict again.
      const optimisticMax = touched.length > SMALL_TRANSACTION_KEYS_MAX || same.extra.isPaged
        ? 1
        : OPTIMISTIC_ATTEMPTS_MAX;
      // What reads nothing meets no other conflicts than those that the transactor sits out.
      const isContended = tries > optimisticMax &&
        touched.some(({ version }) => version !== undefined);
      const isHeld: boolean = locksReads ? isContended : isWrite(same);
      if (isContended && !locksReads) {
        holdMs = nextHoldMs(holdMs);
      }
      const tracksAbsence = isTracked && !isHeld;
      const own: Try = {
        ...same,
        seed,
        readAhead,
        assuming,
        confirmedKeys: 0,
        rows,
        tries,
        isHeld,
        locksReads,
        holdMs,
        tracksAbsence,
        reads: 0,
      };
      const before = this.#transactor.now();
      const replies = await (isHeld ? this.#tryHeld(own, touched, workMs) : this.#try(own)).catch(
        (error): typeof FORBIDDEN => {
          if (forbidsReadLocks(own, error)) return FORBIDDEN;
          throw error;
        },
      ).finally(() => rows.release());
      if (replies === FORBIDDEN) locksReads = false;
      else if (replies !== CONFLICT) return replies;
      if (same.triesOnce) {
        throw new StoreError(Err.CONFLICT, "The commands conflicted with another write");
      }
      if (rows.keys.length > 0) touched = rows.keys;
      if (rows.isLarge) workMs = Math.max(workMs, this.#transactor.now() - before);
      if (same.extra.isPaged) {
        workMs = Math.max(workMs, PAGED_WORK_MS);
        // The deadline of a commit under locks is fixed before its reads could postpone it.
        same.extra.ms = Math.max(same.extra.ms, PAGED_TIMEOUT_MS);
      }
      await this.#transactor.rest(tries, timingOf(own).deadline);
    }
  }

  /** Waits between two attempts, and so holds neither rows nor locks. @throws {StoreError} BUSY at the deadline */
  async #awaitMemory(rows: FetchedRows, deadline: number): Promise<void> {
    while (!memory.tryLargeRead(rows)) {
      if (this.#transactor.now() >= deadline) throw new StoreError(Err.BUSY, LARGE_READ_BUSY);
      await sleep(LARGE_READ_POLL_MS);
    }
  }

  /** Commands of this client on the same keys would only hold up each other. */
  async #inTurn<T>(
    tables: TableSet,
    hashKeys: readonly Uint8Array[],
    work: () => Promise<T>,
  ): Promise<T> {
    const names = hashKeys.map((hashKey) => nameOfKey(tables.placeOf(hashKey)));
    const before = new Set(names.map((name) => this.#turns.get(name)));
    let end = () => {};
    const promise = new Promise<void>((resolve) => end = resolve);
    for (const name of names) this.#turns.set(name, promise);
    try {
      await Promise.all(before);
      return await work();
    } finally {
      end();
      for (const name of names) if (this.#turns.get(name) === promise) this.#turns.delete(name);
    }
  }

  async #try(own: Try): Promise<readonly Reply[] | undefined | typeof CONFLICT> {
    const done = await this.#evaluate(own);
    if (done === undefined || done === CONFLICT) return done;
    if (own.assuming.isOn) return await this.#storeAssumed(own, done);
    return await this.#store(own, done.changed) ? done.replies : CONFLICT;
  }

  /** Commits what the commands do if all keys exist, and then evaluates their replies with the keys that did. */
  async #storeAssumed(own: Try, done: Evaluated): Promise<readonly Reply[] | typeof CONFLICT> {
    const parts = Array.from(done.changed, ([key, rows]) => partOf(own, key, rows));
    for (const { part } of parts) part.checks.push(HEAD_EXISTENCE);
    if (parts.length === 0) return done.replies;
    const outcome = await this.#commit(own, parts).catch((error) => {
      // During a rolling upgrade, a server may not know this check yet.
      if (!hasCode(error, Err.INVALID_ARGUMENT) || error.outcome !== "not done") throw error;
      own.assuming.isOn = false;
    });
    if (outcome === undefined) return CONFLICT;
    if (outcome.absent!.length === 0) return done.replies;
    for (const hashKey of outcome.absent!) own.rows.key(hashKey).assume(false);
    const result = done.evaluate();
    assert("replies" in result, "Commands that only count keys have read other rows");
    return result.replies;
  }

  /**
   * Locks all keys before anything is read of them: keys that others write all the time would never be as they were read.
   *
   * @param touched Keys of the try before. If a script now comes to others, the commit checks their versions.
   * @param workMs How long the commands are expected to take.
   */
  async #tryHeld(
    own: Try,
    touched: readonly FetchedKey[],
    workMs: number,
  ): Promise<readonly Reply[] | undefined | typeof CONFLICT | typeof FORBIDDEN> {
    const { tables, rows, seed, tries } = own;
    let done: Evaluated | undefined | typeof CONFLICT = CONFLICT;
    const isLocked = (key: FetchedKey): boolean => mayLock(own, tables.placeOf(key.hashKey).table);
    let unlocked: readonly FetchedKey[] = [];
    const validate = (): Promise<boolean> =>
      this.#read(own, new Map(unlocked.map((key) => [key, NOTHING])));
    const make = async () => {
      done = await this.#evaluate(own);
      if (done === undefined || done === CONFLICT) return undefined;
      const { changed } = done;
      unlocked = rows.keys.filter((key) => !isLocked(key) && !changed.has(key));
      return rows.keys.filter((key) => isLocked(key) || changed.has(key)).map((key) =>
        partOf(own, key, changed.get(key))
      );
    };
    const written = tables.all.find((table) => own.access.get(table)!.isWritten);
    const home = partOf(own, new FetchedKey(tables.idOf(utf8(`${seed}${tries}`), written)));
    const keys = touched.filter(isLocked).map(({ hashKey }) =>
      partOf(own, new FetchedKey(hashKey))
    );
    try {
      const { state } = await this.#transactor.commitHeld(home, keys, make, timingOf(own), tries, {
        workMs,
        validate,
      });
      const end = done as Evaluated | undefined | typeof CONFLICT;
      if (end === undefined || end === CONFLICT) return end;
      return state === "done" ? end.replies : CONFLICT;
    } catch (error) {
      if (!isWrite(own) && forbidsLocks(error)) return FORBIDDEN;
      throw error;
    }
  }

  /** @returns `undefined`: a watched key is another one. */
  async #evaluate(own: Try): Promise<Evaluated | undefined | typeof CONFLICT> {
    const { tables, calls, watched, rows, seed } = own;
    const seen = watched.map(({ key, table }) => rows.key(tables.idOf(key, table)));
    for (const key of seen) key.isWatched = true;
    const first = new Map(seen.map((key) => [key, NOTHING]));
    for (const table of tables.all) {
      const isRead = seen.some(({ hashKey }) => tables.placeOf(hashKey).table === table);
      if (isRead || (this.#hasFacts(own, table) && !this.#renewsFacts(table))) continue;
      // The commands do not depend on this key, so their commit need not check its version.
      first.set(new FetchedKey(anyKeyOf(own, table)), NOTHING);
    }
    if (first.size > 0 && !await this.#read(own, first)) return CONFLICT;
    if (!watched.every((watch, i) => isAsWatched(seen[i]!, watch))) return undefined;
    // A keyspace event is a row, which only a key that exists gets.
    own.assuming.isOn &&= !recordsEvents(this.#facts.get(tables.all[0]!)!.rules);
    if (own.assuming.isOn) { for (const hashKey of own.named) rows.key(hashKey).assume(true); }
    // An evaluation without the heads would only find that it needs them.
    if (calls.some(needsHead) && !await this.#read(own, this.#withHeads(own, new Map()))) {
      return CONFLICT;
    }
    const generation = randomGeneration();
    // The rows that commands need may depend on the time. It therefore advances only to pass a write that they have read.
    let [now, newestMs] = [-Infinity, -Infinity];
    for (;;) {
      const { rules, nowMs, at } = this.#facts.get(tables.all[0]!)!;
      const writtenMs = rows.newestWriteMs;
      if (writtenMs > Math.max(now, newestMs)) {
        now = Math.max(now, nowMs + Math.floor(this.#transactor.now() - at));
        newestMs = writtenMs;
      }
      const options = { rules, nowMs: now, seed, generation };
      const rulesOf = (table: TableState) => this.#facts.get(table)!.rules;
      const evaluate = () =>
        evaluateFetched(
          rows,
          calls,
          (context, call) =>
            withinBudget(tables.evaluate(context, tables.completed(call, rows), rulesOf)),
          options,
        );
      const result = rows.bytes < LONG_READ_BYTES
        ? evaluate()
        : await threadEvaluations.run(evaluate);
      if ("replies" in result) {
        return { replies: result.replies, changed: result.changed, evaluate };
      }
      const isSame = await this.#read(own, this.#withHeads(own, result.wanted)).catch((error) => {
        if (!rows.hasReadAhead || !mayBeLimit(error)) throw error;
        // Only the rows that the commands need count toward the limits, so they start again with those.
        own.readAhead.isOn = false;
        return false;
      });
      if (!isSame) return CONFLICT;
    }
  }

  /** What is wanted, and the heads of all named keys, if these were not read: the commands will ask for them next. */
  #withHeads(
    { named, rows }: Try,
    wanted: ReadonlyMap<FetchedKey, WantedRows>,
  ): ReadonlyMap<FetchedKey, WantedRows> {
    const all = new Map(wanted);
    for (const hashKey of named) {
      const key = rows.key(hashKey);
      if (!key.rows.has("") && !all.has(key)) all.set(key, HEAD);
    }
    return all;
  }

  /** @returns False: a key has changed since it was read before. */
  async #read(own: Try, wanted: ReadonlyMap<FetchedKey, WantedRows>): Promise<boolean> {
    const { rows, extra } = own;
    const modes = new Map(own.tables.all.map((table) => [table, readModeOf(own, table)]));
    if (wanted.size >= own.named.length && wanted.size > 0) own.holdMs = undefined;
    const queries = Array.from(wanted, ([key, some]) => {
      const place = own.tables.placeOf(key.hashKey);
      const tracksAbsence = !mayLock(own, place.table) || own.tracksAbsence || key.isWatched;
      return {
        ...place,
        mode: modes.get(place.table)!,
        key,
        wanted: some,
        others: key.versioned(some),
        tracksAbsence,
      };
    });
    const isRepeated = queries.every(({ key, others }) =>
      key.version !== undefined && others.every((sortKey) => key.others.has(latin(sortKey)))
    );
    own.confirmedKeys = isRepeated ? queries.length : 0;
    let isSame = true;
    own.reads += await fetchRows(this.#transactor, queries, {
      deadline: () => own.deadline + extra.ms,
      onRows: (query, found) => rows.take(query.key, query.wanted, found),
      onPage: (query, found, versions, formerVersion) => {
        const { key, table } = query;
        if (key.version === undefined) key.formerVersion = formerVersion;
        if (!key.takeVersions(versions[0]!, query.others, versions.slice(1))) isSame = false;
        if (!rows.charge(key, found)) {
          extra.needsMemory = extra.isPaged = true;
          return isSame = false;
        }
        extra.isPaged ||= rows.bytes > PAGED_BYTES ||
          found.ranges.some(({ length }) => length >= FIRST_ROWS);
        if (rows.isLarge) extra.ms = Math.max(extra.ms, extraTimeoutMs(0, rows.bytes));
        if (this.#facts.get(table)?.nowMs === found.nowMs && this.#hasFacts(own, table)) {
          return isSame;
        }
        this.#facts.set(table, {
          rules: found.rules,
          nowMs: found.nowMs,
          at: this.#transactor.now(),
          mayRead: query.mode.existenceOnly !== "write",
          isRenewing: false,
        });
        return isSame;
      },
    });
    return isSame;
  }

  /** Whether the caller is to renew facts that are still valid. Otherwise every command would read a key when they expire. */
  #renewsFacts(table: TableState): boolean {
    const [facts, now] = [this.#facts.get(table)!, this.#transactor.now()];
    if (facts.isRenewing || now - facts.at < RENEWAL_MS) return false;
    return facts.isRenewing = true;
  }

  #hasFacts({ access }: Try, table: TableState): boolean {
    const facts = this.#facts.get(table);
    return facts !== undefined && this.#transactor.now() - facts.at < FACTS_MS &&
      (facts.mayRead || access.get(table)!.existenceOnly === "write");
  }

  /** @returns False: something has changed meanwhile, and nothing was done. */
  async #store(
    own: Try,
    changed: ReadonlyMap<FetchedKey, readonly ChangedRow[]>,
  ): Promise<boolean> {
    const { tables, rows } = own;
    const touched = rows.keys.filter((key) => key.version !== undefined || changed.has(key));
    if (changed.size > 0 || (!own.tracksAbsence && touched.length > 0)) {
      const parts = touched.map((key) => partOf(own, key, changed.get(key)));
      return await this.#commit(own, parts) !== undefined;
    }
    // A user who may only read is told so, also if there was nothing to change.
    const written = own.calls.filter(isWriteCall).map(({ table = tables.all[0]! }) => table);
    for (const table of new Set(written)) {
      if (this.#transactor.now() - (this.#wroteAt.get(table) ?? -Infinity) < FACTS_MS) continue;
      await this.#commit(own, [partOf(own, new FetchedKey(anyKeyOf(own, table)))]);
    }
    // Rows held together if one request has read them, or between two rounds of requests that found the same versions.
    if (own.reads < 2 || own.confirmedKeys === rows.keys.length) return true;
    return await this.#read(own, new Map(rows.keys.map((key) => [key, NOTHING])));
  }

  /** @returns `undefined` after a conflict. */
  async #commit(own: Try, parts: readonly TablePart[]): Promise<Outcome | undefined> {
    try {
      const outcome = await this.#transactor.commit(parts, timingOf(own), own.tries);
      const now = this.#transactor.now();
      for (const table of new Set(parts.map(({ table }) => table))) this.#wroteAt.set(table, now);
      return outcome.state === "done" ? outcome : undefined;
    } catch (error) {
      // The table was split meanwhile.
      const isElsewhere = error instanceof StoreError && error.outcome === "not done" &&
        error.code === Err.PARENT_PARTITION_MISUSED;
      if (isElsewhere) return undefined;
      throw error;
    }
  }
}

const HEAD_EXISTENCE = { sortKey: EMPTY, type: REPORTS_EXISTENCE, operand: EMPTY };
const NOTHING: WantedRows = { single: [], ranges: [] };
const HEAD: WantedRows = { single: [new Uint8Array(0)], ranges: [] };

function isAsWatched({ version, formerVersion }: FetchedKey, { seen }: TableWatch): boolean {
  const watched = versionFrom(seen);
  return isSameVersion(watched, version!) || watched === formerVersion;
}
