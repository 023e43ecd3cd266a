// Who copies a partition. Pure. The source of last time first: tables of other members differ, and would all be new to
// the store. Then a secondary, so that the primary has time for its clients.

import { NO_NODE, type NodeId } from "../../base/ids.ts";
import type { PartitionConfig } from "../../schema/types.ts";
import type { ClusterView } from "../../meta/cluster_view.ts";
import type { Part } from "./run_state.ts";

/** What the choice looks at. */
type Servers = Pick<ClusterView, "isAlive" | "isSpared">;

/**
 * Chooses among the members that are alive; NO_NODE = there is none.
 *
 * @param load Partitions that each server copies already.
 */
export function chooseSource(
  servers: Servers,
  config: PartitionConfig,
  { previousNode, avoid }: Pick<Part, "previousNode" | "avoid">,
  load: ReadonlyMap<NodeId, number>,
): NodeId {
  const members = [...config.secondaries, config.primary]
    .filter((node) => node !== NO_NODE && servers.isAlive(node));
  const fresh = members.filter((node) => !avoid.includes(node));
  // All of them have failed once: perhaps it was not their fault.
  const wanted = fresh.length > 0 ? fresh : members;
  const free = wanted.filter((node) => !servers.isSpared(node));
  const choice = free.length > 0 ? free : wanted;
  if (choice.includes(previousNode)) return previousNode;
  const secondaries = choice.filter((node) => node !== config.primary);
  const among = secondaries.length > 0 ? secondaries : choice;
  const loadOf = (node: NodeId) => load.get(node) ?? 0;
  return among.reduce(
    (best, node) => loadOf(node) < loadOf(best) ? node : best,
    among[0] ?? NO_NODE,
  );
}
