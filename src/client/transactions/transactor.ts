// The driver of src/txn/coordinator.ts: it routes the parts of a transaction, and performs the actions of each attempt to commit
// them. docs/internals/transactions.md.

import { sleep } from "../../base/async.ts";
import { EMPTY, toHex, utf8 } from "../../base/bytes.ts";
import { backoffMs } from "../../base/clock.ts";
import { Err, hasCode, StoreError } from "../../base/errors.ts";
import {
  type LockWait,
  REPORTS_EXISTENCE,
  type TransactionName,
  type TransactionPart,
  type TransactionResult,
} from "../../schema/messages/transaction_records.ts";
import { isSmallTransaction, transactionBytes } from "../../schema/messages/write_size.ts";
import { tableOf } from "../../base/ids.ts";
import { partitionIndexOf } from "../../schema/key_format.ts";
import {
  Commit,
  type CommitAction,
  type CommitEvent,
  HOLD_MS,
  isInterrupted,
  notDone,
  type Notice,
  OPTIMISTIC_ATTEMPTS_MAX,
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
import {
  checkBounds,
  extraMsOf,
  type Group,
  groupsOf,
  regroup,
  type TableRoutes,
} from "./groups.ts";
import type { Scope } from "./scope.ts";
import {
  COMMIT,
  CONFIRM,
  emptyPart,
  LOCK,
  lockRequest,
  nameOfKey,
  RELEASE,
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

/** The times of a transaction, over all its attempts, in monotonic ms. */
export interface Timing {
  readonly startedAt: number;
  readonly deadline: number;
  /** There will be no second attempt, so the first one waits for locks at the servers. */
  readonly triesOnce?: boolean;
  /** A higher size limit than the usual one. */
  readonly bytesMax?: number;
  /** After an abort, no lock or commit is sent or retried. The servers resolve a commit that was sent in part. */
  readonly signal?: AbortSignal | undefined;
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
  /** How long the caller expects to work under the locks, ms. They time out that much later. */
  readonly workMs?: number;
}

/** The driver's state of one attempt. */
interface Attempt extends CommitHooks {
  readonly commit: Commit<Group>;
  /** How much longer than usual its locks last, ms. */
  extraMs: number;
  readonly wait: LockWait | undefined;
  readonly bytesMax: number | undefined;
  readonly signal: AbortSignal | undefined;
  /** See {@link Transactor.commitHeld}. */
  readonly make?: (locks: HeldLocks) => Promise<readonly TablePart[] | undefined>;
  /** Writes that have their slots, and wait at their gates. */
  readonly reserved: Reserved[];
  /** The server that was last asked to lock each group, by ID. */
  readonly servers: Map<string, string>;
  /** See {@link Outcome}. */
  readonly absent: Uint8Array[];
}

type StepCall = Call<object, unknown, TransactionResult>;

interface Reserved {
  readonly call: StepCall;
  readonly response: Promise<Response>;
}

/** The result of an attempt. For "failed" and "invalid", `part` and `index` name the check or change that caused it. */
export interface Outcome extends Pick<TransactionResult, "state" | "index"> {
  readonly part?: TablePart;
  /** The hash keys in which a check of type {@link REPORTS_EXISTENCE} has found no row. */
  readonly absent?: readonly Uint8Array[];
}

/** Hash keys of one partition, by the routes that say so. */
export type Partition = Pick<Group, "table" | "map" | "index">;

/** See the file comment. */
export class Transactor {
  readonly #executor: Executor;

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
   * @param tries Of the transaction, with this one.
   * @param beforeSend See {@link CommitHooks}.
   * @throws {StoreError} Its `outcome` says what is certain
   */
  commit(
    parts: readonly TablePart[],
    timing: Timing,
    tries = 1,
    beforeSend?: () => void,
  ): Promise<Outcome> {
    return this.#try(parts, timing, tries, { beforeSend });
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
    timing: Timing,
    tries: number,
    hooks: CommitHooks = {},
  ): Promise<Outcome> {
    return await this.#try([home, ...hashKeys], timing, tries, { make, ...hooks });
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
    { startedAt, deadline, triesOnce = false, bytesMax, signal }: Timing,
    attempt: number,
    hooks: CommitHooks & Pick<Attempt, "make">,
  ): Promise<Outcome> {
    const locksFirst = hooks.make !== undefined;
    const keyed = locksFirst ? parts.slice(1) : parts;
    const plain = keyed.map(({ part }) => part);
    if (!locksFirst || plain.length > 0) checkBounds(plain, bytesMax);
    const isSmall = isSmallTransaction(plain);
    try {
      const routes = await this.#routesOf(parts, deadline);
      const groups = groupsOf(keyed, routes);
      if (locksFirst) groups.unshift(...groupsOf([parts[0]!], routes));
      const extraMs = Math.ceil(hooks.workMs ?? 0) + (isSmall ? 0 : attempt * sizeMsOf(plain));
      // Sending a large transaction again would cost more than waiting.
      const serversWait = !isSmall || triesOnce || attempt > OPTIMISTIC_ATTEMPTS_MAX;
      const since = Math.max(0, Math.round(this.wall() - (this.now() - startedAt)));
      const wait = serversWait ? { since, waitMs: HOLD_MS + extraMs } : undefined;
      const mark = 1 + Math.floor(chance() * 0xffff_fffe);
      const commit = new Commit(groups, { mark, deadline, attempt, locksFirst });
      const state = { commit, extraMs: 2 * extraMs, wait, bytesMax, signal };
      return await this.#drive({
        ...hooks,
        ...state,
        reserved: [],
        servers: new Map(),
        absent: [],
      });
    } catch (error) {
      if (!isInterrupted(error) || signal?.aborted === true || this.now() >= deadline) throw error;
      return { state: "locked", index: 0 };
    }
  }

  async #drive(attempt: Attempt): Promise<Outcome> {
    let event: CommitEvent<Group> = { kind: "start" };
    for (;;) {
      const notices: Notice<Group>[] = [];
      const action: CommitAction<Group> = stepCommit(attempt.commit, event, notices);
      for (const notice of notices) this.#notify(notice, attempt.commit.name);
      if (action.kind === "finish" || action.kind === "fail") {
        // This has no effect on writes that were sent, because they have ended.
        for (const { call } of attempt.reserved) this.#executor.cancel(call);
        if (action.kind === "fail") throw action.error;
        const { state, index, part: group, member = 0 } = action.outcome;
        if (group === undefined) return { state, index, absent: attempt.absent };
        return { state, index, part: { table: group.table, part: group.parts[member]! } };
      }
      event = await this.#perform(attempt, action).catch((error) => ({ kind: "error", error }));
    }
  }

  async #perform(
    attempt: Attempt,
    action: Exclude<CommitAction<Group>, { kind: "finish" | "fail" }>,
  ): Promise<CommitEvent<Group>> {
    const { commit, reserved, servers, wait, signal } = attempt;
    const { name, options: { deadline } } = commit;
    switch (action.kind) {
      case "reserveCommit": {
        const group = action.parts[0]!;
        const request = { ...writeHead(), parts: [...group.parts], parties: [], name, wait };
        return await this.#reserve(reserved, [
          this.#call(group.table, COMMIT, request, targetOf(group), "once", deadline, signal),
        ]);
      }
      case "reservePrepares":
        return await this.#reserve(reserved, action.parts.map((one) => this.#lock(attempt, one)));
      case "prepare": {
        const responses = action.parts.map((one) => {
          const call = this.#lock(attempt, one);
          return this.#respond(call).finally(() => servers.set(one.id, call.address));
        });
        return {
          kind: "prepared",
          responses: noteAbsent(attempt, action.parts, await Promise.all(responses)),
        };
      }
      case "build":
        return await this.#build(attempt);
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
        return {
          kind: "responded",
          responses: noteAbsent(attempt, commit.parts, await Promise.all(responses)),
        };
      }
    }
  }

  async #build(attempt: Attempt): Promise<CommitEvent<Group>> {
    const { locked, options: { deadline } } = attempt.commit;
    const parts = await attempt.make!(locksOf(attempt));
    if (parts === undefined) return { kind: "declined" };
    const plain = parts.map(({ part }) => part);
    if (plain.length > 0) checkBounds(plain, attempt.bytesMax);
    const routes = await this.#routesOf(parts, deadline);
    if (!isSmallTransaction(plain)) attempt.extraMs += sizeMsOf(plain);
    return { kind: "built", parts: regroup([...locked.values()], parts, routes) };
  }

  /** The request that locks a group. A parallel commit fills in its slot and the voters when it sends it. */
  #lock({ commit, extraMs, wait, signal }: Attempt, group: Group): StepCall {
    const { name, options: { deadline } } = commit;
    const request = lockRequest(group.parts, name, wait, extraMs);
    const call = this.#call(group.table, LOCK, request, targetOf(group), "once", deadline, signal);
    return call as unknown as StepCall;
  }

  /** Starts writes, and holds each back once it has its route and its slot. */
  async #reserve<Q, A>(
    reserved: Reserved[],
    calls: readonly Call<Q, A, TransactionResult>[],
  ): Promise<CommitEvent<Group>> {
    await Promise.all(calls.map((call) =>
      new Promise<void>((resolve, reject) => {
        call.gate = resolve;
        const response = this.#respond(call);
        reserved.push({ call: call as unknown as StepCall, response });
        // Before the gate, a write can only fail.
        response.then(reject);
      })
    ));
    const slots = calls.map(({ session, sequence }) => ({ session: session?.id ?? 0, sequence }));
    return { kind: "reserved", slots };
  }

  #respond<Q, A>(call: Call<Q, A, TransactionResult>): Promise<Response> {
    return this.#executor.run(call).catch((error) => named(error) as Error);
  }

  #notify({ kind, part: one }: Notice<Group>, name: TransactionName): void {
    const spec = kind === "release" ? RELEASE : CONFIRM;
    const request = { partition: 0, hashKey: one.parts[0]!.hashKey, name };
    const deadline = this.now() + NOTICE_MS;
    const call = this.#call(one.table, spec, request, keyTargetOf(one), "read", deadline);
    this.#executor.run(call).catch(() => {
      // The servers resolve the lock by themselves.
    });
  }

  /** Routes that all lead to one cluster. If one table has just been switched, the others are expected to follow. */
  async #routesOf(parts: readonly TablePart[], deadline: number): Promise<TableRoutes> {
    const tables = [...new Set(parts.map(({ table }) => table))];
    for (let isFresh = false;; isFresh = true) {
      const maps = await Promise.all(tables.map((table) => loadRoutes(table, deadline, isFresh)));
      // Routes that replica servers have provided during a meta outage name no store.
      if (new Set(maps.map(({ store }) => store).filter((store) => store !== "")).size <= 1) {
        return new Map(maps.map((map, i) => [tables[i]!, map]));
      }
      if (!isFresh) continue;
      const text = "The tables of a transaction are in different clusters";
      if (maps.every(({ moves }) => moves === 0)) throw new StoreError(Err.INVALID_ARGUMENT, text);
      if (this.now() + SWITCH_MS >= deadline) throw new StoreError(Err.WRONG_CLUSTER, text);
      await sleep(SWITCH_MS);
    }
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

  /**
   * Reads several hash keys of a partition with one request, and reports which server responded.
   *
   * @throws {StoreError} PARENT_PARTITION_MISUSED if the table has been split, replaced or moved since these routes
   */
  async askPartition<Q, A, T>(
    partition: Partition,
    spec: CallSpec<Q, A, T>,
    request: Q,
    deadline: number,
  ): Promise<{ readonly result: T; readonly server: string }> {
    const call = this.#call(partition.table, spec, request, pinOf(partition), "read", deadline);
    return { result: await this.#run(call), server: call.address };
  }

  /** As {@link ask}, and reports which server and table responded. @throws {StoreError} */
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
    signal?: AbortSignal,
  ): Call<Q, A, T> {
    const startedAt = this.now();
    const timeoutMs = Math.max(1, deadline - startedAt);
    const call = new Call(table, spec, request, target, { kind, startedAt, timeoutMs, signal });
    call.isOrdered = false;
    return call;
  }
}

/** Fills {@link Attempt.absent} from the responses to the first of some groups, and returns them. */
function noteAbsent(
  { absent }: Attempt,
  groups: readonly Group[],
  responses: Response[],
): Response[] {
  for (const [i, response] of responses.entries()) {
    if (response instanceof Error || response.values.length === 0) continue;
    let at = 0;
    for (const { hashKey, checks, reads } of groups[i]!.parts) {
      for (const { type } of checks) {
        if (type === REPORTS_EXISTENCE && response.values[at++] === undefined) absent.push(hashKey);
      }
      at += reads.length;
    }
  }
  return responses;
}

/** From 0, below 1. */
function chance(): number {
  return crypto.getRandomValues(new Uint32Array(1))[0]! / 2 ** 32;
}

/** The partition that has the first hash key, of this table. */
function keyTargetOf({ parts, map: { moves, tableId } }: Group): Target {
  return { hashKey: parts[0]!.hashKey, sortKey: EMPTY, within: { moves, tableId } };
}

function pinOf({ map: { moves, tableId, partitionCount }, index }: Partition): Target {
  return { hashKey: EMPTY, sortKey: EMPTY, pin: { moves, tableId, partitionCount, index } };
}

/** A request for one hash key follows it through a split. One for several cannot, because they may be divided. */
function targetOf(group: Group): Target {
  return group.parts.length === 1 ? keyTargetOf(group) : pinOf(group);
}

function locksOf({ commit, servers }: Attempt): HeldLocks {
  const byKey = new Map<string, string | undefined>();
  for (const { id, table, parts } of commit.locked.values()) {
    for (const { hashKey } of parts) byKey.set(nameOfKey({ table, hashKey }), servers.get(id));
  }
  return { serverOf: (key: TableKey) => byKey.get(nameOfKey(key)) };
}

function sizeMsOf(parts: readonly TransactionPart[]): number {
  return extraMsOf(parts.length, transactionBytes(parts));
}

/** @throws {StoreError} "not done" */
export function loadRoutes(
  table: TableState,
  deadline: number,
  isFresh = false,
): Promise<RouteMap> {
  return table.resolver.load(deadline, isFresh).catch((error) => {
    throw notDone(error);
  });
}

/** Explains why a table takes part in no transaction. */
function named(error: unknown): unknown {
  if (!hasCode(error, Err.OPERATION_DISABLED)) return error;
  const text =
    "Transactions across partitions are not supported while another cluster writes to the table";
  return new StoreError(Err.OPERATION_DISABLED, `${text} (${error.message})`, { cause: error });
}
