// The picture of a cluster that the balancer plans on, and what each server has in it: counted once, then kept up
// to date move by move. Invariant: the counters always equal a recount of the partitions.

import { type NodeId, type PartitionId, type TableId, tableOf } from "../../base/ids.ts";
import { type Load, NO_LOAD } from "./cluster_state.ts";
import { type Crowding, crowdingOf, leastCrowding, type Place } from "./domains.ts";
import type { DiskUse } from "./disk_use.ts";
import type { Work } from "./work.ts";

/** A server that is alive. */
export interface BalanceNode extends Place {
  readonly node: NodeId;
  /** It must give everything away and gets nothing. */
  readonly drained: boolean;
  /** It was restarted too often lately, or cut off from the others: it keeps what it has and gets nothing. */
  readonly unstable: boolean;
  /** It has no room for new replicas, or gets none because an operator said so. */
  readonly full: boolean;
  /** Partition p lives on shard p mod `shards`; at least 1. */
  readonly shards: number;
}

/** A healthy partition. */
export interface BalancePartition {
  readonly partition: PartitionId;
  readonly table: TableId;
  readonly primary: NodeId;
  readonly secondaries: readonly NodeId[];
  /** Data directory of the replica, by server, as far as known. */
  readonly disks: ReadonlyMap<NodeId, string>;
  /** The former members that still have a replica, and can catch up without a snapshot. */
  readonly lastDrops?: readonly NodeId[];
}

/** What a plan is made from. Every member is one of the nodes. */
export interface BalanceView {
  readonly nodes: readonly BalanceNode[];
  readonly partitions: Iterable<BalancePartition>;
  /** @default every replica fits everywhere */
  readonly space?: SpaceView;
  /** Except for drains, a replica moves only to one of its `lastDrops`. @default false */
  readonly avoidsCopies?: boolean;
}

/** The disk space of the servers that have reported it, and the size of a new replica of each partition. */
export interface SpaceView {
  readonly uses: ReadonlyMap<NodeId, Readonly<DiskUse>>;
  readonly bytesOf: (partition: PartitionId) => number;
}

/** How a replica moves; `copyPrimary` and `copySecondary` have one member more for a while. */
export type MoveKind = "movePrimary" | "copyPrimary" | "copySecondary";

/** One replica, or one leadership, goes from one server to another. */
export interface Move {
  readonly partition: PartitionId;
  readonly kind: MoveKind;
  readonly from: NodeId;
  readonly to: NodeId;
}

/** A plan that is kept from round to round, see balance/balancer.ts. */
export interface KeptPlan {
  /** A partition is as it is now; `undefined` = it cannot be planned for. */
  set(id: PartitionId, p: BalancePartition | undefined): void;
  /** Replaces the disk space, which changes all the time. */
  setSpace(space: SpaceView | undefined): void;
  /**
   * One round: at most one move per partition, about `movesMax` in all; later rounds continue from what this one
   * brought. Empty = nothing to improve.
   *
   * @param drainOnly Only empty the drained servers.
   */
  round(movesMax: number, drainOnly: boolean): Work<Move[]>;
}

/** What a plan would be, as of some time ago. */
export interface Forecast {
  readonly next: readonly Move[];
  readonly rest: readonly Move[];
  /** The rest is cut off. */
  readonly isMore: boolean;
  /** The servers that get fewer replicas than they should for lack of disk space, each with the reason. */
  readonly spaceLimits: readonly string[];
  /** Monotonic ms. */
  readonly until: number;
}

/** The partition after a move. */
export function afterMove(p: BalancePartition, move: Move): BalancePartition {
  const others = p.secondaries.filter((node) => node !== move.from && node !== move.to);
  switch (move.kind) {
    case "movePrimary":
      return { ...p, primary: move.to, secondaries: [...others, move.from] };
    case "copyPrimary":
      return { ...p, primary: move.to, secondaries: others };
    case "copySecondary":
      return { ...p, secondaries: [...others, move.to] };
  }
}

/** What one server has, in all and in its parts. */
class NodeShare {
  readonly all: Load = { primaries: 0, replicas: 0 };
  readonly tables = new Map<TableId, Load>();
  readonly shards = new Map<number, Load>();
  readonly disks = new Map<string, Load>();
}

/** See the file comment. */
export class Shares {
  readonly nodes: ReadonlyMap<NodeId, BalanceNode>;
  /** Servers that may get something, in the order of the view. */
  readonly targets: readonly NodeId[];
  readonly tables = new Map<TableId, Map<PartitionId, BalancePartition>>();
  readonly #nodes = new Map<NodeId, NodeShare>();
  readonly #least = new Map<number, Crowding>();

  constructor(nodes: readonly BalanceNode[]) {
    this.nodes = new Map(nodes.map((node) => [node.node, node]));
    this.targets = nodes.map(({ node }) => node).filter((node) => this.isTarget(node));
  }

  /** A partition more. */
  add(p: BalancePartition): void {
    let table = this.tables.get(p.table);
    if (table === undefined) this.tables.set(p.table, table = new Map());
    table.set(p.partition, p);
    this.#count(p, 1);
  }

  /** A partition less, if it is there. */
  remove(partition: PartitionId): void {
    const table = this.tables.get(tableOf(partition));
    const p = table?.get(partition);
    if (p === undefined) return;
    table!.delete(partition);
    this.#count(p, -1);
  }

  /** How many of them a table has. */
  sizeOf(table: TableId): number {
    return this.tables.get(table)?.size ?? 0;
  }

  /** Takes a move as done. */
  apply(move: Move): void {
    const table = this.tables.get(tableOf(move.partition))!;
    const p = table.get(move.partition)!;
    const next = afterMove(p, move);
    this.#count(p, -1);
    this.#count(next, 1);
    table.set(move.partition, next);
  }

  /** A partition as it is after the moves. */
  get(partition: PartitionId): BalancePartition {
    return this.tables.get(tableOf(partition))!.get(partition)!;
  }

  *all(): Generator<BalancePartition> {
    for (const table of this.tables.values()) yield* table.values();
  }

  isDrained(node: NodeId): boolean {
    return this.nodes.get(node)?.drained === true;
  }

  /** Whether the server may get a replica or a leadership. */
  isTarget(node: NodeId): boolean {
    const known = this.nodes.get(node);
    return known !== undefined && !known.drained && !known.unstable;
  }

  /** What a server has, of one table or of all. */
  of(node: NodeId, table?: TableId): Readonly<Load> {
    const share = this.#nodes.get(node);
    return (table === undefined ? share?.all : share?.tables.get(table)) ?? NO_LOAD;
  }

  /** The shard of a server that serves the partition. */
  shardOf(node: NodeId, partition: PartitionId): number {
    return partition % (this.nodes.get(node)?.shards ?? 1);
  }

  /** What one shard of a server has. */
  ofShard(node: NodeId, shard: number): Readonly<Load> {
    return this.#nodes.get(node)?.shards.get(shard) ?? NO_LOAD;
  }

  /** What the disk of a replica has; nothing if the disk is not known. */
  ofDisk(node: NodeId, { disks }: BalancePartition): Readonly<Load> {
    const disk = disks.get(node);
    return (disk === undefined ? undefined : this.#nodes.get(node)?.disks.get(disk)) ?? NO_LOAD;
  }

  /** How much members share failure domains. */
  crowding(members: readonly NodeId[]): Crowding {
    return crowdingOf(members.map((node) => this.nodes.get(node)!));
  }

  /** What no partition with so many members can beat. */
  leastCrowding(members: number): Crowding {
    let least = this.#least.get(members);
    if (least === undefined) {
      least = leastCrowding(this.targets.map((node) => this.nodes.get(node)!), members);
      this.#least.set(members, least);
    }
    return least;
  }

  #count(p: BalancePartition, sign: 1 | -1): void {
    this.#countMember(p, p.primary, sign);
    for (const node of p.secondaries) this.#countMember(p, node, sign);
  }

  #countMember(p: BalancePartition, node: NodeId, sign: 1 | -1): void {
    let share = this.#nodes.get(node);
    if (share === undefined) this.#nodes.set(node, share = new NodeShare());
    const disk = p.disks.get(node);
    const counters = [
      share.all,
      counterOf(share.tables, p.table),
      counterOf(share.shards, this.shardOf(node, p.partition)),
    ];
    if (disk !== undefined) counters.push(counterOf(share.disks, disk));
    for (const counter of counters) {
      counter.replicas += sign;
      if (node === p.primary) counter.primaries += sign;
    }
  }
}

function counterOf<Key>(counters: Map<Key, Load>, key: Key): Load {
  let counter = counters.get(key);
  if (counter === undefined) counters.set(key, counter = { primaries: 0, replicas: 0 });
  return counter;
}

/** Members of a partition, its primary first. */
export function membersIn(p: BalancePartition): NodeId[] {
  return [p.primary, ...p.secondaries];
}
