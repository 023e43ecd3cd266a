// Bounds what a removing write may store while a disk of its group is full. Such writes live on a small reserve, and some of them
// rewrite a value or log a large reply. Without a bound, a few of those would leave no space for deletes.
// docs/operate/disks.md, "A disk is full".

import type { Evaluate } from "../../../src/redis/evaluator/view/context.ts";
import { refusal, replyBytesOf } from "../../../src/redis/evaluator/values/reply.ts";
import type { StructureOp } from "./structure_op.ts";
import { decodeKey } from "../../../src/schema/key_format.ts";
import { isTombstone, userDataOf } from "../../../src/schema/value_format.ts";
import type { WriteBatch } from "../../../src/schema/write_batch.ts";
import { decodeHead, isInline, isRankRow } from "../../../src/redis/evaluator/formats/heads.ts";

/** Makes a command fail, and thus undoes it, if it stores too much. The other commands of its request are not affected. */
export function withinReserve({ evaluate, spaceCostOf }: StructureOp, batch: WriteBatch): Evaluate {
  return (context, call) => {
    const first = batch.count;
    const reply = evaluate(context, call);
    if (batch.count === first) return reply;
    let bytes = replyBytesOf(reply);
    for (let i = first; i < batch.count; i++) {
      const op = batch.at(i);
      const [row, value] = [decodeKey(op.key()), op.value()];
      if (row === undefined || value === undefined || isTombstone(value)) continue;
      // A removal must keep a rank index exact, which takes a few hundred bytes per member at most.
      if (isRankRow(row.sortKey)) continue;
      // Whether a hash can get a TTL must not depend on its encoding, and an inline one is small.
      const head = row.sortKey.length === 0 && decodeHead(userDataOf(value), 0);
      if (typeof head === "object" && isInline(head)) continue;
      bytes += row.sortKey.length + userDataOf(value).length;
    }
    if (bytes <= spaceCostOf(call).bytesMax) return reply;
    return refusal(
      `MISCONF a disk is full, and this command would write ${bytes} bytes. DEL and UNLINK still work`,
    );
  };
}
