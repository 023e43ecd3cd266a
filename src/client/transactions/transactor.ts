// Brings a transaction over several hash keys through its partitions. Invariants: the commit leaves only when every other hash key is
// locked for it; a lock is released only if the commit has not left, and then it never does; without an answer to the commit the
// outcome is unknown, and the servers settle the rest. docs/develop/transactions.md.

import { compareBytes, EMPTY, equalBytes } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import {
  TRANSACTION_KEYS_MAX,
  type TransactionName,
  type TransactionPart,
  type TransactionResult,
  type TransactionVoter,
} from "../../schema/messages/transaction_records.ts";
import { transactionPartBytes, WRITE_BYTES_MAX } from "../../schema/messages/write_size.ts";
import { partitionIndexOf } from "../../schema/key_format.ts";
import { Call, type CallSpec, type TableState, type Target } from "../calls/call.ts";
import type { Executor } from "../calls/execute.ts";
import type { OperationKind } from "../calls/operation.ts";
import { writeHead } from "../calls/requests.ts";
import { pause } from "../routes/meta_client.ts";
import type { RouteMap } from "../routes/route_map.ts";
import {
  COMMIT,
  CONFIRM,
  PREPARE,
  READ,
  type ReadRows,
  RELEASE,
  STAGE,
  type TablePart,
} from "./steps.ts";

/** Pauses after a conflict, ms: they double, and each is drawn. */
const PAUSE_MIN_MS = 2;
const PAUSE_MAX_MS = 200;
/** Locks that are not needed are released for so long, ms; then the servers do it. */
const RELEASE_MS = 1000;
/**
 * After so many conflicts a transaction keeps what it has locked for so long, ms, and tries the rest again, or one over many busy
 * hash keys would never find all of them free. Two that wait for each other both give up then.
 */
export const HASTY_MAX = 3;
const HOLD_MS = 300;
/** A server of an earlier version is asked again for a commit in one round after so long, ms. */
const SLOW_MS = 10_000;
/** Rounds of reads without locks. */
const ROUNDS_MAX = 5;

/** A hash key with its table, and where it is. */
interface Placed extends TablePart {
  readonly map: RouteMap;
  readonly index: number;
}

type Place = { -readonly [K in keyof TransactionVoter]: TransactionVoter[K] };

/** One try to store a transaction. */
interface Trial {
  /** Of its name. */
  readonly mark: number;
  /** Monotonic ms. */
  readonly deadline: number;
  readonly tries: number;
  /** See {@link Transactor.commitHeld}. */
  readonly make?: () => Promise<readonly TablePart[] | undefined>;
}

/** Rows of one hash key. */
export interface WantedRows {
  readonly table: TableState;
  readonly hashKey: Uint8Array;
  readonly sortKeys: readonly Uint8Array[];
}

/** What became of a transaction; of "failed" and "invalid" the part that is to blame. */
export type Outcome = Pick<TransactionResult, "state" | "index"> & {
  readonly part?: TablePart;
  /** Of "done": what was to be read. */
  readonly values?: ReadonlyMap<TransactionPart, TransactionResult["values"]>;
};

/** See the file comment. */
export class Transactor {
  readonly #executor: Executor;
  /** Servers that know transactions: an earlier one could not tell the parties what became of one. */
  readonly #able = new Set<string>();
  /** Until then no transaction is committed in one round, monotonic ms. */
  #slowUntil = -Infinity;

  constructor(executor: Executor) {
    this.#executor = executor;
  }

  /** Monotonic ms. */
  now(): number {
    return this.#executor.now();
  }

  /** Unix ms. */
  wall(): number {
    return this.#executor.wall();
  }

  /**
   * Tries once.
   *
   * @param parts Each hash key once.
   * @param deadline Monotonic ms.
   * @param tries Of the transaction, with this one.
   * @throws {StoreError} Its `outcome` says what is certain
   */
  async commit(parts: readonly TablePart[], deadline: number, tries = 1): Promise<Outcome> {
    checkBounds(parts);
    const placed = await this.#place(parts, deadline);
    const [home, ...others] = placed;
    const mark = 1 + Math.floor(chance() * 0xffff_fffe);
    const { map, index } = home!;
    const isOne = others.every((one) => one.map === map && one.index === index);
    if (!isOne) {
      const isQuick = tries === 1 && !home!.isBusy &&
        this.now() >= this.#slowUntil;
      const outcome = isQuick ? await this.#commitAtOnce(placed, mark, deadline) : undefined;
      return outcome ?? await this.#commitFar(home!, others, { mark, deadline, tries });
    }
    const name = { table: map.tableId, hashKey: home!.part.hashKey, session: 0, sequence: 0, mark };
    const request = { ...writeHead(), parts: placed.map(({ part }) => part), parties: [], name };
    const { moves, tableId, partitionCount } = map;
    const pin = { moves, tableId, partitionCount, index };
    const target = { hashKey: name.hashKey, sortKey: EMPTY, pin };
    const call = this.#call(home!.table, COMMIT, request, target, "once", deadline);
    return outcomeOf(await this.#run(call), placed);
  }

  /**
   * Locks hash keys first, and then stores what is made of them: for a transaction that has met conflicts again and again.
   *
   * @param home A hash key without rows, which no other transaction has.
   * @param hashKeys Parts without changes.
   * @param make Their changes, with checks of what was read while they were locked; `undefined` = none after all.
   * @throws {StoreError} Its `outcome` says what is certain; or what `make` throws
   */
  async commitHeld(
    home: TablePart,
    hashKeys: readonly TablePart[],
    make: () => Promise<readonly TablePart[] | undefined>,
    deadline: number,
    tries: number,
  ): Promise<Outcome> {
    checkBounds(hashKeys);
    const [[first], others] = await Promise.all([
      this.#place([home], deadline),
      this.#place(hashKeys, deadline),
    ]);
    const mark = 1 + Math.floor(chance() * 0xffff_fffe);
    return await this.#commitFar(first!, others, { mark, deadline, tries, make });
  }

  /** Where the parts are, in the order in which all clients lock them. */
  async #place(parts: readonly TablePart[], deadline: number): Promise<Placed[]> {
    const tables = [...new Set(parts.map(({ table }) => table))];
    const maps = new Map<TableState, RouteMap>();
    await Promise.all(tables.map(async (table) => {
      maps.set(table, await table.resolver.load(deadline));
    }));
    const stores = new Set([...maps.values()].map(({ store }) => store));
    if (stores.size > 1) {
      const text = "The tables of a transaction are in different clusters";
      throw new StoreError(Err.INVALID_ARGUMENT, text);
    }
    return parts.map((one) => {
      const map = maps.get(one.table)!;
      return { ...one, map, index: partitionIndexOf(one.part.hashKey, EMPTY, map.partitionCount) };
    }).sort((a, b) =>
      Number(b.isBusy ?? false) - Number(a.isBusy ?? false) ||
      a.map.tableId - b.map.tableId || compareBytes(a.part.hashKey, b.part.hashKey)
    );
  }

  /**
   * In one round: all parts are locked at the same time, and the locks together are the commit.
   *
   * @returns `undefined`: nothing was done, for a server of an earlier version has a part.
   */
  async #commitAtOnce(
    placed: readonly Placed[],
    mark: number,
    deadline: number,
  ): Promise<Outcome | undefined> {
    const places = placed.map(({ map: { tableId: table }, part: { hashKey } }): Place => {
      return { table, hashKey, session: 0, sequence: 0 };
    });
    const [home, ...voters] = places;
    const name: TransactionName = Object.assign(home!, { mark });
    const calls = placed.map((one, i) => {
      const head = { ...writeHead(), part: one.part, name, place: places[i]! };
      const request = { ...head, voters: i === 0 ? voters : [] };
      return this.#call(one.table, STAGE, request, targetOf(one), "once", deadline);
    });
    const ready = calls.map((call) => new Promise<void>((resolve) => call.gate = resolve));
    const over = new Set<unknown>();
    const results = calls.map((call) => this.#run(call).finally(() => over.add(call)));
    const ends = Promise.allSettled(results);
    // None leaves before the places of all are known.
    try {
      await Promise.race([Promise.all(ready), Promise.all(results)]);
    } catch (error) {
      for (const call of calls) if (!over.has(call)) this.#executor.cancel(call);
      throw error;
    }
    calls.forEach(({ session, sequence }, i) => {
      Object.assign(places[i]!, { session: session!.id, sequence });
    });
    for (const call of calls) if (!over.has(call)) this.#executor.goOn(call);
    return this.#outcomeAtOnce(placed, name, await ends);
  }

  /** @throws {StoreError} */
  #outcomeAtOnce(
    placed: readonly Placed[],
    name: TransactionName,
    ends: readonly PromiseSettledResult<TransactionResult>[],
  ): Outcome | undefined {
    if (ends.every(isDone)) {
      this.#end(CONFIRM, placed[0]!, name);
      const values = new Map(placed.map(({ part }, i) => [part, valuesIn(ends[i]!)]));
      return { state: "done", index: 0, values };
    }
    const refused = ends.findIndex(isRefused);
    // The servers find out whether all have their locks.
    if (refused < 0) throw ends.find((end) => end.status === "rejected")!.reason;
    this.#release(placed.filter((_, i) => mayBeLocked(ends[i]!)), name);
    if (ends.some(isUnknownThere)) {
      this.#slowUntil = this.now() + SLOW_MS;
      return undefined;
    }
    const end = ends[refused]!;
    if (end.status === "rejected") throw end.reason;
    return { ...end.value, part: placed[refused]!, values: new Map() };
  }

  async #commitFar(
    home: Placed,
    others: readonly Placed[],
    trial: Trial,
  ): Promise<Outcome> {
    const executor = this.#executor;
    const { part, map: { tableId: table } } = home;
    const { hashKey } = part;
    await this.#needAble(home, trial.deadline);
    const parties = others.map((one) => ({
      table: one.map.tableId,
      hashKey: one.part.hashKey,
    }));
    const name: { -readonly [K in keyof TransactionName]: TransactionName[K] } = {
      table,
      hashKey,
      session: 0,
      sequence: 0,
      mark: trial.mark,
    };
    const request = { ...writeHead(), parts: [part], parties, name };
    const call = this.#call(home.table, COMMIT, request, targetOf(home), "once", trial.deadline);
    const ready = new Promise<void>((resolve) => call.gate = resolve);
    const committed = this.#run(call);
    let isOver = false;
    committed.catch(() => isOver = true);
    await Promise.race([ready, committed]);
    name.session = call.session!.id;
    name.sequence = call.sequence;
    const giveUp = (parts: readonly Placed[]) => {
      if (!isOver) executor.cancel(call);
      this.#release(parts, name);
    };
    let locked =
      await (trial.make === undefined
        ? this.#lockAll(others, name, trial)
        : this.#lockInTurn(others, name, trial));
    if (trial.make !== undefined && locked.every(isDone)) {
      try {
        const made = madeOf(others, await trial.make());
        locked = made === undefined ? [NOT_MADE] : await this.#lockAll(made, name, trial);
      } catch (error) {
        giveUp(others);
        throw error;
      }
    }
    const failed = locked.findIndex((one) => !isDone(one));
    if (failed >= 0) {
      giveUp(trial.make === undefined ? others.filter((_, i) => mayBeLocked(locked[i]!)) : others);
      const first = locked[failed]!;
      if (first.status === "rejected") throw notDone(first.reason);
      return { ...first.value, part: others[failed]!, values: new Map() };
    }
    if (!isOver) executor.goOn(call);
    try {
      const result = await committed;
      if (result.state !== "done") this.#release(others, name);
      const read = others.map((one, i) => [one.part, valuesIn(locked[i]!)] as const);
      return { ...outcomeOf(result, [home]), values: new Map([[part, result.values], ...read]) };
    } catch (error) {
      if ((error as StoreError).outcome === "not done") this.#release(others, name);
      throw error;
    }
  }

  /** A server of an earlier version could not tell the parties what became of a transaction. @throws {StoreError} */
  async #needAble({ table, part, map, index }: Placed, deadline: number): Promise<void> {
    const server = map.routes[index]!.primary;
    if (this.#able.has(server)) return;
    const nothing = { table, hashKey: part.hashKey, sortKeys: [] };
    await this.#readAll([nothing], undefined, deadline);
    this.#able.add(server);
  }

  async #lockAll(
    others: readonly Placed[],
    name: TransactionName,
    { tries, deadline }: Trial,
  ): Promise<PromiseSettledResult<TransactionResult>[]> {
    const lock = (one: Placed) => {
      const step = { ...writeHead(), part: one.part, name };
      const call = this.#call(one.table, PREPARE, step, targetOf(one), "once", deadline);
      return this.#run(call);
    };
    const locked = await Promise.allSettled(others.map(lock));
    const until = tries > HASTY_MAX ? this.now() + HOLD_MS : 0;
    while (locked.some(isTaken) && locked.every(mayGoOn) && this.now() < until) {
      await pause(1 + chance() * 10);
      await Promise.all(others.map(async (one, i) => {
        if (isTaken(locked[i]!)) [locked[i]] = await Promise.allSettled([lock(one)]);
      }));
    }
    return locked;
  }

  /** The first one before the others: of two transactions over the same hash keys only one gets any. */
  async #lockInTurn(
    [first, ...others]: readonly Placed[],
    name: TransactionName,
    trial: Trial,
  ): Promise<PromiseSettledResult<TransactionResult>[]> {
    const locked = await this.#lockAll([first!], name, trial);
    return isDone(locked[0]!) ? [...locked, ...await this.#lockAll(others, name, trial)] : locked;
  }

  /** Others need not wait until the locks ask what became of the transaction. */
  #release(parts: readonly Placed[], name: TransactionName): void {
    for (const one of parts) this.#end(RELEASE, one, name);
  }

  #end(spec: typeof RELEASE, one: Placed, name: TransactionName): void {
    const request = { partition: 0, hashKey: one.part.hashKey, name };
    const deadline = this.now() + RELEASE_MS;
    const call = this.#call(one.table, spec, request, targetOf(one), "read", deadline);
    this.#executor.run(call).catch(() => {
      // The servers find out by themselves.
    });
  }

  /** Rows of several hash keys as of one moment. @throws {StoreError} */
  async read(rows: readonly WantedRows[], deadline: number): Promise<(Uint8Array | undefined)[][]> {
    for (let round = 1;; round++) {
      const first = await this.#readAll(rows, undefined, deadline);
      const values = first.map((one) => one.values);
      if (rows.length < 2) return values;
      const second = await this.#readAll(rows, first, deadline);
      if (second.every(({ isSame }) => isSame)) return values;
      if (round < ROUNDS_MAX) continue;
      const parts = rows.map(({ table, hashKey, sortKeys }): TablePart => {
        return { table, part: { hashKey, checks: [], changes: [], reads: [...sortKeys] } };
      });
      // More than a transaction may have is read until it holds still.
      if (parts.length <= TRANSACTION_KEYS_MAX && sizeOf(parts) <= WRITE_BYTES_MAX) {
        const { state, values } = await this.commit(parts, deadline, HASTY_MAX + 1);
        if (state === "done") return parts.map(({ part }) => [...values!.get(part)!]);
      }
      await this.rest(round - ROUNDS_MAX, deadline);
    }
  }

  #readAll(
    rows: readonly WantedRows[],
    before: readonly ReadRows[] | undefined,
    deadline: number,
  ): Promise<ReadRows[]> {
    return Promise.all(rows.map(({ table, hashKey, sortKeys }, i) => {
      const known = before?.[i];
      const request = {
        partition: 0,
        stale: false,
        hashKey,
        stalenessMaxMs: 0,
        sortKeys: known === undefined ? [...sortKeys] : [],
        since: known?.applied ?? 0,
      };
      const target = { hashKey, sortKey: EMPTY };
      return this.#run(this.#call(table, READ, request, target, "read", deadline));
    }));
  }

  /** Reads what the partition of a hash key has, as of one moment. @throws {StoreError} */
  ask<Q, A, T>(
    table: TableState,
    spec: CallSpec<Q, A, T>,
    request: Q,
    hashKey: Uint8Array,
    deadline: number,
  ): Promise<T> {
    return this.#run(
      this.#call(table, spec, request, { hashKey, sortKey: EMPTY }, "read", deadline),
    );
  }

  /** Pauses after a conflict. @throws {StoreError} CONFLICT if the time is over */
  async rest(conflicts: number, deadline: number): Promise<void> {
    const longest = Math.min(PAUSE_MAX_MS, PAUSE_MIN_MS * 2 ** Math.min(conflicts, 10));
    const ms = chance() * longest;
    if (this.now() + ms >= deadline) {
      const text = "Other transactions and writes were quicker each time: nothing was done";
      throw new StoreError(Err.CONFLICT, text);
    }
    await pause(ms);
  }

  /** @throws {StoreError} */
  async #run<Q, A, T>(call: Call<Q, A, T>): Promise<T> {
    try {
      return await this.#executor.run(call);
    } catch (error) {
      throw named(error);
    }
  }

  #call<Q, A, T>(
    table: TableState,
    spec: CallSpec<Q, A, T>,
    request: Q,
    target: Target,
    kind: OperationKind,
    deadline: number,
  ): Call<Q, A, T> {
    const startedAt = this.now();
    const timeoutMs = Math.max(1, deadline - startedAt);
    const call = new Call(table, spec, request, target, { kind, startedAt, timeoutMs });
    call.isOrdered = false;
    return call;
  }
}

/** From 0, below 1. */
function chance(): number {
  return crypto.getRandomValues(new Uint32Array(1))[0]! / 2 ** 32;
}

/** The partition that has the hash key, of this table. */
function targetOf({ part, map: { moves, tableId } }: Placed): Target {
  return { hashKey: part.hashKey, sortKey: EMPTY, within: { moves, tableId } };
}

function outcomeOf(
  { state, part, index, values }: TransactionResult,
  parts: readonly Placed[],
): Outcome {
  let at = 0;
  const read = parts.map((one) => {
    return [one.part, values.slice(at, at += one.part.reads.length)] as const;
  });
  return { state, index, part: parts[part]!, values: new Map(read) };
}

/** The transaction has no changes after all. */
const NOT_MADE: PromiseSettledResult<TransactionResult> = {
  status: "fulfilled",
  value: { state: "failed", part: 0, index: 0, values: [] },
};

/** Locked hash keys with what they become. */
function madeOf(
  locked: readonly Placed[],
  parts: readonly TablePart[] | undefined,
): readonly Placed[] | undefined {
  return parts && locked.map((one) => {
    const { part } = parts.find(({ part }) => equalBytes(part.hashKey, one.part.hashKey)) ?? one;
    return { ...one, part };
  });
}

function isDone(end: PromiseSettledResult<TransactionResult>): boolean {
  return end.status === "fulfilled" && end.value.state === "done";
}

/** Whether another transaction has the hash key. */
function isTaken(end: PromiseSettledResult<TransactionResult>): boolean {
  return end.status === "fulfilled" && end.value.state === "locked";
}

function mayGoOn(end: PromiseSettledResult<TransactionResult>): boolean {
  return end.status === "fulfilled" && (end.value.state === "locked" || end.value.state === "done");
}

/** Whether a part is not locked, and never will be. */
function isRefused(end: PromiseSettledResult<TransactionResult>): boolean {
  return end.status === "fulfilled"
    ? end.value.state !== "done"
    : end.reason instanceof StoreError && end.reason.outcome === "not done";
}

/** Whether a server, or one of its members, does not know such transactions. */
function isUnknownThere(end: PromiseSettledResult<TransactionResult>): boolean {
  return end.status === "rejected" && end.reason instanceof StoreError &&
    end.reason.code === Err.OPERATION_DISABLED;
}

function valuesIn(end: PromiseSettledResult<TransactionResult>): TransactionResult["values"] {
  return end.status === "fulfilled" ? end.value.values : [];
}

function mayBeLocked(end: PromiseSettledResult<TransactionResult>): boolean {
  return end.status === "rejected"
    ? !(end.reason instanceof StoreError) || end.reason.outcome === "unknown"
    : end.value.state === "done";
}

/** Servers of an earlier version do not know the requests, or their members know no locks. */
function named(error: unknown): unknown {
  if (!(error instanceof StoreError)) return error;
  const { code, message } = error;
  if (code !== Err.OPERATION_DISABLED && code !== Err.HANDLER_NOT_FOUND) return error;
  const text =
    "A table takes part in no transaction over several partitions while a server of an earlier " +
    "version has a copy of it, or another cluster writes it";
  return new StoreError(Err.OPERATION_DISABLED, `${text} (${message})`, { cause: error });
}

/** A lock whose fate is unknown changes nothing: its commit has not left. */
function notDone(error: unknown): unknown {
  if (!(error instanceof StoreError)) return error;
  if (error.outcome === "not done") return error;
  const text = `Nothing was done: a partition did not answer (${error.message})`;
  return new StoreError(Err.CANCELLED, text, { cause: error });
}

function sizeOf(parts: readonly TablePart[]): number {
  return parts.reduce((sum, { part }) => sum + transactionPartBytes(part), 0);
}

function checkBounds(parts: readonly TablePart[]): void {
  if (parts.length === 0) {
    throw new StoreError(Err.INVALID_ARGUMENT, "A transaction needs at least one hash key");
  }
  if (parts.length > TRANSACTION_KEYS_MAX) {
    const text = `The transaction has ${parts.length} hash keys, at most ${TRANSACTION_KEYS_MAX}`;
    throw new StoreError(Err.INVALID_DATA, `${text} are allowed`);
  }
  const bytes = sizeOf(parts);
  if (bytes > WRITE_BYTES_MAX) {
    const text = `The transaction has ${bytes} bytes of keys and values, at most`;
    throw new StoreError(Err.INVALID_DATA, `${text} ${WRITE_BYTES_MAX} are allowed`);
  }
}
