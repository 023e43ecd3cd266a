// Tables, partitions and load per server, as the store has confirmed them. Invariant: a
// configuration changes here only after the store accepted it, by `applyConfig`, with ballot + 1;
// the load counters always equal what a recount of all configurations and pending proposals would
// give. See docs/internals/meta.md, "State".

import { assert } from "../../base/assert.ts";
import {
  NO_NODE,
  type NodeId,
  type PartitionId,
  partitionId,
  type TableId,
  tableOf,
} from "../../base/ids.ts";
import type {
  ConfigChange,
  PartitionConfig,
  ReplicaReport,
  TableInfo,
} from "../../schema/types.ts";
import { membersOf } from "./config_change.ts";
import type { Token } from "./io.ts";
import { Names } from "./names.ts";
import { PartitionList } from "./partition_list.ts";
import { NO_ROW, type Reported, Reports, ReportStore } from "./reports.ts";
import type { TableName } from "./stored.ts";

/**
 * A step that meta wants a server to start; repeated until it has happened or cannot happen any
 * more.
 */
export interface Action {
  readonly change: ConfigChange;
  /** Who is asked. */
  readonly target: NodeId;
  /** The server that the change is about. */
  readonly node: NodeId;
  readonly source: "cure" | "operator" | "balance";
  /** An operator gave the rows up; see ConfigProposal. */
  readonly empty?: boolean;
  /** In a move: the member that leaves once `node` has joined. */
  readonly replaces?: NodeId;
  /** The `CopyPriority` of a step that adds a learner, as last determined. */
  priority?: number;
  /** Monotonic ms of its first proposal. */
  readonly since: number;
  sentAt: number;
  /** The most that its learner has reported as copied, and when, monotonic ms. */
  copied?: { readonly bytes: number; readonly at: number } | undefined;
}

/** Whether a step makes its server a learner. */
export function addsLearner({ change }: Pick<Action, "change">): boolean {
  return change === "ADD_SECONDARY" || change === "ADD_SECONDARY_FOR_LB";
}

/** Why nothing can be done for a partition now. */
export interface Wait {
  readonly reason: string;
  /** When that ends at the latest, monotonic ms. */
  readonly until?: number;
}

/** A write of this partition's configuration that the store has not confirmed. */
export interface ChangeInFlight {
  readonly change: ConfigChange;
  readonly node: NodeId;
  readonly next: PartitionConfig;
  /** Who waits for the outcome, and what was asked; absent for meta's own changes. */
  token: Token | undefined;
  readonly requested: PartitionConfig | undefined;
  readonly from: NodeId;
  /** What was asked is refused: only the ballot changes, so that no copy of the request can be granted later. */
  readonly refuses: boolean;
}

/** A server that holds, or may hold, data of a partition without being a member. */
export interface Dropped {
  readonly node: NodeId;
  /** Monotonic ms when it was lost; -Infinity if it only reported a replica. */
  readonly at: number;
  /** An earlier leader has stopped waiting for it. */
  readonly isGivenUp?: boolean;
}

/** In place of an array of its own for each partition that has nothing of a kind. */
const NOTHING: readonly never[] = [];
/** The same in a configuration. It must not be changed; frozen, it would make answers about routes 15 % slower. */
const NO_NODES: NodeId[] = [];

/** See {@link PartitionState.wholeSince}. */
export const NOT_WHOLE = -1;

/** One partition. */
export class PartitionState implements Reported {
  readonly partition: PartitionId;
  config: PartitionConfig;
  /** Version of its node in the store. */
  version: number;
  /** The {@link ClusterState.changes} that made it what it is. */
  changedAt: number;
  /** Changed by {@link ClusterState.setInFlight} alone. */
  inFlight: ChangeInFlight | undefined = undefined;
  /**
   * The head is being proposed; the rest follows. Any impossible step drops all. Changed by
   * {@link ClusterState.setActions} alone.
   */
  actions: readonly Action[] = NOTHING;
  /** Oldest first. */
  dropped: readonly Dropped[] = NOTHING;
  /** Candidates whose proposals had no effect since the partition was last healthy, the most recent one last. */
  avoid: readonly NodeId[] = NOTHING;
  /**
   * Since when it has every member it should have, as the next whole second of the monotonic clock; {@link NOT_WHOLE} = it
   * has not. A fraction would be an object of its own.
   */
  wholeSince = NOT_WHOLE;
  /**
   * The dead primary after which none has led, so that it holds everything that was ever committed; NO_NODE if this
   * leader of meta has not seen that.
   */
  lastLeader: NodeId = NO_NODE;
  /**
   * The server that was lost last of a partition that this leader of meta found with a single member and no leader: perhaps the
   * dead primary, which may hold more. Or one whose closed replica has left a single member behind. NO_NODE otherwise.
   */
  leftLast: NodeId = NO_NODE;
  /** Why no server can lead it now, as last noted; "" otherwise. */
  stuck = "";
  /** What the cure found last, if it could propose nothing. */
  wait: Wait | undefined = undefined;
  /** See {@link Reported}. */
  firstReport = NO_ROW;
  readonly #reports: ReportStore;

  constructor(config: PartitionConfig, version: number, changedAt: number, reports: ReportStore) {
    this.partition = config.partition;
    this.config = config;
    this.version = version;
    this.changedAt = changedAt;
    this.#reports = reports;
  }

  /** What servers reported about their replicas, at their last config sync. */
  get reports(): Reports {
    return new Reports(this.#reports, this);
  }
}

/** One table. */
export interface TableState {
  info: TableInfo;
  version: number;
  /**
   * Index i holds partition i; shorter than `partitionCount` only while the table is being created.
   */
  readonly partitions: PartitionState[];
  /** The {@link ClusterState.changes} of its partition that has changed last. */
  changedAt: number;
  /** A change of the table itself is being written: no other one may begin. */
  busy: boolean;
  /** Names that it has and had, oldest first, with the version of their node; -1 = nothing is stored. */
  names: readonly TableName[];
  namesVersion: number;
  /** When its split went on last, or an operator changed it, monotonic ms; -Infinity = not since this leader began. */
  splitMovedAt: number;
}

/** What a server, one of its shards or one of its disks has. */
export interface Load {
  primaries: number;
  replicas: number;
}

interface NodeLoad extends Load {
  /** Where the pair of each table is. */
  readonly tables: Map<TableId, number>;
  /** Where it is a member. */
  readonly partitions: PartitionList;
  /** Those of them that it leads. */
  leads: number;
  /** Members being added to this server. */
  readonly incoming: Map<Action, PartitionState>;
  assigning: number;
}

/** See the file comment. */
export class ClusterState {
  readonly tables = new Map<TableId, TableState>();
  /** Tables that own their name: all that are not dropped. */
  readonly #byName = new Map<string, TableState>();
  readonly #loads = new Map<NodeId, NodeLoad>();
  /** Primaries and replicas of a table on a server, in pairs: as objects, a collection would visit 100,000 of them. */
  #tableLoads = new Int32Array(1024);
  #tableLoadsEnd = 0;
  /** Pairs of purged tables, which are zero. */
  readonly #freeTableLoads: number[] = [];
  readonly #names = new Names();
  readonly #reports = new ReportStore(this.#names);
  /** The {@link changes} with which a server was last found to listen elsewhere. */
  readonly #movedAt = new Map<NodeId, number>();
  #lastTableId = 0;
  #size = 0;
  /** Grows with every change of a table, of a configuration, and of a member's addresses. */
  changes = 0;
  /** When it was read from the store, Unix ms. */
  readAt = 0;
  /** The same in monotonic ms, as long as `readAt` comes from a clock that no other server has confirmed. */
  unconfirmedReadAt: number | undefined = undefined;

  /** Partitions whose configuration is being written. */
  readonly writing = new Set<PartitionState>();
  /** Those that something is proposed for. */
  readonly proposed = new Set<PartitionState>();
  /** Those of which a server holds a newer configuration than the store: it is an old copy, and nothing is changed here. */
  readonly outdated = new Set<PartitionState>();

  /** Partitions that have changed since the balancer looked at them; `undefined` = it does not look. */
  changed: Set<PartitionId> | undefined;

  /** Partitions of all tables. */
  get size(): number {
    return this.#size;
  }

  /** The number after all that were ever used. */
  takeTableId(): TableId {
    return ++this.#lastTableId;
  }

  /** Those up to this one may have been used by another store of this cluster. */
  skipTableIds(upTo: TableId): void {
    this.#lastTableId = Math.max(this.#lastTableId, upTo);
  }

  byName(name: string): TableState | undefined {
    return this.#byName.get(name);
  }

  partition(id: PartitionId): { table: TableState; partition: PartitionState } | undefined {
    const table = this.tables.get(Math.floor(id / partitionId(1, 0)));
    const partition = table?.partitions[id % partitionId(1, 0)];
    return table === undefined || partition === undefined ? undefined : { table, partition };
  }

  /** Adds a table, or gives it a new stored form. */
  putTable(info: TableInfo, version: number): TableState {
    this.changes++;
    this.#lastTableId = Math.max(this.#lastTableId, info.tableId);
    let table = this.tables.get(info.tableId);
    if (table === undefined) {
      table = {
        info,
        version,
        partitions: [],
        changedAt: 0,
        busy: false,
        names: [],
        namesVersion: -1,
        splitMovedAt: -Infinity,
      };
      this.tables.set(info.tableId, table);
    } else {
      if (this.#byName.get(table.info.name) === table) this.#byName.delete(table.info.name);
      table.info = info;
      table.version = version;
    }
    if (info.status !== "dropped") this.#byName.set(info.name, table);
    return table;
  }

  /** Takes a table back that was never stored. */
  forgetTable({ info }: TableState): void {
    this.tables.delete(info.tableId);
    this.#byName.delete(info.name);
  }

  /** Adds a partition as stored. They come in the order of their indices. */
  addPartition(table: TableState, stored: PartitionConfig, version: number): void {
    const config = this.#withNames(stored);
    const id = partitionId(table.info.tableId, table.partitions.length);
    table.changedAt = ++this.changes;
    assert(config.partition === id, "Partitions out of order", { id, got: config.partition });
    table.partitions.push(new PartitionState(config, version, table.changedAt, this.#reports));
    this.#size++;
    this.changed?.add(id);
    this.#count(table.info.tableId, config, 1);
  }

  /** Removes the partitions of an expired table from index `from` on. They have no members. */
  removePartitions(table: TableState, from: number): void {
    for (const partition of table.partitions.splice(from)) {
      this.setActions(partition, []);
      for (const [node] of [...partition.reports]) this.#reports.delete(partition, node);
      this.changed?.add(partition.partition);
      this.#size--;
    }
    if (from > 0) return;
    for (const { tables } of this.#loads.values()) {
      const at = tables.get(table.info.tableId);
      if (at !== undefined) this.#freeTableLoads.push(at);
      tables.delete(table.info.tableId);
    }
  }

  /** Makes a stored configuration the current one. `now`: monotonic ms. */
  applyConfig(
    table: TableState,
    partition: PartitionState,
    stored: PartitionConfig,
    version: number,
    now: number,
  ): void {
    const next = this.#withNames(stored);
    const before = partition.config;
    assert(next.ballot === before.ballot + 1, "A ballot was skipped", {
      partition: partition.partition,
      before: before.ballot,
      next: next.ballot,
    });
    this.#count(table.info.tableId, before, -1);
    this.#count(table.info.tableId, next, 1);
    partition.config = next;
    this.changed?.add(partition.partition);
    table.changedAt = partition.changedAt = ++this.changes;
    if (next.primary !== NO_NODE) partition.lastLeader = partition.leftLast = NO_NODE;
    partition.wholeSince = NOT_WHOLE;
    partition.version = version;
    const members = membersOf(next);
    const lost = membersOf(before).filter((node) => !members.includes(node));
    const dropped = [
      ...partition.dropped.filter(({ node }) => !members.includes(node) && !lost.includes(node)),
      ...lost.map((node) => ({ node, at: now })),
    ].slice(-(next.maxReplicaCount + 1));
    partition.dropped = dropped.length === 0 ? NOTHING : dropped;
    const avoid = partition.avoid.filter((node) => !members.includes(node));
    partition.avoid = avoid.length === 0 ? NOTHING : avoid;
  }

  /** A server has said what it holds of a partition. */
  learn(partition: PartitionState, node: NodeId, report: ReplicaReport): void {
    if (this.#reports.set(partition, node, report)) this.changed?.add(partition.partition);
  }

  /** A server holds nothing of a partition any more, or is dead. */
  unlearn(id: PartitionId, node: NodeId): void {
    const partition = this.partition(id)?.partition;
    if (partition === undefined) return;
    this.#reports.delete(partition, node);
    this.changed?.add(id);
  }

  /** Its configuration is being written, or is not any more. */
  setInFlight(partition: PartitionState, change: ChangeInFlight | undefined): void {
    partition.inFlight = change;
    if (change === undefined) this.writing.delete(partition);
    else this.writing.add(partition);
  }

  /** Replaces the list of actions; their expected effect counts as load. */
  setActions(partition: PartitionState, actions: readonly Action[]): void {
    for (const action of partition.actions) this.#countAction(partition, action, -1);
    partition.actions = actions.length === 0 ? NOTHING : actions;
    if (actions.length === 0) this.proposed.delete(partition);
    else this.proposed.add(partition);
    for (const action of actions) this.#countAction(partition, action, 1);
  }

  /** Drops some of the steps of all partitions. A learner that is left over is dismissed when its server next reports it. */
  dropActions(isDropped: (action: Action) => boolean): void {
    for (const partition of [...this.proposed]) {
      this.setActions(partition, partition.actions.filter((action) => !isDropped(action)));
    }
  }

  /** Load of a server; `table` restricts it to one table. */
  load(node: NodeId, table?: TableId): Readonly<Load> {
    const load = this.#loads.get(node);
    if (table === undefined) return load ?? NO_LOAD;
    const at = load?.tables.get(table);
    if (at === undefined) return NO_LOAD;
    return { primaries: this.#tableLoads[at]!, replicas: this.#tableLoads[at + 1]! };
  }

  /** Servers that are a member of some partition. */
  get members(): NodeId[] {
    return [...this.#loads].filter(([, { partitions }]) => partitions.size > 0).map(([node]) =>
      node
    );
  }

  /** Partitions that a server is a member of. */
  partitionsOf(node: NodeId): Iterable<PartitionId> {
    return this.#loads.get(node)?.partitions ?? NOTHING;
  }

  /** What a server has by the configurations; unlike the load, without what is only proposed. */
  held(node: NodeId): Load {
    const load = this.#loads.get(node);
    return { primaries: load?.leads ?? 0, replicas: load?.partitions.size ?? 0 };
  }

  /** A server listens elsewhere: who asks for routes must hear it. A new leader learns that of everybody within a second. */
  hasMoved(node: NodeId): void {
    this.#movedAt.set(node, ++this.changes);
  }

  /** Servers that have moved after {@link changes} was so many. */
  movedSince(change: number): ReadonlySet<NodeId> {
    const moved = new Set<NodeId>();
    for (const [node, at] of this.#movedAt) if (at > change) moved.add(node);
    return moved;
  }

  /** Members being added to a server now. */
  incoming(node: NodeId): ReadonlyMap<Action, PartitionState> {
    return this.#loads.get(node)?.incoming ?? new Map();
  }

  /** Partitions that it was asked to make, or to lead alone. */
  assigning(node: NodeId): number {
    return this.#loads.get(node)?.assigning ?? 0;
  }

  /**
   * The configuration as it is kept, with names that exist once. Each field by name: what a spread adds to a literal is
   * stored in an object of its own.
   */
  #withNames(config: PartitionConfig): PartitionConfig {
    return {
      partition: config.partition,
      ballot: config.ballot,
      primary: this.#names.own(config.primary),
      secondaries: this.#ownAll(config.secondaries),
      lastDrops: this.#ownAll(config.lastDrops),
      maxReplicaCount: config.maxReplicaCount,
      committedHint: config.committedHint,
      count: config.count,
    };
  }

  #ownAll(names: NodeId[]): NodeId[] {
    return names.length === 0 ? NO_NODES : names.map((name) => this.#names.own(name));
  }

  #count(table: TableId, config: PartitionConfig, sign: 1 | -1): void {
    if (config.primary !== NO_NODE) {
      this.#add(config.primary, table, sign, sign);
      this.#loads.get(config.primary)!.leads += sign;
    }
    for (const node of config.secondaries) this.#add(node, table, 0, sign);
    for (const node of membersOf(config)) {
      const { partitions } = this.#loads.get(node)!;
      if (sign > 0) partitions.add(config.partition);
      else partitions.delete(config.partition);
    }
  }

  #countAction(partition: PartitionState, action: Action, sign: 1 | -1): void {
    const table = tableOf(partition.partition);
    switch (action.change) {
      case "ASSIGN_PRIMARY":
        this.#add(action.node, table, sign, sign);
        this.#loads.get(action.node)!.assigning += sign;
        return;
      case "UPGRADE_TO_PRIMARY":
        return this.#add(action.node, table, sign, 0);
      case "ADD_SECONDARY":
      case "ADD_SECONDARY_FOR_LB":
        this.#add(action.node, table, 0, sign);
        if (sign > 0) this.#loads.get(action.node)!.incoming.set(action, partition);
        else this.#loads.get(action.node)!.incoming.delete(action);
        return;
      default:
        return;
    }
  }

  #newTableLoad(): number {
    if (this.#freeTableLoads.length > 0) return this.#freeTableLoads.pop()!;
    const at = this.#tableLoadsEnd;
    this.#tableLoadsEnd += 2;
    if (at === this.#tableLoads.length) {
      const larger = new Int32Array(2 * at);
      larger.set(this.#tableLoads);
      this.#tableLoads = larger;
    }
    return at;
  }

  #add(node: NodeId, table: TableId, primaries: number, replicas: number): void {
    let load = this.#loads.get(node);
    if (load === undefined) {
      const counts = { primaries: 0, replicas: 0, leads: 0, assigning: 0 };
      load = { ...counts, tables: new Map(), incoming: new Map(), partitions: new PartitionList() };
      this.#loads.set(node, load);
    }
    load.primaries += primaries;
    load.replicas += replicas;
    let at = load.tables.get(table);
    if (at === undefined) load.tables.set(table, at = this.#newTableLoad());
    this.#tableLoads[at]! += primaries;
    this.#tableLoads[at + 1]! += replicas;
  }
}

export const NO_LOAD: Readonly<Load> = { primaries: 0, replicas: 0 };
