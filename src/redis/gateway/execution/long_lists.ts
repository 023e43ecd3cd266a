// Runs a write such as SADD whose elements do not fit into one request or mutation. It stores them as input rows, and commits the
// command as an edit. docs/internals/redis-large-writes.md, "Edits".

import { Err, hasCode } from "../../../base/errors.ts";
import { threadScheduler } from "../../../runtime/scheduler.ts";
import { LIST_MAX } from "../../../schema/messages/client_rpc.ts";
import type { Args, CommandCall } from "../../evaluator/values/arguments.ts";
import { EMPTY_CONTEXT } from "../../evaluator/view/context.ts";
import { integer, OK, orRefusal, Refusal, type Reply } from "../../evaluator/values/reply.ts";
import { argumentProblem, evaluate } from "../../evaluator/commands/command_table.ts";
import { beginListCall } from "../../evaluator/commands/large_writes/edit_commands.ts";
import { inputCalls, inputSlices } from "../../evaluator/commands/large_writes/edit_input.ts";
import {
  divideCall,
  type DividedCall,
  sliceCall,
} from "../../evaluator/commands/large_writes/element_lists.ts";
import { DeferredReply, type Pages, type Work } from "../../evaluator/view/paging.ts";
import type { Keyspace, Suspend } from "../host.ts";
import { AwaitedPages, StreamedReply } from "../streamed_reply.ts";
import { isTransient } from "../errors.ts";
import { ATTEMPTS_MAX, newWriteId } from "./draft_sender.ts";
import { awaitEdit } from "./edited.ts";
import type { ElementList } from "../../evaluator/commands/large_forms.ts";

/** An input row, and therefore a step, has as many elements as the row budget, within these bounds. */
const ROW_ELEMENTS_MAX = 1000;
const ROW_ELEMENTS_MIN = 16;

/** @returns `undefined` if the command cannot be divided in this table. Nothing was done then. @throws {StoreError | Refusal} */
export async function runLongList(
  keyspace: Keyspace,
  call: CommandCall,
  syntax: ElementList,
  pageRows: number,
  suspend: Suspend | undefined,
): Promise<Reply | undefined> {
  const key = call.args[0]!;
  const run = async (one: CommandCall): Promise<Reply> =>
    (await keyspace.run(key, [one], [], suspend))![0]!;
  const divided = divideCall(call, syntax);
  const fitsRequest = call.args.length <= LIST_MAX;
  if (divided === undefined) return fitsRequest ? undefined : argumentProblem(call);
  const slices = inputSlices(
    divided,
    Math.min(Math.max(pageRows, ROW_ELEMENTS_MIN), ROW_ELEMENTS_MAX),
  );
  const problem = await inTurns(problemIn(divided, slices));
  // Only the server knows whether an error about the key takes precedence.
  if (problem !== undefined) return fitsRequest ? undefined : problem;
  // The lease expires if the commit has to wait for another large write for a minute.
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const id = newWriteId();
    let reply: Reply = OK;
    try {
      for (const one of inputCalls(key, id, slices)) {
        if ((reply = await run(one)).kind !== OK.kind) break;
      }
    } catch (error) {
      // A full disk may still accept a removal as one write.
      if (fitsRequest && hasCode(error, Err.DISK_INSUFFICIENT)) {
        return undefined;
      }
      throw isTransient(error)
        ? new Refusal(`TRYAGAIN the command was not executed: ${error.message}`)
        : error;
    }
    if (reply.kind === "error") return undefined;
    if (reply.kind === OK.kind) reply = await run(beginListCall(divided, id, slices.length));
    if (reply.kind === "error") return reply;
    if (reply.kind === OK.kind) return await replyOf(keyspace, divided, id);
  }
  throw new Refusal("TRYAGAIN the command was not executed: its key stays busy");
}

/** Runs a command with only those of its elements that can affect the result. @throws {StoreError} */
export async function runReduced(
  keyspace: Keyspace,
  { name, args }: CommandCall,
  reduce: (elements: Args) => Work<Args>,
  suspend: Suspend | undefined,
): Promise<Reply> {
  const call = { name, args: [args[0]!, ...await inTurns(reduce(args.slice(1)))] };
  return (await keyspace.run(args[0]!, [call], [], suspend))![0]!;
}

/** Finishes a computation, and lets other clients be served meanwhile. */
async function inTurns<T>(work: Work<T>): Promise<T> {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    if (threadScheduler.leftMs("background") < 0) await threadScheduler.yield();
  }
}

/** The error of the first invalid element, which a committed edit could no longer report (I1). */
function* problemIn(divided: DividedCall, slices: readonly Args[]): Work<Reply | undefined> {
  const { check } = divided.syntax;
  for (const slice of slices) {
    const problem = argumentProblem(sliceCall(divided, slice)) ??
      orRefusal(() => void check?.(slice));
    if (problem !== undefined) return problem;
    yield [];
  }
  return undefined;
}

async function replyOf(keyspace: Keyspace, divided: DividedCall, id: bigint): Promise<Reply> {
  const { syntax, key, list } = divided;
  const { count, pages } = await awaitEdit(keyspace, key, id);
  const withoutKey = evaluate(
    EMPTY_CONTEXT,
    sliceCall(divided, list.slice(0, syntax.width)),
  );
  if (withoutKey.kind !== "array") {
    return withoutKey.kind === "integer" ? integer(count) : withoutKey;
  }
  const source = new AwaitedPages(() => {});
  const items = function* (): Pages<Reply> {
    yield* source.of(pages());
    // The edit has ended early, because the key no longer exists.
    for (let left = list.length - count; left > 0; left -= ROW_ELEMENTS_MAX) {
      yield Array<Reply>(Math.min(left, ROW_ELEMENTS_MAX)).fill(withoutKey.items[0]!);
    }
  };
  return new StreamedReply(
    new DeferredReply({ kind: "array", pages: items, length: list.length }),
    source,
  );
}
