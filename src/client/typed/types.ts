// The options and results of typed tables. `Value` is the type of the values, `Sort` of the sort keys, `Hash` of the hash keys.

import type { ListAllOptions } from "../list_all.ts";
import type { CheckType } from "../../schema/messages/client_rpc.ts";
import type { ChangesOptions, FeedProgress, RowRemoved, RowWritten } from "../feed/changes.ts";
import type { DecodeError } from "./decode_error.ts";
import type { Data, KeyFilter, ReadOptions } from "../options.ts";
import type { FullScanOptions, ScanOptions } from "../scan_plan.ts";

/** What calls accept as a key: where keys are returned as bytes, a string stands for its UTF-8 bytes. */
export type KeyInput<Key> = [Key] extends [Uint8Array] ? Data : Readonly<Key>;

/** The leading parts of a tuple: none, some or all of them. */
type LeadingParts<Tuple extends readonly unknown[]> = Tuple extends
  readonly [...infer Head, unknown] ? Readonly<Tuple> | LeadingParts<Head>
  : Readonly<Tuple>;

/** A prefix or a bound of a range. If sort keys are tuples, it may leave out their last parts. */
export type KeyBound<Key> = Key extends readonly unknown[] ? LeadingParts<Key> : KeyInput<Key>;

/** A row of a known hash key. */
export interface Entry<Value, Sort = string> {
  readonly sortKey: Sort;
  readonly value: Value;
  /** When the row expires, in Unix milliseconds. Absent if it has no TTL. */
  readonly expiresAt?: number;
}

/** A row with both of its keys. */
export interface TypedRow<Value, Sort = string, Hash = string> extends Entry<Value, Sort> {
  readonly hashKey: Hash;
}

/** Both keys of a row. */
export interface TypedKey<Sort = string, Hash = string> {
  readonly hashKey: KeyInput<Hash>;
  readonly sortKey: KeyInput<Sort>;
}

/** A row of `batchSet`. */
export interface TypedBatchRow<Value, Sort = string, Hash = string> extends TypedKey<Sort, Hash> {
  readonly value: Value;
  /** TTL in seconds, as in `set`. */
  readonly ttl?: number;
  /** When the row expires, in Unix milliseconds. Overrides `ttl`. */
  readonly expiresAt?: number;
}

/** A range of sort keys. */
export interface TypedRange<Sort = string> {
  /** @default the first sort key */
  readonly start?: KeyBound<Sort>;
  /** @default true */
  readonly startInclusive?: boolean;
  /** @default after the last sort key */
  readonly stop?: KeyBound<Sort>;
  /** @default false */
  readonly stopInclusive?: boolean;
  /** Ordered sort keys support the types "prefix" and "exact". */
  readonly filter?: TypedFilter<Sort>;
}

/** Selects sort keys by a pattern. */
export interface TypedFilter<Sort = string> {
  readonly type: KeyFilter["type"];
  readonly pattern: KeyBound<Sort>;
}

/** A range that `multiGet` reads in one request. */
export interface TypedMultiGetRange<Sort = string> extends TypedRange<Sort>, ReadOptions {
  /** Maximum number of rows; 0 = the server's limit. @default 0 */
  readonly countMax?: number;
  /** Maximum number of bytes; 0 = the server's limit. @default 0 */
  readonly bytesMax?: number;
  /** The limits count from the end of the range. The rows are still ascending. @default false */
  readonly reverse?: boolean;
}

/** Options of a scan. Use the `raw` table to scan without values, or for versions and write times. */
export type TypedScanOptions = Pick<ScanOptions, "batchSize" | "stale" | "timeoutMs" | "signal">;

/** Options of a scan of the whole table. */
export interface TypedFullScanOptions<Sort = string, Hash = string>
  extends TypedScanOptions, Pick<FullScanOptions, "parallel" | "partitions" | "hashKeyFilter"> {
  readonly sortKeyFilter?: TypedFilter<Sort>;
  /** Starts after this key in every partition. To page through a table, use `listAll`. */
  readonly after?: TypedKey<Sort, Hash>;
}

/** Options of `listAll`. */
export interface TypedListAllOptions<Sort = string> extends Omit<ListAllOptions, "sortKeyFilter"> {
  readonly sortKeyFilter?: TypedFilter<Sort>;
}

/** A scan. Iterate it once, by row or by batch. */
export interface TypedScan<Row> extends AsyncIterable<Row> {
  /** Yields batches of at least one row, which is cheaper than row by row. */
  batches(): AsyncGenerator<Row[], void>;
  /** Lets the servers count the matching rows. */
  count(): Promise<number>;
}

/** The condition of a conditional write. The operand of the `bytes_` comparisons is a value, and is encoded as one. */
export type TypedCheck<Value, Sort = string> =
  & {
    readonly sortKey: KeyInput<Sort>;
    /** Report the checked row's value. @default false */
    readonly returnValue?: boolean;
  }
  & (
    | { readonly type: Exclude<CheckType, `${"bytes" | "int" | "match"}_${string}`> }
    | { readonly type: Extract<CheckType, `bytes_${string}`>; readonly operand: Value }
    | { readonly type: Extract<CheckType, `int_${string}`>; readonly operand: number | bigint }
    | { readonly type: Extract<CheckType, `match_${string}`>; readonly operand: Data }
  );

/** The result of a conditional write. */
export interface TypedOutcome<Value> {
  /** Whether the condition held, so that the write happened. */
  readonly passed: boolean;
  /** The checked row's value before the write, if the row existed and `returnValue` was set. */
  readonly value: Value | undefined;
}

/** One change of `checkAndMutate`. */
export type TypedMutate<Value, Sort = string> =
  | { readonly put: KeyInput<Sort>; readonly value: Value; readonly ttl?: number }
  | { readonly remove: KeyInput<Sort> };

interface RowChange<Value, Sort, Hash> {
  readonly hashKey: Hash;
  readonly sortKey: Sort;
  /** Pass it as `from` to continue after this change. */
  readonly position: string;
  /** A later change of the same row has a larger version. */
  readonly version: bigint;
  /** Id of the cluster where the row was written; 0 = this cluster, which has no id. */
  readonly cluster: number;
  /** The previous value, if `old` was set and the table keeps previous values. */
  readonly old?: Value;
}

interface Written<Kind, Value, Sort, Hash>
  extends RowChange<Value, Sort, Hash>, Entry<Value, Sort> {
  readonly kind: Kind;
  /** With the option `old`: the row had expired and was not removed yet, so no `expired` change reports it. */
  readonly replacesExpired?: true;
}

interface Removed<Kind, Value, Sort, Hash> extends RowChange<Value, Sort, Hash> {
  readonly kind: Kind;
}

/** An event of a change feed. */
export type TypedChange<Value, Sort = string, Hash = string> =
  | Written<"put", Value, Sort, Hash>
  | Written<"row", Value, Sort, Hash>
  | Removed<"delete", Value, Sort, Hash>
  | Removed<"expired", Value, Sort, Hash>
  | FeedProgress<"progress">
  | FeedProgress<"ready">;

/** Options of a typed table's `changes`. */
export interface TypedChangesOptions extends ChangesOptions {
  /**
   * Receives a change that the codec cannot decode, as bytes, after which the feed continues. If only the previous value cannot be
   * decoded, the change is then delivered without it. @default the feed fails with the error
   */
  readonly onDecodeError?: (
    error: DecodeError,
    change: RowWritten | RowRemoved,
  ) => void | Promise<void>;
}

/** A change feed. Each iteration starts again at `from`. */
export interface TypedChangeFeed<Value, Sort = string, Hash = string>
  extends AsyncIterable<TypedChange<Value, Sort, Hash>> {
  /** Ends the named subscription, so that the servers stop retaining its log. */
  forget(options?: { readonly signal?: AbortSignal | undefined }): Promise<void>;
}
