// Commands that make something of a backup: a table, a proof that it would work, some rows of one. Meta does the work, so
// they only ask, and show how far it is. docs/internals/backup-format.md, "Restoring".

import { sharedChoice } from "../../../src/backup/lost_cluster.ts";
import { inParallel } from "../../../src/base/async.ts";
import { concatBytes, fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { StoreError } from "../../../src/base/errors.ts";
import { counted } from "../../../src/base/format.ts";
import { listNames } from "../../../src/base/name_list.ts";
import { RESTORE_BLOCKED } from "../../../src/base/frozen_texts.ts";
import type { RestoreInfo, RestoreOptions } from "../../../src/client/mod.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, eitherText, type Flag, option } from "../declare.ts";
import { notASnapshot } from "../../../src/backup/snapshot_warning.ts";
import { STORE, storeOf } from "./backup.ts";
import { endOf } from "../life.ts";
import { formatBytes, type Json } from "../render.ts";
import { layoutOf } from "../redis/key_reader.ts";
import { hashKeysNamed } from "../../../src/redis/evaluator/key_rows/names.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { parseTimestamp } from "../timestamps.ts";
import { UsageProblem } from "../words.ts";
import { textOf as savedText } from "../../process/saved_text.ts";

const PARTIAL_TRANSACTIONS =
  "Warning: multi-partition transactions that were in progress at that time may be restored only " +
  "partially.";

const AFTER_FAILURE =
  "If the backup is corrupt or incomplete, choose another one with -t, or restore its intact " +
  "partitions with --skip_bad_partition.";

const TABLE = option("-a, --old_app_name", "text", "Name of the table in the backup");
const NUMBER = option("-t, --timestamp", "int", "Backup ID", { default: "the latest backup" });
/** What a backup is looked for by, but its number. */
const BACKUP_FLAGS: readonly Flag[] = [
  STORE,
  option(
    "--time",
    "text",
    "Restore to this time: 2026-12-21 22:15 (local time), ISO 8601 or now; requires a log archive, unless it is the time of a backup",
  ),
  option(
    "--exact",
    "bool",
    "Has no effect on a table, because --time is always exact",
  ),
  option(
    "--allow_inconsistent",
    "bool",
    "Accept an inconsistent backup, parts of transactions, or data that ends before --time",
  ),
  option("--point", "text", "Restore to this restore point; requires a log archive"),
  option("-c, --old_cluster_name", "text", "Cluster that created the backup", {
    default: "this cluster",
  }),
  option(
    "--writer",
    "int",
    "Whose data to use if a clone or a rolled-back cluster shares the repository; the refusal lists the numbers",
  ),
];
const NO_WAIT = option(
  "--no_wait",
  "bool",
  "Start the restore without waiting; query_restore_status shows the progress",
);

const restoreApp: Command = {
  name: "restore_app",
  aliases: ["restore"],
  changes: true,
  isLong: true,
  group: "tables",
  brief: "Restore a table from a backup, or to a point in time",
  details: [
    "The table appears only when it is complete. If a backup object is corrupt, no table is",
    "created and the error names the object. The restore continues if the shell exits.",
    "Rows that have expired since the backup are omitted, unless --ttl specifies otherwise. With",
    "--replace, the restored table takes the name of an existing table, which is kept as",
    "NAME__TIME. With * and --replace, all tables are replaced together, or none is.",
    "Compaction rules are not restored.",
    'See docs/operate/backup-restore.md, "Restoring".',
  ],
  examples: [
    "restore_app orders -b local -n orders_old",
    'restore_app orders -b local --time "2026-12-21 22:15" --replace',
    "restore_app '*' -b local  # all tables of the latest backup",
    "restore_app '*' -b local --lost_cluster  # after the loss of a whole cluster",
  ],
  positionals: [argument("[table]", "text", "Name of the table in the backup, or * for all")],
  flags: [
    { ...TABLE, brief: "The table, as an alternative to the argument (Apache Pegasus syntax)" },
    option("-n, --new_app_name", "text", "Name of the new table", { default: "as in the backup" }),
    NUMBER,
    ...BACKUP_FLAGS,
    option("--partition_count", "int", "Partition count of the new table", {
      default: "as in the backup",
    }),
    option("--replica_count", "int", "Replica count of the new table", {
      default: "as in the backup",
    }),
    option("--hash_keys", "file", "Restore only the hash keys listed in this file, one per line", {
      content: { name: "hash_keys", brief: "Restore only these hash keys, one per line" },
    }),
    option(
      "--ttl",
      "text",
      "Expiry times: keep them, shift them by the age of the backup, or remove them",
      { choices: ["keep", "shift", "none"], default: "keep" },
    ),
    option(
      "--lost_cluster",
      "bool",
      "Restore the newest data of the cluster that this one replaces, including its log archive",
    ),
    option("--replace", "bool", "Take over the name from an existing table"),
    option(
      "-s, --skip_bad_partition",
      "bool",
      "Skip corrupt partitions and list them in the result",
    ),
    option("--dry_run", "bool", "Only print the plan and check that all objects exist"),
    NO_WAIT,
    option(
      "-p, --old_policy_name",
      "text",
      "Not needed; accepted for compatibility with Apache Pegasus",
    ),
    option(
      "-i, --old_app_id",
      "int",
      "Table ID at that time, if the name passed from one table to another around --time",
    ),
    option(
      "-r, --restore_path",
      "text",
      "Apache Pegasus option; here the repository's configuration determines the path",
    ),
  ],
  async run(context, args) {
    if (args.text("restore_path")) {
      throw new UsageProblem(
        "--restore_path: define a repository with that url in the servers' backup-stores file",
      );
    }
    const options: RestoreOptions = {
      ...await which(context, args),
      exact: args.text("time") !== undefined,
      table: eitherText(args, "table", "old_app_name"),
      tableId: args.int("old_app_id") ?? 0,
      target: args.text("new_app_name") ?? "",
      partitionCount: args.int("partition_count") ?? 0,
      maxReplicaCount: args.int("replica_count") ?? 0,
      hashKeys: await hashKeysOf(context, args.text("hash_keys")),
      ttl: (args.text("ttl") ?? "keep") as "keep" | "shift" | "none",
      replace: args.has("replace"),
      lostCluster: args.has("lost_cluster"),
      skipDamaged: args.has("skip_bad_partition"),
    };
    if (args.has("dry_run")) return await dryRun(context, options);
    const infos: RestoreInfo[] = [];
    const { restores } = context.admin;
    const plan = await planOf(context, options);
    context.note(`Restoring ${planText(plan)}`);
    const choice = options.table === "*" ? sharedChoice(options, plan) : {};
    const names = namesOf(options, plan);
    // No table is restored if one of them would be refused.
    for (const table of names.length > 1 ? names : []) {
      await restores.start({ ...options, ...choice, table, dryRun: true });
    }
    for (const table of names) {
      const first = await restores.start({ ...options, ...choice, table });
      const started = table === "*" ? await membersOf(context, first) : [first];
      infos.push(...args.has("no_wait") ? started : await waitForAll(context, started));
    }
    answerInfos(context, infos);
    for (const info of infos) await reportUnmatched(context, options.hashKeys ?? [], info);
    reportMissing(context, plan);
  },
};

/** Fails the command if the lost cluster had tables that are in no backup. */
function reportMissing(context: Context, { missingTables }: RestoreInfo): void {
  if (missingTables.length === 0) return;
  context.isNegative = true;
  context.warn(
    `Cannot restore ${missingTables.join(", ")}: the lost cluster had made no backup yet`,
  );
}

/** What the meta leader would restore. */
async function planOf(context: Context, options: RestoreOptions): Promise<RestoreInfo> {
  const isAll = options.table === "*";
  if (isAll && options.target !== "") throw new UsageProblem("-n names one table, and * means all");
  const all = isAll ? { table: "", work: "files" as const } : {};
  const plan = await context.admin.restores.start({ ...options, ...all, dryRun: true });
  if (plan.warning !== undefined) context.warn(`Warning: ${plan.warning}`);
  return plan;
}

function planText({ tables, cluster, lostCluster, backup, at }: RestoreInfo): string {
  const whose = `${lostCluster ? "the lost " : ""}cluster${cluster && ` "${cluster}"`}`;
  return `${tables.join(", ")} of ${whose} as of ${timeOf(at)} (backup ${backup})`;
}

/** The table names of the requests that start the restore. */
function namesOf(options: RestoreOptions, plan: RestoreInfo): readonly string[] {
  return options.table !== "*" || options.replace ? [options.table!] : plan.tables;
}

async function dryRun(context: Context, options: RestoreOptions): Promise<void> {
  const plan = await planOf(context, options);
  context.note(`This would restore ${planText(plan)}`);
  const look: RestoreOptions = { ...options, target: "", hashKeys: [], work: "files" };
  // The tables of a lost cluster or of one time can be in different backups.
  const looks: RestoreOptions[] = plan.lostCluster || (options.exact && options.table === "*")
    ? plan.tables.map((table) => ({ ...look, ...sharedChoice(options, plan), table }))
    : [{ ...look, table: options.table === "*" ? "" : options.table! }];
  const infos: RestoreInfo[] = [];
  for (const one of looks) {
    infos.push(await waitFor(context, await context.admin.restores.start(one)));
  }
  const sum = (key: "parts" | "bytesAll"): number => infos.reduce((n, one) => n + one[key], 0);
  const info = infos.find(({ state }) => state !== "done") ?? {
    ...infos[0]!,
    tables: infos.flatMap(({ tables }) => tables),
    parts: sum("parts"),
    bytesAll: sum("bytesAll"),
  };
  const text = info.state === "done"
    ? `Backup ${info.backup}, as of ${timeOf(info.at)}, has all ${
      counted(info.parts, "partition")
    } of ${listNames(info.tables)}: ${formatBytes(info.bytesAll / 2)}. Nothing was changed`
    : `The restore would fail: ${info.detail}`;
  context.isNegative = info.state !== "done";
  context.answer(info as unknown as Json, text);
  reportMissing(context, plan);
}

/** Shows how far one is until it ends. */
async function waitFor(context: Context, begun: RestoreInfo): Promise<RestoreInfo> {
  return (await waitForAll(context, [begun]))[0]!;
}

/** The same for the restores of a group. */
async function waitForAll(context: Context, begun: RestoreInfo[]): Promise<RestoreInfo[]> {
  const sum = (infos: RestoreInfo[], key: "bytesAll" | "bytesDone" | "rows"): number =>
    infos.reduce((total, info) => total + info[key], 0);
  const isWorking = ({ state }: RestoreInfo): boolean => state === "working";
  const names = listNames(begun.map(({ target }) => target));
  const progress = context.progress(Math.max(1, sum(begun, "bytesAll")), names);
  if (!begun.some(isWorking)) return begun;
  const look = async ({ restore }: RestoreInfo): Promise<RestoreInfo> => {
    const status = await context.admin.restores.status(restore);
    if (status !== undefined) return status.info;
    throw new Error(
      "The meta leader has changed, and the new leader has no record of this operation",
    );
  };
  const [first] = begun as [RestoreInfo];
  const lookAll = async (): Promise<RestoreInfo[]> =>
    begun.length === 1 ? [await look(first)] : await membersOf(context, first);
  const last = await context.poll(lookAll, (infos) => {
    progress.update(sum(infos, "bytesDone"), sum(infos, "rows"));
    const blocked = infos.find(({ detail }) => detail.startsWith(RESTORE_BLOCKED));
    progress.waitsFor(blocked?.detail.slice(RESTORE_BLOCKED.length) ?? "");
    return !infos.some(isWorking);
  });
  const id = last.find(isWorking)?.restore;
  if (id !== undefined) {
    context.note(`The restore continues: see query_restore_status ${id}, or cancel_restore ${id}`);
  }
  return last;
}

/** The restores of a group, in the order in which they run. */
async function membersOf(context: Context, { group }: RestoreInfo): Promise<RestoreInfo[]> {
  return (await context.admin.restores.list()).filter((one) => one.group === group).reverse();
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
      const cut = info.cut === "all" ? "" : ", by each partition's own clock";
      const partial = info.partialTransactions ? `\n  ${PARTIAL_TRANSACTIONS}` : "";
      const snapshot = info.inconsistentBackup ? `\n  Warning: ${notASnapshot(backup)}` : "";
      const former = info.former === ""
        ? ""
        : `; the previous table was renamed to "${info.former}"`;
      const end = info.lacksSince === 0
        ? ""
        : "; the log archive ends at that time, so later writes may be missing";
      const missing = skipped.length === 0
        ? ""
        : `; MISSING: partition ${listNames(skipped)}, ${detail}`;
      const done = work === "restore" ? `has ${counted(rows, "row")}` : "is intact";
      const access = info.access === "" ? "" : `\n  Permissions: ${info.access}`;
      return `${what} ${done}, ${moment}${cut}${end}${former}${missing}${snapshot}${partial}${access}`;
    }
    default:
      return `Restore ${restore} of ${what} ${state}: ${detail}` +
        (state === "failed" && work === "restore" ? `\n  ${AFTER_FAILURE}` : "");
  }
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString().replace("T", " ").replace(/\.\d+Z/, " UTC");
}

function needTable(args: Args): string {
  const table = args.text("old_app_name");
  if (table !== undefined) return table;
  throw new UsageProblem("-a is missing: the table's name in the backup");
}

async function which(context: Context, args: Args): Promise<RestoreOptions> {
  if (args.has("exact") && args.text("time") === undefined) {
    throw new UsageProblem("--exact requires --time");
  }
  return {
    store: await storeOf(context, args),
    cluster: args.text("old_cluster_name") ?? "",
    backup: args.int("timestamp") ?? 0,
    untilMs: momentOf(args.text("time")),
    point: args.text("point") ?? "",
    exact: args.has("exact") || args.text("time") === "now",
    allowInconsistent: args.has("allow_inconsistent"),
    writer: args.int("writer") ?? 0,
  };
}

/** @returns Unix ms; 0 = as late as possible. @throws {UsageProblem} */
export function momentOf(text: string | undefined): number {
  if (text === undefined || text === "now") return 0;
  return parseTimestamp("--time", text);
}

async function hashKeysOf(context: Context, path: string | undefined): Promise<Uint8Array[]> {
  if (path === undefined) return [];
  const { chunks } = await context.io.openFile(path);
  const bytes = concatBytes(await Array.fromAsync(chunks));
  let lines: string[];
  try {
    lines = savedText(bytes, `"${path}"`).split(/\r\n?|\n/);
  } catch (error) {
    throw new UsageProblem((error as Error).message);
  }
  const keys = [...new Set(lines.filter((line) => line !== ""))];
  if (keys.length === 0) throw new Error(`There is no hash key in "${path}"`);
  return keys.map((key) => utf8(key));
}

/** Names the listed hash keys that a restored table lacks, and fails the command if it has none of them. */
async function reportUnmatched(
  context: Context,
  keys: readonly Uint8Array[],
  { target, state, rows }: RestoreInfo,
): Promise<void> {
  if (keys.length === 0 || state !== "done") return;
  const unmatched = new Set(keys);
  const check = async (layout: RedisLayout | undefined, key: Uint8Array): Promise<void> => {
    // In a Redis table, a name selects that key of every database.
    for (const hashKey of hashKeysNamed(layout, [key])) {
      const scan = context.cluster.table(target).scan(hashKey, {
        batchSize: 1,
        noValue: true,
        stored: true,
      });
      for await (const _ of scan) return void unmatched.delete(key);
    }
  };
  try {
    if (rows > 0) {
      const layout = await layoutOf(context.cluster, target);
      await inParallel(keys, KEY_CHECKS, (key) => check(layout, key));
    }
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return context.warn(`Warning: cannot check which hash keys "${target}" has: ${error.message}`);
  }
  if (unmatched.size === 0) return;
  if (rows === 0) context.isNegative = true;
  const names = listNames(Array.from(unmatched, (key) => JSON.stringify(fromUtf8(key))));
  context.warn(
    `Warning: the backup has no rows for ${unmatched.size} of ${
      counted(keys.length, "hash key")
    }: ` +
      `${names}. Keys must match exactly, including spaces`,
  );
}

/** Hash keys that are looked up at the same time. */
const KEY_CHECKS = 32;

const ID = argument("<restore>", "int", "Restore ID, as printed by restore_app");

const queryRestoreStatus: Command = {
  name: "query_restore_status",
  group: "tables",
  brief: "Show the progress of a restore, or all restores of the last week",
  examples: ["query_restore_status", "query_restore_status 1797818400123"],
  positionals: [{ ...ID, optional: true }],
  flags: [option("-d, --detailed", "bool", "Has no effect; the output is always detailed")],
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
  brief: "Cancel a restore and delete its incomplete table",
  examples: ["cancel_restore 1797818400123"],
  positionals: [ID],
  async run(context, args) {
    await context.admin.restores.cancel(args.int("restore")!);
    context.answer(true, "OK");
  },
};

const verifyBackup: Command = {
  name: "verify_backup",
  isLong: true,
  group: "tables",
  brief: "Verify that a backup can be restored, without creating a table",
  details: [
    "Level files checks that every object exists. Level bytes reads every object and checks that",
    "it is intact. Level rows rebuilds every partition on a server and reads every row. The exit",
    "status is 1 if the backup is incomplete or corrupt.",
  ],
  examples: ["verify_backup -b local", "verify_backup 1797818400123 -b local --level rows"],
  positionals: [argument("[backup]", "int", "Backup ID; defaults to the latest backup")],
  flags: [
    { ...TABLE, default: "all tables in the backup" },
    option("--level", "text", "Verification level", {
      choices: ["files", "bytes", "rows"],
      default: "bytes",
    }),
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
  brief: "Print the rows of a hash key from a backup",
  details: [
    "Only the SST files that may contain the key are read from the repository. Nothing is",
    "modified.",
  ],
  examples: ["backup_get -b local -a orders user:1", "backup_get -b local -a orders user:1 name"],
  positionals: [
    argument("<hash_key>", "bytes", "Hash key"),
    argument("[sort_key]", "bytes", "Only the row with this sort key"),
  ],
  flags: [TABLE, NUMBER, ...BACKUP_FLAGS],
  async run(context, args) {
    const begun = await context.admin.restores.start({
      ...await which(context, args),
      table: needTable(args),
      hashKeys: [args.needBytes("hash_key")],
      work: "read",
    });
    if (begun.warning !== undefined) context.warn(`Warning: ${begun.warning}`);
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
