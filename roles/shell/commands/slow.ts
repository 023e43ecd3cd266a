// slow_requests: the latest requests that took long, and what they waited for.

import { suggestion } from "../../../src/config/suggest.ts";
import { counted } from "../../../src/base/format.ts";
import { errorName } from "../../../src/base/errors.ts";
import { formatPartition, tableOf } from "../../../src/base/ids.ts";
import { reasonOf, shownMs } from "../../../src/observe/trace/stage.ts";
import { shardAddresses } from "../../../src/schema/shard_address.ts";
import {
  type ClusterTraces,
  type KeptRequest,
  mergeTraces,
  type ShardTraces,
  SHOWN,
  SHOWN_MAX,
  slowQuery,
  tracesValue,
} from "../../cluster/slow_requests.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { type Json, renderTable } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { boundedInt } from "./scan_flags.ts";
import { type Target, TARGET_FLAGS, targetsOf } from "./targets.ts";

/** Causes that are named below the requests. */
const CAUSES_SHOWN = 3;

export const SLOW_COMMAND: Command = {
  name: "slow_requests",
  aliases: ["slowlog"],
  group: "stats",
  brief: "Print recent slow requests and what each one waited for",
  details: [
    "Servers keep traces for one day: of requests that took at least slow-request (100 ms), and of",
    "others sampled with trace-one-in. The most common causes are summarized below the list. Keys",
    "are shown only to users who may read the table.",
    "See docs/operate/tracing.md.",
  ],
  examples: [
    "slow_requests",
    "slow_requests users -n 100 --min_ms 500",
    "slow_requests --stages -n 1  # all stages of the latest request",
    "slow_requests --trace 4bf92f3577b34da6a3ce929d0e0e4736",
  ],
  positionals: [argument("[table]", "table", "Only requests to this table")],
  flags: [
    option("-n, --max_count", "int", `Number of requests to print, 1 to ${SHOWN_MAX}`, {
      default: String(SHOWN),
    }),
    option("-m, --min_ms", "int", "Minimum latency in milliseconds"),
    option("-s, --stages", "bool", "Print every stage of each request"),
    option("-a, --all", "bool", "Include sampled requests that were not slow"),
    option("--trace", "text", "Only requests with this trace ID (32 hexadecimal digits)"),
    TARGET_FLAGS.find(({ name }) => name === "list")!,
  ],
  async run(context, args) {
    const { tables } = await context.admin.listTables("available");
    const names = new Map(tables.map(({ tableId, name }) => [tableId, name]));
    const found = await ask(context, args, names);
    context.answer(tracesValue(found.requests, names), textOf(context, args, found, names));
    tell(context, found);
  },
};

async function ask(
  context: Context,
  args: Args,
  names: ReadonlyMap<number, string>,
): Promise<ClusterTraces> {
  const table = args.text("table");
  const tableId = [...names].find(([, name]) => name === table)?.[0];
  if (table !== undefined && tableId === undefined) {
    const hint = suggestion(table, names.values()) || "; ls lists them";
    throw new Error(`There is no table "${table}"${hint}`);
  }
  const trace = args.text("trace")?.toLowerCase() ?? "";
  if (trace !== "" && !/^[0-9a-f]{32}$/.test(trace)) {
    throw new UsageProblem(`--trace is "${trace}", expected 32 hexadecimal digits`);
  }
  const query = slowQuery({
    countMax: boundedInt(args, "max_count", 1, SHOWN_MAX) ?? SHOWN,
    tableId: tableId ?? 0,
    msMin: boundedInt(args, "min_ms", 0, 86_400_000) ?? 0,
    all: args.has("all"),
    trace,
  });
  const servers = (await targetsOf(context, args)).filter(({ role }) => role !== "meta");
  const shards = servers.flatMap((target) =>
    (target.node === undefined ? [target.address] : shardAddresses(target.node))
      .map((address): Target => ({ ...target, address, shown: address }))
  );
  const answers = await Promise.all(shards.map(async ({ address, node }): Promise<ShardTraces> => ({
    node: node?.node ?? address,
    answer: node?.alive === false
      ? "The server is dead"
      : await context.admin.slowRequests(address, query).catch(({ message }: Error) => message),
  })));
  return mergeTraces(answers, query.countMax);
}

function keyOf(context: Context, { hashKey, sortKey }: KeptRequest): string {
  if (hashKey === undefined) return "-";
  const isWhole = sortKey === undefined || sortKey.length === 0;
  return isWhole ? context.show(hashKey) : `${context.show(hashKey)} : ${context.show(sortKey)}`;
}

function timeOf(at: number): string {
  return new Date(at).toISOString().replace("T", " ");
}

function textOf(
  context: Context,
  args: Args,
  { requests }: ClusterTraces,
  names: ReadonlyMap<number, string>,
): string {
  if (requests.length === 0) return "";
  const rows = requests.map((request): Json[] => {
    const { at, operation, partition, ms, error, stages } = request;
    const place = partition === 0
      ? "-"
      : `${names.get(tableOf(partition)) ?? "?"} ${formatPartition(partition)}`;
    const end = error === 0 ? "" : `; ${errorName(error)}`;
    const reason = `${reasonOf(stages)}${end}`;
    return [timeOf(at), shownMs(ms), operation, place, keyOf(context, request), reason];
  });
  const head = ["time", "took", "operation", "partition", "key", "reason"];
  const lines = renderTable(head, rows, context.output.style?.useColour).split(
    "\n",
  );
  if (!args.has("stages")) return lines.join("\n");
  const [first = "", ...others] = lines;
  return [first, ...others.flatMap((line, i) => [line, ...stageLines(requests[i]!)])].join("\n");
}

/** What a request waited for, in the order of time. */
function stageLines({ stages, client, user, trace, rows, node }: KeptRequest): string[] {
  const lines = stages.toSorted((a, b) => a.from - b.from).map(({ from, ms, cause }) =>
    `    after ${shownMs(from).padStart(7)} ${shownMs(ms).padStart(7)} for ${cause}`
  );
  const about = [
    ...(client === "" ? [] : [`from ${client}`]),
    ...(user === "" ? [] : [`user ${user}`]),
    ...(rows > 1 ? [counted(rows, "row")] : []),
    `recorded by ${node}`,
    ...(trace === "" ? [] : [`trace ${trace}`]),
  ];
  return [...lines, `    ${about.join(", ")}`];
}

function tell(context: Context, { requests, causes, missed, silent }: ClusterTraces): void {
  for (const [node, reason] of silent) {
    context.warn(`Cannot get the slow requests of ${node}: ${reason}`);
  }
  if (requests.length === 0) {
    const rule = '"server_config slow-request" shows the threshold';
    return context.note(`No slow requests were recorded; ${rule}`);
  }
  context.note(counted(requests.length, "request"));
  for (const { cause, count, ms } of causes.slice(0, CAUSES_SHOWN)) {
    context.note(`${count} waited for ${cause}: ${shownMs(ms)} in total`);
  }
  if (missed > 0) {
    context.note(`${missed} more exceeded the per-second limit and were only counted`);
  }
}
