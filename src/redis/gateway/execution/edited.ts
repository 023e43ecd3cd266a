// Runs a command that changes many elements in place: it commits the command as an edit, and waits for the result of the steps that
// the primary takes. docs/internals/redis-large-writes.md, "Edits".

import { sleep } from "../../../base/async.ts";
import { Err, hasCode } from "../../../base/errors.ts";
import type { CommandCall } from "../../evaluator/values/arguments.ts";
import { array, integer, Refusal, type Reply } from "../../evaluator/values/reply.ts";
import { keysOfCall } from "../../evaluator/commands/command_table.ts";
import { beginCall, resultCall } from "../../evaluator/commands/large_writes/edit_commands.ts";
import { DeferredReply, type Pages } from "../../evaluator/view/paging.ts";
import { isTransient, partlyApplied } from "../errors.ts";
import type { Keyspace, Suspend } from "../host.ts";
import { AwaitedPages, StreamedReply } from "../streamed_reply.ts";
import { newWriteId, RETRY_MS } from "./draft_sender.ts";
import { runAtomically } from "./transaction.ts";
import { findsNothing } from "./list_search.ts";
import type { EditForm } from "../../evaluator/commands/large_forms.ts";

/** The result is durable, so its read outlasts several failovers. */
const OUTAGE_MS_MAX = 120_000;

/** It yields an empty page before each retry, so that a streamed reply notices a closed connection. */
type ResultRead = AsyncGenerator<readonly never[], readonly Reply[]>;

/** @returns `undefined` if the edit was refused. @throws {StoreError | Refusal} */
export async function runEdited(
  keyspace: Keyspace,
  call: CommandCall,
  { pops, search }: EditForm,
  pageRows: number,
  suspend?: Suspend,
): Promise<Reply | undefined> {
  const lookup = search?.(call.args);
  if (lookup && await findsNothing(keyspace, lookup.call, pageRows)) return lookup.reply;
  const id = newWriteId();
  const begun = await runAtomically(keyspace, keysOfCall(call)[0]!, beginCall(call, id), suspend);
  if (begun.kind !== "array") return undefined;
  const [key, reply] = begun.items as [Reply, Reply];
  if (key.kind !== "bytes") return reply;
  const { count, pages } = await awaitEdit(keyspace, key.value, id);
  if (pops === undefined) return reply.kind === "nil" ? integer(count) : reply;
  const { kind, namesKey, nestsPairs } = pops;
  const items = async function* (): AsyncGenerator<readonly Reply[]> {
    for await (const found of pages()) yield nestsPairs ? paired(found) : found;
  };
  const source = new AwaitedPages(() => {});
  const list = new DeferredReply({
    kind,
    pages: (): Pages<Reply> => source.of(items()),
    length: count * (kind === "pairs" ? 2 : 1),
  });
  return new StreamedReply(namesKey ? array([key, list]) : list, source);
}

/** Waits for the last step of a committed edit. @returns Its count, and the items of its reply. */
export async function awaitEdit(
  keyspace: Keyspace,
  key: Uint8Array,
  id: bigint,
): Promise<{ readonly count: number; pages(): AsyncGenerator<readonly Reply[]> }> {
  const read = (page: number): ResultRead => readResult(keyspace, resultCall(key, id, page));
  const summary = read(0);
  let step = await summary.next();
  while (step.done !== true) step = await summary.next();
  const [count, pages] = step.value as Extract<Reply, { kind: "integer" }>[];
  return {
    count: Number(count!.value),
    async *pages() {
      for (let page = 1; page <= pages!.value; page++) yield yield* read(page);
    },
  };
}

function paired(items: readonly Reply[]): Reply[] {
  return Array.from({ length: items.length / 2 }, (_, i) => array(items.slice(2 * i, 2 * i + 2)));
}

/** The edit has been committed, so every failure is reported as an unknown outcome. */
async function* readResult(keyspace: Keyspace, call: CommandCall): ResultRead {
  for (let deadline: number | undefined;; yield []) {
    try {
      const [reply] = (await keyspace.run(call.args[0]!, [call]))!;
      if (reply?.kind === "array") return reply.items;
      throw new Refusal("the key was replaced before the reply was complete");
    } catch (error) {
      deadline ??= performance.now() + OUTAGE_MS_MAX;
      if (hasCode(error, Err.KEY_BUSY)) deadline = undefined;
      else if (!isTransient(error) || performance.now() >= deadline) {
        throw partlyApplied(error);
      }
    }
    await sleep(RETRY_MS);
  }
}
