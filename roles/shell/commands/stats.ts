// Commands on load and sizes: rates of tables, partitions and servers, taken from two looks.

import { formatPartition, indexOf, parsePartition, tableOf } from "../../../src/base/ids.ts";
import { SERVER_FIELDS } from "../../../src/base/frozen_texts.ts";
import { COUNTED_OPERATIONS as COUNTED } from "../../../src/schema/messages/load_rpc.ts";
import {
  addRates,
  countsOf,
  type Latencies,
  latenciesOf,
  type LoadPair,
  noRates,
  percentileMs,
  type Rates,
  requestRate,
} from "../../cluster/load_rates.ts";
import { PartitionRates } from "../../cluster/partition_rates.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, type Flag, option } from "../declare.ts";
import { type NodeLoad, sampleLoad } from "../load_sample.ts";
import { formatBytes, type Json } from "../render.ts";
import { boundedInt } from "./scan_flags.ts";
import {
  askAll,
  askReplicaServers,
  namesOf,
  outputLines,
  RESOLVE,
  TARGET_FLAGS,
  targetsOf,
} from "./targets.ts";
import { alternative } from "./common.ts";

/** Head of a column and the operations it counts; the names are the original's. */
const COLUMNS: readonly (readonly [string, readonly string[]])[] = [
  ["GET", [...COUNTED.get, "ttl"]],
  ["MGET", [...COUNTED.multi_get, "sortkey_count"]],
  ["BGET", COUNTED.batch_get],
  ["PUT", COUNTED.put],
  ["MPUT", COUNTED.multi_put],
  ["DEL", COUNTED.remove],
  ["MDEL", COUNTED.multi_remove],
  ["INCR", COUNTED.incr],
  ["CAS", COUNTED.check_and_set],
  ["CAM", COUNTED.check_and_mutate],
  ["SCAN", COUNTED.scan],
];

/** How long rates are measured. */
export const INTERVAL: Flag = option(
  "-i, --sample_interval_ms",
  "int",
  "Sampling interval, 100 to 60000 ms",
  { default: "1000" },
);

/** The value of {@link INTERVAL}. */
export function intervalOf(args: Args): number {
  return boundedInt(args, INTERVAL.name, 100, 60_000) ?? 1000;
}

/** One line of app_stat. */
interface Line {
  readonly name: string;
  readonly rates: Rates;
  readonly bytes: number;
  readonly replicas: number;
  readonly tableId: number;
}

const USAGE_HEAD = ["RCU", "WCU", "read_bytes", "write_bytes", "errors"];
const SIZE_HEAD = ["replicas", "size"];

function shown(value: number): number {
  return value >= 100 ? Math.round(value) : Math.round(value * 10) / 10;
}

function rateCells(rates: Rates): number[] {
  return COLUMNS.map(([, operations]) =>
    shown(operations.reduce((sum, name) => sum + (rates.operations.get(name) ?? 0), 0))
  );
}

const appStat: Command = {
  name: "app_stat",
  aliases: ["table_stat", "partition_stat"],
  group: "stats",
  brief:
    "Print request rates, capacity units and latencies per table, or per partition of one table",
  details: [
    "Columns without activity are omitted. RCU and WCU are capacity units of 4 KiB, per second.",
    "Latencies are measured by the servers during the sampling interval. Sizes are summed over all",
    "replicas, as of their last checkpoints.",
  ],
  examples: ["app_stat", "app_stat users -q -i 5000"],
  positionals: [argument("[table]", "table", "Show the partitions of this table")],
  flags: [
    alternative("-a, --app_name", "table", "table"),
    option("-q, --only_qps", "bool", "Only requests and latencies"),
    option("-u, --only_usage", "bool", "Only capacity units and sizes"),
    INTERVAL,
  ],
  async run(context, args) {
    const table = args.text("table") ?? args.text("app_name");
    const { tables } = await context.admin.listTables("available");
    if (table !== undefined) await context.admin.tableConfig(table);
    const loads = await sampleLoad(context, intervalOf(args));
    const pairs = loads.flatMap((load) => load.pairs);
    const latencies = latenciesOf(pairs);
    const names = new Map(tables.map(({ tableId, name }) => [tableId, name]));
    const lines = table === undefined
      ? tableLines(pairs, names)
      : partitionLines(pairs, tables.find(({ name }) => name === table)?.tableId ?? 0);
    const head = [table === undefined ? "app_name" : "pidx", ...headOf(args)];
    if (lines.length > 1) lines.push(totalOf(lines));
    const byPartition = table !== undefined;
    const rows = lines.map((line) => [line.name, ...cellsOf(line, latencies, args, byPartition)]);
    context.answerWideTable(head, rows);
    tellMissing(context, loads);
  },
};

function headOf(args: Args): string[] {
  const rates = [...COLUMNS.map(([name]) => name), "read_p99_ms", "write_p99_ms"];
  return [
    ...(args.has("only_usage") ? [] : rates),
    ...(args.has("only_qps") ? [] : [...USAGE_HEAD, ...SIZE_HEAD]),
  ];
}

function cellsOf(line: Line, latencies: Latencies, args: Args, byPartition: boolean): Json[] {
  const { rates, bytes, replicas, tableId } = line;
  // Latencies are kept by table: a partition has none of its own.
  const quantiles = byPartition
    ? [null, null]
    : [latency(latencies, tableId, "read"), latency(latencies, tableId, "write")];
  const usage = [rates.readUnits, rates.writeUnits].map(shown);
  const bytesPerSecond = [rates.readBytes, rates.writeBytes].map(formatBytes);
  return [
    ...(args.has("only_usage") ? [] : [...rateCells(rates), ...quantiles]),
    ...(args.has("only_qps")
      ? []
      : [...usage, ...bytesPerSecond, shown(rates.errors), replicas, formatBytes(bytes)]),
  ];
}

/** P99 of reads or writes of a table; table 0 = of all. */
function latency(latencies: Latencies, tableId: number, kind: "read" | "write"): number | null {
  const ms = percentileMs(countsOf(latencies, kind, tableId === 0 ? undefined : tableId), 0.99);
  return ms === null ? null : Math.round(ms * 100) / 100;
}

function totalOf(lines: readonly Line[]): Line {
  const rates = noRates();
  for (const line of lines) addRates(rates, line.rates);
  const sum = (name: "bytes" | "replicas") => lines.reduce((total, line) => total + line[name], 0);
  return { name: "(total)", rates, bytes: sum("bytes"), replicas: sum("replicas"), tableId: 0 };
}

function tableLines(pairs: readonly LoadPair[], names: ReadonlyMap<number, string>): Line[] {
  const rates = PartitionRates.of(pairs);
  return [...names].map(([tableId, name]) => ({
    name,
    tableId,
    rates: rates.sumOf(tableId),
    ...stored(pairs, (id) => tableOf(id) === tableId),
  }));
}

function partitionLines(pairs: readonly LoadPair[], tableId: number): Line[] {
  const rates = PartitionRates.of(pairs);
  const partitions = new Set(
    pairs.flatMap(({ after }) => after.partitions.map(({ partition }) => partition))
      .filter((partition) => tableOf(partition) === tableId),
  );
  return [...partitions].sort((a, b) => a - b).map((partition) => ({
    name: String(indexOf(partition)),
    rates: rates.get(partition) ?? noRates(),
    tableId,
    ...stored(pairs, (id) => id === partition),
  }));
}

function stored(
  pairs: readonly LoadPair[],
  passes: (partition: number) => boolean,
): { bytes: number; replicas: number } {
  let [bytes, replicas] = [0, 0];
  for (const { after } of pairs) {
    for (const load of after.partitions) {
      if (!passes(load.partition)) continue;
      bytes += load.bytes;
      replicas++;
    }
  }
  return { bytes, replicas };
}

/** Names the servers whose numbers are missing. */
export function tellMissing(context: Context, loads: readonly NodeLoad[]): void {
  for (const { node, error } of loads) {
    if (error !== "") context.note(`Without ${node.node}: ${error}`);
  }
}

const SERVER_HEAD = [
  "address",
  "role",
  "memory",
  "cpu_percent",
  "primaries",
  "secondaries",
  "learners",
  "reads",
  "writes",
  "RCU",
  "WCU",
  "errors",
  "read_p99_ms",
  "write_p99_ms",
  "error",
];

/** What one server does per second: the cells of {@link SERVER_HEAD} from memory to write_p99_ms. */
export function serverCells({ pairs }: NodeLoad): Json[] {
  const count = (status: string) =>
    pairs.flatMap(({ after }) => after.partitions).filter((load) => load.status === status).length;
  const rates = noRates();
  const byPartition = PartitionRates.of(pairs);
  for (const tableId of byPartition.tables) addRates(rates, byPartition.sumOf(tableId));
  const latencies = latenciesOf(pairs);
  const [first] = pairs;
  const before = first?.before;
  const seconds = before === undefined ? 0 : (first!.after.at - before.at) / 1000;
  const busy = before === undefined ? 0 : (first!.after.cpuMs - before.cpuMs) / 1000;
  return [
    formatBytes(first?.after.residentBytes ?? -1),
    seconds > 0 ? Math.round(100 * busy / seconds) : null,
    ...["primary", "secondary", "learner"].map(count),
    ...[requestRate(rates, "read"), requestRate(rates, "write")].map(shown),
    ...[rates.readUnits, rates.writeUnits, rates.errors].map(shown),
    latency(latencies, 0, "read"),
    latency(latencies, 0, "write"),
  ];
}

const serverStat: Command = {
  name: "server_stat",
  group: "stats",
  brief: "Print memory, CPU, replicas, request rates and latencies of all or selected servers",
  details: [
    "Use read_p99_ms and write_p99_ms to identify a slow server, app_stat to identify the table,",
    "and hotspots to identify the partition.",
  ],
  examples: ["server_stat -t replica-server --watch 2"],
  flags: [...TARGET_FLAGS, INTERVAL],
  async run(context, args) {
    const targets = await targetsOf(context, args);
    const nodes = new Map(targets.map(({ address, shown }) => [address, shown]));
    const loads = await sampleLoad(context, intervalOf(args), ({ node }) => nodes.has(node));
    const metas = await askAll(
      targets.filter(({ role }) => role !== "replica"),
      ({ address }) => context.admin.remoteCommand(address, "server-stat", []),
    );
    const blank = SERVER_HEAD.slice(3, -1).map((): Json => null);
    const rows: Json[][] = metas.map(({ target, value, error }) => {
      const memory = SERVER_FIELDS.memory.exec(value ?? "")?.[1] ?? null;
      return [target.shown, "meta", memory, ...blank, error];
    });
    for (const load of loads) {
      const { node, pairs, error } = load;
      const cells = pairs.length === 0 ? [null, ...blank] : serverCells(load);
      rows.push([nodes.get(node.node)!, "replica", ...cells, error]);
    }
    context.answerTable(SERVER_HEAD, rows);
    context.isNegative = rows.some((row) => row.at(-1) !== "");
  },
};

const appDisk: Command = {
  name: "app_disk",
  group: "stats",
  brief: "Print the size of a table on disk",
  details: ["Sizes are those of the storage engines at their last checkpoints, and exclude logs."],
  examples: ["app_disk users -d"],
  positionals: [argument("<name>", "table", "Name of the table")],
  flags: [
    option("-d, --detailed", "bool", "Also print every replica"),
    RESOLVE,
  ],
  async run(context, args) {
    const name = args.needText("name");
    const { tableId, partitionCount } = await context.admin.tableConfig(name);
    const loads = await sampleLoad(context, 0);
    const replicas = loads.flatMap(({ node, pairs }) =>
      pairs.flatMap(({ after }) =>
        after.partitions.filter(({ partition }) => tableOf(partition) === tableId)
          .map((load) => ({ ...load, node: node.node }))
      )
    ).sort((a, b) => a.partition - b.partition);
    tellMissing(context, loads);
    if (args.has("detailed")) {
      const named = await namesOf(context, args, replicas.map(({ node }) => node));
      const rows = replicas.map((
        { partition, node, status, bytes },
      ) => [formatPartition(partition), named(node), status, context.size(bytes)]);
      return context.answerTable(["gpid", "node", "status", "size"], rows);
    }
    const primaries = replicas.filter(({ status }) => status === "primary");
    const size = (list: readonly { bytes: number }[]) =>
      context.size(list.reduce((all, one) => all + one.bytes, 0));
    context.answerPairs([
      ["app_name", name],
      ["partition_count", partitionCount],
      ["primaries_counted", primaries.length],
      ["primaries_size", size(primaries)],
      ["replicas_counted", replicas.length],
      ["replicas_size", size(replicas)],
    ]);
  },
};

const dataVersion: Command = {
  name: "data_version",
  group: "stats",
  brief: "Print the data format version of a table on each server",
  examples: ["data_version users"],
  positionals: [argument("<name>", "table", "Name of the table")],
  async run(context, args) {
    const { tableId } = await context.admin.tableConfig(args.needText("name"));
    const replies = await askReplicaServers(context, "data-version", [String(tableId)]);
    const rows = replies.map(({ target: { address }, value, error }): Json[] => {
      if (value === undefined) return [address, null, error];
      // A server need not have a replica of the table.
      const versions = new Set(outputLines(value).map((line) => line.split(" ")[1]!));
      return [address, [...versions].sort().join(",") || "-", ""];
    });
    context.isNegative = rows.some((row) => row[1] === null);
    context.answerTable(["address", "data_version", "error"], rows);
  },
};

// How much of a table's disk space is live data, reclaimable data and log.

const SIZES = ["live_bytes", "reclaimable_bytes", "log_bytes"] as const;

/** One line of the remote command `disk-usage`, and its server. */
type ReplicaUsage =
  & { readonly table: string; readonly gpid: string; readonly node: string }
  & Readonly<Record<(typeof SIZES)[number] | "lag_seconds", number>>;

const diskUsage: Command = {
  name: "disk_usage",
  group: "stats",
  brief: "Print the live, reclaimable and log bytes of tables, summed over all replicas",
  details: [
    "Live and reclaimable bytes add up to the size of the SST files at the last checkpoint or",
    "compaction. Reclaimable bytes are an estimate of expired and deleted rows. lag_seconds is how",
    "long reclamation has been overdue. If a server does not respond, the exit status is 1.",
  ],
  examples: ["disk_usage", "disk_usage users -d"],
  positionals: [argument("[table]", "table", "Only this table")],
  flags: [option("-d, --detailed", "bool", "Print every replica")],
  async run(context, args) {
    const { admin } = context;
    const table = args.text("table");
    const words = table === undefined ? [] : [String((await admin.tableConfig(table)).tableId)];
    const replies = await askReplicaServers(context, "disk-usage", words);
    const replicas = replies.flatMap(({ target, value = "" }) =>
      outputLines(value).filter((line) => line.startsWith("{"))
        .map((line): ReplicaUsage => ({ ...JSON.parse(line), node: target.address }))
    ).sort((a, b) =>
      parsePartition(a.gpid)! - parsePartition(b.gpid)! || a.node.localeCompare(b.node)
    );
    for (const { target, error } of replies.filter(({ error }) => error !== "")) {
      context.note(`Without ${target.address}: ${error}`);
      context.isNegative = true;
    }
    const totals = (all: readonly ReplicaUsage[]): Json[] => [
      ...SIZES.map((name) => all.reduce((sum, one) => sum + one[name], 0))
        .map((bytes) => context.size(bytes)),
      Math.max(...all.map((one) => one.lag_seconds)),
    ];
    const columns = ["live", "reclaimable", "log", "lag_seconds"];
    if (args.has("detailed")) {
      const rows = replicas.map((one) => [one.table, one.gpid, one.node, ...totals([one])]);
      return context.answerTable(["table", "gpid", "node", ...columns], rows);
    }
    // By id, because a dropped table that still has replicas may have the name of a newer one.
    const tables = [...Map.groupBy(replicas, ({ gpid }) => Number.parseInt(gpid))];
    context.answerTable(
      ["table", "id", "replicas", ...columns],
      tables.map(([id, all]) => [all[0]!.table, id, all.length, ...totals(all)]),
    );
  },
};

/** See the file comment. */
export const STATS_COMMANDS: readonly Command[] = [
  appStat,
  serverStat,
  appDisk,
  diskUsage,
  dataVersion,
];
