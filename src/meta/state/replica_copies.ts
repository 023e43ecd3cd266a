// The replica copies in progress and what partitions are waiting for, as operators see them. It decides nothing. docs/reference/rebalancing.md, "Replica copies".

import { NO_NODE, type TableId, tableOf } from "../../base/ids.ts";
import {
  COPIES_MAX,
  type PartitionWait,
  type ReplicaCopy,
} from "../../schema/messages/meta_rpc.ts";
import {
  type Action,
  addsLearner,
  type ClusterState,
  type PartitionState,
  type TableState,
  type Wait,
} from "./cluster_state.ts";
import { isMember } from "./config_change.ts";
import { CopyPriority } from "../../schema/copy_priority.ts";

const QUEUED = { phase: "queued", bytesDone: 0, bytesAll: 0, bytesPerSecond: 0 } as const;

/** The copies of one table or of all; `undefined` if there are none. */
export function copiesOf(cluster: ClusterState, table?: TableId): ReplicaCopy[] | undefined {
  const copies: ReplicaCopy[] = [];
  for (const state of cluster.proposed) {
    if (table !== undefined && tableOf(state.partition) !== table) continue;
    for (const action of state.actions) {
      const copy = copyOf(state, action);
      if (copy !== undefined && copy.bytesAll > 0 && copies.length < COPIES_MAX) copies.push(copy);
    }
  }
  return copies.length === 0 ? undefined : copies;
}

function copyOf(
  { partition, config, reports }: PartitionState,
  action: Action,
): ReplicaCopy | undefined {
  const { node: to } = action;
  if (!addsLearner(action) || isMember(config, to)) return undefined;
  const { phase, bytesDone, bytesPerSecond, bytesAll: reported } = reports.get(to)?.copy ?? QUEUED;
  const bytesAll = Math.max(reported || reports.bytesOf(config.primary), bytesDone);
  return { partition, from: config.primary, to, phase, bytesDone, bytesAll, bytesPerSecond };
}

function waitOfStep(state: PartitionState, action: Action, now: number): Wait {
  const { node, change, priority } = action;
  const copy = copyOf(state, action);
  if (copy === undefined) return { reason: `${change} of ${node} is proposed` };
  const { phase, bytesAll, bytesDone, bytesPerSecond } = copy;
  if (state.reports.get(node)?.copy?.isStalled) return { reason: `the copy to ${node} is stalled` };
  const isLog = phase === "queued" ? priority === CopyPriority.CATCH_UP : phase === "log";
  if (phase === "queued" && !isLog) return { reason: `the copy to ${node} is queued` };
  const reason = `${node} is ${isLog ? "catching up from the log" : "receiving a copy"}`;
  if (bytesPerSecond === 0) return { reason };
  return { reason, until: now + 1000 * (bytesAll - bytesDone) / bytesPerSecond };
}

/**
 * What the partitions of a table are waiting for; `undefined` if none is.
 *
 * @param now Monotonic ms.
 * @param standstill Why the leader repairs nothing, if it does not.
 */
export function waitsOf(
  { partitions }: TableState,
  now: number,
  standstill: string | undefined,
): PartitionWait[] | undefined {
  const msOf = (ms: number): number | undefined =>
    Number.isFinite(ms) ? Math.max(0, Math.round(ms)) : undefined;
  const waits: PartitionWait[] = [];
  for (const state of partitions) {
    const { partition, config, dropped, actions: [head] } = state;
    const isShort = config.primary === NO_NODE ||
      config.secondaries.length + 1 < config.maxReplicaCount;
    const idle = isShort && standstill !== undefined ? { reason: standstill } : state.wait;
    const wait: Wait | undefined = head === undefined ? idle : waitOfStep(state, head, now);
    if (wait === undefined) continue;
    const { reason, until = Infinity } = wait;
    const since = (isShort ? dropped.at(-1)?.at : undefined) ?? head?.since ?? -Infinity;
    waits.push({ partition, reason, waitedMs: msOf(now - since), leftMs: msOf(until - now) });
  }
  return waits.length === 0 ? undefined : waits;
}
