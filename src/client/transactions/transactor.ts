// The driver of src/txn/coordinator.ts: it routes the parts of a transaction, and performs the actions of each attempt to commit
// them. docs/internals/transactions.md.

import { sleep } from "../../base/async.ts";
import { compareBytes, EMPTY, toHex, utf8 } from "../../base/bytes.ts";
import { backoffMs } from "../../base/clock.ts";
import { Err, StoreError } from "../../base/errors.ts";
import {
  TRANSACTION_KEYS_MAX,
  type TransactionName,
  type TransactionResult,
} from "../../schema/messages/transaction_records.ts";
import { transactionPartBytes, WRITE_BYTES_MAX } from "../../schema/messages/write_size.ts";
import { NO_NODE, tableOf } from "../../base/ids.ts";
import { partitionIndexOf } from "../../schema/key_format.ts";
import { Version } from "../../schema/cluster_version.ts";
import {
  Commit,
  type CommitAction,
  type CommitEvent,
  isInterrupted,
  notDone,
  type Notice,
  type Outcome as CommitOutcome,
  type Response,
  stepCommit,
} from "../../txn/coordinator.ts";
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
/** The timeout of a release or a confirmation, ms. After it, the servers resolve the lock. */
const NOTICE_MS = 1000;
/** Pause while the tables of a transaction are switched to another cluster one by one, ms. */
const SWITCH_MS = 50;

/** A hash key with its table, and where it is. */
interface Placed extends TablePart {
  readonly id: string;
  readonly map: RouteMap;
  readonly index: number;
}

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

/** The driver's state of one attempt. */
interface Attempt extends CommitHooks {
  readonly commit: Commit<Placed>;
  /** See {@link Transactor.commitHeld}. */
  readonly make?: (locks: HeldLocks) => Promise<readonly TablePart[] | undefined>;
  /** Writes that have their slots, and wait at their gates. */
  readonly reserved: Reserved[];
  /** The server that was last asked to lock each hash key, by ID. */
  readonly servers: Map<string, string>;
}

interface Reserved {
  readonly call: Call<object, unknown, TransactionResult>;
  readonly response: Promise<Response>;
}

/** The result of an attempt. */
export type Outcome = CommitOutcome<TablePart>;

/** See the file comment. */
export class Transactor {
  readonly #executor: Executor;
  /** Servers that are known to support transactions. */
  readonly #supporting = new Set<string>();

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
    return this.#try(parts, deadline, tries, { beforeSend });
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
  async commitHeld(
    home: TablePart,
    hashKeys: readonly TablePart[],
    make: (locks: HeldLocks) => Promise<readonly TablePart[] | undefined>,
    deadline: number,
    tries: number,
    hooks: CommitHooks = {},
  ): Promise<Outcome> {
    if (hashKeys.length > 0) checkBounds(hashKeys);
    // As a busy hash key, the home is sorted first.
    const parts = [{ ...home, isBusy: true }, ...hashKeys];
    return await this.#try(parts, deadline, tries, { make, ...hooks });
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

  /** Makes one attempt. An interrupted attempt counts as a conflict, which callers retry. */
  async #try(
    parts: readonly TablePart[],
    deadline: number,
    attempt: number,
    hooks: CommitHooks & Pick<Attempt, "make">,
  ): Promise<Outcome> {
    const locksFirst = hooks.make !== undefined;
    if (!locksFirst) checkBounds(parts);
    try {
      const placed = await this.#place(parts, deadline);
      const mark = 1 + Math.floor(chance() * 0xffff_fffe);
      const commit = new Commit(placed, { mark, deadline, attempt, locksFirst });
      // An earlier version could not tell the participants the outcome, so their locks would stay.
      if (commit.protocol === "twoPhase") {
        await this.requireSupport(keyOfPart(placed[0]!), deadline);
      }
      return await this.#drive({ ...hooks, commit, reserved: [], servers: new Map() });
    } catch (error) {
      if (!isInterrupted(error) || this.now() >= deadline) throw error;
      return { state: "locked", index: 0 };
    }
  }

  async #drive(attempt: Attempt): Promise<Outcome> {
    let event: CommitEvent<Placed> = { kind: "start" };
    for (;;) {
      const notices: Notice<Placed>[] = [];
      const action: CommitAction<Placed> = stepCommit(attempt.commit, event, this.now(), notices);
      for (const notice of notices) this.#notify(notice, attempt.commit.name);
      if (action.kind === "finish" || action.kind === "fail") {
        // This has no effect on writes that were sent, because they have ended.
        for (const { call } of attempt.reserved) this.#executor.cancel(call);
        if (action.kind === "fail") throw action.error;
        return action.outcome;
      }
      event = await this.#perform(attempt, action).catch((error) => ({ kind: "error", error }));
    }
  }

  async #perform(
    attempt: Attempt,
    action: Exclude<CommitAction<Placed>, { kind: "finish" | "fail" }>,
  ): Promise<CommitEvent<Placed>> {
    const { commit, reserved, servers } = attempt;
    const { name, options: { deadline } } = commit;
    switch (action.kind) {
      case "reserveCommit": {
        const first = action.parts[0]!;
        const target = commit.protocol === "onePhase" ? pinnedTargetOf(first) : targetOf(first);
        const parts = action.parts.map(({ part }) => part);
        const request = { ...writeHead(), parts, parties: [], name };
        return await this.#reserve(reserved, [
          this.#call(first.table, COMMIT, request, target, "once", deadline),
        ]);
      }
      case "reservePrepares":
        return await this.#reserve(
          reserved,
          action.parts.map((one) => {
            const request = { ...writeHead(), part: one.part, name, place: name, voters: [] };
            return this.#call(one.table, STAGE, request, targetOf(one), "once", deadline);
          }),
        );
      case "prepare": {
        const responses = action.parts.map((one) => {
          const request = { ...writeHead(), part: one.part, name };
          const call = this.#call(one.table, PREPARE, request, targetOf(one), "once", deadline);
          return this.#respond(call).finally(() => servers.set(one.id, call.address));
        });
        return { kind: "prepared", responses: await Promise.all(responses) };
      }
      case "wait":
        await sleep(1 + chance() * 10);
        return { kind: "woke" };
      case "build": {
        const parts = await attempt.make!(locksOf(attempt));
        if (parts === undefined) return { kind: "declined" };
        if (parts.length > 0) checkBounds(parts);
        return { kind: "built", parts: await this.#place(parts, deadline) };
      }
      case "approve":
        if (await attempt.validate?.(locksOf(attempt)) === false) return { kind: "declined" };
        attempt.beforeSend?.();
        return { kind: "approved" };
      case "send": {
        const responses = reserved.map(({ call, response }, i) => {
          Object.assign(call.request, action.fields[i]);
          this.#executor.goOn(call);
          return response;
        });
        return { kind: "responded", responses: await Promise.all(responses) };
      }
    }
  }

  /** Starts writes, and holds each back once it has its route and its slot. */
  async #reserve<Q, A>(
    reserved: Reserved[],
    calls: readonly Call<Q, A, TransactionResult>[],
  ): Promise<CommitEvent<Placed>> {
    await Promise.all(calls.map((call) =>
      new Promise<void>((resolve, reject) => {
        call.gate = resolve;
        const response = this.#respond(call);
        reserved.push({ call: call as unknown as Reserved["call"], response });
        // Before the gate, a write can only fail.
        response.then(reject);
      })
    ));
    const slots = calls.map(({ session, sequence }) => ({ session: session?.id ?? 0, sequence }));
    return { kind: "reserved", slots };
  }

  #respond<Q, A>(call: Call<Q, A, TransactionResult>): Promise<Response> {
    return this.#run(call).catch((error: Error) => error);
  }

  #notify({ kind, part: one }: Notice<Placed>, name: TransactionName): void {
    const spec = kind === "release" ? RELEASE : CONFIRM;
    const request = { partition: 0, hashKey: one.part.hashKey, name };
    const deadline = this.now() + NOTICE_MS;
    const call = this.#call(one.table, spec, request, targetOf(one), "read", deadline);
    this.#executor.run(call).catch(() => {
      // The servers resolve the lock by themselves.
    });
  }

  /** Where the parts are, in the order in which all clients lock them. */
  async #place(parts: readonly TablePart[], deadline: number): Promise<Placed[]> {
    const maps = await this.#routesOf([...new Set(parts.map(({ table }) => table))], deadline);
    return parts.map((one) => {
      const map = maps.get(one.table)!;
      const index = partitionIndexOf(one.part.hashKey, EMPTY, map.partitionCount);
      return { ...one, id: nameOfKey(keyOfPart(one)), map, index };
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
      await sleep(SWITCH_MS);
    }
  }

  /**
   * Checks that the primary of a hash key supports transactions. The cluster version normally says so. Without one, a server is
   * asked once, because releases with and without transactions report no version.
   *
   * @throws {StoreError} OPERATION_DISABLED if it does not; always "not done"
   */
  async requireSupport({ table, hashKey }: TableKey, deadline: number): Promise<void> {
    const { routes, partitionCount, clusterVersion = 0 } = await loadRoutes(table, deadline);
    if (clusterVersion >= Version.TRANSACTIONS) return;
    const server = routes[partitionIndexOf(hashKey, EMPTY, partitionCount)]!.primary;
    if (this.#supporting.has(server)) return;
    const head = { partition: 0, stale: false, stalenessMaxMs: 0 };
    const request = { ...head, hashKey, sortKeys: [], since: 0 };
    await this.ask(table, READ, request, hashKey, deadline).catch((error) => {
      // A user who may only write is refused, but only by a server that knows the request.
      if (!(error instanceof StoreError) || error.code !== Err.ACL_DENY) throw notDone(error);
    });
    if (server !== NO_NODE) this.#supporting.add(server);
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
    const ms = chance() * backoffMs(conflicts, PAUSE_MIN_MS, PAUSE_MAX_MS);
    if (this.now() + ms >= deadline) {
      const text =
        "Every attempt conflicted with another transaction or write, so nothing was written";
      throw new StoreError(Err.CONFLICT, text);
    }
    await sleep(ms);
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

/** The partition itself: after a split, the other parts may belong to another one. */
function pinnedTargetOf({ part, map: { moves, tableId, partitionCount }, index }: Placed): Target {
  return { hashKey: part.hashKey, sortKey: EMPTY, pin: { moves, tableId, partitionCount, index } };
}

function locksOf({ commit, servers }: Attempt): HeldLocks {
  return {
    serverOf(key: TableKey): string | undefined {
      const id = nameOfKey(key);
      return commit.locked.has(id) ? servers.get(id) : undefined;
    },
  };
}

/** @throws {StoreError} "not done" */
function loadRoutes(table: TableState, deadline: number, isFresh = false): Promise<RouteMap> {
  return table.resolver.load(deadline, isFresh).catch((error) => {
    throw notDone(error);
  });
}

/** Servers of an earlier version do not know the requests, or their members know no locks. */
function named(error: unknown): unknown {
  if (!(error instanceof StoreError)) return error;
  const { code, message } = error;
  if (code !== Err.OPERATION_DISABLED && code !== Err.HANDLER_NOT_FOUND) return error;
  const text =
    "Transactions across partitions are not supported while a server of an earlier version has " +
    "a replica of the table, or while another cluster writes to it";
  return new StoreError(Err.OPERATION_DISABLED, `${text} (${message})`, { cause: error });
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
