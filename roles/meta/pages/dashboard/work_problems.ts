// Splits, drains, rebalancing and restores among the problems of the overview: a note while they proceed, and a warning with the
// reason while they are stalled. Pure.

import { counted } from "../../../../src/base/format.ts";
import { RESTORE_BLOCKED } from "../../../../src/base/frozen_texts.ts";
import type { NodeView, Overview, Problem, TableView } from "./view.ts";

/** A partition is normally split within seconds. */
const SPLIT_STALLED_MS = 10_000;

/** The parts of an overview that describe work in progress. */
export type Work = Pick<Overview, "nodes" | "tables" | "balance" | "restores">;

/** See the file comment. */
export function workProblems(work: Work): Problem[] {
  const { nodes, tables, balance, restores } = work;
  // A server with a failed log asks for no new replicas in the same way.
  const drained = nodes.filter((node) => node.alive && node.draining && !node.numbers?.logFailed);
  const isBlocked = balance.running && balance.moving === 0 && balance.waitsFor !== "";
  return [
    ...tables.flatMap(ofSplit),
    ...drained.map((node) => ofDrain(node, work)),
    ...isBlocked ? [progress("The cluster is being rebalanced", balance.waitsFor)] : [],
    ...restores.map(({ target, detail }) =>
      detail.startsWith(RESTORE_BLOCKED)
        ? progress(`Table ${target} is being restored`, detail.slice(RESTORE_BLOCKED.length))
        : progress(`Table ${target} is being restored: ${detail}`, "")
    ),
  ];
}

/** @param stall Why it makes no progress; "" if it does. */
function progress(text: string, stall: string): Problem {
  return stall === ""
    ? { level: "info", text }
    : { level: "warning", text: `${text}. It is stalled: ${stall}` };
}

function ofSplit({ name, split }: TableView): Problem[] {
  if (split === undefined) return [];
  const { partitionCount, done, paused, next, waitsFor, waitsMs } = split;
  const text = `Table ${name} is being split: ${done} of ${partitionCount} partitions are done`;
  if (paused) return [progress(text, "an operator has paused it")];
  return [progress(text, waitsMs < SPLIT_STALLED_MS ? "" : `${next} is waiting for ${waitsFor}`)];
}

function ofDrain({ node, replicas }: NodeView, work: Work): Problem {
  const text = `Server ${node} is being drained: `;
  return replicas === 0 ? progress(`${text}no replicas are left on it`, "") : progress(
    `${text}still a member of ${counted(replicas, "partition")}`,
    drainStall(node, work),
  );
}

function drainStall(node: string, { nodes, tables, balance }: Work): string {
  if (balance.moving > 0) return "";
  if (balance.waitsFor !== "") return balance.waitsFor;
  const others = nodes.filter(({ alive, draining }) => alive && !draining).length;
  const short = tables.find(({ maxReplicaCount, partitions }) =>
    maxReplicaCount > others &&
    partitions.some(({ primary, secondaries }) => primary === node || secondaries.includes(node))
  );
  if (short !== undefined) {
    return `table ${short.name} needs ${counted(short.maxReplicaCount, "server")}, and ` +
      `${others} would be left. Add a server, or undrain this one`;
  }
  return balance.next.length > 0
    ? ""
    : "no other server can take its replicas. Check their free space and the blacklist";
}
