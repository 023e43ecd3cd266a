// Commands on the environment variables of a table: get, set, delete, clear. The variables: docs/reference/data-operations.md.

import type { Admin } from "../../../src/client/mod.ts";
import { suggestion } from "../../../src/config/suggest.ts";
import { tableRights } from "../../../src/schema/access.ts";
import type { Context } from "../context.ts";
import { ROW_RULES } from "../../../src/schema/table_envs.ts";
import { argument, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { actionOf } from "./common.ts";

function answerEnvs(context: Context, envs: Map<string, string>): void {
  context.answerPairs([...envs].sort(([a], [b]) => a < b ? -1 : 1));
  if (envs.size === 0) context.note("The table has no settings");
}

const envCommand = { group: "tables", needsTable: true } as const;

/** The variables of the current table. */
export async function envsOf(context: Context): Promise<Map<string, string>> {
  const { tables } = await context.admin.listTables("available");
  const table = tables.find((t) => t.name === context.tableName);
  if (table === undefined) {
    const hint = suggestion(context.tableName, tables.map(({ name }) => name));
    throw new Error(`There is no table "${context.tableName}"${hint}`);
  }
  return table.envs;
}

/** What to ask before the settings under a prefix are removed, if users would lose permissions. */
async function confirmClearing(context: Context, prefix: string): Promise<string | undefined> {
  const removed = [...await envsOf(context)].filter(([key]) => key.startsWith(`${prefix}.`));
  if (tableRights(new Map(removed)).size === 0) return undefined;
  return `Only administrators will be able to use table "${context.tableName}". Remove its ` +
    "permissions?";
}

/** Makes a change, and says when it takes effect. */
export async function changeEnvs(
  context: Context,
  action: Parameters<Admin["updateEnvs"]>[1],
): Promise<void> {
  answerEnvs(context, await context.admin.updateEnvs(context.tableName, action));
  if ("set" in action && ROW_RULES in action.set) {
    context.note(
      `Compaction rules run when the table is compacted: manual_compact ${context.tableName}`,
    );
  } else {
    // A row that is written at once has no end yet by a new default_ttl.
    context.note("The change reaches all servers within a few seconds");
  }
}

const getAppEnvs: Command = {
  ...envCommand,
  name: "get_app_envs",
  brief: "Print a table's settings",
  examples: ["get_app_envs --table users"],
  async run(context) {
    answerEnvs(context, await envsOf(context));
  },
};

const setAppEnvs: Command = {
  ...envCommand,
  name: "set_app_envs",
  changes: true,
  brief: "Change table settings",
  examples: [
    "set_app_envs default_ttl 86400",
    "set_app_envs replica.write_throttling 1000*delay*100 --table users",
  ],
  details: ["JSON values do not need to be quoted."],
  positionals: [argument("<keys_and_values...>", "env", "key value key value ...")],
  run: (context, args) => setEnvs(context, args.texts("keys_and_values")),
};

async function setEnvs(context: Context, words: readonly string[]): Promise<void> {
  if (words.length % 2 !== 0) throw new UsageProblem("The last key has no value");
  const set: Record<string, string> = {};
  for (let i = 0; i < words.length; i += 2) set[words[i]!] = words[i + 1]!;
  await changeEnvs(context, { set });
}

const delAppEnvs: Command = {
  ...envCommand,
  name: "del_app_envs",
  changes: true,
  brief: "Remove table settings",
  examples: ["del_app_envs default_ttl"],
  positionals: [argument("<keys...>", "env", "Names of the settings")],
  run: (context, args) => changeEnvs(context, { delete: args.texts("keys") }),
};

function clearingAll(context: Context): string {
  return `Remove all settings of table "${context.tableName}" except its permissions?`;
}

const clearAppEnvs: Command = {
  ...envCommand,
  name: "clear_app_envs",
  changes: true,
  brief: "Remove all table settings except permissions, or those with a prefix",
  examples: ["clear_app_envs -p replica", "clear_app_envs -a --yes"],
  flags: [
    option("-a, --all", "bool", "Remove all settings except permissions"),
    option("-p, --prefix", "text", "Remove the settings that start with PREFIX."),
  ],
  confirm(args, context) {
    const prefix = args.text("prefix");
    if (prefix !== undefined) return confirmClearing(context, prefix);
    return args.has("all") ? clearingAll(context) : undefined;
  },
  async run(context, args) {
    const prefix = args.text("prefix");
    if (prefix === undefined && !args.has("all")) throw new UsageProblem("Say -a or -p PREFIX");
    const clear = prefix === undefined ? [] : [prefix];
    await changeEnvs(context, { clear });
  },
};

const tableEnv: Command = {
  ...envCommand,
  name: "table_env",
  changes: true,
  brief: "List, set, delete or clear table settings",
  examples: [
    "table_env set default_ttl 86400",
    "table_env delete default_ttl",
    "table_env clear replica  # all that start with replica.",
  ],
  positionals: [
    actionOf(["list", "set", "delete", "clear"]),
    argument(
      "[words...]",
      "env",
      "set: key value ...; delete: keys; clear: a prefix, or nothing for all except permissions",
    ),
  ],
  confirm(args, context) {
    if (args.text("action") !== "clear") return undefined;
    const prefix = args.text("words");
    return prefix === undefined ? clearingAll(context) : confirmClearing(context, prefix);
  },
  async run(context, args) {
    const words = args.texts("words");
    const action = args.needText("action");
    if (words.length === 0 && (action === "set" || action === "delete")) {
      throw new UsageProblem(
        `Expected "table_env ${action} KEY${action === "set" ? " VALUE" : ""}"`,
      );
    }
    if (action === "set") await setEnvs(context, words);
    else if (action === "delete") await changeEnvs(context, { delete: words });
    else if (action === "clear") await changeEnvs(context, { clear: words.slice(-1) });
    else answerEnvs(context, await envsOf(context));
  },
};

/** See the file comment. */
export const ENV_COMMANDS: readonly Command[] = [
  getAppEnvs,
  setAppEnvs,
  delAppEnvs,
  clearAppEnvs,
  tableEnv,
];
