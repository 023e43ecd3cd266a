// Single backups: make, list, look at, cancel, remove; restore points. docs/operate/backup-restore.md.

import { notASnapshot } from "../../../src/backup/snapshot_warning.ts";
import { counted } from "../../../src/base/format.ts";
import type { BackupInfo } from "../../../src/client/mod.ts";
import { formatPartition } from "../../../src/base/ids.ts";
import type { BackupProgress } from "../../../src/client/backups.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, type Flag, option } from "../declare.ts";
import { formatBytes, formatTime, type Json } from "../render.ts";
import { UsageProblem } from "../words.ts";

/** The store of backups. */
export const STORE: Flag = option(
  "-b, --backup_provider_type",
  "text",
  "Backup repository, as listed by backup_stores",
  { default: "the only repository" },
);
const BACKUP = argument("<backup>", "text", "Backup ID");

/**
 * The store that was named, or the only one there is.
 *
 * @param table An administrator of this table alone has to name it.
 * @throws {UsageProblem} If there are several, or none.
 */
export async function storeOf(context: Context, args: Args, table = ""): Promise<string> {
  const named = args.text(STORE.name);
  if (named) return named;
  const stores = await context.admin.backups.stores(table);
  if (stores.length === 1) return stores[0]!;
  throw new UsageProblem(
    stores.length === 0
      ? "No backup repository is configured: add one with add_backup_store, or check the " +
        "backup-stores setting"
      : `-${STORE.short}, or --${STORE.name}, is missing: one of ${stores.join(", ")}`,
  );
}

/** A flag that must be there. @throws {UsageProblem} */
export function needFlag(args: Args, { name, short }: Flag): string {
  const value = args.text(name);
  if (value === undefined) throw new UsageProblem(`-${short}, or --${name}, is missing`);
  return value;
}

function numberOf(args: Args): number {
  const text = args.needText("backup");
  if (/^\d{1,15}$/.test(text)) return Number(text);
  throw new UsageProblem(`<backup> is "${text}", expected a number; ls_backup lists them`);
}

const backupApp: Command = {
  name: "backup_app",
  aliases: ["start_backup"],
  changes: true,
  isLong: true,
  group: "tables",
  brief: "Back up tables to a backup repository",
  details: [
    "Backups are incremental: only data that the repository lacks is uploaded. All tables share",
    "one consistent snapshot, which is retried until the backup times out. Ctrl-C stops waiting",
    "but does not cancel the backup.",
  ],
  examples: ["backup_app users", "backup_app '*' -b east --no_wait"],
  positionals: [argument("<table...>", "table", "Tables to back up, or * for all")],
  flags: [
    STORE,
    option("--no_wait", "bool", "Start the backup and print its ID without waiting"),
    option("--consistent", "bool", "Has no effect; backups are consistent by default"),
    option(
      "--allow_inconsistent",
      "bool",
      "In an emergency, take a separate snapshot of each partition if a common one fails four times",
    ),
  ],
  async run(context, args) {
    const allowInconsistent = args.has("allow_inconsistent");
    if (allowInconsistent && args.has("consistent")) {
      throw new UsageProblem("Choose one of --consistent and --allow_inconsistent");
    }
    const names = args.texts("table");
    const tables = names.includes("*") ? [] : names;
    const store = await storeOf(context, args, tables.length === 1 ? tables[0] : "");
    const { backups } = context.admin;
    const backup = await backups.start({ store, tables, allowInconsistent });
    if (args.has("no_wait")) return context.answer({ backup }, String(backup));
    const { info } = await ended(context, backup, tables.length === 1 ? tables[0]! : "");
    if (info.state === "running") return context.answer({ backup }, String(backup));
    if (info.state !== "done") throw new Error(`Backup ${backup} ${info.state}: ${info.detail}`);
    context.answer(shown(info), String(backup));
    const size = `${formatBytes(info.bytesAll)}, of which ${formatBytes(info.bytesNew)} are new`;
    context.note(`${counted(info.tables.length, "table")}, ${size}`);
    warnOfInconsistent(context, [info]);
  },
};

/** Prints a warning for each backup that is not a consistent snapshot. */
export function warnOfInconsistent(context: Context, backups: readonly BackupInfo[]): void {
  for (const { backup, cut } of backups) {
    if (cut === "partition") context.note(`Warning: ${notASnapshot(backup)}`);
  }
}

/** Waits for the end of a run, or for Ctrl-C. */
async function ended(context: Context, backup: number, table: string): Promise<BackupProgress> {
  const progress = context.progress(1000);
  return await context.poll(() => context.admin.backups.status(backup, false, table), (status) => {
    progress.update(status.progress, 0);
    progress.waitsFor(status.info.detail);
    return status.phase === "over";
  });
}

/** A backup as JSON. */
function shown(info: BackupInfo): Json {
  return { ...info, tables: info.tables.map((table) => ({ ...table })) };
}

const HEAD = ["backup", "time", "policy", "state", "cut", "tables", "bytes", "new_bytes"];

/** Backups under a head. */
export function backupRows(backups: readonly BackupInfo[]): { head: string[]; rows: Json[][] } {
  const rows = backups.map((info): Json[] => [
    info.backup,
    formatTime(Math.floor((info.cutAt || info.startedAt) / 1000)),
    info.policy,
    info.state,
    info.cut,
    info.tables.map(({ name, id }) => name || String(id)).join(","),
    formatBytes(info.bytesAll),
    formatBytes(info.bytesNew),
  ]);
  return { head: HEAD, rows };
}

const lsBackup: Command = {
  name: "ls_backup",
  group: "tables",
  brief: "List the backups in a repository, newest first",
  examples: ["ls_backup", "ls_backup -b east -a users --all"],
  flags: [
    STORE,
    option("-a, --app_name", "table", "Only backups of this table"),
    option("--all", "bool", "Include running and failed backups"),
  ],
  async run(context, args) {
    const table = args.text("app_name") ?? "";
    const store = await storeOf(context, args, table);
    const backups = await context.admin.backups.list(store, { table, all: args.has("all") });
    const { head, rows } = backupRows(backups);
    const text = rows.length === 0 ? "" : context.renderTable(head, rows);
    context.answer(backups.map(shown), text);
    for (const { backup, detail, state } of backups) {
      if (state === "failed") context.note(`${backup} failed: ${detail}`);
    }
    warnOfInconsistent(context, backups);
    context.note(counted(backups.length, "backup"));
  },
};

const backupStores: Command = {
  name: "backup_stores",
  group: "tables",
  brief: "List the backup repositories",
  result: ["text"],
  async run(context) {
    const stores = await context.admin.backups.stores();
    context.answer(stores, stores.join("\n"));
    if (stores.length === 0) {
      context.note("No backup repository is configured: check the backup-stores setting");
    }
  },
};

const queryBackupStatus: Command = {
  name: "query_backup_status",
  group: "tables",
  brief: "Show the progress or result of a backup",
  examples: ["query_backup_status 1797818400123 -d"],
  positionals: [BACKUP],
  flags: [
    option("-d, --detailed", "bool", "Also show each partition"),
    option(
      "-a, --app_name",
      "table",
      "The backup's only table; required if you administer only that table",
    ),
  ],
  async run(context, args) {
    const isDetailed = args.has("detailed");
    const table = args.text("app_name") ?? "";
    const status = await context.admin.backups.status(numberOf(args), isDetailed, table);
    const { info, phase, progress, parts } = status;
    const { head, rows } = backupRows([info]);
    const partRows = parts.map((part): Json[] => [
      formatPartition(part.partition),
      part.state,
      part.source,
      part.attempt,
      `${formatBytes(part.bytesDone)} of ${formatBytes(part.bytesAll)}`,
      part.detail,
    ]);
    const partHead = ["partition", "state", "source", "attempt", "copied", "waits_for"];
    const lines = [context.renderTable(head, rows)];
    if (phase !== "over") lines.push(`${phase}, ${progress / 10} %${cause(info.detail)}`);
    else if (info.detail !== "") lines.push(info.detail);
    if (partRows.length > 0) lines.push("", context.renderTable(partHead, partRows));
    const json = { ...info, tables: info.tables.map((one) => ({ ...one })), phase, progress };
    const own = isDetailed ? { ...json, parts: parts.map((part) => ({ ...part })) } : json;
    context.answer(own, lines.join("\n"));
    warnOfInconsistent(context, [info]);
    if (info.state === "failed") context.isNegative = true;
  },
};

function cause(detail: string): string {
  return detail === "" ? "" : `: ${detail}`;
}

const cancelBackup: Command = {
  name: "cancel_backup",
  changes: true,
  group: "tables",
  brief: "Cancel a running backup",
  examples: ["cancel_backup 1797818400123"],
  positionals: [BACKUP],
  async run(context, args) {
    const backup = numberOf(args);
    await context.admin.backups.cancel(backup);
    context.answer("OK", `OK, backup ${backup} is being cancelled`);
  },
};

const removeBackup: Command = {
  name: "remove_backup",
  changes: true,
  group: "tables",
  brief: "Delete a backup from a repository",
  details: [
    "Other backups remain complete. Data that no backup references is deleted one to three days",
    "later.",
  ],
  examples: ["remove_backup 1797818400123 -b local"],
  positionals: [BACKUP],
  flags: [STORE],
  confirm: (args) => `Remove backup ${args.needText("backup")}?`,
  async run(context, args) {
    const backup = numberOf(args);
    await context.admin.backups.remove(backup, await storeOf(context, args));
    context.answer("OK", `OK, backup ${backup} is removed`);
  },
};

const restorePoint: Command = {
  name: "restore_point",
  changes: true,
  group: "tables",
  brief:
    "Create a named restore point across all tables, for point-in-time recovery of archived tables",
  examples: ["restore_point before-release -b east"],
  positionals: [argument("<name>", "text", "Name of the restore point")],
  flags: [STORE],
  async run(context, args) {
    const name = args.needText("name");
    const { at, partitions } = await context.admin.backups.restorePoint(
      name,
      await storeOf(context, args),
    );
    const text = `${name} is ${new Date(at).toISOString()}, in ${counted(partitions, "partition")}`;
    context.answer({ name, at, partitions }, text);
  },
};

/** See the file comment. */
export const BACKUP_COMMANDS: readonly Command[] = [
  backupApp,
  lsBackup,
  backupStores,
  queryBackupStatus,
  cancelBackup,
  removeBackup,
  restorePoint,
];
