// /meta/overview: the whole cluster in one answer, for the dashboard and for scripts. What is wrong is said
// in words, worst first. Health follows meta's own counts (src/meta/views.ts): a member on a dead server
// is no member. Numbers come from the replica servers (roles/meta/watch/collector.ts) and are missing where one does not answer.

import { Err } from "../../../../src/base/errors.ts";
import { formatPartition, indexOf } from "../../../../src/base/ids.ts";
import type { MetaAnswer } from "../../../../src/meta/state/io.ts";
import type { Principal } from "../../../../src/schema/access.ts";
import { deadMetasOf, type NodeInfo } from "../../../../src/schema/messages/meta_rpc.ts";
import { RestoreStatus } from "../../../../src/schema/messages/restore_rpc.ts";
import { minMembers } from "../../../../src/schema/partition_config.ts";
import type { PartitionConfig, TableInfo } from "../../../../src/schema/types.ts";
import type { LeaderTasks } from "../../leader_tasks.ts";
import type { MetaAsk, MetaReply } from "../../watch/meta_ask.ts";
import { problemsOf } from "./problems.ts";
import type { RecentChange } from "./recent_changes.ts";
import { type LoadPoint, noRequests } from "../../watch/load_history.ts";
import type { Gateways } from "../../watch/gateways.ts";
import type { ServerBuilds } from "../../watch/server_builds.ts";
import type { WatchedLoad } from "../../watch/watching.ts";
import type { Health, MetaView, NodeView, Overview, PartitionView, TableView } from "./view.ts";

/** What the overview is made from. */
export interface OverviewOptions {
  readonly ask: MetaAsk;
  readonly tasks: Pick<LeaderTasks, "ask">;
  readonly watching: WatchedLoad;
  readonly builds?: Pick<ServerBuilds, "of"> | undefined;
  readonly gateways?: Pick<Gateways, "list"> | undefined;
  readonly changes: () => readonly RecentChange[];
}

/** What an overview is to have. */
export interface OverviewChoice {
  /** Chooses the history, "" = all tables. */
  readonly table: string;
  /** The replica server whose history is wanted; "" for none. */
  readonly server: string;
  /** How long a history. */
  readonly minutes: number;
  /** So many tables at most: those that need a look first, then the largest. */
  readonly tables: number;
  /** Part of the names of tables, in any case. */
  readonly find: string;
}

type Refused = Pick<MetaReply<"listNodes">, "error" | "detail">;

/** Looks at the cluster in the name of a caller, who sees no partitions of tables that are closed to them. */
export async function overviewOf(
  { ask, tasks, watching, changes, builds, gateways }: OverviewOptions,
  choice: OverviewChoice,
  who: Principal,
): Promise<Overview | Refused> {
  const [info, listed, tables, balance] = await Promise.all([
    ask("clusterInfo", {}, who),
    ask("listNodes", {}, who),
    ask("listTables", { status: "available" }, who),
    ask("balance", { action: "status" }, who),
  ]);
  if (info.answer === undefined) return info;
  if (listed.answer === undefined) return listed;
  // A leader whose store is lost knows no tables, and says why.
  const isLost = tables.error === Err.UNDER_RECOVERY;
  if (tables.answer === undefined && !isLost) return tables;
  watching.watch();
  const nodes = listed.answer.nodes.toSorted((a, b) => a.node < b.node ? -1 : 1);
  const views: TableView[] = [];
  for (const [i, known] of (tables.answer?.tables ?? []).entries()) {
    // None if it was dropped in between, or is closed to who asks.
    const { answer } = await ask("queryConfig", {
      table: known.name,
      indices: [],
      known: undefined,
    }, who);
    if (answer === undefined) continue;
    const view = withProblems(tableView(known, answer, nodes, watching), tables.answer!.health[i]);
    views.push(known.splitTo > 0 ? await withSplit(view, ask, who) : view);
  }
  const { table, minutes } = choice;
  const from = Date.now() - minutes * 60_000;
  const hotspots = await watching.hotspots();
  const buildOf = (address: string, isAlive: boolean) =>
    isAlive ? builds?.of(address) ?? null : null;
  const body = {
    cluster: info.answer.cluster,
    leader: info.answer.primaryMeta,
    level: info.answer.level,
    warning: warningOf(info.answer),
    storageEngine: info.answer.details.get("storage_engine") ?? "",
    at: Date.now(),
    metas: metaViews(info.answer).map((meta) => ({
      ...meta,
      build: buildOf(meta.address, meta.state !== "dead"),
    })),
    nodes: nodes.map((node) => ({
      ...nodeView(node, watching),
      build: buildOf(node.node, node.alive),
    })),
    tables: views,
    totals: totalsOf(views),
    changes: changes().map((change) => withTable(change, views)),
    history: historyOf(
      watching.pointsSince(from),
      views.find(({ name }) => name === table)?.id,
      table,
    ),
    serverHistory: watching.serverPoints(choice.server, from),
    gateways: gateways?.list() ?? [],
    balance: balanceView(balance.answer),
    restores: await restoresOf(tasks, who),
    hotspots,
    availability: watching.availability,
  };
  const hot = new Set(hotspots.map(({ app_name: name }) => String(name)));
  return { ...body, problems: problemsOf(body), tables: chosenOf(views, choice, hot) };
}

async function restoresOf(
  tasks: OverviewOptions["tasks"],
  who: Principal,
): Promise<Overview["restores"]> {
  const { answer } = await tasks.ask(RestoreStatus, { restore: 0 }, who);
  return (answer?.restores ?? []).filter(({ work, state }) =>
    work === "restore" && state === "working"
  )
    .map(({ target, detail }) => ({ target, detail }));
}

async function withSplit(view: TableView, ask: MetaAsk, who: Principal): Promise<TableView> {
  const query = {
    table: view.name,
    action: "query",
    partitionCount: 0,
    parent: undefined,
  } as const;
  const { answer: split } = await ask("splitTable", query, who);
  return split === undefined || split.splitTo === 0 ? view : { ...view, split };
}

function warningOf({ details }: MetaAnswer<"clusterInfo">): string {
  const keys = ["warning", "store_problem", "backup_problem"];
  return keys.flatMap((key) => details.get(key) ?? []).join("; ");
}

function metaViews(info: MetaAnswer<"clusterInfo">): MetaView[] {
  const dead = deadMetasOf(info);
  return [...new Set([...info.metaServers, ...dead])].sort().map((address) => ({
    address,
    state: address === info.primaryMeta ? "leader" : dead.includes(address) ? "dead" : "standby",
  }));
}

function totalsOf(tables: readonly TableView[]): Overview["totals"] {
  const partitions = tables.flatMap((table) => table.partitions);
  const stopped = partitions.filter(({ health }) =>
    health === "unreadable" || health === "unwritable"
  );
  return { tables: tables.length, partitions: partitions.length, stopped: stopped.length };
}

/** The table of the history is always among them. */
function chosenOf(
  all: readonly TableView[],
  { table, tables: max, find }: OverviewChoice,
  hot: ReadonlySet<string>,
): readonly TableView[] {
  const wanted = find.toLowerCase();
  const found = all.filter(({ name }) => name.toLowerCase().includes(wanted));
  if (found.length > max) {
    const needsLook = ({ name, partitions }: TableView) =>
      Number(hot.has(name) || partitions.some(({ health }) => health !== "healthy"));
    found.sort((a, b) => needsLook(b) - needsLook(a) || b.bytes - a.bytes);
    found.length = max;
  }
  const ofHistory = all.find(({ name }) => name === table);
  return ofHistory === undefined || found.includes(ofHistory) ? found : [...found, ofHistory];
}

/** A change of a partition with the name of its table. */
function withTable(change: RecentChange, tables: readonly TableView[]): RecentChange {
  const [id] = String(change.details["partition"] ?? "").split(".");
  const table = tables.find((one) => String(one.id) === id)?.name;
  return table === undefined ? change : { ...change, details: { ...change.details, table } };
}

function tableView(
  { tableId, name, maxReplicaCount }: TableInfo,
  { partitions }: MetaAnswer<"queryConfig">,
  nodes: readonly NodeInfo[],
  watching: WatchedLoad,
): TableView {
  const alive = new Set(nodes.filter((node) => node.alive).map(({ node }) => node));
  const learning = new Map(
    [...alive].map((node) => [node, watching.numbersOf(node)?.learning ?? []] as const),
  );
  return {
    id: tableId,
    name,
    maxReplicaCount,
    partitions: partitions.map((config) => partitionView(config, alive, learning, watching)),
    bytes: watching.bytesOf(tableId),
    rates: watching.points.at(-1)?.tables.get(tableId) ?? noRequests(),
  };
}

/** A partition with all of its members can still be unwritable. */
function withProblems(
  table: TableView,
  health: MetaAnswer<"listTables">["health"][number] | undefined,
): TableView {
  const texts = new Map(
    health?.writeProblems?.flatMap(({ text, indices }) =>
      indices.map((index) => [index, text] as const)
    ),
  );
  const waits = new Map(
    health?.waits?.map(({ partition, ...wait }) => [formatPartition(partition), wait]),
  );
  const partitions = table.partitions.map((view): PartitionView => {
    const wait = waits.get(view.partition);
    const one = wait === undefined ? view : { ...view, wait };
    const writeProblem = texts.get(one.index);
    if (writeProblem === undefined) return one;
    return {
      ...one,
      writeProblem,
      health: one.health === "unreadable" ? one.health : "unwritable",
    };
  });
  return { ...table, partitions };
}

function partitionView(
  config: PartitionConfig,
  alive: ReadonlySet<string>,
  learning: ReadonlyMap<string, readonly string[]>,
  watching: WatchedLoad,
): PartitionView {
  const partition = formatPartition(config.partition);
  const learners = [...learning].filter(([, own]) => own.includes(partition));
  const rates = watching.rateOf(config.partition);
  return {
    partition,
    index: indexOf(config.partition),
    ballot: config.ballot,
    health: healthOf(config, alive),
    primary: config.primary,
    secondaries: config.secondaries,
    learners: learners.map(([node]) => node),
    readsPerSecond: rates?.read ?? null,
    writesPerSecond: rates?.write ?? null,
  };
}

/** A partition's health while only the servers in `alive` are. */
export function healthOf(
  { primary, secondaries, maxReplicaCount }: PartitionConfig,
  alive: ReadonlySet<string>,
): Health {
  if (!alive.has(primary)) return "unreadable";
  const members = 1 + secondaries.filter((node) => alive.has(node)).length;
  if (members < minMembers(maxReplicaCount)) return "unwritable";
  return members < maxReplicaCount ? "degraded" : "healthy";
}

function nodeView(info: NodeInfo, watching: WatchedLoad): NodeView {
  const { node, alive, stats } = info;
  const told = alive ? watching.numbersOf(node) : undefined;
  const ill = stats?.disks.filter(({ state }) => state !== "good") ?? [];
  return {
    node,
    alive,
    draining: stats?.draining === true,
    degradation: info.degradation,
    clockOffsetMs: info.clockOffsetMs ?? null,
    isClockDisputed: info.isClockDisputed,
    replicas: info.replicas,
    primaries: info.primaries,
    learners: told?.learning.length ?? 0,
    beaconAgeMs: info.beaconAgeMs,
    httpPort: info.httpPort,
    diskTotalBytes: stats?.diskTotalBytes ?? 0,
    diskFreeBytes: stats?.diskFreeBytes ?? 0,
    badDisks: ill.map(({ tag, state, reason }) => {
      return state === "bad"
        ? `${tag} is not used: ${reason}`
        : `${tag} has no free space for new replicas`;
    }),
    numbers: told ?? null,
    latest: alive ? watching.latestOf(node) ?? null : null,
  };
}

function balanceView(answer: MetaAnswer<"balance"> | undefined): Overview["balance"] {
  if (answer === undefined) return { running: false, waitsFor: "", moving: 0, next: [] };
  const { running, waitsFor, moving, next } = answer;
  const moves = next.map(({ partition, kind, from, to }) => ({
    partition: formatPartition(partition),
    kind,
    from,
    to,
  }));
  return { running, waitsFor, moving, next: moves };
}

/** @param table "" = all tables together. */
function historyOf(
  points: readonly LoadPoint[],
  tableId: number | undefined,
  table: string,
): Overview["history"] {
  const nothing = noRequests();
  return points.map(({ at, total, tables }) => ({
    at,
    ...(table === "" ? total : tables.get(tableId ?? 0) ?? nothing),
  }));
}
