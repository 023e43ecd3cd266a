// Evaluation of the writes on plain rows. Semantics: docs/reference/data-operations.md.

import { utf8 } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import type { Translation } from "../../src/replication/io.ts";
import type { OpOf, PutRow } from "./write_op.ts";
import {
  checkResult,
  expireResult,
  incrResult,
  multiRemoveResult,
} from "../../src/schema/messages/client_rpc.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import { takesWrites } from "../../src/schema/dup_records.ts";
import { isUserKey } from "../../src/schema/key_format.ts";
import { rulePass } from "../../src/schema/rule_pass.ts";
import { EXPIRE_TS_MAX, isExpired, timestampUsOf } from "../../src/schema/value_format.ts";
import { RULES_KEY } from "./apply.ts";
import { checkCondition, comparesValue, isInt64, parseInt64 } from "./conditions.ts";
import type { WriteContext } from "./write_context.ts";
import { FULL_DISK_TTL_BYTES_MAX } from "../../src/schema/messages/write_size.ts";

export const DONE: Translation = { error: Err.OK, result: undefined };
export const INVALID: Translation = { error: Err.INVALID_ARGUMENT, result: undefined };

export function evaluatePut({ rows }: OpOf<"put">, context: WriteContext): Translation {
  if (rows.length === 0 || !rows.every(isPut)) return INVALID;
  for (const row of rows) context.put(row.key, row.value, row.expireTs);
  return DONE;
}

export function evaluateRemove(
  { keys, returnCount }: OpOf<"remove">,
  context: WriteContext,
): Translation {
  if (keys.length === 0 || !keys.every(isUserKey)) return INVALID;
  for (const key of keys) context.remove(key);
  if (!returnCount) return DONE;
  // How many were asked for, not how many existed: a delete does not read.
  return { error: Err.OK, result: encode(multiRemoveResult, { count: keys.length }) };
}

export function evaluateIncr(op: OpOf<"incr">, context: WriteContext): Translation {
  if (!isUserKey(op.key) || !isInt64(op.increment) || op.expireTs > EXPIRE_TS_MAX) return INVALID;
  const row = context.live(op.key);
  const old = row === undefined || row.userData.length === 0
    ? 0n
    : parseInt64(row.userData, op.readsOctal);
  if (old === undefined) return refusedIncr(0n);
  const newValue = old + op.increment;
  if (!isInt64(newValue)) return refusedIncr(old);
  const expireTs = op.expireTs === 0 ? row?.expireTs ?? 0 : Math.max(0, op.expireTs);
  context.put(op.key, utf8(String(newValue)), expireTs);
  return { error: Err.OK, result: encode(incrResult, { newValue }) };
}

/** Becomes an ordinary put, so replicas, change feeds and other clusters need not know the operation. */
export function evaluateExpire(
  { key, expireTs }: OpOf<"expire">,
  context: WriteContext,
): Translation {
  if (!isUserKey(key)) return INVALID;
  const row = context.live(key);
  const result = encode(expireResult, { exists: row !== undefined });
  if (row === undefined) return { error: Err.OK, result };
  const userData = context.value(key)!;
  if (context.state.layout.hasOwnExpiry(key, { ...row, userData })) return INVALID;
  if (row.expireTs === expireTs) return { error: Err.OK, result };
  if (context.isDiskFull && userData.length > FULL_DISK_TTL_BYTES_MAX) {
    return { error: Err.DISK_INSUFFICIENT, result: undefined };
  }
  context.put(key, userData, expireTs || EXPIRE_TS_MAX);
  return { error: Err.OK, result, bytes: key.length + userData.length };
}

export function evaluateChecked(
  op: OpOf<"checkAndSet" | "checkAndMutate">,
  context: WriteContext,
): Translation {
  const mutations = op.kind === "checkAndSet" ? [op.row] : op.mutations;
  if (mutations.length === 0 || !isUserKey(op.checkKey)) return INVALID;
  for (const m of mutations) if ("remove" in m ? !isUserKey(m.key) : !isPut(m)) return INVALID;
  const value = op.returnCheckValue || comparesValue(op.checkType)
    ? context.value(op.checkKey)
    : context.live(op.checkKey)?.userData;
  const outcome = checkCondition(op.checkType, value, op.checkOperand, op.readsOctal);
  if (outcome === "passed") {
    for (const m of mutations) {
      if ("remove" in m) context.remove(m.key);
      else context.put(m.key, m.value, m.expireTs);
    }
  }
  const result = encode(checkResult, {
    passed: outcome === "passed",
    checkExists: op.returnCheckValue ? value !== undefined : undefined,
    checkValue: op.returnCheckValue ? value : undefined,
  });
  return { error: outcome === "invalid" ? Err.INVALID_ARGUMENT : Err.OK, result };
}

export function evaluateSweep(op: OpOf<"sweep">, context: WriteContext): Translation {
  // Both clocks must agree, so that a sweeper whose clock is ahead cannot delete a living row.
  const now = Math.min(op.nowSeconds, context.nowSeconds);
  const { role } = context;
  const gone = op.keys.filter((key) => {
    // A prepared transaction saw the key alive and may extend its TTL, so the members must stay until it is settled.
    if (context.state.locks.isLocked(key)) return false;
    const stored = isUserKey(key) ? context.stored(key) : undefined;
    if (stored === undefined) return false;
    // Where others may send an older version, an ended row is `forget`'s, and an unended one is deleted by the cluster that writes.
    if (isExpired(stored, now)) return role === undefined;
    return (role === undefined || takesWrites(role)) &&
      context.state.layout.isOrphan(key, now, context);
  });
  for (const key of gone) context.remove(key);
  return { error: Err.OK, result: encode(multiRemoveResult, { count: gone.length }) };
}

/** Answers with the pass as it is now. */
export function evaluateAmend({ rows, pass }: OpOf<"amend">, context: WriteContext): Translation {
  let { removed, changed } = pass;
  for (const { key, timestampUs, expireTs } of rows) {
    const stored = isUserKey(key) ? context.stored(key) : undefined;
    if (context.state.locks.isLocked(key)) continue;
    // Written since, or over: an expired row must not come to life again.
    if (stored === undefined || timestampUsOf(stored) !== timestampUs) continue;
    if (isExpired(stored, context.nowSeconds)) continue;
    if (expireTs === undefined) {
      context.remove(key, stored);
      removed++;
    } else {
      const row = context.state.layout.withExpiry(key, stored, expireTs, context);
      context.put(key, row.value, row.expireTs);
      changed++;
    }
  }
  const beganUs = pass.beganUs === 0 ? context.timestampUs : pass.beganUs;
  const value = encode(rulePass, { ...pass, beganUs, removed, changed });
  context.batch.put(RULES_KEY, value);
  return { error: Err.OK, result: value };
}

function isPut(row: PutRow): boolean {
  return isUserKey(row.key) && row.expireTs >= 0 && row.expireTs <= EXPIRE_TS_MAX;
}

/** A counter that cannot be changed; the answer still says what it holds, 0 if it is no integer. */
function refusedIncr(newValue: bigint): Translation {
  return { error: Err.INVALID_ARGUMENT, result: encode(incrResult, { newValue }) };
}
