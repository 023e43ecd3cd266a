// Brings a transaction over several hash keys through its partitions. Invariants: the commit leaves only when every other hash key is
// locked for it; a lock is released only if the commit has not left, and then it never does; without an answer to the commit the
// outcome is unknown, and the servers settle the rest. docs/develop/transactions.md.

import { compareBytes, EMPTY, toHex, utf8 } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import {
  TRANSACTION_KEYS_MAX,
  type TransactionName,
  type TransactionParty,
  type TransactionResult,
  type TransactionVoter,
} from "../../schema/messages/transaction_records.ts";
import { transactionPartBytes, WRITE_BYTES_MAX } from "../../schema/messages/write_size.ts";
import { tableOf } from "../../base/ids.ts";
import { partitionIndexOf } from "../../schema/key_format.ts";
import {
  Call,
  type CallSpec,
  type SameTable,
  type TableState,
  type Target,
} from "../calls/call.ts";
import type { Executor } from "../calls/execute.ts";
import type { OperationKind } from "../calls/operation.ts";
import { writeHead } from "../calls/requests.ts";
import { WriteBarrier } from "../calls/write_order.ts";
import { pause } from "../routes/meta_client.ts";
import type { RouteMap } from "../routes/route_map.ts";
import type { Scope } from "./scope.ts";
import {
  COMMIT,
  CONFIRM,
  emptyPart,
  keyOfPart,
  nameOfKey,
  PREPARE,
  READ,
  RELEASE,
  STAGE,
  type TableKey,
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
/** Pause while the tables of a transaction are switched to another cluster one by one, ms. */
const SWITCH_MS = 50;

/** A hash key with its table, and where it is. */
interface Placed extends TablePart {
  readonly map: RouteMap;
  readonly index: number;
}

type Place = { -readonly [K in keyof TransactionVoter]: TransactionVoter[K] };

/** The locks that a transaction holds before its commit. */
export interface HeldLocks {
  /** The server that granted the lock on a hash key; `undefined` if the transaction has none. */
  serverOf(key: TableKey): string | undefined;
}

/** What the caller does during a commit. */
export interface CommitHooks {
  /** Runs when all hash keys are locked. False aborts the transaction as "failed". */
  readonly validate?: (locks: HeldLocks) => Promise<boolean>;
  /** Runs immediately before the commit is sent, and prevents that by throwing. */
  readonly beforeSend?: (() => void) | undefined;
}

/** One try to store a transaction. */
interface Trial extends CommitHooks {
  /** Of its name. */
  readonly mark: number;
  /** Monotonic ms. */
  readonly deadline: number;
  readonly tries: number;
  /** See {@link Transactor.commitHeld}. */
  readonly make?: (locks: HeldLocks) => Promise<readonly TablePart[] | undefined>;
}

/** The participants of a commit in two rounds, which change while it locks them. */
class Participants implements HeldLocks {
  /** Those that are or may be locked, by {@link nameOfKey}. */
  readonly locked = new Map<string, { readonly placed: Placed; readonly server?: string }>();

  get all(): Placed[] {
    return Array.from(this.locked.values(), ({ placed }) => placed);
  }

  serverOf(key: TableKey): string | undefined {
    return this.locked.get(nameOfKey(key))?.server;
  }
}

/** What became of a transaction; of "failed" and "invalid" the part that is to blame. */
export type Outcome = Pick<TransactionResult, "state" | "index"> & {
  readonly part?: TablePart;
};

/** A write that waits at its gate. */
interface GatedCall {
  readonly ready: Promise<unknown>;
  send(): Promise<TransactionResult>;
  cancel(): void;
}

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
   * @param beforeSend See {@link CommitHooks}.
   * @throws {StoreError} Its `outcome` says what is certain
   */
  commit(
    parts: readonly TablePart[],
    deadline: number,
    tries = 1,
    beforeSend?: () => void,
  ): Promise<Outcome> {
    return this.#try(deadline, async (mark) => {
      checkBounds(parts);
      const placed = await this.#place(parts, deadline);
      const [home, ...others] = placed;
      const trial = { mark, deadline, tries, beforeSend };
      const isOne = others.every(({ map, index }) => map === home!.map && index === home!.index);
      if (isOne) return await this.#commitNear(placed, trial);
      const isQuick = tries === 1 && !home!.isBusy && this.now() >= this.#slowUntil;
      const outcome = isQuick ? await this.#commitAtOnce(placed, trial) : undefined;
      return outcome ?? await this.#commitFar(home!, others, trial);
    });
  }

  /**
   * Locks hash keys first, and then stores what is made of them: for a transaction that has met conflicts again and again.
   *
   * @param home A hash key without rows, which no other transaction has.
   * @param hashKeys Parts without changes.
   * @param make Returns the parts to commit, with checks of what was read under the locks; `undefined` aborts. They may name
   *   other hash keys too.
   * @throws {StoreError} Its `outcome` says what is certain; or what `make` or a hook throws
   */
  commitHeld(
    home: TablePart,
    hashKeys: readonly TablePart[],
    make: (locks: HeldLocks) => Promise<readonly TablePart[] | undefined>,
    deadline: number,
    tries: number,
    hooks: CommitHooks = {},
  ): Promise<Outcome> {
    return this.#try(deadline, async (mark) => {
      if (hashKeys.length > 0) checkBounds(hashKeys);
      // As a busy hash key, the home is sorted first.
      const [first, ...others] = await this.#place(
        [{ ...home, isBusy: true }, ...hashKeys],
        deadline,
      );
      return await this.#commitFar(first!, others, { mark, deadline, tries, make, ...hooks });
    });
  }

  /** A home for {@link commitHeld} in the partition of a participant, so that the commit depends on no further partition. */
  async homeBeside({ table, hashKey }: TableKey, deadline: number): Promise<TablePart> {
    const { partitionCount } = await loadRoutes(table, deadline);
    const index = partitionIndexOf(hashKey, EMPTY, partitionCount);
    for (;;) {
      const home = utf8(toHex(crypto.getRandomValues(new Uint8Array(16))));
      if (partitionIndexOf(home, EMPTY, partitionCount) !== index) continue;
      return emptyPart({ table, hashKey: home });
    }
  }

  /**
   * Runs `work` after this client's earlier writes to the hash keys, and before its later ones. The position in that order is taken
   * synchronously, for all hash keys at once, so two transactions cannot wait for each other.
   */
  async inOrder(
    keys: readonly TableKey[],
    scope: Scope,
    work: () => Promise<void> | void,
  ): Promise<void> {
    const barriers = keys.map(({ table, hashKey }) =>
      new WriteBarrier(table.writes, hashKey, keys)
    );
    try {
      const waits = barriers.flatMap((barrier) => barrier.opened ?? []);
      if (waits.length > 0) await scope.limit(() => Promise.all(waits));
      await work();
    } finally {
      for (const barrier of barriers) {
        const next = barrier.remove();
        if (next !== undefined) this.#executor.goOn(next);
      }
    }
  }

  /** An attempt that a split, a switch of clusters or a lost session has interrupted counts as a conflict, which callers retry. */
  async #try(deadline: number, attempt: (mark: number) => Promise<Outcome>): Promise<Outcome> {
    try {
      return await attempt(1 + Math.floor(chance() * 0xffff_fffe));
    } catch (error) {
      const isInterrupted = error instanceof LockUnconfirmed ||
        (error instanceof StoreError && error.code === Err.PARENT_PARTITION_MISUSED);
      if (!isInterrupted || this.now() >= deadline) throw error;
      return { state: "locked", index: 0 };
    }
  }

  /** Where the parts are, in the order in which all clients lock them. */
  async #place(parts: readonly TablePart[], deadline: number): Promise<Placed[]> {
    const maps = await this.#routesOf([...new Set(parts.map(({ table }) => table))], deadline);
    return parts.map((one) => {
      const map = maps.get(one.table)!;
      return { ...one, map, index: partitionIndexOf(one.part.hashKey, EMPTY, map.partitionCount) };
    }).sort((a, b) =>
      Number(b.isBusy ?? false) - Number(a.isBusy ?? false) ||
      a.map.tableId - b.map.tableId || compareBytes(a.part.hashKey, b.part.hashKey)
    );
  }

  /** Routes that all lead to one cluster. If one table has just been switched, the others are expected to follow. */
  async #routesOf(
    tables: readonly TableState[],
    deadline: number,
  ): Promise<Map<TableState, RouteMap>> {
    for (let isFresh = false;; isFresh = true) {
      const maps = await Promise.all(tables.map((table) => loadRoutes(table, deadline, isFresh)));
      if (maps.every(({ store }) => store === maps[0]!.store)) {
        return new Map(maps.map((map, i) => [tables[i]!, map]));
      }
      if (!isFresh) continue;
      const text = "The tables of a transaction are in different clusters";
      if (maps.every(({ moves }) => moves === 0)) throw new StoreError(Err.INVALID_ARGUMENT, text);
      if (this.now() + SWITCH_MS >= deadline) throw new StoreError(Err.WRONG_CLUSTER, text);
      await pause(SWITCH_MS);
    }
  }

  /** All parts are in one partition, so the commit is an ordinary write. */
  async #commitNear(placed: readonly Placed[], trial: Trial): Promise<Outcome> {
    const { table, part: { hashKey }, map: { moves, tableId, partitionCount }, index } = placed[0]!;
    const name = { table: tableId, hashKey, session: 0, sequence: 0, mark: trial.mark };
    const request = { ...writeHead(), parts: placed.map(({ part }) => part), parties: [], name };
    const target = { hashKey, sortKey: EMPTY, pin: { moves, tableId, partitionCount, index } };
    const call = this.#call(table, COMMIT, request, target, "once", trial.deadline);
    const gated = this.#gated(call);
    try {
      await gated.ready;
      trial.beforeSend?.();
    } catch (error) {
      gated.cancel();
      throw error;
    }
    return outcomeOf(await gated.send(), placed);
  }

  /** Starts a write, and holds it back once it has its route and its sequence number. */
  #gated<Q, A>(call: Call<Q, A, TransactionResult>): GatedCall {
    const atGate = new Promise<void>((resolve) => call.gate = resolve);
    const result = this.#run(call);
    let isOver = false;
    result.catch(() => isOver = true);
    return {
      ready: Promise.race([atGate, result]),
      send: () => {
        if (!isOver) this.#executor.goOn(call);
        return result;
      },
      cancel: () => {
        if (!isOver) this.#executor.cancel(call);
      },
    };
  }

  /**
   * In one round: all parts are locked at the same time, and the locks together are the commit.
   *
   * @returns `undefined`: nothing was done, for a server of an earlier version has a part.
   */
  async #commitAtOnce(
    placed: readonly Placed[],
    { mark, deadline, beforeSend }: Trial,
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
    const gated = calls.map((call) => this.#gated(call));
    // None leaves before the places of all are known.
    try {
      await Promise.all(gated.map(({ ready }) => ready));
      beforeSend?.();
      calls.forEach(({ session, sequence }, i) => {
        Object.assign(places[i]!, { session: session?.id ?? 0, sequence });
      });
    } catch (error) {
      for (const one of gated) one.cancel();
      throw error;
    }
    const ends = await Promise.allSettled(gated.map((one) => one.send()));
    return this.#outcomeAtOnce(placed, name, ends);
  }

  /** @throws {StoreError} */
  #outcomeAtOnce(
    placed: readonly Placed[],
    name: TransactionName,
    ends: readonly PromiseSettledResult<TransactionResult>[],
  ): Outcome | undefined {
    if (ends.every(isDone)) {
      this.#end(CONFIRM, placed[0]!, name);
      return { state: "done", index: 0 };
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
    return { ...end.value, part: placed[refused]! };
  }

  async #commitFar(home: Placed, others: readonly Placed[], trial: Trial): Promise<Outcome> {
    const { part, map: { tableId: table } } = home;
    await this.#needAble(home, trial.deadline);
    const name = { table, hashKey: part.hashKey, session: 0, sequence: 0, mark: trial.mark };
    const parties: TransactionParty[] = [];
    const request = { ...writeHead(), parts: [part], parties, name };
    const call = this.#call(home.table, COMMIT, request, targetOf(home), "once", trial.deadline);
    const gated = this.#gated(call);
    await gated.ready;
    name.session = call.session!.id;
    name.sequence = call.sequence;
    const participants = new Participants();
    let isSent = false;
    try {
      const refusal = await this.#prepare(others, participants, name, trial);
      if (refusal !== undefined) return refusal;
      for (const { map, part } of participants.all) {
        parties.push({ table: map.tableId, hashKey: part.hashKey });
      }
      trial.beforeSend?.();
      isSent = true;
    } finally {
      if (!isSent) {
        gated.cancel();
        this.#release(participants.all, name);
      }
    }
    try {
      const result = await gated.send();
      if (result.state !== "done") this.#release(participants.all, name);
      return outcomeOf(result, [home]);
    } catch (error) {
      if ((error as StoreError).outcome === "not done") this.#release(participants.all, name);
      throw error;
    }
  }

  /** Locks all participants with their final parts. @returns Why the transaction cannot commit; `undefined` if it can */
  async #prepare(
    others: readonly Placed[],
    participants: Participants,
    name: TransactionName,
    trial: Trial,
  ): Promise<Outcome | undefined> {
    const lock = (parts: readonly Placed[]) => this.#lockAll(parts, participants, name, trial);
    if (trial.make === undefined) return await lock(others);
    // The first lock precedes the others, so that only one of two transactions over the same hash keys gets any.
    const refusal = await lock(others.slice(0, 1)) ?? await lock(others.slice(1));
    if (refusal !== undefined) return refusal;
    const parts = await trial.make(participants);
    if (parts === undefined) return ABORTED;
    if (parts.length > 0) checkBounds(parts);
    const made = await this.#place(parts, trial.deadline);
    const names = new Set(made.map((one) => nameOfKey(keyOfPart(one))));
    for (const [key, { placed }] of participants.locked) {
      if (names.has(key)) continue;
      participants.locked.delete(key);
      this.#release([placed], name);
    }
    const missing = made.filter((one) =>
      one.part.checks.length + one.part.changes.length > 0 ||
      participants.serverOf(keyOfPart(one)) === undefined
    );
    // A name that now belongs to another table or cluster would leave the first lock behind.
    const isMoved = made.some((one) => {
      const { map } = participants.locked.get(nameOfKey(keyOfPart(one)))?.placed ?? one;
      return map.store !== one.map.store || map.tableId !== one.map.tableId;
    });
    if (isMoved) return ABORTED;
    return await lock(missing) ??
      (await trial.validate?.(participants) === false ? ABORTED : undefined);
  }

  /** A server of an earlier version could not tell the parties what became of a transaction. @throws {StoreError} */
  async #needAble(
    { table, part: { hashKey }, map, index }: Placed,
    deadline: number,
  ): Promise<void> {
    const server = map.routes[index]!.primary;
    if (this.#able.has(server)) return;
    const request = {
      partition: 0,
      stale: false,
      hashKey,
      stalenessMaxMs: 0,
      sortKeys: [],
      since: 0,
    };
    await this.ask(table, READ, request, hashKey, deadline).catch((error) => {
      // A user who may only write is refused, but only by a server that knows the request.
      if (!(error instanceof StoreError) || error.code !== Err.ACL_DENY) throw notDone(error);
    });
    this.#able.add(server);
  }

  /** @returns Why one of them could not be locked; `undefined` if all are. @throws {StoreError} "not done" */
  async #lockAll(
    others: readonly Placed[],
    participants: Participants,
    name: TransactionName,
    { tries, deadline }: Trial,
  ): Promise<Outcome | undefined> {
    const servers = new Map<Placed, string>();
    const lock = (one: Placed) => {
      const step = { ...writeHead(), part: one.part, name };
      const call = this.#call(one.table, PREPARE, step, targetOf(one), "once", deadline);
      return this.#run(call).finally(() => servers.set(one, call.address));
    };
    const locked = await Promise.allSettled(others.map(lock));
    const until = tries > HASTY_MAX ? Math.min(this.now() + HOLD_MS, deadline) : 0;
    while (locked.some(isTaken) && locked.every(mayGoOn) && this.now() < until) {
      await pause(1 + chance() * 10);
      await Promise.all(others.map(async (one, i) => {
        if (isTaken(locked[i]!)) [locked[i]] = await Promise.allSettled([lock(one)]);
      }));
    }
    others.forEach((placed, i) => {
      if (!mayBeLocked(locked[i]!)) return;
      participants.locked.set(nameOfKey(keyOfPart(placed)), {
        placed,
        server: servers.get(placed)!,
      });
    });
    const failed = locked.findIndex((one) => !isDone(one));
    if (failed < 0) return undefined;
    const first = locked[failed]!;
    if (first.status === "rejected") throw notDone(first.reason);
    return { ...first.value, part: others[failed]! };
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

  /** The same, and reports which server and table responded. @throws {StoreError} */
  async askPrimary<Q, A, T>(
    { table, hashKey }: TableKey,
    spec: CallSpec<Q, A, T>,
    request: Q,
    deadline: number,
  ): Promise<{ readonly result: T; readonly server: string; readonly within: SameTable }> {
    const call = this.#call(table, spec, request, { hashKey, sortKey: EMPTY }, "read", deadline);
    const result = await this.#run(call);
    const within = { moves: call.moves, tableId: tableOf(call.partition) };
    return { result, server: call.address, within };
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

function outcomeOf({ state, part, index }: TransactionResult, parts: readonly Placed[]): Outcome {
  return { state, index, part: parts[part]! };
}

/** The client has aborted the transaction before its commit. */
const ABORTED: Outcome = { state: "failed", index: 0 };

/** @throws {StoreError} "not done" */
function loadRoutes(table: TableState, deadline: number, isFresh = false): Promise<RouteMap> {
  return table.resolver.load(deadline, isFresh).catch((error) => {
    throw notDone(error);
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

/** A step before the commit got no response. Its code is CANCELLED, because the commit has not been sent and never will be. */
class LockUnconfirmed extends StoreError {}

function notDone(error: unknown): unknown {
  if (!(error instanceof StoreError) || error.outcome === "not done") return error;
  const text = `Nothing was written, because a server did not respond (${error.message})`;
  return new LockUnconfirmed(Err.CANCELLED, text, { cause: error });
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
