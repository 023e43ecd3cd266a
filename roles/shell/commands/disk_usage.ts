// The command that shows how much of a table's disk space is live data, reclaimable data and log.

import { parsePartition } from "../../../src/base/ids.ts";
import type { Command } from "../declare.ts";
import { formatBytes, type Json } from "../render.ts";
import { askAll, outputLines, type Target } from "./targets.ts";

const SIZES = ["live_bytes", "reclaimable_bytes", "log_bytes"] as const;

/** One line of the remote command `disk-usage`, and its server. */
type ReplicaUsage =
  & { readonly table: string; readonly gpid: string; readonly node: string }
  & Readonly<Record<(typeof SIZES)[number] | "lag_seconds", number>>;

/** See the file comment. */
export const diskUsage: Command = {
  name: "disk_usage",
  group: "stats",
  brief: "Print the live, reclaimable and log bytes of tables, summed over all replicas",
  details: [
    "Live and reclaimable bytes add up to the size of the table files at the last checkpoint or",
    "compaction. Reclaimable bytes are an estimate of expired and deleted rows. lag_seconds is how",
    "long reclamation has been overdue. If a server does not respond, the exit status is 1.",
  ],
  examples: ["disk_usage", "disk_usage users -d"],
  positionals: [{ name: "table", type: "table", brief: "Only this table", optional: true }],
  flags: [{ name: "detailed", short: "d", type: "bool", brief: "Print every replica" }],
  async run(context, args) {
    const { admin } = context;
    const table = args.text("table");
    const words = table === undefined ? [] : [String((await admin.tableConfig(table)).tableId)];
    const targets = (await admin.listNodes()).filter(({ alive }) => alive)
      .map((node): Target => ({ address: node.node, shown: node.node, role: "replica", node }));
    const replies = await askAll(
      targets,
      ({ address }) => admin.remoteCommand(address, "disk-usage", words),
    );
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
        .map((bytes) => context.json ? bytes : formatBytes(bytes)),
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
