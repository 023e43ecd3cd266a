// Searches a long list for the element of LREM or LINSERT before the command becomes an edit. Without a match the command is only a
// read, so it neither blocks its key nor aborts the transactions that watch it.

import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { evaluate } from "../../evaluator/commands/command_table.ts";
import { KeyBusy } from "../../evaluator/formats/marks.ts";
import { DeferredReply } from "../../evaluator/view/paging.ts";
import type { Keyspace } from "../host.ts";
import { Snapshot, trySnapshot } from "./snapshot.ts";
import { isTransient } from "../errors.ts";

/** Whether a search of one key returns nil. If that cannot be determined, the edit decides. @throws {StoreError} */
export async function findsNothing(
  keyspace: Keyspace,
  search: CommandCall,
  pageRows: number,
): Promise<boolean> {
  let snapshot: Snapshot | undefined;
  try {
    const rows = await trySnapshot(keyspace, [search.args[0]!], false);
    if (rows === undefined) return false;
    snapshot = new Snapshot(keyspace, rows, pageRows);
    const reply = await snapshot.read((context) => evaluate(context, search));
    // The key has stopped being a list.
    if (!(reply instanceof DeferredReply) || reply.content.kind !== "computed") return false;
    return (await snapshot.finish(reply.content.work)).kind === "nil";
  } catch (error) {
    if (error instanceof KeyBusy || isTransient(error)) return false;
    throw error;
  } finally {
    snapshot?.close();
  }
}
