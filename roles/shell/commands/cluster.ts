// Commands on the cluster and its servers.

import { counted } from "../../../src/base/format.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import { Err, type FunctionLevel, type NodeInfo, StoreError } from "../../../src/client/mod.ts";
import type { ConfigChange } from "../../../src/schema/types.ts";
import { balanceSummary } from "../../../src/meta/balance/balance_summary.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, eitherText, option } from "../declare.ts";
import { formatBytes, type Json } from "../render.ts";
import { namesOf, RESOLVE } from "./targets.ts";
import { EXCLUSION_COMMANDS } from "./exclusion.ts";
import { SERVER_COMMANDS } from "./servers.ts";
import { alternative, partitionOf } from "./common.ts";
import { type NodeLoad, sampleLoad } from "../load_sample.ts";
import { INTERVAL, intervalOf, serverCells, tellMissing } from "./stats.ts";
import { wrongClockText } from "../../../src/base/clock_offset.ts";

const LEVELS: readonly FunctionLevel[] = ["stopped", "blind", "freezed", "steady", "lively"];
const CHANGES: readonly ConfigChange[] = [
  "ASSIGN_PRIMARY",
  "UPGRADE_TO_PRIMARY",
  "ADD_SECONDARY",
  "DOWNGRADE_TO_SECONDARY",
  "DOWNGRADE_TO_INACTIVE",
  "REMOVE",
];

const clusterInfo: Command = {
  name: "cluster_info",
  group: "cluster",
  brief: "Describe the cluster",
  examples: ["cluster_info -j"],
  flags: [RESOLVE],
  async run(context, args) {
    const { admin } = context;
    const info = await admin.clusterInfo();
    const named = await namesOf(context, args, [...info.metaServers, info.primaryMeta]);
    // While tables are to be rebuilt there is nothing to balance, and meta refuses to plan it.
    const balance = info.details.has("warning") ? [] : await balanceOf(context);
    const pairs: [string, Json][] = [
      ["cluster_name", info.cluster],
      ["meta_servers", info.metaServers.map(named).join(",")],
      ["primary_meta_server", named(info.primaryMeta)],
      ["coordinator", info.coordinator],
      ["meta_function_level", info.level],
      ...balance,
      ...[...info.details].sort(([a], [b]) => a < b ? -1 : 1),
    ];
    context.answerPairs(pairs);
  },
};

/** How far the servers are from equal shares; nothing for who may not ask. */
async function balanceOf(context: Context): Promise<[string, Json][]> {
  const { admin } = context;
  try {
    return balanceSummary(await admin.balance("plan"), await admin.listNodes());
  } catch (error) {
    if (!(error instanceof StoreError) || error.code !== Err.ACL_DENY) throw error;
    context.note("Administrators also see how the servers are balanced");
    return [];
  }
}

const getMetaLevel: Command = {
  name: "get_meta_level",
  group: "cluster",
  brief: "Print the meta server's effective function level, and why it is lower than the level set",
  result: "text",
  async run(context) {
    const { level, details } = await context.admin.clusterInfo();
    context.answer(level, level);
    const reason = details.get("level_reason");
    if (reason !== undefined) context.note(reason);
  },
};

const setMetaLevel: Command = {
  name: "set_meta_level",
  changes: true,
  group: "cluster",
  brief: "Set the function level, which limits what the meta server changes automatically",
  details: [
    "blind: partition configurations never change, even when servers fail",
    "freezed: dead primaries are removed, but nothing is repaired",
    "steady: unhealthy partitions are repaired (the normal level)",
    "lively: replicas are also moved to rebalance the servers",
  ],
  examples: ["set_meta_level lively"],
  positionals: [argument("<level>", "text", "Function level", { choices: LEVELS })],
  async run(context, args) {
    const level = args.needText("level") as FunctionLevel;
    const previous = await context.admin.setMetaLevel(level);
    context.answer({ level, previous }, `OK, it was ${previous}`);
  },
};

const propose: Command = {
  name: "propose",
  changes: true,
  group: "cluster",
  brief: "Propose a single change to a partition's configuration",
  examples: [
    "propose 1.3 ADD_SECONDARY 10.0.0.3:34801",
    "propose 1.3 DOWNGRADE_TO_INACTIVE 10.0.0.2:34801 -f",
    "propose -g 1.3 -p ADD_SECONDARY -t 10.0.0.1:34801 -n 10.0.0.3:34801",
    "propose 1.3 ASSIGN_PRIMARY 10.0.0.3:34801 --empty --yes",
  ],
  positionals: [
    argument("[partition]", "text", "Partition, such as 1.3"),
    argument("[change]", "text", "Type of change", { choices: CHANGES }),
    argument("[server]", "node", "Server that the change applies to"),
  ],
  flags: [
    alternative("-g, --gpid", "text", "partition"),
    { ...alternative("-p, --type", "text", "change"), choices: CHANGES },
    alternative("-n, --node", "node", "server"),
    option("-t, --target", "node", "Server that executes the change", {
      default: "the current primary",
    }),
    option(
      "-f, --force",
      "bool",
      "Replace pending proposals; with ASSIGN_PRIMARY, drop members that cannot become primary",
    ),
    option(
      "--empty",
      "bool",
      "With ASSIGN_PRIMARY: recreate the partition empty when no replica is left; its rows are lost",
    ),
  ],
  confirm(args) {
    if (!args.has("empty")) return undefined;
    return `Permanently discard all rows of partition ${eitherText(args, "partition", "gpid")}?`;
  },
  async run(context, args) {
    const partition = partitionOf(eitherText(args, "partition", "gpid"));
    await context.admin.propose(partition, eitherText(args, "change", "type") as ConfigChange, {
      node: eitherText(args, "server", "node"),
      target: args.text("target") ?? "",
      force: args.has("force"),
      empty: args.has("empty"),
    });
    context.answer("OK", `OK, proposed for ${formatPartition(partition)}`);
  },
};

/** Both of the above in one, as admin-cli has it. */
const metaLevel: Command = {
  name: "meta_level",
  changes: true,
  group: "cluster",
  brief: "Print or set the function level; combines get_meta_level and set_meta_level",
  examples: ["meta_level", "meta_level steady"],
  positionals: [
    argument("[level]", "text", "Function level", { choices: LEVELS }),
  ],
  run: (context, args) => (args.has("level") ? setMetaLevel : getMetaLevel).run(context, args),
};

// nodes: the replica servers, and what they carry, use and do.

/** A group of columns: its head, and the cells of a server. */
interface Columns {
  readonly head: readonly string[];
  cells(node: NodeInfo, load: NodeLoad | undefined): Json[];
}

const BASIC: Columns = {
  head: ["address", "status"],
  cells: (node) => [node.node, statusOf(node)],
};

/** Shown while any server is suspected or excluded. */
const DEGRADATION: Columns = {
  head: ["health", "cause"],
  cells: (
    { degradation, alive },
  ) => [degradation?.state ?? (alive ? "ok" : null), degradation?.cause ?? null],
};

const DETAILED: Columns = {
  head: [
    ...["replica_count", "primary_count", "secondary_count", "disk_free", "disk_total"],
    ...["draining", "shards", "http_port", "beacon_age_ms", "labels", "clock_offset_ms"],
  ],
  cells: (node) => [
    node.replicas,
    node.primaries,
    node.replicas - node.primaries,
    node.stats === undefined ? null : formatBytes(node.stats.diskFreeBytes),
    node.stats === undefined ? null : formatBytes(node.stats.diskTotalBytes),
    node.stats?.draining ?? null,
    node.shardPorts.length,
    node.httpPort,
    node.beaconAgeMs,
    [...node.labels].map((pair) => pair.join("=")).join(","),
    node.clockOffsetMs ?? null,
  ],
};

const USAGE: Columns = {
  head: ["memory", "heap", "data", "disk_free_percent", "disk_min_percent"],
  cells: (node, load) => {
    const answers = load?.pairs.map(({ after }) => after) ?? [];
    const sum = (of: (answer: (typeof answers)[number]) => number) =>
      answers.length === 0 ? null : formatBytes(answers.reduce((all, one) => all + of(one), 0));
    const percent = (free: number, total: number) =>
      total > 0 ? Math.round(100 * free / total) : null;
    const { stats } = node;
    const disks = stats?.disks.map(({ freeBytes, totalBytes }) => percent(freeBytes, totalBytes)) ??
      [];
    const known = disks.filter((share) => share !== null);
    const whole = stats === undefined ? null : percent(stats.diskFreeBytes, stats.diskTotalBytes);
    return [
      answers.length === 0 ? null : formatBytes(answers[0]!.residentBytes),
      sum(({ heapBytes }) => heapBytes),
      sum(({ partitions }) => partitions.reduce((all, { bytes }) => all + bytes, 0)),
      whole,
      known.length === 0 ? whole : Math.min(...known),
    ];
  },
};

const RATES: Columns = {
  head: ["cpu_percent", "reads", "writes", "RCU", "WCU", "errors", "read_p99_ms", "write_p99_ms"],
  cells: (_node, load) => {
    if (load === undefined || load.pairs.length === 0) return RATES.head.map(() => null);
    const [, cpu, , , , ...rates] = serverCells(load);
    return [cpu!, ...rates];
  },
};

const nodesCommand: Command = {
  name: "nodes",
  aliases: ["node_stat"],
  group: "cluster",
  brief:
    "List the replica servers; with -d, -u or -q, also their replicas, resource usage or traffic",
  details: [
    "Rates are per second; RCU and WCU are capacity units of 4 KiB.",
    "A server that is suspected or excluded as degraded is shown with the evidence and the action taken.",
  ],
  examples: ["nodes -d", "nodes -u -q --watch 2"],
  result: [{ address: "text", status: "text" }],
  flags: [
    option("-d, --detailed", "bool", "Also show replicas, disks, heartbeats and clock offsets"),
    option("-u, --resource_usage", "bool", "Also show memory, data size and disks"),
    option("-q, --qps", "bool", "Also show CPU, request rates and latencies"),
    option("-s, --status", "text", "Only servers in this state", {
      choices: ["all", "alive", "unalive"],
      default: "all",
    }),
    INTERVAL,
    RESOLVE,
  ],
  async run(context, args) {
    const all = await context.admin.listNodes();
    const status = args.text("status") ?? "all";
    const shown = all.filter((n) => status === "all" || n.alive === (status === "alive"));
    shown.sort((a, b) => a.node < b.node ? -1 : 1);
    const columns = [BASIC];
    if (args.has("detailed")) columns.push(DETAILED);
    if (args.has("resource_usage")) columns.push(USAGE);
    if (args.has("qps")) columns.push(RATES);
    if (shown.some(({ degradation }) => degradation !== undefined)) columns.push(DEGRADATION);
    const loads = await loadsOf(context, args);
    const named = await namesOf(context, args, shown.map(({ node }) => node));
    const rows = shown.map((node) => {
      const load = loads.find((load) => load.node.node === node.node);
      const [address, ...cells] = columns.flatMap(({ cells }) => cells(node, load));
      return [named(String(address)), ...cells];
    });
    const head = columns.flatMap(({ head }) => head);
    // The sentences are too long for columns, so people get them below the table.
    const objects = rows.map((cells, i) => {
      const row = Object.fromEntries(head.map((name, column) => [name, cells[column]!]));
      const { evidence, action } = shown[i]!.degradation ?? {};
      return evidence === undefined ? row : { ...row, evidence, action: action ?? "" };
    });
    context.answer(objects, rows.length === 0 ? "" : context.renderTable(head, rows));
    tellMissing(context, loads);
    for (const { node, degradation, clockOffsetMs = 0, isClockDisputed } of shown) {
      const wrongClock = wrongClockText(node, clockOffsetMs, isClockDisputed);
      if (wrongClock !== undefined) context.note(`${wrongClock}.`);
      if (degradation === undefined) continue;
      const { state, evidence, action } = degradation;
      context.note(`${node} is ${state}: ${evidence}. Action: ${action}.`);
    }
    const alive = all.filter((node) => node.alive).length;
    context.note(`${counted(all.length, "node")}, ${alive} alive, ${all.length - alive} unalive`);
  },
};

/** What the servers tell, if a column needs it. */
function loadsOf(context: Context, args: Args): Promise<NodeLoad[]> {
  if (args.has("qps")) return sampleLoad(context, intervalOf(args));
  return args.has("resource_usage") ? sampleLoad(context, 0) : Promise.resolve([]);
}

function statusOf(node: NodeInfo): string {
  if (!node.alive) return "UNALIVE";
  return node.stats?.draining === true ? "DRAINING" : "ALIVE";
}

/** See the file comment. */
export const CLUSTER_COMMANDS: readonly Command[] = [
  clusterInfo,
  nodesCommand,
  getMetaLevel,
  setMetaLevel,
  metaLevel,
  propose,
  ...EXCLUSION_COMMANDS,
  ...SERVER_COMMANDS,
];
