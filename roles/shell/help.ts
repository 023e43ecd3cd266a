// Everything a user can read about the commands, made from their declarations: help at the prompt and usage lines in
// errors.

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

/** Words in lines that begin below the first one, behind `head`. */
function wrapped(head: string, words: readonly string[]): string {
  const indent = " ".repeat(head.length);
  const lines: string[] = [];
  let line = head;
  for (const [i, word] of words.entries()) {
    if (i > 0 && line.length + word.length >= LINE_WIDTH) {
      lines.push(line);
      line = indent;
    }
    line += line.length === head.length ? word : ` ${word}`;
  }
  return [...lines, line].join("\n");
}

/** An argument or option as a line of help: what is typed, and what it does. */
type Described = readonly [name: string, brief: string];

function describedArguments({ positionals = [] }: Command): Described[] {
  return positionals.map((p) => [p.name, p.brief + valueNotes(p)]);
}

function describedFlags(flags: readonly Flag[]): Described[] {
  return flags.map((flag) => [flagName(flag), flag.brief + valueNotes(flag)]);
}

/** Lines with what is described in one column. @param all What has to fit the column to its left */
function columns(items: readonly Described[], all: readonly Described[]): string[] {
  const width = Math.max(0, ...all.map(([name]) => name.length));
  return items.map(([name, brief]) => wrapped(`  ${name.padEnd(width)}  `, brief.split(" ")));
}

function opening(command: Command): string[] {
  const lines = [`  ${command.brief}`];
  if (command.aliases !== undefined) lines.push(`  Also called: ${command.aliases.join(", ")}`);
  return [...lines, ...(command.details ?? []).map((detail) => `  ${detail}`)];
}

/** Everything about one command. */
export function commandHelp(command: Command): string {
  const positionals = describedArguments(command);
  const flags = describedFlags(ownFlags(command));
  const common = describedFlags(commonFlags(command));
  const all = [...positionals, ...flags, ...common];
  const lines = [usageLine(command), "", ...opening(command)];
  if (positionals.length > 0) lines.push("", "Arguments:", ...columns(positionals, all));
  if (flags.length > 0) lines.push("", "Options:", ...columns(flags, all));
  lines.push("", "Common options:", ...columns(common, all));
  const { examples = [] } = command;
  if (examples.length > 0) lines.push("", "Examples:", ...examples.map((line) => `  ${line}`));
  return lines.join("\n");
}

/** Commands that were looked for. @param line What is probably meant */
export function commandList(commands: readonly Command[], line: string | undefined): string {
  const width = Math.max(...commands.map(({ name }) => name.length));
  return [
    ...(line === undefined ? [] : [`Perhaps you mean: ${line}`, ""]),
    ...commands.map(({ name, brief }) => `${name.padEnd(width)}  ${brief}`),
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

/** The everyday commands as examples, and then one line per command, by group. */
export function overview(commands: readonly Command[]): string {
  const width = Math.max(...commands.map((command) => command.name.length));
  const sections = GROUPS.map((group) =>
    [
      `${GROUP_TITLES[group]}:`,
      ...commands.filter((command) => command.group === group)
        .map((command) => `  ${command.name.padEnd(width)}  ${command.brief}`),
    ].join("\n")
  );
  const hints = [
    'Enter bytes as text or as "\\x00\\xff", in quotes if they contain spaces; ";" separates commands.',
    'Type "help COMMAND" for arguments and options, or "help WORD" to search by topic, as in help disk.',
  ];
  const everyday = ["Everyday commands:", ...columns(EVERYDAY, EVERYDAY)].join("\n");
  return [everyday, ...sections, hints.join("\n")].join("\n\n");
}
