// Keeps clients that do not know how a table places Redis keys from creating them in the wrong place.

import { ignoresColocation } from "../../../src/redis/evaluator/formats/heads.ts";
import { decodeKey, slotOfHashKey } from "../../../src/schema/key_format.ts";
import type { KeyPlacement } from "../../../src/schema/redis_colocation.ts";

/** Whether a row would be a Redis key where Redis clients do not look for it. */
export function isMisplaced(key: Uint8Array, placement: KeyPlacement): boolean {
  const { hashKey, sortKey } = decodeKey(key)!;
  if (hashKey.length === 0 || sortKey.length > 0) return false;
  return placement.isSlotted
    ? slotOfHashKey(hashKey) === undefined
    : ignoresColocation(hashKey, placement);
}
