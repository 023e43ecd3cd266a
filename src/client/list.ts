// Pagination of the rows of one hash key. A cursor is the last sort key of a page and nothing else, so it holds no state
// of a server or client. Invariant: a cursor only narrows the range that the other options select.
//
// Cursor format, as base64url: version (1 byte) | CRC-32 of hash key, direction and sort key (4 bytes) | sort key.

import { Buffer } from "node:buffer";
import { compareBytes, concatBytes, EMPTY } from "../base/bytes.ts";
import { crc32 } from "../base/crc.ts";
import { Err, StoreError } from "../base/errors.ts";
import { LIST_MAX } from "../schema/messages/client_rpc.ts";
import { invalidArgument } from "./failures.ts";
import type { NamesOf } from "./option_names.ts";
import {
  bytesOf,
  type Data,
  type MultiGetRange,
  type MultiGetResult,
  READ_OPTIONS,
  type ReadOptions,
  type SortKeyRow,
} from "./options.ts";

const DEFAULT_LIMIT = 100;
const CURSOR_VERSION = 1;
const CURSOR_HEADER_BYTES = 5;

/** Options of `list`. `prefix`, `start` and `end` can be combined, and select the same rows in both directions. */
export interface ListOptions<Key = Data> extends ReadOptions {
  /** Maximum number of rows of the page, from 1 to 100,000. @default 100 */
  readonly limit?: number | undefined;
  /** Lists the rows in descending order. @default false */
  readonly reverse?: boolean | undefined;
  /** Selects the sort keys that begin with this prefix. */
  readonly prefix?: Key | undefined;
  /** The lowest sort key, inclusive. */
  readonly start?: Key | undefined;
  /** The highest sort key, exclusive. */
  readonly end?: Key | undefined;
  /** The cursor of the previous page. `undefined`, `null` and `""` select the first page. */
  readonly cursor?: string | null | undefined;
}

export const LIST_OPTIONS: NamesOf<ListOptions> = {
  limit: true,
  reverse: true,
  prefix: true,
  start: true,
  end: true,
  cursor: true,
  ...READ_OPTIONS,
};

/** One page of `list` or `listAll`. */
export interface Page<Row> {
  /** The rows, in the requested order. Every page but the last has `limit` rows. */
  readonly rows: Row[];
  /** Pass it as `cursor` to get the next page. It is `undefined` on the last page. */
  readonly cursor: string | undefined;
}

/** Sort keys from `low` inclusive to `high` exclusive; no `high` means no upper bound. */
interface KeyRange {
  readonly low: Uint8Array;
  readonly high: Uint8Array | undefined;
}

/**
 * Reads one page, with as many requests as the server's limits require.
 *
 * @param timeoutMs Time for all requests together.
 * @throws {StoreError}
 */
export async function listPage(
  hashKey: Uint8Array,
  options: ListOptions,
  timeoutMs: number,
  clock: { now(): number },
  read: (range: MultiGetRange) => Promise<MultiGetResult>,
): Promise<Page<SortKeyRow>> {
  const { limit: wanted, reverse = false, prefix, start, end, cursor, ...how } = options;
  const limit = toLimit(wanted);
  if (typeof reverse !== "boolean") throw invalidArgument("reverse", "must be true or false");
  let range: KeyRange = {
    low: start === undefined ? EMPTY : bytesOf("start", start),
    high: end === undefined ? undefined : bytesOf("end", end),
  };
  if (prefix !== undefined) range = intersect(range, prefixRange(bytesOf("prefix", prefix)));
  if (cursor !== undefined && cursor !== null && cursor !== "") {
    range = intersect(range, rangeAfter(decodeCursor(cursor, hashKey, reverse), reverse));
  }
  const deadline = clock.now() + timeoutMs;
  const rows: SortKeyRow[] = [];
  // One row more than the limit shows whether there is another page.
  for (let leftMs = timeoutMs; rows.length <= limit; leftMs = deadline - clock.now()) {
    const { low, high } = range;
    if (high !== undefined && compareBytes(low, high) >= 0) break;
    if (leftMs <= 0) {
      const text = `Only ${rows.length} rows of the page were read within ${timeoutMs} ms`;
      throw new StoreError(Err.TIMEOUT, text, { retryable: true });
    }
    const part = await read({
      ...how,
      start: low,
      stop: high ?? EMPTY,
      reverse,
      countMax: limit + 1 - rows.length,
      returnExpireTs: true,
      timeoutMs: leftMs,
    });
    for (const row of reverse ? part.rows.reverse() : part.rows) rows.push(row);
    if (part.complete || part.rows.length === 0) break;
    range = intersect(range, rangeAfter(rows.at(-1)!.sortKey, reverse));
  }
  if (rows.length <= limit) return { rows, cursor: undefined };
  rows.length = limit;
  return { rows, cursor: encodeCursor(rows.at(-1)!.sortKey, hashKey, reverse) };
}

/** @throws {StoreError} INVALID_ARGUMENT */
export function toLimit(limit: number = DEFAULT_LIMIT): number {
  if (!Number.isInteger(limit) || limit < 1 || limit > LIST_MAX) {
    throw invalidArgument("limit", `is ${limit}, expected a whole number from 1 to ${LIST_MAX}`);
  }
  return limit;
}

function intersect(a: KeyRange, b: KeyRange): KeyRange {
  const isLower = b.high === undefined ||
    (a.high !== undefined && compareBytes(a.high, b.high) < 0);
  return { low: compareBytes(a.low, b.low) > 0 ? a.low : b.low, high: isLower ? a.high : b.high };
}

function prefixRange(prefix: Uint8Array): KeyRange {
  const last = prefix.findLastIndex((byte) => byte !== 0xff);
  if (last < 0) return { low: prefix, high: undefined };
  const high = new Uint8Array(prefix.subarray(0, last + 1));
  high[last]!++;
  return { low: prefix, high };
}

/** The sort keys that follow one in the direction of the listing. */
function rangeAfter(sortKey: Uint8Array, reverse: boolean): KeyRange {
  if (reverse) return { low: EMPTY, high: sortKey };
  return { low: concatBytes([sortKey, Uint8Array.of(0)]), high: undefined };
}

function encodeCursor(sortKey: Uint8Array, hashKey: Uint8Array, reverse: boolean): string {
  const bytes = Buffer.alloc(CURSOR_HEADER_BYTES + sortKey.length);
  bytes[0] = CURSOR_VERSION;
  bytes.writeUInt32BE(crc32(concatBytes([hashKey, Uint8Array.of(reverse ? 1 : 0), sortKey])), 1);
  bytes.set(sortKey, CURSOR_HEADER_BYTES);
  return bytes.toString("base64url");
}

/** @throws {StoreError} INVALID_ARGUMENT if `list` did not return it for this hash key and direction */
function decodeCursor(cursor: string, hashKey: Uint8Array, reverse: boolean): Uint8Array {
  const sortKey = new Uint8Array(
    Buffer.from(String(cursor), "base64url").subarray(CURSOR_HEADER_BYTES),
  );
  if (encodeCursor(sortKey, hashKey, reverse) === cursor) return sortKey;
  throw invalidArgument("cursor", "is invalid, or belongs to another hash key or direction");
}
