// bulk_load: tables of rows that were made elsewhere become a table's rows, while it is used. docs/develop/bulk-load.md, "Loading".

import { counted } from "../../../src/base/format.ts";
import type { LoadStatus } from "../../../src/client/mod.ts";
import type { Context } from "../context.ts";
import { type Args, argument, type Command, eitherText, option } from "../declare.ts";
import { formatBytes, formatSeconds } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { actionOf, alternative, OPTIONAL_TABLE } from "./common.ts";

const ACTIONS = ["start", "query", "pause", "restart", "cancel"] as const;
type Action = typeof ACTIONS[number];

const SET = argument(
  "[set]",
  "text",
  "With start: the dataset as REPOSITORY/NAME, which is the directory bulk/NAME in that backup repository",
);
const TABLE_NAME = alternative("-a, --app_name", "table", "table");
const REPLACE = option(
  "--replace",
  "bool",
  "With start: replace all rows of the table with those of the dataset",
);
const WAIT = option(
  "-w, --wait",
  "bool",
  "With start: wait for the load, and for the backup that a table with a log archive then needs",
);

const bulkLoad: Command = {
  name: "bulk_load",
  changes: true,
  isLong: true,
  group: "tables",
  brief: "Ingest a bulk-load dataset into a table, which stays online",
  details: [
    "The servers first download and verify the dataset, and nothing changes until all of them have",
    "finished. Each partition then ingests its rows atomically. pause and cancel work until that",
    "point.",
    "Build a dataset from JSON Lines, CSV or Parquet outside the shell:",
    "  pegasus bulk make --input rows.jsonl --partitions 8 --output .onebox/backup/bulk/monday",
    "In a source tree, use deno task bulk make. The table's partition count, which app TABLE",
    "shows, must be a multiple of the dataset's.",
    "Servers load only from their backup repositories (--backup-stores): REPOSITORY/NAME is the",
    'directory bulk/NAME in that repository. A onebox has the repository "local" in its backup',
    "directory, so the dataset above is local/monday.",
    "See docs/develop/bulk-load.md.",
  ],
  examples: [
    "bulk_load start users local/monday --wait  # in a onebox",
    "bulk_load start users east/users-monday --replace",
    "bulk_load query users",
  ],
  positionals: [
    actionOf(ACTIONS),
    OPTIONAL_TABLE,
    SET,
  ],
  flags: [TABLE_NAME, REPLACE, WAIT],
  run: (context, args) => load(context, args, args.needText("action") as Action),
};

/** Names of the original. */
const NAMES: readonly (readonly [name: string, action: Action, brief: string])[] = [
  ["start_bulk_load", "start", "Start a bulk load; same as bulk_load start"],
  ["query_bulk_load_status", "query", "Show the progress of a bulk load; same as bulk_load query"],
  ["pause_bulk_load", "pause", "Pause a bulk load; same as bulk_load pause"],
  ["restart_bulk_load", "restart", "Resume a paused bulk load; same as bulk_load restart"],
  [
    "cancel_bulk_load",
    "cancel",
    "Cancel a bulk load that has not changed the table yet; same as bulk_load cancel",
  ],
  ["clear_bulk_load", "query", "Has no effect; the result is kept until the next bulk load"],
];

const PLACE = "name the dataset as REPOSITORY/NAME, as printed by pegasus bulk make";
const BEHIND = "the dataset's rows always overwrite existing rows";
const PARTITION = "the status always covers all partitions";
const FORCED =
  "a load cannot be cancelled once it has changed the table; load the previous dataset again";
/** Options of the original. */
const OTHERS: Readonly<Record<string, Command["others"]>> = {
  start_bulk_load: {
    c: PLACE,
    cluster_name: PLACE,
    p: PLACE,
    file_provider_type: PLACE,
    r: PLACE,
    root_path: PLACE,
    i: BEHIND,
    ingest_behind: BEHIND,
  },
  query_bulk_load_status: {
    i: PARTITION,
    partition_index: PARTITION,
    d: PARTITION,
    detailed: PARTITION,
  },
  cancel_bulk_load: { f: FORCED, forced: FORCED },
};

function inOneWord([name, action, brief]: typeof NAMES[number]): Command {
  const isStart = action === "start";
  return {
    name,
    changes: action !== "query",
    isLong: true,
    ...(name === "clear_bulk_load" ? {} : { standsFor: bulkLoad.name }),
    group: "tables",
    brief,
    positionals: isStart ? [OPTIONAL_TABLE, SET] : [OPTIONAL_TABLE],
    flags: isStart ? [TABLE_NAME, REPLACE, WAIT] : [TABLE_NAME],
    others: OTHERS[name] ?? {},
    run: (context, args) => load(context, args, action),
  };
}

async function load(context: Context, args: Args, action: Action): Promise<void> {
  const table = eitherText(args, "table", "app_name");
  const set = args.text("set") ?? "";
  if (action !== "start" && (set !== "" || args.has("replace") || args.has("wait"))) {
    throw new UsageProblem("A dataset, --replace and --wait apply only to start");
  }
  const slash = set.indexOf("/");
  if (action === "start" && (slash < 1 || slash === set.length - 1)) {
    throw new UsageProblem(
      "start requires a dataset as REPOSITORY/NAME, such as local/monday in a onebox",
    );
  }
  const from = {
    store: set.slice(0, Math.max(0, slash)),
    folder: set.slice(slash + 1),
    replace: args.has("replace"),
  };
  let status = await context.admin.bulkLoad(table, action, from);
  if (args.has("wait")) {
    const progress = context.progress(1000);
    status = await context.poll(() => context.admin.bulkLoad(table, "query"), (now) => {
      progress.update(shareOf(now), 0);
      progress.waitsFor(now.backup === "pending" ? "the backup that follows the load" : "");
      return !isRunning(now) && now.backup !== "pending";
    });
    if (status.state !== "succeeded") context.isNegative = true;
  }
  context.answer({ ...status }, textOf(table, status));
}

function isRunning({ state }: LoadStatus): boolean {
  return state === "copying" || state === "ingesting";
}

/** Of 1000. */
function shareOf({ state, bytesAll, bytesDone, partitions, taken }: LoadStatus): number {
  if (state !== "copying") return 900 + Math.floor(100 * taken / Math.max(1, partitions));
  return Math.floor(900 * bytesDone / Math.max(1, bytesAll));
}

const BACKUP_TEXTS = {
  pending: "Point-in-time recovery resumes when the table's backup policy has made a new backup",
  done: "Point-in-time recovery has resumed with a new backup; times between the load and that " +
    "backup cannot be restored",
  missing: "Warning: no time after the load can be restored until the table is backed up. Run " +
    "backup_app, and check the table's policy with query_backup_policy",
} as const;

function textOf(table: string, status: LoadStatus): string {
  const { state, store, folder, rows, partitions, ready, taken, detail } = status;
  if (state === "none") return `Table "${table}" has had no bulk load`;
  const seconds = Math.floor(((status.endedAt || Date.now()) - status.startedAt) / 1000);
  const head = `"${table}" from ${store}/${folder}, ${counted(rows, "row")}` +
    `${status.replace ? ", replacing all other rows" : ""}: ${state}, ${formatSeconds(seconds)}`;
  const lines = [head];
  if (status.expired > 0) {
    lines.push(`Warning: ${counted(status.expired, "row")} had expired before the load started`);
  }
  if (state === "copying" || state === "paused") {
    const bytes = `${formatBytes(status.bytesDone)} of ${formatBytes(status.bytesAll)}`;
    lines.push(`${bytes} on all servers; ${ready} of ${partitions} partitions are ready`);
  } else if (state === "ingesting") {
    lines.push(`${taken} of ${partitions} partitions have ingested it`);
  }
  if (detail !== "") lines.push(isRunning(status) ? `Waiting for ${detail}` : detail);
  if (status.backup !== "unneeded") lines.push(BACKUP_TEXTS[status.backup]);
  return lines.join("\n");
}

/** See the file comment. */
export const BULK_LOAD_COMMANDS: readonly Command[] = [bulkLoad, ...NAMES.map(inOneWord)];
