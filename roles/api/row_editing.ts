// The operations of the dashboard's row editor, which the shell does not have. Invariant: a row is changed only if its value
// and its expiry time are those that the caller has read. docs/reference/admin-api.md, "Editing a row".

import { createHash } from "node:crypto";
import type { TableRow, TransactionSetOptions } from "../../src/client/mod.ts";
import { type Json, jsonBytes } from "../rows/json_values.ts";
import { HASH_KEY, row, SORT_KEY } from "../shell/commands/data.ts";
import type { Context } from "../shell/context.ts";
import { type Args, type Command, option } from "../shell/declare.ts";
import { refuseEncoded, refuseMembers } from "../shell/redis/row_guard.ts";
import { UsageProblem } from "../shell/words.ts";

async function readRow({ table }: Context, args: Args): Promise<TableRow | undefined> {
  const key = { hashKey: args.needBytes("hash_key"), sortKey: args.needBytes("sort_key") };
  return (await table.batchGet([key], { returnExpireTs: true }))[0];
}

function versionOf({ value, expiresAt = 0 }: TableRow): string {
  return createHash("sha256").update(`${expiresAt} `).update(value).digest("base64url");
}

function describe({ table }: Context, found: TableRow): Json {
  const { value, expiresAt = 0 } = found;
  return {
    value: jsonBytes(value),
    ttl: expiresAt === 0 ? -1 : Math.max(1, Math.floor((expiresAt - table.now()) / 1000)),
    expires_at: expiresAt / 1000,
    version: versionOf(found),
  };
}

const getRow: Command = {
  ...row,
  name: "get_row",
  brief: "Read the value, the expiry time and the version of a row",
  result: { value: "bytes", ttl: "int", expires_at: "int", version: "text" },
  positionals: [HASH_KEY, SORT_KEY],
  async run(context, args) {
    const found = await readRow(context, args);
    context.isMissing = found === undefined;
    context.answer(found === undefined ? null : describe(context, found), "Not found");
  },
};

function expiryOf(ttl: number | undefined): TransactionSetOptions {
  return ttl === undefined ? { keepTtl: true } : { ttl: ttl === 0 ? Infinity : ttl };
}

const editRow: Command = {
  ...row,
  name: "edit_row",
  changes: true,
  brief: "Create a row, or change or delete one that has not changed since get_row",
  result: "bool",
  positionals: [HASH_KEY, SORT_KEY],
  flags: [
    option("--version", "text", "Version from get_row", { default: "the row must not exist" }),
    option("--value", "bytes", "New value", { default: "unchanged" }),
    option("--ttl", "int", "New TTL in seconds; 0 means no expiry", {
      default: "unchanged, or the table's default_ttl for a new row",
    }),
    option("--delete", "bool", "Delete the row"),
  ],
  async run(context, args) {
    const [hashKey, sortKey] = [args.needBytes("hash_key"), args.needBytes("sort_key")];
    const [version, value, ttl] = [args.text("version"), args.bytes("value"), args.int("ttl")];
    if (args.has("delete") && (value !== undefined || ttl !== undefined)) {
      throw new UsageProblem("--delete cannot be combined with --value or --ttl");
    }
    if (version === undefined && value === undefined) {
      throw new UsageProblem("--version is missing, or --value for a new row");
    }
    await refuseMembers(context, hashKey, [sortKey]);
    const isApplied = await context.cluster.transact(async (transaction) => {
      const table = transaction.table(context.tableName);
      // A transaction returns no expiry time, so the row is read outside it. After this first read, any write is a conflict.
      await table.ttl(hashKey, sortKey);
      const found = await readRow(context, args);
      if ((found && versionOf(found)) !== version) return false;
      if (args.has("delete")) table.del(hashKey, sortKey);
      else {
        if (found !== undefined) await refuseEncoded(context, found);
        table.set(hashKey, sortKey, value ?? found!.value, expiryOf(ttl));
      }
      return true;
    });
    context.isNegative = !isApplied;
    const refusal = version === undefined ? "The row already exists" : "The row has changed";
    context.answer(isApplied, isApplied ? "OK" : refusal);
  },
};

/** See the file comment. */
export const ROW_EDITING_COMMANDS: readonly Command[] = [getRow, editRow];
