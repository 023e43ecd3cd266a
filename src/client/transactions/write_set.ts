// The buffered writes of one run of a transaction's callback. Invariant: each row has one change, into which later writes are folded,
// so the time and the size of the commit grow with the number of rows and not with the number of calls.

import { compareBytes, EMPTY, toHex } from "../../base/bytes.ts";
import { Err, type StoreError } from "../../base/errors.ts";
import { incremented, isInt64 } from "../../schema/int64_text.ts";
import type { RangeQuery } from "./snapshot.ts";
import { nameOfKey, rowError, type TableKey, type TimedChange } from "./steps.ts";

/**
 * The change of one row. `expireTs` is as in `table.set` for a put, and as in `table.incr` for an increment. A put with `keepsTtl`
 * gets the expiry time of the stored row before the commit.
 */
export type RowChange = Readonly<TimedChange> & {
  readonly keepsTtl?: boolean;
};

/** The changes of one hash key. */
export interface KeyWrites extends TableKey {
  /** By sort key in hexadecimal. */
  readonly rows: Map<string, RowChange>;
}

/** See the file comment. */
export class WriteSet {
  readonly #keys = new Map<string, KeyWrites>();

  get keys(): KeyWrites[] {
    return [...this.#keys.values()];
  }

  /** @throws {StoreError} INVALID_ARGUMENT if it increments a buffered value that is not an integer */
  add(key: TableKey, change: RowChange): void {
    const name = nameOfKey(key);
    const writes = this.#keys.get(name) ?? { ...key, rows: new Map() };
    const row = toHex(change.sortKey);
    const earlier = writes.rows.get(row);
    writes.rows.set(row, earlier === undefined ? change : folded(key, earlier, change));
    this.#keys.set(name, writes);
  }

  find(key: TableKey, sortKey: Uint8Array): RowChange | undefined {
    return this.#keys.get(nameOfKey(key))?.rows.get(toHex(sortKey));
  }

  within(key: TableKey, range: RangeQuery): RowChange[] {
    const changes = this.#keys.get(nameOfKey(key))?.rows.values() ?? [];
    return [...changes].filter(({ sortKey }) => isWithin(sortKey, range));
  }
}

function isWithin(sortKey: Uint8Array, range: RangeQuery): boolean {
  const fromStart = compareBytes(sortKey, range.start);
  const toStop = range.stop.length === 0 ? 1 : compareBytes(range.stop, sortKey);
  return (fromStart > 0 || (fromStart === 0 && range.startInclusive)) &&
    (toStop > 0 || (toStop === 0 && range.stopInclusive));
}

/** Whether the row keeps the TTL that it had before the change. */
export function keepsTtl(change: RowChange): boolean {
  return change.keepsTtl === true || (change.kind === "incr" && change.expireTs === 0);
}

/** One change with the effect of two. */
function folded(key: TableKey, earlier: RowChange, later: RowChange): RowChange {
  if (later.kind === "incr" && earlier.kind === "incr") {
    const increment = earlier.increment + later.increment;
    if (!isInt64(increment)) throw notInteger(key, later.sortKey);
    const { expireTs, ttl } = later.expireTs === 0 ? earlier : later;
    return { ...later, increment, expireTs, ttl };
  }
  const ttlSource = keepsTtl(later) ? earlier : later;
  return {
    kind: later.kind === "remove" ? "remove" : "put",
    sortKey: later.sortKey,
    value: valueAfter(key, later, earlier.value) ?? EMPTY,
    increment: 0n,
    expireTs: Math.max(0, ttlSource.expireTs),
    ttl: ttlSource.ttl,
    keepsTtl: keepsTtl(ttlSource),
  };
}

/** The value of a row after a change, as the server computes it. @throws {StoreError} INVALID_ARGUMENT */
export function valueAfter(
  key: TableKey,
  change: RowChange,
  before: Uint8Array | undefined,
): Uint8Array | undefined {
  if (change.kind !== "incr") return change.kind === "put" ? change.value : undefined;
  const sum = incremented(before, change.increment);
  if (sum === undefined) throw notInteger(key, change.sortKey);
  return sum;
}

/** The error of an increment that meets a value that is not an integer, or overflows. */
export function notInteger(key: TableKey, sortKey: Uint8Array): StoreError {
  return rowError(
    Err.INVALID_ARGUMENT,
    key,
    sortKey,
    (row) => `Cannot increment ${row}: its value is not an integer, or the sum exceeds 64 bits`,
  );
}
