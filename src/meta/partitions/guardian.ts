// The next step of one partition towards health, chosen from what is known and nothing else.
// Invariant: a step is proposed only if it is possible under the current configuration, and a
// partition that lost every member is given only to a server that provably was among the last.
// Rules: docs/internals/meta.md, "Cure".

import { NO_NODE, type NodeId } from "../../base/ids.ts";
import { minMembers } from "../../schema/partition_config.ts";
import type { PartitionConfig } from "../../schema/types.ts";
import type {
  Action,
  ClusterState,
  Dropped,
  PartitionState,
  TableState,
} from "../state/cluster_state.ts";
import type { Complaints } from "../state/complaints.ts";
import { isMember, membersOf } from "../state/config_change.ts";
import type { DegradationDetector } from "../state/degradation.ts";
import { type Crowding, crowdingOf, hostLimit, type Place, placeOf } from "../state/domains.ts";
import {
  type FailureDetector,
  hasNoDisk,
  isFull,
  type NodeState,
} from "../state/failure_detector.ts";
import type { MetaSettings } from "../state/io.ts";
import { isHandedOver, isHeld, isNextParent } from "./split.ts";
import { type DiskUse, fits, noSpaceText, Utilization } from "../state/disk_use.ts";
import {
  type Candidates,
  formerLeaderOf,
  haveReported,
  lacksCommitted,
  successorsOf,
} from "./successors.ts";
import { CopyPriority } from "../../schema/copy_priority.ts";
import { hasPlace } from "./places.ts";

/** With `replica-assign-delay = "auto"`, a smaller replica is so cheap to copy that redundancy comes first. */
const LARGE_REPLICA_BYTES = 64 * 1024 * 1024;
const SHORT_DELAY_MS = 30_000;
/** Covers an absence of five minutes, and the recovery of the server's logs. */
const REBOOT_DELAY_MS = 7 * 60_000;
/** How long it waits for several members whose running servers have lost their replicas at the same time. */
const SHARED_OUTAGE_MS = 10_000;

/** What to do next. */
export type Cure =
  | { readonly kind: "healthy" }
  /** Meta itself writes a configuration without its dead primary. */
  | { readonly kind: "removePrimary"; readonly node: NodeId }
  /** Meta itself makes the primary that it took out a member again. */
  | { readonly kind: "takeBack"; readonly node: NodeId }
  | {
    readonly kind: "propose";
    readonly change: Action["change"];
    readonly target: NodeId;
    readonly node: NodeId;
  }
  /**
   * Nothing can be done now. `retrySoon`: another partition's progress makes room. `hasSearched`: all servers were looked
   * at, which takes time.
   */
  | {
    readonly kind: "wait";
    readonly reason: string;
    /** When it ends at the latest, monotonic ms. */
    readonly until?: number;
    readonly retrySoon?: boolean;
    readonly hasSearched?: boolean;
    /** A server would qualify if it had more disk space. */
    readonly lacksSpace?: boolean;
  };

/** What a choice depends on. */
export interface CureContext {
  readonly cluster: ClusterState;
  readonly detector: FailureDetector;
  readonly complaints: Complaints;
  /** Servers that an operator empties: they get nothing new. */
  readonly drained: ReadonlySet<NodeId>;
  /** Servers that an operator declared gone for good. */
  readonly forgotten: ReadonlySet<NodeId>;
  /** Servers that keep what they have and get no new replica. */
  readonly blackList: ReadonlySet<NodeId>;
  /** Whether a server is degraded or an operator excluded it: it keeps only what a partition cannot do without. */
  readonly isExcluded: (node: NodeId) => boolean;
  /** When an excluded server is readmitted if it stays healthy, in monotonic ms; Infinity if it has not recovered. */
  readonly readmissionAt: (node: NodeId) => number;
  /** The size of a new replica of a partition. */
  readonly bytesOf: (table: TableState, p: PartitionState) => number;
  readonly health: Pick<
    DegradationDetector,
    "findingOf" | "reportOf" | "blocksWrites" | "isLinkDown"
  >;
  readonly settings: MetaSettings;
  /** Monotonic ms. */
  readonly now: number;
}

/** What is asked of a partition; an operator also asks what would be possible in its next configuration. */
type Subject = Candidates & Pick<PartitionState, "partition">;

/** Whether a proposal still makes sense under the current configuration (rule 0). */
export function isPossible(
  c: CureContext,
  table: TableState,
  p: Subject,
  action: Action,
): boolean {
  const { config } = p;
  const { change, node, target } = action;
  if (!c.detector.isAlive(target)) return false;
  const byPrimary = config.primary === target;
  switch (change) {
    case "ASSIGN_PRIMARY":
      if (target !== node || config.primary !== NO_NODE) return false;
      // An operator may also choose a member that does not lead by itself because it may lack something.
      return config.secondaries.length === 0 ||
        (action.source === "operator" && config.secondaries.includes(node));
    case "UPGRADE_TO_PRIMARY":
      if (target !== node || config.primary !== NO_NODE) return false;
      return config.secondaries.includes(node) && mayLead(c, p, node);
    case "ADD_SECONDARY":
    case "ADD_SECONDARY_FOR_LB": {
      const extra = change === "ADD_SECONDARY_FOR_LB" ? 1 : 0;
      const room = config.secondaries.length + 1 < config.maxReplicaCount + extra;
      if (c.isExcluded(node) && action.source !== "operator" && !isNeeded(c, config, node)) {
        return false;
      }
      if (action.source === "cure" && c.health.isLinkDown(target, node)) return false;
      return byPrimary && room && !isMember(config, node) && c.detector.isAlive(node);
    }
    case "DOWNGRADE_TO_SECONDARY":
      return byPrimary && node === target;
    case "DOWNGRADE_TO_INACTIVE":
      // Against a dead secondary; an operator may mean an alive one.
      return byPrimary && isMember(config, node) &&
        (action.source === "operator" || !c.detector.isAlive(node) ||
          mayDropExcluded(c, config, node));
    case "REMOVE":
      // A move ends here; if another member was lost meanwhile, the old one stays.
      if (action.source === "balance" && !hasSpare(c, config)) return false;
      return byPrimary && isMember(config, node);
    case "PRIMARY_FORCE_UPDATE_BALLOT":
      return byPrimary && node === target && config.maxReplicaCount !== table.info.maxReplicaCount;
    case "SPLIT":
      return byPrimary && node === target && maySplit(c, table, p);
    case "UPGRADE_TO_SECONDARY":
    case "DROP_PARTITION":
      return false;
  }
}

/** Whether a member still holds everything: it may have started again since it was asked to lead. */
function mayLead(c: CureContext, p: Subject, node: NodeId): boolean {
  const successors = successorsOf(c.detector, p);
  return "nodes" in successors && successors.nodes.includes(node);
}

/** It is its turn, and every member is there to make its part of the child (§18). */
function maySplit(c: CureContext, table: TableState, p: Subject): boolean {
  if (!isNextParent(table, p) || isHeld(table, p) || isHandedOver(table)) return false;
  const members = membersOf(p.config);
  return members.length === p.config.maxReplicaCount &&
    members.every((node) => c.detector.isAlive(node) && !isLeaving(c, node));
}

/** Whether enough members remain without any one of them. */
function hasSpare(c: CureContext, config: PartitionConfig): boolean {
  return c.detector.aliveMembers(config) > config.maxReplicaCount;
}

/**
 * The next step (rules 1-5). The caller has checked that nothing is in flight and the table is
 * available.
 */
export function chooseCure(c: CureContext, table: TableState, p: PartitionState): Cure {
  const { config } = p;
  if (config.primary === NO_NODE) {
    if (config.secondaries.length > 0) return upgradeSecondary(c, table, p);
    return config.lastDrops.length === 0 ? assignNew(c, table, p) : assignLost(c, p);
  }
  if (!c.detector.isAlive(config.primary)) return replacePrimary(c, p);
  const target = config.primary;
  if (shouldHandOver(c, p)) {
    return { kind: "propose", change: "DOWNGRADE_TO_SECONDARY", target, node: target };
  }
  // The primary itself removes a dead secondary: it alone knows what is still uncommitted.
  const dead = config.secondaries.find((node) =>
    !c.detector.isAlive(node) && !keepsPlace(c, config, node)
  );
  if (dead !== undefined) {
    return { kind: "propose", change: "DOWNGRADE_TO_INACTIVE", target, node: dead };
  }
  const awaited = config.secondaries.find((node) => c.detector.isAwaited(node));
  if (awaited !== undefined) return { kind: "wait", reason: `${awaited} is expected back` };
  if (config.maxReplicaCount !== table.info.maxReplicaCount) {
    return { kind: "propose", change: "PRIMARY_FORCE_UPDATE_BALLOT", target, node: target };
  }
  const excluded = config.secondaries.find((node) => mayDropExcluded(c, config, node));
  if (excluded !== undefined) {
    return { kind: "propose", change: "DOWNGRADE_TO_INACTIVE", target, node: excluded };
  }
  const members = config.secondaries.length + 1;
  if (members < config.maxReplicaCount) return addSecondary(c, table, p);
  if (members > config.maxReplicaCount) {
    const most = best(config.secondaries, (node) => [
      c.drained.has(node) ? 0 : 1,
      ...crowdingWith(c, membersOf(config).filter((member) => member !== node)),
      -c.cluster.load(node).replicas,
    ])!;
    return { kind: "propose", change: "REMOVE", target, node: most };
  }
  const replacement = membersOf(config).some(c.isExcluded)
    ? replaceExcluded(c, table, p)
    : undefined;
  if (replacement !== undefined) return replacement;
  if (maySplit(c, table, p)) return { kind: "propose", change: "SPLIT", target, node: target };
  return { kind: "healthy" };
}

/** The step that must not wait for the copy to `learner`, if there is one. */
export function quickCure(
  c: CureContext,
  table: TableState,
  p: PartitionState,
  learner: NodeId,
): Cure | undefined {
  const { config } = p;
  const blocking = config.secondaries.find((node) =>
    (!c.detector.isAlive(node) && !keepsPlace(c, config, node)) || mayDropExcluded(c, config, node)
  );
  if (blocking !== undefined) {
    return {
      kind: "propose",
      change: "DOWNGRADE_TO_INACTIVE",
      target: config.primary,
      node: blocking,
    };
  }
  const isQuick = (node: NodeId): boolean => node !== learner && needsOnlyLog(p, node);
  const isShort = config.secondaries.length + 1 < config.maxReplicaCount;
  if (!isShort || !p.dropped.some(({ node }) => isQuick(node))) return undefined;
  if (priorityOf(c, p, learner) === CopyPriority.CATCH_UP) return undefined;
  const cure = addSecondary(c, table, p);
  return cure.kind === "propose" && isQuick(cure.node) ? cure : undefined;
}

/** Whether a member that has not booted since a power failure stays, because writes could not resume without it anyway. */
export function keepsPlace(c: CureContext, config: PartitionConfig, node: NodeId): boolean {
  return c.detector.isAwaited(node) &&
    c.detector.aliveMembers(config) < Math.max(2, writeMinimum(c, config));
}

/** The fewest members with which a partition accepts writes, whichever of them is the primary. */
function writeMinimum(c: CureContext, config: PartitionConfig): number {
  const configured = membersOf(config).map((node) => c.health.reportOf(node)?.minMembers ?? 0);
  return Math.max(minMembers(config.maxReplicaCount), ...configured);
}

/** Whether a partition needs another member so badly that an excluded server is better than none. */
function lacksMembers(c: CureContext, config: PartitionConfig): boolean {
  return writingMembers(c, config) < keptMembers(c, config);
}

/** Whether a server is excluded and its disk is full or stalled. Unlike a slow member, it does not help to accept writes. */
function blocksWrites(c: CureContext, node: NodeId): boolean {
  return c.isExcluded(node) && c.health.blocksWrites(node);
}

function writingMembers(c: CureContext, config: PartitionConfig): number {
  return membersOf(config).filter((node) => !blocksWrites(c, node)).length;
}

/** Whether an excluded server should join a partition. */
export function isNeeded(c: CureContext, config: PartitionConfig, node: NodeId): boolean {
  return lacksMembers(c, config) && !blocksWrites(c, node);
}

/**
 * Whether an excluded server should keep its replica current, because the partition would need it after one more failure. Like
 * any other server, it starts no snapshot while another member is expected back.
 */
export function shouldTrail(
  c: CureContext,
  table: TableState,
  p: PartitionState,
  node: NodeId,
): boolean {
  const { config, dropped } = p;
  const isCandidate = dropped.some((one) => one.node === node) ||
    c.detector.aliveCount <= config.maxReplicaCount;
  return config.secondaries.length + 1 < config.maxReplicaCount && isCandidate &&
    !lacksMembers(c, config) && !blocksWrites(c, node) && isAvailable(c, node) &&
    mayJoin(c, config, node) &&
    (needsOnlyLog(p, node) || p.reports.get(node)?.status === "learner" ||
      !awaitsOther(c, table, p, node));
}

/** Whether a partition is waiting for the return of a lost member other than `node`. */
function awaitsOther(c: CureContext, table: TableState, p: PartitionState, node: NodeId): boolean {
  const newest = p.dropped.at(-1);
  return newest !== undefined && newest.node !== node &&
    !isUrgent(c, p.config, newest, c.bytesOf(table, p));
}

/** The number of members below which an exclusion never takes a partition. It never leaves a single copy of several. */
function keptMembers(c: CureContext, config: PartitionConfig): number {
  const { maxReplicaCount } = config;
  if (c.settings.degradedServers === "replace") return maxReplicaCount;
  return Math.min(maxReplicaCount, Math.max(2, writeMinimum(c, config)));
}

/** Whether a secondary is excluded, and enough members remain that are alive and not shutting down. */
function mayDropExcluded(c: CureContext, config: PartitionConfig, node: NodeId): boolean {
  if (!c.isExcluded(node) || node === config.primary) return false;
  const staying = membersOf(config).filter((member) =>
    member !== node && c.detector.isAlive(member) && !isLeaving(c, member) &&
    (!blocksWrites(c, member) || blocksWrites(c, node))
  );
  return staying.length >= keptMembers(c, config);
}

/** A partition that cannot do without its excluded member first gets an additional one, if a server can take it. */
function replaceExcluded(c: CureContext, table: TableState, p: PartitionState): Cure | undefined {
  const { config } = p;
  const leaving = membersOf(config).findLast(c.isExcluded)!;
  const rest = {
    ...config,
    primary: config.primary === leaving ? NO_NODE : config.primary,
    secondaries: config.secondaries.filter((node) => node !== leaving),
  };
  const node = chooseNewMember(c, table, p, rest);
  return node === undefined ? undefined : addLearner(c, p, node, "ADD_SECONDARY_FOR_LB");
}

/** A dead primary stays a member until another one can lead: perhaps only it can. */
export function replacePrimary(c: CureContext, p: PartitionState): Cure {
  const { config } = p;
  const successors = config.secondaries.length === 0 ? undefined : successorsOf(c.detector, p);
  if (successors !== undefined && "reason" in successors) {
    return { kind: "wait", reason: `${config.primary} is dead; ${successors.reason}` };
  }
  return { kind: "removePrimary", node: config.primary };
}

/** Whether the primary is about to end or is excluded, and another member can lead instead. */
export function shouldHandOver(c: CureContext, p: PartitionState): boolean {
  const { config } = p;
  if (config.primary === NO_NODE) return false;
  const { reports } = p;
  if (!isLeaving(c, config.primary)) {
    // It stays a candidate, so it would be chosen again and again unless another member is certain to qualify.
    return c.isExcluded(config.primary) && config.secondaries.some((node) => {
      const report = reports.get(node);
      const isBetter = canTake(c, node) ||
        (blocksWrites(c, config.primary) && isAvailable(c, node) && !blocksWrites(c, node));
      return isBetter && c.detector.get(node)!.collected &&
        report?.restarted !== true && !lacksCommitted(config, report);
    });
  }
  return config.secondaries.some((node) =>
    isAvailable(c, node) && !lacksCommitted(config, reports.get(node))
  );
}

/** Whether a member that is about to end should wait: it leads, or none does yet. */
export function awaitsSuccessor(c: CureContext, p: PartitionState, node: NodeId): boolean {
  const { config } = p;
  if (config.primary === node) return shouldHandOver(c, p);
  if (config.primary !== NO_NODE || !config.secondaries.includes(node)) return false;
  return config.secondaries.some((other) => other !== node && isAvailable(c, other));
}

function isLeaving(c: CureContext, node: NodeId): boolean {
  return c.detector.get(node)?.stats?.draining === true;
}

/** Rule 1: of those that hold everything that was committed, the least loaded one leads. */
function upgradeSecondary(c: CureContext, table: TableState, p: PartitionState): Cure {
  const successors = successorsOf(c.detector, p);
  if ("reason" in successors) {
    // Another one could lead when the dead primary was taken out, and has ended before it did. One that has not
    // reported yet may have gone on, or have nothing left and leave.
    const { config } = p;
    const node = formerLeaderOf(p);
    // A new leader of meta believes for a while that everybody is alive.
    const isAlive = c.detector.isAlive(node) && c.detector.incarnation(node) !== 0;
    const isBack = isAlive && !isMember(config, node) && haveReported(c.detector, config);
    if (!isBack) return { kind: "wait", reason: successors.reason };
    if (!isDamagedAndAhead(p, node)) return { kind: "takeBack", node };
    const what =
      `${node} was the last primary, and came back with a corrupt replica that is newer than the ` +
      "others";
    return { kind: "wait", reason: `${what}; an operator must decide` };
  }
  const node = best(successors.nodes, (name) => [
    avoidance(p, name),
    successors.behind.has(name) ? 1 : 0,
    isLeaving(c, name) ? 1 : 0,
    blocksWrites(c, name) ? 1 : 0,
    c.isExcluded(name) ? 1 : 0,
    // A drained server that leads serves the partition; one that is cut off commits nothing.
    // After a network outage, all candidates may count as cut off. They are then tried in turn.
    c.complaints.convictionLeftMs(name, c.now, c.settings.graceMs),
    canTake(c, name) ? 0 : 1,
    unstable(c, name),
    ...primaryCost(c, table, name),
  ])!;
  return { kind: "propose", change: "UPGRADE_TO_PRIMARY", target: node, node };
}

/** 0 for a candidate that has not failed, and more the later it failed, so that all candidates are tried in turn. */
function avoidance(p: PartitionState, node: NodeId): number {
  return p.avoid.indexOf(node) + 1;
}

/** Whether the damaged replica of a server may be the only one that has the last writes. */
function isDamagedAndAhead({ config, reports }: PartitionState, node: NodeId): boolean {
  const held = reports.get(node);
  if (held?.status !== "error") return false;
  return config.secondaries.every((member) => {
    const { mutationBallot = 0, maxPrepared = 0 } = reports.get(member) ?? {};
    return mutationBallot < held.mutationBallot ||
      (mutationBallot === held.mutationBallot && maxPrepared < held.maxPrepared);
  });
}

/** Rule 2: a new partition. */
function assignNew(c: CureContext, table: TableState, p: PartitionState): Cure {
  const bytes = c.bytesOf(table, p);
  const unevenness = unevennessOf(c, bytes);
  const qualifies = (node: NodeId): boolean => canTake(c, node) && !c.blackList.has(node);
  const may = (state: NodeState) =>
    qualifies(state.node) && !isFull(state) && fits(state.diskUse, bytes);
  const onShard = primariesOnShardOf(table, p);
  const node = leastOf(c.detector.nodes, may, ({ node, diskUse, shardPorts }, cost) => {
    const ofTable = c.cluster.load(node, table.info.tableId);
    const all = c.cluster.load(node);
    cost[0] = avoidance(p, node);
    cost[1] = unstable(c, node);
    cost[2] = unevenness(diskUse);
    cost[3] = ofTable.primaries;
    cost[4] = shardPorts.length > 1 ? onShard(node, shardPorts.length) : ofTable.primaries;
    cost[5] = ofTable.replicas;
    cost[6] = all.primaries;
    cost[7] = all.replicas;
  });
  if (node === undefined) return noServer(c, "no server can accept a replica", bytes, qualifies);
  // A server makes a few at a time: what is asked of it too early is asked again and again, and then of others as well.
  const most = Math.max(1, c.settings.addSecondaryMax);
  if (c.cluster.assigning(node) >= most) return takesInOthers(node);
  return { kind: "propose", change: "ASSIGN_PRIMARY", target: node, node };
}

/** Counts a table's primaries, including proposed ones, on the shard of a server that would run a partition. */
function primariesOnShardOf(
  table: TableState,
  p: PartitionState,
): (node: NodeId, shards: number) => number {
  const byShardCount = new Map<number, Map<NodeId, number>>();
  return (node, shards) => {
    let counts = byShardCount.get(shards);
    if (counts === undefined) {
      byShardCount.set(shards, counts = new Map());
      for (let i = table.partitions.indexOf(p) % shards; i < table.partitions.length; i += shards) {
        const { config, actions: [action] } = table.partitions[i]!;
        const primary = action?.change === "ASSIGN_PRIMARY" ? action.node : config.primary;
        counts.set(primary, (counts.get(primary) ?? 0) + 1);
      }
    }
    return counts.get(node) ?? 0;
  };
}

/** The cost of a replica for a server's disks: 0 unless they would be much fuller than those of the others. */
function unevennessOf(c: CureContext, bytes: number): (use: DiskUse | undefined) => number {
  const alive = c.detector.nodes.filter(({ alive }) => alive);
  const utilization = new Utilization(alive.map(({ diskUse }) => diskUse));
  return (use) => utilization.allows(use, bytes) ? 0 : utilization.of(use, bytes);
}

/** Waits for a server, and names one that lacks only the disk space. */
function noServer(
  c: CureContext,
  reason: string,
  bytes: number,
  qualifies: (node: NodeId) => boolean,
): Cure {
  const small = c.detector.nodes.find(({ node, diskUse }) =>
    !fits(diskUse, bytes) && qualifies(node)
  );
  if (small === undefined) return { kind: "wait", reason, hasSearched: true };
  const why = noSpaceText(small.node, small.diskUse!, bytes);
  return { kind: "wait", reason: `${reason}; ${why}`, hasSearched: true, lacksSpace: true };
}

function takesInOthers(node: NodeId): Cure {
  const reason = `${node} is receiving other replicas`;
  return { kind: "wait", reason, retrySoon: true, hasSearched: true };
}

/**
 * Rule 3, DDD: every member was lost. The last member holds everything that was ever committed: it leads
 * or none does, because meta has not heard what it committed alone.
 */
function assignLost(c: CureContext, p: PartitionState): Cure {
  const wait = (reason: string): Cure => ({ kind: "wait", reason });
  const { lastDrops, committedHint } = p.config;
  const isKnown = p.lastLeader !== NO_NODE;
  const last = isKnown ? p.lastLeader : lastDrops.at(-1)!;
  // Of several, the last may have left because it lacked something. One that an operator declared gone for good,
  // and that did not come back, cannot be asked.
  const previous = isKnown ? undefined : lastDrops.at(-2);
  const isGone = previous === undefined ||
    (c.forgotten.has(previous) && c.detector.get(previous) === undefined);
  for (const node of isGone ? [last] : [previous, last]) {
    const state = c.detector.get(node);
    if (state?.alive !== true) return wait(`${node} is dead`);
    if (!state.collected) return wait(`${node} has not reported its replicas`);
  }
  const report = p.reports.get(last);
  const isOnFailedDisk = report?.status === "error" && report.disk === "" &&
    c.detector.get(last)!.stats?.disks.some(({ state }) => state === "bad") === true;
  if (isOnFailedDisk) {
    return wait(
      `${last} has the last writes on a failed disk; the partition resumes when that disk works ` +
        "again, and ddd_diagnose shows the alternatives",
    );
  }
  // Its disk may only not be mounted.
  if (report === undefined || report.status === "error") {
    const what = report === undefined ? "without its replica" : "with a corrupt replica";
    return wait(
      `${last} came back ${what}, and others may lack its last writes; an operator must decide`,
    );
  }
  // Its ballot proves nothing: a former member learns newer ballots from configurations it is not in, and a member
  // may have died before it heard of its last one.
  const committed = Math.max(committedHint, ...p.reports.values().map((one) => one.committed));
  if (report.maxPrepared < committed) {
    const what = `decree ${committed} was committed, but only ${report.maxPrepared} is left`;
    return wait(`${what}; an operator must decide`);
  }
  return { kind: "propose", change: "ASSIGN_PRIMARY", target: last, node: last };
}

/** Rule 4: too few secondaries. */
function addSecondary(c: CureContext, table: TableState, p: PartitionState): Cure {
  const { config, dropped } = p;
  const newest = dropped.at(-1);
  const propose = (node: NodeId): Cure => addLearner(c, p, node, "ADD_SECONDARY");
  const bytes = c.bytesOf(table, p);
  // A former member that still has its replica only catches up.
  const hasSpace = (node: NodeId): boolean =>
    p.reports.bytesOf(node) > 0 ||
    fits(c.detector.get(node)?.diskUse, bytes, isEndangered(c, config));
  const qualifies = (node: NodeId): boolean => canTake(c, node) && mayJoin(c, config, node);
  const usable = (node: NodeId) => qualifies(node) && hasSpace(node);
  const isTrusted = (node: NodeId): boolean => avoidance(p, node) === 0 && unstable(c, node) === 0;
  const isFresh = (state: NodeState) => !isFull(state) && usable(state.node);
  const mayReturn = (node: NodeId): boolean =>
    c.isExcluded(node) && isNeeded(c, config, node) && isAvailable(c, node) &&
    mayJoin(c, config, node) && hasSpace(node);
  const isLogKnown = knowsLogStart(c, p, bytes);
  const returned = dropped.findLast(({ node, at }) =>
    (isLogKnown || at >= newest!.at - SHARED_OUTAGE_MS) && needsOnlyLog(p, node) &&
    usable(node) && isTrusted(node)
  );
  if (returned !== undefined) return propose(returned.node);
  // Writes have stopped, and a slow server that has the data ends that sooner than a rebuild.
  const slow = writingMembers(c, config) >= writeMinimum(c, config)
    ? undefined
    : dropped.findLast(({ node }) =>
      mayReturn(node) && node !== p.avoid.at(-1) && c.health.findingOf(node).cause !== "network"
    );
  if (slow !== undefined) return propose(slow.node);
  // Beside a running copy, a doubtful server delays nothing, and it may end the outage at once.
  const doubtful = isEndangered(c, config) && p.actions.length > 0
    ? best(
      dropped.map(({ node }) => node).filter((node) => needsOnlyLog(p, node) && usable(node)),
      (node) => [avoidance(p, node)],
    )
    : undefined;
  if (doubtful !== undefined) return propose(doubtful);
  if (
    newest !== undefined && !isUrgent(c, config, newest, bytes) &&
    (!c.detector.isAlive(newest.node) || hasSpace(newest.node))
  ) {
    // It is expected back; its data is nearly complete.
    const { node } = newest;
    const isOther = (state: NodeState) => state.node !== node && isFresh(state);
    const isBest = unstable(c, node) === 0 || ![...c.detector.nodes].some(isOther);
    if (canTake(c, node) && isBest) return propose(node);
    const until = newest.at + assignDelayMs(c, config, newest, bytes);
    return { kind: "wait", reason: `${node} is expected back`, until };
  }
  const until = sharedOutageEnd(c, p);
  for (const { node, at } of [...dropped].reverse()) {
    // A server that left before the outage needs a snapshot like any other.
    const waits = until > c.now && c.now - at >= SHARED_OUTAGE_MS;
    if (!waits && usable(node) && isTrusted(node)) return propose(node);
  }
  if (until > c.now) return { kind: "wait", reason: "the lost members are expected back", until };
  const node = chooseNewMember(c, table, p, config) ??
    c.detector.nodes.find((state) =>
      mayReturn(state.node) && (!isFull(state) || p.reports.get(state.node) !== undefined)
    )?.node;
  if (node !== undefined) return propose(node);
  return noServer(c, "no other server can accept a replica", bytes, qualifies);
}

/**
 * Whether the primary's report tells if a server that left before the latest fault needs a snapshot. The log may have been
 * shortened since a report of an earlier ballot, so a partition that can wait for its lost member waits for a new report.
 */
function knowsLogStart(c: CureContext, p: PartitionState, bytes: number): boolean {
  const { config, dropped, reports } = p;
  const [report, newest] = [reports.get(config.primary), dropped.at(-1)];
  if (report?.logStart === undefined) return false;
  return report.ballot >= config.ballot || newest === undefined ||
    c.detector.isAlive(newest.node) || isUrgent(c, config, newest, bytes);
}

/**
 * Until when a partition waits for members that it has lost together although their servers are running, in monotonic ms.
 * Their storage is probably shared, and they return within seconds of each other.
 */
function sharedOutageEnd(c: CureContext, { config, dropped }: PartitionState): number {
  const recent = dropped.filter(({ node, at }) =>
    c.now - at < SHARED_OUTAGE_MS && c.detector.isAlive(node) && !c.isExcluded(node) &&
    !c.drained.has(node) && !c.blackList.has(node) && !c.health.isLinkDown(config.primary, node)
  );
  return recent.length < 2 ? -Infinity : recent[0]!.at + SHARED_OUTAGE_MS;
}

/** Whether the blacklist, the placement rules and its link to the primary let a server join these members. */
function mayJoin(c: CureContext, config: PartitionConfig, node: NodeId): boolean {
  return !isMember(config, node) && mayShareHost(c, config, node) && !c.blackList.has(node) &&
    !c.health.isLinkDown(config.primary, node);
}

/** The best server for a new replica beside the members of `config`. */
function chooseNewMember(
  c: CureContext,
  table: TableState,
  p: PartitionState,
  config: PartitionConfig,
): NodeId | undefined {
  const places = membersOf(config).map((node) => placeIn(c, node));
  const bytes = c.bytesOf(table, p);
  const unevenness = unevennessOf(c, bytes);
  const usesHeadroom = isEndangered(c, config);
  const may = (state: NodeState): boolean =>
    !isFull(state) && canTake(c, state.node) && mayJoin(c, config, state.node) &&
    fits(state.diskUse, bytes, usesHeadroom);
  return leastOf(
    c.detector.nodes,
    may,
    ({ node, place, diskUse, stalledUntil = -Infinity }, cost) => {
      cost[0] = avoidance(p, node);
      cost[1] = unstable(c, node) + (c.now < stalledUntil ? 1 : 0);
      cost[2] = cost[3] = cost[4] = 0;
      for (const { host, zone, rack } of places) {
        if (host === place.host) cost[2]++;
        if (zone === place.zone) cost[3]++;
        if (rack === place.rack) cost[4]++;
      }
      cost[5] = unevenness(diskUse);
      cost[6] = c.cluster.load(node, table.info.tableId).replicas;
      cost[7] = c.cluster.load(node).replicas;
    },
  );
}

/** How much members share failure domains. */
function crowdingWith(c: CureContext, members: readonly NodeId[]): Crowding {
  return crowdingOf(members.map((node) => placeIn(c, node)));
}

function placeIn(c: CureContext, node: NodeId): Place {
  return c.detector.get(node)?.place ?? placeOf(node, NO_LABELS);
}

/**
 * Whether the host of a server may hold one member more. Hosts that are down count: a partition rather waits for
 * them than gets two members that fail together.
 */
function mayShareHost(c: CureContext, config: PartitionConfig, node: NodeId): boolean {
  const { host } = placeIn(c, node);
  const there = membersOf(config).filter((member) => placeIn(c, member).host === host).length;
  if (there === 0) return true;
  const hosts = new Set<string>();
  for (const known of c.detector.nodes) {
    if (!c.drained.has(known.node)) hosts.add(placeIn(c, known.node).host);
  }
  return there < hostLimit(config.maxReplicaCount, hosts.size);
}

const NO_LABELS: ReadonlyMap<string, string> = new Map();

function isUrgent(
  c: CureContext,
  config: PartitionConfig,
  newest: Dropped,
  bytes: number,
): boolean {
  const members = writingMembers(c, config);
  const required = minMembers(config.maxReplicaCount);
  if (c.blackList.has(newest.node) || c.drained.has(newest.node)) return true;
  if (newest.isGivenUp === true) return true;
  if (c.detector.isAwaited(newest.node)) return false;
  if (c.isExcluded(newest.node) && lacksMembers(c, config)) return true;
  if (members < required && required < config.maxReplicaCount) return true;
  return c.now - newest.at > assignDelayMs(c, config, newest, bytes);
}

/** How long a partition waits for a lost member before it copies the replica to another server. */
function assignDelayMs(
  c: CureContext,
  config: PartitionConfig,
  { node, at }: Dropped,
  bytes: number,
): number {
  const { replicaAssignDelayMs } = c.settings;
  if (replicaAssignDelayMs !== "auto") return replicaAssignDelayMs;
  // The fault has ended, and the replica is intact. Only the recovery period keeps the server out.
  if (c.isExcluded(node) && c.readmissionAt(node) <= at + REBOOT_DELAY_MS) return REBOOT_DELAY_MS;
  const state = c.detector.get(node);
  const isAway = state?.alive !== true || !state.collected || isLeaving(c, node);
  const mayWait = isAway && !c.forgotten.has(node) && !isEndangered(c, config);
  return mayWait && bytes >= LARGE_REPLICA_BYTES ? REBOOT_DELAY_MS : SHORT_DELAY_MS;
}

/** Whether the partitions of an excluded server have waited for it, given the durations of its fault and of its exclusion. */
export function hasWaited(
  { replicaAssignDelayMs }: Pick<CureContext["settings"], "replicaAssignDelayMs">,
  faultMs: number,
  exclusionMs: number,
): boolean {
  if (replicaAssignDelayMs !== "auto") return exclusionMs <= replicaAssignDelayMs;
  return faultMs <= SHORT_DELAY_MS && exclusionMs <= REBOOT_DELAY_MS;
}

/** Whether a partition accepts no writes, or has a single copy left. */
function isEndangered(c: CureContext, config: PartitionConfig): boolean {
  return writingMembers(c, config) < Math.max(2, writeMinimum(c, config));
}

/** Whether a server can catch up without a snapshot. That is assumed until the primary has reported where its log starts. */
export function needsOnlyLog({ config, reports }: PartitionState, node: NodeId): boolean {
  const { status, copy, committed = 0, maxPrepared = 0 } = reports.get(node) ?? {};
  if (status === "error" || maxPrepared === 0 || (copy !== undefined && copy.phase !== "log")) {
    return false;
  }
  // A learner discards the mutations that it has only prepared. One without any committed mutation has none to compare.
  return Math.max(committed, 1) + 1 >= (reports.get(config.primary)?.logStart ?? 0);
}

/** Whether a partition is still getting its first members, and so has nothing to copy or to lose. */
function isNew(p: PartitionState): boolean {
  return p.config.lastDrops.length === 0 && p.reports.bytesOf(p.config.primary) === 0;
}

/** The {@link CopyPriority} of making a server a member. It changes with the partition's configuration. */
export function priorityOf(c: CureContext, p: PartitionState, node: NodeId): number {
  const { config, dropped } = p;
  if (writingMembers(c, config) >= config.maxReplicaCount) return CopyPriority.MOVE;
  const wasMember = dropped.some((one) => one.node === node && one.at > -Infinity);
  if (isNew(p) || (wasMember && needsOnlyLog(p, node))) return CopyPriority.CATCH_UP;
  return isEndangered(c, config) ? CopyPriority.ENDANGERED : CopyPriority.REPAIR;
}

/** Proposes a learner if its server has a place for it. An endangered partition does not wait for one. */
function addLearner(
  c: CureContext,
  p: PartitionState,
  node: NodeId,
  change: Action["change"],
): Cure {
  const priority = priorityOf(c, p, node);
  const isExempt = priority !== CopyPriority.MOVE && isEndangered(c, p.config) && !isNew(p);
  return isExempt || hasPlace(c.cluster, node, priority, c.settings.addSecondaryMax)
    ? { kind: "propose", change, target: p.config.primary, node }
    : takesInOthers(node);
}

/**
 * What speaks against a server where others can be chosen: 1 = it was restarted too often lately; 2 = it was cut off from
 * the others, which is worse, because as a primary it commits nothing.
 */
function unstable(c: CureContext, node: NodeId): number {
  if (c.complaints.isConvicted(node, c.now, c.settings.graceMs)) return 2;
  return c.detector.isUnstable(node, c.now) ? 1 : 0;
}

/** Whether a server may get a replica or a primary. */
function canTake(c: CureContext, node: NodeId): boolean {
  return isAvailable(c, node) && !c.isExcluded(node);
}

/** The same if there is no other choice. A server without a heartbeat to this leader is only believed to be alive. */
function isAvailable(c: CureContext, node: NodeId): boolean {
  const state = c.detector.get(node);
  return state !== undefined && state.alive && state.incarnation !== 0 &&
    state.stats?.draining !== true && !hasNoDisk(state) && !c.drained.has(node) &&
    !c.forgotten.has(node);
}

/** Primaries of the table, its replicas, all primaries, all replicas. */
function primaryCost(c: CureContext, table: TableState, node: NodeId): number[] {
  const ofTable = c.cluster.load(node, table.info.tableId);
  const all = c.cluster.load(node);
  return [ofTable.primaries, ofTable.replicas, all.primaries, all.replicas];
}

/** The element with the smallest cost, compared place by place; the first of equals. */
function best(nodes: readonly NodeId[], cost: (node: NodeId) => number[]): NodeId | undefined {
  let winner: { node: NodeId; cost: number[] } | undefined;
  for (const node of nodes) {
    const own = cost(node);
    if (winner === undefined || isSmaller(own, winner.cost)) winner = { node, cost: own };
  }
  return winner?.node;
}

/**
 * The same over all servers, of which there may be a thousand for each of a thousand partitions: `fill` writes the cost of
 * one into an array that is used again.
 */
function leastOf(
  nodes: Iterable<NodeState>,
  may: (state: NodeState) => boolean,
  fill: (state: NodeState, cost: number[]) => void,
): NodeId | undefined {
  let winner: NodeId | undefined;
  let least = [0, 0, 0, 0, 0, 0, 0, 0];
  let cost = [0, 0, 0, 0, 0, 0, 0, 0];
  for (const state of nodes) {
    // Few are better than all before them, and only those are looked at closely.
    fill(state, cost);
    if ((winner !== undefined && !isSmaller(cost, least)) || !may(state)) continue;
    winner = state.node;
    [least, cost] = [cost, least];
  }
  return winner;
}

function isSmaller(a: readonly number[], b: readonly number[]): boolean {
  for (let i = 0; i < a.length; i++) {
    if (a[i] !== b[i]) return a[i]! < b[i]!;
  }
  return false;
}
