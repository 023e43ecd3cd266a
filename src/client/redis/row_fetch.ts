// Reads the rows that a cross-partition command needs, with one request for the keys of each partition.
// docs/internals/transactions.md, "Redis commands".

import { EMPTY } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { threadEvaluations } from "../../runtime/long_evaluations.ts";
import { decodeReply, Refusal } from "../../redis/evaluator/values/reply.ts";
import { RANGE_MISSES_MAX } from "../../redis/evaluator/evaluation/evaluation_context.ts";
import {
  type FoundRows,
  foundRowsIn,
  storedRowsCall,
  type WantedRows,
} from "../../redis/evaluator/commands/stored_rows.ts";
import { encodeKey, partitionIndexOf } from "../../schema/key_format.ts";
import type { RequestOf } from "../../schema/messages/rpc.ts";
import { PLAIN_READ, StructureRead } from "../../schema/messages/structure_rpc.ts";
import { spec } from "../calls/call_specs.ts";
import { BATCH_KEYS_MAX } from "../transactions/row_batches.ts";
import { notCommitted } from "../transactions/scope.ts";
import type { TableKey } from "../transactions/steps.ts";
import { loadRoutes, type Partition, type Transactor } from "../transactions/transactor.ts";
import { headKey } from "./structures.ts";

/** What to read of one key. */
export interface RowQuery extends TableKey {
  readonly wanted: WantedRows;
  /** Rows whose versions are reported after that of the head. */
  readonly others: readonly Uint8Array[];
  readonly tracksAbsence: boolean;
  /** The same for all queries of a table. */
  readonly mode: Pick<RequestOf<typeof StructureRead>, "stale" | "existenceOnly" | "holdMs">;
}

/** Decoding the rows of a key waits for a turn from this size on. */
const LONG_DECODING_BYTES = 256 * 1024;

const HOLD_MS_MIN = 10;
const HOLD_MS_MAX = 250;

/** The read hold after a conflict, which doubles with each one. */
export function nextHoldMs(holdMs: number | undefined): number {
  return Math.min(HOLD_MS_MAX, holdMs === undefined ? HOLD_MS_MIN : 2 * holdMs);
}

const READ = spec({
  rpc: StructureRead,
  result: ({ replies, versions }) => {
    // Byte strings of a reply are views, and the frame will be another's.
    const all = decodeReply(new Uint8Array(replies));
    return { versions, replies: all?.kind === "array" ? all.items : [] };
  },
});

/**
 * @param deadline Monotonic ms.
 * @param take Receives the rows of each query, and the versions of its head and its `others`.
 * @returns The number of responses. The rows of one response held together.
 * @throws {StoreError | Refusal} Always "not done", because all reads precede the commit
 */
export async function fetchRows<Q extends RowQuery>(
  transactor: Transactor,
  queries: readonly Q[],
  deadline: number,
  take: (query: Q, found: FoundRows, versions: readonly number[]) => void,
): Promise<number> {
  const send = async (partition: Partition, batch: readonly Q[]): Promise<number> => {
    const first = batch[0]!;
    const request = requestFor(batch);
    let response;
    try {
      response = batch.length === 1
        ? await transactor.ask(first.table, READ, request, first.hashKey, deadline)
        : (await transactor.askPartition(partition, READ, request, deadline)).result;
    } catch (error) {
      const code = batch.length > 1 && error instanceof StoreError ? error.code : Err.OK;
      if (code === Err.PARENT_PARTITION_MISUSED) return await sendAll(batch);
      if (code !== Err.INVALID_DATA && code !== Err.FRAME_TOO_LARGE) throw notCommitted(error);
      // The rows are too much for one response. One half after the other, so that `take` can end a read that is too large.
      const half = batch.length >> 1;
      return await send(partition, batch.slice(0, half)) + await send(partition, batch.slice(half));
    }
    let at = 0;
    for (const [i, query] of batch.entries()) {
      const reply = response.replies[i];
      if (reply?.kind === "error") {
        // A server without transactions does not know the command that reads the rows.
        await transactor.requireSupport(query, deadline);
        throw new Refusal(reply.text);
      }
      if (reply?.kind !== "bytes") throw new Refusal("ERR a server's response is invalid");
      const versions = response.versions.slice(at, at += 1 + query.others.length);
      const decode = (): void => take(query, foundRowsIn(reply.value), versions);
      if (query.wanted.ranges.length === 0 || reply.value.length < LONG_DECODING_BYTES) decode();
      else await threadEvaluations.run(decode);
    }
    return 1;
  };
  const sendAll = async (all: readonly Q[]): Promise<number> => {
    const counts = await Promise.all((await partitionsOf(all, deadline)).map(async (one) => {
      let count = 0;
      const hasRanges = one.queries.some(({ wanted }) => wanted.ranges.length > 0);
      const size = hasRanges ? RANGE_MISSES_MAX : BATCH_KEYS_MAX;
      for (let at = 0; at < one.queries.length; at += size) {
        count += await send(one, one.queries.slice(at, at + size));
      }
      return count;
    }));
    return counts.reduce((sum, count) => sum + count, 0);
  };
  return await sendAll(queries);
}

/** The queries that can share a request. */
async function partitionsOf<Q extends RowQuery>(
  queries: readonly Q[],
  deadline: number,
): Promise<(Partition & { readonly queries: Q[] })[]> {
  const partitions = new Map<string, Partition & { readonly queries: Q[] }>();
  for (const table of new Set(queries.map(({ table }) => table))) {
    const map = await loadRoutes(table, deadline);
    for (const query of queries) {
      if (query.table !== table) continue;
      const index = partitionIndexOf(query.hashKey, EMPTY, map.partitionCount);
      const id = `${query.tracksAbsence} ${index} ${table.name}`;
      if (!partitions.has(id)) partitions.set(id, { table, map, index, queries: [] });
      partitions.get(id)!.queries.push(query);
    }
  }
  return [...partitions.values()];
}

function requestFor(batch: readonly RowQuery[]) {
  return {
    ...PLAIN_READ,
    waitsForIndex: true,
    partition: 0,
    ...batch[0]!.mode,
    stalenessMaxMs: 0,
    tracksAbsence: batch[0]!.tracksAbsence,
    keys: batch.flatMap(({ hashKey, others }) => [
      headKey(hashKey),
      ...others.map((sortKey) => encodeKey(hashKey, sortKey)),
    ]),
    commands: batch.map(({ hashKey, wanted }) => {
      const { name, args } = storedRowsCall(hashKey, wanted);
      return { name, args: [...args] };
    }),
  };
}
