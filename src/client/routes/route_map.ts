// The client's picture of one table: which address serves which partition. Immutable; `updateRoutes`
// returns the next picture, so that an operation may hold one without seeing it change. Invariant: the
// ballot of a partition never goes back while the cluster, the table and its partition count stay the same, so an
// answer of an old meta leader cannot undo a newer one. See docs/internals/clients.md, "Routes".

import { type Ballot, indexOf, NO_NODE, type PartitionId } from "../../base/ids.ts";
import { partitionId, type TableId, tableOf } from "../../base/ids.ts";
import type { QueryConfig } from "../../schema/messages/meta_rpc.ts";
import type { ResponseOf } from "../../schema/messages/rpc.ts";
import type { RedisPolicy } from "../../schema/redis_policy.ts";
import { shardAddress } from "../../schema/shard_address.ts";

/** Where one partition is served. Addresses are "host:port" of the shard; empty primary = none. */
export interface Route {
  readonly partition: PartitionId;
  readonly ballot: Ballot;
  readonly primary: string;
  /** Addresses of all members, primary first: for reads that may be stale. */
  readonly members: readonly string[];
  /** Where cluster clients of Redis find the primary; "" = nowhere. */
  readonly redis: string;
}

/** All routes of one table; `routes[i].partition` has index i. */
export interface RouteMap {
  /** Identity of the cluster's store; "" = only replica servers have provided routes so far. */
  readonly store: string;
  /** The name of the cluster, which identifies servers that do not report their store. A proxy has none. */
  readonly cluster?: string;
  /**
   * How many times the table was found in another cluster, as behind a proxy: there the same numbers name other tables,
   * partitions and sessions.
   */
  readonly moves: number;
  readonly tableId: TableId;
  readonly partitionCount: number;
  /** Keys of Redis' clients are placed by slots. */
  readonly isSlotted: boolean;
  /** The key prefixes that act as hash tags (src/schema/redis_colocation.ts). */
  readonly colocation?: string | undefined;
  /** Clusters that take the writes instead, and will go on to do so; none = this one does, or it is not known. */
  readonly writesGoTo: readonly string[];
  /** When another table got the name last, which this one had before, Unix ms; absent = never. */
  readonly otherNamedAt?: number | undefined;
  /** Number of the decision which clusters take the writes; 0 = there was none, or it is not known. */
  readonly term?: number;
  readonly redisPolicy: RedisPolicy;
  /** Whether the table logs previous values; absent if that is not known. */
  readonly keepsOld?: boolean | undefined;
  readonly routes: readonly Route[];
}

/** Answer of meta to a route query. */
export type RouteAnswer = ResponseOf<typeof QueryConfig>;

/** The next picture after an answer of meta. */
export function updateRoutes(before: RouteMap | undefined, answer: RouteAnswer): RouteMap {
  const { tableId, partitionCount } = answer;
  const nodes = new Map(answer.nodes.map((one) => [one.node, one]));
  const store = answer.store === "" ? before?.store ?? "" : answer.store;
  const hasMoved = before !== undefined && before.store !== "" && before.store !== store;
  // A re-created or split table is another thing, and so is that of another cluster: nothing of the old picture may survive.
  const same = before !== undefined && !hasMoved && before.tableId === tableId &&
    before.partitionCount === partitionCount;
  const routes: Route[] = same ? [...before.routes] : emptyRoutes(tableId, partitionCount);
  for (const config of answer.partitions) {
    const index = indexOf(config.partition);
    const known = routes[index];
    if (known === undefined || tableOf(config.partition) !== tableId) continue;
    if (config.ballot < known.ballot) continue;
    const addresses: string[] = [];
    // A child that is not born yet is served where its parent is.
    const isUnborn = config.ballot === 0 && config.primary !== NO_NODE;
    const served = isUnborn ? config.partition - partitionCount / 2 : config.partition;
    for (const node of [config.primary, ...config.secondaries]) {
      if (node === NO_NODE) continue;
      addresses.push(shardAddress(node, nodes.get(node)?.shardPorts ?? [], served));
    }
    const redisPorts = nodes.get(config.primary)?.redisPorts ?? [];
    routes[index] = {
      partition: config.partition,
      ballot: config.ballot,
      primary: config.primary === NO_NODE ? NO_NODE : addresses[0]!,
      members: addresses,
      redis: redisPorts.length === 0 ? "" : shardAddress(config.primary, redisPorts, served),
    };
  }
  const moves = (before?.moves ?? 0) + (hasMoved ? 1 : 0);
  const { isSlotted, writesGoTo, otherNamedAt, term, redisPolicy, keepsOld } = answer;
  const table = { tableId, partitionCount, isSlotted, writesGoTo, otherNamedAt, term };
  const { colocation } = redisPolicy;
  return { store, moves, redisPolicy, keepsOld, colocation, ...table, routes };
}

/**
 * The partitions that there are, each with its own count: a key belongs to one if its hash modulo this is the index. While a
 * table is split, some have become two and others have not: a child that is not born yet has the ballot 0.
 */
export function placesIn({ routes, partitionCount }: RouteMap): { index: number; count: number }[] {
  const half = partitionCount / 2;
  const isUnborn = (route: Route | undefined) =>
    route !== undefined && route.ballot === 0 && route.primary !== NO_NODE;
  return routes.flatMap((route, index) => {
    if (index >= half && isUnborn(route)) return [];
    return { index, count: isUnborn(routes[index + half]) ? half : partitionCount };
  });
}

/** How many partitions have a primary. */
export function readyCount(map: RouteMap): number {
  let ready = 0;
  for (const route of map.routes) if (route.primary !== NO_NODE) ready++;
  return ready;
}

function emptyRoutes(tableId: TableId, partitionCount: number): Route[] {
  const routes: Route[] = [];
  for (let index = 0; index < partitionCount; index++) {
    const partition = partitionId(tableId, index);
    routes.push({ partition, ballot: 0, primary: NO_NODE, members: [], redis: "" });
  }
  return routes;
}
