// The proposals that a move consists of.

import type { NodeId } from "../../base/ids.ts";
import type { ConfigChange } from "../../schema/types.ts";
import type { Action, PartitionState } from "../state/cluster_state.ts";
import type { Move } from "../state/shares.ts";

/** The steps of a move, each by the primary of then. */
export function actionsOf(move: Move, { config }: PartitionState, now: number): Action[] {
  const { from, to } = move;
  const step = (change: ConfigChange, target: NodeId, node: NodeId): Action => {
    return { change, target, node, source: "balance", since: now, sentAt: -Infinity };
  };
  const pass = [step("DOWNGRADE_TO_SECONDARY", from, from), step("UPGRADE_TO_PRIMARY", to, to)];
  const copy = { ...step("ADD_SECONDARY_FOR_LB", config.primary, to), replaces: from };
  switch (move.kind) {
    case "movePrimary":
      return pass;
    case "copyPrimary":
      return [copy, ...pass, step("REMOVE", to, from)];
    case "copySecondary":
      return [copy, step("REMOVE", config.primary, from)];
  }
}
