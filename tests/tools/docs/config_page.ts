// Generates docs/reference/configuration.md from the declarations of settings.

import { settingsByGroup } from "../../../src/config/help.ts";
import { type Declared, GROUPS } from "../../../src/config/settings.ts";
import { anchored, code, escaped, pageHeader, table } from "./markdown.ts";

const INTRODUCTION = `\
Every server setting can be given in three ways, listed here from highest to lowest precedence:

| Source | Example | Unknown names |
| --- | --- | --- |
| Command-line flag | \`--prepare-timeout 3s\` | Rejected |
| Environment variable; an empty one counts as unset | \`PEGASUS_PREPARE_TIMEOUT=3s\` | Warning |
| Top-level key of the TOML file in \`--config\` or \`PEGASUS_CONFIG\` | \`prepare-timeout = "3s"\` | Rejected |

Several roles can share one file.

| Value | Syntax |
| --- | --- |
| Duration | A number with a unit: \`ms\`, \`s\`, \`m\`, \`h\` or \`d\`. |
| Size | A number of bytes, optionally with \`KiB\`, \`MiB\` or \`GiB\`. |
| Path | Relative to the server's working directory. \`~\` and \`$HOME\` are rejected, because only a shell expands them. |
| List of paths | Separated by commas. Write \`\\,\` for a comma inside a path. |

A setting marked _cluster_ must have the same value on all servers of a cluster. A setting marked
_mutable_ can be changed on running servers with [\`server_config\`](shell.md#server_config), which stores the
value in the cluster and overrides all three sources, or until the next restart with
[\`/updateConfig\`](http.md#updateconfig). All other settings take effect at the next start. Per-table options are listed in
[Table settings](table-settings.md).`;

/** The text of the page. */
export function configPage(): string {
  const lines = [...pageHeader("Configuration", "src/config/settings.ts"), INTRODUCTION];
  for (const [group, declared] of settingsByGroup()) {
    lines.push("", `## ${GROUPS[group].title}`, "");
    lines.push(`Roles: ${GROUPS[group].roles.map(code).join(", ")}.`, "");
    lines.push(...table(["Setting", "Default", "Values", "Description"], declared.map(rowOf)));
  }
  return lines.join("\n") + "\n";
}

function rowOf({ key, field }: Declared): string[] {
  const marks = (field.clusterWide ? " _cluster_" : "") + (field.reload ? " _mutable_" : "");
  const except = field.notFor === "" ? "" : ` (not used by ${code(field.notFor)})`;
  return [
    anchored(key) + marks,
    code(field.format(field.default)),
    escaped(field.bounds || field.kind),
    escaped(field.doc) + except,
  ];
}
