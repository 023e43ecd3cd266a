// Evaluation of Redis commands as one write. docs/internals/redis-format.md.

import { compareBytes } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import { RowsMissing, type Translation } from "../../src/replication/io.ts";
import type { StructureOp } from "./write_op.ts";
import { isUserKey } from "../../src/schema/key_format.ts";
import { EXPIRE_TS_MAX } from "../../src/schema/value_format.ts";
import { encodeReply, NIL_ARRAY } from "../../src/redis/evaluator/reply.ts";
import { encodeAnswers, type SceneRows, StructureScene, TooMuchWork } from "./structure_scene.ts";
import type { WriteContext } from "./write_context.ts";
import { INVALID } from "./evaluate.ts";

/** A key that is not as it was watched is no error: the answer says so, and nothing is done. */
export function evaluateStructure(op: StructureOp, context: WriteContext): Translation {
  const { keys, commands, watched, want, mustFetch } = op;
  if (keys.length === 0 || !keys.every(isUserKey)) return INVALID;
  const { ops, pending, timestampUs, state } = context;
  const first = ops.length;
  // A script may use keys that it does not declare, and no one has waited for their locks.
  let hasReadLocked = false;
  const isLocked = (key: Uint8Array) => !state.locks.isIdle && state.locks.isLocked(key);
  const rows: SceneRows = {
    stored: (key) => {
      hasReadLocked ||= isLocked(key);
      return context.stored(key);
    },
    storedNow: (key) => state.index.find(ops, key)?.value,
    isCold: (key) =>
      state.engine.isCold?.(key) === true && state.index.find(ops, key) === undefined &&
      pending.lookup(key) === undefined,
    within: (from, to, take) => {
      const places = state.groups.placesOf(ops, from);
      for (let i = places.length - 1; i >= 0; i--) {
        const { key, value = null } = ops[places[i]!]!;
        if (compareBytes(key, from) >= 0 && compareBytes(key, to) < 0) take(key, value);
      }
      pending.within(from, to, take);
    },
    memory: state.engine.kept,
    // Members live as long as their head, whatever the table's default.
    put: (key, value, expireTs) => context.put(key, value, expireTs || EXPIRE_TS_MAX),
    remove: (key) => context.remove(key),
    mark: () => ops.length,
    undo: (mark) => {
      if (ops.length === mark) return;
      ops.length = mark;
      state.versions.forgetState();
    },
  };
  const { hasCollections, hasPlainExpiry, isSlotted, keyspaceEvents } = state.envs;
  const { defaultTtlSeconds } = state;
  const rules = { hasCollections, hasPlainExpiry, isSlotted, defaultTtlSeconds, keyspaceEvents };
  const scene = new StructureScene({
    evaluate: op.evaluate,
    rows,
    rules,
    isWhole: state.isWhole(),
    timestampUs,
    keys,
    want,
    mustFetch,
    generation: state.generation,
    draw: op.draw,
    mayPublish: op.mayPublish,
  });
  if (watched.some(({ key, version }) => !context.hasVersion(key, version))) {
    return { error: Err.OK, result: encodeReply(NIL_ARRAY) };
  }
  try {
    const answers = encodeAnswers(scene.run(commands));
    if (
      !state.locks.isIdle && (hasReadLocked || ops.slice(first).some(({ key }) => isLocked(key)))
    ) {
      throw new RowsMissing("A transaction has locked a key that the command does not declare");
    }
    return { error: Err.OK, ...answers, bytes: scene.changedBytes, isLong: scene.isLong };
  } catch (error) {
    if (!(error instanceof TooMuchWork)) throw error;
    return { error: Err.INVALID_DATA, result: undefined, isLong: true };
  }
}
