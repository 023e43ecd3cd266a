// Pagination of the rows of one hash key. A cursor is the first or last sort key of a page and nothing else, so it holds no state
// of a server or client. Invariant: a cursor only narrows the range that the other options select.
//
// Cursor format, as base64url: 1 for the next page or 2 for the previous one (1 byte) | CRC-32 of hash key, direction and sort key (4 bytes) | sort key.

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
const [FORWARD, BACKWARD] = [1, 2];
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
  /** The `cursor` or `previous` of another page. `undefined`, `null` and `""` select the first page. */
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

/** One page of `list`. */
export interface ListPage<Row> extends Page<Row> {
  /** Pass it as `cursor`, with the same options, to get the page before this one. It is absent on the first page. */
  readonly previous?: string;
}

/** A position between two rows, and on which side of it a page lies. */
interface Cursor {
  /** The row next to the page. */
  readonly sortKey: Uint8Array;
  readonly isBackward: boolean;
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
): Promise<ListPage<SortKeyRow>> {
  const { limit: wanted, reverse = false, prefix, start, end, cursor, ...how } = options;
  const limit = toLimit(wanted);
  if (typeof reverse !== "boolean") throw invalidArgument("reverse", "must be true or false");
  let range: KeyRange = {
    low: start === undefined ? EMPTY : bytesOf("start", start),
    high: end === undefined ? undefined : bytesOf("end", end),
  };
  if (prefix !== undefined) range = intersect(range, prefixRange(bytesOf("prefix", prefix)));
  const from = (cursor ?? "") === "" ? undefined : decodeCursor(cursor!, hashKey, reverse);
  const isBackward = from?.isBackward === true;
  const descends = reverse !== isBackward;
  if (from !== undefined) range = intersect(range, rangeAfter(from.sortKey, descends));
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
      reverse: descends,
      countMax: limit + 1 - rows.length,
      returnExpireTs: true,
      timeoutMs: leftMs,
    });
    for (const row of descends ? part.rows.reverse() : part.rows) rows.push(row);
    if (part.complete || part.rows.length === 0) break;
    range = intersect(range, rangeAfter(rows.at(-1)!.sortKey, descends));
  }
  const hasMore = rows.splice(limit).length > 0;
  if (isBackward) rows.reverse();
  const [hasNext, hasPrevious] = isBackward ? [true, hasMore] : [hasMore, from !== undefined];
  const cursorAt = (row: SortKeyRow | undefined, isBackward: boolean): string | undefined =>
    row && encodeCursor({ sortKey: row.sortKey, isBackward }, hashKey, reverse);
  const previous = hasPrevious ? cursorAt(rows[0], true) : undefined;
  const next = hasNext ? cursorAt(rows.at(-1), false) : undefined;
  return { rows, cursor: next, ...previous !== undefined && { previous } };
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

function encodeCursor(
  { sortKey, isBackward }: Cursor,
  hashKey: Uint8Array,
  reverse: boolean,
): string {
  const bytes = Buffer.alloc(CURSOR_HEADER_BYTES + sortKey.length);
  bytes[0] = isBackward ? BACKWARD : FORWARD;
  bytes.writeUInt32BE(crc32(concatBytes([hashKey, Uint8Array.of(reverse ? 1 : 0), sortKey])), 1);
  bytes.set(sortKey, CURSOR_HEADER_BYTES);
  return bytes.toString("base64url");
}

/** @throws {StoreError} INVALID_ARGUMENT if `list` did not return it for this hash key and direction */
function decodeCursor(cursor: string, hashKey: Uint8Array, reverse: boolean): Cursor {
  const bytes = Buffer.from(String(cursor), "base64url");
  const found = {
    sortKey: new Uint8Array(bytes.subarray(CURSOR_HEADER_BYTES)),
    isBackward: bytes[0] === BACKWARD,
  };
  if (encodeCursor(found, hashKey, reverse) === cursor) return found;
  throw invalidArgument("cursor", "is invalid, or belongs to another hash key or direction");
}
