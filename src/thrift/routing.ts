// Which server leads which partition of a table: what every client of Apache Pegasus asks meta when it opens a table, and
// again whenever a server refuses it. docs/internals/clients.md, "Thrift routes".

import { Err } from "../base/errors.ts";
import { indexOf, NO_NODE, type NodeId, tableOf } from "../base/ids.ts";
import { QueryConfig } from "../schema/messages/meta_rpc.ts";
import type { RequestOf, ResponseOf } from "../schema/messages/rpc.ts";
import { shardAddress } from "../schema/shard_address.ts";
import type { NodeAddress, PartitionConfig } from "../schema/types.ts";
import { metaError } from "./errors.ts";
import { address, bool, errorName, gpid, i32, i64, list, type Of, struct, text } from "./fields.ts";
import { writeMemberHosts, writeTwice } from "./host_ports.ts";
import type { Answerer, Message } from "./message.ts";

const REQUEST = struct({ table: [1, text], indices: [2, list(i32)] });

/** partition_configuration of the original, as every client knows it. */
export const CONFIG_FIELDS = {
  pid: [1, gpid],
  ballot: [2, i64],
  maxReplicaCount: [3, i32],
  primary: [4, address],
  secondaries: [5, list(address)],
  lastDrops: [6, list(address)],
  committed: [7, i64],
  flags: [8, i32],
} as const;
export const CONFIG = struct(CONFIG_FIELDS);

/** Id of the last field, the partitions. */
const PARTITIONS = 5;
const HEAD = {
  err: [1, errorName],
  tableId: [2, i32],
  partitionCount: [3, i32],
  isStateful: [4, bool],
} as const;
const RESPONSE_HEAD = struct(HEAD);
const RESPONSE = struct({ ...HEAD, partitions: [PARTITIONS, list(CONFIG)] });

const NO_ADDRESS = 0n;
/** Ballot of a partition whose parent serves it. */
const UNBORN = -1;

/**
 * A configuration with the addresses of shards. Without a primary, or one whose address is not known, it names the member
 * that will most likely lead next: the Go client drops all routes of a table if one is missing, and a server that does
 * not lead says so. A new partition has none, because tools wait for it.
 *
 * @param isExact Never substitute a primary: the reader copes without one, or reports health from it.
 */
export function configOf(
  config: PartitionConfig,
  ports: ReadonlyMap<NodeId, readonly number[]>,
  by: Answerer,
  isExact = false,
): Of<typeof CONFIG> {
  const { partition, ballot, maxReplicaCount, committedHint: committed } = config;
  const packed = (node: NodeId): bigint =>
    by.packed(shardAddress(node, ports.get(node) ?? [], partition));
  const packedOf = (nodes: readonly NodeId[]): bigint[] =>
    nodes.map(packed).filter((one) => one !== NO_ADDRESS);
  const lastDrops = packedOf(config.lastDrops);
  let primary = config.primary === NO_NODE ? NO_ADDRESS : packed(config.primary);
  let secondaries = packedOf(config.secondaries);
  if (primary === NO_ADDRESS && !isExact) {
    primary = secondaries[0] ?? lastDrops.at(-1) ?? NO_ADDRESS;
    secondaries = secondaries.slice(1);
  }
  return {
    pid: { tableId: tableOf(partition), index: indexOf(partition) },
    ballot: ballot > 0 ? ballot : isUnborn(config) ? UNBORN : 1,
    maxReplicaCount,
    primary,
    secondaries,
    lastDrops,
    committed,
    flags: 0,
  };
}

/**
 * Whether a partition is the half of a split that does not exist yet: it has the members of its parent. Below 0 a ballot
 * tells clients to send its requests to the parent, and Go takes 0 for that too.
 */
function isUnborn({ ballot, primary, secondaries, lastDrops }: PartitionConfig): boolean {
  return ballot === 0 && (primary !== NO_NODE || secondaries.length + lastDrops.length > 0);
}

/** Ports of the servers that an answer of meta names. */
export function portsOf(
  nodes: readonly Pick<NodeAddress, "node" | "shardPorts">[],
): Map<NodeId, readonly number[]> {
  return new Map(nodes.map(({ node, shardPorts }) => [node, shardPorts]));
}

const QUERY: Message<RequestOf<typeof QueryConfig>, ResponseOf<typeof QueryConfig>> = {
  name: "RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX",
  rpc: QueryConfig,
  read(from, asked) {
    const { table, indices } = REQUEST.read(from);
    // Indices that do not exist are no error there. Which do is known with the answer.
    asked.memo = indices;
    return { table, indices: [], known: undefined };
  },
  write(to, { tableId, partitionCount, partitions, nodes }, asked, by) {
    const wanted = new Set(asked.memo as readonly number[]);
    const found = partitions.filter(({ partition }) => wanted.has(indexOf(partition)));
    const ports = portsOf(nodes);
    const named = (found.length === 0 ? partitions : found).map((one) =>
      configOf(one, ports, by, asked.isCpp || asked.isOperator)
    );
    const head = { err: metaError(Err.OK), tableId, partitionCount, isStateful: true };
    if (asked.isCpp !== true) return RESPONSE.writeFields(to, { ...head, partitions: named });
    RESPONSE_HEAD.writeFields(to, head);
    writeTwice(to, PARTITIONS, named, (config, hosts) => {
      CONFIG.writeFields(to, config);
      writeMemberHosts(to, config, hosts);
    });
  },
  writeError(to, code, detail, _asked, by) {
    // A standby names its leader as a primary. Python takes the answer of any server that says it is stateful.
    const leader = code === Err.FORWARD_TO_OTHERS ? by.packed(detail) : NO_ADDRESS;
    const partitions = leader === NO_ADDRESS ? [] : [{ ...CONFIG.absent(), primary: leader }];
    RESPONSE.writeFields(to, { ...RESPONSE.absent(), err: metaError(code, true), partitions });
    return true;
  },
};

/** See the file comment. */
export const ROUTING_MESSAGES: readonly Message[] = [QUERY];
