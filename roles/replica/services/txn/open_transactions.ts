// Brings open transactions to their end: the primary of the home tells all parties, and the primary of a party asks the home about
// a lock that is a second old. Invariants: a lock becomes rows only after the home's log has the commit; a record goes only when
// every party has settled, or its table is removed for good. docs/internals/transactions.md.

import type { Clock } from "../../../../src/base/clock.ts";
import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import { formatPartition, type PartitionId } from "../../../../src/base/ids.ts";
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
  type TransactionParty,
  type TransactionResult,
  transactionResult,
  type TransactionVoter,
} from "../../../../src/schema/messages/transaction_records.ts";
import type { Lock, Locks, OpenRecord } from "../../../../storage/rows/locks.ts";
import type { RemoteCommands } from "../../../server/remote_commands.ts";
import type { ReplicaDriver } from "../../driver/replica_driver.ts";
import type { WriteCall } from "../../driver/write_calls.ts";
import type { Admission } from "../../requests/admission.ts";
import { TableRoutes, WithoutPrimary } from "./table_routes.ts";

/** A lock asks its home after so long, and a record is settled again; ms. */
const PATIENCE_MS = 1000;
/** After a failure, as when the other partition changes its primary, ms. */
const AGAIN_MS = 200;
const CALL_MS = 2000;
/** How often a record checks whether its dropped table has been recalled or removed, ms. */
const PARKED_MS = 10_000;
/** How long a drained partition refuses new transactions, which is time for the drop to take effect, ms. */
const DRAINED_MS = 5000;
/** What a step costs beside its rows, bytes. */
const STEP_BYTES = 64;

/** What it needs of its shard. */
export interface TransactionHost {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The shard's own address, as routes name it. */
  readonly address: string;
  readonly metas: readonly string[];
  readonly client: RpcClient;
  readonly drivers: ReadonlyMap<PartitionId, ReplicaDriver>;
  readonly admission: Pick<Admission, "propose" | "driverOf">;
}

/** See the file comment. */
export class OpenTransactions {
  readonly commands: RemoteCommands = {
    transactions: {
      brief:
        "Partitions with open transactions: locked hash keys, and commits that parties have not settled",
      run: () => JSON.stringify(this.#open()),
    },
  };
  readonly #host: TransactionHost;
  readonly #routes: TableRoutes;
  /** When each lock and record is due, monotonic ms; Infinity = something is being done about it. */
  readonly #due = new WeakMap<object, number>();
  /** Partitions without a primary. */
  readonly #waitsFor = new WeakMap<Lock, string>();
  /** Until when each partition refuses new transactions, monotonic ms. */
  readonly #draining = new Map<Locks, number>();
  /** Each responds to a drain request if it is time to. */
  readonly #drains = new Set<() => void>();
  #isClosed = false;

  constructor(host: TransactionHost) {
    this.#host = host;
    this.#routes = new TableRoutes(host.client, host.metas, host.clock);
  }

  #open() {
    return [...this.#host.drivers.values()].flatMap(({ partition, core, locks }) => {
      if (locks === undefined || locks.isQuiet || !core.readable || !locks.tryLoad()) return [];
      const [locked, unsettled] = [[...locks.held].length, [...locks.records].length];
      if (locked + unsettled === 0) return [];
      const waitsFor: Record<string, number> = {};
      for (const lock of locks.held) {
        const home = this.#waitsFor.get(lock);
        if (home !== undefined) waitsFor[home] = (waitsFor[home] ?? 0) + 1;
      }
      const waits = Object.keys(waitsFor).length === 0 ? {} : { waitsFor };
      return [{ partition: formatPartition(partition), locked, unsettled, ...waits }];
    });
  }

  /** Time passes; every 100 ms. */
  tick(): void {
    for (const driver of this.#host.drivers.values()) {
      if (driver.locks?.isQuiet === false && driver.core.readable) this.#look(driver);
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
    this.#isClosed = true;
    this.#routes.close();
  }

  #look(driver: ReplicaDriver): void {
    const locks = driver.locks!;
    if (!locks.tryLoad()) return;
    locks.trim(driver.appliedUs);
    const foreign: Uint8Array[] = [];
    for (const lock of [...locks.held]) {
      if (!owns(driver, lock.hashKey)) foreign.push(lock.hashKey);
      else {
        const isHome = lock.voters.length > 0;
        this.#when(lock, () => isHome ? this.#decide(driver, lock) : this.#resolve(driver, lock));
      }
    }
    for (const record of [...locks.records]) {
      if (record.sinceUs > driver.appliedUs) continue;
      if (!owns(driver, record.name.hashKey)) foreign.push(record.name.hashKey);
      else this.#when(record, () => this.#settleAll(driver, record));
    }
    if (foreign.length > 0) {
      this.#when(locks, () => this.#take(driver, { kind: "shed", hashKeys: foreign }));
    }
  }

  /** Does something about a lock or record if it is due. */
  #when(what: OpenRecord | Lock | Locks, act: () => Promise<unknown>): void {
    const { clock, logger } = this.#host;
    const now = clock.now().mono;
    const due = this.#due.get(what);
    if (due === undefined) this.#due.set(what, now + PATIENCE_MS);
    if (due === undefined || due > now) return;
    this.#due.set(what, Infinity);
    let pauseMs = PATIENCE_MS;
    act().catch((error) => {
      pauseMs = AGAIN_MS;
      if (!this.#isClosed) logger.debug("A transaction stays open", { error: String(error) });
    }).finally(() => {
      const isParked = "isParked" in what && what.isParked === true;
      this.#due.set(what, clock.now().mono + (isParked ? PARKED_MS : pauseMs));
    });
  }

  /** A transaction was committed: its parties hear of it at once. */
  committed(driver: ReplicaDriver, name: TransactionName): void {
    const record = [...driver.locks?.records ?? []].find((one) =>
      one.name.session === name.session && one.name.sequence === name.sequence
    );
    if (record === undefined || this.#due.get(record) === Infinity) return;
    this.#due.set(record, -Infinity);
    this.#when(record, () => this.#settleAll(driver, record));
  }

  async #settleAll(driver: ReplicaDriver, record: OpenRecord): Promise<void> {
    const { name, parties, isOver } = record;
    if (!isOver) {
      const ends = await Promise.allSettled(parties.map((party) => this.#tell(party, name)));
      const failed = ends.find((end) => end.status === "rejected");
      if (failed !== undefined) throw failed.reason;
      // After a recall, the party's lock asks for this record.
      record.isParked = ends.some((end) => end.status === "fulfilled" && !end.value);
      if (record.isParked || !driver.locks!.over(name)) return;
    }
    await this.#take(driver, { kind: "close", name });
  }

  /**
   * Has a party settle a committed transaction.
   *
   * @returns False if it cannot because its table is dropped and may be recalled.
   * @throws {StoreError} If it is not known that it has
   */
  async #tell(party: TransactionParty, name: TransactionName): Promise<boolean> {
    const route = await this.#routes.find(party);
    if (typeof route === "string") return route === "removed";
    const { hashKey } = party;
    const { partition, primary } = route;
    const request = { partition, hashKey, name, isCommitted: true };
    await this.#at(party, primary, () => this.settle(request), async () => {
      await this.#host.client.call(primary, TransactionSettle, request, CALL_MS);
    });
    return true;
  }

  /** As the home: the client of a staged transaction is silent, so the locks of the parties tell whether it was committed. */
  async #decide(driver: ReplicaDriver, lock: Lock): Promise<void> {
    const { hashKey, name, user, voters } = lock;
    const votes = await Promise.allSettled(voters.map((voter) => this.#askFor(voter, name, user)));
    const isRefused = votes.some((vote) => vote.status === "fulfilled" && !vote.value);
    const open = votes.find((vote) => vote.status === "rejected");
    this.#noteWait(lock, open?.reason);
    if (!isRefused && open !== undefined) throw open.reason;
    const partition = formatPartition(driver.partition);
    this.#host.logger.info("A transaction was decided late", {
      partition,
      isCommitted: !isRefused,
    });
    await this.#take(driver, { kind: "settle", hashKey, name, isCommitted: !isRefused });
    this.committed(driver, name);
  }

  /** Whether a party has its lock. One whose table is gone has none. @throws {StoreError} If that is not known */
  async #askFor(voter: TransactionVoter, name: TransactionName, user: string): Promise<boolean> {
    const route = await this.#routes.find(voter);
    if (typeof route === "string") return false;
    const { partition, primary } = route;
    const request = { partition, name, voter, user };
    return await this.#at(voter, primary, () => this.vote(request), async () => {
      return (await this.#host.client.call(primary, TransactionVote, request, CALL_MS)).isLocked;
    });
  }

  /** A lock that is old: its home knows what became of the transaction. */
  async #resolve(driver: ReplicaDriver, lock: Lock): Promise<void> {
    const { hashKey, name, user } = lock;
    const route = await this.#routes.find(name).catch((error) => {
      this.#noteWait(lock, error);
      throw error;
    });
    this.#noteWait(lock);
    let isCommitted = false;
    if (typeof route !== "string") {
      const { partition, primary } = route;
      const request = { partition, name, user };
      isCommitted = await this.#at(name, primary, () => this.ask(request), async () => {
        const answer = await this.#host.client.call(primary, TransactionAsk, request, CALL_MS);
        return answer.isCommitted;
      });
    }
    const partition = formatPartition(driver.partition);
    this.#host.logger.info("A transaction was settled late", { partition, isCommitted });
    await this.#take(driver, { kind: "settle", hashKey, name, isCommitted });
  }

  /** @param failure Why it is not known what becomes of a lock. */
  #noteWait(lock: Lock, failure?: unknown): void {
    if (!(failure instanceof WithoutPrimary)) return void this.#waitsFor.delete(lock);
    this.#waitsFor.set(lock, formatPartition(failure.partition));
  }

  async #at<T>(
    { table }: TransactionParty,
    primary: string,
    here: () => Promise<T>,
    there: () => Promise<T>,
  ): Promise<T> {
    try {
      return await (primary === this.#host.address ? here() : there());
    } catch (error) {
      this.#routes.failed(table, error);
      throw error;
    }
  }

  /** As a party: a transaction of this lock has ended. @throws {StoreError} */
  async settle(
    { partition, hashKey, name, isCommitted, user }: {
      readonly partition: PartitionId;
      readonly hashKey: Uint8Array;
      readonly name: TransactionName;
      readonly isCommitted: boolean;
      /** Only a lock of this user; absent = of any user. */
      readonly user?: string;
    },
  ): Promise<void> {
    const driver = this.#needOwner(partition, hashKey);
    const whose = user === undefined ? {} : { user };
    await this.#take(driver, { kind: "settle", hashKey, name, isCommitted, ...whose });
  }

  /** As the home: the client says that all parties have their locks. @throws {StoreError} */
  async confirm(
    driver: ReplicaDriver,
    request: Omit<Parameters<OpenTransactions["settle"]>[0], "isCommitted">,
  ): Promise<void> {
    await this.settle({ ...request, isCommitted: true });
    this.committed(driver, request.name);
  }

  /** As a party: whether the hash key is locked; if it is not, a late prepare finds its place taken. @throws {StoreError} */
  async vote(
    { partition, name, voter, user }: {
      readonly partition: PartitionId;
      readonly name: TransactionName;
      readonly voter: TransactionVoter;
      readonly user: string;
    },
  ): Promise<boolean> {
    const { hashKey, session, sequence } = voter;
    const driver = this.#needOwner(partition, hashKey);
    const step = { kind: "vote", hashKey, name } as const;
    try {
      const head = { session, sequence, answeredBelow: 0, user };
      if ((await this.#take(driver, step, head)).state !== "done") return false;
    } catch (error) {
      // No prepare is taken at this place any more.
      if (!(error instanceof StoreError) || error.code !== Err.SESSION_EXPIRED) throw error;
    }
    // Only the lock itself counts: it outlives what the window remembers.
    return (await this.#take(driver, step)).state === "done";
  }

  /** As the home: whether a transaction was committed; if it is open, it is given up by the question. @throws {StoreError} */
  async ask(
    { partition, name, user }: {
      readonly partition: PartitionId;
      readonly name: TransactionName;
      readonly user: string;
    },
  ): Promise<boolean> {
    const driver = this.#needOwner(partition, name.hashKey);
    const find = async () => {
      const { state } = await this.#take(driver, { kind: "find", name });
      if (state === "open") {
        this.#hurry(driver, name);
        throw new StoreError(Err.TRY_AGAIN, "The home is about to decide");
      }
      return state === "done";
    };
    if (await find()) return true;
    const { session, sequence } = name;
    try {
      const head = { session, sequence, answeredBelow: 0, user };
      const { state } = await this.#take(driver, { kind: "giveUp", name }, head);
      // Committed meanwhile. Without a record by now all parties have settled, so this lock is not one of them.
      return state === "done" && await find();
    } catch (error) {
      // No commit of this name is taken any more.
      if (error instanceof StoreError && error.code === Err.SESSION_EXPIRED) return await find();
      throw error;
    }
  }

  /** A party waits for what the home decides. */
  #hurry({ locks }: ReplicaDriver, { hashKey }: TransactionName): void {
    const lock = locks?.of(hashKey);
    if (lock !== undefined && this.#due.get(lock) !== Infinity) this.#due.set(lock, -Infinity);
  }

  #needOwner(partition: PartitionId, hashKey: Uint8Array): ReplicaDriver {
    const driver = this.#host.admission.driverOf(partition);
    if (driver === undefined) throw new StoreError(Err.OBJECT_NOT_FOUND);
    if (!owns(driver, hashKey)) throw new StoreError(Err.PARENT_PARTITION_MISUSED);
    return driver;
  }

  /** Has a step written. @throws {StoreError} */
  #take(
    driver: ReplicaDriver,
    step: TransactionStep,
    head: { session: number; sequence: number; answeredBelow: number; user?: string } = BARE,
  ): Promise<TransactionResult> {
    return new Promise((resolve, reject) => {
      const token: Pick<WriteCall, "reply" | "fail"> = {
        reply: ({ result }) => resolve(decode(transactionResult, result!, "transaction")),
        fail: (code, detail) => reject(new StoreError(code, detail)),
      };
      const op = { kind: "transaction", step } as const;
      // The partition may have been split while others were asked.
      if (!driver.guard.ownsWrite(op)) return token.fail(Err.PARENT_PARTITION_MISUSED, "");
      this.#host.admission.propose(driver, { token, op, ...head, bytes: STEP_BYTES });
    });
  }
}

const BARE = { session: 0, sequence: 0, answeredBelow: 0 };

function owns({ guard }: ReplicaDriver, hashKey: Uint8Array): boolean {
  return guard.ownsKey(encodeKey(hashKey, EMPTY));
}
