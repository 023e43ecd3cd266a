// Commands on tables: list, describe, create, drop, recall, rename.

import type { Context } from "../context.ts";
import type { TableHealth } from "../../../src/client/admin.ts";
import { counted } from "../../../src/base/format.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import {
  Err,
  type PartitionConfig,
  StoreError,
  type TableStatus,
} from "../../../src/client/mod.ts";
import { argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { formatTime, type Json, renderPairs, rowObjects } from "../render.ts";
import { namesOf, RESOLVE } from "./targets.ts";
import { matchesName } from "./common.ts";
import { COPY_HEAD, copyRow, WAIT_HEAD, waitRow } from "./replica_copies.ts";

const NAME = argument("<name>", "table", "Name of the table");
const DETAILED = option("-d, --detailed", "bool", "Print more detail");
const STATUSES = ["all", "available", "creating", "dropping", "dropped", "recalling"];

const MATCHES = ["all", "exact", "anywhere", "prefix", "postfix"];

const LS_COLUMNS = {
  app_id: "int",
  status: "text",
  app_name: "text",
  partition_count: "int",
  replica_count: "int",
  create_time: "text",
  drop_time: "text",
  drop_expire: "text",
  envs_count: "int",
} as const;

const ls: Command = {
  name: "ls",
  aliases: ["list_tables"],
  group: "tables",
  brief: "List the tables",
  examples: ["ls -d", "ls -s dropped", "ls -p user -m prefix"],
  result: [LS_COLUMNS],
  flags: [
    { ...DETAILED, brief: "Also print the health of the partitions" },
    option("-s, --status", "text", "Only tables with this status", {
      choices: STATUSES,
      default: "available",
    }),
    option("-a, --all", "bool", "Include tables of every status"),
    option("-p, --pattern", "text", "Only tables whose name matches this pattern"),
    option("-m, --match_type", "text", "How the pattern is matched against names", {
      choices: MATCHES,
      default: "anywhere",
    }),
  ],
  async run(context, args) {
    const wanted = args.has("all") ? "all" : args.text("status") ?? "available";
    const status = wanted === "all" ? undefined : wanted as TableStatus;
    const { tables: all, health } = await context.admin.listTables(status);
    const how = args.text("match_type");
    const tables = all.filter(({ name }) =>
      how === "all" || matchesName(name, args.text("pattern"), how)
    );
    const head = Object.keys(LS_COLUMNS);
    const healthHead = ["fully_healthy", "unhealthy", "write_unhealthy", "read_unhealthy"];
    const rows = tables.map((table): Json[] => {
      const row: Json[] = [
        table.tableId,
        table.status,
        table.name,
        table.partitionCount,
        table.maxReplicaCount,
        formatTime(table.createdAt),
        formatTime(table.droppedAt),
        formatTime(table.expiresAt),
        table.envs.size,
      ];
      if (!args.has("detailed")) return row;
      const h = health.get(table.tableId);
      const counts = [h?.healthy, h?.unhealthy, h?.writeUnhealthy, h?.readUnhealthy];
      return [...row, ...counts.map((count) => count ?? null)];
    });
    const names = args.has("detailed") ? [...head, ...healthHead] : head;
    context.answerWideTable(names, rows);
    context.note(counted(tables.length, "table"));
    if (!args.has("detailed")) return;
    for (const { name, tableId } of tables) noteWriteProblems(context, name, health.get(tableId));
  },
};

function noteWriteProblems(context: Context, name: string, health: TableHealth | undefined): void {
  for (const { text, indices } of health?.writeProblems ?? []) {
    context.note(`${counted(indices.length, "partition")} of "${name}" cannot be written: ${text}`);
  }
}

const app: Command = {
  name: "app",
  group: "tables",
  brief: "Describe a table; with -d, also each partition",
  examples: ["app users -d"],
  result: {
    app_name: "text",
    app_id: "int",
    partition_count: "int",
    max_replica_count: "int",
    fully_healthy_partition_count: "int?",
    unhealthy_partition_count: "int?",
  },
  positionals: [NAME],
  flags: [DETAILED, RESOLVE],
  async run(context, args) {
    const name = args.needText("name");
    const config = await context.admin.tableConfig(name);
    // Meta knows which members are alive; a configuration names them all.
    const health = (await context.admin.listTables("available")).health.get(config.tableId);
    const pairs: [string, Json][] = [
      ["app_name", name],
      ["app_id", config.tableId],
      ["partition_count", config.partitionCount],
      ["max_replica_count", config.partitions[0]?.maxReplicaCount ?? 0],
      ["fully_healthy_partition_count", health?.healthy ?? null],
      ["unhealthy_partition_count", health?.unhealthy ?? null],
      ["write_unhealthy_partition_count", health?.writeUnhealthy ?? null],
      ["read_unhealthy_partition_count", health?.readUnhealthy ?? null],
    ];
    noteWriteProblems(context, name, health);
    if (!args.has("detailed")) {
      const [first] = health?.waits ?? [];
      if (first !== undefined) {
        context.note(
          `${
            formatPartition(first.partition)
          } is waiting: ${first.reason}; "app ${name} -d" lists all waits`,
        );
      }
      return context.answerPairs(pairs);
    }
    const nodes = nodeCounts(config.partitions);
    const named = await namesOf(context, args, nodes.map(([node]) => node));
    const head = ["pidx", "gpid", "ballot", "replica_count", "primary", "secondaries"];
    const rows = config.partitions.map((p, index): Json[] => [
      index,
      formatPartition(p.partition),
      p.ballot,
      `${(p.primary === "" ? 0 : 1) + p.secondaries.length}/${p.maxReplicaCount}`,
      p.primary === "" ? "-" : named(p.primary),
      p.secondaries.map(named).join(",") || "-",
    ]);
    const copies = (health?.copies ?? []).map((copy) => copyRow(context, copy, named(copy.to)));
    const waits = (health?.waits ?? []).map((wait) => waitRow(context, wait));
    const value = {
      ...Object.fromEntries(pairs),
      partitions: rowObjects(head, rows),
      nodes: nodes.map(([node, primary, secondary]) => ({ node: named(node), primary, secondary })),
      ...(copies.length === 0 ? {} : { copies: rowObjects(COPY_HEAD, copies) }),
      ...(waits.length === 0 ? {} : { waits: rowObjects(WAIT_HEAD, waits) }),
    };
    const nodeRows = nodes.map((
      [node, primary, secondary],
    ) => [named(node), primary, secondary, primary + secondary]);
    const text = [
      renderPairs(pairs),
      context.renderTable(head, rows),
      context.renderTable(["node", "primary", "secondary", "total"], nodeRows),
      ...(copies.length === 0 ? [] : [context.renderTable(COPY_HEAD, copies)]),
      ...(waits.length === 0 ? [] : [context.renderTable(WAIT_HEAD, waits)]),
    ].join("\n\n");
    context.answer(value, text);
  },
};

/** As admin-cli has it. */
const tablePartitions: Command = {
  name: "table_partitions",
  group: "tables",
  brief: "Describe each partition of a table; same as app -d",
  examples: ["table_partitions users"],
  positionals: [NAME],
  flags: [RESOLVE],
  run(context, args) {
    args.set("detailed");
    return app.run(context, args);
  },
};

function nodeCounts(partitions: readonly PartitionConfig[]): [string, number, number][] {
  const counts = new Map<string, [string, number, number]>();
  const of = (node: string) => {
    const held = counts.get(node) ?? [node, 0, 0];
    counts.set(node, held);
    return held;
  };
  for (const { primary, secondaries } of partitions) {
    if (primary !== "") of(primary)[1]++;
    for (const node of secondaries) of(node)[2]++;
  }
  return [...counts.values()].sort((a, b) => a[0] < b[0] ? -1 : 1);
}

const create: Command = {
  name: "create",
  changes: true,
  group: "tables",
  brief: "Create a table and wait until it is ready",
  details: [
    "Without -f, the command succeeds if the table already exists with the same options, even if",
    "it has additional settings.",
  ],
  examples: ["create users", "create events -p 32 -r 3 -e default_ttl=86400"],
  result: { app_name: "text", app_id: "int" },
  positionals: [{ ...NAME, type: "text" }],
  flags: [
    option("-p, --partition_count", "int", "Number of partitions", { default: "8" }),
    option("-r, --replica_count", "int", "Number of replicas per partition", { default: "3" }),
    option("-e, --envs", "text", "Table settings, as key=value,key=value"),
    option("-f, --fail_if_exist", "bool", "Fail if the table exists"),
    option(
      "-i, --atomic_idempotent",
      "bool",
      "Has no effect; atomic operations are always idempotent",
    ),
  ],
  async run(context, args) {
    const name = args.needText("name");
    const total = args.int("partition_count") ?? 8;
    const progress = context.progress(total);
    const tableId = await context.admin.createTable(name, {
      partitionCount: total,
      replicaCount: args.int("replica_count") ?? 3,
      envs: parseEnvs(args.text("envs")),
      failIfExists: args.has("fail_if_exist"),
      onProgress: (ready) => progress.update(ready, ready, "partitions"),
    });
    context.answer({ app_name: name, app_id: tableId }, `OK, table ${tableId}`);
  },
};

/** A part without "=" belongs to the value before it, which may be a list. */
function parseEnvs(text: string | undefined): Record<string, string> {
  const envs: Record<string, string> = {};
  let last: string | undefined;
  for (const part of (text ?? "").split(",").filter((p) => p !== "")) {
    const equals = part.indexOf("=");
    if (equals < 0 && last !== undefined) {
      envs[last] += `,${part}`;
      continue;
    }
    if (equals <= 0) throw new UsageProblem(`--envs has "${part}", expected key=value`);
    last = part.slice(0, equals);
    envs[last] = part.slice(equals + 1);
  }
  return envs;
}

const drop: Command = {
  name: "drop",
  changes: true,
  group: "tables",
  brief: "Drop a table; recall can recover it while its data is retained",
  details: [
    "Open transactions finish first. The drop is refused while they cannot, or while a partition",
    "is unavailable.",
  ],
  examples: ["drop users", "drop users -r 3600 --yes"],
  result: { expires_at: "int" },
  positionals: [NAME],
  confirm: (args) => `Drop table "${args.needText("name")}"?`,
  flags: [
    option("-r, --reserve_seconds", "int", "Retention period of the data, in seconds", {
      default: "the cluster's setting",
    }),
    option("--force", "bool", "Drop it even then; an open transaction may be applied only in part"),
  ],
  async run(context, args) {
    const reserveSeconds = args.int("reserve_seconds") ?? 0;
    const expiresAt = await context.admin.dropTable(args.needText("name"), {
      reserveSeconds,
      force: args.has("force"),
    });
    context.answer(
      { expires_at: expiresAt },
      `OK, the data is retained until ${formatTime(expiresAt)}`,
    );
  },
};

const recall: Command = {
  name: "recall",
  changes: true,
  group: "tables",
  brief: "Recover a dropped table and wait until it is ready",
  examples: ["recall 3", "recall 3 users_of_yesterday"],
  result: { app_name: "text", app_id: "int" },
  positionals: [
    argument("<app_id>", "int", "Table ID, as listed by ls -s dropped"),
    argument("[new_name]", "text", "New name for the table"),
  ],
  async run(context, args) {
    const name = args.text("new_name") ?? "";
    const progress = context.progress(0);
    const table = await context.admin.recallTable(args.int("app_id")!, name, {
      onProgress: (ready) => progress.update(ready, ready, "partitions"),
    });
    context.answer({ app_name: table.name, app_id: table.tableId }, `OK, table "${table.name}"`);
  },
};

const rename: Command = {
  name: "rename",
  changes: true,
  group: "tables",
  brief: "Rename a table",
  examples: ["rename users people"],
  result: "text",
  positionals: [{ ...NAME, name: "old_name" }, { ...NAME, name: "new_name", type: "text" }],
  async run(context, args) {
    const [before, after] = [args.needText("old_name"), args.needText("new_name")];
    await context.admin.renameTable(before, after);
    // The chosen table is still the chosen one.
    if (context.state.tableName === before) context.state.tableName = after;
    context.answer("OK", "OK");
  },
};

const getReplicaCount: Command = {
  name: "get_replica_count",
  group: "tables",
  brief: "Print a table's configured number of replicas per partition",
  examples: ["get_replica_count users"],
  result: "int",
  positionals: [NAME],
  async run(context, args) {
    const { partitions } = await context.admin.tableConfig(args.needText("name"));
    const wanted = partitions[0]?.maxReplicaCount ?? 0;
    context.answer(wanted, String(wanted));
  },
};

const setReplicaCount: Command = {
  name: "set_replica_count",
  changes: true,
  group: "tables",
  brief: "Change a table's number of replicas per partition",
  examples: ["set_replica_count users 2 --yes"],
  result: { previous: "int" },
  positionals: [NAME, argument("<replica_count>", "int", "Number of replicas per partition")],
  confirm: (args) =>
    `Change table "${args.needText("name")}" to ${args.int("replica_count")} replicas per ` +
    "partition?",
  async run(context, args) {
    const wanted = args.int("replica_count")!;
    const previous = await context.admin.setReplicaCount(args.needText("name"), wanted);
    context.answer({ previous }, `OK, it was ${previous}`);
  },
};

/** Why there is no switch. */
const ALWAYS_IDEMPOTENT =
  "incr, check_and_set and check_and_mutate are converted to plain puts and deletes before they " +
  "are replicated, and a retried request gets its original response; this applies to every " +
  "table";

function idempotent(action: "get" | "enable" | "disable", brief: string): Command {
  const name = `${action}_atomic_idempotent`;
  return {
    name,
    group: "tables",
    brief,
    examples: [`${name} users`],
    positionals: [NAME],
    changes: action !== "get",
    async run(context, args) {
      const table = args.needText("name");
      await context.admin.tableConfig(table);
      if (action === "disable") {
        throw new StoreError(Err.OPERATION_DISABLED, `It cannot be disabled: ${ALWAYS_IDEMPOTENT}`);
      }
      const value = { app_name: table, atomic_idempotent: true };
      const text = action === "get" ? "true" : `OK, it is always enabled: ${ALWAYS_IDEMPOTENT}`;
      context.answer(value, text);
    },
  };
}

/** See the file comment. */
export const TABLE_COMMANDS: readonly Command[] = [
  ls,
  app,
  tablePartitions,
  create,
  drop,
  recall,
  rename,
  getReplicaCount,
  setReplicaCount,
  idempotent(
    "get",
    "Print whether a table's atomic operations are idempotent, which they always are",
  ),
  idempotent("enable", "Has no effect; atomic operations are always idempotent"),
  idempotent("disable", "Always fails, because atomic operations are always idempotent"),
];
