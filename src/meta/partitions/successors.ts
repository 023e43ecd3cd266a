// Who of a partition's members may lead next, when none does. A member whose process never ended holds everything that
// was committed. After an outage no process can say that, and one disk may be an older copy of itself: then more than
// half of the members must be there to compare, and the most complete one leads. Rules: docs/internals/meta.md, "After an outage".

import { NO_NODE, type NodeId } from "../../base/ids.ts";
import type { PartitionConfig, ReplicaReport } from "../../schema/types.ts";
import type { PartitionState } from "../state/cluster_state.ts";
import { membersOf } from "../state/config_change.ts";
import type { FailureDetector } from "../state/failure_detector.ts";
import { compareHeld } from "../recovery/recovery_plan.ts";

/** What of a partition says who may lead it. */
export type Candidates = Pick<PartitionState, "config" | "reports" | "lastLeader" | "leftLast">;

/** Members that may lead, or that the partition waits for. */
export type Successors =
  | {
    readonly nodes: readonly NodeId[];
    /** Those of them that hold less than the best one. */
    readonly behind: ReadonlySet<NodeId>;
  }
  | { readonly reason: string };

/** See the file comment. A dead primary counts as a member that may come back, also when it was taken out. */
export function successorsOf(
  detector: FailureDetector,
  { config, reports, lastLeader, leftLast }: Candidates,
): Successors {
  const alive = config.secondaries.filter((node) => detector.isAlive(node));
  if (alive.length === 0) return { reason: "every secondary is dead" };
  const whole = alive.filter((node) => !lacksCommitted(config, reports.get(node)));
  if (whole.length === 0) return { reason: "every live secondary lacks committed mutations" };
  // A member that became one lately is in no report yet.
  const isRestarted = (node: NodeId) => reports.get(node)?.restarted === true;
  const collected = whole.filter((node) => detector.get(node)?.collected === true);
  const running = collected.filter((node) => !isRestarted(node));
  if (running.length > 0) return { nodes: running, behind: new Set() };
  const silent = whole.find((node) => !collected.includes(node));
  if (silent !== undefined) return { reason: `${silent} has not reported its replicas` };
  // An operator may have forgotten the dead primary.
  const members = [...new Set([...membersOf(config), lastLeader, leftLast])].filter((node) =>
    detector.get(node) !== undefined
  );
  if (2 * alive.length <= members.length) {
    const missing = members.filter((node) => !alive.includes(node)).join(", ");
    return {
      reason: `after an outage only ${alive.join(", ")} is back, and ${missing} may have newer ` +
        "data; an operator must decide if they do not return",
    };
  }
  const order = (a: NodeId, b: NodeId) => compareHeld(reports.get(a)!, reports.get(b)!, 0);
  const best = reports.get(whole.toSorted(order).at(-1)!)!;
  return { nodes: whole, behind: new Set(whole.filter((n) => !isEqual(reports.get(n)!, best))) };
}

/**
 * The server that may be the dead primary of a partition with a single member and no leader, as a new leader of meta finds it. With
 * more members most of them must be there anyway.
 */
export function leftLastOf({ primary, secondaries, lastDrops }: PartitionConfig): NodeId {
  return primary === NO_NODE && secondaries.length === 1 ? lastDrops.at(-1) ?? NO_NODE : NO_NODE;
}

/** The decision about a member that asks to leave because its replica is temporarily closed. */
export type ClosedVerdict =
  | "leaves"
  /** It leaves, but counts like a dead primary if the other member turns out to have restarted. */
  | "remembered"
  /** It leaves as the last member, and {@link formerLeaderOf} leads next. */
  | "replaced"
  /** The primary must ask for the removal, which shows that it is running. */
  | "throughPrimary"
  | "stays";

/** A single remaining replica leads without a comparison, so a closed one does not leave if that may have been rolled back. */
export function judgeClosed(
  detector: FailureDetector,
  partition: Candidates,
  node: NodeId,
  closed: ReplicaReport,
): ClosedVerdict {
  const { config, reports } = partition;
  const others = membersOf(config).filter((member) => member !== node);
  const other = others[0] ?? formerLeaderOf(partition);
  if (others.length > 1 || other === NO_NODE) return "leaves";
  if (other === config.primary) return "throughPrimary";
  const held = reports.get(other);
  if (!detector.get(other)?.collected || held === undefined || held.status === "error") {
    return "stays";
  }
  const isComplete = isEqual(held, closed) || compareHeld(held, closed, 0) > 0;
  // Only an open replica adopts the current ballot.
  if (others.length === 0) return isComplete && held.ballot >= config.ballot ? "replaced" : "stays";
  if (!held.restarted) return "remembered";
  return isComplete ? "leaves" : "stays";
}

/** The server that is taken back if the members cannot lead without it, or NO_NODE. */
export function formerLeaderOf({ lastLeader, leftLast }: Candidates): NodeId {
  return lastLeader === NO_NODE ? leftLast : lastLeader;
}

/** Whether every secondary that is alive has said what it holds. */
export function haveReported(detector: FailureDetector, { secondaries }: PartitionConfig): boolean {
  return secondaries.every((node) =>
    !detector.isAlive(node) || detector.get(node)?.collected === true
  );
}

function isEqual(a: ReplicaReport, b: ReplicaReport): boolean {
  return a.mutationBallot === b.mutationBallot && a.maxPrepared === b.maxPrepared;
}

/**
 * Whether a disk lost what it had confirmed. Only a report made after the hint was recorded can prove anything, or one
 * of damage.
 */
export function lacksCommitted(
  config: PartitionConfig,
  report: ReplicaReport | undefined,
): boolean {
  if (report?.status === "error") return true;
  return report !== undefined && report.ballot >= config.ballot &&
    report.maxPrepared < config.committedHint;
}
