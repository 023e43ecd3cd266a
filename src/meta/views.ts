// Answers about the cluster: routes, tables, servers. Pure reads of confirmed state; nothing here
// decides anything. See docs/internals/meta.md, "Writing".

import { Err } from "../base/errors.ts";
import { formatPartition, NO_NODE, type NodeId, partitionId } from "../base/ids.ts";
import { listNames } from "../base/name_list.ts";
import { OLDEST_VERSION } from "../schema/cluster_version.ts";
import { nameOfCluster, tableDups, takesWrites } from "../schema/dup_records.ts";
import { redisPolicyOf, visibleEnvs } from "../schema/redis_policy.ts";
import { isSlotted, keepsOldValues } from "../schema/table_envs.ts";
import type { PartitionConfig, ReplicaReport } from "../schema/types.ts";
import type { PartitionState, TableState } from "./state/cluster_state.ts";
import { isMember, membersOf } from "./state/config_change.ts";
import type { MetaBody, Token } from "./state/io.ts";
import { doubtText } from "./recovery/doubt.ts";
import { foreignText, recoveryHold } from "./recovery/recovery.ts";
import { DEAD_METAS } from "../schema/messages/meta_rpc.ts";
import { degradationOf } from "./servers/exclusion.ts";
import { isDrained } from "./servers/drain.ts";
import {
  fail,
  levelNow,
  levelText,
  type Listing,
  type MetaState,
  type Reign,
  reply,
} from "./state/meta_state.ts";
import { otherNamedAt } from "./tables/name_history.ts";
import { HEALTH, type Health, healthDetails, healthRow } from "./health.ts";
import { beginWork, type Work } from "./state/work.ts";
import type { LostPartition } from "../schema/messages/operator_rpc.ts";
import { contextOf } from "./partitions/cure.ts";
import { chooseCure, type CureContext } from "./partitions/guardian.ts";
import { compareHeld } from "./recovery/recovery_plan.ts";
import { machineNow } from "../base/clock.ts";

const NOBODY_MOVED: ReadonlySet<NodeId> = new Set();

/** Why a table cannot be used now: an error and its detail; `undefined` if it can. */
export function unusable(
  table: TableState | undefined,
  name: string,
): { error: number; detail: string } | undefined {
  switch (table?.info.status) {
    case "available":
      return undefined;
    case "creating":
    case "recalling":
      return { error: Err.BUSY_CREATING, detail: `Table "${name}" is being created` };
    case "dropping":
      return { error: Err.BUSY_DROPPING, detail: `Table "${name}" is being dropped` };
    default:
      return { error: Err.APP_NOT_EXIST, detail: `Table "${name}" does not exist` };
  }
}

/** Routes. */
export function onQueryConfig(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"queryConfig">,
  token: Token,
): void {
  const table = reign.cluster.byName(request.table);
  const refusal = unusable(table, request.table);
  if (table === undefined || refusal !== undefined) {
    return fail(s, token, refusal!.error, refusal!.detail);
  }
  const { tableId } = table.info;
  const partitionCount = table.partitions.length === table.info.partitionCount
    ? table.info.partitionCount
    : table.info.splitTo;
  const partitions: PartitionConfig[] = [];
  const members = new Set<NodeId>();
  const indices = request.indices.length === 0
    ? Array.from({ length: partitionCount }, (_, index) => index)
    : request.indices;
  const { known } = request;
  const isOfThis = known !== undefined && known.tableId === tableId &&
    known.partitionCount === partitionCount && known.reign === reign.revision.reign;
  const since = isOfThis ? known.change : -1;
  const moved = isOfThis ? reign.cluster.movedSince(since) : NOBODY_MOVED;
  for (const index of indices) {
    if (isKnown(table.partitions[index], since, moved)) continue;
    const config = routeOf(table, index);
    if (config === undefined || index >= partitionCount) {
      const text = `Table "${request.table}" has ${partitionCount} partitions, but partition ` +
        `${index} was requested`;
      return fail(s, token, Err.INVALID_ARGUMENT, text);
    }
    partitions.push(config);
    for (const node of membersOf(config)) members.add(node);
    // Where no server leads, one of those before may do so next.
    for (const node of config.primary === NO_NODE ? config.lastDrops : []) members.add(node);
  }
  const nodes = reign.detector.addresses(members);
  const asOf = { reign: reign.revision.reign, change: reign.cluster.changes };
  reply<"queryConfig">(s, token, {
    tableId,
    partitionCount,
    partitions,
    nodes,
    asOf,
    store: reign.identity.store,
    isSlotted: isSlotted(table.info.envs),
    redisPolicy: redisPolicyOf(table.info.envs),
    keepsOld: keepsOldValues(table.info.envs),
    writesGoTo: othersThatWrite(reign, table),
    otherNamedAt: otherNamedAt(reign.cluster, table),
    term: tableDups(table.info.envs).role?.term ?? 0,
    revision: table.info.revision,
    clusterVersion: OLDEST_VERSION,
    time: s.clocks.timeForClients(machineNow(s.now)),
  });
}

/** Names of the clusters that take the writes of a table; none = this one does, or that may change any moment. */
function othersThatWrite({ clusters }: Reign, { info }: TableState): string[] {
  const { role } = tableDups(info.envs);
  if (role === undefined || role.next !== undefined || takesWrites(role)) return [];
  return role.masters.map((id) => nameOfCluster(clusters.records, id));
}

/** Whether who asks knows a partition, and where its members listen. */
function isKnown(
  partition: PartitionState | undefined,
  since: number,
  moved: ReadonlySet<NodeId>,
): boolean {
  if (partition === undefined || partition.changedAt > since) return false;
  return moved.size === 0 || !membersOf(partition.config).some((node) => moved.has(node));
}

/**
 * Where a partition is served. A child that has not been born yet is served by its parent: it has the ballot 0, which is
 * smaller than the one that it will get.
 */
function routeOf({ info, partitions }: TableState, index: number): PartitionConfig | undefined {
  const own = partitions[index];
  if (own !== undefined) return own.config;
  const parent = partitions[index - info.partitionCount];
  if (parent === undefined) return undefined;
  return { ...parent.config, partition: partitionId(info.tableId, index), ballot: 0 };
}

/** Tables and their health: at once, unless most of a large cluster has changed since the last time. */
export function onListTables(
  s: MetaState,
  reign: Reign,
  request: MetaBody<"listTables">,
  token: Token,
): void {
  const changed = tablesOf(reign, request).filter((table) => !HEALTH.has(reign, table));
  const partitions = changed.reduce((sum, table) => sum + table.partitions.length, 0);
  if (partitions <= COUNTED_PER_LOOK * s.settings.stepPartitions) {
    return tellTables(s, reign, { token, request }, (table) => HEALTH.get(reign, table));
  }
  reign.listings.push({ token, request });
  if (!reign.work.has("listings")) beginWork(s, reign, "listings", listing(s, reign));
}

/** Partitions whose health is counted in the time of one look of the cure: 10,000 take 1 to 4 ms. */
const COUNTED_PER_LOOK = 10;

function* listing(s: MetaState, reign: Reign): Work<void> {
  for (let next = reign.listings[0]; next !== undefined; next = reign.listings[0]) {
    const counted = new Map<TableState, Health>();
    for (const table of tablesOf(reign, next.request)) {
      const cost = HEALTH.has(reign, table) ? 0 : table.partitions.length / COUNTED_PER_LOOK;
      counted.set(table, HEALTH.get(reign, table));
      yield cost;
    }
    reign.listings.shift();
    // Those that have changed since were as they are told at some moment after the question.
    tellTables(s, reign, next, (table) => counted.get(table) ?? HEALTH.get(reign, table));
  }
}

function tellTables(
  s: MetaState,
  reign: Reign,
  { token, request }: Listing,
  healthOf: (table: TableState) => Health,
): void {
  const chosen = tablesOf(reign, request);
  reply<"listTables">(s, token, {
    tables: chosen.map(({ info }) => ({ ...info, envs: visibleEnvs(info.envs) })),
    health: chosen.map((table) => healthRow(s, reign, table, healthOf(table))),
  });
}

function tablesOf({ cluster }: Reign, { status }: MetaBody<"listTables">): TableState[] {
  return [...cluster.tables.values()].filter(({ info, version }) =>
    version >= 0 && (status === undefined || info.status === status)
  );
}

/** Servers. */
export function onListNodes(s: MetaState, reign: Reign, _body: unknown, token: Token): void {
  const nodes = [...reign.detector.nodes].map((state) => {
    const { replicas, primaries } = reign.cluster.held(state.node);
    // A server with a failed log also asks for no replicas. It must not look drained, because it may hold the last copies.
    const isFailing = state.obstacles.some(({ cause }) => cause === "ioError");
    const draining = isFailing ? reign.drained.nodes.has(state.node) : isDrained(reign, state.node);
    return {
      node: state.node,
      alive: state.alive,
      incarnation: state.incarnation,
      shardPorts: [...state.shardPorts],
      httpPort: state.httpPort,
      replicas,
      primaries,
      beaconAgeMs: Math.max(0, Math.round(s.now.mono - state.heardAt)),
      stats: state.stats && { ...state.stats, draining },
      labels: new Map(state.labels),
      degradation: degradationOf(s, reign, state.node),
      clockOffsetMs: s.clocks.offsetMs(state.node, s.now),
      isClockDisputed: s.clocks.isDisputed || undefined,
    };
  });
  reply<"listNodes">(s, token, { nodes });
}

/** Partitions of which a server holds a newer configuration than the store. */
function outdatedText({ cluster }: Reign): string {
  const names = Array.from(cluster.outdated, ({ partition }) => formatPartition(partition));
  return names.length === 0
    ? ""
    : `Reconfiguration of ${listNames(names)} is suspended: a server has a newer configuration ` +
      "than the metadata store";
}

/** What an operator must act on. */
function warnings(s: MetaState, reign: Reign): [string, string][] {
  const { doubt } = reign;
  // Servers need a moment to find a new leader.
  const isLong = s.now.mono - reign.since > s.settings.graceMs;
  const texts = new Set([
    recoveryHold(reign) ?? "",
    foreignText(reign),
    aheadText(reign),
    reign.backupWarning ?? "",
    spaceText(s, reign),
    doubt === undefined || !isLong ? "" : doubtText(reign, doubt),
    doubt === undefined ? outdatedText(reign) : "",
  ]);
  texts.delete("");
  // Tools take a `warning` for a cluster that cannot serve, so a failing policy has its own key.
  const rows: [string, string][] = [
    ["warning", [...texts].join("; ")],
    ["backup_problem", reign.policyWarning ?? ""],
  ];
  return rows.filter(([, text]) => text !== "");
}

/** Names the live servers that lack the built storage engine. They work, so this is not among the warnings. */
function engineDetails({ detector }: Reign): [string, string][] {
  const nodes = [...detector.nodes].filter((node) => node.alive && node.isEngineUnbuilt);
  if (nodes.length === 0) return [];
  const names = listNames(nodes.map(({ node }) => node).sort());
  return [[
    "storage_engine",
    `not built on ${names}; run "pegasus engine" there, or follow its advice, and restart`,
  ]];
}

/** The cure repeats this finding at each of its intervals, for as long as it holds. */
function spaceText({ now, settings }: MetaState, { spaceWarning }: Reign): string {
  const { text = "", at = -Infinity } = spaceWarning ?? {};
  return now.mono - at < 3 * settings.cureIntervalMs ? text : "";
}

/** Copies that hold committed writes which their partitions have lost. */
function aheadText({ detector }: Reign): string {
  const kept = [...detector.nodes].flatMap(({ node, stats }) =>
    (stats?.disks ?? []).flatMap(({ ahead }) => ahead.map((path) => `${path} on ${node}`))
  );
  if (kept.length === 0) return "";
  return `replicas that are ahead of their partitions are quarantined: ${listNames(kept)}`;
}

/** The cluster as a whole. */
export function onClusterInfo(s: MetaState, reign: Reign, _body: unknown, token: Token): void {
  const { detector, cluster, epoch } = reign;
  let partitions = 0;
  for (const table of cluster.tables.values()) {
    if (table.info.status === "available") partitions += table.partitions.length;
  }
  reply<"clusterInfo">(s, token, {
    cluster: s.clusterName,
    metaServers: [...s.metaServers],
    primaryMeta: s.self,
    coordinator: s.coordinator,
    level: levelNow(s, reign),
    details: new Map([
      ["chosen_level", s.level],
      ...levelNow(s, reign) === s.level ? [] : [["level_reason", levelText(s, reign)] as const],
      ["epoch", String(epoch)],
      ["store", reign.identity.store],
      ...warnings(s, reign),
      ...healthDetails(s, reign),
      ...engineDetails(reign),
      ...s.deadMetaServers.length === 0 ? [] : [[DEAD_METAS, s.deadMetaServers.join(",")] as const],
      ["alive_nodes", `${detector.aliveCount}/${detector.knownCount}`],
      ["partitions", String(partitions)],
      ["changes_in_flight", String(cluster.writing.size)],
      ["partitions_being_cured", String(cluster.proposed.size)],
    ]),
  });
}

// Partitions without a primary that meta does not give to any server by itself, with what is known of the servers that
// had them, so that an operator can decide. Pure reading. Rules: docs/internals/meta.md, "Cure", "DDD".

/** Tells what is stuck, and why. */
export function onDddDiagnose(
  s: MetaState,
  reign: Reign,
  { tableId }: MetaBody<"dddDiagnose">,
  token: Token,
): void {
  const partitions: LostPartition[] = [];
  const context = contextOf(s, reign);
  for (const table of reign.cluster.tables.values()) {
    if (table.info.status !== "available" || (tableId !== 0 && tableId !== table.info.tableId)) {
      continue;
    }
    for (const partition of table.partitions) {
      const lost = diagnose(context, table, partition);
      if (lost !== undefined) partitions.push(lost);
    }
  }
  reply<"dddDiagnose">(s, token, { partitions });
}

/** @returns `undefined` if a server leads, or meta is giving it to one. */
function diagnose(
  c: CureContext,
  table: TableState,
  p: PartitionState,
): LostPartition | undefined {
  const { config, reports, dropped, inFlight, actions } = p;
  const isLed = config.primary !== NO_NODE && c.detector.isAlive(config.primary);
  if (isLed || inFlight !== undefined || actions.length > 0) return undefined;
  const cure = chooseCure(c, table, p);
  if (cure.kind !== "wait") return undefined;
  const names = new Set([
    ...config.secondaries,
    ...config.lastDrops,
    ...dropped.map(({ node }) => node),
    ...Array.from(reports, ([node]) => node),
  ]);
  const nodes = [...names].map((node) => ({
    node,
    alive: c.detector.isAlive(node),
    collected: c.detector.get(node)?.collected === true,
    report: reports.get(node),
  }));
  const { choice, lost } = leastLoss(c, p);
  return { table: table.info.name, config, reason: cure.reason, choice, lost, nodes };
}

/** The most complete replica of an alive server, and what it lacks. */
function leastLoss(
  c: CureContext,
  { config, reports }: PartitionState,
): { choice: NodeId; lost: number } {
  // A damaged replica may have acknowledged alone what it logged.
  const known = reports.values().map(({ status, committed, maxPrepared }) =>
    status === "error" ? maxPrepared : committed
  );
  const committed = Math.max(config.committedHint, ...known);
  let best: { readonly node: NodeId; readonly report: ReplicaReport } | undefined;
  for (const [node, report] of reports) {
    if (!c.detector.isAlive(node) || report.status === "error") continue;
    // Of equals a member leads: the others stay members. Ballots prove nothing (docs/internals/meta.md, "DDD").
    const held = { ...report, ballot: isMember(config, node) ? 1 : 0 };
    if (best === undefined || compareHeld(best.report, held, committed) < 0) {
      best = { node, report: held };
    }
  }
  if (best === undefined) return { choice: NO_NODE, lost: 0 };
  return { choice: best.node, lost: Math.max(0, committed - best.report.maxPrepared) };
}
