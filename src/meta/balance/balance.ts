// Carries out the balancer's plans. Invariants: one round at a time, begun only while every partition
// is healthy; a round is nothing but per-partition lists of ordinary proposals, so an impossible step
// drops the rest of its list and the cure repairs. Rules: docs/internals/meta.md, "Balancer".

import { Err } from "../../base/errors.ts";
import { formatPartition, NO_NODE, type NodeId, tableOf } from "../../base/ids.ts";
import type { PartitionConfig } from "../../schema/types.ts";
import { Plan } from "./balancer.ts";
import { storeRun } from "./stored_run.ts";
import { currentPlan, forgetPicture, sightOf, takeBack } from "./picture.ts";
import { type Action, addsLearner, type PartitionState } from "../state/cluster_state.ts";
import { membersOf } from "../state/config_change.ts";
import { crowdingOf, placeOf } from "../state/domains.ts";
import { isDrained } from "../servers/drain.ts";
import { fits, noSpaceText } from "../state/disk_use.ts";
import { replicaBytes } from "../state/replica_sizes.ts";
import { isFull } from "../state/failure_detector.ts";
import { startActions } from "../partitions/cure.ts";
import type { MetaBody, Token } from "../state/io.ts";
import { allows } from "../state/levels.ts";
import {
  fail,
  isExcluded,
  levelNow,
  levelText,
  type MetaState,
  note,
  type Reign,
  reply,
} from "../state/meta_state.ts";
import { copiesOf } from "../state/replica_copies.ts";
import type { Forecast, Move } from "../state/shares.ts";
import { TableCounts } from "../state/table_counts.ts";
import { beginWork, type Work } from "../state/work.ts";
import { actionsOf } from "../partitions/move_steps.ts";
import { dismissLearners, repairOf } from "../partitions/learners.ts";

/** Moves of one round: few enough that a death in the middle leaves little to repair. */
const ROUND_MOVES_MAX = 10;

/** Moves a plan shows at most. */
const PLAN_MOVES_MAX = 1000;

/** Servers for which a plan explains why they get no more replicas. */
const LIMITS_MAX = 20;

/** Moves times servers and partitions that a plan may take. */
const PLAN_WORK = 300_000;

/** A forecast is kept for 1 ms per so many servers and partitions: 1 s with 10,000. */
const FORECAST_ITEMS_PER_MS = 10;

/** Between rounds, ms: a round that failed must not be repeated in a busy loop. */
const ROUND_PAUSE_MS = 1000;

/** Begins the next round when the one before is done and there is a reason to. */
export function tickBalance(s: MetaState, reign: Reign): void {
  if (reign.work.has("balance")) return;
  if (!wantsAll(s, reign) && reign.drained.nodes.size === 0) return forgetPicture(reign);
  if (isTime(s, reign) && obstacle(reign) === undefined) beginRound(s, reign);
}

/** Whether a round may begin if there is no {@link obstacle}. */
function isTime(s: MetaState, reign: Reign): boolean {
  const isFree = !reign.work.has("balance") && s.now.mono >= reign.balance.nextAt;
  return isFree && allows(levelNow(s, reign), "steady") && reign.doubt === undefined;
}

/** Whether everything is balanced now; otherwise only servers that are drained are emptied. */
function wantsAll(s: MetaState, reign: Reign): boolean {
  return reign.balance.running || allows(levelNow(s, reign), "lively");
}

function beginRound(s: MetaState, reign: Reign): void {
  reign.balance.nextAt = s.now.mono + ROUND_PAUSE_MS;
  beginWork(s, reign, "balance", round(s, reign, !wantsAll(s, reign)));
}

/** Plans a round and begins its moves, if nothing has happened meanwhile that it does not know of. */
function* round(s: MetaState, reign: Reign, drainOnly: boolean): Work<void> {
  const { balance } = reign;
  const changes = reign.cluster.changes;
  const plan = yield* currentPlan(s, reign);
  const moves = yield* plan.round(ROUND_MOVES_MAX, drainOnly);
  takeBack(reign, moves.map(({ partition }) => partition));
  if (reign.cluster.changes !== changes || obstacle(reign) !== undefined) return;
  if (moves.length === 0) {
    if (balance.running) note(s, "balance", { done: true, started: balance.started });
    // The last forecast may still count the last moves.
    if (balance.running) balance.forecast = undefined;
    balance.running = false;
    return;
  }
  balance.started += moves.length;
  note(s, "balance", { done: false, moves: moves.length });
  for (const move of moves) {
    const { table, partition } = reign.cluster.partition(move.partition)!;
    startActions(s, reign, table, partition, actionsOf(move, partition, s.now.mono));
  }
}

/** Why no round may begin now; `undefined` if one may. */
function obstacle(reign: Reign): string | undefined {
  for (const { node, alive, incarnation, stats } of reign.detector.nodes) {
    const { primaries, replicas } = reign.cluster.load(node);
    if (primaries + replicas === 0) continue;
    if (!alive) return `${node} is dead and still has partitions`;
    // A new leader only believes that it is alive, and knows neither its labels nor its shards.
    if (incarnation === 0) return `${node} has not reported yet`;
    if (stats?.draining === true) return `${node} is shutting down`;
  }
  const { tables, writing, proposed } = reign.cluster;
  let unhealthy = 0;
  for (const table of tables.values()) {
    const { info, busy } = table;
    if (info.status === "dropped") continue;
    if (busy || info.status !== "available") return `Table "${info.name}" is being changed`;
    unhealthy += UNHEALTHY.get(reign, table);
  }
  const moving = writing.union(proposed).size;
  if (moving > 0) return `${moving} partitions are being changed`;
  return unhealthy > 0 ? `${unhealthy} partitions are not healthy` : undefined;
}

/** Partitions of a table that are not {@link isHealthy}. */
const UNHEALTHY = new TableCounts((reign, { info, partitions }) => {
  let unhealthy = 0;
  for (const p of partitions) if (!isHealthy(reign, p, info.maxReplicaCount)) unhealthy++;
  return unhealthy;
});

function isHealthy(reign: Reign, { config }: PartitionState, replicaCount: number): boolean {
  return isWhole(reign, config) && config.secondaries.length + 1 === replicaCount;
}

/** Whether a server leads and every member is alive. */
function isWhole(reign: Reign, config: PartitionConfig): boolean {
  return config.primary !== NO_NODE &&
    reign.detector.aliveMembers(config) === config.secondaries.length + 1;
}

/** How far a plan looks ahead: planning has to fit between two beacons, also in a large cluster. */
function planLimit(items: number): number {
  return Math.max(20, Math.min(PLAN_MOVES_MAX, Math.floor(PLAN_WORK / items)));
}

/**
 * The next round, and everything up to equal shares. While something moves there is no plan, but what would be
 * left of one tells how far it is. Kept for a while that grows with the cluster: pages ask again and again.
 */
function withForecast(s: MetaState, reign: Reign, tell: (forecast: Forecast) => void): void {
  const { forecast, waiting } = reign.balance;
  if (forecast !== undefined && s.now.mono < forecast.until) return tell(forecast);
  waiting.push(tell);
  if (!reign.work.has("forecast")) beginWork(s, reign, "forecast", foresee(s, reign));
}

function* foresee(s: MetaState, reign: Reign): Work<void> {
  const { balance } = reign;
  const items = reign.detector.knownCount + reign.cluster.size;
  const movesMax = planLimit(items);
  const plan = yield* Plan.of(sightOf(s, reign));
  const next = yield* plan.round(ROUND_MOVES_MAX, false);
  const rest = [...next, ...yield* plan.rounds(movesMax - next.length)];
  const until = s.now.mono + items / FORECAST_ITEMS_PER_MS;
  const forecast = {
    next,
    rest,
    isMore: rest.length >= movesMax,
    spaceLimits: plan.spaceLimits.slice(0, LIMITS_MAX),
    until,
  };
  balance.forecast = forecast;
  for (const tell of balance.waiting.splice(0)) tell(forecast);
}

/** Shows, starts or stops balancing; always answers with what the next round would be. */
export function onBalance(
  s: MetaState,
  reign: Reign,
  { action }: MetaBody<"balance">,
  token: Token,
): void {
  const { balance } = reign;
  const level = levelNow(s, reign);
  if (action === "start") {
    if (!allows(level, "steady")) return fail(s, token, Err.STATE_FREEZED, levelText(s, reign));
    if (!wantsAll(s, reign)) balance.started = 0;
    balance.running = true;
    balance.avoidsCopies = false;
    balance.nextAt = -Infinity;
  } else if (action === "stop") stopBalance(s, reign);
  const hindrance = obstacle(reign);
  const moving = hindrance === undefined ? 0 : movesNow(reign);
  const waitsFor = allows(level, "steady") ? hindrance ?? "" : levelText(s, reign);
  reign.waiting.add(token);
  withForecast(s, reign, ({ next, rest, isMore, spaceLimits }) => {
    const state = {
      running: wantsAll(s, reign),
      waitsFor,
      moving,
      started: balance.started,
      next: action === "plan" ? [...rest] : waitsFor === "" ? [...next] : [],
      remaining: Math.max(0, rest.length - moving),
      isMore,
      spaceLimits: [...spaceLimits],
      copies: copiesOf(reign.cluster),
      pendingBytes: pendingBytes(s, reign, rest),
    };
    const respond = (): void => reply<"balance">(s, token, state);
    if (action === "start" || action === "stop") storeRun(s, reign, respond);
    else respond();
  });
  if (action === "start" && hindrance === undefined && isTime(s, reign)) beginRound(s, reign);
}

/** The size of the copies that have not begun: those of missing replicas, and those of a plan. */
function pendingBytes(s: MetaState, reign: Reign, plan: readonly Move[]): number {
  const copied = plan.filter(({ kind }) => kind !== "movePrimary");
  const moves = Map.groupBy(copied, ({ partition }) => partition);
  const movedTables = new Set(moves.keys().map(tableOf));
  const { nodes: drained } = reign.drained;
  let bytes = 0;
  for (const table of reign.cluster.tables.values()) {
    const { status, tableId, maxReplicaCount } = table.info;
    const isAffected = drained.size > 0 || movedTables.has(tableId) ||
      UNHEALTHY.get(reign, table) > 0;
    if (status !== "available" || !isAffected) continue;
    for (const partition of table.partitions) {
      const members = membersOf(partition.config);
      // A plan looks only so far ahead, but all replicas of a drained server will move.
      const leaving = members.filter((node) => drained.has(node)).length;
      const count = maxReplicaCount - members.length -
        partition.actions.filter(addsLearner).length +
        Math.max(leaving, moves.get(partition.partition)?.length ?? 0);
      if (count > 0) bytes += count * replicaBytes(s.reservations, table, partition);
    }
  }
  return Math.round(bytes);
}

/** Partitions that are being moved. */
function movesNow({ cluster }: Reign): number {
  let moving = 0;
  for (const { actions } of cluster.proposed) if (actions.at(-1)!.source === "balance") moving++;
  return moving;
}

/** Begins one move that an operator wants. */
export function onMoveReplica(
  s: MetaState,
  reign: Reign,
  { move }: MetaBody<"moveReplica">,
  token: Token,
): void {
  if (!allows(levelNow(s, reign), "steady")) {
    return fail(s, token, Err.STATE_FREEZED, levelText(s, reign));
  }
  const found = reign.cluster.partition(move.partition);
  const name = formatPartition(move.partition);
  if (found === undefined || found.table.info.status !== "available") {
    return fail(s, token, Err.OBJECT_NOT_FOUND, `There is no partition ${name}`);
  }
  const { table, partition } = found;
  if (partition.inFlight !== undefined || partition.actions.length > 0) {
    return fail(s, token, Err.BUSY, `${name} is being changed; try again`);
  }
  const refusal = refusalOf(
    reign,
    table.info.maxReplicaCount,
    partition,
    move,
    replicaBytes(s.reservations, table, partition),
  );
  if (refusal !== undefined) return fail(s, token, Err.INVALID_ARGUMENT, `${name}: ${refusal}`);
  note(s, "balance", { done: false, moves: 1 });
  startActions(s, reign, table, partition, actionsOf(move, partition, s.now.mono));
  reply<"moveReplica">(s, token, {});
}

/** Why a move cannot be made; `undefined` if it can. */
function refusalOf(
  reign: Reign,
  replicaCount: number,
  partition: PartitionState,
  { kind, from, to }: Move,
  bytes: number,
): string | undefined {
  const { config } = partition;
  if (!isHealthy(reign, partition, replicaCount)) {
    return "it is not fully replicated, so it " +
      "cannot move";
  }
  const role = kind === "copySecondary" ? "secondary" : "primary";
  const isFrom = role === "primary" ? config.primary === from : config.secondaries.includes(from);
  if (!isFrom) return `${from} is not its ${role}`;
  if (isDrained(reign, to)) return `${to} is being drained`;
  if (isExcluded(reign, to)) return `${to} is excluded`;
  if (kind === "movePrimary") {
    return config.secondaries.includes(to) ? undefined : `${to} is not its secondary`;
  }
  const state = reign.detector.get(to);
  if (membersOf(config).includes(to)) return `${to} is already a member`;
  if (state?.alive !== true) return `${to} is not alive`;
  if (isFull(state)) return `${to} has no free space for new replicas`;
  if (!fits(state.diskUse, bytes)) return noSpaceText(to, state.diskUse!, bytes);
  if (reign.blackList.nodes.has(to)) return `${to} is on the blacklist`;
  const places = (members: readonly NodeId[]) =>
    members.map((node) => placeOf(node, reign.detector.get(node)?.labels ?? new Map()));
  const [before] = crowdingOf(places(membersOf(config)));
  const [after] = crowdingOf(places(membersOf(config).map((node) => node === from ? to : node)));
  return after > before ? `the host of ${to} already has a member` : undefined;
}

/** Ends a run; what is left of its moves is dropped, and the cure completes the partitions. */
function stopBalance(s: MetaState, reign: Reign): void {
  reign.balance.running = false;
  for (const partition of [...reign.cluster.proposed]) {
    const { config, actions } = partition;
    const isShort = membersOf(config).length < config.maxReplicaCount;
    // A copy that a partition has come to need is a repair now.
    const rest = actions.flatMap((action): Action[] => {
      if (action.source !== "balance") return [action];
      return isShort && addsLearner(action) ? [repairOf(partition, action.node, action.since)] : [];
    });
    reign.cluster.setActions(partition, rest);
    dismissLearners(s, reign, partition, actions);
  }
}

/** Nothing asked for, nothing running. */
export function newBalance(): Reign["balance"] {
  return {
    running: false,
    avoidsCopies: false,
    stored: { running: false, version: -1, busy: false, waiting: [] },
    started: 0,
    nextAt: -Infinity,
    forecast: undefined,
    waiting: [],
    kept: undefined,
  };
}
