// Everything a user can read about the commands, made from their declarations: help at the prompt and usage lines in
// errors.

import { wrapWords } from "../../src/base/word_wrap.ts";
import { type Command, commonFlags, type Flag, GROUPS, ownFlags } from "./declare.ts";

/** The heading of each group of commands. */
export const GROUP_TITLES: Readonly<Record<(typeof GROUPS)[number], string>> = {
  session: "Shell session",
  cluster: "Cluster and servers",
  tables: "Tables",
  regions: "Cross-region replication",
  users: "Users and permissions",
  stats: "Statistics and diagnostics",
  data: "Data (in the table selected with use)",
  bulk: "Bulk operations",
  offline: "Offline tools and storage formats",
};

/** `set <hash_key> <sort_key> <value> [ttl]` */
export function usageLine(command: Command): string {
  return [command.name, ...places(command), "[options]"].join(" ");
}

function places({ positionals = [] }: Command): string[] {
  return positionals.map((p) => {
    const name = p.rest === true ? `${p.name}...` : p.name;
    return p.optional === true ? `[${name}]` : `<${name}>`;
  });
}

function flagName(flag: Flag): string {
  const short = flag.short === undefined ? "    " : `-${flag.short}, `;
  const value = flag.type === "bool" ? "" : ` <${flag.type === "bytes" ? "bytes" : flag.type}>`;
  return `${short}--${flag.name}${value}`;
}

function valueNotes(item: { choices?: readonly string[]; default?: string }): string {
  const notes: string[] = [];
  if (item.choices !== undefined) notes.push(`one of ${item.choices.join(", ")}`);
  if (item.default !== undefined) notes.push(`default: ${item.default}`);
  return notes.length === 0 ? "" : ` (${notes.join("; ")})`;
}

const LINE_WIDTH = 100;

/** An argument or option as a line of help: what is typed, and what it does. */
type Described = readonly [name: string, brief: string];

function describedArguments({ positionals = [] }: Command): Described[] {
  return positionals.map((p) => [p.name, p.brief + valueNotes(p)]);
}

function describedFlags(flags: readonly Flag[]): Described[] {
  return flags.map((flag) => [flagName(flag), flag.brief + valueNotes(flag)]);
}

/** Lines with what is described in one column. @param all What has to fit the column to its left */
function columns(
  items: readonly Described[],
  all: readonly Described[],
  lineWidth: number,
): string[] {
  const width = Math.max(0, ...all.map(([name]) => name.length));
  return items.map(([name, brief]) => wrapWords(`  ${name.padEnd(width)}  `, brief, lineWidth));
}

/** Joins the lines of a description that continue a sentence. */
function paragraphs(lines: readonly string[]): string[] {
  return lines.join("\n").replace(/(?<=^\S.*[^.:\n])\n(?=\S)/gm, " ").split("\n");
}

function opening({ brief, aliases, details = [] }: Command, width: number): string[] {
  const isTooWide = details.some((line) => line.length + 2 > width);
  return [
    brief,
    ...aliases === undefined ? [] : [`Also called: ${aliases.join(", ")}`],
    ...isTooWide ? paragraphs(details) : details,
  ].map((line) => line.length + 2 > width ? wrapWords("  ", line, width) : `  ${line}`);
}

/** Everything about one command. @param width Of the terminal, if the help is shown on one */
export function commandHelp(command: Command, width = Infinity): string {
  const positionals = describedArguments(command);
  const flags = describedFlags(ownFlags(command));
  const common = describedFlags(commonFlags(command));
  const all = [...positionals, ...flags, ...common];
  const listed = (items: readonly Described[]) => columns(items, all, Math.min(width, LINE_WIDTH));
  const usage = wrapWords(
    `${command.name} `,
    usageLine(command).slice(command.name.length + 1),
    width,
  );
  const lines = [usage, "", ...opening(command, width)];
  if (positionals.length > 0) lines.push("", "Arguments:", ...listed(positionals));
  if (flags.length > 0) lines.push("", "Options:", ...listed(flags));
  lines.push("", "Common options:", ...listed(common));
  const { examples = [] } = command;
  const example = (line: string) =>
    line.length + 2 > width ? wrapWords("  ", line, width) : `  ${line}`;
  if (examples.length > 0) lines.push("", "Examples:", ...examples.map(example));
  return lines.join("\n");
}

/** Commands that were looked for. @param line What is probably meant */
export function commandList(
  commands: readonly Command[],
  line: string | undefined,
  lineWidth = Infinity,
): string {
  const width = Math.max(...commands.map(({ name }) => name.length));
  return [
    ...(line === undefined ? [] : [`Perhaps you mean: ${line}`, ""]),
    ...commands.map(({ name, brief }) => wrapWords(`${name.padEnd(width)}  `, brief, lineWidth)),
    "",
    'Type "help COMMAND" for arguments and options.',
  ].join("\n");
}

const EVERYDAY: readonly Described[] = [
  ["ls", "List the tables"],
  ["create users", "Create a table"],
  ["use users", "Select a table"],
  ["set user:1 name Ada", "Write a row: hash key, sort key and value"],
  ["get user:1 name", "Read a row"],
  ["del user:1 name", "Delete a row"],
  ["multi_get user:1", "Read the rows of a hash key"],
  ["rows", "Browse the table; for a Redis table, use redis_keys"],
  ["import rows.csv", "Load a file; export writes one"],
  ["nodes -d", "Show the servers"],
  ["help set", "Describe a command, or search by topic"],
];

/** A heading and its commands. */
type Section = readonly [title: string, commands: readonly Command[]];

/**
 * The tasks of the overview, the most common one first. A command belongs to the first task whose pattern matches its name, or else
 * to the one that has its group. Groups stay as they are, because the admin API and --json show them.
 */
const TASKS: readonly (readonly [title: string, members: Command["group"] | RegExp])[] = [
  ["Read and write rows (in the table selected with use)", "data"],
  ["Transactions", /^(begin|commit|rollback|transact|get_together)$/],
  ["Create and configure tables", "tables"],
  ["Import, export and process whole tables", "bulk"],
  ["Monitor and diagnose", "stats"],
  ["Manage users and permissions", "users"],
  ["Back up and restore", /backup|^(?!local_).*restore/],
  ["Manage servers", "cluster"],
  ["Manage disks", /^(add_disk|disk_(capacity|replica|migrate|balance))$/],
  ["Split and compact tables", /^(?!local_).*(split|compact)/],
  ["Load prepared files", /bulk_load/],
  ["Replicate across regions", "regions"],
  ["Migrate from Apache Pegasus", /^import_cluster$|cutover|atomic_idempotent/],
  [
    "Recover from a disaster",
    /^(recover|ddd_diagnose|propose|black_list|meta_export|stored_config)$/,
  ],
  ["Inspect files offline", "offline"],
  ["Control the shell", "session"],
];

/** The commands by task, for people. */
export function byTask(commands: readonly Command[]): Section[] {
  const taskOf = ({ name, group }: Command) =>
    TASKS.find(([, members]) => members instanceof RegExp && members.test(name)) ??
      TASKS.find(([, members]) => members === group);
  return TASKS.map((task) => [task[0], commands.filter((command) => taskOf(command) === task)]);
}

/** The commands by group, for --json. */
export function byGroup(commands: readonly Command[]): Section[] {
  return GROUPS.map((
    group,
  ) => [GROUP_TITLES[group], commands.filter((one) => one.group === group)]);
}

/** The everyday commands as examples, and then every command in its section. */
export function overview(sections: readonly Section[], width = Infinity): string {
  const described = (commands: readonly Command[]): Described[] =>
    commands.map(({ name, brief }) => [name, brief]);
  const all = described(sections.flatMap(([, commands]) => commands));
  const lists = sections.map(([title, commands]) =>
    [`${title}:`, ...columns(described(commands), all, width)].join("\n")
  );
  const hints = [
    'Enter bytes as text or as "\\x00\\xff", in quotes if they contain spaces; ";" separates commands.',
    'Type "help COMMAND" for arguments and options, or "help WORD" to search by topic, as in help disk.',
  ].map((hint) => wrapWords("", hint, width));
  const everyday = ["Everyday commands:", ...columns(EVERYDAY, EVERYDAY, width)].join("\n");
  return [everyday, ...lists, hints.join("\n")].join("\n\n");
}
