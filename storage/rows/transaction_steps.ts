// What the steps of a transaction do to the rows of one partition. Invariants: a step with another result than "done" changes
// nothing; a lock holds absolute values, so settling it reads nothing and cannot fail. docs/internals/transactions.md.

import { EMPTY, equalBytes, hashBytes, latin, utf8 } from "../../src/base/bytes.ts";
import { Err } from "../../src/base/errors.ts";
import { HashIndex } from "../../src/base/hash_index.ts";
import type { GroupView, Translation } from "../../src/replication/io.ts";
import type { TransactionStep } from "./write_op.ts";
import { encode } from "../../src/schema/codec/codec.ts";
import { encodeKey } from "../../src/schema/key_format.ts";
import { CHECK_TYPES } from "../../src/schema/messages/client_rpc.ts";
import {
  type LockedRow,
  lockedRows,
  REPORTS_EXISTENCE,
  type TransactionName,
  type TransactionPart,
  type TransactionResult,
  transactionResult,
  versionInOperand,
  WRITTEN_AT,
} from "../../src/schema/messages/transaction_records.ts";
import { transactionBytes } from "../../src/schema/messages/write_size.ts";
import { EXPIRE_TS_MAX } from "../../src/schema/value_format.ts";
import { checkCondition, comparesValue, isInt64, parseInt64 } from "./conditions.ts";
import { copyOfName, keySetOf, type Lock, type Locks } from "./locks.ts";
import { APPLIED_KEY, changesOfLock, type KeyChanges, lockedKey } from "./transaction_rows.ts";
import type { WriteContext } from "./write_context.ts";
import { ByteSlab } from "../../src/base/byte_slab.ts";

type Of<Kind extends TransactionStep["kind"]> = Extract<TransactionStep, { kind: Kind }>;

/** Decides whether a step may start, before it is evaluated. */
export function precheckStep(step: TransactionStep, group: GroupView): Translation | undefined {
  // Its client then releases its other locks, which lets a backup or a bulk load proceed.
  return step.kind === "lock" && group.isDraining ? answer("locked") : undefined;
}

/** Hash keys that must belong to the partition. */
export function hashKeysOf(step: TransactionStep): readonly Uint8Array[] {
  switch (step.kind) {
    case "lock":
    case "commit":
      return step.parts.map(({ hashKey }) => hashKey);
    case "settle":
    case "vote":
      return [step.hashKey];
    case "find":
    case "giveUp":
    case "close":
      return [step.name.hashKey];
    case "shed":
      return [];
  }
}

/** The raw keys whose existence a step reports. Its client has not read them, so they may be on disk. */
export function reportedKeysOf(step: TransactionStep): readonly Uint8Array[] {
  const keys: Uint8Array[] = [];
  for (const { hashKey, checks } of "parts" in step ? step.parts : []) {
    for (const { type, sortKey } of checks) {
      if (type === REPORTS_EXISTENCE) keys.push(encodeKey(hashKey, sortKey, slab));
    }
  }
  return keys;
}

/** Appends the effects of a step. */
export function takeStep(step: TransactionStep, locks: Locks, rows: WriteContext): Translation {
  switch (step.kind) {
    case "lock":
      return lock(step, locks, rows);
    case "commit":
      return commit(step, locks, rows);
    case "settle":
      return settle(step, locks, rows);
    case "vote":
      return answer(lockOf(step.hashKey, step.name, locks) ? "done" : "givenUp");
    case "find":
      if (locks.recordOf(step.name) !== undefined) return answer("done");
      return answer(lockOf(step.name.hashKey, step.name, locks) ? "open" : "givenUp");
    case "giveUp":
      return answer("givenUp");
    case "close":
      if (locks.recordOf(step.name) !== undefined) locks.close(step.name);
      return answer("done");
    case "shed":
      return shed(step, locks, rows);
  }
}

function answer(
  state: TransactionResult["state"],
  part = 0,
  index = 0,
  values: TransactionResult["values"] = [],
): Translation {
  if (state === "done" && values.length === 0) return DONE;
  return { error: Err.OK, result: encode(transactionResult, { state, part, index, values }) };
}

/** The result of most steps. Sessions keep results, so all of them share this one. */
const DONE: Translation = {
  error: Err.OK,
  result: encode(transactionResult, { state: "done", part: 0, index: 0, values: [] }).slice(),
};

function lock(
  { parts, name, user, voters = [], since, extraMs = 0 }: Of<"lock">,
  locks: Locks,
  rows: WriteContext,
): Translation {
  const { hashKey } = parts[0]!;
  const keys = keySetOf(parts);
  // Until it has sent the commit, a client may replace the changes of its lock and add hash keys to it.
  const known = lockOf(hashKey, name, locks);
  const held = known?.user === user ? known : undefined;
  const lockedAt = parts.findIndex((part) => (locks.of(part.hashKey) ?? held) !== held);
  if (lockedAt >= 0) return answer("locked", lockedAt);
  const keepsKeys = held?.keys.values().every((key) => keys.has(key)) ?? true;
  if (keys.size < parts.length || !keepsKeys) return INVALID;
  if (held === undefined) {
    const isClaimed = locks.claimsBefore(keys, name.mark, since).length > 0;
    if (isClaimed || locks.isReserved(keys, name)) return answer("locked");
    if (locks.isFull) return answer("full");
  }
  const values: TransactionResult["values"] = [];
  const plans = plansOf(parts, rows, values);
  if (!Array.isArray(plans)) return plans;
  const value = encode(lockedRows, { rows: plans[0]!.rows, others: plans.slice(1) });
  // Settling a lock cannot be refused, so its size is checked now.
  const bytes = Math.max(value.length, transactionBytes(parts)) + replacedBytes(plans, rows);
  if (bytes > rows.state.effectBytesMax) return TOO_LARGE;
  rows.batch.put(lockedKey(hashKey), value);
  const sinceUs = held?.sinceUs ?? rows.timestampUs;
  // The lock keeps copies, because a view would keep a whole request in memory.
  locks.lock({
    hashKey: new Uint8Array(hashKey),
    keys,
    name: copyOfName(name),
    user,
    voters: voters.map((one) => ({ ...one, hashKey: new Uint8Array(one.hashKey) })),
    since,
    extraMs,
    sinceUs,
    changes: value,
  }, held);
  return answer("done", 0, 0, values);
}

const slab = new ByteSlab();

const INVALID: Translation = { error: Err.INVALID_ARGUMENT, result: undefined };
const KEY_BUSY: Translation = { error: Err.KEY_BUSY, result: undefined };
const TOO_LARGE: Translation = { error: Err.INVALID_DATA, result: undefined };

/** The size of the old values that a table with `changes.old_value` logs together with these changes. */
function replacedBytes(plans: readonly KeyChanges[], context: WriteContext): number {
  if (!context.state.keepsOld) return 0;
  let bytes = 0;
  for (const { hashKey, rows } of plans) {
    for (const { sortKey } of rows) {
      const key = encodeKey(hashKey, sortKey);
      bytes += key.length + (context.stored(key)?.length ?? 0);
      // The step is refused in any case, and the remaining values may take gigabytes.
      if (bytes > context.state.effectBytesMax) return bytes;
    }
  }
  return bytes;
}

function commit(
  { parts, parties, name }: Of<"commit">,
  locks: Locks,
  rows: WriteContext,
): Translation {
  const lockedAt = parts.findIndex(({ hashKey }) => locks.of(hashKey) !== undefined);
  if (lockedAt >= 0) return answer("locked", lockedAt);
  if (parties.length > 0 && locks.isDraining) return answer("locked");
  if (parties.length > 0 && locks.isFull) return answer("full");
  const values: TransactionResult["values"] = [];
  const plans = plansOf(parts, rows, values);
  if (!Array.isArray(plans)) return plans;
  for (const plan of plans) change(plan, rows);
  if (parties.length > 0) locks.open(name, parties, rows.timestampUs);
  return answer("done", 0, 0, values);
}

/** The changes of all parts, or the response for the first part that fails. @param values Receives those of the result. */
function plansOf(
  parts: readonly TransactionPart[],
  rows: WriteContext,
  values: TransactionResult["values"],
): KeyChanges[] | Translation {
  const plans: KeyChanges[] = [];
  for (const [i, part] of parts.entries()) {
    if (rows.state.layout.waitsForHold(part, rows)) return KEY_BUSY;
    const plan = planOf(part, rows, values);
    if ("state" in plan) return answer(plan.state, i, plan.index);
    plans.push(plan);
  }
  return plans;
}

function isSameName(one: TransactionName, other: TransactionName): boolean {
  return one.session === other.session && one.sequence === other.sequence &&
    one.mark === other.mark;
}

/** The lock of a transaction that a hash key names. */
function lockOf(hashKey: Uint8Array, name: TransactionName, locks: Locks): Lock | undefined {
  const held = locks.of(hashKey);
  const isNamed = held !== undefined && equalBytes(held.hashKey, hashKey);
  return isNamed && isSameName(held.name, name) ? held : undefined;
}

/** A lock that is gone was settled before: the same request may come again. */
function settle(step: Of<"settle">, locks: Locks, rows: WriteContext): Translation {
  const { hashKey, name, isCommitted, user } = step;
  const held = lockOf(hashKey, name, locks);
  if (held === undefined) return answer("done");
  const isHome = held.voters.length > 0;
  // Of a party's lock only its home can say that the transaction is committed.
  const mayEnd = user === undefined || (user === held.user && (isHome || !isCommitted));
  if (!mayEnd) return { error: Err.ACL_DENY, result: undefined };
  const key = lockedKey(hashKey);
  const stored = isCommitted ? held.changes ?? rows.stored(key) : undefined;
  const first = rows.batch.count;
  if (stored !== undefined) {
    for (const plan of changesOfLock(hashKey, stored)) {
      change(plan, rows);
    }
  }
  if (held.keys.size > 1 && rows.batch.count > first) {
    rows.batch.delete(APPLIED_KEY);
  }
  rows.batch.delete(key);
  locks.unlock(held, rows.timestampUs);
  if (isHome && isCommitted) locks.open(name, held.voters, rows.timestampUs);
  return { error: Err.OK, result: DONE.result, bytes: stored?.length ?? 0 };
}

function shed(
  { hashKeys }: Of<"shed">,
  locks: Locks,
  { batch, timestampUs }: WriteContext,
): Translation {
  for (const hashKey of hashKeys) {
    const held = locks.of(hashKey);
    if (held === undefined) continue;
    batch.delete(lockedKey(hashKey));
    locks.unlock(held, timestampUs);
  }
  const gone = new Set(hashKeys.map(latin));
  for (const { name } of locks.records) if (gone.has(latin(name.hashKey))) locks.close(name);
  return answer("done");
}

interface Refused {
  readonly state: "failed" | "invalid";
  readonly index: number;
}

function planOf(
  { hashKey, checks, changes, reads }: TransactionPart,
  rows: WriteContext,
  values: TransactionResult["values"],
): KeyChanges | Refused {
  let absent: Set<string> | undefined;
  for (const [index, { sortKey, type, operand }] of checks.entries()) {
    const key = encodeKey(hashKey, sortKey, slab);
    if (type === REPORTS_EXISTENCE) {
      const isAbsent = rows.hasVersion(key, 0);
      values.push(isAbsent ? undefined : EMPTY);
      if (isAbsent) (absent ??= new Set()).add(latin(sortKey));
      continue;
    }
    if (type === WRITTEN_AT) {
      const version = versionInOperand(operand);
      if (version !== undefined && rows.hasVersion(key, version)) continue;
      return { state: "failed", index };
    }
    const check = CHECK_TYPES[type] ?? "no_check";
    const own = rows.live(key)?.userData;
    // The row tools name a Redis key by its stored head.
    if (check === "bytes_equal" && own !== undefined && equalBytes(own, operand)) continue;
    const found = checkCondition(check, comparesValue(check) ? rows.value(key) : own, operand);
    if (found !== "passed") return { state: found, index };
  }
  const after: LockedRow[] = [];
  // Most parts have one change, which cannot replace another.
  const positions = changes.length > 1 ? new HashIndex() : undefined;
  for (let index = 0; index < changes.length; index++) {
    const change = changes[index]!;
    const { kind, sortKey, value, expireTs } = change;
    const hash = hashBytes(sortKey, 0, sortKey.length, rows.batch.seed);
    let at = positions?.find(hash) ?? -1;
    while (at >= 0 && !equalBytes(after[at]!.sortKey, sortKey)) at = positions!.find(hash, at);
    const row = kind === "incr"
      ? incremented(hashKey, change, at < 0 ? undefined : after[at], rows)
      : { isRemoved: kind === "remove" ? 1 : 0, sortKey, value, expireTs };
    if (row === undefined) return { state: "invalid", index };
    if (at < 0) positions?.push(hash);
    after[at < 0 ? after.length : at] = row;
  }
  for (const sortKey of reads) values.push(rows.value(encodeKey(hashKey, sortKey, slab)));
  if (absent === undefined) return { hashKey, rows: after };
  return {
    hashKey,
    rows: after.filter((row) => !row.isRemoved || !absent.has(latin(row.sortKey))),
  };
}

/**
 * The row after an increment, or `undefined` if its value or the sum is not a 64-bit integer.
 *
 * @param earlier The result of the transaction's previous change of this row
 */
function incremented(
  hashKey: Uint8Array,
  { sortKey, expireTs, increment }: TransactionPart["changes"][number],
  earlier: LockedRow | undefined,
  rows: WriteContext,
): LockedRow | undefined {
  const row = earlier === undefined
    ? rows.live(encodeKey(hashKey, sortKey))
    : earlier.isRemoved === 1
    ? undefined
    : { userData: earlier.value, expireTs: earlier.expireTs };
  const old = row === undefined || row.userData.length === 0 ? 0n : parseInt64(row.userData);
  if (old === undefined || !isInt64(old + increment)) return undefined;
  const expiry = expireTs === 0 ? row?.expireTs ?? 0 : Math.max(0, expireTs);
  return { isRemoved: 0, sortKey, value: utf8(String(old + increment)), expireTs: expiry };
}

function change(plan: KeyChanges, rows: WriteContext): void {
  for (const { isRemoved, sortKey, value, expireTs } of plan.rows) {
    const key = encodeKey(plan.hashKey, sortKey, slab);
    if (isRemoved === 1) rows.remove(key);
    else rows.put(key, value.length === 0 ? EMPTY : value, Math.min(expireTs, EXPIRE_TS_MAX));
  }
}
