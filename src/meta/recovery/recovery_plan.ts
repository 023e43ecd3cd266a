// What a lost store held, rebuilt from what replica servers hold. Pure. Invariants: nothing is planned while a
// server may still serve, or while its answer or a partition's current replicas may be missing without the operator's
// word; a rebuilt configuration has no members, and a ballot above all that anybody can have seen; who leads again is
// then decided by the rule for partitions that lost every member. Rules and reasons: docs/internals/meta.md, "Recovery".

import {
  type Ballot,
  formatPartition,
  indexOf,
  NO_NODE,
  type NodeId,
  type PartitionId,
  partitionId,
  type TableId,
  tableOf,
} from "../../base/ids.ts";
import { withoutGuests } from "../../schema/redis_guests.ts";
import { listNames } from "../../base/name_list.ts";
import type { PartitionConfig, ReplicaReport, TableInfo } from "../../schema/types.ts";
import { LAST_DROPS_MAX } from "../state/config_change.ts";
import { emptyConfig, minMembers } from "../../schema/partition_config.ts";
import type { Stock } from "../state/io.ts";
import { nameProblem } from "../state/table_rules.ts";

/** Only the lost store, or a server that is gone, may have known later ballots: they must stay unused. */
const BALLOT_STEP = 1000;
/** The same for numbers of tables. */
const TABLE_STEP = 100;

/** What a plan is made from. */
export interface RecoveryInput {
  readonly answers: ReadonlyMap<NodeId, Stock>;
  /** Servers that were asked in vain, and why. */
  readonly failures: ReadonlyMap<NodeId, string>;
  /** Identities of the empty store: servers that know one of them came to it since. */
  readonly own: ReadonlySet<string>;
  readonly skipBadNodes: boolean;
  readonly skipLostPartitions: boolean;
  /** Unix seconds. */
  readonly now: number;
}

/** A table as it will be stored. */
export interface RecoveredTable {
  info: TableInfo;
  readonly configs: readonly PartitionConfig[];
}

/** What is to be stored. Only a plan without problems may be carried out. */
export interface RecoveryPlan {
  /** Identity that the servers know; "" = they know none. */
  readonly store: string;
  readonly tables: readonly Readonly<RecoveredTable>[];
  readonly problems: readonly string[];
  /** For the operator: what was found, and what was decided where there was a choice. */
  readonly lines: readonly string[];
}

/** See the file comment. */
export function planRecovery(input: RecoveryInput): RecoveryPlan {
  const { answers, failures, own, skipBadNodes } = input;
  const problems: string[] = [];
  const lines: string[] = [];
  for (const [node, reason] of failures) {
    if (skipBadNodes) lines.push(`${node} is not responding and is skipped: ${reason}`);
    else {
      problems.push(
        `${node} is not responding (${reason}): start it, stop any other meta leader that it ` +
          "follows, or skip bad nodes (-b)",
      );
    }
  }
  for (const [node, { isServing, store }] of answers) {
    // A server that came to this store has its lease from its leader, and nothing of the lost tables.
    if (!isServing || own.has(store)) continue;
    problems.push(
      `${node} still holds a lease from another meta leader: stop that one if it still runs, ` +
        "and retry when the lease has expired",
    );
  }
  const store = oneStore(input, problems);
  const held = Map.groupBy(
    [...answers].flatMap(([node, { replicas }]) => replicas.map((report) => ({ node, report }))),
    ({ report }) => report.partition,
  );
  const outdated = outdatedServers(held);
  const tables: RecoveredTable[] = mergeTables(input, problems, lines).map((described) => {
    const split = splitFound(described, answers);
    const { info } = split;
    const found = rebuildPartitions(split, held, input);
    problems.push(...found.problems);
    lines.push(...found.lines, ...revivalNotes(info, answers, outdated));
    return { info, configs: found.configs };
  });
  if (tables.length === 0) problems.push("No server has a table: there is nothing to rebuild");
  renameClashes(tables, lines);
  for (const { info, configs } of tables) {
    lines.push(
      `Table ${info.tableId} "${info.name}", ${info.status}: ${configs.length} partitions`,
    );
  }
  if (tables.length > 0) {
    const numbers = [...answers.values()].flatMap((stock) => stock.tables.map((t) => t.tableId));
    tables.push(numberHolder(Math.max(...numbers), input.now));
  }
  return { store, tables, problems, lines };
}

function oneStore({ answers, own }: RecoveryInput, problems: string[]): string {
  const byStore = new Map<string, NodeId[]>();
  for (const [node, { store }] of answers) {
    if (store !== "" && !own.has(store)) byStore.set(store, [...byStore.get(store) ?? [], node]);
  }
  if (byStore.size > 1) {
    const text = [...byStore].map(([store, nodes]) => `${store}: ${listNames(nodes)}`).join("; ");
    problems.push(
      `The servers hold data of different metadata stores; name only the servers of one with -s (${text})`,
    );
  }
  return [...byStore.keys()][0] ?? "";
}

/** The newest description of each table, by number. */
function mergeTables(
  { answers, skipLostPartitions }: RecoveryInput,
  problems: string[],
  lines: string[],
): TableInfo[] {
  const undescribed = new Map<TableId, NodeId>();
  const newest = new Map<TableId, { readonly info: TableInfo; readonly node: NodeId }>();
  for (const [node, { tables }] of answers) {
    for (const info of tables) {
      // Replicas come first: a server that ended a moment later has no more than the number of their table.
      if (info.partitionCount === 0 && info.createdAt === 0) {
        undescribed.set(info.tableId, node);
        continue;
      }
      const known = newest.get(info.tableId);
      // A description without a creation time was put together from a replica's directory alone.
      const differs = known !== undefined && (!haveSplit(known.info, info, answers) ||
        (known.info.createdAt !== info.createdAt && known.info.createdAt * info.createdAt > 0));
      if (differs) {
        problems.push(
          `Table ${info.tableId} has ${info.partitionCount} partitions on ${node} and ` +
            `${known.info.partitionCount} on ${known.node}, or was created twice; leave one of them out with -s`,
        );
      }
      if (known === undefined || isNewer(info, known.info)) {
        newest.set(info.tableId, { info, node });
      }
    }
  }
  for (const [table, node] of undescribed) {
    if (newest.has(table)) continue;
    const what =
      `No server knows the partition count of table ${table}, of which ${node} has replicas`;
    if (skipLostPartitions) lines.push(`${what}: it is skipped`);
    else problems.push(`${what}: find one that does, or skip lost partitions to leave it out (-l)`);
  }
  return [...newest.values()].map(({ info }) => settled(info)).sort((a, b) =>
    a.tableId - b.tableId
  );
}

/** Whether both are one table, or a replica proves that one became the other by a split. */
function haveSplit(a: TableInfo, b: TableInfo, answers: RecoveryInput["answers"]): boolean {
  const count = Math.max(a.partitionCount, b.partitionCount);
  return a.partitionCount === b.partitionCount ||
    reportsOf(a.tableId, answers).some((report) => report.count === count);
}

function reportsOf(tableId: TableId, answers: RecoveryInput["answers"]): ReplicaReport[] {
  return [...answers.values()].flatMap(({ replicas }) => replicas)
    .filter(({ partition }) => tableOf(partition) === tableId);
}

/** A table, and how many partitions there are to rebuild: more than it has while it is being split. */
interface FoundSplit {
  readonly info: TableInfo;
  readonly partitions: number;
}

/** How far a split was when the store was lost: who has become two has the doubled own count (replication.md, §18). */
function splitFound(info: TableInfo, answers: ReadonlyMap<NodeId, Stock>): FoundSplit {
  const reports = reportsOf(info.tableId, answers);
  const count = Math.max(info.partitionCount, ...reports.map((report) => report.count));
  if (count === info.partitionCount) return { info, partitions: count };
  const before = count / 2;
  const parents = reports.filter((report) => report.count === count)
    .map(({ partition }) => indexOf(partition) % before);
  // They become two in the order of their indices.
  const done = Math.max(...parents) + 1;
  const isOver = done === before;
  return {
    info: {
      ...info,
      partitionCount: isOver ? count : before,
      splitTo: isOver ? 0 : count,
    },
    partitions: before + done,
  };
}

function isNewer(a: TableInfo, b: TableInfo): boolean {
  return a.revision > b.revision || (a.revision === b.revision && a.createdAt > b.createdAt);
}

/** Servers hear of a table that is being made before it is ready; its partitions are there now, or empty. */
function settled(info: TableInfo): TableInfo {
  const isWaiting = info.status === "creating" || info.status === "recalling";
  const name = nameProblem(info.name) === undefined ? info.name : `table_${info.tableId}`;
  return {
    ...info,
    name,
    envs: withoutGuests(info.envs),
    status: isWaiting ? "available" : info.status,
  };
}

/** Of two living tables with one name the older one gets another. */
function renameClashes(tables: { info: TableInfo }[], lines: string[]): void {
  const taken = new Set<string>();
  for (const entry of tables.toReversed()) {
    const { info } = entry;
    if (info.status === "dropped") continue;
    if (taken.has(info.name)) {
      entry.info = { ...info, name: `${info.name}__${info.tableId}` };
      lines.push(`Two tables have the name "${info.name}": table ${info.tableId} is renamed`);
    }
    taken.add(entry.info.name);
  }
}

/** A dropped table without partitions: numbers up to its own are never given to a new one. */
function numberHolder(last: TableId, now: number): RecoveredTable {
  const tableId = last + TABLE_STEP;
  const info: TableInfo = {
    tableId,
    name: `__drop_holder__${tableId}`,
    status: "dropped",
    partitionCount: 0,
    maxReplicaCount: 1,
    envs: new Map(),
    createdAt: now,
    droppedAt: now,
    expiresAt: now,
    revision: 0,
    splitTo: 0,
    splitPaused: false,
    splitHeld: [],
  };
  return { info, configs: [] };
}

interface Held {
  readonly node: NodeId;
  readonly report: ReplicaReport;
}

/** The replicas that were found of each partition. */
type HeldReplicas = ReadonlyMap<PartitionId, readonly Held[]>;

/** The servers that are behind another one in every partition that they share. */
function outdatedServers(held: HeldReplicas): Set<NodeId> {
  const [behind, current] = [new Set<NodeId>(), new Set<NodeId>()];
  for (const copies of held.values().filter(({ length }) => length > 1)) {
    for (const { node, report: { ballot, maxPrepared } } of copies) {
      const isBehind = copies.some(({ report }) =>
        report.ballot > ballot || report.committed > maxPrepared
      );
      (isBehind ? behind : current).add(node);
    }
  }
  return behind.difference(current);
}

/** A server that was away when a table was dropped still describes it as available. */
function revivalNotes(
  { tableId, name, status }: TableInfo,
  answers: RecoveryInput["answers"],
  outdated: ReadonlySet<NodeId>,
): string[] {
  const nodes = [...answers.values()]
    .filter(({ tables }) => tables.some((one) => one.tableId === tableId)).map(({ node }) => node);
  if (status !== "available" || !nodes.every((node) => outdated.has(node))) return [];
  return [
    `Only outdated servers know table "${name}" (${listNames(nodes)}): if it was dropped while ` +
    "they were away, drop it again after the recovery",
  ];
}

function rebuildPartitions(
  { info, partitions }: FoundSplit,
  held: HeldReplicas,
  { skipBadNodes, skipLostPartitions }: RecoveryInput,
): { configs: PartitionConfig[]; problems: string[]; lines: string[] } {
  const isDropped = info.status === "dropped" || info.status === "dropping";
  // An acknowledged write is on at least `minMembers` replicas, so one of this many has it.
  const needed = info.maxReplicaCount - minMembers(info.maxReplicaCount) + 1;
  const doubtful: string[] = [];
  const problems: string[] = [];
  const lines: string[] = [];
  const configs: PartitionConfig[] = [];
  for (let index = 0; index < partitions; index++) {
    const partition = partitionId(info.tableId, index);
    const copies = held.get(partition) ?? [];
    if (copies.length > 0) {
      configs.push(rebuild(partition, info.maxReplicaCount, copies, lines));
      // A partition with only corrupt replicas waits for an operator anyway.
      const intact = copies.filter(({ report }) => report.status !== "error").length;
      if (!isDropped && intact > 0 && intact < needed) doubtful.push(formatPartition(partition));
      continue;
    }
    configs.push(emptyConfig(partition, info.maxReplicaCount));
    if (isDropped) continue;
    const what = `No server holds a replica of ${formatPartition(partition)} of "${info.name}"`;
    if (skipLostPartitions) lines.push(`${what}: it becomes empty`);
    else problems.push(`${what}: find its server, or skip lost partitions to make it empty (-l)`);
  }
  if (doubtful.length > 0) {
    const what = `Fewer than ${needed} intact replicas were found of ${listNames(doubtful)} of ` +
      `"${info.name}", so acknowledged writes may be missing, or the table may have been dropped`;
    if (skipBadNodes) lines.push(what);
    else problems.push(`${what}: start the other servers, or accept the loss with -b`);
  }
  return { configs, problems, lines };
}

/** A configuration that all have lost: a server that proves to be complete gets it back. */
function rebuild(
  partition: PartitionId,
  maxReplicaCount: number,
  copies: readonly Held[],
  lines: string[],
): PartitionConfig {
  const committed = Math.max(...copies.map(({ report }) => report.committed));
  const sorted = copies.toSorted((a, b) => compareHeld(a.report, b.report, committed));
  const best = sorted.at(-1)!;
  const longest = Math.max(...copies.map(({ report }) => report.maxPrepared));
  if (longest > best.report.maxPrepared) {
    const { node, report: { maxPrepared, mutationBallot } } = best;
    lines.push(
      `${formatPartition(partition)}: ${node} becomes primary with decree ${maxPrepared} of ` +
        `ballot ${mutationBallot}; decrees up to ${longest} belong to an older ballot and were ` +
        "not committed",
    );
  }
  const ballot: Ballot = Math.max(...copies.map(({ report }) => report.ballot)) + BALLOT_STEP;
  return {
    partition,
    ballot,
    primary: NO_NODE,
    secondaries: [],
    lastDrops: sorted.slice(-LAST_DROPS_MAX).map(({ node }) => node),
    maxReplicaCount,
    committedHint: committed,
    // Who was no member any more when the partition became two must not lead with the count of before.
    count: Math.max(...copies.map(({ report }) => report.count)),
  };
}

/**
 * Less complete first. A replica whose newest mutation has the larger ballot took part in a later reign, and
 * what a reign began with holds everything committed before (I8); decrees alone prove nothing, because a lost
 * primary may have logged a tail that no other has (§10.4). A replica that is damaged, or lacks what was committed, comes
 * before everybody else.
 */
export function compareHeld(a: ReplicaReport, b: ReplicaReport, committed: number): number {
  const lacksA = a.maxPrepared < committed ? 1 : 0;
  const lacksB = b.maxPrepared < committed ? 1 : 0;
  const [damagedA, damagedB] = [a, b].map(({ status }) => status === "error" ? 1 : 0);
  return damagedB! - damagedA! || lacksB - lacksA || a.mutationBallot - b.mutationBallot ||
    a.maxPrepared - b.maxPrepared || a.committed - b.committed || a.ballot - b.ballot;
}
