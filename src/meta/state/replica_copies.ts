// The replica copies in progress, as operators see them. It decides nothing. docs/operate/scaling.md, "Replica copies".

import { type TableId, tableOf } from "../../base/ids.ts";
import { COPIES_MAX, type ReplicaCopy } from "../../schema/messages/meta_rpc.ts";
import type { ClusterState } from "./cluster_state.ts";
import { isMember } from "./config_change.ts";

const QUEUED = { phase: "queued", bytesDone: 0, bytesAll: 0, bytesPerSecond: 0 } as const;

/** The copies of one table or of all; `undefined` if there are none. */
export function copiesOf(cluster: ClusterState, table?: TableId): ReplicaCopy[] | undefined {
  const copies: ReplicaCopy[] = [];
  for (const state of cluster.proposed) {
    if (table !== undefined && tableOf(state.partition) !== table) continue;
    const { partition, config, reports, actions: [head] } = state;
    const isAdd = head?.change === "ADD_SECONDARY" || head?.change === "ADD_SECONDARY_FOR_LB";
    if (!isAdd || isMember(config, head.node)) continue;
    const progress = reports.get(head.node)?.copy ?? QUEUED;
    const bytesAll = Math.max(
      progress.bytesAll || reports.bytesOf(config.primary),
      progress.bytesDone,
    );
    if (bytesAll === 0) continue;
    copies.push({ partition, from: config.primary, to: head.node, ...progress, bytesAll });
    if (copies.length === COPIES_MAX) break;
  }
  return copies.length === 0 ? undefined : copies;
}
