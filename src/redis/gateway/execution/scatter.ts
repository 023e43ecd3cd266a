// The executor of commands that are split by key, such as MGET, DEL and EXISTS. Invariants: the combined reply is an error
// unless every part succeeded; each part is executed once, even if its partition is split meanwhile.

import { Err, StoreError } from "../../../base/errors.ts";
import type { Command } from "../../evaluator/command.ts";
import { array, integer, OK, refusal, type Reply } from "../../evaluator/reply.ts";
import { failureReply } from "../errors.ts";
import type { Keyspace } from "../host.ts";
import type { PartitionBatch } from "./partition.ts";
import type { PendingCommand } from "./plan.ts";

/** From this many keys on, a command is sent in chunks, because a request for each key would overload the servers. */
const CHUNKED_KEYS_MIN = 64;
/** A server evaluates a chunk in one event-loop iteration. */
const CHUNK_KEYS_MAX = 1000;
const CHUNK_BYTES_MAX = 128 * 1024;

/** Adds one command for each key to a batch. */
export function scatterByKey(
  batch: PartitionBatch,
  { command, args, onReply }: PendingCommand,
  keys: readonly Uint8Array[],
): void {
  const { step } = command.keys;
  const replies = Array<Reply>(keys.length);
  let [received, done] = [0, 0];
  for (const [i, key] of keys.entries()) {
    const onPart = (reply: Reply): void => {
      replies[i] = reply;
      if (reply.kind !== "error") done++;
      if (++received === keys.length) onReply(gather(command, replies, done, keys.length));
    };
    batch.add(key, { command, args: args.slice(i * step, (i + 1) * step), onReply: onPart }, true);
  }
}

/** Whether {@link scatterInChunks} is used. */
export function isChunked(command: Command, keys: readonly Uint8Array[], { parts }: Keyspace) {
  return command.joining === "sum" && keys.length >= CHUNKED_KEYS_MIN && parts !== undefined;
}

/** Sends each partition its keys, one chunk after another, and stops at the first error. */
export async function scatterInChunks(
  keyspace: Keyspace,
  { command, onReply }: PendingCommand,
  keys: readonly Uint8Array[],
): Promise<void> {
  const replies: Reply[] = [];
  let [done, hasFailed] = [0, false];
  const fail = (error: unknown): void => {
    replies.push(failureReply(error, command.access === "write"));
    hasFailed = true;
  };
  const scatter = async (some: readonly Uint8Array[]): Promise<void> => {
    const parts = await keyspace.parts!();
    const send = async (own: readonly Uint8Array[]): Promise<void> => {
      for (let at = 0; at < own.length && !hasFailed;) {
        const args = chunkOf(own, at);
        try {
          const reply = await parts.run({ name: command.name, args });
          replies.push(reply);
          if (reply.kind === "error") hasFailed = true;
          else done += args.length;
        } catch (error) {
          const isSplit = error instanceof StoreError &&
            error.code === Err.PARENT_PARTITION_MISUSED;
          return isSplit ? await scatter(own.slice(at)).catch(fail) : fail(error);
        }
        at += args.length;
      }
    };
    await Promise.all([...Map.groupBy(some, (key) => parts.of(key)).values()].map(send));
  };
  await scatter(keys).catch(fail);
  onReply(gather(command, replies, done, keys.length));
}

function chunkOf(keys: readonly Uint8Array[], from: number): readonly Uint8Array[] {
  let [to, bytes] = [from, 0];
  do bytes += keys[to++]!.length; while (
    to < keys.length && to - from < CHUNK_KEYS_MAX && bytes + keys[to]!.length <= CHUNK_BYTES_MAX
  );
  return keys.slice(from, to);
}

/** Combines the replies of the parts, of which `done` of `total` keys succeeded. */
function gather(command: Command, replies: readonly Reply[], done: number, total: number): Reply {
  const failure = replies.find((reply) => reply.kind === "error");
  if (failure !== undefined) {
    if (command.access === "read") return failure;
    return refusal(`${failure.text} (${done} of ${total} keys were processed)`);
  }
  switch (command.joining) {
    case "sum":
      return integer(
        replies.reduce((n, one) => n + Number(one.kind === "integer" && one.value), 0),
      );
    case "concat":
      return array(replies.flatMap((reply) => reply.kind === "array" ? reply.items : [reply]));
    default:
      return OK;
  }
}
