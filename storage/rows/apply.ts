// Committed mutations become one engine batch, together with the decree they reach: so the rows and the
// applied decree are always of one moment (§15.1). Also the other rows a replica keeps for itself: the
// exactly-once window of its last checkpoint and the format of its data. docs/internals/storage.md, "Engine".

import { assert } from "../../src/base/assert.ts";
import { slab } from "../../src/base/byte_slab.ts";
import { EMPTY, utf8 } from "../../src/base/bytes.ts";
import type { Decree } from "../../src/base/ids.ts";
import { getU64BE, putU64BE } from "../../src/base/integers.ts";
import { decode } from "../../src/schema/codec/codec.ts";
import type { LogPosition } from "../../src/schema/log_position.ts";
import type { Mutation } from "../../src/schema/mutation.ts";
import { type BodyOp, opsOf } from "../../src/schema/mutation_body.ts";
import { type RulePass, rulePass } from "../../src/schema/rule_pass.ts";
import { DATA_VERSION } from "../../src/schema/value_format.ts";
import { type Engine, EngineError, FORMAT_KEY, META_KEY_PREFIX } from "../engine/engine.ts";
import { WriteBatch } from "../../src/schema/write_batch.ts";

/** Reads one row: an {@link Engine} or a snapshot of it. */
export type RowSource = Pick<Engine, "get">;

/** Decree and image of the exactly-once window. */
export interface StoredSessions {
  readonly decree: Decree;
  readonly image: Uint8Array;
}

/** Key of a row that a replica has for itself. */
export function metaKey(name: string): Uint8Array {
  const text = utf8(name);
  const key = new Uint8Array(META_KEY_PREFIX.length + text.length);
  key.set(META_KEY_PREFIX);
  key.set(text, META_KEY_PREFIX.length);
  return key;
}

/**
 * Row of the highest applied decree: u64 big-endian; then the mutation's timestamp, u64, microseconds, unless it was
 * not known, or an older version wrote the row.
 */
export const APPLIED_KEY: Uint8Array = metaKey("applied");
/** Row of the exactly-once window: u64 big-endian decree, then the image. */
export const SESSIONS_KEY: Uint8Array = metaKey("sessions");
export { FORMAT_KEY };

/** Row of how far the rules for rows have come: the record of src/schema/rule_pass.ts. */
export const RULES_KEY: Uint8Array = metaKey("rules");

/** Row of a decree at which no row needed a survey: u64 big-endian. */
export const SURVEYED_KEY: Uint8Array = metaKey("surveyed");
const SURVEYED_OP_BYTES = 2 + SURVEYED_KEY.length + 8;

/** The encoded put of the applied decree: two lengths, the key, the decree and its timestamp. */
const APPLIED_OP_BYTES = 2 + APPLIED_KEY.length + 16;

/**
 * Turns committed mutations into one batch, which refers to their bodies.
 *
 * @param mutations Consecutive decrees; may be empty.
 * @param applied Decree the engine holds before; the first mutation continues it.
 * @param stands What the engine's own row is to say, if that is not the last mutation.
 * @returns Physical operations in order, then the applied decree; nothing for no mutations.
 * @throws {EngineError} `corruption` if a body is not whole. Nothing of the batch may be used then.
 */
export function applyOps(
  mutations: readonly Mutation[],
  applied: Decree,
  stands?: LogPosition,
): WriteBatch {
  const batch = new WriteBatch(0, slab.take(APPLIED_OP_BYTES + SURVEYED_OP_BYTES));
  if (mutations.length === 0) return batch;
  let decree = applied;
  for (const mutation of mutations) {
    decree++;
    assert(mutation.decree === decree, "Applied decrees must have no gap", {
      expected: decree,
      got: mutation.decree,
    });
    if (!batch.addEncoded(opsOf(mutation.body))) {
      throw new EngineError("corruption", `Mutation ${decree} cannot be decoded`);
    }
  }
  const end = stands ?? mutations[mutations.length - 1]!;
  batch.put(APPLIED_KEY, appliedValue(end.decree, end.timestampUs));
  return batch;
}

/** The row of the applied decree. @param timestampUs Of its mutation, 0 = not known. */
export function appliedOp(decree: Decree, timestampUs = 0): BodyOp {
  return { key: APPLIED_KEY, value: appliedValue(decree, timestampUs) };
}

function appliedValue(decree: Decree, timestampUs: number): Uint8Array {
  const value = new Uint8Array(timestampUs === 0 ? 8 : 16);
  putU64BE(value, 0, decree);
  if (timestampUs !== 0) putU64BE(value, 8, timestampUs);
  return value;
}

/** Highest decree whose effects the source holds; 0 for a new replica. @throws {EngineError} */
export function readApplied(source: RowSource): Decree {
  const value = source.get(APPLIED_KEY);
  return value === undefined ? 0 : getU64(value, "applied decree");
}

/** Timestamp of the mutation of that decree, microseconds; 0 = not known. @throws {EngineError} */
export function readAppliedTimestamp(source: RowSource): number {
  const value = source.get(APPLIED_KEY);
  return value === undefined || value.length < 16 ? 0 : getU64(value.subarray(8), "applied decree");
}

/** The row of the exactly-once window as of `decree`. */
export function sessionsOp(decree: Decree, image: Uint8Array): BodyOp {
  return { key: SESSIONS_KEY, value: sessionsValue(decree, image) };
}

/** The value of that row. */
export function sessionsValue(decree: Decree, image: Uint8Array): Uint8Array {
  const value = new Uint8Array(8 + image.length);
  putU64BE(value, 0, decree);
  value.set(image, 8);
  return value;
}

/** The exactly-once window of the last checkpoint; decree 0 and no bytes for a new replica. @throws {EngineError} */
export function readSessions(source: RowSource): StoredSessions {
  const value = source.get(SESSIONS_KEY);
  return value === undefined ? { decree: 0, image: EMPTY } : parseSessions(value);
}

/** Takes the value of a sessions row apart. @throws {EngineError} `corruption` */
export function parseSessions(value: Uint8Array): StoredSessions {
  return { decree: getU64(value, "sessions row"), image: value.subarray(8) };
}

/** How far the rules for rows have come; `undefined` if they never ran here. @throws {EngineError} */
export function readRulePass(source: RowSource): RulePass | undefined {
  const value = source.get(RULES_KEY);
  return value === undefined ? undefined : decode(rulePass, value, "rulePass");
}

/** The row of the data version this program writes. */
export function formatOp(): BodyOp {
  return { key: FORMAT_KEY, value: new Uint8Array([DATA_VERSION]) };
}

/**
 * Marks a new engine with the data version, or checks the mark of an old one.
 *
 * @throws {EngineError} `other` if the data was written by a version this program does not know.
 */
export async function ensureFormat(engine: Engine): Promise<void> {
  const value = engine.get(FORMAT_KEY);
  if (value === undefined) return await engine.write(WriteBatch.from([formatOp()]));
  if (value.length !== 1 || value[0] !== DATA_VERSION) {
    const found = value.length === 1 ? String(value[0]) : "unreadable";
    throw new EngineError(
      "other",
      `Data version is ${found}, expected ${DATA_VERSION}: run the version that wrote it`,
    );
  }
}

function getU64(bytes: Uint8Array, what: string): number {
  if (bytes.length < 8) throw new EngineError("corruption", `Row of the ${what} is too short`);
  const value = getU64BE(bytes, 0);
  if (!Number.isSafeInteger(value)) {
    throw new EngineError("corruption", `Row of the ${what} holds no decree`);
  }
  return value;
}
