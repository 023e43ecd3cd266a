// The executor of commands that exceed their row budget. Invariant: a read takes effect when its snapshot is open, so the later
// commands of its connection may run before its reply has been sent. docs/internals/redis-gateway.md.

import { Err, StoreError } from "../../../base/errors.ts";
import { evaluate, keysOf } from "../../evaluator/command_table.ts";
import type { Reply } from "../../evaluator/reply.ts";
import type { Keyspace, SnapshotRows } from "../host.ts";
import { hasDeferred } from "../paged_writer.ts";
import { StreamedReply } from "../streamed_reply.ts";
import { mayComputeKeys, type PendingCommand } from "./plan.ts";
import { Snapshot } from "./snapshot.ts";
import { runAtomically } from "./transaction.ts";

/** As {@link Keyspace.snapshot}. @returns `undefined` if a server is of a build without snapshots. */
export async function trySnapshot(
  keyspace: Keyspace,
  keys: readonly Uint8Array[],
  withOthers: boolean,
): Promise<SnapshotRows | undefined> {
  try {
    return await keyspace.snapshot?.(keys, withOthers);
  } catch (error) {
    if (error instanceof StoreError && error.code === Err.HANDLER_NOT_FOUND) return undefined;
    throw error;
  }
}

/** @returns Possibly a {@link StreamedReply}. @throws {StoreError | Refusal} */
export async function runLarge(
  keyspace: Keyspace,
  { command, args }: Pick<PendingCommand, "command" | "args">,
  pageRows: number | undefined,
): Promise<Reply> {
  const call = { name: command.name, args };
  const keys = keysOf(command, args);
  const rows = command.access === "read" && pageRows !== undefined
    ? await trySnapshot(keyspace, keys, mayComputeKeys(command, args))
    : undefined;
  if (rows === undefined) return await runAtomically(keyspace, keys[0]!, call);
  const snapshot = new Snapshot(keyspace, rows, pageRows!);
  let reply: Reply | undefined;
  try {
    reply = await snapshot.read((scene) => evaluate(scene, call));
    return reply = hasDeferred(reply) ? new StreamedReply(reply, snapshot) : reply;
  } finally {
    if (!(reply instanceof StreamedReply)) snapshot.close();
  }
}
