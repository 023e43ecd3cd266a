// Commands that show who retains log on the replica servers. docs/reference/disk-space.md, "Log budget".

import { SUBSCRIPTION } from "../../../src/schema/log_hold.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command } from "../declare.ts";
import { askReplicaServers, outputLines } from "./targets.ts";

/** One line of the remote command `log-holders`, and its server. */
interface Held {
  readonly table: string;
  readonly gpid: string;
  readonly node: string;
  readonly holder: string;
  readonly log_bytes: number;
  /** Only for a subscription, on a primary. */
  readonly subscription?: {
    readonly owner: string;
    readonly lag_seconds: number;
    readonly is_lost: boolean;
  };
}

const TABLE = argument("[table]", "table", "Only this table");
const INCOMPLETE = "If a server does not respond, the exit status is 1.";

/** The lines of all servers, in groups of one table and holder. The groups with the most log come first. */
async function holdersOf(context: Context, args: Args): Promise<Held[][]> {
  const table = args.text("table");
  const words = table === undefined
    ? []
    : [String((await context.admin.tableConfig(table)).tableId)];
  const replies = await askReplicaServers(context, "log-holders", words);
  for (const { target, error } of replies.filter(({ error }) => error !== "")) {
    context.note(`Without ${target.address}: ${error}`);
    context.isNegative = true;
  }
  const lines = replies.flatMap(({ target, value = "" }) =>
    outputLines(value).map((line): Held => ({ ...JSON.parse(line), node: target.address }))
  );
  return [...Map.groupBy(lines, ({ gpid, holder }) => `${parseInt(gpid)} ${holder}`).values()]
    .sort((a, b) => bytesOf(b) - bytesOf(a) || a[0]!.holder.localeCompare(b[0]!.holder));
}

function bytesOf(lines: readonly Held[]): number {
  return lines.reduce((sum, one) => sum + one.log_bytes, 0);
}

const logHolders: Command = {
  name: "log_holders",
  group: "stats",
  brief: "List who retains log: subscriptions, other clusters, backups, learners and changes.keep",
  details: [
    "log is the sum over all replicas, and node is the server that has the most of it. The",
    `holders of a table share the same log, so their sizes overlap. ${INCOMPLETE}`,
    'See docs/reference/disk-space.md, "Log budget".',
  ],
  examples: ["log_holders", "log_holders users"],
  positionals: [TABLE],
  result: [{ table: "text", holder: "text", log: "int", node: "text", node_log: "int" }],
  async run(context, args) {
    const rows = (await holdersOf(context, args)).map((lines) => {
      const most = [...Map.groupBy(lines, ({ node }) => node).values()]
        .reduce((a, b) => bytesOf(b) > bytesOf(a) ? b : a);
      const { table, holder, node } = most[0]!;
      return [table, holder, context.size(bytesOf(lines)), node, context.size(bytesOf(most))];
    });
    context.answerTable(["table", "holder", "log", "node", "node_log"], rows);
  },
};

const subscriptions: Command = {
  name: "subscriptions",
  group: "stats",
  brief: "List the named change feed subscriptions, with their lag and retained log",
  details: [
    "The state is lost if a partition no longer has the log at the subscription's position, and",
    "unknown if no primary has responded. log is the sum over all replicas.",
    `Remove a subscription with changes --name NAME --forget. ${INCOMPLETE}`,
  ],
  examples: ["subscriptions", "subscriptions users"],
  positionals: [TABLE],
  result: [
    { table: "text", name: "text", owner: "text?", state: "text", lag_seconds: "int?", log: "int" },
  ],
  async run(context, args) {
    const groups = await holdersOf(context, args);
    const rows = groups.filter(([one]) => one!.holder.startsWith(SUBSCRIPTION)).map((lines) => {
      const { table, holder } = lines[0]!;
      const led = lines.flatMap(({ subscription }) => subscription ?? []);
      const isLost = led.some(({ is_lost }) => is_lost);
      const state = led.length === 0 ? "unknown" : isLost ? "lost" : "retained";
      const lag = led.length === 0 ? null : Math.max(...led.map((one) => one.lag_seconds));
      const name = holder.slice(SUBSCRIPTION.length);
      return [table, name, led[0]?.owner || null, state, lag, context.size(bytesOf(lines))];
    });
    context.answerTable(["table", "name", "owner", "state", "lag_seconds", "log"], rows);
  },
};

/** See the file comment. */
export const LOG_HOLDER_COMMANDS: readonly Command[] = [logHolders, subscriptions];
