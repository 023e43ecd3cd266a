// What the writes on plain rows have to know about the rows of Redis keys. docs/internals/redis-format.md.

import { decodeKey, encodeKey, isHeadKey } from "../../../src/schema/key_format.ts";
import {
  EPOCH_2016_SECONDS,
  expireTsOf,
  isExpired,
  userDataOf,
} from "../../../src/schema/value_format.ts";
import {
  decodeHead,
  headExpiryMs,
  isPlainString,
} from "../../../src/redis/evaluator/formats/heads.ts";
import type { LiveRow, RowLayout, WriteContext } from "../write_context.ts";
import { keyExpireTs, withExpiry } from "../../../src/redis/evaluator/formats/head_row.ts";
import { headName, isInternal, isMemberRow } from "../../../src/redis/evaluator/key_rows/names.ts";
import { isGarbage } from "../../../src/redis/evaluator/formats/leases.ts";
import { waitsForHold } from "./source_holds.ts";
import { wholeValue } from "./native_reads.ts";

export const REDIS_LAYOUT: RowLayout = {
  expiryMsOf,
  hasOwnExpiry,
  isOrphan,
  wholeValue: (key, stored, { state, view }) => wholeValue(state.envs.redis, view, key, stored),
  waitsForHold,
  ruleSubject(row, stored, wallMs, redis) {
    const name = redis && headName(row);
    if (redis !== undefined && (name ? isInternal(name) : isMemberRow(redis, row))) {
      return undefined;
    }
    const own = expireTsOf(stored);
    const expireTs = name ? keyExpireTs({ value: userDataOf(stored), expireTs: own }, wallMs) : own;
    return expireTs === undefined ? undefined : { name, expireTs };
  },
  withExpiry(key, stored, expireTs, context) {
    const old = { value: userDataOf(stored), expireTs: expireTsOf(stored) };
    return headName(decodeKey(key)!) === undefined
      ? { value: old.value, expireTs }
      : withExpiry(old, expireTs, context.state.envs.redis !== undefined);
  },
};

/** When a stored row expires, in Unix ms; 0 = never. The head of a Redis key has a more precise time than its row. */
export function expiryMsOf(key: Uint8Array, stored: Uint8Array): number {
  const expireTs = expireTsOf(stored);
  if (expireTs === 0) return 0;
  return isHeadKey(key)
    ? headExpiryMs(userDataOf(stored), expireTs)
    : (expireTs + EPOCH_2016_SECONDS) * 1000;
}

/** Whether a row is a Redis key that repeats its expiry inside its value, where `expire` would leave it unchanged. */
function hasOwnExpiry(key: Uint8Array, { userData, expireTs }: LiveRow): boolean {
  if (decodeKey(key)!.sortKey.length > 0) return false;
  const head = decodeHead(userData, expireTs);
  return typeof head !== "string" && (!isPlainString(head) || head.value !== userData);
}

/** Whether a row is a member of a structure that has ended. */
function isOrphan(key: Uint8Array, now: number, context: WriteContext): boolean {
  if (!context.state.envs.hasCollections) return false;
  const { hashKey, sortKey } = decodeKey(key)!;
  return hashKey.length > 0 && isGarbage(sortKey, (other) => {
    const stored = context.stored(encodeKey(hashKey, other));
    return stored === undefined || isExpired(stored, now) ? undefined : userDataOf(stored);
  });
}
