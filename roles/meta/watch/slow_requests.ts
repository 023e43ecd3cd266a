// Slow requests of the whole cluster for callers over HTTP. The leader is told everything by the servers; what it
// tells follows from the rights of the caller. Invariant: keys and clients are shown to users who may read the table.
// docs/operate/tracing.md.

import { tableOf } from "../../../src/base/ids.ts";
import type { RpcClient } from "../../../src/rpc/contract.ts";
import {
  mayUse,
  NO_RIGHTS,
  type Principal,
  Right,
  tableRights,
} from "../../../src/schema/access.ts";
import { SlowRequests } from "../../../src/schema/messages/load_rpc.ts";
import { redisLayoutOf } from "../../../src/schema/redis_layout.ts";
import { shardAddresses } from "../../../src/schema/shard_address.ts";
import {
  mergeTraces,
  type ShardTraces,
  SHOWN_MAX,
  slowQuery,
  tracesValue,
  withoutContents,
} from "../../cluster/slow_requests.ts";
import type { Json } from "../../rows/json_values.ts";
import type { MetaAsk } from "./meta_ask.ts";

const ANSWER_MS_MAX = 2000;
const USUAL = 100;

/** What is asked for. */
export interface SlowQuery {
  /** "" = of all tables. */
  readonly table: string;
  readonly count: number;
  readonly minMs: number;
  readonly all: boolean;
}

/** Newest first, with what most of them waited for. */
export type SlowAnswer = { readonly [name: string]: Json };

/** Reads the arguments of the path. @returns What is wrong with them, if anything is */
export function slowArguments(args: ReadonlyMap<string, string>): SlowQuery | string {
  const [count = `${USUAL}`, minMs = "0"] = [args.get("count"), args.get("min_ms")];
  if (!/^\d{1,4}$/.test(count) || Number(count) < 1 || Number(count) > SHOWN_MAX) {
    return `Argument "count" is "${count}": expected 1 to ${SHOWN_MAX}`;
  }
  if (!/^\d{1,9}$/.test(minMs)) return `Argument "min_ms" is "${minMs}": expected milliseconds`;
  const table = args.get("table") ?? "";
  return { table, count: Number(count), minMs: Number(minMs), all: args.has("all") };
}

/** Asks every shard of every living server. */
export async function askSlow(
  { ask, client }: { readonly ask: MetaAsk; readonly client: RpcClient },
  { table, count, minMs, all }: SlowQuery,
  who: Principal,
): Promise<SlowAnswer> {
  const { answer: known } = await ask("listTables", { status: "available" }, who);
  const { answer: listed } = await ask("listNodes", {});
  const tables = new Map(known?.tables.map((info) => [info.tableId, info]));
  const names = new Map([...tables].map(([tableId, { name }]) => [tableId, name]));
  const [tableId] = [...names].find(([, name]) => name === table) ?? [0];
  const isKnown = table === "" || tableId !== 0;
  const query = slowQuery({ countMax: count, tableId, msMin: minMs, all });
  const shards = (isKnown ? listed?.nodes ?? [] : []).filter(({ alive }) => alive)
    .flatMap((node) => shardAddresses(node).map((address) => ({ node: node.node, address })));
  const answers = await Promise.all(shards.map(async ({ node, address }): Promise<ShardTraces> => {
    const answer = await client.call(address, SlowRequests, query, ANSWER_MS_MAX)
      .catch(({ message }: Error) => message);
    return { node, answer };
  }));
  const { requests, causes, missed, silent } = mergeTraces(answers, count);
  const shown = requests.map((request) => {
    const info = tables.get(tableOf(request.partition));
    const rights = info === undefined ? NO_RIGHTS : tableRights(info.envs);
    return mayUse(rights, who, Right.READ) ? request : withoutContents(request);
  });
  const redis = [...tables].filter(([, { envs }]) => redisLayoutOf(envs) !== undefined);
  return {
    requests: tracesValue(shown, names, new Set(redis.map(([tableId]) => tableId))),
    causes: causes.map((cause) => ({ ...cause })),
    missed,
    silent: Object.fromEntries(silent),
    tables: [...names.values()].sort(),
  };
}
