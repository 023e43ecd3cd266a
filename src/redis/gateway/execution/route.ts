// Decides, without I/O, whether a command is large and which route it then takes. docs/internals/redis-gateway.md, "Routes".

import { Err, hasCode } from "../../../base/errors.ts";
import { LIST_MAX } from "../../../schema/messages/client_rpc.ts";
import { TRANSACTION_KEYS_MAX } from "../../../schema/messages/transaction_records.ts";
import type { LargeForm } from "../../evaluator/commands/large_forms.ts";
import type { PendingCommand } from "./plan.ts";
import type { Args } from "../../evaluator/values/arguments.ts";
import { BASE_LIMITS } from "../../evaluator/values/limits.ts";
import type { Command } from "../../evaluator/commands/command.ts";
import { Refusal } from "../../evaluator/values/reply.ts";
import { keysOf } from "../../evaluator/commands/command_table.ts";

/** One write is faster than steps, so a command may have this many arguments for each row of its budget. */
const ARGUMENTS_PER_ROW = 10;
/** Upper bounds for the rows that an argument changes, and for their size besides the key and the argument. */
const ROWS_PER_ARGUMENT = 3;
const ROW_OVERHEAD_BYTES = 32;

/** Returns the route of a large command. @param hasSnapshots Whether the table's keyspace can open snapshots */
export function routeOf(command: Command, args: Args, hasSnapshots: boolean): LargeForm {
  const { large } = command;
  const keys = keysOf(command, args).length;
  if (keys > TRANSACTION_KEYS_MAX) return { route: "none" };
  if (!hasSnapshots && ["snapshot", "draft"].includes(large.route)) return { route: "none" };
  // With one key, SORT and GEORADIUS store nothing.
  return large.route === "draft" && keys === 1 ? { route: "snapshot" } : large;
}

/** Whether a command that was sent alone has had no effect because of its size, and can run page by page. */
export function isTooLarge({ isPaged }: Command, error: unknown): boolean {
  return isPaged && (hasCode(error, Err.INVALID_DATA) || error instanceof Refusal);
}

/** Whether a command runs as a large one from the start, because of its arguments. @param bytes Their total length */
export function hasLongList(
  { command, args }: PendingCommand,
  bytes: number,
  rowsMax: number,
): boolean {
  const isLong = args.length > Math.min(LIST_MAX, ARGUMENTS_PER_ROW * rowsMax);
  if (command.access === "read") return isLong && command.isPaged;
  const rowBytes = bytes + args.length * (args[0]!.length + ROW_OVERHEAD_BYTES);
  const takesList = command.large.route === "list" || command.large.route === "reduce";
  return (isLong || ROWS_PER_ARGUMENT * rowBytes > BASE_LIMITS.changedBytes) && takesList;
}
