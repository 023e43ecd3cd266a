// What meta, replicas and those who show a partition all ask of a configuration.

import { type Ballot, NO_NODE, type PartitionId } from "../base/ids.ts";
import type { PartitionConfig } from "./types.ts";

/** The child's first decree is so far above the parent's (replication.md, §18.2): no session has one number in both. */
export const CHILD_DECREE_GAP = 2 ** 44;

/** A configuration without members: of a partition that never had one, or as long as it is not known. */
export function emptyConfig(
  partition: PartitionId,
  maxReplicaCount: number,
  ballot: Ballot = 0,
  count = 0,
): PartitionConfig {
  return {
    partition,
    ballot,
    primary: NO_NODE,
    secondaries: [],
    lastDrops: [],
    maxReplicaCount,
    committedHint: 0,
    count,
  };
}

/**
 * Fewest live members with which a partition takes writes, where `min-replica-count` of the servers says nothing
 * else: more than half of them, one of up to two (docs/internals/replication.md, §5).
 */
export function minMembers(maxReplicaCount: number): number {
  return maxReplicaCount <= 2 ? 1 : Math.floor(maxReplicaCount / 2) + 1;
}

/** Whether both have the same ballot, own count, primary and set of secondaries. */
export function sameMembers(a: PartitionConfig, b: PartitionConfig): boolean {
  return a.ballot === b.ballot && a.count === b.count && a.primary === b.primary &&
    a.secondaries.length === b.secondaries.length &&
    a.secondaries.every((node) => b.secondaries.includes(node));
}
