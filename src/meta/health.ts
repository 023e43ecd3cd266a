// The health of partitions, and why some cannot be written. A complete configuration does not prove that writes work, so this
// combines it with what the members report. It decides nothing. docs/operate/troubleshooting.md, "Writes fail".

import { wrongClockText } from "../base/clock_offset.ts";
import { counted } from "../base/format.ts";
import { indexOf, type NodeId, type PartitionId } from "../base/ids.ts";
import { listNames } from "../base/name_list.ts";
import { obstacleTexts, type WriteObstacle } from "../schema/messages/write_obstacles.ts";
import { minMembers } from "../schema/partition_config.ts";
import type { PartitionConfig } from "../schema/types.ts";
import { doubtText } from "./recovery/doubt.ts";
import type { TableState } from "./state/cluster_state.ts";
import { membersOf } from "./state/config_change.ts";
import type { FailureDetector } from "./state/failure_detector.ts";
import type { MetaAnswer } from "./state/io.ts";
import { allows } from "./state/levels.ts";
import { levelNow, levelText, type MetaState, type Reign } from "./state/meta_state.ts";
import { copiesOf, waitsOf } from "./state/replica_copies.ts";
import { TableCounts } from "./state/table_counts.ts";

/** An obstacle that a server reports, or one of meta's own: `dead` and `noPrimary`. */
type Cause = Pick<WriteObstacle, "cause" | "node">;

/** The partitions of a table by their health. */
export interface Health {
  readonly healthy: number;
  readonly readUnhealthy: number;
  readonly unwritable: readonly (Cause & { readonly index: number })[];
}

export const HEALTH = new TableCounts(countHealth);

/** These last whether or not meta can change configurations. */
const DISK_CAUSES = new Set(["diskFull", "ioError", "corrupt"]);

/** An index of each reported list, so that a lookup does not depend on its length. */
const INDEXED = new WeakMap<WriteObstacle, ReadonlySet<PartitionId>>();

function reportedBy(
  detector: FailureDetector,
  node: NodeId,
  partition: PartitionId,
): Cause | undefined {
  const state = detector.get(node);
  if (state?.alive !== true) return undefined;
  return state.obstacles.find((obstacle) => {
    if (!INDEXED.has(obstacle)) INDEXED.set(obstacle, new Set(obstacle.partitions));
    return obstacle.cause === "noLease" || INDEXED.get(obstacle)!.has(partition);
  });
}

/** Why a partition lacks a primary or members. */
function causeOfLoss(detector: FailureDetector, config: PartitionConfig): Cause {
  const holders = [...membersOf(config), ...config.lastDrops.toReversed()];
  const failing = holders.find((node) =>
    reportedBy(detector, node, config.partition)?.cause === "ioError"
  );
  if (failing !== undefined) return { cause: "ioError", node: failing };
  const dead = holders.find((node) => detector.get(node)?.alive === false);
  if (dead !== undefined) return { cause: "dead", node: dead };
  return { cause: detector.isLed(config) ? "fewMembers" : "noPrimary", node: "" };
}

/** Every write needs every member. */
function causeInMembers(detector: FailureDetector, config: PartitionConfig): Cause | undefined {
  for (const node of membersOf(config)) {
    const cause = reportedBy(detector, node, config.partition);
    if (cause !== undefined) return cause;
  }
  return undefined;
}

function countHealth({ detector }: Reign, table: TableState): Health {
  let [healthy, readUnhealthy] = [0, 0];
  const unwritable: Health["unwritable"][number][] = [];
  const hasReports = detector.obstacleChanges > 0 &&
    detector.nodes.some(({ obstacles }) => obstacles.length > 0);
  for (const { config } of table.partitions) {
    const members = detector.aliveMembers(config);
    const hasPrimary = detector.isLed(config);
    let found = hasReports ? causeInMembers(detector, config) : undefined;
    const isPrimaryDown = found?.node === config.primary &&
      ["noLease", "ioError"].includes(found.cause);
    if (!hasPrimary || isPrimaryDown) readUnhealthy++;
    const isShort = !hasPrimary || members < minMembers(config.maxReplicaCount);
    if (isShort && found?.cause !== "corrupt") found = causeOfLoss(detector, config);
    if (found !== undefined) {
      unwritable.push({ cause: found.cause, node: found.node, index: indexOf(config.partition) });
    } else if (members >= config.maxReplicaCount) healthy++;
  }
  return { healthy, readUnhealthy, unwritable };
}

/** Names the clock that differs most from the leader's. */
function disputeText(s: MetaState, { detector }: Reign): string {
  const [worst] = [...detector.nodes].map(({ node }) => ({
    node,
    ms: s.clocks.offsetMs(node, s.now) ?? 0,
  })).sort((a, b) => Math.abs(b.ms) - Math.abs(a.ms));
  const text = (worst && wrongClockText(worst.node, worst.ms, true)) ??
    "The clocks of the servers disagree without a majority";
  return `${text}; "nodes" lists the clocks`;
}

/** Why meta repairs nothing, if it does not. */
function standstill(s: MetaState, reign: Reign): string | undefined {
  if (s.storeProblem?.isBlocking === true) return s.storeProblem.text;
  if (s.clocks.isDisputed) return disputeText(s, reign);
  if (reign.doubt !== undefined) return doubtText(reign, reign.doubt);
  return allows(levelNow(s, reign), "steady") ? undefined : levelText(s, reign);
}

/** The partitions by the text of their cause. */
function explain(
  s: MetaState,
  reign: Reign,
  unwritable: Health["unwritable"],
): { text: string; indices: number[] }[] {
  if (unwritable.length === 0) return [];
  const root = standstill(s, reign);
  const groups = Map.groupBy(
    unwritable,
    ({ cause }) => root === undefined || DISK_CAUSES.has(cause) ? cause : "",
  );
  return [...groups].map(([cause, same]) => ({
    text: cause === "" ? root! : textOf(cause, same),
    indices: same.map(({ index }) => index),
  }));
}

function textOf(cause: string, same: readonly Cause[]): string {
  if (cause === "noPrimary") return 'no primary is assigned: run "ddd_diagnose" if this lasts';
  if (cause !== "dead") return obstacleTexts(same)[0]!;
  const names = listNames([...new Set(same.map(({ node }) => node))].sort());
  return `members are on dead servers: start ${names}, and run "ddd_diagnose" if that is impossible`;
}

/** The health of a table as `listTables` reports it. */
export function healthRow(
  s: MetaState,
  reign: Reign,
  table: TableState,
  { healthy, readUnhealthy, unwritable }: Health,
): MetaAnswer<"listTables">["health"][number] {
  const copies = copiesOf(reign.cluster, table.info.tableId);
  const mayWait = table.info.status === "available" &&
    (healthy < table.partitions.length || copies !== undefined);
  return {
    tableId: table.info.tableId,
    healthy,
    unhealthy: table.partitions.length - healthy,
    writeUnhealthy: unwritable.length,
    readUnhealthy,
    writeProblems: table.info.status === "available" ? explain(s, reign, unwritable) : [],
    copies,
    waits: mayWait ? waitsOf(table, s.now.mono, standstill(s, reign)) : undefined,
  };
}

/** The rows of `clusterInfo` about writes. They name no table, because health checks need no login. */
export function healthDetails(s: MetaState, reign: Reign): [string, string][] {
  const unwritable = [...reign.cluster.tables.values()]
    .filter(({ info }) => info.status === "available")
    .flatMap((table) => HEALTH.get(reign, table).unwritable);
  const problems = explain(s, reign, unwritable);
  const details: [string, string][] = [];
  if (problems.length > 0) {
    const texts = problems.map(({ text, indices }) =>
      `${counted(indices.length, "partition")} cannot be written: ${text}`
    );
    details.push(["write_problem", texts.join(". ")]);
  } else if (s.clocks.isDisputed) details.push(["write_problem", disputeText(s, reign)]);
  const store = s.storeProblem?.text;
  if (store !== undefined && problems.every(({ text }) => text !== store)) {
    details.push(["store_problem", store]);
  }
  return details;
}
