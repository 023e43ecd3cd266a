// The messages by which replica servers agree that no meta leader is reachable, and provide routes in its place.
// Rules: docs/internals/replication.md, "Meta outages" (§21).

import { utf8 } from "../../base/bytes.ts";
import { crc32 } from "../../base/crc.ts";
import type { NodeId } from "../../base/ids.ts";
import { accessState } from "../access.ts";
import { bool, f64, list, type Of, optional, str, struct, u32, u53 } from "../codec/field.ts";
import { redisPolicy } from "../redis_policy.ts";
import { nodeAddress, partitionConfig, tableInfo } from "../types.ts";
import { defineMessage, defineRpc } from "./rpc.ts";

/** Every server polls every voter, so their number is limited. */
const VOTERS_MAX = 15;

/** The voters among all replica servers. Checksums spread them over racks, which consecutive addresses would not. */
export function votersOf(servers: readonly NodeId[]): readonly NodeId[] {
  if (servers.length <= VOTERS_MAX) return servers;
  return servers.map((node) => ({ node, rank: crc32(utf8(node)) }))
    .sort((a, b) => a.rank - b.rank || (a.node < b.node ? -1 : 1))
    .slice(0, VOTERS_MAX).map(({ node }) => node);
}

/**
 * A server that misses the meta leader asks whether a voter does too. The vote is a separate message.
 */
export const OutagePoll = defineRpc({
  code: 232,
  name: "outage_poll",
  access: "server",
  request: {
    from: str,
    incarnation: u53,
    round: u53,
    /** How long the sender will rely on the vote. */
    leaseMs: u53,
  },
  response: {},
});

/** A voter misses the meta leader too. One that does not sends nothing. */
export const OutageVote = defineMessage({
  code: 233,
  name: "outage_vote",
  access: "server",
  body: {
    from: str,
    incarnation: u53,
    /** The incarnation and round of the poll. */
    asker: u53,
    round: u53,
    /** Identifies the voter's last contact: its time on the voter's monotonic clock. */
    contactAt: f64,
    /** The age of that contact. */
    silentMs: u53,
    /** A time that the cluster time has certainly reached, in Unix ms, for an asker that was suspended. */
    time: optional(u53),
    /** The leader's stamp on the voter's last contact. */
    stamp: optional(struct({ reign: str, at: u53 })),
  },
});

/** A table by its ID or, if that is 0, by its name. */
const tableQuery = { table: str, tableId: u32 };

/**
 * Client to any replica server, during an outage: the routes of a table. The fields and the required permission are those of
 * `QueryConfig`, but the handler checks the permission, because the server may have to look the table up first.
 */
export const OutageRoutes = defineRpc({
  code: 234,
  name: "outage_routes",
  access: "user",
  request: tableQuery,
  response: {
    tableId: u32,
    name: str,
    revision: u53,
    partitionCount: u32,
    /** A partition is missing if none of its members has responded. */
    partitions: list(partitionConfig, 65536),
    nodes: list(nodeAddress, 10_000),
    isSlotted: bool,
    writesGoTo: list(str, 127),
    term: u53,
    clusterVersion: u32,
    /** The table's setting for Redis keyspace notifications. */
    keyspaceEvents: str,
    /** The cluster time that the server keeps, in Unix ms. */
    time: u53,
    redisPolicy,
  },
});

/** Proxy to any replica server, during an outage: what a proxy otherwise learns from the meta leader. */
export const OutageCatalog = defineRpc({
  code: 236,
  name: "outage_catalog",
  access: "server",
  request: {},
  response: {
    /** The identity of the metadata store. */
    store: str,
    /** The tables of which a partition is being served. */
    tables: list(tableInfo),
    access: accessState,
  },
});

/** That server to every shard: your replicas of the table. A query without a name or ID lists only the tables that it serves. */
export const LocalRoutes = defineRpc({
  code: 235,
  name: "local_routes",
  access: "server",
  request: tableQuery,
  response: {
    tables: list(tableInfo),
    replicas: list(struct({ config: partitionConfig, isServed: bool }), 65536),
    /** See cluster_version.ts. */
    version: u32,
  },
});

export type OutagePollMessage = Of<typeof OutagePoll.request>;
export type OutageVoteMessage = Of<typeof OutageVote.request>;
