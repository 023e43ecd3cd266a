// Commands on what the meta leader watches, and the search for hot keys.

import { suggestion } from "../../../src/config/suggest.ts";
import { counted } from "../../../src/base/format.ts";
import { sleep } from "../../../src/base/async.ts";
import { partitionId } from "../../../src/base/ids.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { shardAddresses } from "../../../src/schema/shard_address.ts";
import type { Json } from "../render.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import { askLeader } from "./targets.ts";
import { OPTIONAL_TABLE } from "./common.ts";

const hotspots: Command = {
  name: "hotspots",
  group: "stats",
  brief: "List hot partitions, which receive far more requests than the rest of their table",
  details: [
    "The score is the number of standard deviations above the other partitions. The meta leader",
    "samples the load every load-interval. Use detect_hotkey to find the hot key.",
    'See docs/operate/monitoring.md, "Hot partitions".',
  ],
  async run(context) {
    const found: Record<string, Json>[] = JSON.parse(await askLeader(context, "hotspots"));
    const head = ["app_name", "gpid", "kind", "rate", "score", "looks", "primary"];
    context.answerTable(head, found.map((row) => head.map((name) => row[name] ?? null)));
    context.note(
      found.length === 0 ? "No hot partitions" : `${counted(found.length, "hot partition")}`,
    );
  },
};

const availability: Command = {
  name: "availability",
  group: "stats",
  brief: "Print the success rate of the meta leader's availability probes",
  details: [
    "Every few seconds, the leader writes and reads a row in each partition of the table __stat",
    "(setting probe-table). Probes run only if that table exists: create __stat -p 8.",
    'See docs/operate/monitoring.md, "Availability probes".',
  ],
  async run(context) {
    const shares: Record<string, number | null> = JSON.parse(
      await askLeader(context, "availability"),
    );
    const text = (share: number | null) =>
      share === null ? "no probes" : `${(share * 100).toFixed(4)} %`;
    context.answerPairs(
      Object.entries(shares).map(([window, share]) => [
        window,
        context.json ? share : text(share),
      ]),
    );
  },
};

const POLL_MS = 1000;

const detectHotkey: Command = {
  name: "detect_hotkey",
  isLong: true,
  changes: true,
  group: "stats",
  brief: "Find the most frequently requested hash key of a partition",
  details: [
    "For example, detect_hotkey users 3 starts a detection for reads, waits for the result and",
    "prints it. This takes at least 20 s, and gives up after 150 s without a result.",
    "With -c, you run each step yourself, as in Apache Pegasus: start, query, and stop before the",
    "next start.",
    'See docs/operate/monitoring.md, "Hot keys".',
  ],
  examples: [
    "detect_hotkey users 3",
    "detect_hotkey -a 1 -p 3 -t write -c start",
  ],
  positionals: [
    OPTIONAL_TABLE,
    argument("[partition]", "int", "Partition index"),
  ],
  flags: [
    option("-a, --app_id", "text", "Table ID or name"),
    option("-p, --partition_index", "int", "Partition index"),
    option("-t, --hotkey_type", "text", "Type of requests to sample", {
      choices: ["read", "write"],
      default: "read",
    }),
    option("-c, --detect_action", "text", "Run a single step instead of a complete detection", {
      choices: ["start", "stop", "query"],
    }),
    option("-d, --address", "node", "Server that runs the detection", {
      default: "the primary's server",
    }),
  ],
  async run(context, args) {
    const { partition, address } = await placeOf(context, args);
    const kind = (args.text("hotkey_type") ?? "read") as "read" | "write";
    const ask = (action: "start" | "stop" | "query") =>
      context.admin.detectHotkey(address, { partition, kind, action });
    const action = args.text("detect_action") as "start" | "stop" | "query" | undefined;
    if (action !== undefined) return answerState(context, await ask(action));
    await ask("start");
    try {
      answerState(context, await watch(context, () => ask("query")));
    } finally {
      await ask("stop");
    }
  },
};

type State = Awaited<ReturnType<Context["admin"]["detectHotkey"]>>;

/** Until the search ends, or Ctrl-C. */
async function watch(context: Context, query: () => Promise<State>): Promise<State> {
  const progress = context.progress(0);
  for (;;) {
    const state = await query();
    if (state.state !== "coarse" && state.state !== "fine") return state;
    if (context.signal.aborted) throw new Error("Interrupted; the detection was stopped");
    progress.update(state.captured, state.captured);
    await sleep(POLL_MS);
  }
}

function answerState(context: Context, { state, captured, hashKey, share }: State): void {
  context.isNegative = state === "failed";
  const value: Json = {
    state,
    captured,
    ...(hashKey === undefined ? {} : { hash_key: jsonBytes(hashKey), share }),
  };
  const texts = {
    stopped: "No detection is running",
    coarse: `Detecting, coarse phase: ${counted(captured, "row")} seen`,
    fine: `Detecting, fine phase: ${counted(captured, "row")} seen`,
    finished: hashKey === undefined
      ? ""
      : `${context.show(hashKey)}: ${Math.round(share * 100)} % of the requested rows`,
    failed: "There is no hot key, or too few requests",
  };
  context.answer(value, texts[state]);
}

/** The partition, and the shard that is asked about it. */
async function placeOf(
  context: Context,
  args: Args,
): Promise<{ partition: number; address: string }> {
  const named = args.text("table") ?? args.text("app_id");
  const index = args.int("partition") ?? args.int("partition_index");
  if (named === undefined) throw new UsageProblem("<table> is missing");
  if (index === undefined) throw new UsageProblem("<partition> is missing");
  const { tables } = await context.admin.listTables("available");
  const table = tables.find(({ name }) => name === named) ??
    tables.find(({ tableId }) => String(tableId) === named);
  if (table === undefined) {
    const hint = suggestion(named, tables.map(({ name }) => name)) || "; ls lists them";
    throw new Error(`There is no table "${named}"${hint}`);
  }
  if (index < 0 || index >= table.partitionCount) {
    throw new UsageProblem(`<partition> is ${index}, expected 0 to ${table.partitionCount - 1}`);
  }
  const partition = partitionId(table.tableId, index);
  const config = await context.admin.tableConfig(table.name);
  const node = args.text("address") ?? config.partitions[index]?.primary ?? "";
  if (node === "") throw new Error(`Partition ${table.tableId}.${index} has no primary now`);
  const known = (await context.admin.listNodes()).find((info) => info.node === node);
  if (known === undefined) throw new Error(`There is no server ${node}; nodes lists them`);
  const addresses = shardAddresses(known);
  return { partition, address: addresses[partition % addresses.length] ?? node };
}

/** See the file comment. */
export const HOT_COMMANDS: readonly Command[] = [hotspots, availability, detectHotkey];
