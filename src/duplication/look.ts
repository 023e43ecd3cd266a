// What two clusters do not have alike, found without changing a row: the target of a range tells which rows it has otherwise,
// and the source judges what that means. Pure. docs/internals/duplication.md, "Verifying consistency".

import { equalBytes, toHex } from "../base/bytes.ts";
import type { DifferingRow, OtherRow } from "../schema/messages/dup_rpc.ts";
import {
  clusterIdOf,
  EXPIRE_TS_MAX,
  expireTsOf,
  isExpired,
  timestampUsOf,
} from "../schema/value_format.ts";
import { contentSum, type Range, type StoredRow } from "./walk.ts";

/** What the target says of the rows of a range. */
export interface Seen {
  /** Places in the range of rows that it has not, or has otherwise. */
  readonly wanted: readonly number[];
  /** Rows that the source has not, or has otherwise. */
  readonly others: readonly OtherRow[];
}

/** The source, as of when the range was read and since. */
export interface LookSource {
  /** Id of the own cluster. */
  readonly self: number;
  /** Everything that clients wrote here up to this time has arrived there. */
  readonly confirmedUs: number;
  /** Until when everything that a cluster wrote has been here, microseconds. */
  readonly seenUs: (cluster: number) => number;
  /** A newer version with this cluster's ID was written by a clone, and does not count as newer. */
  readonly disowns?: boolean;
  /** What is stored now. */
  readonly find: (key: Uint8Array) => Uint8Array | undefined;
}

/** Rows that differ although nothing that was written here is on its way. */
export function differingRows(
  { rows, nowSeconds }: Range,
  { wanted, others }: Seen,
  { self, confirmedUs, seenUs, find, disowns = false }: LookSource,
): DifferingRow[] {
  const here = new Map(rows.map((row) => [toHex(row.key), row]));
  const there = new Map(others.map((row) => [toHex(row.key), row]));
  const names = new Set([...wanted.map((at) => toHex(rows[at]!.key)), ...there.keys()]);
  const found: DifferingRow[] = [];
  for (const name of names) {
    const [own, other] = [here.get(name), there.get(name)];
    const key = own?.key ?? other!.key;
    // Written since: what is there may be that.
    if (!isSame(own, find(key))) continue;
    const lives = own !== undefined && !isExpired(own.value, nowSeconds);
    const livesThere = other?.isLiving === true;
    if (!lives && !livesThere) continue;
    // Two versions of one content, as where both were filled from the same source.
    if (lives && livesThere && isAlike(own.value, other)) continue;
    const ownUs = own === undefined ? 0 : timestampUsOf(own.value);
    if (ownUs > confirmedUs && clusterIdOf(own!.value) === self) continue;
    const how = !lives ? "extra" : livesThere ? "other" : "missing";
    const us = other?.us ?? 0;
    const isUnseen = us > ownUs && us > seenUs(other!.cluster);
    const isNewer = us > ownUs && !(disowns && other!.cluster === self);
    found.push({ key, there: how, us, isNewer, isUnseen });
  }
  return found;
}

/** Whether users see the same, also later. */
function isAlike(value: Uint8Array, { sum, expireTs }: OtherRow): boolean {
  const isSoon = expireTs === EXPIRE_TS_MAX || expireTs === expireTsOf(value);
  return contentSum(value) === sum && isSoon;
}

function isSame(row: StoredRow | undefined, stored: Uint8Array | undefined): boolean {
  if (row === undefined || stored === undefined) return row === undefined && stored === undefined;
  return equalBytes(row.value, stored);
}
