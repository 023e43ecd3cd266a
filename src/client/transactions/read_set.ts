// What one run of a transaction's callback has read, and how that is validated. Invariant: the same read returns the same result
// for the whole run.

import { EMPTY, equalBytes, toHex } from "../../base/bytes.ts";
import { CHECK_TYPES } from "../../schema/messages/client_rpc.ts";
import {
  type TransactionPart,
  versionOperand,
  WRITTEN_AT,
} from "../../schema/messages/transaction_records.ts";
import type { SortKeyRow } from "../options.ts";
import {
  isSameRange,
  type KeyQuery,
  type KeyResult,
  type RangeQuery,
  type Reader,
} from "./snapshot.ts";
import { nameOfKey, type StoredRow, type TableKey } from "./steps.ts";

const NOT_EXIST = CHECK_TYPES.indexOf("not_exist");
const BYTES_EQUAL = CHECK_TYPES.indexOf("bytes_equal");
/** A longer value is validated by its version, so that it does not count toward the size of the commit. */
const COMPARED_BYTES_MAX = 16;

interface RowRead {
  readonly sortKey: Uint8Array;
  readonly row: StoredRow | undefined;
  /** The transaction depends on the TTL as well as on the value. */
  usesTtl: boolean;
}

interface RangeRead {
  readonly query: RangeQuery;
  readonly rows: readonly SortKeyRow[];
}

/** The reads of one hash key. */
export interface KeyReads extends TableKey {
  /** By sort key in hexadecimal. */
  readonly rows: Map<string, RowRead>;
  readonly ranges: Map<string, RangeRead>;
}

/** See the file comment. */
export class ReadSet {
  readonly #reader: Reader;
  readonly #keys = new Map<string, KeyReads>();
  readonly #cache = new Map<string, KeyReads>();

  /** @param cache Results that are used instead of a request; they count as read only when they are used. */
  constructor(reader: Reader, cache: readonly KeyReads[] = []) {
    this.#reader = reader;
    for (const reads of cache) this.#cache.set(nameOfKey(reads), reads);
  }

  /** A copy, because a callback that throws may leave reads in flight. */
  get keys(): KeyReads[] {
    return Array.from(this.#keys.values(), (reads) => {
      return { ...reads, rows: new Map(reads.rows), ranges: new Map(reads.ranges) };
    });
  }

  async row(key: TableKey, sortKey: Uint8Array, usesTtl: boolean): Promise<StoredRow | undefined> {
    const { rows } = this.#of(key);
    const name = toHex(sortKey);
    let known = rows.get(name);
    if (known === undefined) {
      const cached = this.#cache.get(nameOfKey(key))?.rows.get(name);
      const [row] = cached === undefined ? await this.#reader.rows(key, [sortKey]) : [cached.row];
      // Of two concurrent reads, the first response counts.
      rows.set(name, known = rows.get(name) ?? { sortKey, row, usesTtl });
    }
    known.usesTtl ||= usesTtl;
    return known.row;
  }

  async range(key: TableKey, query: RangeQuery): Promise<readonly SortKeyRow[]> {
    const { ranges } = this.#of(key);
    const { start, startInclusive, stop, stopInclusive, reverse, limit } = query;
    const name = [toHex(start), startInclusive, toHex(stop), stopInclusive, reverse, limit].join();
    if (!ranges.has(name)) {
      const cached = this.#cache.get(nameOfKey(key))?.ranges.get(name);
      const rows = cached?.rows ?? await this.#reader.range(key, query);
      if (!ranges.has(name)) ranges.set(name, { query, rows });
    }
    return ranges.get(name)!.rows;
  }

  #of(key: TableKey): KeyReads {
    const name = nameOfKey(key);
    let reads = this.#keys.get(name);
    if (reads === undefined) {
      this.#keys.set(name, reads = { ...key, rows: new Map(), ranges: new Map() });
    }
    return reads;
  }
}

/** The query that repeats the reads of a hash key. */
export function queryOf({ table, hashKey, rows, ranges }: KeyReads): KeyQuery {
  return {
    table,
    hashKey,
    sortKeys: Array.from(rows.values(), ({ sortKey }) => sortKey),
    ranges: Array.from(ranges.values(), ({ query }) => query),
  };
}

/** Whether repeating the reads gave the same results. */
export function isUnchanged(keys: readonly KeyReads[], results: readonly KeyResult[]): boolean {
  return keys.every(({ rows, ranges }, i) =>
    [...rows.values()].every((read, j) => isSameRow(read, results[i]!.rows[j])) &&
    [...ranges.values()].every(({ rows }, j) => isSameRange(rows, results[i]!.ranges[j]!))
  );
}

function isSameRow({ row, usesTtl }: RowRead, now: StoredRow | undefined): boolean {
  if (row === undefined || now === undefined) return row === now;
  return equalBytes(row.value, now.value) && (!usesTtl || row.expireTs === now.expireTs);
}

/** The same reads with newer results. */
export function withResults(keys: readonly KeyReads[], results: readonly KeyResult[]): KeyReads[] {
  return keys.map((reads, i) => {
    const { rows, ranges } = results[i]!;
    return {
      ...reads,
      rows: new Map(Array.from(reads.rows, ([name, one], j) => [name, { ...one, row: rows[j] }])),
      ranges: new Map(
        Array.from(reads.ranges, ([name, { query }], j) => [name, { query, rows: ranges[j]! }]),
      ),
    };
  });
}

/** The checks with which a server validates the rows of a hash key. Ranges have none: the client repeats them under a lock. */
export function checksOf({ rows }: KeyReads): TransactionPart["checks"] {
  return [...rows.values()].flatMap(({ sortKey, row, usesTtl }) => {
    if (row === undefined) return [{ sortKey, type: NOT_EXIST, operand: EMPTY }];
    const { value, version } = row;
    const byValue = { sortKey, type: BYTES_EQUAL, operand: value };
    if (version === undefined || (value.length <= COMPARED_BYTES_MAX && !usesTtl)) return [byValue];
    const byVersion = { sortKey, type: WRITTEN_AT, operand: versionOperand(version) };
    // A missing row has version 0 too.
    return version === 0 ? [byVersion, byValue] : [byVersion];
  });
}
