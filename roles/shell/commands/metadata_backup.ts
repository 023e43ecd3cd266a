// Commands that back up and restore the cluster metadata. docs/reference/backups.md, "Metadata backups".

import { type Command, option } from "../declare.ts";
import { formatSeconds, formatTime } from "../render.ts";
import { STORE, storeOf } from "./backup.ts";
import { momentOf } from "./restore.ts";

const SEE = 'See docs/reference/backups.md, "Metadata backups".';

const backupMetadata: Command = {
  name: "backup_metadata",
  changes: true,
  group: "cluster",
  brief: "Back up the users, roles, backup policies, stored settings and replication links",
  details: [
    "The meta leader does this by itself after every change, in each repository that has a backup",
    "or a policy of this cluster. After the loss of the metadata store, this command supersedes",
    "the backup from before the loss.",
    SEE,
  ],
  examples: ["backup_metadata -b local"],
  flags: [STORE],
  async run(context, args) {
    const store = await storeOf(context, args);
    const at = await context.admin.backups.saveMetadata(store);
    context.answer({ store, at }, `Backed up the cluster metadata to "${store}"`);
  },
};

const restoreMetadata: Command = {
  name: "restore_metadata",
  changes: true,
  group: "cluster",
  brief: "Restore the users, roles, backup policies, stored settings and replication links",
  details: [
    "Adds what the cluster lacks and overwrites nothing, so it can be repeated. In a new cluster,",
    "run it before restore_app, so that the tables get their permissions back. The exit status is",
    "1 if anything was skipped.",
    SEE,
  ],
  examples: ["restore_metadata -b local --dry_run", "restore_metadata -b local"],
  flags: [
    STORE,
    option("-c, --old_cluster_name", "text", "Cluster that created the backup", {
      default: "this cluster",
    }),
    option("--time", "text", "Use the last backup before this time", { default: "now" }),
    option("--resume_retention", "bool", "Let the restored policies delete old backups"),
    option("--resume_replication", "bool", "Do not pause the links of recovered tables"),
    option("--dry_run", "bool", "Only print the age of the backup and what it would add"),
  ],
  async run(context, args) {
    const dryRun = args.has("dry_run");
    const report = await context.admin.restores.metadata({
      store: await storeOf(context, args),
      cluster: args.text("old_cluster_name") ?? "",
      untilMs: momentOf(args.text("time")),
      resumeRetention: args.has("resume_retention"),
      resumeReplication: args.has("resume_replication"),
      dryRun,
    });
    const { at, ageMs, items } = report;
    const count = (wanted: string): number =>
      items.filter(({ result }) => result === wanted).length;
    const age = formatSeconds(Math.ceil(ageMs / 1000));
    const lines = [
      `Metadata backup of ${formatTime(Math.floor(at / 1000))}, ${age} old`,
      ...items.map(({ kind, name, result, detail }) =>
        `${result.padEnd(8)}  ${kind} ${name}${detail && `: ${detail}`}`
      ),
      `${count("restored")} restored, ${count("kept")} kept, ${count("skipped")} skipped` +
      (dryRun ? " in a dry run; nothing was changed" : ""),
    ];
    context.isNegative = count("skipped") > 0;
    context.answer(report, lines.join("\n"));
  },
};

const claimBackupStore: Command = {
  name: "claim_backup_store",
  changes: true,
  group: "cluster",
  brief: "Make this cluster the only one that writes to a repository",
  details: [
    "Run it if the cluster that writes there is permanently gone, or is a clone of this one.",
    "That cluster stops writing, and the existing backups remain.",
    'See docs/reference/backups.md, "Cloning a cluster".',
  ],
  examples: ["claim_backup_store -b local"],
  flags: [STORE],
  async run(context, args) {
    const store = await storeOf(context, args);
    await context.admin.backups.claimRepository(store);
    const text = `This cluster now writes to "${store}". Make a new backup of each table: ` +
      "point-in-time recovery resumes from it";
    context.answer({ store }, text);
  },
};

/** The shell commands for the cluster's own state in a repository. */
export const METADATA_COMMANDS: readonly Command[] = [
  backupMetadata,
  restoreMetadata,
  claimBackupStore,
];
