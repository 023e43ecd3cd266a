// Searches a long list for the element of LREM or LINSERT before the command becomes an edit. Without a match the command is only a
// read, so it neither blocks its key nor aborts the transactions that watch it.

import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { evaluate } from "../../evaluator/commands/command_table.ts";
import { KeyBusy } from "../../evaluator/formats/marks.ts";
import { DeferredReply } from "../../evaluator/view/paging.ts";
import { integer, type Reply } from "../../evaluator/values/reply.ts";
import type { Keyspace } from "../host.ts";
import { Snapshot, trySnapshot } from "./snapshot.ts";
import { utf8 } from "../../../base/bytes.ts";
import { intArg } from "../../evaluator/values/numbers.ts";
import { isTransient } from "./drafted.ts";

/** @returns The reply if the list lacks the element; `undefined` if the edit has to decide. @throws {StoreError} */
export async function replyWithoutMatch(
  keyspace: Keyspace,
  { name, args: [key, count, element] }: CommandCall,
  pageRows: number,
): Promise<Reply | undefined> {
  if (name !== "lrem" && name !== "linsert") return undefined;
  const rank = name === "lrem" && intArg(count!) < 0 ? "-1" : "1";
  const search = { name: "lpos", args: [key!, element!, utf8("RANK"), utf8(rank)] };
  let snapshot: Snapshot | undefined;
  try {
    const rows = await trySnapshot(keyspace, [key!], false);
    if (rows === undefined) return undefined;
    snapshot = new Snapshot(keyspace, rows, pageRows);
    const reply = await snapshot.read((context) => evaluate(context, search));
    // The key has stopped being a list.
    if (!(reply instanceof DeferredReply) || reply.content.kind !== "computed") return undefined;
    const { kind } = await snapshot.finish(reply.content.work);
    return kind === "nil" ? integer(name === "lrem" ? 0 : -1) : undefined;
  } catch (error) {
    if (error instanceof KeyBusy || isTransient(error)) return undefined;
    throw error;
  } finally {
    snapshot?.close();
  }
}
