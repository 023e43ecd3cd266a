// Pagination of a whole table. The rows are divided into slices, which are the partitions at the time of the first page, and are
// listed by slice and then by key. A split does not change that order, because the partitions of a slice are merged again.
//
// Cursor format, as base64url: version (1 byte) | CRC-32 of the table's name and the rest (4) | slice count (4) | last raw key.

import { Buffer } from "node:buffer";
import { compareBytes, concatBytes, utf8 } from "../base/bytes.ts";
import { crc32 } from "../base/crc.ts";
import { decodeKey, encodeKey, partitionIndexOf } from "../schema/key_format.ts";
import { invalidArgument } from "./failures.ts";
import { type Page, toLimit } from "./list.ts";
import type { NamesOf } from "./option_names.ts";
import type { KeyFilter, Staleness, TableRow } from "./options.ts";
import type { FullScanOptions } from "./scan_plan.ts";
import type { Scan } from "./scanner.ts";

/** The cursors of `list` have version 1. */
const CURSOR_VERSION = 2;
const [CRC_AT, COUNT_AT, KEY_AT] = [1, 5, 9];

/** Options of `listAll`. */
export interface ListAllOptions {
  /** Maximum number of rows of the page, from 1 to 100,000. @default 100 */
  readonly limit?: number | undefined;
  /** The cursor of the previous page. `undefined`, `null` and `""` select the first page. */
  readonly cursor?: string | null | undefined;
  /** Selects hash keys by a pattern. */
  readonly hashKeyFilter?: KeyFilter;
  /** Selects sort keys by a pattern. */
  readonly sortKeyFilter?: KeyFilter;
  /** Lets a secondary respond, as in `ReadOptions`. @default false */
  readonly stale?: Staleness;
  /** How long the call waits for one partition, in milliseconds. @default the table's */
  readonly timeoutMs?: number;
  /** Aborts the call, which then fails with CANCELLED. */
  readonly signal?: AbortSignal | undefined;
}

export const LIST_ALL_OPTIONS: NamesOf<ListAllOptions> = {
  limit: true,
  cursor: true,
  hashKeyFilter: true,
  sortKeyFilter: true,
  stale: true,
  timeoutMs: true,
  signal: true,
};

/** What a listing needs of its table. */
export interface ListedTable {
  readonly name: string;
  /** @param isFresh Asks the meta server even if the routes are known. */
  partitionCount(isFresh: boolean): Promise<number>;
  scan(options: FullScanOptions): Scan;
}

type Key = NonNullable<FullScanOptions["after"]>;

/** The rows whose hash modulo `count` is `index`, after a key or from their start. */
interface Slice {
  readonly index: number;
  readonly count: number;
  readonly after?: Key;
}

/** Reads one page. @throws {StoreError} */
export async function listTablePage(
  table: ListedTable,
  options: ListAllOptions,
): Promise<Page<TableRow>> {
  const { limit: wanted, cursor, ...how } = options;
  const limit = toLimit(wanted);
  let slice: Slice = cursor === undefined || cursor === null || cursor === ""
    ? { index: 0, count: await table.partitionCount(false) }
    : decodeCursor(cursor, table.name);
  let rows: TableRow[] = [];
  // One row more than the limit shows whether there is another page.
  while (slice.index < slice.count && rows.length <= limit) {
    const found = await readSlice(table, slice, limit + 1 - rows.length, how);
    if (found === undefined) continue;
    rows = rows.concat(found);
    slice = { index: slice.index + 1, count: slice.count };
  }
  if (rows.length <= limit) return { rows, cursor: undefined };
  rows.length = limit;
  return { rows, cursor: encodeCursor(table.name, slice.count, rows.at(-1)!) };
}

/** The first `limit` rows of a slice, or `undefined` if the table was split meanwhile. */
async function readSlice(
  table: ListedTable,
  { index, count, ...start }: Slice,
  limit: number,
  how: FullScanOptions,
): Promise<TableRow[] | undefined> {
  let partitionCount = await table.partitionCount(false);
  // Another process may have seen a split first.
  if (partitionCount % count !== 0) partitionCount = await table.partitionCount(true);
  const wasSplitCancelled = count === 2 * partitionCount;
  if (partitionCount % count !== 0 && !wasSplitCancelled) {
    throw invalidArgument(
      "cursor",
      `belongs to a table with ${count} partitions, but this one has ${partitionCount}; start again without it`,
    );
  }
  const options = { ...how, ...start, batchSize: limit, returnExpireTs: true };
  let rows: TableRow[] = [];
  for (let partition = index % partitionCount; partition < partitionCount; partition += count) {
    const scan = table.scan({ ...options, partitions: [partition] });
    const enough = rows.length + limit;
    for await (const batch of scan.batches()) {
      for (const row of batch) {
        if (!wasSplitCancelled || partitionIndexOf(row.hashKey, row.sortKey, count) === index) {
          rows.push(row);
        }
      }
      if (rows.length >= enough) break;
    }
    // A scan follows a split, but then its rows are not in order.
    if (scan.pin?.partitionCount !== partitionCount) return undefined;
    rows = rows.sort(compareKeys).slice(0, limit);
  }
  return rows;
}

/** The order of raw keys. */
function compareKeys(a: Key, b: Key): number {
  return a.hashKey.length - b.hashKey.length || compareBytes(a.hashKey, b.hashKey) ||
    compareBytes(a.sortKey, b.sortKey);
}

function encodeCursor(table: string, count: number, { hashKey, sortKey }: Key): string {
  const bytes = Buffer.concat([Buffer.alloc(KEY_AT), encodeKey(hashKey, sortKey)]);
  bytes[0] = CURSOR_VERSION;
  bytes.writeUInt32BE(count, COUNT_AT);
  bytes.writeUInt32BE(crc32(concatBytes([utf8(table), bytes.subarray(COUNT_AT)])), CRC_AT);
  return bytes.toString("base64url");
}

/** @throws {StoreError} INVALID_ARGUMENT if `listAll` did not return it for a table of this name */
function decodeCursor(cursor: string, table: string): Slice {
  const bytes = Buffer.from(String(cursor), "base64url");
  const after = decodeKey(new Uint8Array(bytes.subarray(KEY_AT)));
  const count = after === undefined ? 0 : bytes.readUInt32BE(COUNT_AT);
  if (after === undefined || count === 0 || encodeCursor(table, count, after) !== cursor) {
    throw invalidArgument("cursor", "is invalid, or belongs to another table");
  }
  return { index: partitionIndexOf(after.hashKey, after.sortKey, count), count, after };
}
