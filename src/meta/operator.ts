// What an operator may do by hand: choose the function level, propose a step for one partition.
// Proposals go the same way as meta's own: the server concerned asks for the change, and the ballot
// decides. See docs/internals/meta.md, "Function levels" and "Cure".

import { Err } from "../base/errors.ts";
import { formatPartition, NO_NODE, type NodeId } from "../base/ids.ts";
import {
  type Action,
  addsLearner,
  type ChangeInFlight,
  type PartitionState,
} from "./state/cluster_state.ts";
import { droppedConfig, membersOf, nextConfig } from "./state/config_change.ts";
import { contextOf, startActions } from "./partitions/cure.ts";
import { isPossible } from "./partitions/guardian.ts";
import { haveReported, successorsOf } from "./partitions/successors.ts";
import { waive } from "./recovery/doubt.ts";
import type { MetaBody, Token } from "./state/io.ts";
import { allows } from "./state/levels.ts";
import {
  fail,
  levelNow,
  levelText,
  type MetaState,
  note,
  type Reign,
  reply,
} from "./state/meta_state.ts";
import { mayServe, mayServeText } from "./state/witnesses.ts";
import { changeConfig } from "./partitions/update_config.ts";

/**
 * Reads the level in force, or sets the chosen one. That is kept in memory only: a new leader starts with the
 * configured one.
 */
export function onControlMeta(
  s: MetaState,
  reign: Reign,
  { level }: MetaBody<"controlMeta">,
  token: Token,
): void {
  const previous = s.level;
  if (level !== undefined && level !== previous) {
    s.level = level;
    note(s, "level", { level, previous });
    if (!allows(level, "lively")) {
      // The copy of a repair continues at any level.
      reign.cluster.dropActions((action) => action.source !== "cure" || !addsLearner(action));
      reign.balance.running = false;
    }
    reign.nextCureAt = s.now.mono;
  }
  const { doubt } = reign;
  if (doubt !== undefined && level !== undefined && allows(level, "steady")) waive(reign, doubt);
  reply<"controlMeta">(s, token, { level: level ?? levelNow(s, reign), previous });
}

/** Proposes one step. `force` replaces what is being proposed. */
export function onPropose(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"propose">,
  token: Token,
): void {
  const found = reign.cluster.partition(request.partition);
  if (found === undefined || found.table.info.status !== "available") {
    const name = formatPartition(request.partition);
    return fail(s, token, Err.OBJECT_NOT_FOUND, `Partition ${name} does not exist`);
  }
  const { table, partition } = found;
  const { change, node, force, empty } = request;
  const becomesPrimary = change === "ASSIGN_PRIMARY" || change === "UPGRADE_TO_PRIMARY";
  const fallback = becomesPrimary ? node : partition.config.primary;
  const target = request.target === "" ? fallback : request.target;
  const action: Action = {
    change,
    target,
    node,
    source: "operator",
    empty,
    since: s.now.mono,
    sentAt: -Infinity,
  };
  const refusal = empty ? emptyProblem(partition, change, node) : undefined;
  if (refusal !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, refusal);
  const level = levelNow(s, reign);
  const isSteady = allows(level, "steady");
  const mayDrop = force &&
    (isSteady ? cannotBeLed(reign, partition, node) : areAllDead(reign, partition));
  const dead = change === "ASSIGN_PRIMARY" ? withoutDead(reign, partition, mayDrop) : undefined;
  const drop = () => changeConfig(s, reign, table, partition, dead!.change, dead!.node, dead!.next);
  if (!isSteady) {
    // Servers that are members cannot be forgotten, and their deaths may be why the cluster is frozen.
    if (dead !== undefined && allows(level, "freezed")) drop();
    const way = dead !== undefined ? "; forget_node removes servers that will not come back" : "";
    return fail(s, token, Err.STATE_FREEZED, levelText(s, reign) + way);
  }
  const serving = change === "ASSIGN_PRIMARY" ? stillServing(s, reign, partition) : undefined;
  if (serving !== undefined) return fail(s, token, Err.BUSY, mayServeText(serving));
  const seen = dead === undefined
    ? partition
    : { ...partition, reports: partition.reports, config: dead.next };
  if (!isPossible(contextOf(s, reign), table, seen, action)) {
    const text = `${change} of "${node}" by "${target}" is impossible in the current configuration`;
    const advice = change === "UPGRADE_TO_PRIMARY" ? promotionAdvice(reign, partition) : "";
    return fail(s, token, Err.INVALID_ARGUMENT, text + advice);
  }
  if (partition.actions.length > 0 && !force) {
    return fail(s, token, Err.BUSY, "The partition has a pending proposal; force replaces it");
  }
  if (dead !== undefined) {
    // The proposal follows when this is stored.
    reign.cluster.setActions(partition, [action]);
    drop();
  } else startActions(s, reign, table, partition, [action]);
  reply<"propose">(s, token, {});
}

/** Explains which members a partition without a primary can promote, as a suffix for an error message. */
function promotionAdvice({ detector }: Reign, partition: PartitionState): string {
  const { primary, secondaries } = partition.config;
  if (primary !== NO_NODE || secondaries.length === 0) return "";
  const successors = successorsOf(detector, partition);
  return "nodes" in successors
    ? `: the candidates are ${successors.nodes.join(", ")}`
    : `: ${successors.reason}. ASSIGN_PRIMARY overrides this, but can lose acknowledged writes`;
}

/** A dead member, or a former member, that may serve the partition under an outage lease (replication.md, §21). */
function stillServing(
  { settings }: MetaState,
  { detector }: Reign,
  partition: PartitionState,
): NodeId | undefined {
  const { config } = partition;
  const dead = membersOf(config).filter((node) => !detector.isAlive(node));
  return [...dead, ...config.lastDrops].find((node) =>
    mayServe(detector, partition, node, settings.graceMs)
  );
}

/** Whether every secondary is dead. */
function areAllDead({ detector }: Reign, { config }: PartitionState): boolean {
  return config.secondaries.every((member) => !detector.isAlive(member));
}

/**
 * Whether no secondary can lead, and `node` is none: those that are back have said what they hold, and wait for others.
 * They may not stand in the way of a copy that an operator prefers.
 */
function cannotBeLed(reign: Reign, partition: PartitionState, node: NodeId): boolean {
  const { detector } = reign;
  const { secondaries } = partition.config;
  if (areAllDead(reign, partition)) return true;
  return !secondaries.includes(node) && "reason" in successorsOf(detector, partition) &&
    haveReported(detector, partition.config);
}

/**
 * The configuration without members that no primary takes out: the dead primary, which meta keeps as long as none
 * could lead instead; or all of them.
 *
 * @returns `undefined` if there is none, or a change is in flight.
 */
function withoutDead(
  reign: Reign,
  { config, inFlight }: PartitionState,
  mayDrop: boolean,
): Pick<ChangeInFlight, "change" | "node" | "next"> | undefined {
  const { primary } = config;
  const isLed = primary !== NO_NODE && reign.detector.isAlive(primary);
  if (inFlight !== undefined || isLed) return undefined;
  if (mayDrop && membersOf(config).length > 0) {
    return { change: "DROP_PARTITION", node: NO_NODE, next: droppedConfig(config) };
  }
  if (primary === NO_NODE) return undefined;
  const change = "DOWNGRADE_TO_INACTIVE";
  return { change, node: primary, next: nextConfig(config, change, primary)! };
}

/** Why a partition cannot begin with nothing at a server; `undefined` if it can, also beside damaged data. */
function emptyProblem(
  { reports }: PartitionState,
  change: Action["change"],
  node: NodeId,
): string | undefined {
  if (change !== "ASSIGN_PRIMARY") return `Only ASSIGN_PRIMARY can be empty, not ${change}`;
  const report = reports.get(node);
  if (report === undefined || report.status === "error") return undefined;
  return `"${node}" holds a replica of the partition: propose it without empty, or choose ` +
    "another server";
}
