// Commands that make something of a backup: a table, a proof that it would work, some rows of one. Meta does the work, so
// they only ask, and show how far it is. docs/internals/backup-format.md, "Restoring".

import { listNames } from "../../../src/base/name_list.ts";
import type { RestoreInfo, RestoreOptions } from "../../../src/client/mod.ts";
import type { Context } from "../context.ts";
import { type Args, type Command, eitherText, type Flag } from "../declare.ts";
import { STORE, storeOf } from "./backup.ts";
import { endOf } from "../life.ts";
import { counted, formatBytes, type Json } from "../render.ts";
import { parseTimestamp } from "../timestamps.ts";
import { UsageProblem } from "../words.ts";

/** Pause between two looks, ms. */
const POLL_MS = 300;
/** What a restore tells of itself begins so while something holds it up. */
const WAITS = "waits: ";

const PARTIAL_TRANSACTIONS =
  "Warning: transactions over several partitions that were in progress at that time may be restored only in part.";

const TABLE: Flag = {
  name: "old_app_name",
  short: "a",
  type: "text",
  brief: "The table, by its name in the backup",
};
const NUMBER: Flag = {
  name: "timestamp",
  short: "t",
  type: "int",
  brief: "The backup, by its number",
  default: "the newest one",
};
/** What a backup is looked for by, but its number. */
const BACKUP_FLAGS: readonly Flag[] = [
  STORE,
  {
    name: "time",
    type: "text",
    brief: "The last common moment before: 2026-12-21 22:15, in the time zone here, or ISO 8601",
  },
  {
    name: "exact",
    type: "bool",
    brief: "With --time: exactly then by the clock of each server; for tables that are archived",
  },
  {
    name: "point",
    type: "text",
    brief: "The moment of a restore point; for tables that are archived",
  },
  {
    name: "old_cluster_name",
    short: "c",
    type: "text",
    brief: "Cluster that made the backup",
    default: "this cluster",
  },
];
const NO_WAIT: Flag = {
  name: "no_wait",
  type: "bool",
  brief: "Only begin; query_restore_status tells how far it is",
};

const restoreApp: Command = {
  name: "restore_app",
  aliases: ["restore"],
  changes: true,
  isLong: true,
  group: "tables",
  brief: "Make a table out of a backup",
  details: [
    "If an object is damaged no table appears, and the answer names it. It goes on without the shell.",
    'See docs/operate/backup-restore.md, "Restoring":',
    "The table appears when it is whole. Rows that have ended since the backup stay away, unless --ttl",
    "says otherwise. With --replace the new table gets the name of one that exists, which stays as",
    "NAME__TIME.",
  ],
  examples: [
    "restore_app orders -b local -n orders_old",
    'restore_app orders -b local --time "2026-12-21 22:15" --replace',
    "restore_app '*' -b local  # all tables of the newest backup",
  ],
  positionals: [{
    name: "table",
    type: "text",
    brief: "The table, by its name in the backup; * = all of them",
    optional: true,
  }],
  flags: [
    { ...TABLE, brief: "The table, as in the original" },
    {
      name: "new_app_name",
      short: "n",
      type: "text",
      brief: "Name of the new table",
      default: "as in the backup",
    },
    NUMBER,
    ...BACKUP_FLAGS,
    {
      name: "partition_count",
      type: "int",
      brief: "Partitions of the new table",
      default: "as in the backup",
    },
    { name: "replica_count", type: "int", brief: "Its replicas", default: "as in the backup" },
    {
      name: "hash_keys",
      type: "file",
      brief: "Only rows of the hash keys in this file, one a line",
      content: { name: "hash_keys", brief: "Only rows of these hash keys, one a line" },
    },
    {
      name: "ttl",
      type: "text",
      choices: ["keep", "shift", "none"],
      brief: "When rows end: at their moment, later by the age of the backup, or never",
      default: "keep",
    },
    { name: "replace", type: "bool", brief: "Take the name from the table that has it" },
    {
      name: "skip_bad_partition",
      short: "s",
      type: "bool",
      brief: "Leave out partitions that are damaged; the answer names them",
    },
    {
      name: "dry_run",
      type: "bool",
      brief: "Only say what would be done, and look for all objects",
    },
    NO_WAIT,
    { name: "old_policy_name", short: "p", type: "text", brief: "As in the original; not needed" },
    {
      name: "old_app_id",
      short: "i",
      type: "int",
      brief: "The table's number then, if the name went from one table to another around --time",
    },
    {
      name: "restore_path",
      short: "r",
      type: "text",
      brief: "As in the original; here the servers' file of stores names the place",
    },
  ],
  async run(context, args) {
    if (args.text("restore_path")) {
      throw new UsageProblem("--restore_path: make a store with that url in the servers' file");
    }
    const options: RestoreOptions = {
      ...await which(context, args),
      table: eitherText(args, "table", "old_app_name"),
      tableId: args.int("old_app_id") ?? 0,
      target: args.text("new_app_name") ?? "",
      partitionCount: args.int("partition_count") ?? 0,
      maxReplicaCount: args.int("replica_count") ?? 0,
      hashKeys: await hashKeysOf(context, args.text("hash_keys")),
      ttl: (args.text("ttl") ?? "keep") as "keep" | "shift" | "none",
      replace: args.has("replace"),
      skipDamaged: args.has("skip_bad_partition"),
    };
    if (args.has("dry_run")) return await dryRun(context, options);
    const infos: RestoreInfo[] = [];
    const { tables, backup } = await tablesOf(context, options);
    for (const table of tables) {
      const begun = await context.admin.restores.start({ ...options, table, backup });
      infos.push(args.has("no_wait") ? begun : await waitFor(context, begun));
    }
    answerInfos(context, infos);
  },
};

/** The names that are meant. All of them are of one backup: the next one may be finished while these are restored. */
async function tablesOf(
  context: Context,
  options: RestoreOptions,
): Promise<{ readonly tables: readonly string[]; readonly backup: number }> {
  const { table = "", backup = 0, target } = options;
  if (table !== "*") return { tables: [table], backup };
  if (target !== "") throw new UsageProblem("-n names one table, and * means all");
  const look: RestoreOptions = { ...options, table: "", work: "files", dryRun: true };
  return await context.admin.restores.start(look);
}

async function dryRun(context: Context, options: RestoreOptions): Promise<void> {
  const table = options.table === "*" ? "" : options.table!;
  if (table !== "") await context.admin.restores.start({ ...options, dryRun: true });
  const look: RestoreOptions = { ...options, table, target: "", hashKeys: [], work: "files" };
  const info = await waitFor(context, await context.admin.restores.start(look));
  const text = info.state === "done"
    ? `Backup ${info.backup}, as of ${timeOf(info.at)}, has all ${
      counted(info.parts, "partition")
    } of ${listNames(info.tables)}: ${formatBytes(info.bytesAll / 2)}. Nothing was changed`
    : `It would fail: ${info.detail}`;
  context.isNegative = info.state !== "done";
  context.answer(info as unknown as Json, text);
}

/** Shows how far one is until it ends. */
async function waitFor(context: Context, begun: RestoreInfo): Promise<RestoreInfo> {
  const progress = context.progress(Math.max(1, begun.bytesAll), begun.target);
  let info = begun;
  try {
    while (info.state === "working") {
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      if (context.signal.aborted) {
        context.note(
          `It goes on: query_restore_status ${begun.restore}, cancel_restore ${begun.restore}`,
        );
        return info;
      }
      const status = await context.look(() => context.admin.restores.status(begun.restore));
      if (status === undefined) {
        throw new Error("Another meta server leads, and knows nothing of it");
      }
      info = status.info;
      progress.update(info.bytesDone, info.rows);
      progress.waitsFor(info.detail.startsWith(WAITS) ? info.detail.slice(WAITS.length) : "");
    }
  } finally {
    progress.clear();
  }
  return info;
}

function answerInfos(context: Context, infos: readonly RestoreInfo[]): void {
  context.isNegative = infos.some(({ state }) => state === "failed" || state === "cancelled");
  const [first] = infos;
  const value = (infos.length === 1 ? first : infos) as unknown as Json;
  context.answer(value, infos.map(textOf).join("\n"));
}

function textOf(info: RestoreInfo): string {
  const { restore, work, backup, at, target, state, detail, rows, tables, skipped } = info;
  const what = work === "restore" ? `"${target}"` : `Backup ${backup} (${listNames(tables)})`;
  const moment = `as of ${timeOf(info.lacksSince || at)}`;
  switch (state) {
    case "working": {
      const percent = Math.floor(100 * info.bytesDone / Math.max(1, info.bytesAll));
      return `Restore ${restore}: ${what}, ${moment}: ${percent} %, ${
        counted(rows, "row")
      }; ${detail}`;
    }
    case "done": {
      const cut = info.cut === "all" ? "" : ", by the clock of each partition";
      const partial = info.partialTransactions ? `\n  ${PARTIAL_TRANSACTIONS}` : "";
      const former = info.former === ""
        ? ""
        : `; the table that had the name is "${info.former}" now`;
      const end = info.lacksSince === 0
        ? ""
        : "; the archive ends there, and later writes may be missing";
      const missing = skipped.length === 0
        ? ""
        : `; MISSING: partition ${listNames(skipped)}, ${detail}`;
      const done = work === "restore" ? `has ${counted(rows, "row")}` : "is whole";
      const access = info.access === "" ? "" : `\n  Rights: ${info.access}`;
      return `${what} ${done}, ${moment}${cut}${end}${former}${missing}${partial}${access}`;
    }
    default:
      return `Restore ${restore} of ${what} ${state}: ${detail}`;
  }
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString().replace("T", " ").replace(/\.\d+Z/, " UTC");
}

function needTable(args: Args): string {
  const table = args.text("old_app_name");
  if (table !== undefined) return table;
  throw new UsageProblem("-a is missing: the table, by its name in the backup");
}

async function which(context: Context, args: Args): Promise<RestoreOptions> {
  if (args.has("exact") && args.text("time") === undefined) {
    throw new UsageProblem("--exact needs --time");
  }
  return {
    store: await storeOf(context, args),
    cluster: args.text("old_cluster_name") ?? "",
    backup: args.int("timestamp") ?? 0,
    untilMs: momentOf(args.text("time")),
    point: args.text("point") ?? "",
    exact: args.has("exact"),
  };
}

/** @returns Unix ms; 0 = as late as possible. @throws {UsageProblem} */
export function momentOf(text: string | undefined): number {
  if (text === undefined || text === "now") return 0;
  return parseTimestamp("--time", text);
}

async function hashKeysOf(context: Context, path: string | undefined): Promise<Uint8Array[]> {
  if (path === undefined) return [];
  let text = "";
  const decoder = new TextDecoder();
  const { chunks } = await context.io.openFile(path);
  for await (const chunk of chunks) text += decoder.decode(chunk, { stream: true });
  const keys = text.split(/\r?\n/).filter((line) => line !== "");
  if (keys.length === 0) throw new Error(`There is no hash key in "${path}"`);
  return keys.map((key) => new TextEncoder().encode(key));
}

const ID = { name: "restore", type: "int", brief: "Its number, as restore_app told" } as const;

const queryRestoreStatus: Command = {
  name: "query_restore_status",
  group: "tables",
  brief: "Say how far a restore is, or how all of the last week went",
  examples: ["query_restore_status", "query_restore_status 1797818400123"],
  positionals: [{ ...ID, optional: true }],
  flags: [{ name: "detailed", short: "d", type: "bool", brief: "As always" }],
  async run(context, args) {
    const id = args.int("restore");
    const all = await context.admin.restores.list();
    const infos = all.filter(({ restore }) => id === undefined || restore === id);
    if (id !== undefined && infos.length === 0) throw new Error(`There is no restore ${id}`);
    if (infos.length === 0) return context.answer([], "There was no restore in the last week");
    const text = infos.map(textOf).join("\n");
    context.answer((id === undefined ? infos : infos[0]) as unknown as Json, text);
  },
};

const cancelRestore: Command = {
  name: "cancel_restore",
  changes: true,
  group: "tables",
  brief: "End a restore; the table that it was making goes",
  examples: ["cancel_restore 1797818400123"],
  positionals: [ID],
  flags: [],
  async run(context, args) {
    await context.admin.restores.cancel(args.int("restore")!);
    context.answer(true, "OK");
  },
};

const verifyBackup: Command = {
  name: "verify_backup",
  isLong: true,
  group: "tables",
  brief: "Prove that a backup can be restored, without making a table",
  details: [
    "files: every object is there. bytes: every object is read, and is what was stored. rows: every",
    "partition is rebuilt on a server, and every row read. The exit status is 1 if it is not whole.",
  ],
  examples: ["verify_backup -b local", "verify_backup 1797818400123 -b local --level rows"],
  positionals: [{
    name: "backup",
    type: "int",
    brief: "The backup, by its number; without it the newest one",
    optional: true,
  }],
  flags: [
    { ...TABLE, default: "all tables of the backup" },
    {
      name: "level",
      type: "text",
      choices: ["files", "bytes", "rows"],
      brief: "How thoroughly",
      default: "bytes",
    },
    ...BACKUP_FLAGS,
    NO_WAIT,
  ],
  async run(context, args) {
    const begun = await context.admin.restores.start({
      ...await which(context, args),
      backup: args.int("backup") ?? 0,
      table: args.text("old_app_name") ?? "",
      work: (args.text("level") ?? "bytes") as "files" | "bytes" | "rows",
    });
    answerInfos(context, [args.has("no_wait") ? begun : await waitFor(context, begun)]);
  },
};

const backupGet: Command = {
  name: "backup_get",
  isLong: true,
  group: "tables",
  brief: "Print the rows of a hash key as a backup has them",
  details: ["Only the tables that may hold the key are read from the store; nothing is changed."],
  examples: ["backup_get -b local -a orders user:1", "backup_get -b local -a orders user:1 name"],
  positionals: [
    { name: "hash_key", type: "bytes", brief: "The hash key" },
    { name: "sort_key", type: "bytes", brief: "Only this row", optional: true },
  ],
  flags: [TABLE, NUMBER, ...BACKUP_FLAGS],
  async run(context, args) {
    const begun = await context.admin.restores.start({
      ...await which(context, args),
      table: needTable(args),
      hashKeys: [args.needBytes("hash_key")],
      work: "read",
    });
    const info = await waitFor(context, begun);
    if (info.state !== "done") throw new Error(info.detail);
    const { found } = (await context.admin.restores.status(info.restore))!;
    const wanted = args.bytes("sort_key");
    const rows = found.filter(({ sortKey }) =>
      wanted === undefined || context.show(sortKey) === context.show(wanted)
    );
    context.isMissing = rows.length === 0;
    context.note(`As of ${timeOf(info.lacksSince || info.at)}`);
    if (info.partialTransactions) context.note(PARTIAL_TRANSACTIONS);
    context.answerTable(
      ["hash_key", "sort_key", "value", "expires_at"],
      rows.map(({ hashKey, sortKey, value, expireTs = 0 }) => {
        return [context.show(hashKey), context.show(sortKey), context.show(value), endOf(expireTs)];
      }),
    );
  },
};

/** See the file comment. */
export const RESTORE_COMMANDS: readonly Command[] = [
  restoreApp,
  queryRestoreStatus,
  cancelRestore,
  verifyBackup,
  backupGet,
];
