// The driver of src/txn/resolver.ts in one shard: it starts a task for each lock and commit record that is due, and performs the
// tasks' effects. docs/internals/transactions.md.

import type { Clock } from "../../../../src/base/clock.ts";
import { slab } from "../../../../src/base/byte_slab.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
import { isTransient, reportFailure } from "../../../../src/observe/background.ts";
import type { Logger } from "../../../../src/observe/logger.ts";
import type { TransactionStep } from "../../../../storage/rows/write_op.ts";
import type { RpcClient } from "../../../../src/rpc/contract.ts";
import { decode } from "../../../../src/schema/codec/codec.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import type { RequestOf, ResponseOf } from "../../../../src/schema/messages/rpc.ts";
import {
  TransactionAsk,
  type TransactionDrain,
  TransactionSettle,
  TransactionVote,
} from "../../../../src/schema/messages/transaction_rpc.ts";
import {
  type TransactionName,
  transactionResult,
} from "../../../../src/schema/messages/transaction_records.ts";
import {
  type Effect,
  effectOf,
  expedite,
  type Fence,
  finishTask,
  isResult,
  recoveryOf,
  type Reply,
  type Request,
  type Result,
  type Scheduled,
  startTask,
  stepTask,
  type Task,
} from "../../../../src/txn/resolver.ts";
import type { Lock, Locks, OpenRecord } from "../../../../storage/rows/locks.ts";
import type { RemoteCommands } from "../../../server/remote_commands.ts";
import type { Admission } from "../../requests/admission.ts";
import type { Route } from "../../../../src/client/routes/route_map.ts";
import { type Gone, TableRoutes, WithoutPrimary } from "./table_routes.ts";
import type { Replica } from "../../replica.ts";

const CALL_MS = 2000;
/** How long a drained partition refuses new transactions, which is time for the drop to take effect, ms. */
const DRAINED_MS = 5000;
/** What a step costs beside its rows, bytes. */
const STEP_BYTES = 64;
/** Besides failovers, a table may be renamed, dropped or recalled while its routes are looked up. */
const EXPECTED = [isTransient, Err.APP_NOT_EXIST, Err.BUSY_DROPPING, Err.BUSY_CREATING];

/** What it needs of its shard. */
export interface TransactionHost {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The shard's own address, as routes name it. */
  readonly address: string;
  readonly metas: readonly string[];
  readonly client: RpcClient;
  readonly drivers: ReadonlyMap<PartitionId, Replica>;
  readonly admission: Pick<Admission, "driverOf">;
}

/** Commits or aborts a lock. With `user`, only a lock of that user. */
type Resolution = RequestOf<typeof TransactionSettle> & { readonly user?: string };

/** See the file comment. */
export class OpenTransactions {
  readonly commands: RemoteCommands = {
    transactions: {
      brief: "Partitions with open transactions: locked hash keys and unresolved commits",
      run: () => JSON.stringify(this.#open()),
    },
  };
  readonly #host: TransactionHost;
  readonly #routes: TableRoutes;
  /** The partition without a primary that a lock waits for. */
  readonly #waitsFor = new WeakMap<Lock, string>();
  /** Until when each partition refuses new transactions, monotonic ms. */
  readonly #draining = new Map<Locks, number>();
  /** Each responds to a drain request if it is time to. */
  readonly #drains = new Set<() => void>();

  constructor(host: TransactionHost) {
    this.#host = host;
    this.#routes = new TableRoutes(host.client, host.metas, host.clock, host.address);
  }

  #open() {
    return [...this.#host.drivers.values()].flatMap(({ partition, core, locks }) => {
      if (locks === undefined || locks.isQuiet || !core.readable || !locks.tryLoad()) return [];
      const locked = [...locks.held].reduce((sum, { keys }) => sum + keys.size, 0);
      const unsettled = [...locks.records].length;
      if (locked + unsettled === 0) return [];
      const waitsFor: Record<string, number> = {};
      for (const lock of locks.held) {
        const home = this.#waitsFor.get(lock);
        if (home !== undefined) waitsFor[home] = (waitsFor[home] ?? 0) + lock.keys.size;
      }
      const waits = Object.keys(waitsFor).length === 0 ? {} : { waitsFor };
      return [{ partition: formatPartition(partition), locked, unsettled, ...waits }];
    });
  }

  /** Time passes; every 100 ms. */
  tick(): void {
    for (const driver of this.#host.drivers.values()) {
      if (driver.locks?.isQuiet === false && driver.core.readable) this.#startTasks(driver);
    }
    for (const check of this.#drains) check();
    for (const [locks, until] of this.#draining) {
      if (this.#host.clock.now().mono < until) continue;
      locks.isDraining = false;
      this.#draining.delete(locks);
    }
  }

  /** Refuses new transactions in the partitions of a table that is about to be dropped, and waits for the open ones. */
  drain(
    { partitions, waitMs }: RequestOf<typeof TransactionDrain>,
    respond: (response: ResponseOf<typeof TransactionDrain>) => void,
  ): void {
    const { clock, drivers } = this.#host;
    const until = clock.now().mono + waitMs;
    const led = partitions.flatMap((partition) => {
      const driver = drivers.get(partition);
      const locks = driver?.core.readable === true ? driver.locks : undefined;
      if (locks === undefined) return [];
      locks.isDraining = true;
      this.#draining.set(locks, until + DRAINED_MS);
      return [{ core: driver!.core, locks }];
    });
    const check = () => {
      const known = led.filter(({ core, locks }) => core.readable && locks.isDraining);
      const open = known.filter(({ locks }) => !locks.isSettled).length;
      if (open > 0 && clock.now().mono < until) return;
      this.#drains.delete(check);
      respond({ drained: known.length - open, open });
    };
    this.#drains.add(check);
    check();
  }

  close(): void {
    this.#routes.close();
  }

  #startTasks(driver: Replica): void {
    const locks = driver.locks!;
    if (!locks.tryLoad()) return;
    locks.trim(driver.appliedUs);
    const foreign: Uint8Array[] = [];
    for (const lock of locks.held) {
      if (!owns(driver, lock.hashKey)) foreign.push(lock.hashKey);
      else if (this.#isDue(lock, lock.extraMs)) void this.#recover(driver, lock);
    }
    for (const record of [...locks.records]) {
      if (record.sinceUs > driver.appliedUs) continue;
      if (!owns(driver, record.name.hashKey)) foreign.push(record.name.hashKey);
      else if (this.#isDue(record)) void this.#notify(driver, record);
    }
    if (foreign.length > 0 && this.#isDue(locks)) {
      void this.#runFor(locks, driver, { state: "discard", hashKeys: foreign });
    }
  }

  #isDue(item: Scheduled, extraMs = 0): boolean {
    return startTask(item, this.#host.clock.now().mono, extraMs);
  }

  async #recover(driver: Replica, lock: Lock): Promise<void> {
    const result = await this.#runFor(lock, driver, recoveryOf(lock));
    if (result.state === "failed" && result.error instanceof WithoutPrimary) {
      this.#waitsFor.set(lock, formatPartition(result.error.partition));
    } else this.#waitsFor.delete(lock);
    if (result.state !== "done") return;
    const role = lock.voters.length > 0 ? "coordinator" : "participant";
    this.#host.logger.info("Resolved the lock of an abandoned transaction", {
      partition: formatPartition(driver.partition),
      role,
      isCommitted: result.answer,
    });
    if (role === "coordinator") this.committed(driver, lock.name);
  }

  /** Notifies the participants of a transaction that has just been committed. */
  committed(driver: Replica, name: TransactionName): void {
    const record = driver.locks?.recordOf(name);
    if (record === undefined) return;
    expedite(record);
    if (this.#isDue(record)) void this.#notify(driver, record);
  }

  async #notify(driver: Replica, record: OpenRecord): Promise<void> {
    const { name, parties: participants, isOver } = record;
    const task: Task = isOver
      ? { state: "close", name, isLazy: false }
      : { state: "notify", name, participants };
    const { state } = await this.#runFor(record, driver, task);
    if (state === "parked") driver.locks?.park(record);
  }

  /** Runs the scheduled task of a lock or record. */
  async #runFor(item: Scheduled, driver: Replica, task: Task): Promise<Result> {
    const result = await this.#run(driver, task);
    finishTask(item, result, this.#host.clock.now().mono);
    if (result.state === "failed") {
      const details = { partition: formatPartition(driver.partition), step: task.state };
      reportFailure("resolve_transaction", result.error, EXPECTED, details);
    }
    return result;
  }

  /** Never rejects. */
  async #run(driver: Replica, task: Task): Promise<Result> {
    let next: Task | Result = task;
    while (!isResult(next)) {
      next = stepTask(next, await Promise.all(this.#perform(driver, effectOf(next))));
    }
    return next;
  }

  /** The promises never reject. */
  #perform(driver: Replica, effect: Effect): Promise<Reply>[] {
    switch (effect.kind) {
      case "send":
        return effect.requests.map((request) => this.#send(request));
      case "propose":
        return [this.#propose(driver, effect.step, effect.fence).catch(toError)];
      case "removeLazily":
        if (driver.locks?.over(effect.name) !== true) return [];
        return [this.#propose(driver, { kind: "close", name: effect.name }).catch(toError)];
    }
  }

  async #send(request: Request): Promise<Reply> {
    let route: Route | Gone | undefined;
    try {
      route = this.#routes.known(request.to) ?? await this.#routes.find(request.to);
      return typeof route === "string" ? route : await this.#call(route, request) ? "yes" : "no";
    } catch (error) {
      if (route !== undefined) this.#routes.failed(request.to.table, error);
      return toError(error);
    }
  }

  /** @throws {StoreError} */
  #call({ primary, partition }: Route, request: Request): Promise<boolean> {
    const { client, address } = this.#host;
    const { name } = request;
    if (request.kind === "commit") {
      const body = { partition, hashKey: request.to.hashKey, name, isCommitted: true };
      const settled: Promise<unknown> = primary === address
        ? this.#settle(body)
        : client.call(primary, TransactionSettle, body, CALL_MS);
      return settled.then(() => true);
    }
    if (request.kind === "vote") {
      const body = { partition, name, voter: request.to, user: request.user };
      if (primary === address) return this.vote(body);
      return client.call(primary, TransactionVote, body, CALL_MS).then((one) => one.isLocked);
    }
    const body = { partition, name, user: request.user };
    if (primary === address) return this.query(body);
    return client.call(primary, TransactionAsk, body, CALL_MS).then((one) => one.isCommitted);
  }

  /** Turns a lock into rows, or removes it. @throws {StoreError} */
  async resolve(resolution: Resolution): Promise<void> {
    await this.#settle(resolution);
  }

  #settle({ partition, hashKey, name, isCommitted, user }: Resolution): Promise<unknown> {
    const step = { kind: "settle", hashKey, name, isCommitted, user } as const;
    return this.#needOwner(partition, hashKey).propose({ kind: "transaction", step }, STEP_BYTES);
  }

  /** As a participant: whether the hash key is locked. If it is not, it never will be. @throws {StoreError} */
  async vote({ partition, ...request }: RequestOf<typeof TransactionVote>): Promise<boolean> {
    const driver = this.#needOwner(partition, request.voter.hashKey);
    return answerOf(await this.#run(driver, { state: "fencePrepare", ...request }));
  }

  /** As the coordinator: whether a transaction is committed. If it is not, it never will be. @throws {StoreError} */
  async query({ partition, name, user }: RequestOf<typeof TransactionAsk>): Promise<boolean> {
    const driver = this.#needOwner(partition, name.hashKey);
    const result = await this.#run(driver, { state: "findRecord", name, user });
    const lock = result.state === "undecided" ? driver.locks?.of(name.hashKey) : undefined;
    if (lock !== undefined) expedite(lock);
    return answerOf(result);
  }

  #needOwner(partition: PartitionId, hashKey: Uint8Array): Replica {
    const driver = this.#host.admission.driverOf(partition);
    if (driver === undefined) throw new StoreError(Err.OBJECT_NOT_FOUND);
    if (!owns(driver, hashKey)) throw new StoreError(Err.PARENT_PARTITION_MISUSED);
    return driver;
  }

  /** Replicates a step. @throws {StoreError} */
  async #propose(driver: Replica, step: TransactionStep, fence?: Fence): Promise<Reply> {
    const session = { session: 0, sequence: 0, answeredBelow: 0, ...fence };
    const { result } = await driver.propose({ kind: "transaction", step }, STEP_BYTES, session);
    const { state } = decode(transactionResult, result!, "transaction");
    return state === "done" ? "yes" : state === "open" ? "undecided" : "no";
  }
}

function answerOf(result: Result): boolean {
  if (result.state === "done") return result.answer;
  if (result.state === "failed") throw result.error;
  throw new StoreError(Err.TRY_AGAIN, "The coordinator is still collecting votes");
}

function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

function owns({ guard }: Replica, hashKey: Uint8Array): boolean {
  return guard.ownsKey(encodeKey(hashKey, EMPTY, slab));
}
