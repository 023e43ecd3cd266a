// The command that adds an operation to a table's rules for rows, with the flags of the original's admin-cli, so that
// users need not write JSON inside of JSON. What the rules do: docs/operate/tables.md, "Compaction rules".

import { ROW_RULES } from "../../../src/schema/table_envs.ts";
import { type Args, type Command, option } from "../declare.ts";
import { UsageProblem } from "../words.ts";
import { changeEnvs, envsOf } from "./envs.ts";

const ENDS: Readonly<Record<string, string>> = {
  "from-now": "UTOT_FROM_NOW",
  "from-current": "UTOT_FROM_CURRENT",
  timestamp: "UTOT_TIMESTAMP",
};

const MATCHES: Readonly<Record<string, string>> = {
  anywhere: "SMT_MATCH_ANYWHERE",
  prefix: "SMT_MATCH_PREFIX",
  postfix: "SMT_MATCH_POSTFIX",
};

interface Part {
  readonly type: string;
  readonly params: string;
}

function operationOf(args: Args): Part {
  const end = args.text("ttl_type");
  const seconds = args.int("time_value");
  if (args.text("operation_type") === "delete") {
    if (end === undefined && seconds === undefined) return { type: "COT_DELETE", params: "" };
    throw new UsageProblem("-u and -v apply only to -o update-ttl");
  }
  if (end === undefined || seconds === undefined) {
    throw new UsageProblem("-o update-ttl requires -u and -v");
  }
  const params = JSON.stringify({ type: ENDS[end], value: seconds });
  return { type: "COT_UPDATE_TTL", params };
}

function rulesOf(args: Args): Part[] {
  const rules: Part[] = [];
  if (args.has("all_databases") && args.text("hashkey_pattern") === undefined) {
    throw new UsageProblem("--all_databases requires --hashkey_pattern");
  }
  for (const key of ["hashkey", "sortkey"]) {
    const pattern = args.text(`${key}_pattern`);
    if (pattern === undefined) continue;
    const match = MATCHES[args.text(`${key}_match`) ?? "anywhere"];
    const scope = key === "hashkey" && args.has("all_databases") && { all_databases: true };
    const params = JSON.stringify({ pattern, match_type: match, ...scope });
    rules.push({ type: `FRT_${key.toUpperCase()}_PATTERN`, params });
  }
  const [start, stop] = [args.int("start_ttl"), args.int("stop_ttl")];
  if ((start === undefined) !== (stop === undefined)) {
    throw new UsageProblem(
      "--start_ttl and --stop_ttl must be given together; 0 for both selects rows without a TTL",
    );
  }
  if (start !== undefined) {
    const params = JSON.stringify({ start_ttl: start, stop_ttl: stop });
    rules.push({ type: "FRT_TTL_RANGE", params });
  }
  if (rules.length > 0) return rules;
  throw new UsageProblem(
    "Select rows with --hashkey_pattern, --sortkey_pattern, or a TTL range",
  );
}

export const ROW_RULE_COMMAND: Command = {
  name: "add_compaction_operation",
  changes: true,
  group: "tables",
  needsTable: true,
  brief: "Add a compaction rule that deletes rows or changes their TTL",
  details: [
    `Rules are stored in the table setting ${ROW_RULES}; del_app_envs removes them all.`,
    "A row must match all conditions of an operation. Rules are applied by manual_compact and at",
    "the times set in manual_compact.*.trigger_time.",
    'See docs/operate/tables.md, "Compaction rules".',
  ],
  examples: [
    "add_compaction_operation -o delete --hashkey_pattern tmp_ --hashkey_match prefix --table users",
    "add_compaction_operation -o update-ttl -u from-now -v 86400 --start_ttl 0 --stop_ttl 0",
  ],
  flags: [
    option("-o, --operation_type", "text", "Operation to apply to matching rows", {
      choices: ["delete", "update-ttl"],
    }),
    option("-u, --ttl_type", "text", "Reference point of the new expiry time", {
      choices: Object.keys(ENDS),
    }),
    option("-v, --time_value", "int", "Seconds, or a Unix time in seconds for timestamp"),
    option("--hashkey_pattern", "text", "Pattern to match in the hash key"),
    option("--hashkey_match", "text", "Where the hash key pattern must match", {
      choices: Object.keys(MATCHES),
      default: "anywhere",
    }),
    option(
      "--all_databases",
      "bool",
      "Match the names of Redis keys in every database, not only in database 0",
    ),
    option("--sortkey_pattern", "text", "Pattern to match in the sort key"),
    option("--sortkey_match", "text", "Where the sort key pattern must match", {
      choices: Object.keys(MATCHES),
      default: "anywhere",
    }),
    option("--start_ttl", "int", "Minimum remaining TTL in seconds"),
    option(
      "--stop_ttl",
      "int",
      "Maximum remaining TTL in seconds; if both bounds are 0, rows without a TTL match",
    ),
  ],
  async run(context, args) {
    if (args.text("operation_type") === undefined) {
      throw new UsageProblem("Choose an action for the rows: -o delete or -o update-ttl");
    }
    const operation = { ...operationOf(args), rules: rulesOf(args) };
    const before = (await envsOf(context)).get(ROW_RULES) ?? '{"ops":[]}';
    const ops = [...(JSON.parse(before) as { ops: unknown[] }).ops, operation];
    await changeEnvs(context, { set: { [ROW_RULES]: JSON.stringify({ ops }) } });
  },
};
