// The slow requests of a whole cluster, from what its shards have kept: together, newest first, and what most of them
// waited for. Used by the shell and by the meta leader's pages. docs/operate/tracing.md.

import { errorName } from "../../src/base/errors.ts";
import { formatPartition, tableOf } from "../../src/base/ids.ts";
import { culpritOf, reasonOf } from "../../src/observe/trace/stage.ts";
import { nameOf } from "../../src/redis/evaluator/key_rows/names.ts";
import type { RequestTrace, SlowRequests } from "../../src/schema/messages/load_rpc.ts";
import type { RequestOf, ResponseOf } from "../../src/schema/messages/rpc.ts";
import { type Json, jsonBytes } from "../rows/json_values.ts";

/** What is asked for; absent fields mean "any". */
export type SlowQuery = Partial<RequestOf<typeof SlowRequests>>;

/** What one shard has kept, or why it does not tell. */
export interface ShardTraces {
  readonly node: string;
  readonly answer: ResponseOf<typeof SlowRequests> | string;
}

/** A request with the server that kept it. */
export interface KeptRequest extends RequestTrace {
  readonly node: string;
}

/** How many requests a cause has made slow. */
export interface CauseCount {
  readonly cause: string;
  readonly count: number;
  /** All of them together waited so long for it, ms. */
  readonly ms: number;
}

/** See the file comment. */
export interface ClusterTraces {
  readonly requests: readonly KeptRequest[];
  /** Of these requests, worst first. */
  readonly causes: readonly CauseCount[];
  /** Slow ones that were only counted. */
  readonly missed: number;
  /** Servers that did not tell, with the reason. */
  readonly silent: ReadonlyMap<string, string>;
}

/** The usual number of requests that are shown. */
export const SHOWN = 20;
/** The most that a shard tells. */
export const SHOWN_MAX = 1000;

/** A question with its defaults. */
export function slowQuery(query: SlowQuery): RequestOf<typeof SlowRequests> {
  return { countMax: SHOWN, tableId: 0, msMin: 0, all: false, trace: "", ...query };
}

/** Puts the answers of all shards together. */
export function mergeTraces(answers: readonly ShardTraces[], countMax: number): ClusterTraces {
  const requests: KeptRequest[] = [];
  const silent = new Map<string, string>();
  let missed = 0;
  for (const { node, answer } of answers) {
    if (typeof answer === "string") {
      silent.set(node, answer);
      continue;
    }
    missed += answer.missed;
    for (const request of answer.requests) requests.push({ ...request, node });
  }
  const newest = requests.toSorted((a, b) => b.at - a.at).slice(0, countMax);
  return { requests: newest, causes: causesOf(newest), missed, silent };
}

function causesOf(requests: readonly KeptRequest[]): CauseCount[] {
  const causes = new Map<string, { count: number; ms: number }>();
  for (const { stages } of requests) {
    const culprit = culpritOf(stages);
    if (culprit === undefined) continue;
    const sum = causes.get(culprit.cause) ?? { count: 0, ms: 0 };
    sum.count++;
    sum.ms += culprit.ms;
    causes.set(culprit.cause, sum);
  }
  return [...causes].map(([cause, sum]) => ({ cause, ...sum })).sort((a, b) => b.ms - a.ms);
}

/** What a user is told of a request to a table that they may not read. */
export function withoutContents<R extends RequestTrace>(request: R): R {
  return { ...request, hashKey: undefined, sortKey: undefined, client: "", user: "" };
}

/**
 * Requests for programs.
 *
 * @param names Of tables, by their ids.
 * @param redisTables Requests to these tables also get `redis_key`, the name that applications use.
 */
export function tracesValue(
  requests: readonly KeptRequest[],
  names: ReadonlyMap<number, string>,
  redisTables: ReadonlySet<number> = new Set(),
): Json[] {
  return requests.map(({ hashKey, sortKey, partition, error, stages, isSlow, ...rest }) => ({
    ...rest,
    table: names.get(tableOf(partition)) ?? null,
    gpid: partition === 0 ? null : formatPartition(partition),
    error: error === 0 ? null : errorName(error),
    hash_key: hashKey === undefined ? null : jsonBytes(hashKey),
    sort_key: sortKey === undefined ? null : jsonBytes(sortKey),
    ...hashKey && redisTables.has(tableOf(partition)) && redisKeyOf(hashKey),
    is_slow: isSlow,
    reason: reasonOf(stages),
    stages: stages.map((stage) => ({ ...stage })),
  }));
}

function redisKeyOf(hashKey: Uint8Array): { readonly redis_key: Json } | undefined {
  const name = nameOf(hashKey);
  return name && { redis_key: { database: name.database, name: jsonBytes(name.key) } };
}
