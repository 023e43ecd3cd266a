// What reads of other protocols return for a Redis key: a string in one row, however it is stored, and an error instead of a miss if
// the table stores the key elsewhere. docs/operate/redis-tables.md, "Encodings".

import { Err } from "../../../src/base/errors.ts";
import { ExplainedRefusal } from "../../../src/replication/io.ts";
import { compareBytes, EMPTY, fromUtf8, startsWithBytes } from "../../../src/base/bytes.ts";
import {
  CHUNK_BYTES,
  chunkName,
  decodeChunk,
} from "../../../src/redis/evaluator/formats/chunks.ts";
import {
  type ChunkedHead,
  decodeHead,
  encodeHead,
  generationOf,
  isPlainString,
  keyFrom,
  kindOf,
  memberKey,
  STAGING_EXPIRE_MS,
  withoutNameIndex,
} from "../../../src/redis/evaluator/formats/heads.ts";
import { decodeKey, encodeKey, hashKeyOf, isHeadKey } from "../../../src/schema/key_format.ts";
import { REDIS_VALUE_BYTES_MAX } from "../../../src/schema/messages/write_size.ts";
import type { RedisLayout } from "../../../src/schema/redis_layout.ts";
import { expireTsOf, isExpired, userDataOf } from "../../../src/schema/value_format.ts";
import {
  type Engine,
  type EngineIterator,
  type EngineSnapshot,
  META_KEY_PREFIX,
} from "../../engine/engine.ts";
import { isMisplaced } from "./placement.ts";

/** A read has no correct result. A retry would not help. */
export class UnreadableKey extends ExplainedRefusal {}

/**
 * Call it for a row that does not exist.
 *
 * @param isNative Whether the request names other sort keys of the row's hash key, and is therefore not for a Redis key
 * @throws {UnreadableKey} If a Redis key of that name would have another hash key
 */
export function checkMiss(
  layout: RedisLayout | undefined,
  key: Uint8Array,
  isNative?: (key: Uint8Array) => boolean,
): void {
  if (layout === undefined || !(layout.isSlotted || layout.colocation)) return;
  if (!isMisplaced(key, layout) || isNative?.(key)) return;
  throw new UnreadableKey(
    Err.INVALID_ARGUMENT,
    "The table places Redis keys by slot or prefix, so this key is stored under another hash key. Read it with a Redis client",
  );
}

/**
 * How a range presents Redis keys:
 * - `stored`: as they are stored, which is also the form of change feeds;
 * - `values`: without the rank indexes of sets and hashes; a chunked string is one row, or an error if it is too long for that;
 * - `fitting`: as `values`, but a string that is too long keeps its stored rows.
 */
export type RangeForm = "stored" | "values" | "fitting";

/** The form that a request asks for. */
export function formOf(
  layout: RedisLayout | undefined,
  { stored }: { readonly stored: boolean | undefined },
): RangeForm {
  return layout?.hasCollections !== true || stored ? "stored" : "values";
}

/** Whether a form other than `stored` leaves a row out whatever its head is. See also {@link RangeValues.shows}. */
export function isInternalRow(key: Uint8Array, form: RangeForm): boolean {
  const kind = memberKindOf(key);
  return kind === "nameRank" || (kind === "chunk" && form === "values");
}

function memberKindOf(key: Uint8Array): ReturnType<typeof kindOf> | undefined {
  const { hashKey, sortKey } = decodeKey(key) ?? { hashKey: EMPTY, sortKey: EMPTY };
  return hashKey.length > 0 && generationOf(sortKey) !== undefined ? kindOf(sortKey) : undefined;
}

/** Returns the value of an unexpired row. A chunked string is assembled from `rows`. @throws {UnreadableKey} If it is too long */
export function wholeValue(
  layout: RedisLayout | undefined,
  rows: Pick<EngineSnapshot, "get">,
  key: Uint8Array,
  stored: Uint8Array,
): Uint8Array {
  if (layout?.hasCollections !== true) return userDataOf(stored);
  const head = chunkedHead(key, stored);
  if (head === undefined) return rowValue(key, stored);
  checkLength(key, head);
  const value = new Uint8Array(head.length);
  for (let chunk = 0; chunk * CHUNK_BYTES < head.length; chunk++) {
    const row = rows.get(chunkKey(key, head, chunk));
    if (row !== undefined) putChunk(value, chunk, row);
  }
  return asRow(value, head);
}

/** The values of a range in a table with collections. Create it in the same turn as the range, and always close it. */
export class RangeValues {
  /** The chunks of a string may be outside the range, so they are read by a second iterator over the same snapshot. */
  readonly #chunks: EngineIterator;
  readonly #form: RangeForm;
  /** The common prefix of the chunks of the last string that was too long for a row. */
  #shownChunks: Uint8Array | undefined;

  /** @throws {EngineError} */
  constructor(engine: Pick<Engine, "range">, form: RangeForm) {
    this.#chunks = engine.range({ lt: META_KEY_PREFIX });
    this.#form = form;
  }

  /** Whether a row is part of the range. Call it for every row in ascending order, starting with the head of the first one. */
  shows(key: Uint8Array, stored: Uint8Array, nowSeconds: number): boolean {
    if (this.#form !== "fitting") return true;
    const head = chunkedHead(key, stored);
    if (head !== undefined && isTooLong(head) && !isExpired(stored, nowSeconds)) {
      this.#shownChunks = encodeKey(hashKeyOf(key)!, memberKey(head.generation, "chunk", EMPTY));
    }
    return memberKindOf(key) !== "chunk" ||
      (this.#shownChunks !== undefined && startsWithBytes(key, this.#shownChunks));
  }

  /** As {@link wholeValue}. The result is a promise only for a chunked string. @throws {UnreadableKey | EngineError} */
  of(key: Uint8Array, stored: Uint8Array): Uint8Array | Promise<Uint8Array> {
    const head = chunkedHead(key, stored);
    if (head === undefined || (this.#form === "fitting" && isTooLong(head))) {
      return rowValue(key, stored);
    }
    checkLength(key, head);
    return this.#assemble(key, head);
  }

  async #assemble(key: Uint8Array, head: ChunkedHead): Promise<Uint8Array> {
    const value = new Uint8Array(head.length);
    const count = Math.ceil(head.length / CHUNK_BYTES);
    this.#chunks.seek(chunkKey(key, head, 0));
    for (let chunk = 0; chunk < count;) {
      const block = await this.#chunks.next(count - chunk, CHUNKS_AT_ONCE * CHUNK_BYTES);
      if (block.length === 0) break;
      for (const [found, row] of block) {
        // A chunk of zeros has no row.
        while (chunk < count && compareBytes(chunkKey(key, head, chunk), found) < 0) chunk++;
        if (chunk < count && compareBytes(chunkKey(key, head, chunk), found) === 0) {
          putChunk(value, chunk++, row);
        }
      }
    }
    return asRow(value, head);
  }

  close(): Promise<void> {
    return this.#chunks.close();
  }
}

const CHUNKS_AT_ONCE = 32;
/** An error message has this much of a key. */
const SHOWN_NAME_BYTES = 100;

/** The rows of a rank index are not shown, so a copy of the head must not refer to them. */
function rowValue(key: Uint8Array, stored: Uint8Array): Uint8Array {
  return isHeadKey(key) ? withoutNameIndex(userDataOf(stored)) : userDataOf(stored);
}

/** @returns `undefined` unless the row is the head of a chunked string. */
function chunkedHead(key: Uint8Array, stored: Uint8Array): ChunkedHead | undefined {
  if (!isHeadKey(key)) return undefined;
  const head = decodeHead(userDataOf(stored), expireTsOf(stored));
  if (typeof head === "string" || head.type !== "string" || isPlainString(head)) return undefined;
  // The row tools read the head of a key that they are staging.
  return head.expireMs === STAGING_EXPIRE_MS ? undefined : head;
}

function isTooLong({ length }: ChunkedHead): boolean {
  return length > REDIS_VALUE_BYTES_MAX;
}

/** @throws {UnreadableKey} If the string is too long for a row */
function checkLength(key: Uint8Array, head: ChunkedHead): void {
  if (!isTooLong(head)) return;
  const name = JSON.stringify(fromUtf8(keyFrom(hashKeyOf(key)!).subarray(0, SHOWN_NAME_BYTES)));
  throw new UnreadableKey(
    Err.INVALID_ARGUMENT,
    `Redis string ${name} has ${head.length} bytes, more than the ${REDIS_VALUE_BYTES_MAX} of a row. Read it with a Redis client, or scan with the option "stored"`,
  );
}

function chunkKey(key: Uint8Array, { generation }: ChunkedHead, chunk: number): Uint8Array {
  return encodeKey(hashKeyOf(key)!, memberKey(generation, "chunk", chunkName(chunk)));
}

function putChunk(value: Uint8Array, chunk: number, stored: Uint8Array): void {
  const { at, bytes } = decodeChunk(chunk, userDataOf(stored));
  value.set(bytes, at);
}

/** The bare value, unless a copy of the row would then be taken for another key. Its TTL is that of the row. */
function asRow(value: Uint8Array, { expireMs }: ChunkedHead): Uint8Array {
  const read = decodeHead(value, 0);
  const isUnambiguous = typeof read !== "string" && isPlainString(read) && read.value === value;
  return isUnambiguous ? value : encodeHead({ type: "string", value, expireMs });
}
