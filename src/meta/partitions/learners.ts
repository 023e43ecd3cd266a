// Keeps the learners that exist in line with the steps that this leader has planned. A learner from an earlier leader is
// adopted, and any other that no step names is dismissed. docs/internals/meta.md, "Copies".

import { NO_NODE, type NodeId } from "../../base/ids.ts";
import type { ReplicaReport } from "../../schema/types.ts";
import { type Action, addsLearner, type PartitionState } from "../state/cluster_state.ts";
import { isMember, membersOf } from "../state/config_change.ts";
import { allows } from "../state/levels.ts";
import { isExcluded, leads, levelNow, type MetaState, type Reign } from "../state/meta_state.ts";
import { actionsOf } from "./move_steps.ts";
import { sendProposal } from "./update_config.ts";

/** The step that gives a partition a replica that it lacks. */
export function repairOf({ config }: PartitionState, node: NodeId, since: number): Action {
  return {
    change: "ADD_SECONDARY",
    target: config.primary,
    node,
    source: "cure",
    since,
    sentAt: -Infinity,
  };
}

/** Whether no step accounts for a learner. One on an excluded server may trail, which the cure decides. */
function isUnplanned(reign: Reign, { config, actions }: PartitionState, node: NodeId): boolean {
  return config.primary !== NO_NODE && !isMember(config, node) && !isExcluded(reign, node) &&
    !actions.some((action) => action.node === node && addsLearner(action));
}

/** If the learner becomes a member meanwhile, the new ballot voids this proposal. */
function dismiss(s: MetaState, reign: Reign, partition: PartitionState, node: NodeId): void {
  const { config, inFlight } = partition;
  const mayPropose = inFlight === undefined && reign.doubt === undefined && leads(s) &&
    !reign.cluster.outdated.has(partition) && allows(levelNow(s, reign), "steady");
  if (!mayPropose || !isUnplanned(reign, partition, node)) return;
  const { table } = reign.cluster.partition(config.partition)!;
  sendProposal(s, reign, table, config, {
    change: "DOWNGRADE_TO_INACTIVE",
    node,
    target: config.primary,
  });
}

/** Stops the copies of those `former` steps that the partition no longer has. */
export function dismissLearners(
  s: MetaState,
  reign: Reign,
  partition: PartitionState,
  former: readonly Action[],
): void {
  for (const action of former) {
    if (addsLearner(action) && action.target === partition.config.primary) {
      dismiss(s, reign, partition, action.node);
    }
  }
}

/** Acts on the report of a replica. @param isFirst Its server has not reported to this leader before. */
export function reconcileReport(
  s: MetaState,
  reign: Reign,
  partition: PartitionState,
  { node, isFirst }: { readonly node: NodeId; readonly isFirst: boolean },
  { status, shortMs, replaces = NO_NODE }: ReplicaReport,
): void {
  if (isFirst && shortMs !== undefined && node === partition.config.primary) {
    const lostAt = s.now.mono - shortMs;
    partition.dropped = partition.dropped.map((one) => ({ ...one, at: Math.min(one.at, lostAt) }));
  }
  if (status !== "learner" || !isUnplanned(reign, partition, node)) return;
  // This leader may have chosen another server before it heard of the copy.
  const isFree = partition.actions.every((action) =>
    action.source === "cure" && addsLearner(action) &&
    partition.reports.get(action.node)?.status !== "learner"
  );
  const isServed = reign.cluster.partition(partition.partition)!.table.info.status === "available";
  if (isFirst && isFree && isServed) adopt(s, reign, partition, node, replaces);
  else dismiss(s, reign, partition, node);
}

function adopt(
  s: MetaState,
  { cluster }: Reign,
  partition: PartitionState,
  to: NodeId,
  from: NodeId,
): void {
  const { config, dropped } = partition;
  if (isMember(config, from)) {
    const kind = from === config.primary ? "copyPrimary" : "copySecondary";
    const move = { partition: config.partition, kind, from, to } as const;
    return cluster.setActions(partition, actionsOf(move, partition, s.now.mono));
  }
  const repair = repairOf(partition, to, s.now.mono);
  const missing = config.maxReplicaCount - membersOf(config).length;
  // If the learner does not know which member it replaces, the cure removes one afterwards.
  cluster.setActions(partition, [
    missing > 0 ? repair : { ...repair, change: "ADD_SECONDARY_FOR_LB", source: "balance" },
  ]);
  if (missing === 1 && dropped.at(-1)?.node !== to) {
    partition.dropped = dropped.map((one) => ({ ...one, isGivenUp: true }));
  }
}
