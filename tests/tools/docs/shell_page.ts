// Generates docs/reference/shell.md from the declarations of shell commands.

import { type Command, GROUPS, ownFlags } from "../../../roles/shell/declare.ts";
import { USAGE } from "../../../roles/shell/flags.ts";
import { GROUP_TITLES, usageLine } from "../../../roles/shell/help.ts";
import { COMMANDS } from "../../../roles/shell/commands/all.ts";
import { code, escaped, pageHeader, table } from "./markdown.ts";

const INTRODUCTION = `\
## Syntax

Keys and values are bytes. Rows are printed as \`"hash key" : "sort key" => "value"\`, in a form that
can be typed in again. \`get --raw\` prints the bytes of a value unchanged.

| Input | Meaning |
| --- | --- |
| \`word\` | UTF-8 text. |
| \`\\xHH\`, \`\\n\` | A single byte, in hexadecimal or as a C escape. |
| \`"two words"\` | One value. A quoted word is never an option, but \`--name="a value"\` is. |
| \`'two words'\` | The same, but a backslash is an error unless it begins \`\\xHH\` or \`\\'\`. |
| \`{"a": "b c"}\` | A JSON object or array is one word, as in \`set cfg 1 {"a": "b c"}\`. It may span lines, and its backslashes are kept. |
| \`;\` | Separates commands. |
| \`#\` | Starts a comment. |
| \`--\` | Ends the options. |
| \`-\` as a file | With \`-e\`, standard input or output: \`zcat rows.csv.gz \\| pegasus shell --table users -e 'import -'\`. |
| \`"O'Brien"\` | An apostrophe needs double quotes or a backslash. A quote in the middle of a word is an error. |
| \`~/rows.csv\` | A file in the home directory. Relative paths start where you typed the command, also under \`deno task\`. |
| \`node\` | A server address, \`HOST:PORT\`. |
| \`gpid\` | A partition: \`1.3\` is partition 3 of table 1. |

Command names can be written in capitals or with dashes: \`REMOTE-COMMAND\` is \`remote_command\`.
Data commands work on
the table selected with \`use\`, or on the one that \`--table\` names. Destructive commands ask for
confirmation on the terminal, and never read it from a file or pipe. Without a terminal they need
\`--yes\`.

A script from a pipe runs as it arrives: after a syntax error, exactly the commands before it have
run. The text of \`-e\` and a script from a file (\`pegasus shell < FILE\`) are parsed first, so a
syntax error prevents all of their commands. In both cases the message names the line of the error.

These options are common to the commands. A command's own short option takes precedence.

| Option | Description |
| --- | --- |
| \`-j\`, \`--json\` | Print the result as JSON. |
| \`-o\`, \`--output FILE\` | Write the result to a file. |
| \`-w\`, \`--watch SECONDS\` | Repeat a read-only command until Ctrl-C. |

## Scripting

With \`--json\`, every command writes one JSON value to standard output: its result, or
\`{"error":{"code":"...","outcome":"...","message":"..."}}\`. Bytes that are not UTF-8 appear as
\`{"base64":"..."}\`. The outcome of a failed write is \`not done\` or \`unknown\`. If \`--max_count\` truncates the
result of \`multi_get_range\` or \`multi_get_sortkeys\`, a note goes to standard error.

| Exit status | Meaning |
| --- | --- |
| 0 | All commands succeeded. |
| 1 | A command failed, a row was not found, or a condition was not met. |
| 2 | Usage error. |
| 130 | Interrupted. |
| 141 | The reader of the output has exited. |

A script stops at the first failed command unless \`--keep-going\` is given, and reports how many
commands it skipped. It always stops at a failed \`use\` or \`cc\`, because the commands that follow are
meant for another table or cluster. A row that \`get\`, \`exist\` or \`ttl\` does not find stops the script
only with \`--stop-at-missing\`.

## Interactive use

While a quote or a JSON value is open, the prompt changes to \`...>\` and asks for the rest. After a
failed command, the remaining pasted lines are skipped. If a transaction is open, it can then only be
rolled back; a row that \`get\` does not find is not a failure.

| Key | Action |
| --- | --- |
| Ctrl-C | Cancel the running command or script, or discard the unfinished command. |
| Ctrl-D | Exit. |
| Ctrl-R | Search the history, which is kept in \`~/.pegasus_history\` or \`$PEGASUS_HISTORY\`. A statement of several lines is recalled as one line. |
| Ctrl-Z | Suspend the shell until \`fg\`. |
| Tab | Complete commands, options, tables, servers, clusters, table settings and files. |

Output that is longer than the screen is paged (\`help pager\`). \`NO_COLOR\` disables colors.
\`help COMMAND\` prints a command's entry, and \`help WORD\` searches by topic.`;

const COLUMNS = ["Argument", "Default", "Description"];
const SHARED_USES_MIN = 5;

/** The text of the page. */
export function shellPage(): string {
  const shared = sharedRows();
  const lines = [
    ...pageHeader("Shell", "roles/shell/commands"),
    "`pegasus shell` reads and writes data and administers a cluster, at a prompt or from a script.",
    "",
    ...fenced([USAGE]),
    "",
    INTRODUCTION,
    ...[
      "",
      "## Shared arguments",
      "",
      "The entry of each command names those that it accepts.",
      "",
    ],
    ...table(COLUMNS, [...shared.values()]),
  ];
  for (const group of GROUPS) {
    const commands = COMMANDS.filter((command) => command.group === group);
    const index = commands.map(({ name, brief }) => [`[${code(name)}](#${name})`, escaped(brief)]);
    lines.push("", `## ${GROUP_TITLES[group]}`, "", ...table(["Command", "Purpose"], index));
    for (const command of commands) lines.push("", ...entryOf(command, shared));
  }
  return lines.join("\n") + "\n";
}

function fenced(lines: readonly string[]): string[] {
  return ["```text", ...lines, "```"];
}

function rowsOf(command: Command): string[][] {
  return [
    ...(command.positionals ?? []).map((item) => [code(`<${item.name}>`), "", describe(item)]),
    ...ownFlags(command).map((flag) => [
      (flag.short === undefined ? "" : `${code(`-${flag.short}`)}, `) +
      code(`--${flag.name}${flag.type === "bool" ? "" : ` <${flag.type}>`}`),
      escaped(flag.default ?? ""),
      describe(flag),
    ]),
  ];
}

/** The arguments that many commands describe alike, by their text. Of several with one spelling, it has the most frequent. */
function sharedRows(): Map<string, string[]> {
  const frequent = [...Map.groupBy(COMMANDS.flatMap(rowsOf), (row) => row.join()).values()]
    .filter(({ length }) => length >= SHARED_USES_MIN)
    .sort((a, b) => a.length - b.length);
  const bySpelling = new Map(frequent.map(([row]) => [row![0], row!]));
  return new Map([...bySpelling.values()].sort().map((row) => [row.join(), row]));
}

function entryOf(command: Command, shared: ReadonlyMap<string, string[]>): string[] {
  const { name, aliases = [], brief, details = [], examples = [] } = command;
  const also = aliases.length === 0 ? "" : ` Also called ${aliases.map(code).join(", ")}.`;
  const rows = rowsOf(command).filter((row) => !shared.has(row.join()));
  const links = rowsOf(command).filter((row) => shared.has(row.join())).map(([spelling]) =>
    spelling
  );
  return [
    `### ${name}`,
    "",
    `${escaped(brief)}.${also}`,
    "",
    ...fenced([usageLine(command), ...details.length === 0 ? [] : ["", ...details]]),
    ...rows.length === 0 ? [] : ["", ...table(COLUMNS, rows)],
    ...links.length === 0
      ? []
      : ["", `[Shared arguments](#shared-arguments): ${links.join("; ")}.`],
    ...examples.length === 0 ? [] : ["", "Examples:", "", ...fenced(examples)],
  ];
}

function describe({ brief, choices }: { brief: string; choices?: readonly string[] }): string {
  const values = choices === undefined ? "" : ` (one of ${choices.map(code).join(", ")})`;
  return escaped(brief) + values;
}
