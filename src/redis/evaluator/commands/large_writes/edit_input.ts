// The input rows that hold the elements of a command such as SADD, and the step of an edit that applies them through the command's
// usual definition. docs/internals/redis-large-writes.md, "Edits".

import { EMPTY, utf8 } from "../../../../base/bytes.ts";
import { getBigU64BE } from "../../../../base/integers.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../../schema/messages/write_size.ts";
import { BytesPacker, unpackBytes } from "../../../../schema/packed_bytes.ts";
import type { Args, CommandCall } from "../../values/arguments.ts";
import type { CommandContext, Evaluate } from "../../view/context.ts";
import { integer, OK, Refusal, type Reply } from "../../values/reply.ts";
import { type Command, eventsOf } from "../command.ts";
import { observeChange } from "../../view/event_recorder.ts";
import { hashKeyFor, memberKey, positionBytes } from "../../formats/heads.ts";
import { intArg } from "../../values/numbers.ts";
import type { InputProgress, StoredEdit } from "../../formats/stored_edit.ts";
import type { Outcome, Step } from "./edit_steps.ts";
import { type DividedCall, sliceCall } from "./element_lists.ts";
import { assert } from "../../../../base/assert.ts";
import { renewLease } from "./draft_commands.ts";

/** Only a row with a single element is larger. */
const ROW_BYTES = 256 * 1024;
/** Counted for each row besides its bytes, which bounds the rows of a request. */
const ROW_OVERHEAD_BYTES = 64;
/** A row of this size passes the row tools, and the step for its element fits into a mutation (E6). */
const ROW_BYTES_MAX = REDIS_VALUE_BYTES_MAX + 4096;

/** The reply of a request that finds no lease (D2). */
export const LEASE_LOST: Reply = integer(0);

function inputKey(id: bigint, number: number): Uint8Array {
  return memberKey(id, "input", positionBytes(BigInt(number)));
}

/** The contents of the input rows, in the order of the list. */
export function inputSlices({ syntax: { width }, list }: DividedCall, elementsMax: number): Args[] {
  const slices: Args[] = [];
  let [from, bytes] = [0, 0];
  for (let at = 0; at < list.length; at += width) {
    let size = 0;
    for (let i = 0; i < width; i++) size += list[at + i]!.length;
    if (at > from && (bytes + size > ROW_BYTES || at - from === width * elementsMax)) {
      slices.push(list.slice(from, at));
      [from, bytes] = [at, 0];
    }
    bytes += size;
  }
  return [...slices, list.slice(from)];
}

/** The calls that store the input rows. Row 0 has the end of the list, and creates the lease. */
export function* inputCalls(
  key: Uint8Array,
  id: bigint,
  slices: readonly Args[],
): Generator<CommandCall> {
  for (let number = 0; number < slices.length;) {
    const args = [key, positionBytes(id), utf8(String(number))];
    for (let bytes = 0; bytes < ROW_BYTES && number < slices.length; bytes += key.length) {
      const row = new BytesPacker();
      for (const arg of slices.at(-++number)!) row.add(arg);
      bytes += row.end + ROW_OVERHEAD_BYTES;
      args.push(row.take());
    }
    yield { name: "edit input", args };
  }
}

/** Stores input rows and renews their lease. */
export function storeInput(context: CommandContext, [key, idBytes, first, ...rows]: Args): Reply {
  if (
    !context.rules.formats?.mayExtend || !context.rules.hasCollections ||
    rows.some(({ length }) => length > ROW_BYTES_MAX)
  ) {
    throw new Refusal("ERR the command cannot run in steps");
  }
  const view = context.view(hashKeyFor(key!, context.rules));
  const [id, number] = [getBigU64BE(idBytes!, 0), intArg(first!)];
  if (!renewLease(view, id, number, context.nowMs)) return LEASE_LOST;
  for (const [i, row] of rows.entries()) view.put(inputKey(id, number + i), row, 0);
  return OK;
}

/** Applies the next elements. The edit ends early if the key is missing after them, because the others would change nothing. */
export function applyInput(
  evaluate: Evaluate,
  command: Command,
  { context, key, args: options, size }: Step,
  id: bigint,
  { name, input: before }: StoredEdit,
): Outcome & { readonly input: InputProgress } {
  const syntax = command.large;
  assert(syntax.route === "list", "An edit with input rows names a command that takes a list", {
    name,
  });
  const { width, repliesWithLast } = syntax;
  const input = { ...before! };
  const view = context.view(hashKeyFor(key, context.rules));
  const sortKey = inputKey(id, input.rows - 1);
  const row = view.get(sortKey);
  if (row === undefined) {
    throw new Refusal("ERR an input row is missing: run check_redis_keys --repair");
  }
  const list = unpackBytes(row.value);
  const slice = list.slice(width * input.applied, width * (input.applied += size));
  const call = sliceCall({ name, syntax, key, options }, slice);
  const { reply, change } = observeChange(context, key, (observed) => evaluate(observed, call));
  if (reply.kind === "error") throw new Refusal(reply.text);
  if (change !== undefined) {
    input.events = [...new Set([...input.events, ...eventsOf(command, call.args, change)])];
  }
  const items = reply.kind === "array" ? reply.items : [];
  const count = reply.kind === "integer" ? Number(reply.value) : items.length;
  input.result = repliesWithLast ? count : input.result + count;
  if (width * input.applied >= list.length) {
    view.remove(sortKey);
    [input.rows, input.applied] = [input.rows - 1, 0];
  }
  const isOver = input.rows === 0 || view.get(EMPTY) === undefined;
  return { input, items, result: isOver ? input.result : undefined };
}
