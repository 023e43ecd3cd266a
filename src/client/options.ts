// What an application says to the client and hears from it: option and result types, and the conversion of
// keys, values and times at the border. Everything wrong is refused here, before anything is sent.

import { utf8 } from "../base/bytes.ts";
import { Err, StoreError } from "../base/errors.ts";
import type { CheckType } from "../schema/messages/client_rpc.ts";
import { HASH_KEY_BYTES_MAX } from "../schema/key_format.ts";
import { EPOCH_2016_SECONDS, EXPIRE_TS_MAX, nextSecondSince2016 } from "../schema/value_format.ts";
import { invalidArgument, typeName } from "./failures.ts";
import { checkOptions, type NamesOf } from "./option_names.ts";

/** A key or value; text stands for its UTF-8 bytes. */
export type Data = Uint8Array | string;

/** Receives what the client has to say; the default says nothing. */
export type ClientLog = (
  level: "debug" | "info" | "warn",
  message: string,
  details: Readonly<Record<string, unknown>>,
) => void;

/** Options of every call on rows. */
export interface CallOptions {
  /** Timeout of the whole call in milliseconds, including retries. @default the table's */
  readonly timeoutMs?: number;
  /** The W3C Trace Context of the parent span. @default the result of `trace.parent` */
  readonly traceparent?: string;
  /**
   * Aborts the call. It then fails with CANCELLED if nothing was done, and with OUTCOME_UNKNOWN if a write may have been
   * applied. The error's `cause` is the signal's reason.
   */
  readonly signal?: AbortSignal | undefined;
}

/** Options of reads. */
export interface ReadOptions extends CallOptions {
  /**
   * Lets a secondary respond, possibly with stale data. `{ maxStalenessMs }` bounds the age, apart
   * from network latency; a replica that cannot guarantee it leaves the read to the primary.
   * @default false
   */
  readonly stale?: Staleness;
  /**
   * Also sends the read to a secondary, as a stale read of any age, if it has no response after
   * this many milliseconds. 0 disables hedging. @default the table's
   */
  readonly hedgeAfterMs?: number;
}

export const READ_OPTIONS: NamesOf<ReadOptions> = {
  stale: true,
  hedgeAfterMs: true,
  timeoutMs: true,
  traceparent: true,
  signal: true,
};

/** Options of reads that return rows. */
export interface RowReadOptions extends ReadOptions {
  /** Rows that have a TTL carry `expiresAt`. @default false */
  readonly returnExpireTs?: boolean;
}

export const ROW_READ_OPTIONS: NamesOf<RowReadOptions> = { returnExpireTs: true, ...READ_OPTIONS };

/** How old data may be: the newest, any age, or at most so many ms old (1 .. 2^31-1). */
export type Staleness = boolean | { readonly maxStalenessMs: number };

/** A {@link Staleness} as it travels. */
export interface StaleHead {
  readonly stale: boolean;
  /** 0 = any age. */
  readonly stalenessMaxMs: number;
}

const NEWEST: StaleHead = { stale: false, stalenessMaxMs: 0 };

/** Any age. */
export const ANY_AGE: StaleHead = { stale: true, stalenessMaxMs: 0 };

/** @throws {StoreError} INVALID_ARGUMENT if it is no such age */
export function toStaleHead(staleness: Staleness | undefined): StaleHead {
  if (staleness === undefined || staleness === false) return NEWEST;
  if (staleness === true) return ANY_AGE;
  checkOptions('The option "stale"', staleness, { maxStalenessMs: true });
  const maxStalenessMs = staleness?.maxStalenessMs;
  if (!Number.isInteger(maxStalenessMs) || maxStalenessMs < 1 || maxStalenessMs > 0x7fffffff) {
    const problem = `is ${maxStalenessMs}, expected whole milliseconds in 1..2147483647`;
    throw invalidArgument("maxStalenessMs", problem);
  }
  return { stale: true, stalenessMaxMs: maxStalenessMs };
}

/** Ms without an answer after which a read is also sent elsewhere; 0 = never. @throws {StoreError} INVALID_ARGUMENT */
export function toHedgeMs(hedgeAfterMs: number): number {
  if (typeof hedgeAfterMs === "number" && hedgeAfterMs >= 0) return hedgeAfterMs;
  const problem = `is ${hedgeAfterMs}, expected a number of milliseconds from 0`;
  throw invalidArgument("hedgeAfterMs", problem);
}

/** Options of writes. */
export interface WriteOptions extends CallOptions {
  /** Applies the write at most once, however often the client retries it. @default the table's */
  readonly exactlyOnce?: boolean;
}

export const WRITE_OPTIONS: NamesOf<WriteOptions> = {
  exactlyOnce: true,
  timeoutMs: true,
  traceparent: true,
  signal: true,
};

/** Options of Table.multiDelRange. */
export interface MultiDelRangeOptions extends WriteOptions {
  /** Hears what was removed, request by request. */
  readonly onChunk?: (sortKeys: readonly Uint8Array[]) => void;
}

export const MULTI_DEL_RANGE_OPTIONS: NamesOf<MultiDelRangeOptions> = {
  onChunk: true,
  ...WRITE_OPTIONS,
};

/** Options of writes that store a value. */
export interface SetOptions extends WriteOptions {
  /**
   * TTL in whole seconds, up to 2^31-1, counted from the cluster time and rounded up to a full
   * second. 0 means no TTL, or the table's `default_ttl` if it has one. `Infinity` means no TTL in
   * any case. @default 0
   */
  readonly ttl?: number;
}

export const SET_OPTIONS: NamesOf<SetOptions> = { ttl: true, ...WRITE_OPTIONS };

/** Options of `compareExchange`. */
export interface ExchangeOptions extends SetOptions {
  /** Keeps the expiry time of the row, by means of a transaction. @default false */
  readonly keepTtl?: boolean;
}

/** Defaults of a table's operations. */
export interface TableDefaults {
  readonly timeoutMs: number;
  readonly exactlyOnce: boolean;
  /** After this many ms without an answer a single read also asks another replica; 0 = never. */
  readonly hedgeAfterMs: number;
}

/** Which keys pass: an empty pattern matches everything, "exact" only what is empty. */
export interface KeyFilter {
  readonly type: "anywhere" | "prefix" | "postfix" | "exact";
  readonly pattern: Data;
}

/** A range of sort keys of one hash key. */
export interface SortKeyRange {
  /** The lower bound. @default the first sort key */
  readonly start?: Data;
  /** Whether `start` belongs to the range. @default true */
  readonly startInclusive?: boolean;
  /** The upper bound; an empty key means none. @default none */
  readonly stop?: Data;
  /** Whether `stop` belongs to the range. @default false */
  readonly stopInclusive?: boolean;
  /**
   * Selects the sort keys that match `pattern` by `type`: "prefix", "postfix", "anywhere" or
   * "exact".
   */
  readonly filter?: KeyFilter;
}

export const SORT_KEY_RANGE: NamesOf<SortKeyRange> = {
  start: true,
  startInclusive: true,
  stop: true,
  stopInclusive: true,
  filter: true,
};

/** A range that `multiGet` reads in one request. */
export interface MultiGetRange extends SortKeyRange, RowReadOptions {
  /** Maximum number of rows; 0 means no limit. With either limit, the server's limits apply too. @default 0 */
  readonly countMax?: number;
  /** Maximum number of bytes; 0 means no limit. @default 0 */
  readonly bytesMax?: number;
  /**
   * The limits count from the end of the range. The rows are still ascending; `list` returns them
   * descending. @default false
   */
  readonly reverse?: boolean;
  /** Returns empty values. Not on typed tables. @default false */
  readonly noValue?: boolean;
  /**
   * Returns the rows of Redis keys as they are stored, so that a chunked string is a header and its
   * chunks instead of one value. Not on typed tables. @default false
   */
  readonly stored?: boolean;
}

export const MULTI_GET_RANGE: NamesOf<MultiGetRange> = {
  ...SORT_KEY_RANGE,
  countMax: true,
  bytesMax: true,
  reverse: true,
  noValue: true,
  stored: true,
  ...ROW_READ_OPTIONS,
};

/** One row inside a hash key. Rows of one answer share memory: copy what outlives the others by far. */
export interface SortKeyRow {
  readonly sortKey: Uint8Array;
  /** Empty if only keys were asked for. */
  readonly value: Uint8Array;
  /** When the row expires, in Unix milliseconds. Absent if it has no TTL; reported by `list`, and with `returnExpireTs`. */
  readonly expiresAt?: number;
}

/** Rows of a {@link MultiGetRange} or of a list of sort keys. */
export interface MultiGetResult {
  readonly rows: SortKeyRow[];
  /**
   * False if the range has `countMax` or `bytesMax`, and a limit stopped the read. There is at least one row then: go on after the last one, exclusive, and with
   * `reverse` before the first one.
   */
  readonly complete: boolean;
}

/** One row of a table. */
export interface TableRow extends SortKeyRow {
  readonly hashKey: Uint8Array;
  /** `expiresAt` as it is stored: seconds since 2016, 0 = never. Only scans report it. */
  readonly expireTs?: number;
  /** Seconds since 2016 at which the row was last written; only if asked for, and a server knows it. */
  readonly writeTs?: number;
  /** Larger = newer, for this row, as in its changes; only if asked for, and a server tells it. */
  readonly version?: bigint;
  /** Id of the cluster where it was written, with `version`; 0 = this one, which has none. */
  readonly cluster?: number;
}

/** The condition of a conditional write. */
export interface Check {
  /** The row to check. */
  readonly sortKey: Data;
  /** The comparison, such as "exist", "not_exist", "bytes_equal" or "int_less". */
  readonly type: CheckType;
  /** What the row's value is compared with. @default "" */
  readonly operand?: Data;
  /** Returns the checked row's value. @default false */
  readonly returnValue?: boolean;
}

export const CHECK: NamesOf<Check> = {
  sortKey: true,
  type: true,
  operand: true,
  returnValue: true,
};

/** What a conditional write stores. */
export interface ConditionalRow {
  /** @default the checked one */
  readonly sortKey?: Data;
  readonly value: Data;
  readonly ttl?: number;
}

export const CONDITIONAL_ROW: NamesOf<ConditionalRow> = { sortKey: true, value: true, ttl: true };

/** Outcome of a conditional write. */
export interface CheckOutcome {
  /** Whether the condition held and the write happened. */
  readonly passed: boolean;
  /** The checked row's value if asked for; `undefined` = no such row, or not asked for. */
  readonly value: Uint8Array | undefined;
}

/** One change of checkAndMutate. */
export type Mutate =
  | { readonly put: Data; readonly value: Data; readonly ttl?: number }
  | { readonly remove: Data };

/**
 * The failure of an operation of several steps after some are done: "not done" would be wrong, whatever the last step
 * says of itself.
 *
 * @param done What is done, in words: they begin the message.
 * @returns With an `outcome` of "unknown" and the failure as its `cause`; what is no StoreError stays as it is.
 */
export function partlyDone(done: string, failure: unknown): unknown {
  if (!(failure instanceof StoreError)) return failure;
  const code = failure.outcome === "unknown" ? failure.code : Err.OUTCOME_UNKNOWN;
  return new StoreError(code, `${done}, then: ${failure.message}`, { cause: failure });
}

/** A deadline as a number of ms. @throws {StoreError} INVALID_ARGUMENT if it is no number above 0 */
export function toTimeoutMs(timeoutMs: number): number {
  const isNumber = typeof timeoutMs === "number";
  // NaN would never pass; text would be appended to the time now, not added.
  if (isNumber && timeoutMs > 0) return timeoutMs;
  const given = isNumber ? timeoutMs : `a ${typeof timeoutMs}`;
  throw invalidArgument("timeoutMs", `is ${given}, expected a positive number of milliseconds`);
}

/** A number that may leave as 32 bits. @throws {StoreError} INVALID_ARGUMENT if it is not whole, or below `min` */
export function toWhole(what: string, value: number, min: number, argument = what): number {
  if (Number.isInteger(value) && value >= min) return Math.min(value, 0xffff_ffff);
  throw new StoreError(
    Err.INVALID_ARGUMENT,
    `${what} is ${value}, expected a whole number from ${min}`,
    { argument },
  );
}

/** Bytes of the named argument. @throws {StoreError} INVALID_ARGUMENT if it is neither bytes nor text */
export function bytesOf(argument: string, data: Data): Uint8Array {
  if (typeof data === "string") {
    const bytes = utf8(data);
    checkText(argument, data, bytes.length);
    return bytes;
  }
  if (data instanceof Uint8Array) return data;
  throw invalidArgument(argument, `must be a Uint8Array or a string, got ${typeName(data)}`);
}

/**
 * Refuses half of a character. It has no UTF-8, and all such halves would become the same key.
 *
 * @param bytes How many the text has become: a text of ASCII has as many as characters, and needs no second look.
 * @throws {StoreError} INVALID_ARGUMENT
 */
export function checkText(argument: string, text: string, bytes: number): void {
  if (bytes === text.length || text.isWellFormed()) return;
  const index = text.search(/\p{Surrogate}/u);
  throw invalidArgument(
    argument,
    `has a lone surrogate at index ${index}, which UTF-8 cannot encode; pass binary data as a Uint8Array`,
  );
}

/** Bytes of a hash key. @throws {StoreError} INVALID_DATA if it is too long */
export function toHashKey(data: Data): Uint8Array {
  const bytes = bytesOf("hashKey", data);
  if (bytes.length > HASH_KEY_BYTES_MAX) {
    throw new StoreError(
      Err.INVALID_DATA,
      `The hash key has ${bytes.length} bytes, at most ${HASH_KEY_BYTES_MAX} are allowed`,
      { argument: "hashKey" },
    );
  }
  return bytes;
}

/**
 * Bytes of a hash key of an operation on a whole hash key.
 *
 * @throws {StoreError} If it is empty: rows without hash key are spread over partitions by sort key.
 */
export function toGroupKey(data: Data): Uint8Array {
  const bytes = toHashKey(data);
  if (bytes.length === 0) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      "The hash key is empty, but this operation works on all rows of one hash key",
      { argument: "hashKey" },
    );
  }
  return bytes;
}

/** A stored expiry, which counts seconds since 2016, in Unix milliseconds. */
export function toUnixMs(expireTs: number): number {
  return (expireTs + EPOCH_2016_SECONDS) * 1000;
}

/**
 * Absolute expiry of a life of `ttl` seconds, 0 = never. Rows end with a whole second: the first one that gives the row
 * all of its life.
 *
 * @throws {StoreError} If it is no such life
 */
export function toExpireTs(ttl: number | undefined, wallMs: number): number {
  if (ttl === undefined || ttl === 0) return 0;
  // Servers take the last moment there is for "never"; 0 leaves it to the table.
  if (ttl === Infinity) return EXPIRE_TS_MAX;
  if (!Number.isInteger(ttl) || ttl < 0 || ttl > 0x7fffffff) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      `The TTL is ${ttl}, expected whole seconds in 0..2147483647, or Infinity`,
      { argument: "ttl" },
    );
  }
  return Math.min(nextSecondSince2016(wallMs) + ttl, EXPIRE_TS_MAX);
}
