// All commands, and help, which describes them.

import { nearest, suggestion } from "../../../src/config/suggest.ts";
import type { Context } from "../context.ts";
import { argument, type Command } from "../declare.ts";
import { UsageProblem, type Word } from "../words.ts";
import { byGroup, byTask, commandHelp, commandList, overview } from "../help.ts";
import { BACKUP_COMMANDS } from "./backup.ts";
import { BACKUP_POLICY_COMMANDS } from "./backup_policies.ts";
import { BACKUP_STORE_COMMANDS } from "./backup_stores.ts";
import { BALANCE_COMMANDS } from "./balance.ts";
import { BEGIN_COMMANDS } from "./begin.ts";
import { BULK_COMMANDS } from "./bulk.ts";
import { BULK_LOAD_COMMANDS } from "./bulk_load.ts";
import { LOG_HOLDER_COMMANDS } from "./log_holders.ts";
import { CHANGES_COMMAND } from "./changes.ts";
import { CHECK_COMMANDS } from "./checks.ts";
import { CLUSTER_COMMANDS } from "./cluster.ts";
import { COMPACTION_COMMANDS } from "./compaction.ts";
import { DATA_COMMANDS } from "./data.ts";
import { DISK_COMMANDS } from "./disks.ts";
import { ENV_COMMANDS } from "./envs.ts";
import { ROW_RULE_COMMAND } from "./row_rules.ts";
import { ABSENT, meantLine, tableSuffix } from "./habits.ts";
import { HOT_COMMANDS } from "./hot.ts";
import { CUTOVER_COMMANDS } from "./cutover.ts";
import { IMPORT_CLUSTER_COMMAND } from "./import_cluster.ts";
import { OFFLINE_COMMANDS } from "./offline.ts";
import { RANGE_COMMANDS } from "./ranges.ts";
import { RECOVERY_COMMANDS } from "./recovery.ts";
import { REGION_COMMANDS } from "./regions.ts";
import { METADATA_COMMANDS } from "./metadata_backup.ts";
import { RESTORE_COMMANDS } from "./restore.ts";
import { USER_COMMANDS } from "./users.ts";
import { SESSION_COMMANDS } from "./session.ts";
import { PAGE_COMMAND } from "./page.ts";
import { REDIS_KEYS_COMMAND } from "./redis_keys.ts";
import { REDIS_VALUE_COMMAND } from "./redis_value.ts";
import { SHARD_COMMAND } from "./shards.ts";
import { PARTITION_SPLIT_COMMANDS } from "./partition_split.ts";
import { SLOW_COMMAND } from "./slow.ts";
import { SPLIT_COMMAND } from "./split.ts";
import { STATS_COMMANDS } from "./stats.ts";
import { SUPPORT_BUNDLE_COMMAND } from "./support_bundle.ts";
import { TABLE_COMMANDS } from "./tables.ts";
import { TRANSACTION_COMMANDS } from "./transactions.ts";
import { SOURCE_COMMAND } from "./source.ts";

const help: Command = {
  name: "help",
  group: "session",
  brief: "List the commands, describe one, or search them by topic",
  examples: ["help set", "help disk", "help why was it slow"],
  positionals: [argument("[command...]", "command", "A command name, or words to search for")],
  run(context, args) {
    const words = args.all("command");
    if (words.length > 1) return answerTask(context, words);
    const name = words[0]?.text;
    const about = name === undefined || findCommand(name) !== undefined ? [] : commandsAbout(name);
    const meant = about.length === 0 ? undefined : meantLine(words);
    const likely = findCommand(meant?.split(" ", 1)[0] ?? "");
    if (likely !== undefined && !about.includes(likely)) about.unshift(likely);
    const width = widthOf(context);
    const text = name === undefined
      ? overview((context.json ? byGroup : byTask)(COMMANDS), width)
      : about.length > 0
      ? commandList(about, meant, width)
      : commandHelp(needCommand(name, words), width);
    context.answer(text, text);
  },
};

/** The width at which help is wrapped. */
function widthOf({ json, output }: Context): number {
  return json ? Infinity : output.style?.columns ?? Infinity;
}

/** Words that are in every question. */
const FILLERS =
  /^(a|an|and|are|be|can|do|does|find|for|from|give|how|i|in|is|it|make|me|my|of|on|or|the|this|to|was|what|which|with)$/;
const TASK_COMMANDS_MAX = 8;

/** Commands for a task in several words: first what one of the words is called here, then what most of them name. */
function answerTask(context: Context, words: readonly Word[]): void {
  const telling = words.filter(({ text }) => !FILLERS.test(text.toLowerCase()));
  const lines = telling.map((word) => meantLine([word])).filter((line) => line !== undefined);
  const counts = new Map<Command, number>();
  const count = (command: Command | undefined, by: number) => {
    if (command !== undefined) counts.set(command, (counts.get(command) ?? 0) + by);
  };
  for (const line of lines) count(findCommand(line.split(" ", 1)[0]!), 2);
  for (const { text } of telling) for (const command of commandsAbout(text)) count(command, 1);
  const found = [...counts].toSorted(([, a], [, b]) => b - a).map(([command]) => command);
  if (found.length === 0) {
    const typed = words.map(({ text }) => text).join(" ");
    throw new UsageProblem(`No command matches "${typed}"; "help" lists all commands`);
  }
  const text = commandList(found.slice(0, TASK_COMMANDS_MAX), undefined, widthOf(context));
  context.answer(text, text);
}

/** Commands that are about something; those whose name or first line has the word come alone if there are any. */
function commandsAbout(word: string): Command[] {
  const plain = (text: string) => ` ${text.toLowerCase().replace(/[^\p{L}\d]+/gu, " ")}`;
  // A word begins with it: "move" is not in "remove".
  const start = plain(word);
  const having = (textOf: (command: Command) => string) =>
    COMMANDS.filter((command) => plain(textOf(command)).includes(start));
  const named = having(({ name, brief }) => `${name} ${brief}`);
  return named.length > 0 ? named : having(({ details = [] }) => details.join(" "));
}

/** In the order of the help. */
export const COMMANDS: readonly Command[] = [
  help,
  ...SESSION_COMMANDS,
  SOURCE_COMMAND,
  ...BEGIN_COMMANDS,
  ...CLUSTER_COMMANDS,
  SUPPORT_BUNDLE_COMMAND,
  ...BALANCE_COMMANDS,
  SHARD_COMMAND,
  ...DISK_COMMANDS,
  ...RECOVERY_COMMANDS,
  ...TABLE_COMMANDS,
  ...BACKUP_COMMANDS,
  ...BACKUP_POLICY_COMMANDS,
  ...BACKUP_STORE_COMMANDS,
  ...RESTORE_COMMANDS,
  ...METADATA_COMMANDS,
  ...USER_COMMANDS,
  ...ENV_COMMANDS,
  ROW_RULE_COMMAND,
  ...COMPACTION_COMMANDS,
  ...STATS_COMMANDS,
  ...LOG_HOLDER_COMMANDS,
  ...HOT_COMMANDS,
  SLOW_COMMAND,
  ...DATA_COMMANDS,
  ...CHECK_COMMANDS,
  ...TRANSACTION_COMMANDS,
  ...RANGE_COMMANDS,
  PAGE_COMMAND,
  REDIS_KEYS_COMMAND,
  REDIS_VALUE_COMMAND,
  CHANGES_COMMAND,
  ...BULK_COMMANDS,
  IMPORT_CLUSTER_COMMAND,
  ...CUTOVER_COMMANDS,
  ...OFFLINE_COMMANDS,
  ...PARTITION_SPLIT_COMMANDS,
  ...BULK_LOAD_COMMANDS,
  SPLIT_COMMAND,
  ...REGION_COMMANDS,
];

/** The command with this name or alias, in any letter case. */
export function findCommand(name: string): Command | undefined {
  // Dashes do for underscores, as in options.
  const plain = name.toLowerCase().replaceAll("-", "_");
  return COMMANDS.find((c) => c.name === plain || c.aliases?.includes(plain) === true);
}

/**
 * A command by name or alias.
 *
 * @param line The words that were typed, the name among them.
 * @throws {UsageProblem} If there is none; it names the one that is meant
 */
export function needCommand(name: string, line: readonly Word[] = []): Command {
  const found = findCommand(name);
  if (found !== undefined) return found;
  const absent = ABSENT.get(name.toLowerCase().replaceAll("-", "_"));
  if (absent !== undefined) {
    throw new UsageProblem(`The command "${name}" is not supported: ${absent}`);
  }
  const meant = meantLine(line);
  if (meant !== undefined) {
    const table = findCommand(meant.split(" ", 1)[0]!)?.needsTable === true
      ? tableSuffix(line)
      : "";
    const more = `See "help ${meant.split(" ", 1)[0]}" for details`;
    throw new UsageProblem(
      `The command "${name}" is not supported; the equivalent is: ${meant}${table}\n${more}`,
    );
  }
  const names = COMMANDS.flatMap((command) => [command.name, ...(command.aliases ?? [])]);
  const hint = nearest(name, names) !== undefined
    ? suggestion(name, names)
    : commandsAbout(name).length > 0
    ? `; "help ${name}" lists related commands`
    : '; "help" lists all commands';
  throw new UsageProblem(`Unknown command "${name}"${hint}`);
}
