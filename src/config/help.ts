// The --help of a role, generated from the declarations of its settings.

import type { AnySetting } from "./field.ts";
import type { ServerRole } from "./group.ts";
import { CONFIG_FLAG } from "./load.ts";
import { type Declared, declaredSettings, GROUPS } from "./settings.ts";

/** The help of a server role. */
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
  doc: "Print this help",
};

/** One aligned line per flag, for the help of any command. */
export function flagLines(flags: readonly (readonly [string, AnySetting])[]): string[] {
  return flags.map(([key, field]) => {
    const flag = field.kind === "bool" ? `--${key}` : `--${key} <${field.kind}>`;
    const value = field.format(field.default);
    const note = value === "" ? "" : ` [${value}]`;
    const values = field.kind === "choice" ? ` (one of ${field.bounds})` : "";
    return `  ${flag.padEnd(40)} ${field.doc}${values}${note}`;
  });
}

/** The settings of a role, or of all roles, in the order of their groups. */
export function settingsByGroup(role?: ServerRole): [keyof typeof GROUPS, Declared[]][] {
  return [...Map.groupBy(declaredSettings(role), ({ group }) => group)];
}
