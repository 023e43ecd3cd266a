// Reads of several partitions that take effect in order. All are sent at once, and a reply counts as of the start if its keys have
// not changed since then. docs/internals/redis-gateway.md, "Reads".

import { type Reply, replyBytesOf } from "../../evaluator/values/reply.ts";
import { KeyedCommand, PartitionBatch } from "./partition.ts";
import type { Step, Target } from "./plan.ts";
import { Scatter } from "./scatter.ts";
import { discard } from "../streamed_reply.ts";
import { NEEDS_PAGING, needsPaging } from "../../evaluator/view/row_budget.ts";
import { BASE_LIMITS } from "../../evaluator/values/limits.ts";

export type KeyedRead = Pick<KeyedCommand, "key" | "command" | "args">;

/** Executes a prefix of some reads. @returns Its length, which is 0 only if the first read has keys in several partitions. */
export async function readInOrder(target: Target, steps: readonly Step[]): Promise<number> {
  const batch = new PartitionBatch(target, "snapshot");
  const replies = Array<Reply | undefined>(steps.length);
  let end = steps.length;
  let delivered = 0;
  const take = (at: number, reply: Reply, hasChanged = false): void => {
    replies[at] = reply;
    if (needsPaging(reply)) end = Math.min(end, at);
    // A read of one partition is valid at its own time, but the reads after it may have been evaluated earlier.
    if (hasChanged) end = Math.min(end, steps[at]!.plan.kind === "partition" ? at + 1 : at);
    for (; delivered < end && replies[delivered] !== undefined; delivered++) {
      steps[delivered]!.onReply(replies[delivered]!);
      replies[delivered] = undefined;
    }
    if (delivered === end) batch.stop();
  };
  for (let at = 0; at < end; at++) {
    const { command, args, plan } = steps[at]!;
    const onReply: Step["onReply"] = (reply, hasChanged) => take(at, reply, hasChanged);
    if (plan.kind === "partition") batch.add(new KeyedCommand(plan.key, command, args, onReply));
    else batch.addAll(new Scatter({ command, args, onReply }, plan.keys).parts());
    if (batch.isFull) end = at + 1;
  }
  await batch.run();
  replies.forEach(discard);
  if (!needsPaging(replies[delivered])) return delivered;
  steps[delivered]!.onReply(await target.runLarge(steps[delivered]!));
  return delivered + 1;
}

/**
 * Executes reads of one partition each as of one time, in a single round.
 *
 * @returns `undefined` if a key may have changed meanwhile, a read has failed, or the replies are too long.
 */
export async function readUnchanged(
  target: Target,
  reads: readonly KeyedRead[],
): Promise<Reply[] | undefined> {
  const batch = new PartitionBatch(
    { ...target, runLarge: () => Promise.resolve(NEEDS_PAGING) },
    "snapshot",
  );
  const replies = Array<Reply>(reads.length);
  let [bytes, isValid] = [0, true];
  batch.addAll(
    reads.values().map(({ key, command, args }, i) =>
      new KeyedCommand(key, command, args, (reply, hasChanged) => {
        bytes += replyBytesOf(replies[i] = reply);
        isValid &&= hasChanged === false && reply.kind !== "error" &&
          bytes <= BASE_LIMITS.replyBytes;
        if (!isValid) batch.stop();
      })
    ),
  );
  await batch.run();
  return isValid ? replies : undefined;
}
