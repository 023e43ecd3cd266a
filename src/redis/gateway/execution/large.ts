// The executor of commands that exceed their row budget. Invariant: a read takes effect when its snapshot is open, so the later
// commands of its connection may run before its reply has been sent. docs/internals/redis-gateway.md.

import { COMMANDS, evaluate, keysOf } from "../../evaluator/commands/command_table.ts";
import type { Reply } from "../../evaluator/values/reply.ts";
import type { DatabaseCall, Keyspace, Suspend } from "../host.ts";
import { hasDeferred } from "../paged_writer.ts";
import { StreamedReply } from "../streamed_reply.ts";
import { areColocated, mayComputeKeys, type PendingCommand, placementOf } from "./plan.ts";
import { isTooLarge, routeOf } from "./route.ts";
import { Snapshot, trySnapshot } from "./snapshot.ts";
import { runAtomically, transactionFailure } from "./transaction.ts";
import type { Command } from "../../evaluator/commands/command.ts";
import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { NEEDS_PAGING, needsPaging } from "../../evaluator/view/row_budget.ts";
import { runDrafted, transferDrafted } from "./drafted.ts";
import { runEdited } from "./edited.ts";
import { KeyBusy } from "../../evaluator/formats/marks.ts";
import { runLongList, runReduced } from "./long_lists.ts";
import type { LargeForm } from "../../evaluator/commands/large_forms.ts";

/** @returns Possibly a {@link StreamedReply}. @throws {StoreError | Refusal} */
export async function runLarge(
  keyspace: Keyspace,
  { command, args }: Pick<PendingCommand, "command" | "args">,
  pageRows: number | undefined,
  suspend?: Suspend,
): Promise<Reply> {
  const call = { name: command.name, args };
  const keys = keysOf(command, args);
  const runWhole = (): Promise<Reply> =>
    runAtomically(keyspace, keys[0]!, call, suspend).catch((error) => {
      if (areColocated(keys, placementOf(keyspace))) throw error;
      return transactionFailure(error, command.access === "write");
    });
  if (pageRows === undefined) return await runWhole();
  // Only a transaction validates the keys that patterns name, so it is preferred as long as they fit into one.
  if (mayComputeKeys(command, args)) {
    const reply = await orPaging(command, runWhole());
    if (reply.kind !== "error") return reply;
  }
  const form = routeOf(command, args, keyspace.snapshot !== undefined);
  return await follow(form, keyspace, call, pageRows, suspend) ?? await runWhole();
}

/** @returns `undefined` if there is no route, or if the servers refuse it because of their version or the table's settings. */
async function follow(
  form: LargeForm,
  keyspace: Keyspace,
  call: CommandCall,
  pageRows: number,
  suspend: Suspend | undefined,
): Promise<Reply | undefined> {
  switch (form.route) {
    case "none":
      return undefined;
    case "snapshot":
      return await runOverSnapshot(keyspace, call, pageRows, suspend);
    case "draft":
    case "restore":
      return await runDrafted(keyspace, call, pageRows, suspend);
    case "edit":
      return await runEdited(keyspace, call, form, pageRows, suspend);
    case "list":
      return await runLongList(keyspace, call, form, pageRows, suspend);
    case "reduce":
      return await runReduced(keyspace, call, form.reduce, suspend);
  }
}

async function runOverSnapshot(
  keyspace: Keyspace,
  call: CommandCall,
  pageRows: number,
  suspend: Suspend | undefined,
): Promise<Reply | undefined> {
  const command = COMMANDS.get(call.name)!;
  const keys = keysOf(command, call.args);
  const rows = await trySnapshot(keyspace, keys, mayComputeKeys(command, call.args));
  if (rows === undefined) return undefined;
  const snapshot = new Snapshot(keyspace, rows, pageRows);
  let reply: Reply | undefined;
  try {
    reply = await snapshot.read((context) => evaluate(context, call));
    return reply = hasDeferred(reply) ? new StreamedReply(reply, snapshot) : reply;
  } catch (error) {
    if (!(error instanceof KeyBusy)) throw error;
  } finally {
    if (!(reply instanceof StreamedReply)) snapshot.close();
  }
  // An edit was committed just before the snapshot. An ordinary read waits for it.
  for (const key of keys) await keyspace.run(key, [{ name: "exists", args: [key] }], [], suspend);
  return await runSingle(keyspace, call, pageRows, suspend);
}

/** Reports every limit that a command exceeds as {@link NEEDS_PAGING}. */
function orPaging(command: Command, reply: Promise<Reply>): Promise<Reply> {
  return reply.catch((error) => {
    if (isTooLarge(command, error)) return NEEDS_PAGING;
    throw error;
  });
}

/** Executes one command of any size outside a pipeline. @throws {StoreError | Refusal} */
export async function runSingle(
  keyspace: Keyspace,
  { name, args }: CommandCall,
  rowsMax: number,
  suspend?: Suspend,
): Promise<Reply> {
  const command = COMMANDS.get(name)!;
  const reply = await orPaging(
    command,
    runAtomically(keyspace, keysOf(command, args)[0]!, { name, args, rowsMax }, suspend),
  );
  return needsPaging(reply) ? await runLarge(keyspace, { command, args }, rowsMax, suspend) : reply;
}

/** The same for MOVE, and for COPY to another database. */
export async function runTransfer(
  call: DatabaseCall,
  rowsMax: number,
  suspend: Suspend,
): Promise<Reply> {
  const { keyspace, name, transfer } = call;
  const run = async (rowsMax?: number): Promise<Reply> =>
    (await keyspace.transactAcross([{ ...call, rowsMax }], [], suspend))![0]!;
  const reply = await orPaging(COMMANDS.get(name)!, run(rowsMax));
  return needsPaging(reply)
    ? await transferDrafted(keyspace, transfer!, rowsMax, suspend) ?? await run()
    : reply;
}
