// Finds servers whose disk is full or stalled, which stops the writes of all their partitions. Every heartbeat repeats the
// evidence, so their exclusions are not stored, and they do not count toward the limit of one degraded server. Rules:
// docs/internals/meta.md, "Degraded servers".

import type { NodeId, PartitionId } from "../../base/ids.ts";
import type { DiskSpaceLevel } from "../../schema/messages/health_rpc.ts";
import type { DiskInfo, ReplicaReport } from "../../schema/types.ts";
import { isMember, membersOf } from "../state/config_change.ts";
import type { Reign } from "../state/meta_state.ts";

/** A server may free space by itself, and its peers may be about to report the same. */
const FULL_ROUNDS = 3;
/** Outdated replicas are discarded only if new copies would leave this share of their disk free. */
const SAVED_SHARE_MIN = 1 / 10;

/** What a server last reported about its fullest disk. */
function spaceOf({ exclusions }: Reign, node: NodeId): DiskSpaceLevel {
  return exclusions.detector.reportOf(node)?.space ?? "ample";
}

/**
 * Counts one round, and returns the live servers that should be excluded for a full disk. There are none if the whole cluster
 * is running out of space: the remedy is then to delete rows, and deletes reach only members.
 */
export function findFullServers(reign: Reign, servers: readonly NodeId[]): NodeId[] {
  const { exclusions, cluster } = reign;
  const full = servers.filter((node) => spaceOf(reign, node) === "full");
  const rounds = new Map(full.map((node) => [node, (exclusions.fullRounds.get(node) ?? 0) + 1]));
  exclusions.fullRounds = rounds;
  // A new leader believes that servers are alive before they have reported anything.
  const ample = servers.filter((node) =>
    reign.detector.incarnation(node) !== 0 && spaceOf(reign, node) === "ample"
  );
  if (ample.length < Math.max(2, servers.length / 2)) return [];
  // One that a previous leader has removed must not be added in the meantime.
  return full.filter((node) =>
    rounds.get(node)! >= FULL_ROUNDS || cluster.held(node).replicas === 0
  );
}

/** The servers with a stalled disk that cannot be excluded as degraded, because another server is. */
export function findStalledServers(
  { exclusions: { detector }, degraded }: Reign,
  servers: readonly NodeId[],
): NodeId[] {
  if (degraded.nodes.size === 0) return [];
  return servers.filter((node) =>
    detector.isStalled(node) && detector.findingOf(node).level === "degraded" &&
    !degraded.nodes.has(node)
  );
}

/**
 * The outdated replicas that a server with a full disk should discard and copy again, because their partitions have shrunk. It
 * receives no deletes while it is excluded, so it would otherwise never have space to return.
 */
export function findShrunkReplicas(
  reign: Reign,
  node: NodeId,
  disks: readonly DiskInfo[],
  replicas: readonly ReplicaReport[],
): PartitionId[] {
  if (!reign.exclusions.blocking.has(node) || spaceOf(reign, node) === "ample") return [];
  return disks.filter(({ totalBytes, freeBytes }) => freeBytes < totalBytes / 2).flatMap((disk) => {
    const own = replicas.filter((report) => report.disk === disk.tag);
    const saved = own.map((report) => savedBytes(reign, node, report));
    if (saved.reduce((a, b) => a + b, 0) < SAVED_SHARE_MIN * disk.totalBytes) return [];
    return own.filter((_, i) => saved[i]! > 0).map(({ partition }) => partition);
  });
}

/** By how much a new copy would be smaller; 0 unless two live members have everything that the replica has committed. */
function savedBytes({ cluster, detector }: Reign, node: NodeId, outdated: ReplicaReport): number {
  const partition = cluster.partition(outdated.partition)?.partition;
  if (partition === undefined || isMember(partition.config, node)) return 0;
  const sizes = membersOf(partition.config).flatMap((member) => {
    const report = detector.isAlive(member) ? partition.reports.get(member) : undefined;
    const serves = report?.status === "primary" || report?.status === "secondary";
    // Sizes are measured at checkpoints, so one from an earlier checkpoint would be too small.
    return serves && report.durable >= outdated.committed ? [report.bytes] : [];
  });
  return sizes.length < 2 ? 0 : outdated.bytes - Math.max(...sizes);
}
