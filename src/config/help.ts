// The --help of a role, generated from the declarations of its settings.

import { wrapWords } from "../base/word_wrap.ts";
import type { AnySetting } from "./field.ts";
import type { ServerRole } from "./group.ts";
import { CONFIG_FLAG } from "./load.ts";
import { type Declared, declaredSettings, GROUPS } from "./settings.ts";

/** The flags that most deployments set, in the order of the short help. A role shows those that it has. */
const COMMON_FLAGS = [
  ...["listen", "advertise", "meta", "clusters", "data-dir", "coordinator", "cluster"],
  ...["redis-tables", "redis-listen", "http", "memory-limit", "log-level"],
  ...["auth", "cluster-secret-file", "tls-cert", "tls-key", "tls-ca"],
];
const SHORT_WIDTH = 80;
const SHORT_COLUMN = 31;

/** The help of a server role on two screens of 24 lines: its common flags, each with the first clause of its description. */
export function shortRoleHelp(role: ServerRole, brief: string): string {
  const declared = declaredSettings(role);
  const fields = new Map<string, AnySetting>(declared.map(({ key, field }) => [key, field]));
  fields.set("config", CONFIG_FLAG);
  const flags = ["config", ...COMMON_FLAGS].filter((key) => fields.has(key)).map((key) => {
    const field = fields.get(key)!;
    const summary = field.doc.split(/; |\. | \(docs\//)[0];
    return wrapWords(
      `  ${flagOf(key, field)} `.padEnd(SHORT_COLUMN),
      summary + notesOf(field),
      SHORT_WIDTH,
    );
  });
  const rest =
    `"pegasus ${role} --help all" describes all ${fields.size} flags. Each flag is also a ` +
    "settings file key and an environment variable (--log-level is PEGASUS_LOG_LEVEL).";
  return [
    wrapWords("", brief, SHORT_WIDTH),
    `Usage: pegasus ${role} [flags]`,
    ["Common flags:", ...flags].join("\n"),
    wrapWords("", rest, SHORT_WIDTH),
  ].join("\n\n");
}

/** The help of a server role with every flag. */
export function roleHelp(role: ServerRole, brief: string): string {
  const lines = [brief, "", `Usage: pegasus ${role} [flags]`, ""];
  lines.push(...flagLines([["config", CONFIG_FLAG], ["help", HELP]]));
  for (const [group, declared] of settingsByGroup(role)) {
    lines.push("", `${GROUPS[group].title}:`);
    lines.push(...flagLines(declared.map(({ key, field }) => [key, field] as const)));
  }
  lines.push(
    "",
    "Each flag is also a settings file key and an environment variable (--log-level is PEGASUS_LOG_LEVEL).",
    "Flags override variables, and variables override the file. An invalid setting exits " +
      "with code 2.",
  );
  return lines.join("\n");
}

const HELP: AnySetting = {
  ...CONFIG_FLAG,
  kind: "bool",
  default: "",
  doc: 'Print the common flags, or with "all" this help',
};

/** One aligned line per flag, for the help of any command. */
export function flagLines(flags: readonly (readonly [string, AnySetting])[]): string[] {
  return flags.map(([key, field]) =>
    `  ${flagOf(key, field).padEnd(40)} ${field.doc}${notesOf(field)}`
  );
}

function flagOf(key: string, field: AnySetting): string {
  return field.kind === "bool" ? `--${key}` : `--${key} <${field.kind}>`;
}

/** The choices and the default. */
function notesOf(field: AnySetting): string {
  const value = field.format(field.default);
  const note = value === "" ? "" : ` [${value}]`;
  return field.kind === "choice" ? ` (one of ${field.bounds})${note}` : note;
}

/** The settings of a role, or of all roles, in the order of their groups. */
export function settingsByGroup(role?: ServerRole): [keyof typeof GROUPS, Declared[]][] {
  return [...Map.groupBy(declaredSettings(role), ({ group }) => group)];
}
