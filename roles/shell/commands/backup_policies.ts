// Policies of backups, with the names and flags of the original. docs/operate/backup-restore.md, "Policies and retention".

import { counted } from "../../../src/base/format.ts";
import { listNames } from "../../../src/base/name_list.ts";
import type { BackupPolicy } from "../../../src/client/mod.ts";
import type { PolicyChange, PolicyState } from "../../../src/client/backups.ts";
import { type Args, type Command, type Flag, option } from "../declare.ts";
import { formatSeconds, formatTime, type Json } from "../render.ts";
import { UsageProblem } from "../words.ts";
import { backupRows, needFlag, STORE, storeOf, warnOfInconsistent } from "./backup.ts";

const POLICY = option("-p, --policy_name", "text", "Name of the policy");
const INTERVAL = option(
  "-i, --backup_interval_seconds",
  "int",
  "Interval between backups in seconds, at least 300",
);
const START = option(
  "-s, --start_time",
  "text",
  "Time of day as HH:MM, in the time zone of the meta servers",
);
const KEEP: readonly Flag[] = [
  option("--keep_daily", "int", "Number of days for which the newest backup of each day is kept"),
  option(
    "--keep_monthly",
    "int",
    "Number of months for which the newest backup of each month is kept",
  ),
  option(
    "--archive",
    "text",
    "Point-in-time recovery window, such as 7d or 12h; 0 disables the log archive",
  ),
  option("--verify", "text", "Verify that each backup can be restored, as verify_backup does", {
    choices: ["no", "files", "bytes", "rows"],
  }),
];

/** What the units of durations are, seconds. */
const UNITS: Readonly<Record<string, number>> = {
  "": 1,
  s: 1,
  m: 60,
  h: 3600,
  d: 86_400,
  w: 604_800,
};

function archiveSeconds(args: Args): number | undefined {
  const text = args.text("archive");
  if (text === undefined) return undefined;
  const [, count, unit = ""] = /^(\d{1,9})([smhdw]?)$/.exec(text) ?? [];
  const seconds = Number(count) * UNITS[unit]!;
  if (seconds === 0 || (seconds >= 3600 && seconds <= 10 * 365 * 86_400)) return seconds;
  throw new UsageProblem(
    `--archive is "${text}", expected a duration of at least 1h such as 7d, or 0`,
  );
}

/** A number that is not negative. */
function countOf(args: Args, name: string): number | undefined {
  const value = args.int(name);
  if (value !== undefined && value < 0) throw new UsageProblem(`--${name} must not be negative`);
  return value;
}

function startMinute(args: Args): number | undefined {
  const text = args.text("start_time");
  if (text === undefined) return undefined;
  const match = /^(\d{1,2}):(\d{2})$/.exec(text);
  const [hour, minute] = [Number(match?.[1]), Number(match?.[2])];
  if (match === null || hour > 24 || minute > 59 || (hour === 24 && minute > 0)) {
    throw new UsageProblem(`--start_time is "${text}", expected a time of day such as 02:00`);
  }
  return hour % 24 * 60 + minute;
}

/** Names or numbers between commas; `*` = all. */
function tablesOf(text: string | undefined): string[] | undefined {
  if (text === undefined) return undefined;
  return text === "*"
    ? []
    : text.split(",").map((name) => name.trim()).filter((name) => name !== "");
}

function changeOf(args: Args): PolicyChange {
  return {
    store: args.text(STORE.name),
    intervalSeconds: countOf(args, INTERVAL.name),
    startMinute: startMinute(args),
    keepCount: countOf(args, "backup_history_cnt"),
    keepDaily: countOf(args, "keep_daily"),
    keepMonthly: countOf(args, "keep_monthly"),
    archiveSeconds: archiveSeconds(args),
    verify: args.text("verify") as PolicyChange["verify"],
  };
}

const addPolicy: Command = {
  name: "add_backup_policy",
  changes: true,
  group: "tables",
  brief: "Create a backup policy, which runs backups on a schedule",
  details: [
    "Without --backup_interval_seconds and --start_time, a backup runs every night at 2:00. By",
    "default the newest 14 backups are kept; if --backup_history_cnt is 0, all are kept.",
  ],
  examples: [
    "add_backup_policy -p nightly -b east -a '*' --archive 7d",
    "add_backup_policy -p often -b east -a users,orders -i 3600 -s 00:30 -c 24 --keep_daily 30",
  ],
  flags: [
    POLICY,
    STORE,
    option("-a, --app_ids", "text", "Table names or IDs, or * for all"),
    INTERVAL,
    START,
    option("-c, --backup_history_cnt", "int", "Number of backups to keep"),
    ...KEEP,
  ],
  async run(context, args) {
    const name = needFlag(args, POLICY);
    const tables = tablesOf(args.text("app_ids"));
    if (tables === undefined) throw new UsageProblem("-a, or --app_ids, is missing");
    const change = { ...changeOf(args), store: await storeOf(context, args), tables };
    context.answerPairs(pairsOf(await context.admin.backups.changePolicy(name, "add", change)));
  },
};

const modifyPolicy: Command = {
  name: "modify_backup_policy",
  changes: true,
  group: "tables",
  brief: "Change a backup policy",
  examples: ["modify_backup_policy -p often -a logs -r users -s 03:00 --keep_monthly 12"],
  flags: [
    POLICY,
    { ...STORE, default: "unchanged" },
    option("-a, --add_app", "text", "Tables to add, by name or ID"),
    option("-r, --remove_app", "text", "Tables to remove"),
    INTERVAL,
    START,
    option("-c, --backup_history_cnt", "int", "Number of backups to keep"),
    option("--backup_history_count", "int", "Same as --backup_history_cnt"),
    ...KEEP,
  ],
  async run(context, args) {
    const name = needFlag(args, POLICY);
    const change = changeOf(args);
    const policy = await context.admin.backups.changePolicy(name, "modify", {
      ...change,
      keepCount: change.keepCount ?? countOf(args, "backup_history_count"),
      addTables: tablesOf(args.text("add_app")) ?? [],
      removeTables: tablesOf(args.text("remove_app")) ?? [],
    });
    context.answerPairs(pairsOf(policy));
  },
};

/** A command that only names a policy. */
function simple(action: "enable" | "disable" | "remove", brief: string): Command {
  const name = `${action}_backup_policy`;
  const command: Command = {
    name,
    changes: true,
    group: "tables",
    brief,
    examples: [`${name} -p nightly`],
    flags: [POLICY],
    async run(context, args) {
      const policy = await context.admin.backups.changePolicy(needFlag(args, POLICY), action);
      context.answerPairs(pairsOf(policy));
    },
  };
  if (action !== "remove") return command;
  return { ...command, confirm: (args) => `Remove policy "${args.text(POLICY.name) ?? ""}"?` };
}

function pairsOf(policy: BackupPolicy): (readonly [string, Json])[] {
  const { name, store, tables, intervalSeconds, enabled } = policy;
  return [
    ["name", name],
    ["store", store],
    ["tables", tables.length === 0 ? "*" : tables.join(",")],
    ["interval", formatSeconds(intervalSeconds)],
    ["start_time", timeOf(policy)],
    ["keeps", keepsText(policy)],
    ["archive", policy.archiveSeconds === 0 ? "no" : formatSeconds(policy.archiveSeconds)],
    ["verify", policy.verify],
    ["enabled", enabled],
  ];
}

function timeOf({ startMinute }: BackupPolicy): string {
  const [hour, minute] = [Math.floor(startMinute / 60), startMinute % 60];
  return [hour, minute].map((part) => String(part).padStart(2, "0")).join(":");
}

function keepsText({ keepCount, keepDaily, keepMonthly }: BackupPolicy): string {
  const parts = [
    ...(keepCount > 0 ? [`the newest ${keepCount}`] : []),
    ...(keepDaily > 0 ? [`one of ${counted(keepDaily, "day")}`] : []),
    ...(keepMonthly > 0 ? [`one of ${counted(keepMonthly, "month")}`] : []),
  ];
  return parts.length === 0 ? "all" : parts.join(", ");
}

const lsPolicies: Command = {
  name: "ls_backup_policy",
  group: "tables",
  brief: "List the backup policies and their status",
  examples: ["ls_backup_policy"],
  async run(context) {
    const policies = await context.admin.backups.policies();
    const head = [
      "name",
      "store",
      "tables",
      "interval",
      "start",
      "enabled",
      "newest",
      "next",
      "ok",
    ];
    context.answerTable(
      head,
      policies.map(({ policy, newestAt, nextAt, healthy }): Json[] => [
        policy.name,
        policy.store,
        policy.tables.length === 0 ? "*" : policy.tables.join(","),
        formatSeconds(policy.intervalSeconds),
        timeOf(policy),
        policy.enabled,
        formatTime(Math.floor(newestAt / 1000)),
        formatTime(Math.floor(nextAt / 1000)),
        healthy,
      ]),
    );
    context.note(counted(policies.length, "policy").replace("policys", "policies"));
    for (const { policy: { name }, retentionPaused } of policies) {
      if (retentionPaused) {
        context.note(`"${name}" deletes no backups until: enable_backup_policy -p ${name}`);
      }
    }
  },
};

function spansText(spans: PolicyState["moments"][number]["spans"]): string {
  const timeOf = (at: number) => formatTime(Math.floor(at / 1000));
  const texts = spans.map(({ from, until }) => `${timeOf(from)} to ${timeOf(until)}`);
  return texts.join("; ") || "only to its backups so far";
}

function ageText({ unsaved, verified, problem }: PolicyState): string {
  return unsaved.length > 0 || verified.problem !== "" || problem !== "" ? "" : ", too old";
}

/** Tables without a backup, and what a verification found. */
function lackingLines({ unsaved, verified: { backup, problem } }: PolicyState): string[] {
  return [
    ...(unsaved.length === 0 ? [] : [`no backup  : ${listNames(unsaved)}`]),
    ...(backup === 0
      ? []
      : [`verified   : ${backup} ${problem ? `CANNOT BE RESTORED: ${problem}` : "is intact"}`]),
  ];
}

const queryPolicy: Command = {
  name: "query_backup_policy",
  group: "tables",
  brief: "Describe backup policies and their latest backups",
  details: [
    "The exit status is 1 if the latest successful backup is older than two intervals, if a table",
    "has had no backup for that long, or if the latest backup failed verification.",
    "For a policy with a log archive, the result lists the time ranges to which each table can be",
    "restored (restore_app --time). Times between two ranges cannot be restored.",
    'See docs/operate/point-in-time-recovery.md, "The log archive".',
  ],
  examples: ["query_backup_policy -p nightly", "query_backup_policy -p nightly,often -b 3"],
  flags: [
    option("-p, --policy_name", "text", "Comma-separated policy names"),
    option("-b, --backup_info_cnt", "int", "Number of backups to show", { default: "5" }),
  ],
  async run(context, args) {
    const names = needFlag(args, POLICY).split(",");
    const count = countOf(args, "backup_info_cnt") ?? 5;
    const policies = await context.admin.backups.policies(names, count);
    const texts = policies.map((state) => {
      const { policy, newestAt, nextAt, backups, healthy, moments } = state;
      const { head, rows } = backupRows(backups);
      warnOfInconsistent(context, backups);
      const lines = [
        ...pairsOf(policy).map(([name, value]) => `${name.padEnd(10)} : ${value}`),
        `newest     : ${formatTime(Math.floor(newestAt / 1000))}${healthy ? "" : ageText(state)}`,
        ...state.problem ? [`problem    : ${state.problem}`] : [],
        ...lackingLines(state),
        ...state.retentionPaused ? ["retention  : paused until enable_backup_policy"] : [],
        `next       : ${formatTime(Math.floor(nextAt / 1000))}`,
        ...moments.map(({ table, spans }) => `restorable : ${table}, ${spansText(spans)}`),
      ];
      return [...lines, ...(rows.length === 0 ? [] : [context.renderTable(head, rows)])].join("\n");
    });
    const json = policies.map(({ policy, backups, moments, verified, ...rest }): Json => ({
      ...policy,
      ...rest,
      verified: { ...verified },
      moments: moments.map(({ table, spans }) => ({ table, spans: spans.map((s) => ({ ...s })) })),
      backups: backups.map((info) => ({ ...info, tables: info.tables.map((t) => ({ ...t })) })),
    }));
    context.answer(json, texts.join("\n\n"));
    if (policies.some(({ healthy }) => !healthy)) context.isNegative = true;
  },
};

/** See the file comment. */
export const BACKUP_POLICY_COMMANDS: readonly Command[] = [
  addPolicy,
  lsPolicies,
  queryPolicy,
  modifyPolicy,
  simple("disable", "Disable a backup policy"),
  simple("enable", "Enable a backup policy, starting at its next scheduled time"),
  simple("remove", "Remove a backup policy; its backups are kept"),
];
