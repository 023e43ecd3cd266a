// Reads the rows that a cross-partition command needs, with one request for the keys of each partition.
// docs/internals/transactions.md, "Redis commands".

import { EMPTY } from "../../base/bytes.ts";
import { Err, StoreError } from "../../base/errors.ts";
import { REDIS_LIMIT } from "../../redis/evaluator/values/limits.ts";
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
import { RowPages } from "./row_pages.ts";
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
  result: ({ replies, versions, formerVersions }) => {
    // Byte strings of a reply are views, and the frame will be another's.
    const all = decodeReply(new Uint8Array(replies));
    return { versions, formerVersions, replies: all?.kind === "array" ? all.items : [] };
  },
});

/** The caller of {@link fetchRows}. */
export interface RowReceiver<Q> {
  /** Monotonic ms. It may move while rows arrive. */
  deadline(): number;
  /** Receives each page, with the versions of the head and the `others`. @returns Whether further pages are of use. */
  onPage(query: Q, page: FoundRows, versions: readonly number[], formerVersion?: number): boolean;
  /** Receives all rows of a query after its last page. */
  onRows?(query: Q, rows: RowPages["found"]): void;
}

/**
 * @returns The number of responses. The rows of one response held together.
 * @throws {StoreError | Refusal} Always "not done", because all reads precede the commit
 */
export async function fetchRows<Q extends RowQuery>(
  transactor: Transactor,
  queries: readonly Q[],
  receiver: RowReceiver<Q>,
): Promise<number> {
  const progress = new Map(queries.map((query) => [query, new RowPages(query.wanted)]));
  const send = async (partition: Partition, batch: readonly Q[]): Promise<number> => {
    const first = batch[0]!;
    const request = requestFor(batch, progress);
    const deadline = receiver.deadline();
    let response;
    try {
      response = batch.length === 1
        ? await transactor.ask(first.table, READ, request, first.hashKey, deadline)
        : (await transactor.askPartition(partition, READ, request, deadline)).result;
    } catch (error) {
      const code = error instanceof StoreError ? error.code : Err.OK;
      if (code === Err.PARENT_PARTITION_MISUSED && batch.length > 1) return await sendAll(batch);
      if (code !== Err.INVALID_DATA && code !== Err.FRAME_TOO_LARGE) throw notCommitted(error);
      if (batch.length === 1 && progress.get(first)!.shrink()) return await send(partition, batch);
      if (batch.length === 1) throw notCommitted(error);
      // The rows are too much for one response. One half after the other, so that the receiver can end a read that is too large.
      const half = batch.length >> 1;
      return await send(partition, batch.slice(0, half)) + await send(partition, batch.slice(half));
    }
    let at = 0;
    const unfinished: Q[] = [];
    for (const [i, query] of batch.entries()) {
      const [reply, pages] = [response.replies[i], progress.get(query)!];
      const formerVersion = response.formerVersions?.[at] || undefined;
      const versions = response.versions.slice(at, at += 1 + query.others.length);
      if (reply?.kind === "error") {
        if (REDIS_LIMIT.test(reply.text) && pages.shrink()) {
          unfinished.push(query);
          continue;
        }
        throw new Refusal(reply.text);
      }
      if (reply?.kind !== "bytes") throw new Refusal("ERR a server's response is invalid");
      const decode = (): void => {
        const page = foundRowsIn(reply.value);
        if (!receiver.onPage(query, page, versions, formerVersion)) return;
        if (pages.add(page, reply.value.length)) receiver.onRows?.(query, pages.found);
        else unfinished.push(query);
      };
      if (query.wanted.ranges.length === 0 || reply.value.length < LONG_DECODING_BYTES) decode();
      else await threadEvaluations.run(decode);
    }
    let responses = 1;
    for (const query of unfinished) responses += await send(partition, [query]);
    return responses;
  };
  const sendAll = async (all: readonly Q[]): Promise<number> => {
    const counts = await Promise.all(
      (await partitionsOf(all, receiver.deadline())).map(async (one) => {
        let count = 0;
        const hasRanges = one.queries.some(({ wanted }) => wanted.ranges.length > 0);
        const size = hasRanges ? RANGE_MISSES_MAX : BATCH_KEYS_MAX;
        for (let at = 0; at < one.queries.length; at += size) {
          count += await send(one, one.queries.slice(at, at + size));
        }
        return count;
      }),
    );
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

function requestFor(batch: readonly RowQuery[], progress: ReadonlyMap<RowQuery, RowPages>) {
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
    commands: batch.map((query) => {
      const { name, args } = storedRowsCall(query.hashKey, progress.get(query)!.page);
      return { name, args: [...args] };
    }),
  };
}
