// Transactions that are typed a command at a time: between begin and commit, get, set, del and incr are gathered here.
// Invariant: nothing is stored before commit, and then only if every row that was read is as it was.

import { incremented } from "../../../src/schema/int64_text.ts";
import { jsonBytes } from "../../rows/json_values.ts";
import type { Context, ShellState } from "../context.ts";
import type { Args, Command } from "../declare.ts";
import {
  isSame,
  type OpenTransaction,
  type Row,
  type RowChange,
  writesOf,
} from "../open_transaction.ts";
import { UsageProblem } from "../words.ts";
import { incrementOf, ttlOf } from "./data.ts";
import { refuseMembers } from "../redis/row_guard.ts";

function rowOf(context: Context, args: Args): Row {
  if (context.compression !== "none") {
    throw new UsageProblem("--zstd is not supported in a transaction");
  }
  return {
    table: context.tableName,
    hashKey: args.needBytes("hash_key"),
    sortKey: args.needBytes("sort_key"),
  };
}

/** The value as the transaction sees it: its own changes, then what it has read before. */
async function valueOf(
  context: Context,
  open: OpenTransaction,
  row: Row,
): Promise<Uint8Array | undefined> {
  const own = open.changes.filter((one) => isSame(one, row));
  const replacedAt = own.findLastIndex(({ kind }) => kind !== "incr");
  let value = replacedAt < 0 ? await storedValueOf(context, open, row) : undefined;
  for (const change of own.slice(Math.max(0, replacedAt))) {
    if (change.kind === "incr") value = incremented(value, change.by);
    else value = change.kind === "put" ? change.value : undefined;
    if (change.kind === "incr" && value === undefined) {
      throw new UsageProblem("Cannot increment the row: its value is not a 64-bit integer");
    }
  }
  return value;
}

async function storedValueOf(
  { cluster, state }: Context,
  { reads }: OpenTransaction,
  row: Row,
): Promise<Uint8Array | undefined> {
  const known = reads.find((one) => isSame(one, row));
  if (known !== undefined) return known.value;
  const { table, hashKey, sortKey } = row;
  const rows = [{ table, hashKey, sortKeys: [sortKey] }];
  const [[value] = []] = await cluster.read(rows, { timeoutMs: state.timeoutMs });
  reads.push({ ...row, value });
  return value;
}

type Gather = (open: OpenTransaction, context: Context, args: Args) => Promise<void> | void;

function changing(changeOf: (args: Args) => Omit<RowChange, keyof Row>): Gather {
  return async (open, context, args) => {
    const row = rowOf(context, args);
    await refuseMembers(context, row.hashKey, [row.sortKey]);
    open.changes.push({ ...row, ...changeOf(args) } as RowChange);
    context.answer("OK", "OK");
  };
}

/** What these commands do in a transaction. */
const GATHERED: Readonly<Record<string, Gather>> = {
  async get(open, context, args) {
    if (args.has("raw")) throw new UsageProblem("--raw is not supported in a transaction");
    const value = await valueOf(context, open, rowOf(context, args));
    context.isMissing = value === undefined;
    if (value === undefined) context.answer(null, "Not found");
    else context.answer(jsonBytes(value), context.show(value));
  },
  set: changing((args) => ({ kind: "put", value: args.needBytes("value"), ...ttlOf(args) })),
  del: changing(() => ({ kind: "remove" })),
  incr: changing((args) => ({ kind: "incr", by: incrementOf(args), ...ttlOf(args) })),
};

/** Commands that end a transaction. */
const ENDS: ReadonlySet<string> = new Set(["commit", "rollback"]);

/** How a command runs now: between begin and commit some are gathered, and others that touch data are refused. */
export function runOf(command: Command, { transaction }: ShellState): Command["run"] {
  const { name, group, changes } = command;
  if (transaction === undefined || ENDS.has(name)) return command.run;
  const gather = GATHERED[name];
  if (gather !== undefined && transaction.hasFailed) {
    throw new Error(
      'An earlier command of this transaction failed: run "rollback" and start again',
    );
  }
  if (gather !== undefined) return (context, args) => gather(transaction, context, args);
  if (group !== "data" && changes !== true && name !== "cc") return command.run;
  const known = Object.keys(GATHERED).join(", ");
  throw new UsageProblem(
    `A transaction supports only ${known}; finish it with "commit" or "rollback" first`,
  );
}

/** What was typed since begin, which is over with that. */
function take({ state }: Context): OpenTransaction {
  const { transaction } = state;
  if (transaction === undefined) {
    throw new UsageProblem('No transaction is open: run "begin" first');
  }
  state.transaction = undefined;
  return transaction;
}

const begin: Command = {
  name: "begin",
  group: "session",
  brief:
    "Start a transaction: get, set, del and incr on any tables take effect atomically at commit",
  details: [
    "Other clients see no writes before the commit. If a row that the transaction read has",
    "changed, commit fails with CONFLICT and writes nothing. After any failed command, the",
    "transaction can only be rolled back. For example:",
    "  begin; get ada balance; incr ada balance -10; incr bob balance 10; commit",
  ],
  run(context) {
    if (context.state.transaction !== undefined) {
      throw new UsageProblem(
        'A transaction is already open: finish it with "commit" or "rollback" first',
      );
    }
    context.state.transaction = { reads: [], changes: [] };
    context.answer("OK", "OK");
  },
};

const commit: Command = {
  name: "commit",
  group: "session",
  changes: true,
  brief: "Commit the open transaction atomically",
  async run(context) {
    const transaction = take(context);
    if (transaction.hasFailed) {
      throw new Error("The transaction was rolled back, because one of its commands failed");
    }
    const writes = writesOf(transaction);
    const { timeoutMs } = context.state;
    if (writes.length > 0) await context.cluster.write(writes, { timeoutMs });
    context.answer("OK", "OK");
  },
};

const rollback: Command = {
  name: "rollback",
  group: "session",
  brief: "Discard the open transaction",
  run(context) {
    take(context);
    context.answer("OK", "OK");
  },
};

/** See the file comment. */
export const BEGIN_COMMANDS: readonly Command[] = [begin, commit, rollback];
