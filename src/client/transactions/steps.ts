// The requests of a transaction over several hash keys, and what applications say of its parts.

import { EMPTY, latin } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { decode } from "../../schema/codec/codec.ts";
import type { RequestOf, ResponseOf } from "../../schema/messages/rpc.ts";
import {
  TransactionBatchRead,
  TransactionCommit,
  TransactionConfirm,
  TransactionLock,
  TransactionRead,
  TransactionRelease,
} from "../../schema/messages/transaction_rpc.ts";
import {
  type LockWait,
  type TransactionName,
  type TransactionPart,
  type TransactionResult,
  transactionResult,
} from "../../schema/messages/transaction_records.ts";
import type { TableState } from "../calls/call.ts";
import { copyOf, spec } from "../calls/call_specs.ts";
import { checkHead, toInt64 } from "../calls/requests.ts";
import { needOptions } from "../option_names.ts";
import { bytesOf, type Check, type Data, toExpireTs, toGroupKey } from "../options.ts";

/** A change of one row. `incr` counts in decimal text, as `table.incr` does. */
export type TransactionChange =
  | { readonly put: Data; readonly value: Data; readonly ttl?: number }
  | { readonly remove: Data }
  | { readonly incr: Data; readonly by?: bigint | number; readonly ttl?: number };

/** What a transaction does with one hash key: nothing happens unless all checks of all parts hold. */
export interface TransactionWrite {
  readonly table: string;
  readonly hashKey: Data;
  readonly checks?: readonly Omit<Check, "returnValue">[];
  readonly changes?: readonly TransactionChange[];
  /** Many change this hash key at the same time. One such hash key of a transaction is never locked. @default false */
  readonly busy?: boolean;
}

/** What writes rows of several hash keys atomically. */
export interface TransactionWriter {
  /** Changes rows of several tables at one moment. See Cluster.write. */
  write(
    writes: readonly TransactionWrite[],
    options?: { readonly timeoutMs?: number },
  ): Promise<void>;
}

/** Rows of one hash key. */
export interface TransactionRows {
  readonly table: string;
  readonly hashKey: Data;
  readonly sortKeys: readonly Data[];
}

/** A part with its table. */
export interface TablePart {
  readonly table: TableState;
  readonly part: TransactionPart;
  readonly isBusy?: boolean;
}

/** A hash key of a table. */
export interface TableKey {
  readonly table: TableState;
  readonly hashKey: Uint8Array;
}

/** @throws {StoreError} INVALID_ARGUMENT */
export function toTableKey(table: TableState, hashKey: Data): TableKey {
  return { table, hashKey: ownBytes(toGroupKey(hashKey)) };
}

export function keyOfPart({ table, part }: TablePart): TableKey {
  return { table, hashKey: part.hashKey };
}

/** Identifies a hash key among those of all tables. */
export function nameOfKey({ table, hashKey }: TableKey): string {
  return `${hashKey.length} ${latin(hashKey)}${table.name}`;
}

/** A part that only locks its hash key. */
export function emptyPart({ table, hashKey }: TableKey): TablePart {
  return { table, part: { hashKey, checks: [], changes: [], reads: [] } };
}

/** An error whose message names a row. */
export function rowError(
  code: number,
  { table, hashKey }: TableKey,
  sortKey: Uint8Array,
  message: (row: string) => string,
): StoreError {
  const text = (bytes: Uint8Array) => JSON.stringify(new TextDecoder().decode(bytes));
  const row = `row ${text(hashKey)} ${text(sortKey)} of table "${table.name}"`;
  return new StoreError(code, message(row));
}

function resultOf({ result }: ResponseOf<typeof TransactionLock>): TransactionResult {
  const found = decode(transactionResult, result ?? EMPTY, "transaction");
  return found.values.length === 0 ? found : { ...found, values: found.values.map(copyOf) };
}

export const LOCK = spec({ rpc: TransactionLock, result: resultOf });

/** A literal, because spreading `writeHead` into an object with further fields is several times slower. */
export function lockRequest(
  parts: readonly TransactionPart[],
  name: TransactionName,
  wait: LockWait | undefined,
  extraMs: number,
): RequestOf<typeof TransactionLock> {
  return {
    partition: 0,
    session: 0,
    sequence: 0,
    answeredBelow: 0,
    follows: 0,
    revision: 0,
    parts: [...parts],
    name,
    place: undefined,
    voters: [],
    wait,
    extraMs,
  };
}

export const COMMIT = spec({ rpc: TransactionCommit, result: resultOf });

export const RELEASE = spec({ rpc: TransactionRelease, result: () => {} });

export const CONFIRM = spec({ rpc: TransactionConfirm, result: () => {} });

/** A row as a transaction reads it. */
export interface StoredRow {
  readonly value: Uint8Array;
  /** Seconds since 2016; 0 = never. */
  readonly expireTs?: number;
  /** When it was written, microseconds. */
  readonly version?: number;
}

/** Rows as of a decree. */
export interface ReadRows {
  readonly rows: (StoredRow | undefined)[];
  readonly applied: number;
  readonly isSame: boolean;
}

function readRowsOf(
  { values, headers, applied, isSame }: ResponseOf<typeof TransactionRead>,
): ReadRows {
  const rows = values.map((value, i) => value && { value: new Uint8Array(value), ...headers[i] });
  return { rows, applied, isSame };
}

export const READ = spec({ rpc: TransactionRead, result: readRowsOf });

export const BATCH_READ = spec({
  rpc: TransactionBatchRead,
  result: ({ results }) => results.map(readRowsOf),
});

const WRITE = { table: true, hashKey: true, checks: true, changes: true, busy: true } as const;
const CHANGES = {
  put: { put: true, value: true, ttl: true },
  remove: { remove: true },
  incr: { incr: true, by: true, ttl: true },
} as const;

/** Bytes that the caller cannot change afterwards. */
export function ownBytes(data: Data, argument = "sortKey"): Uint8Array {
  const bytes = bytesOf(argument, data);
  return typeof data === "string" ? bytes : new Uint8Array(bytes);
}

/** A part as it travels; it shares no memory with `write`. @throws {StoreError} INVALID_ARGUMENT that says what is wrong */
export function toPart(write: TransactionWrite, wallMs: number): TransactionPart {
  needOptions("A part of a transaction", write, WRITE);
  const { checks = [], changes = [] } = write;
  const hashKey = ownBytes(toGroupKey(write.hashKey));
  return {
    hashKey,
    checks: checks.map((check) => {
      const { checkSortKey, checkType, checkOperand } = checkHead(hashKey, check);
      return { sortKey: ownBytes(checkSortKey), type: checkType, operand: ownBytes(checkOperand) };
    }),
    changes: changes.map((change) => toChange(change, wallMs)),
    reads: [],
  };
}

/** @throws {StoreError} INVALID_ARGUMENT */
export function toChange(
  change: TransactionChange,
  wallMs: number,
): TimedChange {
  const kind = (["put", "remove", "incr"] as const).find((one) => one in (change ?? {}));
  if (kind === undefined) {
    const text = 'A change of a transaction needs "put", "remove" or "incr" with a sort key';
    throw new StoreError(Err.INVALID_ARGUMENT, text);
  }
  needOptions("A change of a transaction", change, CHANGES[kind]);
  const plain = { kind, value: EMPTY, expireTs: 0, increment: 0n };
  if ("remove" in change) return { ...plain, sortKey: ownBytes(change.remove) };
  const { ttl } = change;
  if ("put" in change) {
    const expireTs = toExpireTs(ttl, wallMs);
    return {
      ...plain,
      sortKey: ownBytes(change.put),
      value: ownBytes(change.value, "value"),
      expireTs,
      ttl,
    };
  }
  const expireTs = ttl === -1 ? -1 : toExpireTs(ttl, wallMs);
  const increment = toInt64(change.by ?? 1n);
  return { ...plain, sortKey: ownBytes(change.incr), increment, expireTs, ttl };
}

/** A change with the TTL that its expiry time was computed from. */
export type TimedChange = TransactionPart["changes"][number] & {
  readonly ttl?: number | undefined;
};

/** A part whose TTLs count from now, by the cluster time that has come with the routes of its table. */
export function withClusterTime(one: TablePart): TablePart {
  const hasTtl = ({ ttl = 0 }: TimedChange) => ttl > 0;
  if (!one.part.changes.some(hasTtl)) return one;
  const { wall } = one.table.resolver.now();
  const changes = one.part.changes.map((change: TimedChange) =>
    hasTtl(change) ? { ...change, expireTs: toExpireTs(change.ttl, wall) } : change
  );
  return { ...one, part: { ...one.part, changes } };
}
