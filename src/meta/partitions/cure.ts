// Keeps partitions on their way to health: repeats what is proposed, takes the next step when one
// has happened, tries another server when one does not happen. Proposals may be lost, late or
// repeated; ballots make that harmless. Invariant: nothing is proposed without the lead, or below
// level "steady"; only the removal of a dead primary goes on while the cluster is frozen. Rules:
// docs/internals/meta.md, "Cure".

import { formatPartition, NO_NODE, type NodeId, type PartitionId } from "../../base/ids.ts";
import type { ConfigChange, PartitionConfig } from "../../schema/types.ts";
import {
  type Action,
  addsLearner,
  NOT_WHOLE,
  type PartitionState,
  type TableState,
} from "../state/cluster_state.ts";
import { isMember, nextConfig } from "../state/config_change.ts";
import type { NodeState } from "../state/failure_detector.ts";
import {
  awaitsSuccessor,
  chooseCure,
  type CureContext,
  isNeeded,
  isPossible,
  keepsPlace,
  needsOnlyLog,
  priorityOf,
  quickCure,
  replacePrimary,
  shouldHandOver,
  shouldTrail,
} from "./guardian.ts";
import { allows } from "../state/levels.ts";
import {
  isExcluded,
  leads,
  levelNow,
  type MetaState,
  note,
  readmissionAt,
  type Reign,
} from "../state/meta_state.ts";
import { PartitionList } from "../state/partition_list.ts";
import { addReplica } from "../state/disk_use.ts";
import { addsReplica, replicaBytes } from "../state/replica_sizes.ts";
import { beginWork, type Work } from "../state/work.ts";
import { changeConfig, sendProposal } from "./update_config.ts";
import { dismissLearners } from "./learners.ts";
import { displacedBy } from "./places.ts";

/** Steps that give a partition another primary. */
const PASSES_ON: ReadonlySet<ConfigChange> = new Set([
  "DOWNGRADE_TO_SECONDARY",
  "UPGRADE_TO_PRIMARY",
]);

/** A member that is being added may copy much before its server reports it as a learner. */
const ADD_PATIENCE = 3;
/** For this long after a copy has stalled, other servers are preferred to its receiver. */
const STALLED_PAUSE_MS = 60_000;
/** An exclusion can last for days, so a server that is known to trail is proposed only once in this many intervals. */
const TRAIL_PATIENCE = 5;

/** A server was chosen among so many: that takes as long as a look at a partition. */
const CHOICES_PER_LOOK = 4;
/** Between two passes there is 1 ms for so many partitions: reports of servers ask for one all the time. */
const PARTITIONS_PER_MS = 100;
/** The same between two that look at whole partitions too: with 100,000 of them a pass is 0.3 s of work. */
const WHOLE_PER_MS = 10;
/** What it takes to pass one by, in looks. */
const PASSED_BY = 0.1;

/**
 * Looks at every partition.
 *
 * @param first Where to look before.
 * @param then What follows.
 */
export function cureAll(
  s: MetaState,
  reign: Reign,
  first: Iterable<PartitionId> = [],
  then: () => void = () => {},
): void {
  const { size } = reign.cluster;
  reign.nextCureAt = s.now.mono + Math.max(s.settings.cureIntervalMs, size / WHOLE_PER_MS);
  beginPass(s, reign, curing(s, reign, partitionsOf(reign.cluster, first), then));
}

/**
 * Looks at the partitions that need something. What makes others need something either changes their configuration, and
 * then they are looked at in the same step, or asks for {@link cureAll}.
 */
export function cureIll(s: MetaState, reign: Reign, then: () => void): void {
  beginPass(s, reign, curing(s, reign, illOf(reign.cluster), then));
}

function beginPass(s: MetaState, reign: Reign, pass: Work<void>): void {
  reign.nextIllAt = s.now.mono + s.settings.cureIntervalMs;
  reign.nextPassAt = s.now.mono + reign.cluster.size / PARTITIONS_PER_MS;
  beginWork(s, reign, "cure", pass);
}

/** @param partitions `undefined`: one was passed by. */
function* curing(
  s: MetaState,
  reign: Reign,
  partitions: Iterable<readonly [TableState, PartitionState] | undefined>,
  then: () => void,
): Work<void> {
  const choice = reign.detector.knownCount / CHOICES_PER_LOOK;
  for (const found of partitions) {
    if (found === undefined) {
      yield PASSED_BY;
      continue;
    }
    const [table, partition] = found;
    const effects = s.out.length;
    const { vainSearches } = reign;
    curePartition(s, reign, table, partition);
    const hasChosen = s.out.length > effects || reign.vainSearches > vainSearches;
    yield hasChosen ? 1 + choice : 1;
  }
  then();
}

function* illOf(
  cluster: Reign["cluster"],
): Generator<readonly [TableState, PartitionState] | undefined> {
  for (const table of cluster.tables.values()) {
    for (const partition of table.partitions) {
      yield isIll(table, partition) || isBusy(partition) ? [table, partition] : undefined;
    }
  }
}

/** Whether it was not found whole since its last change, or may have to be split. */
function isIll({ info }: TableState, { wholeSince }: PartitionState): boolean {
  return info.status === "available" && (wholeSince === NOT_WHOLE || info.splitTo !== 0);
}

function isBusy({ inFlight, actions }: PartitionState): boolean {
  return inFlight !== undefined || actions.length > 0;
}

function* partitionsOf(
  cluster: Reign["cluster"],
  first: Iterable<PartitionId>,
): Generator<readonly [TableState, PartitionState]> {
  for (const id of first) {
    const known = cluster.partition(id);
    if (known !== undefined) yield [known.table, known.partition];
  }
  for (const table of cluster.tables.values()) {
    for (const partition of table.partitions) yield [table, partition];
  }
}

/** Looks at one partition. */
export function curePartition(
  s: MetaState,
  reign: Reign,
  table: TableState,
  partition: PartitionState,
): void {
  const { actions } = partition;
  takeStep(s, reign, table, partition);
  if (partition.actions !== actions) dismissLearners(s, reign, partition, actions);
}

function takeStep(s: MetaState, reign: Reign, table: TableState, partition: PartitionState): void {
  const isIdle = partition.inFlight === undefined && table.info.status === "available";
  if (!isIdle || reign.cluster.outdated.has(partition) || reign.doubt !== undefined || !leads(s)) {
    return;
  }
  partition.wait = undefined;
  const level = levelNow(s, reign);
  const { primary } = partition.config;
  if (primary !== NO_NODE && !reign.detector.isAlive(primary)) {
    partition.wholeSince = NOT_WHOLE;
    // Decided here and not only when it dies: it may have died while a change was in flight.
    if (!allows(level, reign.detector.isAwaited(primary) ? "steady" : "freezed")) return;
    const context = contextOf(s, reign);
    if (keepsPlace(context, partition.config, primary)) {
      partition.wait = { reason: `${primary} is expected back` };
      return;
    }
    const cure = replacePrimary(context, partition);
    if (cure.kind === "wait") {
      partition.wait = cure;
      return noteStuck(s, partition, cure.reason);
    }
    const next = nextConfig(partition.config, "DOWNGRADE_TO_INACTIVE", primary)!;
    partition.lastLeader = primary;
    reign.cluster.setActions(partition, []);
    return changeConfig(s, reign, table, partition, "DOWNGRADE_TO_INACTIVE", primary, next);
  }
  if (!allows(level, "steady")) return;
  const context = contextOf(s, reign);
  // Whatever is being done can be done by the next primary as well.
  const [head] = partition.actions;
  if (head !== undefined && !PASSES_ON.has(head.change) && shouldHandOver(context, partition)) {
    reign.cluster.setActions(partition, []);
  }
  directExcludedLearners(s, reign, context, table, partition);
  if (continueActions(s, reign, context, table, partition)) return;
  const cure = chooseCure(context, table, partition);
  if (cure.kind !== "healthy") partition.wholeSince = NOT_WHOLE;
  switch (cure.kind) {
    case "propose": {
      partition.stuck = "";
      const { change, target, node } = cure;
      return startActions(s, reign, table, partition, [
        { change, target, node, source: "cure", since: s.now.mono, sentAt: -Infinity },
      ]);
    }
    case "wait":
      partition.wait = cure;
      if (cure.hasSearched === true) reign.vainSearches++;
      if (cure.lacksSpace === true) warnOfSpace(s, reign, partition, cure.reason);
      // The next tick may find room: learners of other partitions finish all the time.
      if (cure.retrySoon === true) reign.nextIllAt = s.now.mono;
      else if (primary === NO_NODE) noteStuck(s, partition, cure.reason);
      return;
    case "healthy":
      if (partition.avoid.length > 0) partition.avoid = [];
      if (partition.wholeSince === NOT_WHOLE) partition.wholeSince = Math.ceil(s.now.mono / 1000);
      return;
    case "takeBack": {
      const next = nextConfig(partition.config, "UPGRADE_TO_SECONDARY", cure.node);
      // Once: if it finds that it cannot be a member, it asks to be taken out.
      partition.lastLeader = partition.leftLast = NO_NODE;
      if (next === undefined) return;
      return changeConfig(s, reign, table, partition, "UPGRADE_TO_SECONDARY", cure.node, next);
    }
    case "removePrimary":
      return;
  }
}

/**
 * Writes wait for a learner that has nearly caught up, so a primary must forget one on an excluded server. Meta does not know
 * for certain who is learning, so for a while after an exclusion it tells every primary that may have such a learner.
 * Where the server should trail instead, the proposal says so, and is repeated for as long as that holds.
 */
function directExcludedLearners(
  s: MetaState,
  reign: Reign,
  context: CureContext,
  table: TableState,
  partition: PartitionState,
): void {
  const { config, dropped, actions: [head] } = partition;
  for (const [node, watch] of reign.exclusions.handOvers) {
    if (config.primary === NO_NODE || isMember(config, node)) continue;
    const isRecent = s.now.mono - watch.since < s.settings.proposalGiveUpMs;
    const isLearner = partition.reports.get(node)?.status === "learner";
    const isDismissed = head?.node === node
      ? !isPossible(context, table, partition, head)
      : (isRecent || isLearner) &&
        !isNeeded(context, config, node) && dropped.some((one) => one.node === node);
    // A server that is only waiting out a full disk would fill it again before it can discard outdated replicas.
    const trails = (isDismissed || head?.node !== node) && !reign.exclusions.blocking.has(node) &&
      shouldTrail(context, table, partition, node);
    if (!isDismissed && !trails) continue;
    if (trails && head?.node !== node) {
      const proposedAt = watch.trailProposedAt ??= new WeakMap();
      const pauseMs = s.settings.cureIntervalMs * (isLearner && !isRecent ? TRAIL_PATIENCE : 1);
      if (s.now.mono - (proposedAt.get(config) ?? -Infinity) < pauseMs) continue;
      proposedAt.set(config, s.now.mono);
    }
    const change = "DOWNGRADE_TO_INACTIVE";
    sendProposal(s, reign, table, config, { change, node, target: config.primary }, trails);
  }
}

function warnOfSpace(
  s: MetaState,
  reign: Reign,
  { partition }: PartitionState,
  reason: string,
): void {
  const text = `Partition ${formatPartition(partition)} lacks a replica: ${reason}`;
  reign.spaceWarning = { text, at: s.now.mono };
}

/** No server leads, and none can: said once. */
function noteStuck(s: MetaState, partition: PartitionState, reason: string): void {
  if (partition.stuck === reason) return;
  partition.stuck = reason;
  note(s, "noCandidate", { partition: formatPartition(partition.partition), reason });
}

/**
 * A server is about to end: its partitions get other primaries now.
 *
 * @returns How many it should still wait for.
 */
export function handOver(s: MetaState, reign: Reign, node: NodeId): number {
  if (!allows(levelNow(s, reign), "steady")) return 0;
  let waiting = 0;
  for (const id of [...reign.cluster.partitionsOf(node)]) {
    const { table, partition } = reign.cluster.partition(id)!;
    const isServed = table.info.status === "available";
    if (!isServed || !awaitsSuccessor(contextOf(s, reign), partition, node)) continue;
    waiting++;
    curePartition(s, reign, table, partition);
  }
  return waiting;
}

/** What {@link chooseCure} sees now. */
export function contextOf(s: MetaState, reign: Reign): CureContext {
  const { cluster, detector, complaints } = reign;
  const { nodes: drained } = reign.drained;
  const { nodes: forgotten } = reign.forgotten;
  const { nodes: blackList } = reign.blackList;
  const excluded = (node: NodeId): boolean => isExcluded(reign, node);
  const lists = {
    drained,
    forgotten,
    blackList,
    isExcluded: excluded,
    readmissionAt: (node: NodeId): number => readmissionAt(s, reign, node),
    bytesOf: (table: TableState, p: PartitionState) => replicaBytes(s.reservations, table, p),
    health: reign.exclusions.detector,
  };
  return { cluster, detector, complaints, ...lists, settings: s.settings, now: s.now.mono };
}

/** Begins a list of steps. @param interrupted Steps that have begun, and continue afterwards. */
export function startActions(
  s: MetaState,
  reign: Reign,
  table: TableState,
  partition: PartitionState,
  actions: Action[],
  interrupted: readonly Action[] = [],
): void {
  // Servers report their free space only every few seconds, and more copies may be planned meanwhile.
  for (const action of actions) {
    const use = reign.detector.get(action.node)?.diskUse;
    if (use === undefined) continue;
    const stored = partition.reports.bytesOf(action.node);
    const bytes = replicaBytes(s.reservations, table, partition);
    if (addsReplica(action)) addReplica(use, Math.max(0, bytes - stored));
    else if (action.change === "REMOVE") addReplica(use, -bytes);
  }
  reign.cluster.setActions(partition, [...actions, ...interrupted]);
  propose(s, reign, table, partition);
  const { node, priority } = actions[0]!;
  if (priority === undefined) return;
  const displaced = displacedBy(reign.cluster, node, priority, s.settings.addSecondaryMax);
  if (displaced === undefined) return;
  const former = displaced.actions;
  const index = former.findIndex((action) => action.node === node && addsLearner(action));
  reign.cluster.setActions(displaced, former.slice(0, index));
  dismissLearners(s, reign, displaced, former);
}

/** @returns Whether a list is still being worked on. */
function continueActions(
  s: MetaState,
  reign: Reign,
  context: CureContext,
  table: TableState,
  partition: PartitionState,
): boolean {
  const [head, ...rest] = partition.actions;
  if (head === undefined) return false;
  // Only the first step of a list adds a learner, so a later one is a copy that the head has interrupted.
  const interrupted = rest.some(addsLearner) ? rest : [];
  const continueWith = (actions: readonly Action[]): boolean => {
    reign.cluster.setActions(partition, actions);
    return continueActions(s, reign, context, table, partition);
  };
  if (isAchieved(head, partition.config, table)) {
    return continueWith(rest.map((a) => addsLearner(a) ? a : { ...a, since: s.now.mono }));
  }
  const isSecondCopy = interrupted.length > 0 && addsLearner(head) &&
    !needsOnlyLog(partition, head.node);
  if (isSecondCopy || !isPossible(context, table, partition, head)) {
    return continueWith(interrupted);
  }
  if (isHopeless(s, reign, partition, head)) {
    giveUp(s, reign, partition, head);
    return continueWith(interrupted);
  }
  const isDue = s.now.mono - head.sentAt >= s.settings.cureIntervalMs;
  if (isDue) propose(s, reign, table, partition);
  if (addsLearner(head) && interrupted.length === 0) {
    interruptCopy(s, reign, context, table, partition);
  }
  return true;
}

/** Puts a quick step before a running copy: the removal of a member that blocks writes, or the return of one from the log. */
function interruptCopy(
  s: MetaState,
  reign: Reign,
  context: CureContext,
  table: TableState,
  partition: PartitionState,
): void {
  const copy = partition.actions[0]!;
  const cure = quickCure(context, table, partition, copy.node);
  if (cure?.kind !== "propose") return;
  const { change, target, node } = cure;
  const step: Action = {
    change,
    target,
    node,
    source: "cure",
    since: s.now.mono,
    sentAt: -Infinity,
  };
  startActions(s, reign, table, partition, [step], partition.actions);
}

function giveUp(s: MetaState, reign: Reign, partition: PartitionState, action: Action): void {
  const { change, node } = action;
  partition.avoid = [...partition.avoid.filter((other) => other !== node), node];
  note(s, "cureGivenUp", { partition: formatPartition(partition.partition), change, node });
  if (partition.reports.get(node)?.copy?.isStalled !== true) return;
  reign.detector.get(node)!.stalledUntil = s.now.mono + STALLED_PAUSE_MS;
  // It starts over even if the same server is chosen again.
  reign.cluster.setActions(partition, []);
  dismissLearners(s, reign, partition, [action]);
}

function isAchieved(action: Action, config: PartitionConfig, table: TableState): boolean {
  const { change, node } = action;
  switch (change) {
    case "ASSIGN_PRIMARY":
    case "UPGRADE_TO_PRIMARY":
      return config.primary === node;
    case "ADD_SECONDARY":
    case "ADD_SECONDARY_FOR_LB":
    case "DOWNGRADE_TO_SECONDARY":
      return config.secondaries.includes(node);
    case "DOWNGRADE_TO_INACTIVE":
    case "REMOVE":
      return !isMember(config, node);
    case "PRIMARY_FORCE_UPDATE_BALLOT":
      return config.maxReplicaCount === table.info.maxReplicaCount;
    case "SPLIT":
      return config.count !== 0 && config.count === table.info.splitTo;
    case "UPGRADE_TO_SECONDARY":
    case "DROP_PARTITION":
      return true;
  }
}

function isHopeless(
  s: MetaState,
  reign: Reign,
  partition: PartitionState,
  action: Action,
): boolean {
  // Its primary tries again, after pauses that it chooses itself.
  if (action.change === "SPLIT") return false;
  const waited = s.now.mono - action.since;
  // An excluded server may be a learner that never finishes, while a healthy one could take the replica.
  const isLastResort = action.source === "cure" && isExcluded(reign, action.node);
  if (!addsLearner(action) || isLastResort) return waited > s.settings.proposalGiveUpMs;
  const { status, copy } = partition.reports.get(action.node) ?? {};
  if (copy !== undefined && copy.bytesDone > (action.copied?.bytes ?? 0)) {
    action.copied = { bytes: copy.bytesDone, at: s.now.mono };
  }
  // At first, the report may be that of an earlier copy.
  if (status === "learner") return copy?.isStalled === true && waited > s.settings.proposalGiveUpMs;
  // A long copy is not thrown away because its replica is briefly inactive, as it is at the end of a disk move.
  return s.now.mono - (action.copied?.at ?? action.since) >
    s.settings.proposalGiveUpMs * ADD_PATIENCE;
}

/** Sends the head of the list. */
function propose(s: MetaState, reign: Reign, table: TableState, partition: PartitionState): void {
  const head = partition.actions[0]!;
  head.sentAt = s.now.mono;
  const learners = partition.actions.filter(addsLearner);
  for (const one of learners) one.priority = priorityOf(contextOf(s, reign), partition, one.node);
  // The interrupted copy may fill the group, and only this change lets a primary exceed the replica count.
  const change = learners.length > 1 ? "ADD_SECONDARY_FOR_LB" : head.change;
  sendProposal(s, reign, table, partition.config, { ...head, change });
}

/**
 * Servers were declared dead: their requests are not waited for, and their partitions need new
 * primaries.
 */
export function onDead(s: MetaState, reign: Reign, dead: readonly NodeState[]): void {
  const names = new Set<NodeId>(dead.map(({ node }) => node));
  for (const { node, heardAt, stats } of dead) {
    // A server that said it was about to end is no failure.
    note(s, stats?.draining === true ? "nodeLeft" : "nodeDead", {
      node,
      silentMs: Math.round(s.now.mono - heardAt),
    });
  }
  for (const { inFlight } of reign.cluster.writing) {
    // Its write may still land; what follows builds on whatever was stored.
    if (names.has(inFlight!.from)) inFlight!.token = undefined;
  }
  for (const state of dead) {
    for (const id of state.reported) reign.cluster.unlearn(id, state.node);
    state.reported = new PartitionList();
  }
  cureAll(s, reign, dead.flatMap(({ node }) => [...reign.cluster.partitionsOf(node)]));
}
