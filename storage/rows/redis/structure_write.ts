// Evaluation of Redis commands as one write. docs/internals/redis-format.md.

import { Err } from "../../../src/base/errors.ts";
import { RowsMissing, type Translation } from "../../../src/replication/io.ts";
import type { StructureOp } from "../write_op.ts";
import { isHeadKey, isUserKey } from "../../../src/schema/key_format.ts";
import { EXPIRE_TS_MAX } from "../../../src/schema/value_format.ts";
import { array, encodeReply, NIL, NIL_ARRAY } from "../../../src/redis/evaluator/values/reply.ts";
import {
  EvaluationContext,
  OtherPartition,
  TooMuchWork,
} from "../../../src/redis/evaluator/evaluation/evaluation_context.ts";
import { memoryOf } from "../../../src/redis/evaluator/view/evaluation_memory.ts";
import { threadMemory } from "../../../src/runtime/thread_memory.ts";
import type { WriteContext } from "../write_context.ts";
import { INVALID } from "../evaluate.ts";
import { withinReserve } from "./full_disk.ts";
import { applySourceHolds } from "./source_holds.ts";
import type { RowSource } from "../../../src/redis/evaluator/view/row_source.ts";
import { rulesWith } from "../../../src/redis/evaluator/view/context.ts";
import { KeyBusy } from "../../../src/redis/evaluator/formats/marks.ts";

/** A key that is not as it was watched is no error: the answer says so, and nothing is done. */
export function evaluateStructure(op: StructureOp, context: WriteContext): Translation {
  const { keys, commands, watched } = op;
  if (keys.length === 0 || !keys.every(isUserKey)) return INVALID;
  const { batch, timestampUs, state } = context;
  const first = batch.count;
  // A script may use keys that it does not declare, and no one has waited for their locks.
  let usesLockedKey = false;
  const isLocked = (key: Uint8Array) => !state.locks.isIdle && state.locks.isLocked(key);
  const source = writeSource(op, context, (key) => usesLockedKey ||= isLocked(key));
  const rules = rulesWith(state.envs, context.formats, state.defaultTtlSeconds);
  const evaluation = new EvaluationContext(source, {
    memory: memoryOf(threadMemory),
    rules,
    isWhole: state.isWhole(),
    timestampUs,
    nowMs: context.nowMs,
    scope: { kind: "partition", keys, mayLeave: op.mayLeave === true },
    generation: state.generation,
    draw: op.draw,
    pacing: op.pacing,
    onRequest: op.onRequest,
    mayPublish: op.mayPublish,
  });
  if (watched.some(({ key, version }) => !context.hasWatchedVersion(key, version))) {
    return { error: Err.OK, result: encodeReply(NIL_ARRAY) };
  }
  const evaluate = context.isDiskFull ? withinReserve(op, batch) : op.evaluate;
  try {
    const replies = op.pipelined === undefined
      ? evaluation.run(commands, evaluate)
      : evaluation.runPipeline(
        commands,
        Math.min(op.pipelined, unlockedCommands(op, isLocked)),
        evaluate,
      );
    if (replies === undefined) throw new RowsMissing();
    for (let i = first; i < batch.count && !state.locks.isIdle; i++) {
      usesLockedKey ||= isLocked(batch.at(i).key());
    }
    if (usesLockedKey) {
      throw new RowsMissing("A transaction has locked a key that the command does not declare");
    }
    return {
      error: Err.OK,
      result: encodeReply(array(replies)),
      bytes: evaluation.changedBytes,
      isLong: evaluation.isLong,
    };
  } catch (error) {
    if (error instanceof OtherPartition) return { error: Err.OK, result: encodeReply(NIL) };
    if (error instanceof KeyBusy) return { error: Err.KEY_BUSY, result: undefined };
    if (!(error instanceof TooMuchWork)) throw error;
    return { error: Err.INVALID_DATA, result: undefined, isLong: true };
  }
}

/** Whether the commands only replace strings, so that no row has to be loaded for them. */
export function isBlindWrite({ commands, watched }: StructureOp): boolean {
  return watched.length === 0 &&
    commands.every(({ name, args }) => name === "mset" || (name === "set" && args.length === 2));
}

/** How many commands of a pipeline precede the first one that may have a locked key. */
function unlockedCommands(
  { keys, commands }: StructureOp,
  isLocked: (key: Uint8Array) => boolean,
): number {
  const first = keys.findIndex(isLocked);
  if (first < 0) return commands.length;
  // The keys after the first of each command may belong to any of them.
  return keys.slice(commands.length).some(isLocked) ? 0 : first;
}

/** The rows of the engine, of the mutations in flight, and of the mutation that is being built. */
function writeSource(
  op: StructureOp,
  context: WriteContext,
  onRead: (key: Uint8Array) => void,
): RowSource {
  const { batch, state } = context;
  const { want, mustFetch } = op;
  const isHeld = applySourceHolds(op, context);
  const passHold = (key: Uint8Array): Uint8Array => {
    if (isHeld !== undefined && isHeadKey(key) && isHeld(key)) throw new KeyBusy();
    return key;
  };
  return {
    get: (key) => {
      onRead(key);
      return context.stored(key);
    },
    // Heads were fetched before the evaluation.
    mustLoad: (key) =>
      !isHeadKey(key) && state.engine.isCold(key) &&
      !context.view.isChanged(key) &&
      mustFetch?.(key) === true,
    view: context.view,
    want,
    // Members live as long as their head, whatever the table's default.
    put: (key, value, expireTs) => context.put(passHold(key), value, expireTs || EXPIRE_TS_MAX),
    remove: (key) => context.remove(passHold(key)),
    mark: () => batch.count,
    undo: (mark) => {
      if (batch.count === mark) return;
      context.view.rollBack(mark);
      state.versions.forgetState();
    },
  };
}
