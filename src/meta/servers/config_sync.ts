// What a server stores against what meta wants it to store. Invariants: a server is never told that
// it is a member while its removal is being written (the answer is BUSY as a whole, rDSN #504); a
// replica is garbage only if its partition is whole without it, it keeps a full disk from taking a smaller copy, or its
// table was dropped and has expired; one that meta does not know is never touched. Rules: docs/internals/meta.md, "Config sync".

import { Err } from "../../base/errors.ts";
import {
  formatPartition,
  NO_NODE,
  type NodeId,
  type PartitionId,
  tableOf,
} from "../../base/ids.ts";
import { withGuests } from "../../schema/redis_guests.ts";
import type { PartitionConfig, ReplicaReport, TableInfo } from "../../schema/types.ts";
import type { PartitionState, TableState } from "../state/cluster_state.ts";
import type { NodeState } from "../state/failure_detector.ts";
import { isMember, membersOf } from "../state/config_change.ts";
import { handOver } from "../partitions/cure.ts";
import { isWholeForLong } from "../partitions/update_config.ts";
import { hear, isForEarlierReign } from "../recovery/doubt.ts";
import { hearLeader, limitDropped } from "../tables/drops.ts";
import { isExpired } from "../tables/purge.ts";
import type { MetaBody, Token } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import { PartitionList } from "../state/partition_list.ts";
import { measureDiskUse } from "../state/replica_sizes.ts";
import { fail, levelNow, type MetaState, note, type Reign, reply } from "../state/meta_state.ts";
import { findShrunkReplicas } from "./blocking_servers.ts";
import { reconcileReport } from "../partitions/learners.ts";
import { OLDEST_VERSION } from "../../schema/cluster_version.ts";

/** A server's report, answered with every partition it serves or stores. */
export function onConfigSync(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"configSync">,
  token: Token,
): void {
  const { node: name, incarnation, replicas } = request;
  const node = reign.detector.get(name);
  const isStale = isForEarlierReign(reign, request.reign);
  if (node === undefined || !node.alive || node.incarnation !== incarnation || isStale) {
    // It may be dead to us, its removal on the way; its next beacon settles who it is.
    return fail(s, token, Err.BUSY, "Send a heartbeat first");
  }
  node.stats = request.stats;
  const reported = new Map(replicas.map((report) => [report.partition, report]));
  const isNewer = learnReports(s, reign, node, reported);
  node.diskUse = measureDiskUse(s.reservations, reign.cluster, request);
  hearLeader(reign, name, reported);
  node.collected = true;
  node.isRecovering = replicas.some(({ restarted }) => restarted);
  reign.nextIllAt = s.now.mono;
  const { doubt } = reign;
  if (doubt !== undefined) {
    // What an old store says could make it serve what others have taken over: it hears nothing yet.
    hear(doubt, name, isNewer);
    const parked = { name: "configSync", body: request } as const;
    doubt.parked.set(`configSync ${name}`, { token, request: parked });
    return;
  }

  limitDropped(s, reign, name, request.stats.disks, replicas);
  const shrunk = new Set(findShrunkReplicas(reign, name, request.stats.disks, replicas));
  const configs: PartitionConfig[] = [];
  const garbage = [...reported.keys()].filter((id) => isPurgedGarbage(s, reign, id));
  const spareHalves: PartitionId[] = [];
  const tables = new Set<TableInfo>();
  const { cluster } = reign;
  const concerned = new Set([...cluster.partitionsOf(name), ...reported.keys()]);
  for (const id of [...concerned].sort((a, b) => a - b)) {
    const known = cluster.partition(id);
    if (known === undefined) continue;
    const { table, partition, partition: { config, inFlight } } = known;
    const report = reported.get(id);
    // Perfect failure detector: not even the rest, because the asker takes the answer as a whole.
    const isLeaving = inFlight !== undefined && isMember(config, name) &&
      !isMember(inFlight.next, name);
    if (inFlight?.node === name || isLeaving) {
      return fail(s, token, Err.BUSY, "A change that affects the requester is being stored");
    }
    if (report !== undefined && isGarbage(s, reign, table, partition, name, report, shrunk)) {
      garbage.push(id);
      continue;
    }
    configs.push(config);
    tables.add(table.info);
    if (report?.foreignRows === true && hasSpareHalves(s, table)) spareHalves.push(id);
  }
  reply<"configSync">(s, token, {
    configs,
    garbage,
    nodes: [...reign.detector.allAddresses()],
    handOver: request.stats.draining ? handOver(s, reign, name) : 0,
    tables: [...tables].map((info) => withGuests(info, (other) => cluster.byName(other)?.info)),
    spareHalves,
    clusters: [...reign.clusters.records],
    voters: [...reign.detector.voters()],
    clusterVersion: OLDEST_VERSION,
    repositories: reign.repositories ?? { own: [], foreign: [] },
  });
}

/** Until all partitions have been whole for a while, what one still holds of another may be the last copy (§18.5). */
function hasSpareHalves(s: MetaState, { info, partitions }: TableState): boolean {
  // The store may have a change that is not confirmed, and with it one member less.
  return info.splitTo === 0 &&
    partitions.every((one) => one.inFlight === undefined && isWholeForLong(s, one));
}

/**
 * Remembers what the server holds; a replica outside the configuration may become a candidate.
 *
 * @returns Whether it knows a newer configuration than the store.
 */
function learnReports(
  s: MetaState,
  reign: Reign,
  state: NodeState,
  reported: ReadonlyMap<PartitionId, ReplicaReport>,
): boolean {
  const { node } = state;
  for (const id of state.reported) {
    if (!reported.has(id)) reign.cluster.unlearn(id, node);
  }
  // The old one lives on if it can, and less has to be collected.
  const isSame = state.reported.size === reported.size &&
    reported.keys().every((id) => state.reported.has(id));
  if (!isSame) state.reported = new PartitionList(reported.keys());
  let isNewer = false;
  for (const [id, report] of reported) {
    const partition = reign.cluster.partition(id)?.partition;
    if (partition === undefined) {
      if (purgedTableOf(reign, id) !== undefined) continue;
      // Of another cluster, or of a table whose creation was never confirmed: an operator must
      // look.
      note(s, "unknownReplica", { node, partition: formatPartition(id) });
      continue;
    }
    reign.cluster.learn(partition, node, report);
    if (report.ballot > partition.config.ballot) isNewer = true;
    noticeOldStore(s, reign, partition, node, report);
    const isKnown = isMember(partition.config, node) ||
      partition.dropped.some((dropped) => dropped.node === node);
    // Reported candidates come before all that were seen leaving: those are newer.
    if (!isKnown) {
      partition.dropped = [{ node, at: -Infinity }, ...partition.dropped]
        .slice(-(partition.config.maxReplicaCount + 1));
    }
    reconcileReport(s, reign, partition, { node, isFirst: !state.collected }, report);
  }
  return isNewer;
}

/**
 * No server hears of a configuration before it is stored: a larger ballot proves that the store was replaced by an old
 * copy. What it says of the members is history, and a server that leads by it may have old rows.
 */
function noticeOldStore(
  s: MetaState,
  { cluster }: Reign,
  partition: PartitionState,
  node: NodeId,
  { ballot }: ReplicaReport,
): void {
  const { ballot: stored } = partition.config;
  if (ballot <= stored || cluster.outdated.has(partition)) return;
  cluster.outdated.add(partition);
  const name = formatPartition(partition.partition);
  note(s, "oldStore", { partition: name, node, ballot, stored });
}

/** The table of a partition that was purged. One that only reserves IDs after a recovery has revision 0. */
function purgedTableOf({ cluster }: Reign, id: PartitionId): TableInfo | undefined {
  const info = cluster.tables.get(tableOf(id))?.info;
  const isPurged = info?.status === "dropped" && info.revision > 0 &&
    cluster.partition(id) === undefined;
  return isPurged ? info : undefined;
}

function isPurgedGarbage(s: MetaState, reign: Reign, id: PartitionId): boolean {
  const info = purgedTableOf(reign, id);
  return info !== undefined && isExpired(s, info) && reign.cluster.outdated.size === 0 &&
    allows(levelNow(s, reign), "steady");
}

function isGarbage(
  s: MetaState,
  reign: Reign,
  table: TableState,
  partition: PartitionState,
  node: NodeId,
  report: ReplicaReport,
  shrunk: ReadonlySet<PartitionId>,
): boolean {
  const { config, inFlight, actions } = partition;
  if (!allows(levelNow(s, reign), "steady") || isMember(config, node)) return false;
  if (inFlight !== undefined || actions.length > 0) return false;
  // Data of a newer ballot than the store knows is evidence, not garbage.
  const isIdle = report.status === "inactive" || report.status === "error";
  if (!isIdle || reign.cluster.outdated.has(partition)) return false;
  if (table.info.status === "dropped") return isExpired(s, table.info);
  if (table.info.status !== "available" || config.primary === NO_NODE) return false;
  if (shrunk.has(report.partition)) return true;
  const members = membersOf(config);
  if (!isWholeForLong(s, partition)) return false;
  return members.length >= config.maxReplicaCount &&
    members.every((member) => reign.detector.isAlive(member));
}
