// Commands for the backup repositories that are stored in the cluster.

import { STORE_FINE } from "../../../src/schema/messages/backup_admin_rpc.ts";
import { argument, type Command } from "../declare.ts";
import { askAll, askLeader, targetsOf } from "./targets.ts";

const NAME = argument("<name>", "text", "Name of the repository");

const addBackupStore: Command = {
  name: "add_backup_store",
  changes: true,
  group: "tables",
  brief: "Add or replace a backup repository, without a restart",
  details: [
    "The repository is stored in the cluster, and every server checks that it can read there. Options are the",
    "keys of a backup-stores file. Files with secrets must be in /etc/pegasus/backup on every server.",
    "A directory must be backup-root or below it. A service must be listed in /etc/pegasus/backup/endpoints.",
    "Servers that have a backup-stores file use only that file.",
  ],
  examples: [
    "add_backup_store nfs file:///mnt/pegasus-backup",
    "add_backup_store east s3://backups endpoint=https://s3.example credentials-file=/etc/pegasus/backup/east",
  ],
  positionals: [
    NAME,
    argument("<url>", "text", "file:///PATH, s3://BUCKET or webhdfs://HOST:PORT/PATH"),
    argument("[option...]", "text", "KEY=VALUE"),
  ],
  async run(context, args) {
    const name = args.needText("name");
    const options = args.texts("option");
    await askLeader(context, "store-repository", [name, `url=${args.needText("url")}`, ...options]);
    const replies = await askAll(
      await targetsOf(context, args),
      ({ address }) => context.admin.remoteCommand(address, "backup-store", [name]),
    );
    const problems = replies.filter(({ value }) => value !== STORE_FINE)
      .map(({ target, value, error }) => `${target.address}: ${value ?? error}`);
    context.isNegative = problems.length > 0;
    const text = problems.length === 0
      ? `OK, all ${replies.length} servers can read "${name}"`
      : [`"${name}" is stored, but these servers cannot use it:`, ...problems].join("\n");
    context.answer({ name, problems }, text);
  },
};

const removeBackupStore: Command = {
  name: "remove_backup_store",
  changes: true,
  group: "tables",
  brief: "Remove a backup repository from the cluster; its backups are kept",
  details: ["Backup policies that use it fail until it is added again."],
  examples: ["remove_backup_store nfs"],
  positionals: [NAME],
  async run(context, args) {
    const name = args.needText("name");
    await askLeader(context, "store-repository", [name]);
    context.answer({ name }, "OK");
  },
};

const storedConfig: Command = {
  name: "stored_config",
  group: "cluster",
  brief: "List the settings and backup repositories that are stored in the cluster",
  result: [{ kind: "text", name: "text", value: "text" }],
  async run(context) {
    const stored: Record<string, Record<string, string | object>> = JSON.parse(
      await askLeader(context, "stored-config", []),
    );
    const rows = Object.entries(stored).flatMap(([kind, entries]) =>
      Object.entries(entries).map(([name, value]) => [
        kind,
        name,
        typeof value === "string"
          ? value
          : Object.entries(value).map((pair) => pair.join("=")).join(" "),
      ])
    );
    context.answerTable(["kind", "name", "value"], rows);
    if (rows.length === 0) context.note("Nothing is stored");
  },
};

/** See the file comment. */
export const BACKUP_STORE_COMMANDS: readonly Command[] = [
  addBackupStore,
  removeBackupStore,
  storedConfig,
];
