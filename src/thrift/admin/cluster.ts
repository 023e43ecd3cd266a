// What tools of Apache Pegasus ask meta about servers, the cluster, and partitions that need an operator.
// docs/develop/pegasus-clients.md, "Administration".

import type { NodeId, PartitionId } from "../../base/ids.ts";
import { parseZooKeeperAddress } from "../../coordination/zookeeper_address.ts";
import { balanceSummary } from "../../meta/balance/balance_summary.ts";
import {
  Balance,
  type BalanceMove,
  ClusterInfo,
  ControlMeta,
  type FunctionLevel,
  ListNodes,
  MoveReplica,
  type NodeInfo,
  Propose,
} from "../../schema/messages/meta_rpc.ts";
import { DddDiagnose, type LostPartition, Recover } from "../../schema/messages/operator_rpc.ts";
import { shardAddress, shardAddresses } from "../../schema/shard_address.ts";
import type { ConfigChange } from "../../schema/types.ts";
import { adminMessage, ask, DONE, invalid, partitionNamed, type Talk } from "./admin_message.ts";
import { address, bool, gpid, hostPort, i32, i64, list, type Of, struct, text } from "../fields.ts";
import { unpacked } from "../addresses.ts";
import { Type } from "../binary.ts";
import { writeHostField, writeMemberHosts, writeTwice } from "../host_ports.ts";
import type { Answerer, Message } from "../message.ts";
import { CONFIG, configOf, portsOf } from "../routing.ts";

const NO_NODE_PACKED = 0n;

/** Addresses of a server: those of its shards, as routes name them, because tools add up what is behind each. */
function addressesOf(node: NodeInfo, by: Answerer): bigint[] {
  const shards = node.shardPorts.length === 0 ? [node.node] : shardAddresses(node);
  return shards.map((one) => by.packed(one)).filter((packed) => packed !== NO_NODE_PACKED);
}

/** The server that has a shard at this address. */
function nodeAt(nodes: readonly NodeInfo[], packed: bigint, by: Answerer): NodeInfo | undefined {
  return nodes.find((node) => addressesOf(node, by).includes(packed));
}

// ---- servers -------------------------------------------------------------------------------------------

const ALIVE = 1;
const DEAD = 2;
const NODE = struct({ status: [1, i32], address: [2, address] });

const listNodes = adminMessage({
  name: "RPC_CM_LIST_NODES",
  first: ListNodes,
  request: { status: [1, i32] },
  response: { nodes: [2, list(NODE)] },
  writeCpp(to, { nodes }) {
    writeTwice(to, 2, nodes, (node, hosts) => {
      NODE.writeFields(to, node);
      writeHostField(to, 3, node.address, hosts);
    });
  },
  *talk({ status: wanted }, listener) {
    const { nodes } = yield* ask(ListNodes, {});
    const rows = nodes.flatMap((node) => {
      const status = node.alive ? ALIVE : DEAD;
      return addressesOf(node, listener.by).map((address) => ({ status, address }));
    });
    return { nodes: rows.filter(({ status }) => wanted === 0 || status === wanted) };
  },
});

// ---- the cluster ---------------------------------------------------------------------------------------

const clusterInfo = adminMessage({
  name: "RPC_CM_CLUSTER_INFO",
  first: ClusterInfo,
  request: {},
  response: { keys: [2, list(text)], values: [3, list(text)] },
  *talk() {
    const info = yield* ask(ClusterInfo, {});
    const [hosts, root] = zooKeeperOf(info.coordinator);
    const rows = new Map<string, string | number>([
      ["meta_servers", info.metaServers.join(",")],
      ["primary_meta_server", info.primaryMeta],
      ["zookeeper_hosts", hosts],
      ["zookeeper_root", root],
      ["meta_function_level", info.level],
      ...yield* balanceRows(info.details.has("warning")),
      ["cluster_name", info.cluster],
      ...info.details,
    ]);
    return { keys: [...rows.keys()], values: [...rows.values()].map(String) };
  },
});

/** While tables are to be rebuilt there is nothing to balance, and meta refuses to plan it. */
function* balanceRows(isInTrouble: boolean): Talk<ReturnType<typeof balanceSummary>> {
  if (isInTrouble) return [];
  const plan = yield* ask(Balance, { action: "plan" });
  const { nodes } = yield* ask(ListNodes, {});
  return balanceSummary(plan, nodes);
}

/** Servers and root of a store in ZooKeeper; of another store neither. */
function zooKeeperOf(coordinator: string): [hosts: string, root: string] {
  if (!coordinator.startsWith("zookeeper:")) return ["", ""];
  const { servers, root } = parseZooKeeperAddress(coordinator);
  return [servers.map(({ host, port }) => `${host}:${port}`).join(","), root];
}

const LEVELS: readonly (readonly [number, FunctionLevel])[] = [
  [100, "stopped"],
  [200, "blind"],
  [300, "freezed"],
  [400, "steady"],
  [500, "lively"],
];
/** Stands for no level: the present one is asked for. */
const NO_LEVEL = 10_000;

const controlMeta = adminMessage({
  name: "RPC_CM_CONTROL_META",
  first: ControlMeta,
  request: { level: [1, i32] },
  response: { previous: [2, i32] },
  *talk({ level: number }) {
    const level = LEVELS.find(([one]) => one === number)?.[1];
    if (level === undefined && number !== NO_LEVEL) {
      throw invalid(
        `Level ${number}: expected 100 to 500 in hundreds, or ${NO_LEVEL} to query the level`,
      );
    }
    const answer = yield* ask(ControlMeta, { level });
    const shown = level === undefined ? answer.level : answer.previous;
    return { previous: LEVELS.find(([, one]) => one === shown)![0] };
  },
});

// ---- partitions ----------------------------------------------------------------------------------------

/** Changes by their numbers. */
const CHANGES: readonly (ConfigChange | undefined)[] = [
  undefined,
  "ASSIGN_PRIMARY",
  "UPGRADE_TO_PRIMARY",
  "ADD_SECONDARY",
  "UPGRADE_TO_SECONDARY",
  "DOWNGRADE_TO_SECONDARY",
  "DOWNGRADE_TO_INACTIVE",
  "REMOVE",
  "ADD_SECONDARY_FOR_LB",
  "PRIMARY_FORCE_UPDATE_BALLOT",
  "DROP_PARTITION",
];

const ACTION = struct({
  target: [1, address],
  node: [2, address],
  type: [3, i32],
  targetName: [5, hostPort],
  nodeName: [6, hostPort],
});

interface Action {
  readonly change: ConfigChange;
  readonly target: NodeId;
  readonly node: NodeId;
}

const propose = adminMessage({
  name: "RPC_CM_PROPOSE_BALANCER",
  first: ListNodes,
  request: { pid: [1, gpid], actions: [2, list(ACTION)], force: [3, bool] },
  response: {},
  *talk({ pid, actions, force }, listener) {
    const { nodes } = yield* ask(ListNodes, {});
    const partition = partitionNamed(pid);
    const nameOf = (packed: bigint): NodeId => {
      if (packed === NO_NODE_PACKED) return "";
      const found = nodeAt(nodes, packed, listener.by);
      if (found !== undefined) return found.node;
      throw invalid(`No server is registered at ${unpacked(packed)}`);
    };
    const steps = actions.map(({ target, node, type }): Action => {
      const change = CHANGES[type];
      if (change === undefined) throw invalid(`Change ${type} does not exist`);
      return { change, target: nameOf(target), node: nameOf(node) };
    });
    const [first, ...others] = steps;
    if (first === undefined) throw invalid("No change is proposed");
    if (others.length === 0) yield* ask(Propose, { ...first, partition, force, empty: false });
    else yield* ask(MoveReplica, { move: moveOf(partition, steps) });
  },
});

/** Tools propose all steps of a move at once; meta knows the moves, and takes their steps when they are due. */
function moveOf(partition: PartitionId, steps: readonly Action[]): BalanceMove {
  const nodeOf = (...changes: ConfigChange[]) =>
    steps.find(({ change }) => changes.includes(change))?.node;
  const added = nodeOf("ADD_SECONDARY_FOR_LB", "ADD_SECONDARY");
  const leader = nodeOf("UPGRADE_TO_PRIMARY");
  const from = nodeOf("DOWNGRADE_TO_SECONDARY") ?? nodeOf("REMOVE", "DOWNGRADE_TO_INACTIVE");
  const to = leader ?? added;
  if (from === undefined || to === undefined) {
    throw invalid(
      `${steps.map(({ change }) => change).join(", ")}: these steps do not move a replica`,
    );
  }
  const copy = leader === undefined ? "copySecondary" : "copyPrimary";
  return { partition, kind: added === undefined ? "movePrimary" : copy, from, to };
}

const DDD_NODE = struct({
  node: [1, address],
  droppedAtMs: [2, i64],
  isAlive: [3, bool],
  isCollected: [4, bool],
  ballot: [5, i64],
  committed: [6, i64],
  prepared: [7, i64],
});
const DDD_PARTITION = struct({
  config: [1, CONFIG],
  dropped: [2, list(DDD_NODE)],
  reason: [3, text],
});

const diagnose = adminMessage({
  name: "RPC_CM_DDD_DIAGNOSE",
  first: DddDiagnose,
  request: { pid: [1, gpid] },
  response: { partitions: [2, list(DDD_PARTITION)] },
  writeCpp(to, { partitions }) {
    writeTwice(to, 2, partitions, ({ config, dropped, reason }, hosts) => {
      to.field(Type.LIST, 2);
      to.list(Type.STRUCT, dropped.length);
      for (const member of dropped) {
        DDD_NODE.writeFields(to, member);
        if (hosts === "all") writeHostField(to, 8, member.node, hosts);
        to.stop();
      }
      to.textField(3, reason);
      to.field(Type.STRUCT, 1);
      CONFIG.writeFields(to, config);
      writeMemberHosts(to, config, hosts);
      to.stop();
    });
  },
  *talk({ pid: { tableId, index } }, listener) {
    const { partitions } = yield* ask(DddDiagnose, { tableId: Math.max(0, tableId) });
    const { nodes } = yield* ask(ListNodes, {});
    const wanted = partitions.filter(({ config }) =>
      index < 0 || config.partition % 65_536 === index
    );
    return { partitions: wanted.map((one) => lostPartition(one, nodes, listener.by)) };
  },
});

function lostPartition(
  { config, reason, nodes: members, choice, lost }: LostPartition,
  nodes: readonly NodeInfo[],
  by: Answerer,
): Of<typeof DDD_PARTITION> {
  const ports = portsOf(nodes);
  const hint = choice === "" ? "" : `; ${choice} has the most, and lacks ${lost} decrees`;
  return {
    config: configOf(config, ports, by, true),
    reason: reason + hint,
    dropped: members.map(({ node, alive, collected, report }) => ({
      node: by.packed(shardAddress(node, ports.get(node) ?? [], config.partition)),
      droppedAtMs: 0,
      isAlive: alive,
      isCollected: collected,
      ballot: report?.ballot ?? -1,
      committed: report?.committed ?? -1,
      prepared: report?.maxPrepared ?? -1,
    })),
  };
}

const recover = adminMessage({
  name: "RPC_CM_START_RECOVERY",
  first: ListNodes,
  request: {
    servers: [1, list(address)],
    skipBadNodes: [2, bool],
    skipLostPartitions: [3, bool],
    names: [4, list(hostPort)],
  },
  response: DONE,
  *talk({ servers, names, ...skip }, listener) {
    const { nodes: known } = yield* ask(ListNodes, {});
    // A server that has not shown itself is waited for: what only it holds would be lost.
    const nodes = names.length > 0
      ? [...names]
      : servers.map((packed) => nodeAt(known, packed, listener.by)?.node ?? unpacked(packed));
    const { state, detail } = yield* ask(Recover, { action: "start", nodes, ...skip });
    return { hint: `${state}: ${detail}; recover --status in pegasus shell shows the result` };
  },
});

/** See the file comment. */
export const CLUSTER_MESSAGES: readonly Message[] = [
  ...[listNodes, clusterInfo, controlMeta],
  ...[propose, diagnose, recover],
];
