// Everything a user can read about the commands, made from their declarations: help at the prompt, usage lines in
// errors, and docs/reference/shell.md.

import {
  type Command,
  commonFlags,
  findFlag,
  type Flag,
  flagsOf,
  GROUPS,
  ownFlags,
} from "./declare.ts";

const GROUP_TITLES: Readonly<Record<(typeof GROUPS)[number], string>> = {
  session: "The shell",
  cluster: "Cluster and servers",
  tables: "Tables",
  regions: "Tables in several clusters",
  users: "Users and rights",
  stats: "Load, sizes and diagnosis",
  data: "Data (of the table chosen with use)",
  bulk: "Many rows at once",
  offline: "Files of a stopped server, and formats",
};

/** `set <hash_key> <sort_key> <value> [ttl]` */
export function usageLine(command: Command): string {
  return [command.name, ...places(command), "[options]"].join(" ");
}

function places({ positionals }: Command): string[] {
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

function describedArguments(command: Command): Described[] {
  return command.positionals.map((p) => [p.name, p.brief + valueNotes(p)]);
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
  lines.push("", "Options of all commands:", ...columns(common, all));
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
    'Say "help COMMAND" for arguments and options.',
  ].join("\n");
}

/** One line per command, by group. */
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
    'Bytes are typed as "\\x00\\xff" or text, in quotes if they contain blanks; ";" separates commands.',
    'Say "help COMMAND" for arguments and options, and "help WORD" for what has to do with it: help disk.',
  ];
  return [...sections, hints.join("\n")].join("\n\n");
}

/** Options that commands take together, by the word that stands for them on the page. */
export type OptionSets = Readonly<Record<string, readonly Flag[]>>;

const INTRODUCTION: readonly string[] = [
  "Keys and values are bytes. A word is text in UTF-8; `\\xHH` and the escapes of C stand for single",
  "bytes, quotes keep blanks, `;` separates commands, `#` begins a comment, `--` ends the options. A",
  'quoted word is a value, never an option; `--name="a value"` is an option. A JSON object or array is',
  'one word: `set cfg 1 {"a": "b c"}`. Rows are printed as `"hash key" : "sort key" => "value"`, which',
  "can be typed in again; `get --raw` gives the bytes of a value.",
  "",
  "With `-e` the file `-` is standard input or output:",
  "`zcat rows.csv.gz | pegasus shell --table users -e 'import -'`.",
  "",
  "With `--json` every command writes one JSON value to standard output: its result, or",
  '`{"error":{"code":"...","outcome":"...","message":"..."}}`. Bytes that are not UTF-8 appear as',
  '`{"base64":"..."}`. The outcome of a failed write is `not done` or `unknown`. With or without',
  "`--json`, standard error says if a limit stopped `multi_get`, `multi_get_range` or",
  "`multi_get_sortkeys`, so that rows may be missing.",
  "",
  "Exit status: 0 all commands succeeded, 1 a command failed or answered no (`get` of a missing row, a",
  "failed check), 2 wrong usage, 130 interrupted, 141 its output is not read any more. A script stops",
  "at the first failed command unless `--keep-going` is given, and always at a failed `use` or `cc`:",
  "what follows is meant for another table or cluster. It says how many commands were not run. A row",
  "that `get`, `exist` or `ttl` does not find stops it only with `--stop-at-missing`.",
  "",
  "Ctrl-C ends the running command, and a script. At the prompt Ctrl-D leaves, Ctrl-R searches the",
  "history, and Tab completes commands, options, and names of tables, servers, clusters, table",
  "variables and files. The history is kept in `~/.pegasus_history` (or `$PEGASUS_HISTORY`). Colours",
  "honour `NO_COLOR`. What is longer than the screen waits for a key (`help pager`).",
  "",
  "Commands on rows work on the table chosen with `use`, or on that of `--table`. Commands that destroy",
  "something ask first, on the terminal and never in a file or pipe; without a user at a terminal they",
  "refuse until `--yes` is added. Every command takes `--json` (`-j`) and `--output FILE` (`-o`); those",
  "that only read take `--watch SECONDS` (`-w`) and run again until Ctrl-C. A letter that a command",
  "lists is its own. Names may be written with dashes: `remote-command` is `remote_command`.",
  "",
  "Below stand:",
  "",
  "- `exit, quit`: two names of one command",
  "- `--level (bytes; files, rows)`: the default, then the other values",
  "- `node`: a server, `HOST:PORT`; `gpid`: a partition, as in `1.3`: table 1, index 3",
  "- `SERVERS`: all options that stand below this word here",
  "- `See backup-restore.md`: that [page](../README.md) has the rules",
  "",
  "`help COMMAND` also describes the arguments and has more examples. These options mean the same in",
  "every command that names them:",
  "",
];

/** Content of docs/reference/shell.md. `programFlags` describes the command line of the shell itself. */
export function shellPage(
  commands: readonly Command[],
  programFlags: string,
  sets: OptionSets,
): string {
  const page = new Page(commands.filter(({ standsFor }) => standsFor === undefined), sets);
  const lines = [
    "# Shell",
    "",
    "Generated from the declarations in `roles/shell/commands` by `deno task docs`; do not edit.",
    "",
    "```text",
    programFlags,
    "```",
    "",
    ...INTRODUCTION,
    "```text",
    ...page.sharedLines(),
    "```",
    "",
  ];
  for (const group of GROUPS) {
    const entries = commands
      .filter((command) => command.group === group && command.standsFor === undefined)
      .map((command) => {
        const words = commands.filter(({ standsFor }) => standsFor === command.name);
        return page.entry(command, words.map(({ name }) => name));
      });
    lines.push(`## ${GROUP_TITLES[group]}`, "", "```text", entries.join("\n\n"), "```", "");
  }
  return lines.join("\n");
}

/** From so many commands on an option is described once, before all of them. */
const SHARED_FROM = 3;

/** What the page has described already, so that it is not told again. */
class Page {
  readonly #sets: readonly (readonly [name: string, texts: readonly string[]])[];
  /** Options that mean the same in several commands, and their short form. */
  readonly #shared: ReadonlyMap<string, string>;
  /** The command where an option was described first. */
  readonly #described = new Map<string, string>();

  constructor(commands: readonly Command[], sets: OptionSets) {
    this.#sets = Object.entries(sets).map(([name, flags]) => [name, flags.map(describedFlag)]);
    const all = commands.flatMap(({ flags }) => flags);
    const times = new Map<string, number>();
    for (const text of all.map(describedFlag)) times.set(text, (times.get(text) ?? 0) + 1);
    const several = all.filter((flag) => times.get(describedFlag(flag))! >= SHARED_FROM);
    const inSets = Object.values(sets).flat();
    this.#shared = new Map(
      [...inSets, ...several].map((flag) => [describedFlag(flag), pageFlag(flag)]),
    );
  }

  /** Options of several commands: first those that stand together. */
  sharedLines(): string[] {
    const told = new Set<string>();
    const lines: string[] = [];
    for (const [name, texts] of this.#sets) {
      const again = texts.filter((text) => told.has(text)).map((text) => this.#shared.get(text)!);
      const fresh = texts.filter((text) => !told.has(text));
      lines.push(name, ...fresh.map((text) => wrapped("  ", text.split(" "))));
      if (again.length > 0) lines.push(`  ${again.join(", ")}`);
      for (const text of fresh) told.add(text);
    }
    const others = [...this.#shared.keys()].filter((text) => !told.has(text)).sort();
    return [...lines, ...others.map((text) => wrapped("", text.split(" ")))];
  }

  /** What a command does, its options, arguments whose values are given, and examples. */
  entry(command: Command, words: readonly string[]): string {
    const { name, aliases = [], brief, details = [], examples = [] } = command;
    return [
      [[name, ...aliases].join(", "), ...places(command)].join(" "),
      ...[brief, ...toldHere(details)].map((line) => `  ${line}`),
      ...words.length === 0 ? [] : [wrapped("  ", `In one word: ${words.join(", ")}`.split(" "))],
      ...this.#options(command).map((text) => wrapped("  ", text.split(" "))),
      ...examples.filter((line) => showsMore(command, line)).map((line) => `    ${line}`),
    ].join("\n");
  }

  #options(command: Command): string[] {
    const texts = new Map(command.flags.map((flag) => [describedFlag(flag), pageFlag(flag)]));
    const named = command.positionals
      .filter(({ choices }) => choices && command.flags.every((flag) => flag.choices !== choices))
      .map((positional) => `<${positional.name}>${valuesOf(positional)}`);
    for (const [name, all] of this.#sets) {
      if (!all.every((text) => texts.has(text))) continue;
      named.push(name);
      for (const text of all) texts.delete(text);
    }
    const own = [...texts.keys()].filter((text) => !this.#shared.has(text));
    const lines: string[] = [];
    for (const [where, same] of Map.groupBy(own, (text) => this.#described.get(text))) {
      const there = `As in ${where}: ${same.map((text) => texts.get(text)).join(", ")}`;
      const isShorter = there.length < same.join("").length * 0.7;
      lines.push(...where !== undefined && isShorter ? [there] : same);
    }
    for (const text of own) {
      if (!this.#described.has(text)) this.#described.set(text, command.name);
    }
    named.push(...[...texts].filter(([text]) => this.#shared.has(text)).map(([, name]) => name));
    return named.length === 0 ? lines : [...lines, named.join(", ")];
  }
}

/** Details up to the page of the manual that has the others. */
function toldHere(details: readonly string[]): readonly string[] {
  const end = details.findIndex((line) => /^See docs\/.*:$/.test(line));
  return end < 0
    ? details
    : [...details.slice(0, end), details[end]!.replace(/docs\/(\w+\/)?|:$/g, "")];
}

/** Whether an example has more than values in their places, and two options with values. */
function showsMore(command: Command, example: string): boolean {
  if (/["'#;]/.test(example)) return true;
  const words = example.split(" ").slice(1);
  const options = words.filter((word) => /^-\D/.test(word))
    .map((word) => findFlag(flagsOf(command), word));
  const valued = options.filter((flag) => flag?.type !== "bool").length;
  return valued > 2 || words.length - options.length - valued > command.positionals.length;
}

function pageFlag({ short, name }: Flag): string {
  return `${short === undefined ? "" : `-${short}/`}--${name}`;
}

function describedFlag(flag: Flag): string {
  return `${pageFlag(flag)}${valuesOf(flag)}: ${flag.brief}`;
}

/** The default, and what else may be given. */
function valuesOf(item: { choices?: readonly string[]; default?: string }): string {
  const { choices = [], default: usual } = item;
  const others = choices.filter((choice) => choice !== usual).join(", ");
  const values = [usual, others].filter((text) => text !== undefined && text !== "");
  return values.length === 0 ? "" : ` (${values.join("; ")})`;
}
