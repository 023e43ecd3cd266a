// Until when a tombstone, or a row that has ended, must be kept: as long as another cluster may send something older for its
// key. docs/internals/duplication.md, "Conflict resolution".

import { partitionIndexOfKey } from "../schema/key_format.ts";

/** What is known here of one other cluster of the table. */
export interface Heard {
  /** Its partitions that were heard: everything that clients wrote there up to a time has been here, microseconds. */
  readonly from: readonly {
    readonly index: number;
    readonly count: number;
    readonly seenUs: number;
  }[];
  /** Its partitions that this one ships to. */
  readonly to: readonly {
    readonly index: number;
    readonly count: number;
    /** Of the last mutation that it has. */
    readonly confirmedUs: number;
    /** Its cluster writes nothing, and everything that it ever wrote has arrived. */
    readonly isQuiet: boolean;
    /** What it misses is in no log any more: rows will be compared. */
    readonly isBroken: boolean;
  }[];
  /** It has everything that was written here up to this time, or that is in no log for it any more, microseconds. */
  readonly shippedUs: number;
}

/** Versions of a row up to this time, microseconds, are older than everything that can still arrive. */
export function heardUntil(key: Uint8Array, others: readonly Heard[]): number {
  let until = Infinity;
  for (const { from, to, shippedUs } of others) {
    const target = ownerOf(key, to);
    if (target?.isBroken === true) continue;
    const seenUs = ownerOf(key, from)?.seenUs ?? 0;
    // Who writes nothing holds what was confirmed, and will write newer versions than that.
    until = Math.min(
      until,
      target?.isQuiet === true ? Math.max(seenUs, target.confirmedUs) : seenUs,
      // It may still have the row that was deleted here, and a partition that is new since a split there tells of all its rows.
      shippedUs,
    );
  }
  return until;
}

/** A partition, and how many there are: a key belongs to it if its hash modulo this is its index. */
export interface Place {
  readonly index: number;
  readonly count: number;
}

/** Who has a key. What was heard of a partition before it was split stays as it was: the largest count holds. */
function ownerOf<P extends Place>(key: Uint8Array, places: readonly P[]): P | undefined {
  const indexes = new Map<number, number | undefined>();
  let owner: P | undefined;
  for (const place of places) {
    const { index, count } = place;
    if (owner !== undefined && owner.count >= count) continue;
    if (!indexes.has(count)) indexes.set(count, partitionIndexOfKey(key, count));
    if (indexes.get(count) === index) owner = place;
  }
  return owner;
}

/** Those of other partitions that have keys of this one; `undefined` = some of them were never heard. */
export function sourcesFor<P extends Place>(
  { index, count }: Place,
  heard: readonly P[],
): P[] | undefined {
  const counts = [...new Set(heard.map((place) => place.count))].sort((a, b) => b - a);
  const places = new Map(heard.map((place) => [`${place.index} ${place.count}`, place]));
  const [most = 1] = counts;
  const step = commonDivisor(most, count);
  const found = new Set<P>();
  for (let at = index % step; at < most; at += step) {
    const its = counts.map((of) => places.get(`${at % of} ${of}`)).find((one) => one !== undefined);
    if (its === undefined) return undefined;
    found.add(its);
  }
  return [...found];
}

/** Whether every key belongs to exactly one of these. */
export function areWhole(places: readonly Place[]): boolean {
  const most = Math.max(0, ...places.map(({ count }) => count));
  const taken = new Set<number>();
  for (const { index, count } of places) {
    for (let at = index; at < most; at += count) {
      if (taken.has(at)) return false;
      taken.add(at);
    }
  }
  return most > 0 && taken.size === most;
}

/** Whether partitions have keys in common. */
export function haveCommon(one: Place, other: Place): boolean {
  return (one.index - other.index) % commonDivisor(one.count, other.count) === 0;
}

/** Only partitions whose indexes are equal modulo this have keys in common. */
export function commonDivisor(a: number, b: number): number {
  return b === 0 ? a : commonDivisor(b, a % b);
}
