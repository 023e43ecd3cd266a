// The lease row that keeps the sweeper away from the members of a draft, which no head names yet.
// docs/internals/redis-large-writes.md, "Drafts".

import { EMPTY } from "../../../base/bytes.ts";
import {
  generationOf,
  isLeftOver,
  kindOf,
  MEMBER_HEAD_BYTES,
  memberKey,
  rowExpiryOf,
} from "./heads.ts";
import type { Row, StoredRow } from "./rows.ts";

/** The next batch of a draft must arrive within this time. */
export const LEASE_MS = 60_000;

/** Generations that servers derive from their clocks never have this bit. */
const CLIENT_BIT = 2n ** 63n;
/** The bits that count the generations of one draft. A stream has one for each group. */
const COUNTER_BITS = 0xffffn;

/** The ID of a large write, which is also the first generation of its draft. @param random 64 random bits */
export function largeWriteId(random: bigint): bigint {
  return (CLIENT_BIT | random) & ~COUNTER_BITS;
}

export function leaseKey(id: bigint): Uint8Array {
  return memberKey(id, "control", EMPTY);
}

/** The row that creates or renews the lease of a large write. */
export function leaseRow(id: bigint, nowMs: number): Row & StoredRow {
  return { sortKey: leaseKey(id), value: EMPTY, expireTs: rowExpiryOf(nowMs + LEASE_MS) };
}

export function isLeaseRow(sortKey: Uint8Array): boolean {
  return sortKey.length === MEMBER_HEAD_BYTES && sortKey[0] === 0xff &&
    kindOf(sortKey) === "control";
}

/**
 * Whether the sweeper may delete an unexpired row (D1).
 *
 * @param read Returns the value of an unexpired row of the same hash key.
 */
export function isGarbage(
  sortKey: Uint8Array,
  read: (sortKey: Uint8Array) => Uint8Array | undefined,
): boolean {
  const generation = generationOf(sortKey);
  // Leases and results have TTLs of their own.
  if (generation === undefined || kindOf(sortKey) === "control") return false;
  if (!isLeftOver(sortKey, read(EMPTY))) return false;
  return generation < CLIENT_BIT || read(leaseKey(largeWriteId(generation))) === undefined;
}
