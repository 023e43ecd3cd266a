// What the commands of a cross-partition transaction need from a table, so that it asks for no further permission and fetches no
// value in vain. docs/internals/transactions.md, "Redis commands".

import { wordOf } from "../../redis/evaluator/values/arguments.ts";
import { isWriteCall } from "../../redis/evaluator/commands/command_table.ts";
import { splitName } from "../../redis/evaluator/values/databases.ts";
import type { TableState } from "../calls/call.ts";
import type { TableCall, TableSet, TableWatch } from "./table_set.ts";

export interface TableAccess {
  /** Whether a command needs the permission to write, even if it changes nothing. */
  readonly isWritten: boolean;
  /** Set if the commands depend only on which keys exist: the permission with which the servers are asked for that. */
  readonly existenceOnly: "read" | "write" | undefined;
}

const IGNORING_VALUES: ReadonlySet<string> = new Set([
  "set",
  "setex",
  "psetex",
  "mset",
  "del",
  "unlink",
  "exists",
  "touch",
]);
const READING_OPTIONS: ReadonlySet<string> = new Set(["GET", "KEEPTTL", "IFEQ"]);

/** The name of one of these commands without its database. */
function plainName({ name }: TableCall): string {
  return IGNORING_VALUES.has(name) ? name : splitName(name)?.name ?? "";
}

/** Whether the commands leave the same rows whichever keys exist, and only the replies of some of them depend on that. */
export function onlyCountsKeys(calls: readonly TableCall[]): boolean {
  const names = calls.map((call) => call.adds === undefined ? plainName(call) : "");
  const deletes = (name: string): boolean => name === "del" || name === "unlink";
  return names.some(deletes) && names.every((name) => deletes(name) || name === "mset");
}

function ignoresValues(call: TableCall): boolean {
  const [name, { args }] = [plainName(call), call];
  if (name !== "set") return IGNORING_VALUES.has(name);
  return !args.some((arg, i) => i >= 2 && READING_OPTIONS.has(wordOf(arg)));
}

export function accessOf(
  { all }: TableSet,
  calls: readonly TableCall[],
  watched: readonly TableWatch[],
): ReadonlyMap<TableState, TableAccess> {
  const crossesTables = calls.some(({ transfer, databases }) =>
    (transfer ?? databases) !== undefined
  );
  return new Map(all.map((table) => {
    const isHere = (user: Pick<TableCall, "table">): boolean => (user.table ?? all[0]) === table;
    const own = calls.filter(isHere);
    // COPY only reads its source. That of MOVE is locked anyway, because it changes.
    const isWritten = calls.some((call) => isWriteCall(call) && isHere(call.transfer ?? call));
    const permission = own.every(isWriteCall) && !watched.some(isHere) ? "write" : "read";
    const existenceOnly = !crossesTables && own.every(ignoresValues) ? permission : undefined;
    return [table, { isWritten, existenceOnly }];
  }));
}
