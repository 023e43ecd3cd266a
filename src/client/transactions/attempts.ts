// Runs the callback of `cluster.transact` until it commits. It runs again only if its reads are outdated; after that has
// happened repeatedly, the hash keys are locked before it runs. Invariant: the callback's result or exception reaches the caller only if all of its reads
// held together at one instant, at which its writes take effect. docs/internals/transactions.md.

import { Err, StoreError } from "../../base/errors.ts";
import {
  SMALL_TRANSACTION_KEYS_MAX,
  TRANSACTION_KEYS_MAX,
} from "../../schema/messages/transaction_records.ts";
import { OPTIMISTIC_ATTEMPTS_MAX } from "../../txn/coordinator.ts";
import type { TableState } from "../calls/call.ts";
import { isUnchanged, type KeyReads, queryOf, ReadSet, withResults } from "./read_set.ts";
import { notCommitted, type Scope } from "./scope.ts";
import { forbidsLocks, Reader, readSnapshot } from "./snapshot.ts";
import { emptyPart, type TableKey, type TablePart } from "./steps.ts";
import { partsOf, type RawTransaction, type TransactionHome, Workspace } from "./workspace.ts";
import type { HeldLocks, Outcome } from "./transactor.ts";
import { type KeyWrites, notInteger } from "./write_set.ts";

type Callback<T> = (transaction: RawTransaction) => Promise<T> | T;

/** One finished run of the callback. */
interface Run<T> {
  readonly reads: readonly KeyReads[];
  /** None if the callback threw. */
  readonly writes: readonly KeyWrites[];
  /** Returns the callback's result, or throws its exception. */
  readonly result: () => T;
}

/** @returns False after a conflict. @throws {StoreError} If a retry cannot help */
export function isCommitted({ state, part, index }: Outcome, scope: Scope): boolean {
  if (state === "done") return true;
  scope.commitFailed();
  if (state !== "invalid") return false;
  const { table, part: { hashKey, changes } } = part!;
  throw notInteger({ table, hashKey }, changes[index]?.sortKey ?? new Uint8Array(0));
}

/** The attempts of one call. */
export class Attempts<T> {
  readonly #home: TransactionHome;
  readonly #scope: Scope;
  readonly #act: Callback<T>;
  #attempt = 0;
  #last: Run<T> | undefined;
  /** The consistent snapshot that showed the last run's reads to be outdated. */
  #snapshot: readonly KeyReads[] = [];
  /** Attempts up to this number are optimistic. */
  #optimisticUntil: number = OPTIMISTIC_ATTEMPTS_MAX;
  /** Locks need the write permission. After a refusal, tables that are only read are validated without locks. */
  #locksWrittenTablesOnly = false;

  constructor(home: TransactionHome, scope: Scope, act: Callback<T>) {
    this.#home = home;
    this.#scope = scope;
    this.#act = act;
  }

  async run(): Promise<T> {
    for (;;) {
      const last = this.#last;
      const keys = ++this.#attempt > this.#optimisticUntil ? this.#lockable(last!) : [];
      const mayLock = keys.length > 0 && keys.length <= TRANSACTION_KEYS_MAX;
      const isDone = await (mayLock ? this.#tryLocked(keys) : this.#tryOptimistic());
      if (isDone) return this.#last!.result();
      // Another optimistic attempt at so many hash keys would be expensive, and would probably conflict again.
      const isLarge = this.#last !== undefined &&
        this.#last.reads.length > SMALL_TRANSACTION_KEYS_MAX;
      if (isLarge && this.#attempt === 1) this.#optimisticUntil = 1;
      await this.#home.transactor.rest(this.#attempt, this.#scope.deadline);
    }
  }

  async #runCallback(reader: Reader, cache: readonly KeyReads[]): Promise<Run<T>> {
    const workspace = new Workspace(this.#home, this.#scope, new ReadSet(reader, cache));
    try {
      const value = await workspace.run(this.#act);
      this.#scope.check();
      const { reads, writes } = workspace;
      return this.#last = { reads: reads.keys, writes: writes.keys, result: () => value };
    } catch (error) {
      if (error instanceof StoreError) throw error;
      // The exception may stem from reads that never held together, so it counts only after they are validated.
      const result = (): T => {
        throw error;
      };
      return this.#last = { reads: workspace.reads.keys, writes: [], result };
    }
  }

  async #tryOptimistic(): Promise<boolean> {
    const reader = new Reader(this.#home.transactor, this.#scope);
    const cache = this.#snapshot;
    this.#snapshot = [];
    const run = await this.#runCallback(reader, cache);
    if (run.writes.length > 0) return await this.#commit(run);
    // One request is consistent by itself, and so is a snapshot.
    if (reader.requests <= (cache.length === 0 ? 1 : 0)) return true;
    const now = await readSnapshot(this.#home.transactor, this.#scope, run.reads.map(queryOf));
    if (isUnchanged(run.reads, now)) return true;
    this.#snapshot = withResults(run.reads, now);
    return false;
  }

  /** Commits a run after this client's earlier writes to the same hash keys. @returns False if its reads are outdated */
  async #commit(run: Run<T>): Promise<boolean> {
    const { transactor } = this.#home;
    const scope = this.#scope;
    let isDone = false;
    await transactor.inOrder(run.writes, scope, async () => {
      // A lock of another transaction says nothing about the reads. From then on the steps wait for their turn at the servers.
      for (let tries = this.#attempt, conflicts = 1;; conflicts++) {
        const outcome = await this.#commitOnce(run, tries);
        isDone = isCommitted(outcome, scope);
        if (isDone || outcome.state === "failed") return;
        tries = Math.max(tries, OPTIMISTIC_ATTEMPTS_MAX) + 1;
        await transactor.rest(conflicts, scope.deadline);
      }
    });
    return isDone;
  }

  async #commitOnce(run: Run<T>, tries: number): Promise<Outcome> {
    const scope = this.#scope;
    try {
      const parts = this.#partsOf(run);
      return this.#unchecked(run).length === 0
        ? await this.#home.transactor.commit(parts, scope, tries, scope.beginCommit)
        : await this.#commitHeld(run.writes[0]!, [], () => Promise.resolve(parts), tries);
    } catch (error) {
      if (!this.#stopsLockingReadTables(error, run)) throw error;
      scope.commitFailed();
      return await this.#commitOnce(run, tries);
    }
  }

  /** Locks the hash keys that the last run read, reads them again in one round, and runs the callback under the locks. */
  async #tryLocked(keys: readonly KeyReads[]): Promise<boolean> {
    const scope = this.#scope;
    let hasRun = false;
    const make = async (locks: HeldLocks) => {
      const reader = new Reader(this.#home.transactor, scope, locks);
      const cache = withResults(keys, await reader.readAll(keys.map(queryOf)));
      hasRun = true;
      const run = await this.#runCallback(reader, cache);
      return run.writes.length === 0 ? keys.map(emptyPart) : this.#partsOf(run);
    };
    const before = this.#last;
    let mayCommit = false;
    this.#snapshot = [];
    try {
      const outcome = await this.#commitHeld(keys[0]!, keys, make, this.#attempt);
      // The locks have timed out. The callback may be slow, or may itself have waited for them through another operation.
      if (hasRun && outcome.state === "givenUp") {
        this.#optimisticUntil = this.#attempt + OPTIMISTIC_ATTEMPTS_MAX;
      }
      if (isCommitted(outcome, scope)) return true;
      // The callback need not run again only because a hash key that it writes is locked.
      mayCommit = hasRun && outcome.state !== "failed" && this.#last!.writes.length > 0;
    } catch (error) {
      const isFromCallback = hasRun && this.#last === before;
      if (isFromCallback) throw error;
      if (!forbidsLocks(error)) {
        throw this.#last!.writes.length === 0 ? notCommitted(error) : error;
      }
      scope.commitFailed();
      if (!this.#stopsLockingReadTables(error, this.#last!)) this.#optimisticUntil = Infinity;
    }
    return mayCommit && await this.#commit(this.#last!);
  }

  /** Commits in two rounds. When all locks are held, the client validates the reads that no server has checked. */
  async #commitHeld(
    beside: TableKey,
    lockedFirst: readonly TableKey[],
    make: (locks: HeldLocks) => Promise<readonly TablePart[]>,
    tries: number,
  ): Promise<Outcome> {
    const { transactor } = this.#home;
    const scope = this.#scope;
    const validate = async (locks: HeldLocks) => {
      const reads = this.#unchecked(this.#last!);
      const now = await new Reader(transactor, scope, locks).trySnapshot(reads.map(queryOf));
      return now !== undefined && isUnchanged(reads, now);
    };
    const beforeSend = () => this.#last!.writes.length > 0 ? scope.beginCommit() : scope.check();
    return await transactor.commitHeld(
      await transactor.homeBeside(beside, scope.deadline),
      lockedFirst.map(emptyPart),
      make,
      scope,
      tries,
      { validate, beforeSend },
    );
  }

  /** Whether a refusal may be due to a table that is only read. If so, such tables are no longer locked. */
  #stopsLockingReadTables(error: unknown, run: Run<T>): boolean {
    const isDenied = error instanceof StoreError && error.code === Err.ACL_DENY;
    if (!isDenied || this.#locksWrittenTablesOnly) return false;
    this.#locksWrittenTablesOnly = true;
    return this.#lockable(run).length < run.reads.length;
  }

  #mayLock({ writes }: Run<T>): (key: TableKey) => boolean {
    const written = new Set<TableState>(writes.map(({ table }) => table));
    return ({ table }) => !this.#locksWrittenTablesOnly || written.has(table);
  }

  #lockable(run: Run<T>): KeyReads[] {
    return run.reads.filter(this.#mayLock(run));
  }

  /** The reads that the checks of {@link #partsOf} do not cover. */
  #unchecked(run: Run<T>): readonly KeyReads[] {
    if (run.writes.length === 0) return run.reads;
    const mayLock = this.#mayLock(run);
    return run.reads.flatMap((reads) => {
      if (!mayLock(reads)) return [reads];
      return reads.ranges.size === 0 ? [] : [{ ...reads, rows: new Map() }];
    });
  }

  #partsOf(run: Run<T>): TablePart[] {
    return partsOf(this.#lockable(run), run.writes);
  }
}
