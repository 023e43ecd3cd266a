// What people read about settings, made from the declarations: the --help of a role and docs/reference/configuration.md.

import type { AnySetting } from "./field.ts";
import type { ServerRole } from "./group.ts";
import { CONFIG_FLAG } from "./load.ts";
import { type Declared, declaredSettings, GROUPS } from "./settings.ts";

/** The help of a server role. */
export function roleHelp(role: ServerRole, brief: string): string {
  const lines = [brief, "", `Usage: pegasus ${role} [flags]`, ""];
  lines.push(...flagLines([["config", CONFIG_FLAG], ["help", HELP]]));
  for (const [group, declared] of byGroup(role)) {
    lines.push("", `${GROUPS[group].title}:`);
    lines.push(...flagLines(declared.map(({ key, field }) => [key, field] as const)));
  }
  lines.push(
    "",
    "The same names are keys of the settings file. Exit code 2: a wrong flag or file.",
  );
  return lines.join("\n");
}

const HELP: AnySetting = {
  ...CONFIG_FLAG,
  kind: "bool",
  default: "",
  doc: "Show this text",
};

/** One aligned line per flag, for the help of any command. */
export function flagLines(flags: readonly (readonly [string, AnySetting])[]): string[] {
  return flags.map(([key, field]) => {
    const flag = field.kind === "bool" ? `--${key}` : `--${key} <${field.kind}>`;
    const value = field.format(field.default);
    const note = value === "" ? "" : ` [${value}]`;
    return `  ${flag.padEnd(40)} ${field.doc}${note}`;
  });
}

/** docs/reference/configuration.md. */
export function configPage(): string {
  const lines = [
    "# Settings",
    "",
    "Generated from `src/config/settings.ts` by `deno task docs`; do not edit.",
    "",
    "Every setting is a flag (`--prepare-timeout 3s`) and a key of the TOML file that `--config` names",
    '(`prepare-timeout = "3s"`, at the top level). Flags stand above the file, the file above the',
    "defaults. Unknown flags and keys are refused; one file may serve several roles. Durations carry a",
    "unit (`ms`, `s`, `m`, `h`, `d`), byte counts may (`KiB`, `MiB`, `GiB`). Settings marked _cluster_",
    "must be equal on all servers of a cluster. Those marked _mutable_ can be changed on a running server",
    "over HTTP (`/updateConfig`); the others take effect at the next start. In brackets stand the",
    "default, if there is one, and what is allowed.",
    "",
    "A path counts from where the server is started. `~` and `$HOME` are refused: only a shell replaces",
    "them. Where commas separate several paths, `\\,` is a comma within one.",
  ];
  for (const [group, declared] of byGroup()) {
    lines.push("", `## ${GROUPS[group].title}`, "");
    lines.push(`Read by: ${GROUPS[group].roles.join(", ")}.`, "");
    for (const { key, field } of declared) {
      const value = field.format(field.default);
      const marks = (field.clusterWide ? " _cluster_" : "") + (field.reload ? " _mutable_" : "");
      const facts = [value === "" ? "" : `\`${value}\``, field.bounds];
      if (field.notFor !== "") facts.push(`not for ${field.notFor}`);
      lines.push(...markdownItem(`\`${key}\`${marks}`, facts, field.doc));
    }
  }
  return lines.join("\n") + "\n";
}

const LINE_WIDTH = 100;

/** An entry of a list, for what would make the rows of a table too long to read: as `deno fmt` writes it. */
export function markdownItem(name: string, facts: readonly string[], meaning: string): string[] {
  const known = facts.filter((fact) => fact !== "").join("; ");
  const text = `- ${name}${known === "" ? "" : ` (${known})`}: ${meaning}`;
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && line.length + 1 + word.length > LINE_WIDTH) {
      lines.push(line);
      line = `  ${word}`;
    } else line = line === "" ? word : `${line} ${word}`;
  }
  return [...lines, line];
}

function byGroup(role?: ServerRole): [keyof typeof GROUPS, Declared[]][] {
  const groups = new Map<keyof typeof GROUPS, Declared[]>();
  for (const declared of declaredSettings(role)) {
    const list = groups.get(declared.group) ?? [];
    list.push(declared);
    groups.set(declared.group, list);
  }
  return [...groups];
}
