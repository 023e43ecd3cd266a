// What a point read of another protocol returns for a Redis key: a string in the basic encoding, whatever its stored one, and an
// error instead of a miss if the table stores the key elsewhere. docs/operate/redis-tables.md, "Encodings".

import { Err, StoreError } from "../../../src/base/errors.ts";
import {
  CHUNK_BYTES,
  chunkName,
  decodeChunk,
} from "../../../src/redis/evaluator/formats/chunks.ts";
import {
  decodeHead,
  encodeHead,
  isPlainString,
  memberKey,
  STAGING_EXPIRE_MS,
} from "../../../src/redis/evaluator/formats/heads.ts";
import { decodeKey, encodeKey, isHeadKey } from "../../../src/schema/key_format.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { expireTsOf, userDataOf } from "../../../src/schema/value_format.ts";
import type { EngineSnapshot } from "../../engine/engine.ts";
import { isMisplaced } from "./placement.ts";

/** A point read has no correct result. A retry would not help. */
export class UnreadableKey extends StoreError {}

/** Call it for a row that does not exist. @throws {UnreadableKey} If a Redis key of that name would have another hash key */
export function checkMiss(layout: RedisLayout | undefined, key: Uint8Array): void {
  if (
    layout === undefined || !(layout.isSlotted || layout.colocation) || !isMisplaced(key, layout)
  ) return;
  throw new UnreadableKey(
    Err.INVALID_ARGUMENT,
    "The table places Redis keys by slot or prefix, so this key is stored under another hash key. Read it with a Redis client",
  );
}

/** Returns the value of an unexpired row. A chunked string is assembled from `rows`. @throws {UnreadableKey} If it is too long */
export function wholeValue(
  layout: RedisLayout | undefined,
  rows: Pick<EngineSnapshot, "get">,
  key: Uint8Array,
  stored: Uint8Array,
): Uint8Array {
  const own = userDataOf(stored);
  if (layout?.hasCollections !== true || !isHeadKey(key)) return own;
  const head = decodeHead(own, expireTsOf(stored));
  if (typeof head === "string" || head.type !== "string" || isPlainString(head)) return own;
  // The row tools read the head of a key that they are staging.
  if (head.expireMs === STAGING_EXPIRE_MS) return own;
  const { length, generation, expireMs } = head;
  if (length > REDIS_VALUE_BYTES_MAX) {
    throw new UnreadableKey(
      Err.INVALID_ARGUMENT,
      `This Redis string has ${length} bytes, more than the ${REDIS_VALUE_BYTES_MAX} of a row. Read it with a Redis client`,
    );
  }
  const { hashKey } = decodeKey(key)!;
  const value = new Uint8Array(length);
  for (let chunk = 0; chunk * CHUNK_BYTES < length; chunk++) {
    const row = rows.get(encodeKey(hashKey, memberKey(generation, "chunk", chunkName(chunk))));
    if (row === undefined) continue;
    const { at, bytes } = decodeChunk(chunk, userDataOf(row));
    value.set(bytes, at);
  }
  return encodeHead({ type: "string", value, expireMs }, layout.hasPlainExpiry);
}
