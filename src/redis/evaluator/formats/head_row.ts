// The expiry time of a Redis key. Most heads store it twice, in the value and as the expiry of the row, and a tool that changes
// one must change the other. docs/internals/redis-format.md, "Heads".

import { EPOCH_2016_SECONDS } from "../../../schema/value_format.ts";
import type { StoredRow } from "./rows.ts";
import {
  decodeHead,
  effectiveExpiryMs,
  encodeHead,
  type Head,
  isPlainString,
  rowExpiryOf,
  STAGING_EXPIRE_MS,
} from "./heads.ts";

/** A row that was copied with its remaining TTL may expire a few seconds apart from its value. */
const DRIFT_SECONDS = 5;

/** The expiry of a row in Unix ms; 0 = never. */
export function rowExpiryMs(expireTs: number): number {
  return expireTs === 0 ? 0 : (expireTs + EPOCH_2016_SECONDS) * 1000;
}

/** The head as it is written in the row; `undefined` if this version cannot read it. */
export function storedHead({ value, expireTs }: StoredRow): Head | undefined {
  const head = decodeHead(value, expireTs);
  return typeof head === "string" ? undefined : head;
}

/** Whether a row's expiry contradicts its head. The head of a key that is being staged differs by design. */
export function hasExpiryConflict(head: Head, expireTs: number): boolean {
  if (head.expireMs === STAGING_EXPIRE_MS) return false;
  return Math.abs(rowExpiryOf(effectiveExpiryMs(head)) - expireTs) > DRIFT_SECONDS;
}

/** The head as clients experience it: if the two expiry times conflict, the earlier one applies. */
export function visibleHead(row: StoredRow): Head | undefined {
  const head = storedHead(row);
  if (head === undefined || row.expireTs === 0 || !hasExpiryConflict(head, row.expireTs)) {
    return head;
  }
  const expireMs = rowExpiryMs(row.expireTs);
  return expireMs < (effectiveExpiryMs(head) || Infinity) ? { ...head, expireMs } : head;
}

/** The row for a changed head. A string without a header stays so, because other clients may read it too. */
export function headRow(head: Head, before: StoredRow, hasPlainExpiry = false): StoredRow {
  const isPlain = isPlainString(head) && head.value === before.value;
  const value = isPlain ? before.value : encodeHead(head, hasPlainExpiry);
  return { value, expireTs: rowExpiryOf(effectiveExpiryMs(head)) };
}

/** The row of a string without a TTL. */
export function stringRow(value: Uint8Array): StoredRow {
  return { value: encodeHead({ type: "string", value, expireMs: 0 }), expireTs: 0 };
}

/** The expiry that the TTL command reports, in seconds since 2016; 0 = never, and `undefined` if the key has expired. */
export function keyExpireTs(row: StoredRow, nowMs: number): number | undefined {
  const head = visibleHead(row);
  if (head === undefined) return row.expireTs;
  return (effectiveExpiryMs(head) || Infinity) <= nowMs ? undefined : rowExpiryOf(head.expireMs);
}

/**
 * A row with an empty sort key after a change of its expiry. The TTLs of hash fields stay as they are.
 *
 * @param isRedisTable Any table can hold Redis strings. In other tables, a value counts as a head only if it repeats the expiry
 *   of its row.
 */
export function withExpiry(row: StoredRow, expireTs: number, isRedisTable: boolean): StoredRow {
  const head = storedHead(row);
  const isHead = head !== undefined &&
    (isRedisTable || (row.expireTs !== 0 && !hasExpiryConflict(head, row.expireTs)));
  if (!isHead || head.expireMs === STAGING_EXPIRE_MS) return { value: row.value, expireTs };
  return headRow({ ...head, expireMs: rowExpiryMs(expireTs) }, row);
}

/** Text exports omit an expiry that is more than 68 years away. This bound leaves some years for the age of the file. */
const OMITTED_TTL_MS = 60 * 365 * 86_400_000;

/**
 * The head row for a record of a file. The file's expiry applies, and the head only adds the milliseconds.
 *
 * @param defaultExpireTs For a key without a TTL; 0 = none.
 */
export function headFromFile(row: StoredRow, nowMs: number, defaultExpireTs: number): StoredRow {
  const head = storedHead(row);
  if (head === undefined || head.expireMs === STAGING_EXPIRE_MS) return row;
  const isOmitted = row.expireTs === 0 && effectiveExpiryMs(head) > nowMs + OMITTED_TTL_MS;
  const keepsOwn = isOmitted || !hasExpiryConflict(head, row.expireTs);
  const expireMs = keepsOwn ? head.expireMs : rowExpiryMs(row.expireTs);
  return headRow({ ...head, expireMs: expireMs || rowExpiryMs(defaultExpireTs) }, row);
}

/** Whether a value is the head of a key that has further rows. */
export function hasMemberRows(value: Uint8Array): boolean {
  const head = storedHead({ value, expireTs: 0 });
  return head !== undefined && !isPlainString(head);
}

/** Whether a key is being written in several requests. Clients do not see it yet. */
export function isStaging(value: Uint8Array): boolean {
  return storedHead({ value, expireTs: 0 })?.expireMs === STAGING_EXPIRE_MS;
}
