// batchSet: rows of many hash keys, one request at a time to each partition involved. What one request carries is written
// whole or not at all, the rest is not. Invariant: of two rows with one key the later one stays.

import { Err, isRetryable, StoreError } from "../base/errors.ts";
import { encodeKey } from "../schema/key_format.ts";
import { RowBlock } from "../schema/codec/row_block.ts";
import { sizeProblem } from "../schema/messages/write_size.ts";
import { EPOCH_2016_SECONDS, EXPIRE_TS_MAX } from "../schema/value_format.ts";
import { abortable } from "./abort.ts";
import { BATCH_PUT } from "./calls/call_specs.ts";
import { Call, type TableState } from "./calls/call.ts";
import type { Executor } from "./calls/execute.ts";
import type { OperationKind } from "./calls/operation.ts";
import { writeHead } from "./calls/requests.ts";
import { groupByPartition } from "./batch_get.ts";
import { invalidArgument } from "./failures.ts";
import { type NamesOf, needOptions } from "./option_names.ts";
import { bytesOf, type Data, toExpireTs, toHashKey } from "./options.ts";
import type { RouteMap } from "./routes/route_map.ts";

/** A row for `batchSet`, with its expiry: `ttl` as in `set`, or `expiresAt` as reads report it. */
export interface BatchRow {
  readonly hashKey: Data;
  readonly sortKey: Data;
  readonly value: Data;
  /** @default 0: for ever, or as long as the table's `default_ttl` says */
  readonly ttl?: number;
  /** When the row expires, in Unix milliseconds, rounded up to a second. Overrides `ttl`. */
  readonly expiresAt?: number;
  /** The same in seconds since 2016; 0 = never, whatever the table's default TTL is. Overrides `expiresAt`. */
  readonly expireTs?: number;
}

const BATCH_ROW: NamesOf<BatchRow> = {
  hashKey: true,
  sortKey: true,
  value: true,
  ttl: true,
  expiresAt: true,
  expireTs: true,
};

/** Bytes and rows of one request, unless a single row is larger: larger ones hold up the writes of others. */
export const REQUEST_BYTES: number = 128 * 1024;
export const REQUEST_ROWS = 2000;

/** A row as it travels. */
interface RawRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly expireTs: number;
  /** What `expireTs` was computed from. */
  readonly ttl?: number | undefined;
}

/** What to write, and how. */
export interface BatchSetRequest {
  readonly rows: readonly RawRow[];
  readonly timeoutMs: number;
  readonly traceparent: string | undefined;
  readonly signal: AbortSignal | undefined;
  readonly kind: OperationKind;
}

/** A row as it travels. @throws {StoreError} If it can be none */
export function toRawRow(row: BatchRow, wallMs: number, bytesMax?: number): RawRow {
  needOptions("A row of batchSet", row, BATCH_ROW);
  const key = encodeKey(toHashKey(row.hashKey), bytesOf("sortKey", row.sortKey));
  const value = bytesOf("value", row.value);
  const problem = sizeProblem(key.length + value.length, bytesMax);
  if (problem !== undefined) throw new StoreError(Err.INVALID_DATA, problem, { argument: "value" });
  const { expiresAt } = row;
  const expireTs = row.expireTs ?? (expiresAt === undefined ? undefined : fromUnixMs(expiresAt));
  const { ttl } = row;
  if (expireTs === undefined) return { key, value, expireTs: toExpireTs(ttl, wallMs), ttl };
  if (!Number.isInteger(expireTs) || expireTs < 0 || expireTs > EXPIRE_TS_MAX) {
    const expected = `whole seconds since 2016 in 0..${EXPIRE_TS_MAX}`;
    throw invalidArgument("expireTs", `is ${expireTs}, expected ${expected}`);
  }
  // The last moment there is stands for never; 0 would leave it to the table.
  return { key, value, expireTs: expireTs === 0 ? EXPIRE_TS_MAX : expireTs };
}

/** @throws {StoreError} INVALID_ARGUMENT before 2016, because that is most likely a time in seconds */
function fromUnixMs(expiresAt: number): number {
  const seconds = Math.ceil(expiresAt / 1000) - EPOCH_2016_SECONDS;
  if (typeof expiresAt === "number" && seconds > 0) return Math.min(seconds, EXPIRE_TS_MAX);
  throw invalidArgument("expiresAt", `is ${expiresAt}, expected Unix time in milliseconds`);
}

/** Writes all rows. @throws {StoreError} Some of them may be written then */
export async function batchSet(
  executor: Executor,
  state: TableState,
  request: BatchSetRequest,
): Promise<void> {
  const progress = { mayHaveWritten: false };
  try {
    await writeAll(executor, state, request, progress);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    const isPartlyDone = progress.mayHaveWritten;
    const isAborted = request.signal?.aborted === true;
    const isCancelled = error.code === Err.CANCELLED;
    const code = isPartlyDone && isCancelled ? Err.OUTCOME_UNKNOWN : error.code;
    // Writing the same rows again is harmless.
    const retryable = !isAborted && (isCancelled || isRetryable(code, true));
    const cause = isAborted ? { cause: request.signal.reason } : {};
    throw new StoreError(code, error.detail, { isPartlyDone, retryable, ...cause });
  }
}

/** Shared by the requests of one batch: the error of one of them says nothing about the others. */
interface Progress {
  mayHaveWritten: boolean;
}

async function writeAll(
  executor: Executor,
  state: TableState,
  request: BatchSetRequest,
  progress: Progress,
): Promise<void> {
  const deadline = executor.now() + request.timeoutMs;
  let { rows } = request;
  for (let knowsTime = state.resolver.knowsTime();; knowsTime = true) {
    const map = await abortable(request.signal, () => state.resolver.load(deadline));
    if (!knowsTime) {
      // The cluster time has come with the routes.
      const { wall } = state.resolver.now();
      rows = rows.map((row) => row.ttl ? { ...row, expireTs: toExpireTs(row.ttl, wall) } : row);
    }
    const groups = groupByPartition(rows, ({ key }) => key, map);
    const ends = await Promise.allSettled(
      [...groups].map(([index, group]) =>
        writePartition(executor, state, map, { ...request, index, group, deadline }, progress)
      ),
    );
    const failures = ends.filter((end) => end.status === "rejected").map(({ reason }) => reason);
    if (failures.length === 0) return;
    const isOver = executor.now() >= deadline;
    const isSplit = wasSplit(map, state.resolver.map);
    const final = failures.find((error) => isOver || !isShape(error, isSplit));
    if (final !== undefined) throw final;
    // The table changed its shape between grouping and sending: group again, by the new one.
  }
}

/**
 * Whether a part failed only because the table has other partitions now. What may have been written before a split is
 * written again: the rows are the same.
 */
function isShape(error: unknown, isSplit: boolean): boolean {
  if (!(error instanceof StoreError)) return false;
  return error.code === Err.PARENT_PARTITION_MISUSED ||
    (isSplit && error.code === Err.OUTCOME_UNKNOWN);
}

function wasSplit(before: RouteMap, now: RouteMap | undefined): boolean {
  return now !== undefined && now.moves === before.moves && now.tableId === before.tableId &&
    now.partitionCount !== before.partitionCount;
}

async function writePartition(
  executor: Executor,
  state: TableState,
  { moves, tableId, partitionCount }: RouteMap,
  { index, group, deadline, kind, traceparent, signal }: BatchSetRequest & {
    readonly index: number;
    readonly group: readonly RawRow[];
    readonly deadline: number;
  },
  progress: Progress,
): Promise<void> {
  for (let at = 0; at < group.length;) {
    const first = group[at]!;
    const rows = new RowBlock();
    do {
      const { key, value, expireTs } = group[at++]!;
      rows.add(key, value, expireTs);
    } while (at < group.length && fits(rows, group[at]!));
    // Its first key gives it a place among the client's other writes.
    const pin = { moves, tableId, partitionCount, index };
    const target = { hashKey: first.key, sortKey: first.key, pin };
    const startedAt = executor.now();
    const timeoutMs = Math.max(1, deadline - startedAt);
    const timing = { kind, startedAt, timeoutMs, traceparent, signal };
    const call = new Call(state, BATCH_PUT, { ...writeHead(), rows }, target, timing);
    try {
      await executor.run(call);
    } finally {
      if (call.error === Err.OK || call.maybeDone) progress.mayHaveWritten = true;
    }
  }
}

function fits(rows: RowBlock, { key, value }: RawRow): boolean {
  return rows.count < REQUEST_ROWS && rows.dataBytes + key.length + value.length <= REQUEST_BYTES;
}
