// docs/reference/table-settings.md, from the declarations of the table settings.

import { TABLE_SETTINGS } from "../../../src/schema/table_envs.ts";
import { anchored, escaped, pageHeader, table } from "./markdown.ts";

const INTRODUCTION =
  `Each table has its own settings, which the \`*_app_envs\` commands of the shell read and change. They
correspond to the **table variables** of Apache Pegasus. The meta server rejects unknown names and
invalid values, and replica servers apply a change at their next configuration sync.

\`\`\`pegasus
create events -e default_ttl=86400
use events
set_app_envs changes.keep 2G
get_app_envs
del_app_envs changes.keep
\`\`\`

Here \`get_app_envs\` prints:

\`\`\`text
changes.keep : 2G
default_ttl  : 86400
\`\`\`

`;

export function tableSettingsPage(): string {
  const rows = Object.entries(TABLE_SETTINGS).map(([name, { expected, doc }]) => {
    return [anchored(name), escaped(expected), doc];
  });
  return [
    ...pageHeader("Table settings", "src/schema/table_envs.ts"),
    INTRODUCTION.trimEnd(),
    "",
    ...table(["Setting", "Value", "Description"], rows),
    "",
    "A compaction always rewrites all levels, one replica per shard at a time, so some `manual_compact`",
    "settings have no effect. The `rocksdb.*` settings of Apache Pegasus are rejected.",
    "",
  ].join("\n");
}
