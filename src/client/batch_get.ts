// batchGet: rows of many hash keys, one request per partition involved, all at once. Not a view of one moment.

import { Err, StoreError } from "../base/errors.ts";
import { EMPTY, equalBytes } from "../base/bytes.ts";
import { decodeKey, partitionIndexOfKey } from "../schema/key_format.ts";
import type { Row } from "../schema/codec/row_block.ts";
import { abortable } from "./abort.ts";
import { BATCH_GET } from "./calls/call_specs.ts";
import { Call, type TableState } from "./calls/call.ts";
import type { Executor } from "./calls/execute.ts";
import { type StaleHead, type TableRow, toUnixMs } from "./options.ts";
import { takeChunk } from "./calls/requests.ts";
import type { RouteMap } from "./routes/route_map.ts";

/** Keys of one request. */
const KEYS_MAX = 5000;

/** What to read. `keys` are raw keys. */
export interface BatchGetRequest {
  readonly keys: readonly Uint8Array[];
  readonly timeoutMs: number;
  readonly traceparent: string | undefined;
  readonly signal: AbortSignal | undefined;
  readonly head: StaleHead;
  readonly returnExpireTs: boolean;
}

/** The rows that exist, in no particular order; a key given twice has its row twice. @throws {StoreError} */
export async function batchGet(
  executor: Executor,
  state: TableState,
  request: BatchGetRequest,
): Promise<TableRow[]> {
  const deadline = executor.now() + request.timeoutMs;
  for (;;) {
    const map = await abortable(request.signal, () => state.resolver.load(deadline));
    const groups = groupByPartition(request.keys, (key) => key, map);
    try {
      const parts = await Promise.all(
        [...groups].map(([index, keys]) =>
          readPartition(executor, state, map, { ...request, index, keys, deadline })
        ),
      );
      return parts.flat();
    } catch (error) {
      // The table changed its shape between grouping and sending: group again, by the new one.
      const isShape = error instanceof StoreError && error.code === Err.PARENT_PARTITION_MISUSED;
      if (!isShape || executor.now() >= deadline) throw error;
    }
  }
}

/** Items by the index of the partition that has their raw key. */
export function groupByPartition<T>(
  items: readonly T[],
  keyOf: (item: T) => Uint8Array,
  { partitionCount }: RouteMap,
): Map<number, T[]> {
  const groups = new Map<number, T[]>();
  for (const item of items) {
    const index = partitionIndexOfKey(keyOf(item), partitionCount)!;
    const group = groups.get(index);
    if (group === undefined) groups.set(index, [item]);
    else group.push(item);
  }
  return groups;
}

async function readPartition(
  executor: Executor,
  state: TableState,
  map: RouteMap,
  part: Omit<BatchGetRequest, "keys"> & { index: number; keys: Uint8Array[]; deadline: number },
): Promise<TableRow[]> {
  const { moves, tableId, partitionCount } = map;
  const { index, head, traceparent, signal } = part;
  const target = {
    hashKey: EMPTY,
    sortKey: EMPTY,
    pin: { moves, tableId, partitionCount, index },
    head,
  };
  const rows: TableRow[] = [];
  const rest = part.keys;
  while (rest.length > 0) {
    const keys = takeChunk(rest, KEYS_MAX, 0);
    const startedAt = executor.now();
    const timeoutMs = part.deadline - startedAt;
    const timing = { kind: "read" as const, startedAt, timeoutMs, traceparent, signal };
    const request = { partition: 0, ...head, keys };
    const answer = await executor.run(new Call(state, BATCH_GET, request, target, timing));
    for (const row of answer.rows) {
      const key = decodeKey(row.key);
      if (key === undefined) continue;
      const { value = EMPTY, expireTs = 0 } = row;
      const hasExpiry = part.returnExpireTs && expireTs !== 0;
      rows.push(hasExpiry ? { ...key, value, expiresAt: toUnixMs(expireTs) } : { ...key, value });
    }
    if (answer.complete) continue;
    rest.unshift(...afterLast(keys, answer.rows));
  }
  return rows;
}

/**
 * What is left after an answer that a limit cut short: servers look keys up in the order given, so the rows belong to
 * some of the keys, in that order. A key given twice has its row twice.
 */
function afterLast(keys: Uint8Array[], rows: readonly Row[]): Uint8Array[] {
  if (rows.length === 0) {
    throw new StoreError(Err.CAPACITY_EXCEEDED, "The server's limits do not allow even one row");
  }
  let at = 0;
  for (const row of rows) {
    while (at < keys.length && !equalBytes(keys[at]!, row.key)) at++;
    if (at === keys.length) {
      throw new StoreError(Err.PROTOCOL_ERROR, "A server returned a row that was not requested");
    }
    at++;
  }
  return keys.slice(at);
}
