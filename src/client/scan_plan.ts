// What a scan reads: its options, and the ranges of raw keys they mean, one part per partition. Pure.

import { compareBytes, EMPTY } from "../base/bytes.ts";
import { Err, StoreError } from "../base/errors.ts";
import { encodeKey, nextHashKey, nextKey } from "../schema/key_format.ts";
import { USER_KEYS_END, USER_KEYS_START } from "../schema/key_format.ts";
import type { Filter } from "../schema/types.ts";
import type { KeyFilter, SortKeyRange, Staleness } from "./options.ts";
import type { NamesOf } from "./option_names.ts";
import { bytesOf, SORT_KEY_RANGE, toWhole } from "./options.ts";
import { toFilter } from "./calls/requests.ts";

/** Options of scans. Typed tables take `batchSize`, `stale`, `timeoutMs` and `signal`. */
export interface ScanOptions {
  /** Rows per request. Servers return at most 1,000. @default 500 */
  readonly batchSize?: number;
  /** Returns empty values. @default false */
  readonly noValue?: boolean;
  /** Rows carry `expiresAt` and `expireTs`. @default false */
  readonly returnExpireTs?: boolean;
  /**
   * Rows carry `writeTs`, the time of their last write in seconds since 2016, instead of their
   * expiry. @default false
   */
  readonly returnWriteTs?: boolean;
  /**
   * Rows carry `version`, `cluster` and their expiry, as in change feeds. It cannot be combined
   * with `noValue`. @default false
   */
  readonly returnVersion?: boolean;
  /**
   * Returns the rows of Redis keys as they are stored, so that a chunked string is a header and its
   * chunks instead of one value. Not on typed tables. @default false
   */
  readonly stored?: boolean;
  /** Lets a secondary respond, as in `ReadOptions`. @default false */
  readonly stale?: Staleness;
  /**
   * How long the scan waits for one partition, for example during a failover or while it is
   * rate-limited, in milliseconds. @default 30000
   */
  readonly timeoutMs?: number;
  /** Aborts the scan: the iteration fails with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

const SCAN_OPTIONS: NamesOf<ScanOptions> = {
  batchSize: true,
  noValue: true,
  returnExpireTs: true,
  returnWriteTs: true,
  returnVersion: true,
  stored: true,
  stale: true,
  timeoutMs: true,
  signal: true,
};

/** Of a scan of one hash key. */
export const HASH_SCAN_OPTIONS: NamesOf<SortKeyRange & ScanOptions> = {
  ...SORT_KEY_RANGE,
  ...SCAN_OPTIONS,
};

/** Options of a scan of the whole table. */
export interface FullScanOptions extends ScanOptions {
  /** Number of partitions that are read at the same time. @default 4 */
  readonly parallel?: number;
  /** Selects hash keys by a pattern. */
  readonly hashKeyFilter?: KeyFilter;
  /** Selects sort keys by a pattern. */
  readonly sortKeyFilter?: KeyFilter;
  /** Indexes of the partitions to read. @default all */
  readonly partitions?: readonly number[];
  /** Starts after this key, in a scan of a single partition. To page through a table, use `listAll`. */
  readonly after?: { readonly hashKey: Uint8Array; readonly sortKey: Uint8Array };
}

export const FULL_SCAN_OPTIONS: NamesOf<FullScanOptions> = {
  parallel: true,
  hashKeyFilter: true,
  sortKeyFilter: true,
  partitions: true,
  after: true,
  ...SCAN_OPTIONS,
};

/** One range of raw keys inside one partition. */
export interface ScanPart {
  /** Partition index; absent = the partition of `hashKey`. */
  readonly index?: number;
  readonly hashKey: Uint8Array;
  readonly startKey: Uint8Array;
  readonly startInclusive: boolean;
  readonly stopKey: Uint8Array;
  readonly stopInclusive: boolean;
  readonly hashKeyFilter: Filter;
  readonly sortKeyFilter: Filter;
}

/** The range of one hash key. A prefix filter narrows it, so that the server need not walk over the rest. */
export function hashScanPart(hashKey: Uint8Array, range: SortKeyRange): ScanPart {
  const sortKeyFilter = toFilter(range.filter);
  const stop = bytesOf("stop", range.stop ?? EMPTY);
  let startKey = encodeKey(hashKey, bytesOf("start", range.start ?? EMPTY));
  let startInclusive = range.startInclusive ?? true;
  let stopKey = stop.length === 0 ? nextHashKey(hashKey) : encodeKey(hashKey, stop);
  let stopInclusive = stop.length > 0 && (range.stopInclusive ?? false);
  if (sortKeyFilter.type === "prefix" && sortKeyFilter.pattern.length > 0) {
    const low = encodeKey(hashKey, sortKeyFilter.pattern);
    const high = nextKey(low);
    if (compareBytes(low, startKey) > 0) [startKey, startInclusive] = [low, true];
    if (compareBytes(high, stopKey) <= 0) [stopKey, stopInclusive] = [high, false];
  }
  const hashKeyFilter = toFilter(undefined);
  return {
    hashKey,
    startKey,
    startInclusive,
    stopKey,
    stopInclusive,
    hashKeyFilter,
    sortKeyFilter,
  };
}

/** @throws {StoreError} INVALID_ARGUMENT if a number cannot be what it is for, whatever the table is like */
export function checkFullScan(options: FullScanOptions): void {
  const { parallel = 1, partitions = [], hashKeyFilter, sortKeyFilter } = options;
  toWhole("parallel", parallel, 1);
  for (const index of partitions) toWhole("The index of a partition", index, 0, "partitions");
  toFilter(hashKeyFilter);
  toFilter(sortKeyFilter);
}

/**
 * One part for every partition, or for those asked for.
 *
 * @throws {StoreError} INVALID_ARGUMENT if there is no such partition, or `after` would apply to several
 */
export function fullScanParts(partitionCount: number, options: FullScanOptions): ScanPart[] {
  const indices = options.partitions ??
    Array.from({ length: partitionCount }, (_, index) => index);
  const stranger = indices.find((index) => index >= partitionCount);
  if (stranger !== undefined) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      `There is no partition ${stranger}: the table has partitions 0..${partitionCount - 1}`,
      { argument: "partitions" },
    );
  }
  const hashKeyFilter = toFilter(options.hashKeyFilter);
  const sortKeyFilter = toFilter(options.sortKeyFilter);
  const { after } = options;
  const distinct = [...new Set(indices)];
  if (after !== undefined && distinct.length > 1) {
    throw new StoreError(
      Err.INVALID_ARGUMENT,
      "`after` would skip rows in every partition: page with listAll({ limit, cursor }), " +
        "or name one partition in `partitions`",
      { argument: "after" },
    );
  }
  return distinct.map((index) => ({
    index,
    hashKey: EMPTY,
    startKey: after === undefined ? USER_KEYS_START : encodeKey(after.hashKey, after.sortKey),
    startInclusive: after === undefined,
    stopKey: USER_KEYS_END,
    stopInclusive: false,
    hashKeyFilter,
    sortKeyFilter,
  }));
}

/** Whether no key can be in the range. */
export function isEmptyPart(part: ScanPart): boolean {
  const order = compareBytes(part.startKey, part.stopKey);
  return order > 0 || (order === 0 && !(part.startInclusive && part.stopInclusive));
}
