// Runs a Redis command that a primary issues itself, as one write.

import { EMPTY } from "../../../../src/base/bytes.ts";
import { Err, StoreError } from "../../../../src/base/errors.ts";
import type { CommandCall } from "../../../../src/redis/evaluator/values/arguments.ts";
import { decodeReply, refusal, type Reply } from "../../../../src/redis/evaluator/values/reply.ts";
import type { LongEvaluations } from "../../../../src/runtime/long_evaluations.ts";
import { encodeKey } from "../../../../src/schema/key_format.ts";
import type { StructureOp } from "../../../../storage/rows/write_op.ts";
import type { Replica } from "../../replica.ts";
import { MissingRows } from "../../requests/pending_request.ts";

const REQUEST_BYTES = 1024;

export function mayWrite({ isPrimary, guard }: Replica): boolean {
  return isPrimary && guard.writesGoTo.length === 0 && guard.denies("write") === undefined;
}

export type CommandRunner = Pick<StructureOp, "evaluate" | "spaceCostOf" | "keepsValue">;

/** @returns The reply, which is an error if a limit is exceeded; `undefined` if a transaction has locked the key. @throws {StoreError} */
export async function proposeCommand(
  replica: Replica,
  hashKey: Uint8Array,
  call: CommandCall,
  { evaluate, spaceCostOf, keepsValue }: CommandRunner,
  turns: LongEvaluations,
): Promise<Reply | undefined> {
  const missing = new MissingRows(turns);
  const op: StructureOp = {
    kind: "structure",
    keys: [encodeKey(hashKey, EMPTY)],
    commands: [call],
    watched: [],
    mayPublish: false,
    evaluate,
    spaceCostOf,
    keepsValue,
    want: missing.want,
    mustFetch: missing.mustFetch,
    draw: {},
  };
  try {
    // This also lets the evaluation that has caused the command finish first.
    await replica.engine?.fetch(op.keys);
    while (mayWrite(replica)) {
      try {
        const replies = decodeReply((await replica.propose(op, REQUEST_BYTES)).result!)!;
        return replies.kind === "array" ? replies.items[0]! : replies;
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
        if (error.code === Err.INVALID_DATA) return refusal(`ERR ${error.message}`);
        if (error.code !== Err.TRY_AGAIN) throw error;
      }
      if (missing.isEmpty) return undefined;
      if (replica.engine === undefined) break;
      const problem = await missing.load(replica.engine);
      if (problem !== undefined) return refusal(`ERR ${problem.detail}`);
    }
    throw new StoreError(Err.INVALID_STATE);
  } finally {
    missing.release();
  }
}
