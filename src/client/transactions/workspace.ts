// What the callback of `cluster.transact` works with: reads that see the transaction's own writes, and writes that are buffered until
// the commit. Invariant: no byte array is shared with the application. docs/develop/transactions.md.

import { compareBytes, EMPTY, toHex } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { EXPIRE_TS_MAX, secondsSince2016 } from "../../schema/value_format.ts";
import type { TableState } from "../calls/call.ts";
import { checkOptions, type NamesOf } from "../option_names.ts";
import { type Data, type SortKeyRange, type SortKeyRow, toWhole } from "../options.ts";
import { checksOf, type KeyReads, type ReadSet } from "./read_set.ts";
import type { Scope } from "./scope.ts";
import type { RangeQuery } from "./snapshot.ts";
import {
  emptyPart,
  nameOfKey,
  ownBytes,
  type TableKey,
  type TablePart,
  toChange,
  toTableKey,
  type TransactionWriter,
} from "./steps.ts";
import type { Transactor } from "./transactor.ts";
import { keepsTtl, type KeyWrites, type RowChange, valueAfter, WriteSet } from "./write_set.ts";

/** One run of the callback of `cluster.transact`, before typed.ts adds typed tables. */
export interface RawTransaction {
  /** A table of the cluster. */
  table(name: string): TransactionTable;
}

/** A cluster, as its tables know it. */
export interface Transactions extends TransactionWriter {
  transact<T>(
    act: (transaction: RawTransaction) => Promise<T>,
    options?: { readonly timeoutMs?: number; readonly signal?: AbortSignal | undefined },
  ): Promise<T>;
}

/** A table inside a transaction. Reads include the transaction's own writes, which others see only after the commit. */
export interface TransactionTable {
  /** The value of a row, or `undefined` if there is none. */
  get(hashKey: Data, sortKey: Data): Promise<Uint8Array | undefined>;
  /** The rows of a range of sort keys. A concurrent insert into the range is a conflict, so there are no phantoms. */
  getRange(hashKey: Data, range?: TransactionRange): Promise<SortKeyRow[]>;
  /** The remaining TTL in seconds, -1 if the row does not expire, or `undefined` if there is no such row. */
  ttl(hashKey: Data, sortKey: Data): Promise<number | undefined>;
  /** Writes a row, and replaces its TTL unless `keepTtl` is set. */
  set(hashKey: Data, sortKey: Data, value: Data, options?: TransactionSetOptions): void;
  /** Deletes a row. */
  del(hashKey: Data, sortKey: Data): void;
  /** Adds to a counter in decimal text, as `table.incr` does. It does not read the row, so it causes no conflict. */
  incr(
    hashKey: Data,
    sortKey: Data,
    by?: bigint | number,
    options?: { readonly ttl?: number },
  ): void;
}

/** Options of {@link TransactionTable.set}. */
export interface TransactionSetOptions {
  /** TTL in seconds, as in `table.set`. */
  readonly ttl?: number;
  /** Keeps the expiry time of the existing row, which counts as a read of that row. @default false */
  readonly keepTtl?: boolean;
}

/** A range for {@link TransactionTable.getRange}. */
export interface TransactionRange extends Omit<SortKeyRange, "filter"> {
  /** Returns the rows in descending order, so that `limit` counts from `stop`. @default false */
  readonly reverse?: boolean;
  /** The maximum number of rows, at least 1. @default all rows */
  readonly limit?: number;
}

const SET_OPTIONS: NamesOf<TransactionSetOptions> = { ttl: true, keepTtl: true };
const RANGE: NamesOf<TransactionRange> = {
  start: true,
  startInclusive: true,
  stop: true,
  stopInclusive: true,
  reverse: true,
  limit: true,
};

/** What transactions need of their cluster. */
export interface TransactionHome {
  readonly transactor: Transactor;
  readonly timeoutMs: number;
  /** The addresses of the meta servers, which identify the cluster. */
  readonly meta: readonly string[];
  readonly table: (name: string) => TableState;
}

/** The reads and writes of one run of the callback. */
export class Workspace implements RawTransaction {
  readonly reads: ReadSet;
  readonly writes: WriteSet = new WriteSet();
  readonly #home: TransactionHome;
  readonly #scope: Scope;
  #state: "running" | "returned" | "thrown" = "running";
  #pendingReads = 0;

  constructor(home: TransactionHome, scope: Scope, reads: ReadSet) {
    this.#home = home;
    this.#scope = scope;
    this.reads = reads;
  }

  /** Runs the callback, and completes its writes. @throws What it throws, or a StoreError that says "not done" */
  async run<T>(act: (transaction: RawTransaction) => Promise<T> | T): Promise<T> {
    let result: T;
    try {
      result = await this.#scope.limit(() => act(this));
    } catch (error) {
      this.#state = "thrown";
      throw error;
    }
    this.#state = "returned";
    if (this.#pendingReads > 0) throw notAwaited();
    await this.#resolveKeptTtls();
    return result;
  }

  table(name: string): TransactionTable {
    const table = this.#home.table(name);
    const keyOf = (hashKey: Data) => toTableKey(table, hashKey);
    const wall = () => this.#home.transactor.wall();
    return {
      get: (hashKey, sortKey) => this.#read(() => this.#get(keyOf(hashKey), ownBytes(sortKey))),
      getRange: (hashKey, range) => this.#read(() => this.#range(keyOf(hashKey), toQuery(range))),
      ttl: (hashKey, sortKey) => this.#read(() => this.#ttl(keyOf(hashKey), ownBytes(sortKey))),
      set: (hashKey, put, value, options) => {
        checkOptions("set", options, SET_OPTIONS);
        const { keepTtl, ...ttl } = options ?? {};
        if (keepTtl === true && ttl.ttl !== undefined) {
          throw new StoreError(Err.INVALID_ARGUMENT, 'set takes "ttl" or "keepTtl", but not both');
        }
        const change = toChange({ put, value, ...ttl }, wall());
        this.#write(keyOf(hashKey), { ...change, keepsTtl: keepTtl === true });
      },
      del: (hashKey, remove) => this.#write(keyOf(hashKey), toChange({ remove }, wall())),
      incr: (hashKey, incr, by = 1n, options) =>
        this.#write(keyOf(hashKey), toChange({ incr, by, ...options }, wall())),
    };
  }

  #write(key: TableKey, change: RowChange): void {
    this.#needRunning();
    this.writes.add(key, change);
  }

  /**
   * A read that the callback did not await never settles: the transaction has been refused because of it, and whatever follows the
   * read could only fail, as an unhandled rejection that terminates the process.
   */
  #read<T>(read: () => Promise<T>): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      this.#needRunning();
      const reading = read();
      this.#pendingReads++;
      const settle = <V>(end: (value: V) => void) => (value: V) => {
        this.#pendingReads--;
        if (this.#state !== "returned") end(value);
      };
      reading.then(settle(resolve), settle(reject));
    });
  }

  #needRunning(): void {
    if (this.#state === "running") return;
    // A part of the transaction is missing from the commit, which can still be stopped unless it has been sent.
    if (this.#state === "returned") this.#scope.refuse(notAwaited());
    throw new StoreError(Err.CLOSED, "The transaction cannot be used after its callback has ended");
  }

  async #get(key: TableKey, sortKey: Uint8Array): Promise<Uint8Array | undefined> {
    const own = this.writes.find(key, sortKey);
    const needsRow = own === undefined || own.kind === "incr";
    const stored = needsRow ? (await this.reads.row(key, sortKey, false))?.value : undefined;
    return (own === undefined ? stored : valueAfter(key, own, stored))?.slice();
  }

  async #range(key: TableKey, query: RangeQuery): Promise<SortKeyRow[]> {
    const changes = this.writes.within(key, query);
    const removals = changes.filter(({ kind }) => kind === "remove").length;
    const stored = await this.reads.range(key, { ...query, limit: query.limit + removals });
    type Merged = { sortKey: Uint8Array; value?: Uint8Array; own?: RowChange };
    const rows = new Map<string, Merged>(stored.map((row) => [toHex(row.sortKey), row]));
    for (const own of changes) {
      const name = toHex(own.sortKey);
      if (own.kind === "remove") rows.delete(name);
      else rows.set(name, { ...rows.get(name), sortKey: own.sortKey, own });
    }
    const direction = query.reverse ? -1 : 1;
    return [...rows.values()].sort((a, b) => direction * compareBytes(a.sortKey, b.sortKey))
      .slice(0, query.limit).map(({ sortKey, value, own }) => ({
        sortKey: ownBytes(sortKey),
        value: ownBytes((own === undefined ? value : valueAfter(key, own, value))!),
      }));
  }

  async #ttl(key: TableKey, sortKey: Uint8Array): Promise<number | undefined> {
    const own = this.writes.find(key, sortKey);
    if (own?.kind === "remove") return undefined;
    const isStored = own === undefined || keepsTtl(own);
    const expireTs = isStored ? await this.#storedExpiry(key, sortKey) : own.expireTs;
    if (expireTs === undefined) return own === undefined ? undefined : -1;
    if (expireTs <= 0 || expireTs === EXPIRE_TS_MAX) return -1;
    // Its own TTL counts from the commit.
    if (!isStored && own.ttl !== undefined) return own.ttl;
    return Math.max(1, expireTs - secondsSince2016(key.table.resolver.now().wall));
  }

  /** Seconds since 2016; 0 = never; `undefined` = there is no such row. */
  async #storedExpiry(key: TableKey, sortKey: Uint8Array): Promise<number | undefined> {
    return (await this.reads.row(key, sortKey, true))?.expireTs;
  }

  async #resolveKeptTtls(): Promise<void> {
    const resolving = this.writes.keys.flatMap(({ table, hashKey, rows }) =>
      [...rows.values()].filter((change) => change.keepsTtl === true).map(async (change) => {
        const key = { table, hashKey };
        const stored = await this.#storedExpiry(key, change.sortKey);
        // A row without a TTL stays so, and only a new row gets the table's default TTL.
        const expireTs = stored === 0 ? EXPIRE_TS_MAX : stored ?? 0;
        this.writes.add(key, { ...change, expireTs, keepsTtl: false });
      })
    );
    await Promise.all(resolving);
  }
}

/** Combines the checks of what was read with the buffered changes, into one part for each hash key. */
export function partsOf(reads: readonly KeyReads[], writes: readonly KeyWrites[]): TablePart[] {
  const parts = new Map<string, TablePart>();
  for (const key of reads) {
    const { table, part } = emptyPart(key);
    parts.set(nameOfKey(key), { table, part: { ...part, checks: checksOf(key) } });
  }
  for (const key of writes) {
    const { table, part } = parts.get(nameOfKey(key)) ?? emptyPart(key);
    parts.set(nameOfKey(key), { table, part: { ...part, changes: [...key.rows.values()] } });
  }
  return [...parts.values()];
}

function notAwaited(): StoreError {
  const text = "The transaction's callback returned without awaiting all of its reads and writes";
  return new StoreError(Err.INVALID_ARGUMENT, `${text}, so nothing was written`);
}

function toQuery(range: TransactionRange | undefined): RangeQuery {
  checkOptions("getRange", range, RANGE);
  const { start = EMPTY, stop = EMPTY, limit = Infinity } = range ?? {};
  return {
    start: ownBytes(start, "start"),
    startInclusive: range?.startInclusive ?? true,
    stop: ownBytes(stop, "stop"),
    stopInclusive: range?.stopInclusive ?? false,
    reverse: range?.reverse ?? false,
    limit: limit === Infinity ? limit : toWhole("limit", limit, 1),
  };
}
