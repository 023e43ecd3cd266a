// Transactions as applications write them: a function reads and changes rows of any tables, and runs again after a conflict. What it
// has read is checked when its changes are stored; until then they are known here only. docs/develop/transactions.md.

import { compareBytes, EMPTY, equalBytes, toHex } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import type { TransactionPart } from "../../schema/messages/transaction_records.ts";
import type { TableState } from "../calls/call.ts";
import { checkOptions, type NamesOf, needOptions } from "../option_names.ts";
import { type CallOptions, type Data, toGroupKey, toTimeoutMs } from "../options.ts";
import {
  ownBytes,
  sameAs,
  type TablePart,
  toPart,
  type TransactionChange,
  type TransactionRows,
  type TransactionWrite,
} from "./steps.ts";
import type { Outcome, Transactor, WantedRows } from "./transactor.ts";

/** Options of transactions. */
export interface TransactionOptions extends Pick<CallOptions, "timeoutMs"> {}

const OPTIONS: NamesOf<TransactionOptions> = { timeoutMs: true };

/** What transactions need of their cluster. */
export interface TransactionHome {
  readonly transactor: Transactor;
  readonly timeoutMs: number;
  readonly table: (name: string) => TableState;
}

/** A row that a transaction has read, and what it wants to change of one hash key. */
interface Touched {
  readonly table: TableState;
  readonly hashKey: Uint8Array;
  /** By sort key in hexadecimal digits. */
  readonly reads: Map<string, { readonly sortKey: Uint8Array; readonly value?: Uint8Array }>;
  readonly changes: TransactionPart["changes"];
}

/** One run of the function given to `cluster.transact`. */
export class Transaction {
  readonly #home: TransactionHome;
  readonly #deadline: number;
  readonly #touched = new Map<string, Touched>();
  #isOver = false;

  constructor(home: TransactionHome, deadline: number) {
    this.#home = home;
    this.#deadline = deadline;
  }

  /** A table of the cluster. */
  table(name: string): TransactionTable {
    const state = this.#home.table(name);
    return {
      // The value is also the commit's check, so the caller gets a copy that it may change.
      get: async (hashKey, sortKey) => (await this.#get(state, hashKey, sortKey))?.slice(),
      set: (hashKey, sortKey, value, options) =>
        this.#change(state, hashKey, { put: sortKey, value, ...options }),
      del: (hashKey, sortKey) => this.#change(state, hashKey, { remove: sortKey }),
      incr: (hashKey, sortKey, by = 1n, options) =>
        this.#change(state, hashKey, { incr: sortKey, by, ...options }),
    };
  }

  async #get(table: TableState, hash: Data, sort: Data): Promise<Uint8Array | undefined> {
    const of = this.#of(table, hash);
    const sortKey = ownBytes(sort);
    const own = of.changes.findLast((one) => equalBytes(one.sortKey, sortKey));
    if (own?.kind === "incr") {
      const text = "The transaction has counted in this row before: read it first";
      throw new StoreError(Err.INVALID_ARGUMENT, text);
    }
    if (own !== undefined) return own.kind === "remove" ? undefined : own.value;
    const name = toHex(sortKey);
    const known = of.reads.get(name);
    if (known !== undefined) return known.value;
    const rows = [{ table, hashKey: of.hashKey, sortKeys: [sortKey] }];
    const value = (await this.#home.transactor.read(rows, this.#deadline))[0]![0];
    // Two reads at the same time: the first one counts.
    const first = of.reads.get(name);
    if (first !== undefined) return first.value;
    of.reads.set(name, value === undefined ? { sortKey } : { sortKey, value });
    return value;
  }

  #change(table: TableState, hashKey: Data, change: TransactionChange): void {
    const part = toPart(
      { table: table.name, hashKey, changes: [change] },
      this.#home.transactor.wall(),
    );
    this.#of(table, hashKey).changes.push(...part.changes);
  }

  #of(table: TableState, hash: Data): Touched {
    if (this.#isOver) throw new StoreError(Err.CLOSED, "The transaction is over");
    const hashKey = toGroupKey(hash);
    const name = `${toHex(hashKey)} ${table.name}`;
    let of = this.#touched.get(name);
    if (of === undefined) {
      of = { table, hashKey: new Uint8Array(hashKey), reads: new Map(), changes: [] };
      this.#touched.set(name, of);
    }
    return of;
  }

  /** Nothing more is read or changed. */
  end(): void {
    this.#isOver = true;
  }

  get hasChanges(): boolean {
    return [...this.#touched.values()].some(({ changes }) => changes.length > 0);
  }

  /** Whether all that was read stood together at one moment. */
  async readsHold(): Promise<boolean> {
    const read = [...this.#touched.values()].filter(({ reads }) => reads.size > 0);
    const isOne = read.length === 0 || (read.length === 1 && read[0]!.reads.size === 1);
    if (isOne) return true;
    const wanted = read.map(({ table, hashKey, reads }) => {
      return { table, hashKey, sortKeys: Array.from(reads.values(), ({ sortKey }) => sortKey) };
    });
    const now = await this.#home.transactor.read(wanted, this.#deadline);
    return read.every(({ reads }, i) =>
      [...reads.values()].every(({ value }, j) => isSame(value, now[i]![j]))
    );
  }

  get parts(): TablePart[] {
    return Array.from(this.#touched.values(), ({ table, hashKey, reads, changes }) => {
      const checks = Array.from(reads.values(), ({ sortKey, value }) => sameAs(sortKey, value));
      return { table, part: { hashKey, checks, changes, reads: [] } };
    });
  }
}

/** A table inside of a transaction. Changes are stored together at its end. */
export interface TransactionTable {
  /** The value, with the transaction's own changes; the transaction runs again if it changes before its end. */
  get(hashKey: Data, sortKey: Data): Promise<Uint8Array | undefined>;
  /** @param options `ttl` as in `table.set` */
  set(hashKey: Data, sortKey: Data, value: Data, options?: { readonly ttl?: number }): void;
  del(hashKey: Data, sortKey: Data): void;
  /** Counts in decimal text, and depends on no value that was read. */
  incr(
    hashKey: Data,
    sortKey: Data,
    by?: bigint | number,
    options?: { readonly ttl?: number },
  ): void;
}

function isSame(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === undefined || b === undefined ? a === b : compareBytes(a, b) === 0;
}

function deadlineOf({ transactor, timeoutMs }: TransactionHome, options?: TransactionOptions) {
  checkOptions("A transaction", options, OPTIONS);
  const own = options?.timeoutMs;
  return transactor.now() + (own === undefined ? timeoutMs : toTimeoutMs(own));
}

/** See Cluster.transact. */
export async function transact<T>(
  home: TransactionHome,
  act: (transaction: Transaction) => Promise<T> | T,
  options?: TransactionOptions,
): Promise<T> {
  const deadline = deadlineOf(home, options);
  const { transactor } = home;
  for (let conflicts = 1;; conflicts++) {
    const transaction = new Transaction(home, deadline);
    let result: T;
    try {
      result = await act(transaction);
    } catch (error) {
      // What it had read may never have stood together, and then the error says nothing.
      if (error instanceof StoreError || await transaction.readsHold()) throw error;
      await transactor.rest(conflicts, deadline);
      continue;
    } finally {
      transaction.end();
    }
    const isDone = transaction.hasChanges
      ? isStored(await transactor.commit(transaction.parts, deadline, conflicts))
      : await transaction.readsHold();
    if (isDone) return result;
    await transactor.rest(conflicts, deadline);
  }
}

/** @returns False after a conflict. @throws {StoreError} If there is no use in trying again */
function isStored({ state, part, index }: Outcome): boolean {
  if (state !== "invalid") return state === "done";
  const { sortKey } = part!.part.changes[index] ?? { sortKey: EMPTY };
  throw new StoreError(Err.INVALID_ARGUMENT, `${rowOf(part!, sortKey)} is no whole number as text`);
}

/** See Cluster.write. */
export async function write(
  home: TransactionHome,
  writes: readonly TransactionWrite[],
  options?: TransactionOptions,
): Promise<void> {
  const deadline = deadlineOf(home, options);
  const { transactor } = home;
  const parts = joined(home, writes);
  for (let conflicts = 1;; conflicts++) {
    const outcome = await transactor.commit(parts, deadline, conflicts);
    if (outcome.state === "failed") {
      const { sortKey } = outcome.part!.part.checks[outcome.index]!;
      const text = `Nothing was done: the check of ${rowOf(outcome.part!, sortKey)} did not hold`;
      throw new StoreError(Err.CONFLICT, text);
    }
    if (isStored(outcome)) return;
    await transactor.rest(conflicts, deadline);
  }
}

/** Each hash key once: its checks come before all of its changes. */
function joined(home: TransactionHome, writes: readonly TransactionWrite[]): TablePart[] {
  if (!Array.isArray(writes)) {
    throw new StoreError(Err.INVALID_ARGUMENT, "A transaction needs a list of its hash keys");
  }
  const parts = new Map<string, TablePart & { isBusy: boolean }>();
  for (const one of writes) {
    const part = toPart(one, home.transactor.wall());
    const name = `${toHex(part.hashKey)} ${one.table}`;
    const known = parts.get(name);
    const isBusy = one.busy === true;
    if (known === undefined) parts.set(name, { table: home.table(one.table), part, isBusy });
    else {
      known.isBusy ||= isBusy;
      known.part.checks.push(...part.checks);
      known.part.changes.push(...part.changes);
    }
  }
  return [...parts.values()];
}

function rowOf({ table, part }: TablePart, sortKey: Uint8Array): string {
  const text = (bytes: Uint8Array) => JSON.stringify(new TextDecoder().decode(bytes));
  return `row ${text(part.hashKey)} ${text(sortKey)} of table "${table.name}"`;
}

const ROWS: NamesOf<TransactionRows> = { table: true, hashKey: true, sortKeys: true };

/** See Cluster.read. */
export async function read(
  home: TransactionHome,
  rows: readonly TransactionRows[],
  options?: TransactionOptions,
): Promise<(Uint8Array | undefined)[][]> {
  const deadline = deadlineOf(home, options);
  const wanted = new Map<string, WantedRows & { readonly sortKeys: Uint8Array[] }>();
  const places = rows.map((one) => {
    needOptions("The rows of a read", one, ROWS);
    const hashKey = ownBytes(toGroupKey(one.hashKey));
    const name = `${toHex(hashKey)} ${one.table}`;
    let of = wanted.get(name);
    // A hash key may be named more than once.
    if (of === undefined) {
      wanted.set(name, of = { table: home.table(one.table), hashKey, sortKeys: [] });
    }
    const from = of.sortKeys.length;
    of.sortKeys.push(...one.sortKeys.map(ownBytes));
    return { of, from, to: of.sortKeys.length };
  });
  const all = [...wanted.values()];
  const values = await home.transactor.read(all, deadline);
  return places.map(({ of, from, to }) => values[all.indexOf(of)]!.slice(from, to));
}
