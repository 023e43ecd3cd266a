// Commands that give back the space of deleted rows.

import { counted } from "../../../src/base/format.ts";
import { parsePartition } from "../../../src/base/ids.ts";
import { StoreError } from "../../../src/client/mod.ts";
import type { TableInfo } from "../../../src/schema/types.ts";
import type { Context } from "../context.ts";
import {
  aliveNodes,
  compactionsOf,
  isOpen,
  type ReplicaCompaction,
  replicasDone,
  rulesNote,
  startCompaction,
} from "../../cluster/table_compaction.ts";
import { type Command, eitherText, option } from "../declare.ts";
import type { Progress } from "../render.ts";
import { actionOf, alternative, NO_WAIT, OPTIONAL_TABLE, TABLE } from "./common.ts";

const HEAD = ["node", "gpid", "state", "detail"] as const;

/** State of a server that is asked in vain: it is not known how far its replicas are. */
const NO_ANSWER = "no answer";

const manualCompact: Command = {
  name: "manual_compact",
  isLong: true,
  changes: true,
  group: "tables",
  brief: "Compact a table on every server to reclaim the space of deleted rows",
  details: [
    "Each shard compacts one replica at a time. Ctrl-C stops waiting, and the table setting",
    "manual_compact.disabled=true cancels the compaction. A server that does not respond is listed",
    'with the state "no answer", and the exit status is 1.',
    "If the table has compaction rules, the command asks before it applies them.",
  ],
  examples: ["manual_compact users", "manual_compact users --query"],
  positionals: [TABLE],
  flags: [
    option("-q, --query", "bool", "Only print the progress"),
    NO_WAIT,
  ],
  confirm: (args, context) =>
    args.has("query")
      ? undefined
      : rulesQuestion(context, ({ name }) => name === args.needText("table")),
  run(context, args) {
    const mode = args.has("query") ? "query" : args.has("no_wait") ? "start" : "wait";
    return compact(context, args.needText("table"), mode);
  },
};

/** Asks before a compaction applies the rules of one of some tables. */
export async function rulesQuestion(
  { admin }: Context,
  isCompacted: (table: TableInfo) => boolean,
): Promise<string | undefined> {
  const { tables } = await admin.listTables("available");
  const notes = tables.filter(isCompacted).flatMap((table) => rulesNote(table) ?? []);
  return notes.length === 0 ? undefined : `${notes.join(" ")} Apply the rules?`;
}

async function compact(
  context: Context,
  table: string,
  mode: "start" | "wait" | "query",
): Promise<void> {
  const { tableId } = await context.admin.tableConfig(table);
  const nodes = await aliveNodes(context.admin);
  if (mode !== "query") await startCompaction(context.admin, nodes, tableId);
  let progress: Progress | undefined;
  const states = await context.poll(() => look(context, nodes, tableId), (states) => {
    if (mode !== "wait") return true;
    const done = states.filter((state) => !isOpen(state)).length;
    (progress ??= context.progress(states.length)).update(replicasDone(states), done, "replicas");
    return done === states.length;
  });
  context.isNegative = states.some(({ state }) => state === "failed" || state === NO_ANSWER);
  context.answerTable(HEAD, states.map((one) => HEAD.map((column) => one[column])));
  const open = states.filter(isOpen).length;
  const known = states.filter(({ state }) => state !== NO_ANSWER).length;
  context.note(`${counted(known, "replica")}, ${open} of them queued or running`);
}

async function look(
  context: Context,
  nodes: readonly string[],
  tableId: number,
): Promise<ReplicaCompaction[]> {
  const all = await Promise.all(
    nodes.map((node) =>
      compactionsOf(context.admin, node, tableId).catch((error) => {
        if (!(error instanceof StoreError)) throw error;
        return [{ node, gpid: "", state: NO_ANSWER, detail: error.message }];
      })
    ),
  );
  return all.flat().toSorted((a, b) =>
    a.node === b.node ? parsePartition(a.gpid)! - parsePartition(b.gpid)! : a.node < b.node ? -1 : 1
  );
}

/** The same, as admin-cli has it. */
const manualCompaction: Command = {
  name: "manual_compaction",
  changes: true,
  group: "tables",
  brief: "Run manual_compact in two steps: start and query",
  examples: ["manual_compaction start -a users", "manual_compaction query -a users"],
  positionals: [
    actionOf(["start", "query"]),
    OPTIONAL_TABLE,
  ],
  flags: [alternative("-a, --app_name", "table", "table")],
  confirm: (args, context) =>
    args.text("action") === "query"
      ? undefined
      : rulesQuestion(context, ({ name }) => name === eitherText(args, "table", "app_name")),
  run(context, args) {
    const mode = args.text("action") === "query" ? "query" : "start";
    return compact(context, eitherText(args, "table", "app_name"), mode);
  },
};

/** See the file comment. */
export const COMPACTION_COMMANDS: readonly Command[] = [manualCompact, manualCompaction];
