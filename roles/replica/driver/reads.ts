// The reads a replica answers, as functions over its engine. The driver has checked lease and role before. Point
// reads are synchronous, between two bytes of the socket; ranges and long lists of keys wait. Invariant: no answer exceeds the
// limits, whatever was asked for, and rows of the replica itself are never shown. docs/reference/data-operations.md, "Reads".

import {
  compareBytes,
  EMPTY,
  equalBytes,
  startsWithBytes,
  successor,
} from "../../../src/base/bytes.ts";
import { slab } from "../../../src/base/byte_slab.ts";
import { Err, type ErrorCode } from "../../../src/base/errors.ts";
import type {
  BatchGet,
  Get,
  GetRequest,
  MultiGet,
  MultiGetRequest,
  SortKeyCount,
  Ttl,
} from "../../../src/schema/messages/client_rpc.ts";
import {
  encodeKey,
  HASH_KEY_BYTES_MAX,
  isUserKey,
  nextHashKey,
  nextKey,
} from "../../../src/schema/key_format.ts";
import { RowBlock } from "../../../src/schema/codec/row_block.ts";
import type { RequestOf, ResponseOf } from "../../../src/schema/messages/rpc.ts";
import type { Filter } from "../../../src/schema/types.ts";
import {
  expireTsOf,
  hasPassed,
  isExpired,
  VALUE_HEADER_BYTES,
} from "../../../src/schema/value_format.ts";
import type { LiveRead } from "../../../src/space/empty_spans.ts";
import {
  isShort,
  type RangeBudget,
  type RangeOptions,
  type ReplicaEngine,
} from "../../../storage/engine/engine.ts";
import { containsBytes, endsWithBytes } from "../../../storage/rows/match.ts";
import {
  checkMiss,
  formOf,
  isInternalRow,
  type RangeForm,
  RangeValues,
  wholeValue,
} from "../../../storage/rows/redis/native_reads.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { type Caller, hasLeft, nextSlice } from "./long_work.ts";
import { readPoints } from "./point_reads.ts";
import { RangeReader } from "./range_reader.ts";
import type { Scheduler } from "../../../src/runtime/scheduler.ts";

/** Bounds of reads; a client's own limits can only be smaller. */
export interface ReadLimits {
  /** Rows of one multi_get answer. */
  readonly multiGetRowsMax: number;
  /** Rows a multi_get range looks at, expired and filtered ones included. */
  readonly multiGetExaminedMax: number;
  /** Bytes of keys and values in one multi_get or batch_get answer; the last row may exceed it. */
  readonly answerBytesMax: number;
  /** Rows a scan batch returns, and looks at. */
  readonly scanRowsMax: number;
  readonly scanExaminedMax: number;
  /** Bytes of keys and values in one scan batch; the last row may exceed it. */
  readonly scanBytesMax: number;
  /** Time one multi_get, sortkey_count or scan batch may take. */
  readonly rangeTimeMsMax: number;
  /** Scans a replica keeps open, and how long it keeps an idle one. */
  readonly scanContextsMax: number;
  readonly scanIdleMsMax: number;
}

/**
 * Defaults of {@link ReadLimits}: the original's, but for the bytes of an answer (there 30 MiB). An answer must
 * fit into a frame of 16 MiB together with its last row, and 8 MiB already hold the event loop for milliseconds.
 */
export const READ_DEFAULTS: ReadLimits = {
  multiGetRowsMax: 3000,
  multiGetExaminedMax: 3000,
  answerBytesMax: 8 * 1024 * 1024,
  scanRowsMax: 1000,
  scanExaminedMax: 1000,
  scanBytesMax: 1024 * 1024,
  rangeTimeMsMax: 30_000,
  scanContextsMax: 256,
  scanIdleMsMax: 300_000,
};

/** What reads share: the rows, the bounds and the moment. */
export interface ReadScope extends LiveRead {
  readonly engine: ReplicaEngine;
  readonly limits: ReadLimits;
  /** Seconds since 2016 (src/schema/value_format.ts); rows that expire now or earlier are gone. */
  readonly nowSeconds: number;
  /** Monotonic milliseconds, for time limits. */
  readonly now: () => number;
  /** Set for a Redis table. */
  readonly redis?: RedisLayout | undefined;
  /** Which rows ranges show. @default all */
  readonly shows?: ((key: Uint8Array) => boolean) | undefined;
  /** Runs work at the end of the turn of the event loop. @default long reads do not wait for it */
  readonly endOfTurn?: ((work: () => void) => void) | undefined;
  /** @default that of the thread */
  readonly scheduler?: Scheduler | undefined;
  /** Whether short requests of others come lately. @default none do */
  readonly isShared?: (() => boolean) | undefined;
  /** The caller that it is read for. @default one without a name, which waits for ever */
  readonly caller?: Caller | undefined;
  /** @default ranges count as long */
  readonly budget?: RangeBudget | undefined;
}

/** A response, or why there is none. */
export type Answer<R> = ResponseOf<R> | ErrorCode;

/** get: the value, or none if the row is missing or expired. */
export function readGet(scope: ReadScope, request: GetRequest): Answer<typeof Get> {
  if (!isUserKey(request.key)) return Err.INVALID_ARGUMENT;
  const stored = scope.engine.get(request.key);
  const lives = stored !== undefined && !isExpired(stored, scope.nowSeconds);
  if (!lives) checkMiss(scope.redis, request.key);
  return { value: lives ? wholeValue(scope.redis, scope.engine, request.key, stored) : undefined };
}

/** ttl: whether the row exists, and its remaining seconds; -1 without TTL. */
export function readTtl(scope: ReadScope, request: RequestOf<typeof Ttl>): Answer<typeof Ttl> {
  if (!isUserKey(request.key)) return Err.INVALID_ARGUMENT;
  const stored = scope.engine.get(request.key);
  if (stored === undefined || isExpired(stored, scope.nowSeconds)) {
    checkMiss(scope.redis, request.key);
    return { exists: false, seconds: 0 };
  }
  const expireTs = expireTsOf(stored);
  return { exists: true, seconds: expireTs === 0 ? -1 : expireTs - scope.nowSeconds };
}

/** batch_get: the living rows among the keys, in their order, up to the bytes of an answer. */
export function readBatchGet(
  scope: ReadScope,
  request: RequestOf<typeof BatchGet>,
): Answer<typeof BatchGet> | Promise<Answer<typeof BatchGet>> {
  const { keys } = request;
  if (keys.length === 0 || !keys.every(isUserKey)) return Err.INVALID_ARGUMENT;
  const rows = new RowBlock();
  return withRows(
    rows,
    readPoints(scope, {
      count: keys.length,
      keyAt: (i) => keys[i]!,
      rowsMax: Infinity,
      bytesMax: scope.limits.answerBytesMax,
      add: (i, value, expireTs) => {
        const key = keys[i]!;
        rows.add(key, value, expireTs || undefined);
        return key.length + value.length;
      },
    }),
  );
}

/** multi_get with sort keys. The range fields of the request are ignored. */
export function readMultiGetKeys(
  scope: ReadScope,
  request: MultiGetRequest,
): Answer<typeof MultiGet> | Promise<Answer<typeof MultiGet>> {
  const { hashKey, sortKeys, noValue } = request;
  if (hashKey.length > HASH_KEY_BYTES_MAX) return Err.INVALID_ARGUMENT;
  const { rowsMax, bytesMax } = multiGetBounds(scope.limits, request);
  const rows = new RowBlock();
  return withRows(
    rows,
    readPoints(scope, {
      rowsMax,
      bytesMax,
      count: sortKeys.length,
      keyAt: (i) => encodeKey(hashKey, sortKeys[i]!, slab),
      add: (i, value, expireTs) => {
        const key = sortKeys[i]!;
        rows.add(key, noValue ? undefined : value, expireTs || undefined);
        return key.length + (noValue ? 0 : value.length);
      },
    }),
  );
}

type Rows = ResponseOf<typeof MultiGet>;

/** The answer to a list of keys, of which at least one living row is returned. */
function withRows(rows: RowBlock, complete: boolean | Promise<boolean>): Rows | Promise<Rows> {
  if (typeof complete === "boolean") return { rows, complete, stoppedAt: undefined };
  return complete.then((complete) => ({ rows, complete, stoppedAt: undefined }));
}

/** multi_get of a range. Call {@link readMultiGetKeys} instead if the request names sort keys. */
export async function readMultiGetRange(
  scope: ReadScope,
  request: MultiGetRequest,
): Promise<Answer<typeof MultiGet>> {
  const { hashKey, noValue, reverse, sortKeyFilter } = request;
  if (hashKey.length > HASH_KEY_BYTES_MAX) return Err.INVALID_ARGUMENT;
  const range = multiGetRange(request);
  if (range === undefined) return { rows: new RowBlock(), complete: true, stoppedAt: undefined };
  const { rowsMax, bytesMax } = multiGetBounds(scope.limits, request);
  const deadline = scope.now() + scope.limits.rangeTimeMsMax;
  const rows = new RowBlock();
  let examined = 0;
  let last: Uint8Array | undefined;
  let stopped = false;
  let complete = false;
  const form = formOf(scope.redis, request);
  const shows = shownRows(scope, form);
  const { engine, budget, nowSeconds, endOfTurn } = scope;
  const iterator = engine.range({ gte: range.gte, lt: range.lt, reverse, live: scope, budget });
  const reader = new RangeReader(iterator, { shows, budget, nowSeconds, endOfTurn });
  const hasHead = request.startSortKey.length === 0 && request.startInclusive;
  const values = hasHead && !noValue ? rangeValues(scope, form) : undefined;
  const [keyAt, valueAt] = [2 + hashKey.length, noValue ? undefined : VALUE_HEADER_BYTES];
  try {
    // One row more than wanted: only a row behind the limit makes the answer incomplete. And as many as were looked at so
    // far: 3000 expired rows in front of 10 wanted ones are fetched in 17 blocks instead of 273.
    while (!stopped && await reader.fill(Math.max(rowsMax - rows.count + 1, examined))) {
      const { block } = reader;
      let taken = -1;
      for (let row = reader.take(); row >= 0; row = reader.take()) {
        examined++;
        const expireTs = block.expireTs(taken = row);
        const isWanted = !hasPassed(expireTs, nowSeconds) &&
          (sortKeyFilter.type === "none" || matchesFilter(block.key(row, keyAt), sortKeyFilter));
        const shown = isWanted ? values?.of(block.key(row), block.value(row)) : undefined;
        if (shown !== undefined) {
          const value = shown instanceof Promise ? await shown : shown;
          rows.add(block.key(row, keyAt), value, expireTs || undefined);
        } else if (isWanted) rows.addFrom(block, row, keyAt, valueAt, expireTs || undefined);
        stopped = rows.count >= rowsMax || rows.dataBytes >= bytesMax ||
          examined >= scope.limits.multiGetExaminedMax;
        if (stopped) break;
      }
      if (taken >= 0) last = block.key(taken, keyAt);
      stopped ||= isOver(scope, deadline);
    }
    complete = !(await reader.fill(1));
  } finally {
    await (values ? Promise.all([reader.close(), values.close()]) : reader.close());
  }
  if (reverse) rows.reverse();
  return { rows, complete, stoppedAt: complete || rows.count > 0 ? undefined : last };
}

/** Which rows a range has: those of its scope that belong to its form. */
export function shownRows({ shows }: ReadScope, form: RangeForm): ReadScope["shows"] {
  return form === "stored" ? shows : (key) => !isInternalRow(key, form) && shows?.(key) !== false;
}

/** What converts the values of a range; `undefined` if they are returned as they are stored. */
export function rangeValues(
  { engine, budget }: ReadScope,
  form: RangeForm,
): RangeValues | undefined {
  if (form === "stored") return undefined;
  return new RangeValues({ range: (options) => engine.range({ ...options, budget }) }, form);
}

/** Whether a read has to end where it is: its time is over, or its caller has left. @param deadline Monotonic ms */
export function isOver({ now, caller }: ReadScope, deadline: number): boolean {
  const time = now();
  return time > deadline || (caller !== undefined && hasLeft(caller, time));
}

/** Rows and bytes that counting has in memory: what a piece of work may take. */
const COUNTED_AT_ONCE = { rows: 1000, bytes: 512 * 1024 };
/** So long a request counts for a client that asks for the rest, ms: others have their turn in between. */
const COUNT_MS = 200;

/**
 * sortkey_count: living rows of a hash key. A client that takes parts gets one, and where the next one begins; for others
 * it is all of them, or -1 if counting takes too long.
 */
export async function readSortKeyCount(
  scope: ReadScope,
  { hashKey, from }: RequestOf<typeof SortKeyCount>,
): Promise<Answer<typeof SortKeyCount>> {
  if (hashKey.length > HASH_KEY_BYTES_MAX) return Err.INVALID_ARGUMENT;
  const { engine, limits, nowSeconds, now, budget } = scope;
  const takesParts = from !== undefined;
  const until = now() + Math.min(limits.rangeTimeMsMax, takesParts ? COUNT_MS : Infinity);
  const [gte, lt] = [encodeKey(hashKey, from ?? EMPTY), nextHashKey(hashKey)];
  const reader = new RangeReader(engine.range({ gte, lt, live: scope, budget }), {
    budget,
    shows: shownRows(scope, formOf(scope.redis, { stored: false })),
    readsAhead: true,
    atOnce: () => COUNTED_AT_ONCE,
  });
  let count = 0;
  let last = EMPTY;
  try {
    while (await reader.fill()) {
      if (last !== EMPTY || !isShort(budget)) await nextSlice(scope);
      let taken = -1;
      for (let row = reader.take(); row >= 0; row = reader.take()) {
        if (!hasPassed(reader.block.expireTs(taken = row), nowSeconds)) count++;
      }
      if (taken >= 0) last = reader.block.key(taken);
      if (now() <= until) continue;
      if (!takesParts) return { count: -1, isPart: false, rest: undefined };
      return { count, isPart: true, rest: successor(last.subarray(2 + hashKey.length)) };
    }
  } finally {
    await reader.close();
  }
  return { count, isPart: takesParts, rest: undefined };
}

/** Whether a key passes a filter. The empty pattern is in every key, but only the empty key is exactly that. */
export function matchesFilter(key: Uint8Array, filter: Filter): boolean {
  const { type, pattern } = filter;
  switch (type) {
    case "none":
      return true;
    case "anywhere":
      return containsBytes(key, pattern);
    case "prefix":
      return startsWithBytes(key, pattern);
    case "postfix":
      return endsWithBytes(key, pattern);
    case "exact":
      return equalBytes(key, pattern);
  }
}

/** The later of two lower bounds, the earlier of two upper bounds; `undefined` if nothing lies between. */
export function narrow(low: Bound, high: Bound): KeyBounds | undefined {
  const order = compareBytes(low.key, high.key);
  if (order > 0 || (order === 0 && !(low.inclusive && high.inclusive))) return undefined;
  return {
    gte: low.inclusive ? low.key : successor(low.key),
    lt: high.inclusive ? successor(high.key) : high.key,
  };
}

type KeyBounds = Required<Pick<RangeOptions, "gte" | "lt">>;

/** One end of a range. */
export interface Bound {
  readonly key: Uint8Array;
  readonly inclusive: boolean;
}

/** The tighter of two lower bounds. */
export function laterBound(a: Bound, b: Bound): Bound {
  const order = compareBytes(a.key, b.key);
  return order > 0 || (order === 0 && !a.inclusive) ? a : b;
}

/** The tighter of two upper bounds. */
export function earlierBound(a: Bound, b: Bound): Bound {
  const order = compareBytes(a.key, b.key);
  return order < 0 || (order === 0 && !a.inclusive) ? a : b;
}

function multiGetBounds(limits: ReadLimits, request: MultiGetRequest) {
  const { countMax, bytesMax } = request;
  return {
    rowsMax: Math.min(countMax === 0 ? Infinity : countMax, limits.multiGetRowsMax),
    bytesMax: Math.min(bytesMax === 0 ? Infinity : bytesMax, limits.answerBytesMax),
  };
}

function multiGetRange(request: MultiGetRequest): KeyBounds | undefined {
  const { hashKey, startSortKey, stopSortKey } = request;
  let low: Bound = { key: encodeKey(hashKey, startSortKey), inclusive: request.startInclusive };
  let high: Bound = stopSortKey.length === 0
    ? { key: nextHashKey(hashKey), inclusive: false }
    : { key: encodeKey(hashKey, stopSortKey), inclusive: request.stopInclusive };
  const { type, pattern } = request.sortKeyFilter;
  if (type === "prefix" || type === "exact") {
    const first = encodeKey(hashKey, pattern);
    low = laterBound(low, { key: first, inclusive: true });
    const last = type === "exact"
      ? { key: first, inclusive: true }
      : { key: nextKey(first), inclusive: false };
    high = earlierBound(high, last);
  }
  return narrow(low, high);
}
