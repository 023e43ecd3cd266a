// Bounds what a removing write may store while a disk of its group is full. Such writes live on a small reserve, and some of them
// rewrite a value or log a large reply. Without a bound, a few of those would leave no space for deletes.
// docs/operate/disk-space.md, "A disk is full".

import type { Evaluate } from "../../src/redis/evaluator/command.ts";
import { fullDiskBytesMax } from "../../src/redis/evaluator/removing_commands.ts";
import { refusal, replyBytesOf } from "../../src/redis/evaluator/reply.ts";
import type { PhysicalOp } from "../../src/replication/io.ts";
import { decodeKey } from "../../src/schema/key_format.ts";
import { isTombstone, userDataOf } from "../../src/schema/value_format.ts";

/** Makes a command fail, and thus undoes it, if it stores too much. The other commands of its request are not affected. */
export function withinReserve(evaluate: Evaluate, ops: readonly PhysicalOp[]): Evaluate {
  return (scene, call) => {
    const first = ops.length;
    const reply = evaluate(scene, call);
    if (ops.length === first) return reply;
    let bytes = replyBytesOf(reply);
    for (const { key, value } of ops.slice(first)) {
      const row = decodeKey(key);
      if (row === undefined || value === undefined || isTombstone(value)) continue;
      bytes += row.sortKey.length + userDataOf(value).length;
    }
    if (bytes <= fullDiskBytesMax(call)) return reply;
    return refusal(
      `MISCONF a disk is full, and this command would write ${bytes} bytes. DEL and UNLINK still work`,
    );
  };
}
